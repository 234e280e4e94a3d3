-- What the scripts for a queue of waiters share. This file precedes each of them.
-- KEYS[1] the queue
-- ARGV[1] the prefix of the waiters' channels
-- ARGV[2] 1 if the channels are sharded, otherwise 0
--
-- The queue is one sorted set, so that it is never lost in part. Each waiter has two members:
--   its ID         scored by its ticket. A lock and each size of a semaphore have their own span, below the epoch.
--   '~' and its ID scored by the end of its lease, from the epoch on.
-- A reader has a third, '+' and its ID, with reader_score.
-- The member '~' is the end of the newest lease. The key expires with that lease, so its countdown is
-- the queue's clock. The documented ACL does not allow TIME.
local queue, lease = KEYS[1], 1350
local span, epoch, reader_score = 1000000000000, 2000000000000000, 3000000000000000

local function lease_end(waiter)
  return score_of(queue, '~' .. waiter) or 0
end

local ttl, now = redis.call('PTTL', queue), epoch
if ttl ~= -2 then
  now = math.max(lease_end('') - math.min(ttl, lease), epoch) -- the server's clock may have been set back
end

-- publish returns the number of subscribers, or an error.
local function publish(process, message)
  if ARGV[2] == '1' then
    return redis.pcall('SPUBLISH', ARGV[1] .. process, message)
  end
  return redis.pcall('PUBLISH', ARGV[1] .. process, message)
end

-- notify sends a message to a waiter, and reports whether the waiter may still exist. The first
-- 16 bytes of its ID name its process.
local function notify(waiter, message)
  return publish(string.sub(waiter, 1, 16), message .. ' ' .. waiter) ~= 0
end

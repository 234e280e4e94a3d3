-- What the scripts for a queue of waiters share. This file precedes each of them.
-- KEYS[1] the queue
-- ARGV[1] the prefix of the waiters' channels
-- ARGV[2] 1 if the channels are sharded, otherwise 0
--
-- The queue is one sorted set, so that it is never lost in part. It has six kinds of member, whose scores
-- are in the ranges of ranges.lua:
--
--   a waiter's ID             its ticket
--   lease_prefix .. ID        the time at which the waiter's lease ends
--   reader_prefix .. ID       reader_score, if the waiter is a reader
--   clock                     the time at which the newest lease ends. The key expires then, so its countdown
--                             tells the time. The documented ACL does not allow TIME.
--   suspect                   the time until which waiters may be frozen, because one has let its lease end
--   moving_prefix .. permits  the time until which the waiters for that many permits count as moving, because
--                             the first has left
local queue, lease = KEYS[1], 1350
local clock, suspect = '~', '~!'
local lease_prefix, reader_prefix, moving_prefix = '~', '+', '~>'

-- time_of returns the time that a member has, or 0 if it is missing.
local function time_of(member)
  return score_of(queue, member) or 0
end

-- count_tickets returns the number of all waiters, which is also the rank of the earliest time.
local function count_tickets()
  return redis.call('ZCOUNT', queue, 0, epoch - 1)
end

local ttl, now = redis.call('PTTL', queue), epoch
local exists = ttl ~= -2
if exists then
  now = math.max(time_of(clock) - math.min(ttl, lease), epoch) -- the server's clock may have been set back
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

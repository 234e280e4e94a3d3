-- Updates a queue of waiters. It never reads or writes a lock.
-- KEYS[1], ARGV[1], ARGV[2] see entries.lua
-- ARGV[3] the number of permits, 0 for a lock, or 'shared' for a reader. A lock and its readers have one order.
-- ARGV[4] the action:
--   join      adds the waiter, or renews its lease
--   leave     removes it, and wakes the next waiter if it was first
--   acquired  removes it and wakes nobody, because the next waiter can do nothing before the release
--   released  removes it and wakes the first waiter
-- ARGV[5] the waiter's ID; may be empty with released
-- ARGV[6]... for join, the ticket or 0 for a new one; for leave, one invitation for each of the next waiters,
--   or 'readers' for all of them up to the next writer
-- Returns, for join: the ticket, the number of waiters ahead, the time until next_expiry, and the
-- prefix that a client's hook has added to the key. Otherwise, the number of waiters; to a reader, of writers.
local action, me = ARGV[4], ARGV[5]
if ttl == -2 and action ~= 'join' then
  return 0
end
local shared = ARGV[3] == 'shared'
local permits = shared and '0' or ARGV[3]
local low = permits * span
local high = low + span

-- remove returns whether the waiter was in the queue.
local function remove(waiter)
  return redis.call('ZREM', queue, waiter, '~' .. waiter, '+' .. waiter) >= 2
end

-- Remove the waiters whose lease has ended. Others may have frozen with them, so the member '~!' marks
-- the queue as suspect for the length of a lease.
local swept, expired = false, redis.call('ZCOUNT', queue, epoch, now)
if expired > 0 then
  local from = redis.call('ZCOUNT', queue, 0, epoch - 1)
  for _, member in ipairs(redis.call('ZRANGE', queue, from, from + expired - 1)) do
    swept = remove(string.sub(member, 2)) or swept
  end
  if swept then
    redis.call('ZADD', queue, now + lease, '~!')
  end
end

local offset = low == 0 and 0 or redis.call('ZCOUNT', queue, 0, low)

-- at returns the waiter with the given number of others ahead of it, and its ticket.
local function at(rank)
  local waiter, score = member_at(queue, offset + rank)
  if waiter and score < high then
    return waiter, score - low
  end
end

-- wake sends a message to the waiter at a rank. One whose process is not subscribed is dead.
local function wake(rank, message)
  local waiter = at(rank)
  while waiter and waiter ~= me and not notify(waiter, message) do
    remove(waiter)
    waiter = at(rank)
  end
  return waiter
end

-- place returns the number of waiters ahead of this one, or nil if it is not in the queue.
local function place()
  local rank = me ~= '' and redis.call('ZRANK', queue, me)
  return rank and rank - offset or nil
end

-- next_expiry returns when to look for frozen waiters: when the first waiter's lease ends, or any lease in a
-- suspect queue. A queue that moves needs no looking, so the first waiter's departure puts that off by a lease.
local function next_expiry()
  if lease_end('!') == 0 then
    local moved = lease_end('>' .. permits)
    return moved > 0 and moved or lease_end((at(0)))
  end
  local from = redis.call('ZCOUNT', queue, 0, epoch - 1)
  return select(2, member_at(queue, from))
end

local before = place()

if action == 'join' then
  local ticket, expiry = tonumber(ARGV[6]), now + lease
  if ticket == 0 and before then
    ticket = select(2, at(before))
  elseif ticket == 0 then
    -- Fail before the first write if the ACL denies what the queue needs later.
    local refusal = publish('', '')
    if type(refusal) == 'table' then
      return refusal
    end
    remove(me)
    local _, last = at(math.max(redis.call('ZCOUNT', queue, low, high) - 1, 0))
    ticket = (last or 0) + 1
  end
  redis.call('ZADD', queue, low + ticket, me, now + lease, '~' .. me, now + lease, '~')
  redis.call('PEXPIRE', queue, lease)
  if shared then
    redis.call('ZADD', queue, reader_score, '+' .. me)
  end
  local ahead = place()
  if ahead > 0 and (before == 0 or swept) then
    wake(0, 'first')
    ahead = place()
  end
  if ahead > 0 then
    expiry = next_expiry()
  end
  return {ticket, ahead, expiry - now, string.match(queue, '^(.-)redlock:{') or ''}
end

if before then
  remove(me)
end
if before == 0 then
  redis.call('ZADD', queue, now + lease, '~>' .. permits)
end
if ARGV[6] == 'readers' then
  local rank, waiter = 0, at(0)
  while waiter and score_of(queue, '+' .. waiter) do
    if notify(waiter, 'readers') then
      rank = rank + 1
    else
      remove(waiter)
    end
    waiter = at(rank)
  end
else
  for i = 6, #ARGV do
    if not wake(i - 6, ARGV[i]) then
      break
    end
  end
end
if action == 'released' or swept or action == 'leave' and before == 0 then
  wake(0, 'first')
end
local waiting = redis.call('ZCOUNT', queue, low, high)
if waiting == 0 and redis.call('ZCOUNT', queue, 0, epoch - 1) == 0 then
  redis.call('DEL', queue)
end
return waiting - (shared and redis.call('ZCOUNT', queue, reader_score, reader_score) or 0)

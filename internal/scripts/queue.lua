-- Updates a queue of waiters. It never reads or writes a lock.
-- scores.lua, ranges.lua and entries.lua precede this file, and define the names that it does not.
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
if not exists and action ~= 'join' then
  return 0
end
local shared = ARGV[3] == 'shared'
local permits = shared and '0' or ARGV[3]
-- The tickets of those that wait for the same as this waiter lie between these scores.
local low = permits * span
local high = low + span

-- remove returns whether the waiter was in the queue, where it has a ticket and a lease.
local function remove(waiter)
  return redis.call('ZREM', queue, waiter, lease_prefix .. waiter, reader_prefix .. waiter) >= 2
end

-- sweep removes the members whose time has passed, with their waiters, and returns whether there was a waiter.
-- Others may have frozen with it, so the queue is then suspect for the length of a lease.
local function sweep()
  local found, expired = false, redis.call('ZCOUNT', queue, epoch, now)
  if expired > 0 then
    local from = count_tickets()
    for _, member in ipairs(redis.call('ZRANGE', queue, from, from + expired - 1)) do
      -- Every member with a time starts with lease_prefix, so this also removes those that are no lease.
      found = remove(string.sub(member, 2)) or found
    end
  end
  if found then
    redis.call('ZADD', queue, now + lease, suspect)
  end
  return found
end

local swept = sweep()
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

local before = place()
local was_first = before == 0

-- next_expiry returns when to look for frozen waiters: when the first waiter's lease ends, or any lease in a
-- suspect queue. A queue that moves needs no looking, so the first waiter's departure puts that off by a lease.
local function next_expiry()
  if time_of(suspect) == 0 then
    local moved = time_of(moving_prefix .. permits)
    return moved > 0 and moved or time_of(lease_prefix .. at(0))
  end
  return select(2, member_at(queue, count_tickets()))
end

local function join()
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
  redis.call('ZADD', queue, low + ticket, me, expiry, lease_prefix .. me, expiry, clock)
  redis.call('PEXPIRE', queue, lease)
  if shared then
    redis.call('ZADD', queue, reader_score, reader_prefix .. me)
  end
  local ahead = place()
  if ahead > 0 and (was_first or swept) then
    wake(0, 'first')
    ahead = place()
  end
  if ahead > 0 then
    expiry = next_expiry()
  end
  return {ticket, ahead, expiry - now, string.match(queue, '^(.-)redlock:{') or ''}
end

-- Every call creates the functions above its return anew, which costs a busy lock some of its throughput.
if action == 'join' then
  return join()
end

-- invite_readers invites the waiters up to the next writer.
local function invite_readers()
  local rank, waiter = 0, at(0)
  while waiter and score_of(queue, reader_prefix .. waiter) do
    if notify(waiter, 'readers') then
      rank = rank + 1
    else
      remove(waiter)
    end
    waiter = at(rank)
  end
end

-- invite_each sends one invitation to each of the next waiters.
local function invite_each()
  for i = 6, #ARGV do
    if not wake(i - 6, ARGV[i]) then
      break
    end
  end
end

-- depart is the actions leave, acquired and released. It removes the waiter, and the queue with the last one.
-- It wakes the first waiter if it is told to, or if the sweep may have made another one first.
local function depart(wakes)
  if before then
    remove(me)
  end
  if was_first then
    redis.call('ZADD', queue, now + lease, moving_prefix .. permits)
  end
  if ARGV[6] == 'readers' then
    invite_readers()
  else
    invite_each()
  end
  if wakes or swept then
    wake(0, 'first')
  end
  local waiting = redis.call('ZCOUNT', queue, low, high)
  if waiting == 0 and count_tickets() == 0 then
    redis.call('DEL', queue)
  end
  return waiting - (shared and redis.call('ZCOUNT', queue, reader_score, reader_score) or 0)
end

return depart(action == 'released' or action == 'leave' and was_first)

-- Performs an operation for the reader of a shared lock.
--
-- While there are readers, the lock's key holds a marker, so that every exclusive acquire fails. The
-- readers are in a sorted set, scored by their expiry. A reader holds the node only while the key has the
-- marker and its own entry has not expired. Both keys expire with the last reader.
--
-- KEYS[1] the key of the resource
-- KEYS[2] the readers
-- KEYS[3] the guard hash; only with a restart guard, and not for release and list
-- The last of KEYS is the queue, for arrive only.
-- ARGV[1] the action:
--   acquire  adds the reader unless the key belongs to someone else; returns as acquire.lua does
--   arrive   is like acquire, but is also refused while a writer waits in the queue
--   repair   is like acquire, but adopts an existing entry; returns 1 or 0
--   extend   makes the entry last at least the TTL, or only checks it if that is 0; returns 1 or 0
--   release  removes the entry, and the keys with the last one; returns as release.lua does
--   list     returns the number of readers, and then the tokens of as many as fit into 24 kB
-- ARGV[2] the token
-- ARGV[3] the TTL in milliseconds; for release, the scope of the channel, or empty for no message
-- ARGV[4], ARGV[5] the restart guard in milliseconds and the key prefix; for release, ARGV[4] may be SPUBLISH
local key, readers, action, token = KEYS[1], KEYS[2], ARGV[1], ARGV[2]
local marker = '\30readers'
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local value = redis.call('GET', key)
local expiry = score_of(readers, token) or -1
local holds = value == marker and expiry >= now

-- settle makes both keys expire with the last reader, and reports whether there is one. It also removes
-- some expired entries.
local function settle()
  local last = select(2, member_at(readers, -1)) or -1
  if last < now then
    return false
  end
  local expired = redis.call('ZCOUNT', readers, 0, now - 1)
  if expired > 0 then
    redis.call('ZREM', readers, unpack(redis.call('ZRANGE', readers, 0, math.min(expired, 100) - 1)))
  end
  local left = string.format('%.0f', last - now + 1) -- TIME can be ahead of the clock that expires keys
  redis.call('PEXPIRE', readers, left)
  redis.call('PEXPIRE', key, left)
  return true
end

if action == 'list' then
  local count = value == marker and redis.call('ZCOUNT', readers, now, '+inf') or 0
  local reply, size = {count}, 0
  for _, reader in ipairs(count > 0 and redis.call('ZRANGE', readers, -math.min(count, 1000), -1) or {}) do
    size = size + #reader + 10
    if size <= 24000 then
      table.insert(reply, reader)
    end
  end
  return reply
end

if action == 'release' then
  if value ~= marker then
    redis.call('DEL', readers) -- whoever is left in it has lost the lock
    return 0
  end
  redis.call('ZREM', readers, token)
  local subscribers = 0
  if not settle() then
    redis.call('DEL', key, readers)
    local channel = 'redlock:released:' .. ARGV[3] .. ':' .. key
    if ARGV[4] == 'SPUBLISH' then
      subscribers = redis.pcall('SPUBLISH', channel, '')
    elseif ARGV[3] ~= '' then
      subscribers = redis.pcall('PUBLISH', channel, '')
    end
  end
  return holds and 1 + (tonumber(subscribers) or 0) or 0
end

if action == 'extend' and not holds then
  return replica_error(value) or 0
end
local rejected = guard_error(KEYS[3], ARGV[3], ARGV[4], ARGV[5])
if rejected then
  return rejected
end

if action == 'extend' and ARGV[3] == '0' then
  return replica_error(true) or 1
elseif action == 'extend' then
  settle() -- when memory is full, a script may allocate only after a write
elseif value and value ~= marker then
  return action == 'repair' and 0 or replica_error(value) or {string.sub(value, 1, 1024), redis.call('PTTL', key)}
elseif holds and action ~= 'repair' then
  -- A replica returns this too: its error would say that the first copy of the command has left no entry to release.
  return 2
elseif action == 'arrive' then
  -- A writer waits if the lock has more tickets than there are marks of readers.
  local queue = KEYS[#KEYS]
  if redis.call('ZCOUNT', queue, 0, span) > redis.call('ZCOUNT', queue, reader_score, reader_score) then
    return replica_error(value) or {'\30queue', -1}
  end
end

-- DEL only if there is a set: after any write, a script could add a reader although memory is full.
if not value and redis.call('ZCOUNT', readers, 0, '+inf') > 0 then
  redis.call('DEL', readers) -- its members have lost the lock, and a writer may have had it since
end
redis.call('ZADD', readers, math.max(holds and expiry or 0, now + ARGV[3]), token)
if not value then
  redis.call('SET', key, marker, 'PX', ARGV[3])
end
settle()
return 1

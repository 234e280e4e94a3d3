-- Records when the server's incarnation was first seen, and ends its quarantine for a
-- key prefix once the caller's guard has passed since then.
-- KEYS[1] the fence and guard hash
-- ARGV[1] a sighting whose quarantine ends now, or empty
-- ARGV[2] the caller's restart guard in milliseconds
-- ARGV[3] the caller's key prefix
-- Returns the sighting, the remaining quarantine (0 if it has ended), and a lower bound for
-- the server's age. Both durations are in milliseconds.
local hash, guard, prefix = KEYS[1], tonumber(ARGV[2]), ARGV[3]
local id, cleared, max_ttl = admission(hash, prefix)
local sighting = redis.call('HGET', hash, 'seen')
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]

local seen_id, seen_at = string.match(sighting or '', '^(%w+) (%d+)$')
if seen_id ~= id or tonumber(seen_at) > now then -- a clock that was set back restarts the count
  seen_at = now
  sighting = string.format('%s %.0f', id, now)
  redis.call('HSET', hash, 'seen', sighting)
end

local seen_for = math.floor((now - seen_at) / 1000)
local uptime = string.match(redis.call('INFO', 'server'), 'uptime_in_seconds:(%d+)') or 0
local age = math.max(seen_for, (uptime - 1) * 1000)

local ADMITTED = 4503599627370496 -- 2^52, which clears every guard
if ARGV[1] == sighting then
  cleared, max_ttl = ADMITTED, guard
elseif cleared == ADMITTED or cleared >= guard and max_ttl <= guard then
  return {sighting, 0, age}
elseif math.max(cleared, seen_for) < guard then
  return {sighting, guard - seen_for, age}
else -- without Admit, the shortest guard in use limits the TTL
  cleared = math.max(cleared, guard)
  max_ttl = math.min(guard, max_ttl or guard)
end
redis.call('HSET', hash, 'guard:' .. prefix, string.format('%s %.0f %.0f', id, cleared, max_ttl))
return {sighting, 0, age}

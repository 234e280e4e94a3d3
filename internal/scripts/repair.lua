-- Sets the key of a valid lock on a node that lacks it. A key that already holds the token
-- is adopted: it gets the lock's value, and its TTL is never shortened.
-- KEYS[1] the key of the resource
-- KEYS[2] the fence and guard hash; only with a restart guard
-- ARGV[1] the token
-- ARGV[2] the TTL in milliseconds
-- ARGV[3] the value: the token, and the fencing token if the lock has one
-- ARGV[4], ARGV[5] the restart guard in milliseconds and the key prefix; only with a guard
-- Returns 1 if the key now holds the value, 2 if it has the marker of readers, and 0 if it belongs to someone else.
local value = redis.call('GET', KEYS[1])
if value and value ~= ARGV[1] and string.sub(value, 1, #ARGV[1] + 1) ~= ARGV[1] .. '\31' then
  return value == '\30readers' and 2 or 0
end
local rejected = guard_error(KEYS[2], ARGV[2], ARGV[4], ARGV[5])
if rejected then
  return rejected
end
local left = redis.call('PTTL', KEYS[1])
if left == -1 or left >= tonumber(ARGV[2]) then
  redis.call('SET', KEYS[1], ARGV[3], 'XX', 'KEEPTTL')
else
  redis.call('SET', KEYS[1], ARGV[3], 'PX', ARGV[2])
end
return 1

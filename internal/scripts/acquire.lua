-- Sets the key if it does not exist, and otherwise describes it.
-- KEYS[1] the key of the resource
-- KEYS[2] the fence and guard hash; only with a fencing token or a restart guard
-- ARGV[1] the token
-- ARGV[2] the TTL in milliseconds
-- ARGV[3] 1 to take over a key that already holds the token, otherwise 0
-- ARGV[4] the proposed fencing token (the client's clock in microseconds), or 0 for none
-- ARGV[5] the field of the resource's counter
-- ARGV[6], ARGV[7] the restart guard in milliseconds and the key prefix; only with a guard
-- Returns the fencing token, or 1 without one, on success; 2 if the key already holds the
-- token; otherwise the same as look.lua.
local rejected = guard_error(KEYS[2], ARGV[2], ARGV[6], ARGV[7])
if rejected then
  return rejected
end
local fence, value = 1, ARGV[1]
if ARGV[4] ~= '0' then
  -- Limit the proposal, so that a wrong clock cannot move the counter far ahead.
  local time = redis.call('TIME')
  local now = time[1] * 1000000 + time[2]
  local proposed = math.min(tonumber(ARGV[4]), now + 10000000)
  -- A missing counter may have been lost after the proposal was made.
  fence = math.max((redis.call('HGET', KEYS[2], ARGV[5]) or now - 1) + 1, proposed)
  value = string.format('%s\31%.0f', ARGV[1], fence)
end
if not redis.call('SET', KEYS[1], value, 'NX', 'PX', ARGV[2]) then
  local other = redis.call('GET', KEYS[1])
  if other ~= ARGV[1] and string.sub(other, 1, #ARGV[1] + 1) ~= ARGV[1] .. '\31' then
    return {string.sub(other, 1, 1024), redis.call('PTTL', KEYS[1])}
  end
  if ARGV[3] == '0' then
    return 2
  end
  -- A delayed command must not shorten a key that has been extended meanwhile.
  local left = redis.call('PTTL', KEYS[1])
  if left == -1 or left >= tonumber(ARGV[2]) then
    redis.call('SET', KEYS[1], fence > 1 and value or other, 'XX', 'KEEPTTL')
  else
    redis.call('SET', KEYS[1], fence > 1 and value or other, 'PX', ARGV[2])
  end
end
if fence > 1 then
  redis.call('HSET', KEYS[2], ARGV[5], string.sub(value, #ARGV[1] + 2))
end
return fence

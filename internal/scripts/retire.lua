-- Replaces a token that others may use again with one that nobody else knows, and gives the key an
-- expiry. The resource stays locked, so that this step and the release that follows can be repeated.
-- KEYS[1] the key of the resource
-- ARGV[1] the token
-- ARGV[2] the new token
-- ARGV[3] the TTL in milliseconds
-- Returns 1 if the key now holds the new token, otherwise 0.
local value = redis.call('GET', KEYS[1])
if value and (value == ARGV[1] or string.sub(value, 1, #ARGV[1] + 1) == ARGV[1] .. '\31') then
  redis.call('PEXPIRE', KEYS[1], ARGV[3]) -- when memory is full, a script may allocate only after a write
  redis.call('SET', KEYS[1], ARGV[2], 'PX', ARGV[3])
  return 1
end
return replica_error(value) or (value == ARGV[2] and 1 or 0)

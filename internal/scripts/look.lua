-- Describes the key.
-- KEYS[1] the key of the resource
-- ARGV[1] a token, or empty. A key that holds it is rewritten, because WAIT covers only writes.
-- Returns the first 1024 bytes of the value and the PTTL, or nil if the key does not exist.
local left = redis.call('PTTL', KEYS[1])
local rejected = replica_error(left ~= -2)
if rejected or left == -2 then
  return rejected or false
end
local value = redis.call('GETRANGE', KEYS[1], 0, 1023)
if ARGV[1] ~= '' and (value == ARGV[1] or string.sub(value, 1, #ARGV[1] + 1) == ARGV[1] .. '\31') then
  redis.call('SET', KEYS[1], value, 'XX', 'KEEPTTL')
end
return {value, left}

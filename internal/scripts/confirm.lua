-- Replaces the fencing token that this server issued with the lock's, and raises the counter
-- to match, so that the next holder gets a higher one from any majority.
-- KEYS[1] the key of the resource
-- KEYS[2] the fence and guard hash
-- ARGV[1] the value that this server stored
-- ARGV[2] the lock's fencing token, or 0 for none
-- ARGV[3] the field of the resource's counter
-- Returns 1 on success, 0 if the key has another value.
local value, agreed = redis.call('GET', KEYS[1]), string.match(ARGV[1], '^[^\31]*')
if ARGV[2] ~= '0' then
  agreed = agreed .. '\31' .. ARGV[2]
end
if value ~= ARGV[1] and value ~= agreed then
  return 0
end
redis.call('SET', KEYS[1], agreed, 'XX', 'KEEPTTL')
if tonumber(redis.call('HGET', KEYS[2], ARGV[3]) or 0) < tonumber(ARGV[2]) then
  redis.call('HSET', KEYS[2], ARGV[3], ARGV[2])
end
return 1

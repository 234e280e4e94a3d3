-- Makes the key last at least the TTL if it holds the token. It never shortens the TTL, so
-- that a delayed extend cannot undo a longer one.
-- KEYS[1] the key of the resource
-- KEYS[2] the fence and guard hash; only with a restart guard
-- ARGV[1] the token
-- ARGV[2] the TTL in milliseconds; 0 only checks, -1 removes the expiry
-- ARGV[3], ARGV[4] the restart guard in milliseconds and the key prefix; only with a guard
-- Returns 1 if the key holds the token, 0 if it holds something else or nothing.
local value = redis.call('GET', KEYS[1])
if not value or value ~= ARGV[1] and string.sub(value, 1, #ARGV[1] + 1) ~= ARGV[1] .. '\31' then
  return replica_error(value) or 0
end
local rejected = guard_error(KEYS[2], ARGV[2], ARGV[3], ARGV[4])
if rejected then
  return rejected
end
local left, ttl = redis.call('PTTL', KEYS[1]), tonumber(ARGV[2])
if ttl < 0 then
  redis.call('PERSIST', KEYS[1])
elseif left < 0 or ttl == 0 then
  return replica_error(true) or 1
elseif left < ttl then
  -- Pass the text, because Redis 7.2.0 to 7.2.4 turn a number such as 100000000 into 1e+8 (redis/redis#13115).
  redis.call('PEXPIRE', KEYS[1], ARGV[2])
else
  -- Write although nothing changes, because WAIT covers only writes. KEEPTTL is exact, whereas PTTL
  -- rounds down on a server with a finer clock. But only PEXPIRE works when memory is full.
  local reply = redis.pcall('SET', KEYS[1], value, 'XX', 'KEEPTTL')
  if type(reply) == 'table' and reply.err then
    redis.call('PEXPIRE', KEYS[1], string.format('%.0f', left))
  end
end
return 1

-- Deletes the key if it holds the token, and notifies the waiters if the ACL allows that.
-- KEYS[1] the key of the resource
-- ARGV[1] the token
-- ARGV[2] the database number or hash tag for the channel's name, or empty for no notification
-- ARGV[3] optional: SPUBLISH for a sharded channel
-- Returns 1 plus the number of notified subscribers if the key was deleted, otherwise 0.
local value = redis.call('GET', KEYS[1])
if not value or value ~= ARGV[1] and string.sub(value, 1, #ARGV[1] + 1) ~= ARGV[1] .. '\31' then
  return replica_error(value) or 0
end
redis.call('DEL', KEYS[1])
if ARGV[2] == '' then
  return 1
end
-- Some proxies require a literal command name.
local channel = 'redlock:released:' .. ARGV[2] .. ':' .. KEYS[1]
if ARGV[3] == 'SPUBLISH' then
  return 1 + (tonumber(redis.pcall('SPUBLISH', channel, '')) or 0)
end
return 1 + (tonumber(redis.pcall('PUBLISH', channel, '')) or 0)

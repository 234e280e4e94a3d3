-- Carries the check of a server to a master of a cluster, because INFO has no key to route it by.
-- KEYS[1] a key of that master, which is not read
-- ARGV none
-- Returns the sections server and replication of INFO, or a field error that says why INFO was refused. The last field
-- is the key, which shows whether the client has rewritten it.
local info = redis.pcall('INFO', 'server')
if type(info) == 'string' then
  info = info .. redis.call('INFO', 'replication')
else
  info = '\r\nerror:' .. info.err
end
return info .. '\r\nkey:' .. KEYS[1]

-- Carries the check of a server to a master of a cluster, because INFO has no key to route it by.
-- KEYS[1] a key of that master, which is not read
-- ARGV none
-- Returns the sections server and replication of INFO.
return redis.call('INFO', 'server') .. redis.call('INFO', 'replication')

-- Does what EXISTS does, on a client. Its hooks may rewrite only the keys of scripts, and it may send other reads to
-- a replica.
-- KEYS[1] the key of the resource
-- ARGV[1] empty, for hooks that expect an argument
-- Returns 1 if the key exists, otherwise 0.
local exists = redis.call('EXISTS', KEYS[1])
return replica_error(exists == 1) or exists

# The configuration of every service that locks, and of the redlock command.

nodes:
  # With all Sentinels in the list, the manager notices one that has missed a failover.
  - sentinels: ["10.0.0.1:26379", "10.0.0.2:26379", "10.0.0.3:26379"]
    master: locks
    # The login for the Sentinels, from sentinel.conf.
    sentinel_username: locker
    sentinel_password: "CHANGE-ME-sentinel-locker"
    # The login for the servers, from users.acl.
    username: locker
    password: "CHANGE-ME-locker"
    # A lock counts only once a replica has it, so a master that is cut off can neither grant nor renew one.
    # Do not require both replicas, because a failover leaves only one until the old master returns.
    # With more than three servers, require all replicas but one, or a planned failover can give two holders.
    replicas: 1

# users.acl allows only this prefix. To change it, first stop all processes, and wait until their locks have ended:
# different prefixes do not exclude each other. Then replace "lock:*" at the end of the three key patterns there.
key_prefix: "lock:"

# A crashed holder blocks the others for this long.
ttl: 10s

# A promoted or restarted master may lack a lock, so it grants none for this long. No TTL may be longer.
# Unlike the default grace period of 2 to 3 seconds, that also protects a holder that is cut off.
restart_guard: 10s

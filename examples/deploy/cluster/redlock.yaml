# The configuration of every service that locks, and of the redlock command.

nodes:
  # The manager finds the other members through any of these, so a service can start while one is down.
  - cluster: ["10.0.0.1:7000", "10.0.0.2:7000", "10.0.0.3:7000"]
    # The login from users.acl.
    username: locker
    password: "CHANGE-ME-locker"
    # A lock counts only once a replica has it, so a master that is cut off can neither grant nor renew one.
    # Do not require both replicas, because a failover leaves only one until the old master returns.
    replicas: 1

# users.acl allows only this prefix. To change it, first stop all processes, and wait until their locks have ended:
# different prefixes do not exclude each other. Then replace "lock:*" at the end of the three key patterns there.
key_prefix: "lock:"

# A failover takes about 20 seconds, and a renewed lock survives it with a TTL of more than twice that.
# "redlock run" needs three times the failover, because it stops its command before the lock expires.
# A cluster does not support restart_guard.
ttl: 60s

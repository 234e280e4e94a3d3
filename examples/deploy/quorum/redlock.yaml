# The configuration of every service that locks, and of the redlock command.

# A lock needs two of these three nodes.
nodes:
  - redis://locker:CHANGE-ME-locker@10.0.0.1:6379
  - redis://locker:CHANGE-ME-locker@10.0.0.2:6379
  - redis://locker:CHANGE-ME-locker@10.0.0.3:6379

# users.acl allows only this prefix. To change it, first stop all processes, and wait until their locks have ended:
# different prefixes do not exclude each other. Then replace "lock:*" at the end of the three key patterns there.
key_prefix: "lock:"

# A crashed holder blocks the others for this long.
ttl: 10s

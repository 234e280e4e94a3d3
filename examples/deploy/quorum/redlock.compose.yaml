# For development: redlock.yaml with the addresses of compose.yaml.
nodes:
  - redis://locker:CHANGE-ME-locker@127.0.0.1:7001
  - redis://locker:CHANGE-ME-locker@127.0.0.1:7002
  - redis://locker:CHANGE-ME-locker@127.0.0.1:7003
key_prefix: "lock:"
ttl: 10s

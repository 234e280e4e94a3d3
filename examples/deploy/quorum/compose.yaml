# For development only: three servers on this host, with the passwords of users.acl, on loopback ports.
x-server: &server
  image: ${REDIS_IMAGE:-redis:8}
  # The arguments replace the address and the paths of redis.conf with those inside a container.
  command: >-
    redis-server /usr/local/etc/redis/redis.conf
    --bind 0.0.0.0 --dir /data --aclfile /usr/local/etc/redis/users.acl

services:
  a:
    <<: *server
    ports: ["127.0.0.1:7001:6379"]
    volumes: [".:/usr/local/etc/redis:ro", "data-a:/data"]
  b:
    <<: *server
    ports: ["127.0.0.1:7002:6379"]
    volumes: [".:/usr/local/etc/redis:ro", "data-b:/data"]
  c:
    <<: *server
    ports: ["127.0.0.1:7003:6379"]
    volumes: [".:/usr/local/etc/redis:ro", "data-c:/data"]

# Each server keeps its locks when its container is recreated.
volumes:
  data-a:
  data-b:
  data-c:

# Three nodes behind HAProxy, with secrets that you supply. The file in the repository's root
# generates them instead. In this directory:
#   FERRICSTORE_PASSWORD=… FERRICSTORE_COOKIE=… docker compose up -d
# Add --build after a change of source.
# The nodes share one machine and disk. For separate machines, see docs/operations/cluster.md.
x-settings: &settings
  FERRICSTORE_CLUSTER_NODES: store@node1,store@node2,store@node3
  FERRICSTORE_COOKIE: ${FERRICSTORE_COOKIE:?choose a secret that only the nodes know}
  FERRICSTORE_PREVIOUS_COOKIE: ${FERRICSTORE_PREVIOUS_COOKIE:- }
  FERRICSTORE_PASSWORD: ${FERRICSTORE_PASSWORD:?choose a password}
  FERRICSTORE_HTTP_PORT: "6382"
  FERRICSTORE_BIND_SCHEDULERS: "off"
  FERRICSTORE_DISTRIBUTION: "off"
  # By default, each node would use 60 % of the machine's memory.
  FERRICSTORE_MAX_MEMORY: ${FERRICSTORE_MAX_MEMORY:-1gb}
  # For clients in Redis Cluster or Sentinel mode; see docs/guides/cluster-and-sentinel-clients.md.
  # One space stands for "not set", because podman-compose 1.0 has no empty default.
  FERRICSTORE_REDIS_CLUSTER_PORT: ${FERRICSTORE_REDIS_CLUSTER_PORT:- }
  FERRICSTORE_SENTINEL_PORT: ${FERRICSTORE_SENTINEL_PORT:- }
  FERRICSTORE_SENTINEL_DATA_PORT: ${FERRICSTORE_SENTINEL_DATA_PORT:- }
  FERRICSTORE_SENTINEL_MASTERS: ${FERRICSTORE_SENTINEL_MASTERS:- }
  FERRICSTORE_SENTINEL_PASSWORD: ${FERRICSTORE_SENTINEL_PASSWORD:- }

x-node: &node
  image: ferricstore:latest
  # The first node builds the image.
  pull_policy: never
  restart: unless-stopped
  read_only: true
  tmpfs:
    - /tmp
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges
    - seccomp=../seccomp.json
  stop_grace_period: 100s

services:
  node1:
    <<: *node
    build: ../..
    environment:
      <<: *settings
      FERRICSTORE_NODE_NAME: store@node1
    volumes:
      - data1:/data
      - backups:/backups

  node2:
    <<: *node
    environment:
      <<: *settings
      FERRICSTORE_NODE_NAME: store@node2
    volumes:
      - data2:/data
      - backups:/backups

  node3:
    <<: *node
    environment:
      <<: *settings
      FERRICSTORE_NODE_NAME: store@node3
    volumes:
      - data3:/data
      - backups:/backups

  haproxy:
    image: docker.io/library/haproxy:lts
    restart: unless-stopped
    # Loopback only, because published ports bypass the firewall. PUBLISH_ON=0.0.0.0 exposes them.
    ports:
      - ${PUBLISH_ON:-127.0.0.1}:6379:6379 # Redis clients
      - ${PUBLISH_ON:-127.0.0.1}:6380:6380 # the leader's dashboard
      - ${PUBLISH_ON:-127.0.0.1}:6382:6382 # HTTP API
    volumes:
      - ./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro

volumes:
  data1:
  data2:
  data3:
  backups:

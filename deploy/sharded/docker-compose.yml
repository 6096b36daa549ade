# Two groups of three nodes behind HAProxy. In this directory:
#   FERRICSTORE_PASSWORD=… FERRICSTORE_COOKIE=… docker compose up -d
#   docker compose exec node1 ferricstore cluster bootstrap
#   docker compose exec node1 ferricstore cluster add-group --yes store@node4 store@node5 store@node6
#   docker compose exec node1 ferricstore cluster rebalance --yes
# Only the first start needs the last three, and nodes 4 to 6 are not ready before they are a group.
# Add --build to the first command after a change of source.
# The nodes share one machine and disk, so this adds no capacity. docs/operations/sharding.md covers
# separate machines, and how to remove a group.
x-settings: &settings
  FERRICSTORE_COOKIE: ${FERRICSTORE_COOKIE:?choose a secret that only the nodes know}
  FERRICSTORE_PREVIOUS_COOKIE: ${FERRICSTORE_PREVIOUS_COOKIE:- }
  FERRICSTORE_PASSWORD: ${FERRICSTORE_PASSWORD:?choose a password}
  FERRICSTORE_HTTP_PORT: "6382"
  FERRICSTORE_BIND_SCHEDULERS: "off"
  FERRICSTORE_DISTRIBUTION: "off"
  # A group that starts without its volumes must not form a new cluster.
  FERRICSTORE_CLUSTER_BOOTSTRAP: "off"
  # By default, each node would use 60 % of the machine's memory.
  FERRICSTORE_MAX_MEMORY: ${FERRICSTORE_MAX_MEMORY:-512mb}
  # For clients in Redis Cluster mode; see docs/guides/cluster-and-sentinel-clients.md.
  # One space stands for "not set", because podman-compose 1.0 has no empty default.
  FERRICSTORE_REDIS_CLUSTER_PORT: ${FERRICSTORE_REDIS_CLUSTER_PORT:- }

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
      FERRICSTORE_CLUSTER_NODES: store@node1,store@node2,store@node3
    volumes:
      - data1:/data
      - backups:/backups

  node2:
    <<: *node
    environment:
      <<: *settings
      FERRICSTORE_NODE_NAME: store@node2
      FERRICSTORE_CLUSTER_NODES: store@node1,store@node2,store@node3
    volumes:
      - data2:/data
      - backups:/backups

  node3:
    <<: *node
    environment:
      <<: *settings
      FERRICSTORE_NODE_NAME: store@node3
      FERRICSTORE_CLUSTER_NODES: store@node1,store@node2,store@node3
    volumes:
      - data3:/data
      - backups:/backups

  # These list a node of the first group. Otherwise they would found a cluster of their own.
  node4:
    <<: *node
    environment:
      <<: *settings
      FERRICSTORE_NODE_NAME: store@node4
      FERRICSTORE_CLUSTER_NODES: store@node1,store@node4,store@node5,store@node6
    volumes:
      - data4:/data
      - backups:/backups

  node5:
    <<: *node
    environment:
      <<: *settings
      FERRICSTORE_NODE_NAME: store@node5
      FERRICSTORE_CLUSTER_NODES: store@node1,store@node4,store@node5,store@node6
    volumes:
      - data5:/data
      - backups:/backups

  node6:
    <<: *node
    environment:
      <<: *settings
      FERRICSTORE_NODE_NAME: store@node6
      FERRICSTORE_CLUSTER_NODES: store@node1,store@node4,store@node5,store@node6
    volumes:
      - data6:/data
      - backups:/backups

  haproxy:
    image: docker.io/library/haproxy:lts
    restart: unless-stopped
    # Loopback only, because published ports bypass the firewall. PUBLISH_ON=0.0.0.0 exposes them.
    ports:
      - ${PUBLISH_ON:-127.0.0.1}:6379:6379 # Redis clients
      - ${PUBLISH_ON:-127.0.0.1}:6380:6380 # the dashboard
      - ${PUBLISH_ON:-127.0.0.1}:6382:6382 # HTTP API
    volumes:
      - ./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro

volumes:
  data1:
  data2:
  data3:
  data4:
  data5:
  data6:
  backups:

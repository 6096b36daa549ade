# Three nodes behind HAProxy:  docker compose up -d
# Their password:              docker compose exec ferricstore cat /secrets/password
# After a change of source:    docker compose up -d --build
#
# FERRICSTORE_PASSWORD chooses a password instead. The nodes share one machine and disk; for
# separate machines, see docs/operations/cluster.md. deploy/single has a file for one server.
x-settings: &settings
  FERRICSTORE_CLUSTER_NODES: store@ferricstore,store@node2,store@node3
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
  # The entry point keeps the given secrets in these files, or generates them once.
  FERRICSTORE_PASSWORD_FILE: /secrets/password
  FERRICSTORE_COOKIE_FILE: /secrets/cookie
  GIVEN_PASSWORD: ${FERRICSTORE_PASSWORD:- }
  GIVEN_COOKIE: ${FERRICSTORE_COOKIE:- }
  FERRICSTORE_PREVIOUS_COOKIE: ${FERRICSTORE_PREVIOUS_COOKIE:- }

x-node: &node
  image: ferricstore:latest
  # The first node builds the image.
  pull_policy: never
  entrypoint: [entrypoint-with-secrets]
  command: [start]
  restart: unless-stopped
  read_only: true
  tmpfs:
    - /tmp
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges
    - seccomp=./deploy/seccomp.json
  stop_grace_period: 100s

services:
  # The first node has the service name and the volume of a single server. Compose therefore
  # replaces such a server's container rather than leaving it running, and the cluster starts with
  # its data.
  ferricstore:
    <<: *node
    build: .
    environment:
      <<: *settings
      FERRICSTORE_NODE_NAME: store@ferricstore
    volumes:
      - data:/data
      - backups:/backups
      - secrets:/secrets

  node2:
    <<: *node
    environment:
      <<: *settings
      FERRICSTORE_NODE_NAME: store@node2
    volumes:
      - data2:/data
      - backups:/backups
      - secrets:/secrets

  node3:
    <<: *node
    environment:
      <<: *settings
      FERRICSTORE_NODE_NAME: store@node3
    volumes:
      - data3:/data
      - backups:/backups
      - secrets:/secrets

  haproxy:
    image: docker.io/library/haproxy:lts
    restart: unless-stopped
    environment:
      NODE1: ferricstore
    # Loopback only, because published ports bypass the firewall. PUBLISH_ON=0.0.0.0 exposes them.
    ports:
      - ${PUBLISH_ON:-127.0.0.1}:6379:6379 # Redis clients
      - ${PUBLISH_ON:-127.0.0.1}:6380:6380 # the leader's dashboard, health and metrics
      - ${PUBLISH_ON:-127.0.0.1}:6382:6382 # HTTP API
    volumes:
      - ./deploy/cluster/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro,z
    # The image's signal would wait for idle clients to disconnect.
    stop_signal: SIGTERM

volumes:
  data:
  data2:
  data3:
  # Shared, because whichever node leads writes the backup.
  backups:
  secrets:

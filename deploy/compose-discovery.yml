# Lets clients outside the Compose network connect in Redis Cluster mode (ports 7101 to 7103), in
# Sentinel mode (7201 to 7203) or with a list of nodes (7001 to 7003). In the repository's root:
#   docker compose -f docker-compose.yml -f deploy/compose-discovery.yml up -d
# For clients on other machines, set ANNOUNCE_HOST to this machine's name, and PUBLISH_ON=0.0.0.0.
x-discovery: &discovery
  FERRICSTORE_ANNOUNCE_HOST: ${ANNOUNCE_HOST:-127.0.0.1}
  FERRICSTORE_REDIS_CLUSTER_PORT: "7379"
  FERRICSTORE_SENTINEL_PORT: "26379"
  FERRICSTORE_SENTINEL_DATA_PORT: "6383"

services:
  ferricstore:
    environment:
      <<: *discovery
      FERRICSTORE_ANNOUNCE_SENTINEL_DATA_PORT: "7001"
      FERRICSTORE_ANNOUNCE_REDIS_CLUSTER_PORT: "7101"
      FERRICSTORE_ANNOUNCE_SENTINEL_PORT: "7201"
    ports:
      - ${PUBLISH_ON:-127.0.0.1}:7001:6383
      - ${PUBLISH_ON:-127.0.0.1}:7101:7379
      - ${PUBLISH_ON:-127.0.0.1}:7201:26379

  node2:
    environment:
      <<: *discovery
      FERRICSTORE_ANNOUNCE_SENTINEL_DATA_PORT: "7002"
      FERRICSTORE_ANNOUNCE_REDIS_CLUSTER_PORT: "7102"
      FERRICSTORE_ANNOUNCE_SENTINEL_PORT: "7202"
    ports:
      - ${PUBLISH_ON:-127.0.0.1}:7002:6383
      - ${PUBLISH_ON:-127.0.0.1}:7102:7379
      - ${PUBLISH_ON:-127.0.0.1}:7202:26379

  node3:
    environment:
      <<: *discovery
      FERRICSTORE_ANNOUNCE_SENTINEL_DATA_PORT: "7003"
      FERRICSTORE_ANNOUNCE_REDIS_CLUSTER_PORT: "7103"
      FERRICSTORE_ANNOUNCE_SENTINEL_PORT: "7203"
    ports:
      - ${PUBLISH_ON:-127.0.0.1}:7003:6383
      - ${PUBLISH_ON:-127.0.0.1}:7103:7379
      - ${PUBLISH_ON:-127.0.0.1}:7203:26379

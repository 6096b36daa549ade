# A single server. In this directory:  FERRICSTORE_PASSWORD=… docker compose up -d
# Add --build after a change of source.
# The file in the repository's root starts three nodes behind HAProxy.
services:
  ferricstore:
    build: ../..
    image: ferricstore:latest
    restart: unless-stopped
    environment:
      FERRICSTORE_PASSWORD: ${FERRICSTORE_PASSWORD:?choose a password}
      FERRICSTORE_HTTP_PORT: "6382"
      FERRICSTORE_DISTRIBUTION: "off"
    # Loopback only, because published ports bypass the firewall. PUBLISH_ON=0.0.0.0 exposes them.
    ports:
      - ${PUBLISH_ON:-127.0.0.1}:6379:6379 # Redis clients
      - ${PUBLISH_ON:-127.0.0.1}:6380:6380 # dashboard, health, metrics
      - ${PUBLISH_ON:-127.0.0.1}:6382:6382 # HTTP API
    volumes:
      - data:/data
      - backups:/backups
    read_only: true
    tmpfs:
      - /tmp
    cap_drop:
      - ALL
    security_opt:
      - no-new-privileges
      - seccomp=../seccomp.json
    stop_grace_period: 100s

volumes:
  data:
  backups:

# 1, 3 or 5. It cannot be changed later, because the chart does not add or remove members.
replicas: 3
# The number of groups, each with `replicas` pods. The pods of a further group are not ready until
# `cluster add-group`. To lower it, first remove the group; see docs/operations/kubernetes.md.
groups: 1
# With several groups, an admission policy refuses to delete the later ones, for example by
# `kubectl apply --prune`. Creating it needs Kubernetes 1.30 and cluster-wide rights.
protectGroups: true

# The name of the objects. By default the release's, followed by the chart's name or alias if the
# chart is a dependency. It cannot be changed later: the volumes and the nodes are named after it.
fullnameOverride: ""

image:
  repository: ferricstore
  # By default the chart's appVersion. Give each build a tag of its own, so that all nodes run the
  # same one and an upgrade restarts them.
  tag: ""
  # By default IfNotPresent, or Always for the tag `latest`.
  pullPolicy: ""
imagePullSecrets: []

# A Secret of yours, by default named as the objects. It needs FERRICSTORE_PASSWORD, and for several
# nodes FERRICSTORE_COOKIE. Other secrets, such as a bucket's key, belong there, too.
secretName: ""
# A ServiceAccount of yours, such as one with the identity for S3_, GCS_ or AZURE_INSTANCE_CREDENTIALS.
serviceAccountName: ""
# A Secret whose keys are files below /etc/ferricstore, for TLS_CERT_FILE, ACL_FILE and the like.
filesSecretName: ""
# A PersistentVolumeClaim of yours to mount at /backups. Several nodes need ReadWriteMany.
backupClaimName: ""

# The variables of docs/reference/configuration.md without FERRICSTORE_; "" leaves one at its default. The chart itself sets
# FERRICSTORE_NODE_NAME and FERRICSTORE_CLUSTER_NODES. Here DISTRIBUTION and BIND_SCHEDULERS default
# to off, and CLUSTER_AUTO_REPLACE to on. With several groups, CLUSTER_BOOTSTRAP defaults to off.
settings:
  # BEGIN GENERATED from the table in native/config
  PORT: 6379
  BIND: ""
  UNIX_SOCKET: ""
  UNIX_SOCKET_PERM: ""
  UNIX_SOCKET_GROUP: ""
  HEALTH_PORT: 6380
  HEALTH_BIND: ""
  DASHBOARD: ""
  HTTP_PORT: ""
  HTTPS_PORT: ""
  HTTP_BIND: ""
  HTTP_CORS_ORIGINS: ""
  DISTRIBUTION: ""
  DISTRIBUTION_PORT: ""
  SOCKET_BUFFERS: ""
  MAXCLIENTS: ""
  ONCE_MAX_IDS: ""
  FEED_RETENTION: ""
  DATA_DIR: /data
  DURABILITY: ""
  ASYNC_DATABASES: ""
  DATABASES: ""
  SHARD_COUNT: ""
  IO: ""
  COMPRESSION: ""
  MERGE_RATE: ""
  SCRUB_INTERVAL: ""
  ARCHIVE: ""
  ARCHIVE_RETENTION: ""
  ARCHIVE_INTERVAL_MS: ""
  ARCHIVE_SNAPSHOT_INTERVAL: ""
  ARCHIVE_MAX_BACKLOG: ""
  ARCHIVE_REFUSE_WRITES: ""
  ARCHIVE_VERIFY_RATE: ""
  ARCHIVE_SHUTDOWN_TIMEOUT: ""
  ARCHIVE_RESTORE: ""
  CLOUD_TIER_LOCAL_LIMIT: ""
  CLOUD_TIER: ""
  CLOUD_TIER_TIMEOUT: ""
  CLOUD_TIER_DELETE_DELAY: ""
  S3_ENDPOINT: ""
  S3_REGION: ""
  S3_ADDRESSING: ""
  S3_INSTANCE_CREDENTIALS: ""
  S3_CA_FILE: ""
  S3_ENCRYPTION: ""
  S3_KMS_KEY_ID: ""
  GCS_ENDPOINT: ""
  GCS_INSTANCE_CREDENTIALS: ""
  GCS_CA_FILE: ""
  AZURE_ACCOUNT: ""
  AZURE_ENDPOINT: ""
  AZURE_INSTANCE_CREDENTIALS: ""
  AZURE_CA_FILE: ""
  MAX_MEMORY: ""
  PAGE_SIZE: ""
  MAX_WHOLE_ELEMENTS: ""
  MAX_DATA: ""
  EVICTION_POLICY: ""
  EVICTABLE_DATABASES: ""
  EVICTION_SAMPLES: ""
  PROTECTED_MODE: ""
  ACL_FILE: ""
  DISABLED_COMMANDS: ""
  AUDIT: ""
  TLS_PORT: ""
  TLS_CERT_FILE: ""
  TLS_KEY_FILE: ""
  TLS_CA_FILE: ""
  TLS_AUTH_CLIENTS: ""
  TLS_PROTOCOLS: ""
  CLUSTER_PORT: 6381
  CLUSTER_READS: ""
  CLUSTER_READ_STALENESS_MS: ""
  CLUSTER_AUTO_REPLACE: ""
  CLUSTER_BOOTSTRAP: ""
  AVAILABILITY_ZONE: ""
  CLUSTER_PREFERRED_ZONE: ""
  ELECTION_MS: ""
  REDIS_CLUSTER_PORT: ""
  REDIS_CLUSTER_TLS: ""
  SENTINEL_PORT: ""
  SENTINEL_DATA_PORT: ""
  SENTINEL_TLS: ""
  SENTINEL_MASTERS: ""
  ANNOUNCE_HOST: ""
  ANNOUNCE_REDIS_CLUSTER_PORT: ""
  ANNOUNCE_SENTINEL_PORT: ""
  ANNOUNCE_SENTINEL_DATA_PORT: ""
  TLS_REPLICATION: ""
  TLS_CLIENT_CERT_FILE: ""
  TLS_CLIENT_KEY_FILE: ""
  SERVE_REPLICAS: ""
  SERVE_REPLICAS_TARGET: ""
  SERVE_REPLICAS_MODULES: ""
  SERVE_REPLICAS_DATABASES: ""
  SERVE_REPLICAS_MAX_LAG: ""
  LOG_LEVEL: ""
  OTLP_ENDPOINT: ""
  TRACE_RATIO: ""
  SCRIPTING: ""
  THREADS: ""
  WATCHDOG_TIMEOUT: ""
  SPREAD_CLIENTS: ""
  BIND_SCHEDULERS: ""
  SAVE_RDB: ""
  RDB_DIR: ""
  DBFILENAME: ""
  # END GENERATED
# Redis's parameters, as options of the start: ["--notify-keyspace-events", "KEA"]
args: []

storage:
  size: 20Gi
  className: ""

# The memory budget is up to 60 % of the limit. There is none for the CPU: a leader that is throttled looks dead.
# The server uses at most one core per 128 MiB of the memory limit, unless the setting THREADS is set.
resources:
  requests:
    cpu: "1"
    memory: 2Gi
  limits:
    memory: 2Gi

# No user is fixed: the image's is used unless the platform assigns one. fsGroup makes the volume
# writable. It is left out on OpenShift, and `fsGroup: null` leaves it out elsewhere.
podSecurityContext:
  runAsNonRoot: true
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch

# A rolling update can stop a pod while another one is down, which costs the majority. With OnDelete
# you delete the pods yourself, one at a time.
updateStrategy:
  type: RollingUpdate

# RuntimeDefault usually refuses io_uring. With deploy/seccomp.json as /var/lib/kubelet/seccomp/ferricstore.json on each machine:
# { type: Localhost, localhostProfile: ferricstore.json }
seccompProfile:
  type: RuntimeDefault

# No two nodes of a group have the same value of this label. "" lets them share a machine, for a try.
antiAffinityKey: kubernetes.io/hostname
# Spreads each group over the machines' zones. With `preferred`, a pod that finds no room in a further
# zone shares one. With `required` it waits, so that needs three zones. `none` adds no rule.
zoneSpread: preferred
nodeSelector: {}
tolerations: []
podAnnotations: {}
# For example `azure.workload.identity/use: true`, for AZURE_INSTANCE_CREDENTIALS on AKS.
podLabels: {}
serviceType: ClusterIP
clusterDomain: cluster.local
# Only the nodes reach each other's cluster port.
networkPolicy: true

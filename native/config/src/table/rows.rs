//! One row per setting: name, kind, default, description.

use super::Section;
use crate::setting::Access::{Fixed, Immutable, Listener, Mutable};
use crate::setting::Setting;
use crate::value::Kind::{self, *};

/// All settings, in the order of the reference page.
pub const SECTIONS: &[Section] = &[
    Section { title: "Network", settings: NETWORK },
    Section { title: "Clients", settings: CLIENTS },
    Section { title: "Storage", settings: STORAGE },
    Section { title: "Archive", settings: ARCHIVE },
    Section { title: "Cloud tier", settings: CLOUD_TIER },
    Section { title: "S3", settings: S3 },
    Section { title: "Google Cloud Storage", settings: GCS },
    Section { title: "Azure Blob Storage", settings: AZURE },
    Section { title: "Memory and eviction", settings: MEMORY },
    Section { title: "Security", settings: SECURITY },
    Section { title: "TLS", settings: TLS },
    Section { title: "Cluster", settings: CLUSTER },
    Section { title: "Cluster and Sentinel clients", settings: DISCOVERY },
    Section { title: "Migration from Redis", settings: MIGRATION },
    Section { title: "Replicas", settings: REPLICAS },
    Section { title: "Logging and monitoring", settings: MONITORING },
    Section { title: "Scripts and scheduling", settings: RUNTIME },
    Section { title: "Redis compatibility", settings: COMPATIBILITY },
];

/// A setting with a variable, a flag and a directive.
const fn setting(name: &'static str, kind: Kind, default: &'static str) -> Row {
    Row(Setting::new(name, kind, default, ""))
}

/// A parameter that CONFIG SET changes, with a flag and a directive but no variable.
const fn parameter(name: &'static str, kind: Kind, default: &'static str) -> Row {
    Row(Setting::new(name, kind, default, "").without_variable().config(name, Mutable))
}

/// A row that still lacks its description.
struct Row(Setting);

impl Row {
    const fn doc(mut self, description: &'static str) -> Setting {
        self.0.description = description;
        self.0
    }
}

const fn integer(min: i64, max: i64) -> Kind {
    Integer { min, max }
}

const KB: i64 = 1 << 10;
const MB: i64 = 1 << 20;
const GB: i64 = 1 << 30;
const I32_MAX: i64 = i32::MAX as i64;
const COUNT: Kind = integer(0, i64::MAX);
const ANY_SIZE: Kind = Size { min: 0 };
const PORT: Kind = Port { min: 1 };
const PORT_OR_ZERO: Kind = Port { min: 0 };
const AUTO_ON_OFF: Kind = Choice(&["auto", "on", "off"]);

const NETWORK: &[Setting] = &[
    setting("port", PORT_OR_ZERO, "6379")
        .doc("TCP port for Redis clients. 0 disables it, which needs a TLS port or a Unix socket.")
        .config("port", Fixed),
    setting("bind", Addresses, "0.0.0.0 -::")
        .doc(
            "Addresses to listen on. Examples: `127.0.0.1, ::1`, `localhost`, `*`. An address \
             prefixed with `-` is skipped if the machine does not have it.",
        )
        .config("bind", Fixed),
    setting("unix-socket", SocketPath, "")
        .doc("Path of a Unix socket for Redis clients.")
        .config("unixsocket", Immutable),
    setting("unix-socket-perm", FileMode, "")
        .doc(
            "Permissions of the Unix socket, such as `770`. By default only its owner can connect.",
        )
        .config("unixsocketperm", Immutable),
    setting("unix-socket-group", Text, "")
        .doc("Group of the Unix socket, by name or number. The server's user must belong to it.")
        .config("unixsocketgroup", Immutable),
    setting("health-port", PORT_OR_ZERO, "6380")
        .doc("HTTP port for health checks, metrics and the dashboard. 0 disables it."),
    setting("health-bind", Addresses, "")
        .doc("Addresses for the health port. Defaults to those of `bind`."),
    setting("dashboard", AUTO_ON_OFF, "auto").doc(
        "Whether the health port serves the dashboard. `auto` serves it if `port` is open on the \
         same addresses.",
    ),
    setting("http-port", PORT, "").doc("Port for the HTTP data API."),
    setting("https-port", PORT, "")
        .doc("Port for the HTTP data API over TLS. It uses the certificate of the TLS settings."),
    setting("http-bind", Addresses, "")
        .doc("Addresses for the HTTP and HTTPS ports. Defaults to those of `bind`."),
    setting("http-cors-origins", Origins, "")
        .doc("Origins whose web pages may call the HTTP data API. `*` still requires credentials."),
    setting("distribution", Choice(&["auto", "on", "off"]), "auto").doc(
        "Whether other Erlang nodes can connect. `auto` is off for a node whose host is not a \
         loopback address, unless a distribution port is set. Clusters and the commands of \
         `bin/ferricstore` work without it. If it is off, no `epmd` is started.",
    ),
    setting("distribution-port", PORT, "")
        .doc("Port for Erlang distribution. By default any free port is used."),
    setting("socket-buffers", SizeOrAuto { min: 4 * KB, max: GB }, "auto").doc(
        "Kernel buffer size for each direction of a connection. `auto` lets the kernel fit it to \
         the distance, and keeps at most 128 KiB that a slow reader has no room for.",
    ),
];

const CLIENTS: &[Setting] = &[
    setting("maxclients", integer(1, 1_000_000), "10000")
        .doc("Maximum number of simultaneous connections.")
        .config("maxclients", Mutable)
        .redis_accepts(integer(1, u32::MAX as i64)),
    parameter("timeout", integer(0, I32_MAX), "0")
        .doc("Seconds after which an idle client is disconnected. 0 means never."),
    parameter("maxmemory-clients", SizeOrPercent, "0").doc(
        "Limit on the buffers of all clients together. A percentage refers to the memory budget; \
         0 means no limit.",
    ).per_node(),
    parameter("client-query-buffer-limit", Size { min: MB }, "1gb")
        .doc("Limit on the unprocessed input of one client."),
    parameter(
        "client-output-buffer-limit",
        Text,
        "normal 0 0 0 slave 256mb 64mb 60 pubsub 32mb 8mb 60",
    )
    .doc("Limits on the unsent output of one client. Per class: hard limit, soft limit, seconds."),
    parameter("proto-max-bulk-len", Size { min: MB }, "512mb")
        .doc("Maximum length of a string or a command argument."),
    setting("once-max-ids", integer(1, i64::MAX), "1000000")
        .doc(
            "Maximum number of ids that `ONCE` remembers at a time. Tokens and function libraries \
             count as ids.",
        )
        .config("once-max-ids", Mutable),
    setting("feed-retention", ANY_SIZE, "1gb")
        .doc(
            "Maximum amount of log that is kept from compaction for consumers of the change feed. \
             0 keeps none.",
        )
        .config("feed-retention", Mutable),
    parameter("tracking-table-max-keys", COUNT, "1000000")
        .doc("Maximum number of keys tracked for client-side caching. 0 means no limit."),
    parameter("notify-keyspace-events", Text, "")
        .doc("Classes of keyspace events to publish, as Redis's letters."),
];

const STORAGE: &[Setting] = &[
    setting("data-dir", Directory, "/data")
        .doc("Directory for the data. It is created if it does not exist.")
        .config("dir", Fixed),
    setting("durability", Choice(&["quorum", "async"]), "quorum")
        .doc(
            "When a write is acknowledged. `quorum`: after it is synced to disk, in a cluster on \
             a majority of nodes. `async`: at once; it is synced about 0.1 s later.",
        )
        .config("appendfsync", Fixed),
    setting("async-databases", Kind::Databases, "")
        .doc("Databases that have the durability `async`, although the others have `quorum`.")
        .config("async-databases", Mutable),
    setting("databases", integer(16, 10_000), "16")
        .doc("Number of databases. A store that has used more may not open with fewer.")
        .config("databases", Immutable),
    setting("shard-count", integer(0, 1024), "0")
        .doc("Number of shards, each with its own lock. 0 follows the threads: 2 shards for 2 threads, 8 for 4, 32 for 8, and 128 for 12 or more. With over 64 databases or a `max-memory` below 512mb there are fewer, down to one per thread. A start with another number takes longer, because it rebuilds the index."),
    setting("io", Choice(&["auto", "uring", "posix"]), "auto")
        .doc("I/O back end. `auto` uses io_uring where the kernel allows it, and a plain system call where that is faster. `uring` uses it for all writes of the log."),
    setting("compression", Choice(&["none", "lz4", "zstd"]), "lz4")
        .doc("Compression of the data that compaction rewrites."),
    setting("merge-rate", SizeOrZero { min: MB }, "128mb").doc(
        "Bytes per second that compaction may read and write. 0 means no limit. The limit is \
         ignored while more than two thirds of the used disk space is garbage.",
    ),
    setting("scrub-interval", integer(0, I32_MAX), "86400").doc(
        "Seconds between the starts of two scrubs, which read all files from disk to find \
         corruption. 0 disables them. A scrub reads 4 to 64 MiB per second, depending on the size \
         of the store.",
    ),
];

/// In the order in which Redis lists them.
const POLICIES: Kind = Choice(&[
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "noeviction",
]);

const ARCHIVE: &[Setting] = &[
    setting("archive", Text, "")
        .doc(
            "Where the store is backed up continuously: `s3://bucket/prefix`, \
             `gs://bucket/prefix`, `az://container/prefix` or a directory.",
        )
        .config("archive", Immutable),
    setting("archive-retention", integer(1, I32_MAX), "604800")
        .doc("Seconds for which a state can be restored. The default is a week.")
        .config("archive-retention", Immutable),
    setting("archive-interval-ms", integer(10, 3_600_000), "1000")
        .doc("Milliseconds between two uploads of the log. Each is one request.")
        .config("archive-interval-ms", Immutable),
    setting("archive-snapshot-interval", integer(1, I32_MAX), "86400")
        .doc("Seconds between two snapshots. A log that outgrows the store leads to one earlier.")
        .config("archive-snapshot-interval", Immutable),
    setting("archive-max-backlog", Size { min: MB }, "8gb")
        .doc("Log that is kept on disk during an outage. Beyond it the archive may get a gap.")
        .config("archive-max-backlog", Immutable),
    setting("archive-refuse-writes", Bool, "false")
        .doc("Whether writes are refused while the backlog is full, so that there is no gap.")
        .config("archive-refuse-writes", Immutable),
    setting("archive-verify-rate", SizeOrZero { min: MB }, "16mb")
        .doc("Bytes per second that are read back from the archive to verify it. 0 turns that off.")
        .config("archive-verify-rate", Immutable),
    setting("archive-shutdown-timeout", integer(0, 20), "5")
        .doc("Seconds that a shutdown waits for the last upload.")
        .config("archive-shutdown-timeout", Immutable),
    setting("archive-restore", Bool, "false")
        .doc(
            "Whether a single server with an empty data directory restores the archive at start, \
             and becomes its owner.",
        )
        .config("archive-restore", Immutable),
];

const CLOUD_TIER: &[Setting] = &[
    setting("cloud-tier-local-limit", SizeOrZero { min: 16 * MB }, "0").doc(
        "Disk space for the store, beyond which the least-read data lives only in the bucket. 0 \
         keeps everything local, and brings back what is in the bucket.",
    ),
    setting("cloud-tier", Text, "").doc(
        "The cloud tier's bucket: an `s3://`, `gs://` or `az://` URL, or a directory. Unset, it is \
         the archive's.",
    ),
    setting("cloud-tier-timeout", integer(100, 600_000), "3000")
        .doc("Milliseconds that a command waits for the bucket before it answers `TRYAGAIN`."),
    setting("cloud-tier-delete-delay", integer(0, I32_MAX), "0").doc(
        "Seconds for which an unused object is kept. 0 means a minute, or a day for objects from \
         before the server's start, which the original of a volume snapshot may need.",
    ),
];

const S3: &[Setting] = &[
    setting("s3-endpoint", Text, "")
        .doc("URL of the object store, such as `https://minio.internal:9000`. Unset, it is AWS."),
    setting("s3-region", Text, "us-east-1").doc("Region of the bucket."),
    setting("s3-addressing", Choice(&["auto", "path", "host"]), "auto").doc(
        "Whether the bucket's name goes into the path or the host name of a request. `auto` uses \
         the host name on AWS and the path elsewhere.",
    ),
    setting("s3-access-key-id", Text, "").doc("ID of the access key.").secret(),
    setting("s3-secret-access-key", Text, "").doc("The access key.").secret(),
    setting("s3-session-token", Text, "")
        .doc("Token of a temporary access key. It is not renewed.")
        .secret(),
    setting("s3-instance-credentials", Bool, "false").doc(
        "Uses the role of the EC2 instance, ECS task or EKS pod in place of an access key. These \
         credentials are renewed.",
    ),
    setting("s3-ca-file", File, "")
        .doc("Certificates to trust for the endpoint, beside the system's."),
    setting("s3-encryption", Choice(&["bucket", "s3", "kms"]), "bucket")
        .doc("Server-side encryption of new objects: the bucket's default, SSE-S3 or SSE-KMS."),
    setting("s3-kms-key-id", Text, "").doc("Key for `s3-encryption kms`."),
];

const GCS: &[Setting] = &[
    setting("gcs-endpoint", Text, "").doc("URL of the service. Unset, it is Google's public one."),
    setting("gcs-service-account-key", Document, "")
        .doc("The JSON of a service account's key file. It may have several lines.")
        .secret(),
    setting("gcs-instance-credentials", Bool, "false").doc(
        "Uses the service account of the Compute Engine instance or GKE pod in place of a key. \
         These credentials are renewed.",
    ),
    setting("gcs-ca-file", File, "")
        .doc("Certificates to trust for the endpoint, beside the system's."),
];

const AZURE: &[Setting] = &[
    setting("azure-account", Text, "").doc("Name of the storage account."),
    setting("azure-endpoint", Text, "")
        .doc("URL of the account's Blob service. Unset, it is that in Azure's public cloud."),
    setting("azure-account-key", Text, "").doc("An access key of the account.").secret(),
    setting("azure-sas-token", Text, "")
        .doc("A shared access signature, in place of the key. It is not renewed.")
        .secret(),
    setting("azure-instance-credentials", Bool, "false").doc(
        "Uses the machine's managed identity or the AKS pod's workload identity in place of a \
         key. These credentials are renewed.",
    ),
    setting("azure-ca-file", File, "")
        .doc("Certificates to trust for the endpoint, beside the system's."),
];

const MEMORY: &[Setting] = &[
    setting("max-memory", SizeOrZero { min: 16 * MB }, "0").doc(
        "Memory budget for the index, buffers and cached data. Data beyond it is read from disk. \
         0 means up to 60 % of the memory of the machine or control group.",
    ),
    setting("page-size", integer(0, 4 << 20), "0")
        .doc(
            "Bytes in a page of a collection, and the size from which one gets pages. 0 \
             chooses both by the size of the value and the memory budget. Meant for tests.",
        )
        .config("page-size", Mutable),
    setting("max-whole-elements", integer(0, 1 << 40), "2000000")
        .doc(
            "Elements above which a hash, set or sorted set gets pages although it fits in \
             memory. It then answers at once after a restart, but changing it is slower. 0 means \
             no limit.",
        )
        .config("max-whole-elements", Mutable),
    setting("max-data", SizeOrZero { min: MB }, "0")
        .doc(
            "Size of the data set, on disk included, above which keys are evicted. Use it for a \
             cache. 0 means no limit.",
        )
        .config("maxmemory", Mutable)
        .redis_accepts(ANY_SIZE),
    setting("eviction-policy", POLICIES, "noeviction")
        .doc("Which keys are evicted at that limit. `noeviction` refuses writes instead.")
        .config("maxmemory-policy", Mutable),
    setting("evictable-databases", Kind::Databases, "")
        .doc("Databases whose keys may be evicted. Empty means all.")
        .config("evictable-databases", Mutable),
    setting("eviction-samples", integer(1, 64), "5")
        .doc("Sample size for choosing a key to evict. More is more accurate and slower.")
        .config("maxmemory-samples", Mutable)
        .redis_accepts(integer(1, I32_MAX)),
];

const SECURITY: &[Setting] = &[
    setting("password", Text, "")
        .doc("Password of the default user, which clients send with `AUTH`.")
        .config("requirepass", Mutable)
        .secret(),
    setting("protected-mode", Bool, "true")
        .doc("Refuse clients from other machines while no password is set.")
        .config("protected-mode", Mutable),
    setting("acl-file", File, "")
        .doc(
            "File of users, which `ACL SAVE` writes. It must exist. Defaults to `users.acl` in \
             the data directory, which is optional.",
        )
        .config("aclfile", Immutable),
    setting("disabled-commands", Words, "")
        .doc("Commands and subcommands that nobody may run. Example: `flushall,keys,config|set`."),
    setting("audit", Audit, "off")
        .doc("Where logins, denials and administrative commands are recorded."),
    parameter("password-hash", Choice(&["argon2id", "sha256"]), "sha256")
        .doc("Hash function for the passwords that `ACL SETUSER` adds."),
    parameter("acl-pubsub-default", Choice(&["allchannels", "resetchannels"]), "resetchannels")
        .doc("Whether a new user may use all channels or none."),
    parameter("acllog-max-len", COUNT, "128").doc("Maximum number of entries in `ACL LOG`."),
];

const TLS: &[Setting] = &[
    setting("tls-port", PORT, "")
        .doc("Port for Redis clients that use TLS.")
        .config("tls-port", Listener)
        .redis_accepts(PORT_OR_ZERO),
    setting("tls-cert-file", File, "")
        .doc("PEM file with the server's certificate, followed by any intermediate certificates.")
        .config("tls-cert-file", Listener),
    setting("tls-key-file", File, "")
        .doc("PEM file with the private key. RSA, RSA-PSS, ECDSA, Ed25519 and Ed448 work.")
        .config("tls-key-file", Listener),
    setting("tls-key-file-pass", Text, "")
        .doc("Passphrase of the private key.")
        .config("tls-key-file-pass", Listener)
        .secret(),
    setting("tls-ca-file", File, "")
        .doc("PEM file with the authorities that sign client certificates.")
        .config("tls-ca-cert-file", Listener),
    setting("tls-auth-clients", Choice(&["yes", "optional", "no"]), "yes")
        .doc("Whether clients must present a certificate.")
        .config("tls-auth-clients", Listener),
    setting("tls-protocols", TlsProtocols, "TLSv1.2 TLSv1.3")
        .doc("Accepted protocol versions.")
        .config("tls-protocols", Listener),
];

const CLUSTER: &[Setting] = &[
    setting("node-name", NodeName, "").doc("Name of this node, and of its Erlang node."),
    setting("cookie", Cookie, "")
        .doc(
            "Secret shared by the nodes, and the Erlang cookie. Without a node name it defaults \
             to a random value. With one it defaults to `ferricstore`, which is public.",
        )
        .secret(),
    setting("previous-cookie", Cookie, "")
        .doc(
            "The cookie that is being replaced. The node accepts it too, and uses it with peers \
             that do not have the new one yet.",
        )
        .secret(),
    setting("cluster-nodes", Nodes, "").doc("The nodes of the cluster."),
    setting("cluster-port", PORT, "6381").doc(
        "Port for peer traffic. It is opened on every address of `bind`, or only on loopback \
             with the default cookie.",
    ),
    setting("cluster-reads", Choice(&["lease", "read-index"]), "lease").doc(
        "How the leader ensures that a read is current. `lease` relies on its clock. `read-index` \
         asks a majority before each reply, and is safe on hosts that may be paused.",
    ),
    setting("cluster-read-staleness-ms", integer(0, 3_600_000), "0")
        .doc(
            "By how many milliseconds a follower's replies to a `READONLY` client may be out of \
             date. With 0 they are linearizable, which takes a round trip to the leader.",
        )
        .config("cluster-read-staleness-ms", Mutable),
    setting("cluster-auto-replace", Bool, "false").doc(
        "Whether the leader replaces a member that returns with an empty data directory, as \
         `cluster replace` does, while a majority is healthy.",
    ),
    setting("cluster-bootstrap", Bool, "true").doc(
        "Whether nodes that all have empty data directories form a new cluster by themselves. \
         Otherwise they wait for `cluster bootstrap`. Turn it off with several groups.",
    ),
    setting("availability-zone", Text, "")
        .doc("The zone in which this node runs. `INFO`, `HELLO` and `cluster status` show it.")
        .config("availability-zone", Mutable)
        .per_node(),
    setting("cluster-preferred-zone", Text, "")
        .doc("The zone to which leadership moves once a voter there has been healthy for a while.")
        .config("cluster-preferred-zone", Mutable),
    setting("election-ms", integer(100, 60_000), "1000")
        .doc("Raft election timeout in milliseconds."),
    parameter("min-replicas-to-write", integer(0, I32_MAX), "0")
        .doc(
            "Followers that must be in contact with the leader, or writes are refused with \
             `NOREPLICAS`. A single server has none. 0 disables the check.",
        )
        .alias("min-slaves-to-write"),
    parameter("min-replicas-max-lag", integer(0, I32_MAX), "10")
        .doc(
            "Seconds for which a connected follower may be silent and still count for \
             `min-replicas-to-write`. 0 disables the check.",
        )
        .alias("min-slaves-max-lag"),
];

const DISCOVERY: &[Setting] = &[
    setting("redis-cluster-port", PORT, "")
        .doc("Port for clients in Redis Cluster mode. It is not the port for peer traffic.")
        .config("redis-cluster-port", Immutable),
    setting("redis-cluster-tls", Bool, "no")
        .doc("Whether that port uses TLS, with the certificate of the TLS settings.")
        .config("redis-cluster-tls", Immutable),
    setting("sentinel-port", PORT, "")
        .doc("Port on which this node answers like a Redis Sentinel. Redis uses 26379.")
        .config("sentinel-port", Immutable),
    setting("sentinel-data-port", PORT, "6383")
        .doc(
            "Port on which only the leader calls itself a master, for Sentinel clients and for \
             those with a list of nodes. It is open if it or `sentinel-port` is set.",
        )
        .config("sentinel-data-port", Immutable),
    setting("sentinel-tls", Bool, "no")
        .doc("Whether those two ports use TLS, with the certificate of the TLS settings.")
        .config("sentinel-tls", Immutable),
    setting("sentinel-masters", Words, "mymaster")
        .doc("Master names that Sentinel clients may ask for. All of them lead to this store.")
        .config("sentinel-masters", Immutable),
    setting("sentinel-password", Text, "")
        .doc(
            "Password of the Sentinel port. Without one, anyone who reaches that port can learn \
             the nodes' addresses and roles.",
        )
        .config("sentinel-password", Immutable)
        .secret(),
    setting("announce-host", Host, "")
        .doc(
            "Host at which Cluster and Sentinel clients reach this node. Defaults to the host in \
             a cluster node's name, and on a single server to the address that a client used.",
        )
        .config("announce-host", Immutable),
    setting("announce-redis-cluster-port", PORT, "")
        .doc("Port that clients are told in place of `redis-cluster-port`.")
        .config("announce-redis-cluster-port", Immutable),
    setting("announce-sentinel-port", PORT, "")
        .doc("Port that clients are told in place of `sentinel-port`.")
        .config("announce-sentinel-port", Immutable),
    setting("announce-sentinel-data-port", PORT, "")
        .doc("Port that clients are told in place of `sentinel-data-port`.")
        .config("announce-sentinel-data-port", Immutable),
];

const MIGRATION: &[Setting] = &[
    setting("masteruser", Text, "")
        .doc("User with which `REPLICAOF` logs in to the source. `CONFIG GET` does not show it.")
        .config("masteruser", Mutable)
        .alias("primaryuser")
        .secret(),
    setting("masterauth", Text, "")
        .doc("Password of that user, or of the source's default user. It is not shown either.")
        .config("masterauth", Mutable)
        .alias("primaryauth")
        .secret(),
    setting("tls-replication", Bool, "no")
        .doc(
            "Whether the connection to the source uses TLS. The source's certificate is checked \
             against `tls-ca-file`, or else against the system's authorities.",
        )
        .config("tls-replication", Mutable),
    setting("tls-client-cert-file", Text, "")
        .doc("PEM file with the certificate for the source. Defaults to `tls-cert-file`.")
        .config("tls-client-cert-file", Mutable)
        .per_node(),
    setting("tls-client-key-file", Text, "")
        .doc("PEM file with its private key, which must not be encrypted.")
        .config("tls-client-key-file", Mutable)
        .per_node(),
];

const REPLICAS: &[Setting] = &[
    setting("serve-replicas", Bool, "no")
        .doc("Whether other servers may follow this one with `REPLICAOF`, which replaces their data.")
        .config("serve-replicas", Mutable),
    setting("serve-replicas-target", Choice(&["auto", "redis7", "redis7.4", "redis8", "valkey"]), "auto")
        .doc(
            "The kind of server that replicas are, as for an export. `auto` goes by each replica's \
             handshake.",
        )
        .config("serve-replicas-target", Mutable),
    setting("serve-replicas-modules", Bool, "no")
        .doc("Whether replicas have the modules for JSON, time series and the probabilistic types.")
        .config("serve-replicas-modules", Mutable),
    setting("serve-replicas-databases", integer(1, 65_535), "16")
        .doc("Number of databases that replicas have. A key in a higher one stops them.")
        .config("serve-replicas-databases", Mutable),
    setting("serve-replicas-max-lag", ANY_SIZE, "1gb")
        .doc(
            "Maximum amount of log that waits for a replica. One that is further behind is \
             dropped, and starts again with a snapshot.",
        )
        .config("serve-replicas-max-lag", Mutable),
];

const MONITORING: &[Setting] = &[
    setting("log-level", Choice(&["debug", "verbose", "notice", "warning", "nothing"]), "")
        .doc(
            "Lowest level that is logged. By default everything is. With `audit` set to `log`, \
             notices are always logged.",
        )
        .config("loglevel", Fixed),
    setting("otlp-endpoint", Url, "").doc("OpenTelemetry collector that receives traces."),
    setting("otlp-headers", Headers, "").doc("HTTP headers sent to that collector.").secret(),
    setting("trace-ratio", Ratio, "0.01")
        .doc("Share of the HTTP requests without a `traceparent` header that are traced."),
    parameter("slowlog-log-slower-than", integer(-1, i64::MAX), "10000")
        .doc("Microseconds from which a command enters the slow log. -1 disables the slow log.")
        .alias("commandlog-execution-slower-than"),
    parameter("slowlog-max-len", COUNT, "128")
        .doc("Maximum number of entries in the slow log.")
        .alias("commandlog-slow-execution-max-len"),
    parameter("commandlog-request-larger-than", integer(-1, i64::MAX), "-1")
        .doc("Bytes from which a request enters `COMMANDLOG`. -1 disables that log."),
    parameter("commandlog-reply-larger-than", integer(-1, i64::MAX), "-1")
        .doc("Bytes from which a reply enters `COMMANDLOG`. -1 disables that log."),
    parameter("commandlog-large-request-max-len", COUNT, "128")
        .doc("Maximum number of entries in the log of large requests."),
    parameter("commandlog-large-reply-max-len", COUNT, "128")
        .doc("Maximum number of entries in the log of large replies."),
    parameter("reported-redis-version", Choice(&["7.0.0", "7.4.0", "8.8.0"]), "7.4.0")
        .doc("The Redis version in `INFO` and `HELLO`. Replies follow it where versions differ."),
    parameter("search-default-dialect", integer(1, 4), "1")
        .doc("The dialect of a search query without `DIALECT`."),
    parameter("search-timeout", COUNT, "10000")
        .doc("Milliseconds for a search query without `TIMEOUT`. 0, or more than a minute, means a minute."),
    parameter("latency-monitor-threshold", COUNT, "0")
        .doc("Milliseconds from which the latency monitor records an event. 0 disables it."),
    parameter("latency-tracking", Bool, "yes").doc("Whether `INFO` shows command latencies."),
    parameter("latency-tracking-info-percentiles", Text, "50 99 99.9")
        .doc("Latency percentiles that `INFO` shows."),
];

const RUNTIME: &[Setting] = &[
    setting("scripting", Bool, "on").doc("Whether Lua scripts and functions may run."),
    parameter("busy-reply-threshold", COUNT, "5000")
        .doc("Milliseconds that a script may block other clients before they get `BUSY`.")
        .alias("lua-time-limit"),
    setting("threads", integer(0, 1024), "0").doc(
        "Number of event loops, of workers for long commands, and of Erlang schedulers. 0 means \
         one per CPU that the container may use, but at most one per 128 MiB of its memory.",
    ),
    setting("watchdog-timeout", integer(0, 86_400), "60").doc(
        "Seconds without progress after which a command, lock or thread counts as stuck, and the \
         liveness probe fails. 0 turns the watchdog off.",
    ),
    setting("spread-clients", Choice(&["auto", "always"]), "auto")
        .doc("When clients are spread over the event loops. `auto` uses as few loops as keep up, which makes larger batches. `always` gives each new client to the next loop.")
        .config("spread-clients", Mutable)
        .per_node(),
    setting("bind-schedulers", AUTO_ON_OFF, "auto")
        .doc("Whether each Erlang scheduler is pinned to a CPU core."),
];

const COMPATIBILITY: &[Setting] = &[
    setting("save-rdb", Bool, "no")
        .doc("Whether `SAVE`, `BGSAVE` and the `save` schedule write an RDB file, for backup jobs.")
        .config("save-rdb", Immutable),
    setting("rdb-dir", Directory, "")
        .doc("Directory of that file. Defaults to Redis's `dir`, or else to the data directory.")
        .config("rdb-dir", Immutable),
    setting("dbfilename", Text, "dump.rdb")
        .doc("Name of that file.")
        .config("dbfilename", Immutable),
    parameter("save", Text, "").doc(
        "When `save-rdb` writes the file by itself: pairs of seconds and changes. Durability does \
         not depend on it.",
    ),
    parameter("hash-max-listpack-entries", COUNT, "512")
        .doc("Maximum number of fields of a hash that `OBJECT ENCODING` calls `listpack`.")
        .alias("hash-max-ziplist-entries"),
    parameter("hash-max-listpack-value", ANY_SIZE, "64")
        .doc("Maximum length of a field or value of such a hash.")
        .alias("hash-max-ziplist-value"),
    parameter("zset-max-listpack-entries", COUNT, "128")
        .doc("Maximum number of members of a sorted set that is reported as `listpack`.")
        .alias("zset-max-ziplist-entries"),
    parameter("zset-max-listpack-value", ANY_SIZE, "64")
        .doc("Maximum length of a member of such a sorted set.")
        .alias("zset-max-ziplist-value"),
    parameter("set-max-intset-entries", COUNT, "512")
        .doc("Maximum number of members of a set that is reported as `intset`."),
    parameter("list-max-listpack-size", integer(i32::MIN as i64, I32_MAX), "-2")
        .doc("Size of a list node: a number of entries, or -1 to -5 for 4 to 64 KiB.")
        .alias("list-max-ziplist-size"),
    parameter("list-compress-depth", integer(0, I32_MAX), "0")
        .doc("List nodes that Redis leaves uncompressed. It has no effect."),
    parameter("hll-sparse-max-bytes", ANY_SIZE, "3000")
        .doc("Maximum size of a HyperLogLog in the sparse representation."),
    parameter("stream-idmp-duration", integer(1, 86_400), "100").doc(
        "Seconds for which a stream recognises a retried `XADD IDMP`, unless `XCFGSET` sets it.",
    ),
    parameter("stream-idmp-maxsize", integer(1, 10_000), "100")
        .doc("Entries of each producer that a stream recognises, unless `XCFGSET` sets it."),
    parameter("stream-node-max-bytes", ANY_SIZE, "4096")
        .doc("Maximum size of a stream node. 0 means no limit."),
    parameter("stream-node-max-entries", COUNT, "100")
        .doc("Maximum number of entries in a stream node. 0 means no limit."),
];

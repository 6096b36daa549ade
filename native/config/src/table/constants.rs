//! Parameters of Redis and Valkey that change nothing here, but that their tools read and set.

use crate::setting::{Access, Setting};
use crate::value::Kind::{self, Bool, Choice, Integer, Size, Text};

const fn constant(name: &'static str, value: &'static str, access: Access) -> Setting {
    Setting::new(name, Text, value, "").without_variable().config(name, access)
}

const fn fixed(name: &'static str, value: &'static str) -> Setting {
    constant(name, value, Access::Fixed)
}

const fn immutable(name: &'static str, value: &'static str) -> Setting {
    constant(name, value, Access::Immutable)
}

const fn ignored(name: &'static str, kind: Kind, default: &'static str) -> Setting {
    Setting::new(name, kind, default, "").without_variable().config(name, Access::Ignored)
}

const INT: Kind = Integer { min: 0, max: i32::MAX as i64 };
const LONG: Kind = Integer { min: 0, max: i64::MAX };
const SIZE: Kind = Size { min: 0 };

/// The parameters without an effect. One is `fixed` if a caller relies on its change, and
/// `ignored` if it only tunes a mechanism that FerricStore lacks or manages itself.
pub const CONSTANTS: &[Setting] = &[
    fixed("appendonly", "yes"),
    immutable("cluster-enabled", "no"),
    fixed("cluster-replica-no-failover", "no").alias("cluster-slave-no-failover"),
    immutable("daemonize", "no"),
    immutable("enable-debug-command", "local"),
    immutable("enable-module-command", "no"),
    immutable("enable-protected-configs", "no"),
    fixed("import-mode", "no"),
    immutable("logfile", ""),
    fixed("lua-enable-insecure-api", "no"),
    fixed("oom-score-adj", "no"),
    immutable("pidfile", ""),
    // Every record has a checksum.
    immutable("rdbchecksum", "yes"),
    // Any node may be elected.
    fixed("replica-priority", "100").alias("slave-priority"),
    fixed("replica-read-only", "yes").alias("slave-read-only"),
    fixed("replica-serve-stale-data", "yes").alias("slave-serve-stale-data"),
    immutable("replicaof", ""),
    immutable("slaveof", ""),
    immutable("supervised", "no"),
    immutable("syslog-enabled", "no"),
    immutable("tcp-backlog", "1024"),
    ignored("active-defrag-cycle-max", INT, "25"),
    ignored("active-defrag-cycle-min", INT, "1"),
    ignored("active-defrag-cycle-us", INT, "500"),
    ignored("active-defrag-ignore-bytes", SIZE, "104857600"),
    ignored("active-defrag-max-scan-fields", LONG, "1000"),
    ignored("active-defrag-threshold-lower", INT, "10"),
    ignored("active-defrag-threshold-upper", INT, "100"),
    ignored("active-expire-effort", Integer { min: 1, max: 10 }, "1"),
    ignored("activedefrag", Bool, "no"),
    ignored("activerehashing", Bool, "yes"),
    ignored("aof-load-corrupt-tail-max-size", SIZE, "0"),
    ignored("aof-load-truncated", Bool, "yes"),
    ignored("aof-rewrite-incremental-fsync", Bool, "yes"),
    ignored("aof-timestamp-enabled", Bool, "no"),
    ignored("aof-use-rdb-preamble", Bool, "no"),
    ignored("appenddirname", Text, "appendonlydir"),
    ignored("appendfilename", Text, "appendonly.aof"),
    ignored("auto-aof-rewrite-min-size", SIZE, "67108864"),
    ignored("auto-aof-rewrite-percentage", INT, "100"),
    ignored("cluster-allow-pubsubshard-when-down", Bool, "yes"),
    ignored("cluster-allow-replica-migration", Bool, "yes"),
    ignored("cluster-blacklist-ttl", LONG, "60"),
    ignored("cluster-link-sendbuf-limit", SIZE, "0"),
    ignored("cluster-manual-failover-timeout", LONG, "5000"),
    ignored("cluster-migration-barrier", INT, "1"),
    ignored("cluster-node-timeout", LONG, "15000"),
    ignored("cluster-replica-validity-factor", INT, "10").alias("cluster-slave-validity-factor"),
    ignored("cluster-require-full-coverage", Bool, "no"),
    ignored("cluster-slot-stats-enabled", Bool, "yes"),
    ignored("crash-log-enabled", Bool, "yes"),
    ignored("crash-memcheck-enabled", Bool, "yes"),
    ignored("debug-context", Text, ""),
    ignored("dual-channel-replication-enabled", Bool, "no"),
    ignored("dynamic-hz", Bool, "no"),
    ignored("events-per-io-thread", INT, "2"),
    ignored("extended-redis-compatibility", Bool, "no"),
    ignored("hz", INT, "10"),
    ignored("ignore-warnings", Text, ""),
    ignored("io-threads", INT, "1"),
    ignored("jemalloc-bg-thread", Bool, "yes"),
    ignored("key-load-delay", INT, "0"),
    ignored("key-memory-histograms", Bool, "no"),
    ignored("lazyexpire-nested-arbitrary-keys", Bool, "yes"),
    ignored("lazyfree-lazy-eviction", Bool, "yes"),
    ignored("lazyfree-lazy-expire", Bool, "yes"),
    ignored("lazyfree-lazy-server-del", Bool, "yes"),
    ignored("lazyfree-lazy-user-del", Bool, "yes"),
    ignored("lazyfree-lazy-user-flush", Bool, "yes"),
    ignored("lfu-decay-time", INT, "1"),
    ignored("lfu-log-factor", INT, "10"),
    ignored("loading-process-events-interval-bytes", SIZE, "2097152"),
    ignored("log-format", Choice(&["legacy", "logfmt", "json"]), "legacy"),
    ignored("log-timestamp-format", Choice(&["legacy", "iso8601", "milliseconds"]), "legacy"),
    ignored("lookahead", INT, "16"),
    ignored("max-new-connections-per-cycle", INT, "10"),
    ignored("max-new-tls-connections-per-cycle", INT, "1"),
    ignored("maxmemory-eviction-tenacity", Integer { min: 0, max: 100 }, "10"),
    ignored("min-io-threads-avoid-copy-reply", INT, "7"),
    ignored("min-string-size-avoid-copy-reply", INT, "16384"),
    ignored("min-string-size-avoid-copy-reply-threaded", INT, "65536"),
    ignored("no-appendfsync-on-rewrite", Bool, "no"),
    ignored("oom-score-adj-values", Text, "0 200 800"),
    ignored("prefetch-batch-max-size", INT, "16"),
    ignored("proc-title-template", Text, ""),
    ignored(
        "propagation-error-behavior",
        Choice(&["ignore", "panic", "panic-on-replicas"]),
        "ignore",
    ),
    ignored("rdb-del-sync-files", Bool, "no"),
    ignored("rdb-key-save-delay", INT, "0"),
    ignored("rdb-save-incremental-fsync", Bool, "yes"),
    ignored("rdb-version-check", Choice(&["strict", "relaxed"]), "strict"),
    ignored("rdbcompression", Bool, "no"),
    ignored("repl-backlog-size", SIZE, "1048576"),
    ignored("repl-backlog-ttl", LONG, "3600"),
    ignored("repl-disable-tcp-nodelay", Bool, "no"),
    ignored(
        "repl-diskless-load",
        Choice(&["disabled", "on-empty-db", "swapdb", "flush-before-load", "flushdb"]),
        "disabled",
    ),
    ignored("repl-diskless-sync", Bool, "yes"),
    ignored("repl-diskless-sync-delay", INT, "5"),
    ignored("repl-diskless-sync-max-replicas", INT, "0"),
    ignored("repl-ping-replica-period", INT, "10").alias("repl-ping-slave-period"),
    ignored("repl-timeout", INT, "60"),
    ignored("replica-full-sync-buffer-limit", SIZE, "0"),
    ignored("replica-ignore-disk-write-errors", Bool, "no"),
    ignored("replica-ignore-maxmemory", Bool, "yes").alias("slave-ignore-maxmemory"),
    ignored("replica-lazy-flush", Bool, "yes").alias("slave-lazy-flush"),
    ignored("sanitize-dump-payload", Choice(&["no", "yes", "clients"]), "yes"),
    ignored("set-max-listpack-entries", LONG, "128"),
    ignored("set-max-listpack-value", LONG, "64"),
    ignored("shutdown-timeout", INT, "10"),
    ignored("slowlog-entry-max-argc", LONG, "32"),
    ignored("slowlog-entry-max-string-len", LONG, "128"),
    ignored("stop-writes-on-bgsave-error", Bool, "yes"),
    ignored("tcp-keepalive", INT, "300"),
    ignored("tls-auto-reload-interval", INT, "0"),
    ignored("tls-prefer-server-ciphers", Bool, "no"),
    ignored("tls-session-cache-size", INT, "20480"),
    ignored("tls-session-cache-timeout", INT, "300"),
    ignored("tls-session-caching", Bool, "yes"),
    ignored("watchdog-period", INT, "0"),
];

//! Parameters of Redis and Valkey, of all their versions, that have no meaning here.

/// Name prefixes of features that FerricStore lacks or implements differently.
const PREFIXES: &[&str] = &[
    "active-defrag-",
    "aof-",
    "aof_",
    "auto-aof-",
    "bf-",
    "bgsave_",
    "bio_",
    "cf-",
    "cluster-",
    "commandlog-",
    "io-threads",
    "jemalloc-",
    "latency-",
    "lazyfree-",
    "lua-",
    "oom-score-",
    "rdb-",
    "rdma-",
    "repl-",
    "replica-",
    "search-",
    "server_",
    "server-cpulist",
    "slave-",
    "syslog-",
    "tls-client-",
    "tls-session-",
    "ts-",
    "vm-",
];

const NAMES: &[&str] = &[
    "always-show-logo",
    "appenddirname",
    "appendfilename",
    "bind-source-addr",
    "crash-log-enabled",
    "crash-memcheck-enabled",
    "disable-thp",
    "events-per-io-thread",
    "extended-redis-compatibility",
    "glueoutputbuf",
    "gopher-enabled",
    "hash-max-zipmap-entries",
    "hash-max-zipmap-value",
    "hash-seed",
    "hide-user-data-from-log",
    "ignore-warnings",
    "import-mode",
    "key-load-delay",
    "list-max-ziplist-entries",
    "list-max-ziplist-value",
    "loadmodule",
    "loadmodule-ex",
    "locale-collate",
    "lookahead",
    "max-new-connections-per-cycle",
    "max-new-tls-connections-per-cycle",
    "maxmemory-eviction-tenacity",
    "min-io-threads-avoid-copy-reply",
    "mptcp",
    "prefetch-batch-max-size",
    "proc-title-template",
    "propagation-error-behavior",
    "rdbcompression",
    "really-use-vm",
    "set-max-listpack-entries",
    "set-max-listpack-value",
    "set-proc-title",
    "shutdown-on-sigint",
    "shutdown-on-sigterm",
    "shutdown-timeout",
    "socket-mark-id",
    "tls-cluster",
    "tls-dh-params-file",
    "tls-prefer-server-ciphers",
];

/// Whether such a parameter exists in Redis or Valkey.
pub(crate) fn is_known(name: &str) -> bool {
    NAMES.contains(&name) || PREFIXES.iter().any(|group| name.starts_with(group))
}

/// Why an unimplemented directive must be refused instead of ignored, if the operator would rely on
/// its effect.
pub(crate) fn refusal(name: &str, value: &str) -> Option<&'static str> {
    let is_on = !value.is_empty() && !value.eq_ignore_ascii_case("no") && value != "0";
    Some(match name {
        "replicaof" | "slaveof" if is_on && !value.eq_ignore_ascii_case("no one") => {
            "a restart after the cutover would delete the data; use the command REPLICAOF once"
        }
        "cluster-enabled" if is_on => {
            "Redis Cluster is not supported; use FERRICSTORE_CLUSTER_NODES for a Raft cluster"
        }
        "rename-command" if value.split(' ').nth(1).is_some_and(|new| !new.is_empty()) => {
            "commands cannot be renamed; use \"\" as the new name to disable one"
        }
        "bind" if value.trim().is_empty() => "no address is given; use port 0 to disable TCP",
        "tls-ca-cert-dir" if is_on => "a directory is not supported; use tls-ca-cert-file",
        "tls-ciphers" | "tls-ciphersuites" if is_on => {
            "ciphers cannot be chosen; all that are offered are AEAD ciphers with forward secrecy"
        }
        "sentinel" => "Sentinel is not supported",
        _ => return None,
    })
}

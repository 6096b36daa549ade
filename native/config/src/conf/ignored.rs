//! Parameters of Redis and Valkey, of all their versions, that have no meaning here, and that
//! only a configuration file may have. Those that CONFIG knows too are in `table::CONSTANTS`.

/// Name prefixes of features that FerricStore lacks or implements differently.
const PREFIXES: &[&str] = &[
    "active-defrag-",
    "aof-",
    "aof_",
    "array-",
    "auto-aof-",
    "bf-",
    "bf.",
    "bgsave-",
    "bgsave_",
    "bio-",
    "bio_",
    "cf-",
    "cluster-",
    "commandlog-",
    "io-threads",
    "jemalloc-",
    "json.",
    "latency-",
    "lazyfree-",
    "lua-",
    "lua.",
    "oom-score-",
    "rdb-",
    "rdma-",
    "repl-",
    "replica-",
    "search-",
    "search.",
    "server-cpulist",
    "server_",
    "slave-",
    "slot-migration-",
    "syslog-",
    "tls-client-",
    "tls-session-",
    "ts-",
    "vm-",
    "vset-",
];

const NAMES: &[&str] = &[
    "always-show-logo",
    "bind-source-addr",
    "client-default-resp",
    "disable-thp",
    "enable-debug-assert",
    "glueoutputbuf",
    "gopher-enabled",
    "hash-max-zipmap-entries",
    "hash-max-zipmap-value",
    "hash-seed",
    "hide-user-data-from-log",
    "list-max-ziplist-entries",
    "list-max-ziplist-value",
    "loadmodule",
    "loadmodule-ex",
    "locale-collate",
    "mptcp",
    "really-use-vm",
    "req-res-logfile",
    "set-proc-title",
    "shutdown-on-sigint",
    "shutdown-on-sigterm",
    "socket-mark-id",
    "tls-auth-clients-user",
    "tls-ca-cert-dir",
    "tls-ciphers",
    "tls-ciphersuites",
    "tls-cluster",
    "tls-dh-params-file",
    "use-exit-on-panic",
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
        "tls-auth-clients-user" if is_on && !value.eq_ignore_ascii_case("off") => {
            "a certificate cannot select a user; let the clients send AUTH"
        }
        "sentinel" => "Sentinel is not supported",
        _ => return None,
    })
}

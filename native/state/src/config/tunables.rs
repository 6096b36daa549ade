//! Numeric settings that can be changed at run time.

use ferric_values::thresholds::Limit;

/// Each is 0 until `Config` applies the defaults of the settings table.
#[derive(Default)]
pub struct Tunables {
    /// Slow log threshold in microseconds; -1 = disabled.
    pub slowlog_slower_than: Limit,
    /// Maximum number of slow log entries.
    pub slowlog_max_len: Limit,
    /// `search-default-dialect`.
    pub search_dialect: Limit,
    /// `search-timeout`.
    pub search_timeout_ms: Limit,
    /// Requests and replies of at least this many bytes enter COMMANDLOG's logs; -1 = disabled.
    pub request_larger_than: Limit,
    /// See `request_larger_than`.
    pub reply_larger_than: Limit,
    /// Maximum number of entries in the log of large requests.
    pub large_request_max_len: Limit,
    /// Maximum number of entries in the log of large replies.
    pub large_reply_max_len: Limit,
    /// Latency monitor threshold in milliseconds; 0 = disabled.
    pub latency_threshold: Limit,
    /// Whether INFO shows command latencies. They are always measured, because the metrics show
    /// them too.
    pub latency_tracking: Limit,
    /// Idle clients are disconnected after this many seconds; 0 = never.
    pub timeout_s: Limit,
    /// Memory limit of all clients together, in bytes; 0 = no limit; negative: that percentage of
    /// the memory budget.
    pub clients_memory: Limit,
    /// 1 if clients are spread over all event loops whatever the load.
    pub spreads_always: Limit,
    /// Maximum staleness of a follower's reads in milliseconds; 0 = linearizable.
    pub read_staleness_ms: Limit,
    /// Writes are refused with fewer good replicas; 0 = never.
    pub min_replicas: Limit,
    /// Maximum seconds since a good replica's last contact; 0 = `min_replicas` has no effect.
    pub max_replica_lag_s: Limit,
    /// Maximum number of ids that ONCE remembers.
    pub once_max_ids: Limit,
    /// Maximum bytes of log retained for consumers of the change feed.
    pub feed_retention: Limit,
    /// Whether the connection to a migration's source uses TLS.
    pub tls_replication: Limit,
    /// Whether replicas are served.
    pub serve_replicas: Limit,
    /// The index of the choice in `serve-replicas-target`.
    pub replica_target: Limit,
    /// Whether replicas have the modules.
    pub replica_modules: Limit,
    /// The number of databases that replicas have.
    pub replica_databases: Limit,
    /// Maximum bytes of log that wait for a replica.
    pub replica_max_lag: Limit,
}

impl Tunables {
    pub fn serves_replicas(&self) -> bool {
        self.serve_replicas.get() != 0
    }
}

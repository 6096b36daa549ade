//! The settings that may differ between a server and its successor. All others are compared, so a
//! new setting is reported until it is listed here.

use super::SECTIONS;
use crate::setting::Setting;

/// The sections that describe a server's place and its links.
const LOCAL_SECTIONS: [&str; 10] = [
    "Network",
    "Archive",
    "Cloud tier",
    "S3",
    "Google Cloud Storage",
    "Azure Blob Storage",
    "TLS",
    "Cluster and Sentinel clients",
    "Migration from Redis",
    "Replicas",
];

#[rustfmt::skip]
const LOCAL_NAMES: &[&str] = &[
    // Its machine and its files.
    "data-dir", "shard-count", "io", "compression", "merge-rate", "scrub-interval", "max-memory",
    "feed-retention", "threads", "watchdog-timeout", "spread-clients", "bind-schedulers", "acl-file",
    "protected-mode", "save", "save-rdb", "rdb-dir", "dbfilename",
    // Its own cluster.
    "node-name", "cookie", "previous-cookie", "cluster-nodes", "cluster-port", "cluster-reads",
    "cluster-read-staleness-ms", "cluster-auto-replace", "cluster-bootstrap", "availability-zone",
    "cluster-preferred-zone", "election-ms",
    // Where its logs and traces go.
    "audit", "otlp-endpoint", "otlp-headers", "trace-ratio",
    // These are compared as part of the user `default`.
    "password", "password-hash",
];

/// Whether a standby, or a Redis that takes over, may have another value than its source.
pub fn may_differ(setting: &Setting) -> bool {
    let local = SECTIONS.iter().filter(|section| LOCAL_SECTIONS.contains(&section.title));
    LOCAL_NAMES.contains(&setting.name)
        || local.flat_map(|section| section.settings).any(|it| it.name == setting.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lists_name_only_what_the_table_has() {
        assert!(LOCAL_NAMES.iter().all(|name| may_differ(crate::table::get(name))));
        assert!(LOCAL_SECTIONS.iter().all(|title| SECTIONS.iter().any(|it| it.title == *title)));
    }
}

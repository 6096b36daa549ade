//! Reads the running server's metrics, and says what limits its commits.

use ferric_config::{Environment, Settings};

use super::finding::Finding;
use crate::{health, variables};

/// The text of the running server's metrics.
pub(super) fn fetch(env: &Environment, settings: &Settings) -> Option<String> {
    let port = settings.get("health-port").integer().filter(|port| *port > 0)?;
    let host = variables::own_host(env, &["health-bind", "bind"]).ok()?;
    health::ask(&host, port, "/metrics").ok()
}

/// The value of a metric. Its labels, if any, are part of the name.
pub(super) fn value(metrics: &str, name: &str) -> Option<f64> {
    metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

/// `None` for a server of an earlier release.
pub(super) fn disk_limit(metrics: &str) -> Option<Finding> {
    let of_disk = |name: &str| value(metrics, &format!("ferricstore_disk_{name}"));
    let average_ms = of_disk("write_microseconds")? / 1e3;
    let lowest_ms = of_disk("lowest_write_microseconds")? / 1e3;
    let is_limit = |limit: &&str| of_disk(&format!("limited_by_{limit}")) == Some(1.0);
    let Some(limit) = ["latency", "operations", "bandwidth"].into_iter().find(is_limit) else {
        return Some(Finding::new("disk limit", "none at the current load"));
    };
    let found = format!("{limit}: a write takes {average_ms:.1} ms, and {lowest_ms:.1} ms at best");
    let finding = Finding::new("disk limit", found);
    Some(match limit {
        "operations" => finding.advise("Commits queue. Give the volume more IOPS."),
        "bandwidth" => finding.advise("Commits queue. Give the volume more throughput."),
        _ => finding,
    })
}

/// `None` unless the node's group depends on one zone.
pub(super) fn zone_majority(metrics: &str) -> Option<Finding> {
    let faults = value(metrics, r#"ferricstore_cluster_faults{kind="zone_majority"}"#)?;
    (faults > 0.0).then(|| {
        Finding::new("zones", "the loss of one zone would leave no majority")
            .advise("Spread the voters over three zones. `cluster status` shows where they are.")
    })
}

/// An open port does not show that a peer accepts this node. Only the running node knows that.
pub(super) fn peers(metrics: &str) -> Option<Finding> {
    // A node that has never joined has no store, and reports only that.
    let ready = value(metrics, "ferricstore_cluster_ready").or(value(metrics, "ferricstore_up"))?;
    let unreachable = value(metrics, r#"ferricstore_cluster_faults{kind="unreachable"}"#);
    let found = match unreachable {
        Some(count) if count > 0.0 => format!("this node gets no answer from {count} of its peers"),
        _ if ready < 1.0 => "this node is not ready".into(),
        _ => return None,
    };
    Some(Finding::new("cluster", found).advise(
        "`cluster status` says why. If all ports are open, compare the nodes' FERRICSTORE_COOKIE.",
    ))
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity::{Advice, Good};
    use super::*;

    #[test]
    fn peers_that_do_not_answer_the_running_node_get_advice() {
        let severity = |ready: u8, unreachable: u8| {
            let metrics = format!(
                "ferricstore_cluster_ready {ready}\n\
                 ferricstore_cluster_faults{{kind=\"unreachable\"}} {unreachable}\n"
            );
            peers(&metrics).map(|it| it.severity)
        };
        assert_eq!([severity(1, 1), severity(0, 0)], [Some(Advice); 2]);
        assert!(severity(1, 0).is_none() && peers("").is_none());
    }

    #[test]
    fn a_node_that_has_never_joined_is_told_to_compare_the_cookies() {
        let finding = peers("ferricstore_up 0\n").expect("a finding");
        assert!(finding.to_string().contains("FERRICSTORE_COOKIE"), "{finding}");
    }

    #[test]
    fn only_a_saturated_disk_gets_advice() {
        for (limit, severity) in [("latency", Good), ("operations", Advice), ("bandwidth", Advice)]
        {
            let metrics = format!(
                "ferricstore_disk_write_microseconds 4000\n\
                 ferricstore_disk_lowest_write_microseconds 1000\n\
                 ferricstore_disk_limited_by_{limit} 1\n"
            );
            assert_eq!(disk_limit(&metrics).map(|it| it.severity), Some(severity));
        }
        assert!(disk_limit("ferricstore_keys 1\n").is_none());
    }
}

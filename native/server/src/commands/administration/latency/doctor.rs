//! LATENCY DOCTOR: reports slow events with advice.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::state::statistics::latency::Series;

/// The operator's remedy for an event.
fn advice(event: &str) -> &'static str {
    match event {
        "command" => {
            "SLOWLOG GET lists these commands if slowlog-log-slower-than is low enough. \
             Use the SCAN commands for large collections. If keys are read from disk, \
             raise FERRICSTORE_MAX_MEMORY."
        }
        "commit" => {
            "The disk was slow or busy, or the commits were large. See disk_limit in INFO, \
             and look for other users of the disk."
        }
        "commit-compaction" => "Compaction used the disk meanwhile. Lower FERRICSTORE_MERGE_RATE.",
        event if event.starts_with("commit-") => {
            "The work in the event's name used the disk meanwhile. It yields to commits unless \
             the disk is nearly full, so free some space, or use a faster disk."
        }
        _ => {
            "Constant-time commands are slow when their keys are read from disk \
             (tier_cold_reads in INFO ferricstore), or when no CPU is free."
        }
    }
}

/// Formats the report. `now_s` is Unix time in seconds.
pub(super) fn report(
    threshold: i64,
    events: &BTreeMap<&'static str, Series>,
    now_s: u64,
) -> String {
    if threshold == 0 {
        return "The latency monitor is off. Enable it with CONFIG SET \
                latency-monitor-threshold <milliseconds>.\n"
            .to_owned();
    }
    if events.is_empty() {
        return format!(
            "Nothing has taken {threshold} ms or more since the latency monitor was last reset.\n"
        );
    }
    let mut text = String::new();
    for (event, Series { samples, max_millis }) in events {
        let count = samples.len() as u64;
        let mean = samples.iter().map(|sample| sample.millis).sum::<u64>() / count.max(1);
        let deviation = samples.iter().map(|s| s.millis.abs_diff(mean)).sum::<u64>() / count.max(1);
        let since = now_s.saturating_sub(samples.front().map_or(now_s, |sample| sample.at_s));
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "{event}: slow in {count} of the last {} seconds, {mean} ms on average (mean deviation {deviation} ms), \
             {max_millis} ms at worst.\n  {}",
            since + 1,
            advice(event),
        );
    }
    text
}

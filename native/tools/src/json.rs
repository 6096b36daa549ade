//! Machine-readable reports: one JSON object on one line. Numbers may be larger than 2^53.

use ferric_engine::tools::{
    ChangedKey, CheckReport, CorruptRange, KeyLoss, SalvageReport, StatReport, Totals,
};
use serde_json::{Value, json};

/// The result of `check`.
pub(crate) fn check(report: &CheckReport) -> String {
    format!("{}\n", findings(report))
}

/// The result of `salvage`.
pub(crate) fn salvage(report: &SalvageReport) -> String {
    let object = json!({
        "found": findings(&report.found),
        "keys": report.keys,
        "bytes": report.bytes,
        "passes": report.passes,
        "unreadable": report.unreadable,
        "spaces_lost": report.spaces_lost,
        "changed": report.changed.iter().map(changed_key).collect::<Value>(),
        "unnamed": report.unnamed,
        "lost_files": report.lost_files,
    });
    format!("{object}\n")
}

/// The result of `stat`.
pub(crate) fn stat(report: &StatReport) -> String {
    let object = json!({
        "log_id": format!("{:016x}", report.log_id),
        "segment_size": report.segment_size,
        "totals": totals(&report.totals),
        "tombstones": report.tombstones,
        "deltas": report.deltas,
        "bases": report.bases,
        "base_parts": report.base_parts,
        "record_bytes": report.record_bytes,
        "sizes": report.sizes[..],
        "min_sequence": report.sequences.0,
        "max_sequence": report.sequences.1,
        "checkpoint": report.checkpoint,
        "replay_from": report.replay_from,
        "replay_bytes": report.replay_bytes,
        "log_end": report.log_end,
        "keys": report.keys,
        "live_bytes": report.live_bytes,
        "incarnation": report.term,
        "clean_close": report.clean_close,
        "notes": report.notes,
    });
    format!("{object}\n")
}

fn findings(report: &CheckReport) -> Value {
    let loss = &report.loss;
    json!({
        "intact": report.is_intact(),
        "refusal": report.refusal,
        "damages": report.corruptions.iter().map(damage).collect::<Value>(),
        "more_damages": report.more_corruptions,
        "notes": report.notes,
        "totals": totals(&report.totals),
        "loss": { "ranges": loss.ranges, "bytes": loss.bytes, "records": loss.records },
        "keys": report.live_keys,
        "clean_close": report.clean_close,
    })
}

/// The name is escaped as in the text report, so that binary ones stay distinct.
fn changed_key(ChangedKey { space, key, loss }: &ChangedKey) -> Value {
    let mut changed =
        json!({ "db": space, "key": key.escape_ascii().to_string(), "loss": loss.name() });
    match loss {
        KeyLoss::Shortened { lost } => changed["lost_elements"] = json!(lost),
        KeyLoss::Rebuilt { kept } => changed["kept_elements"] = json!(kept),
        KeyLoss::Dropped | KeyLoss::Reverted | KeyLoss::Repaired => {}
    }
    changed
}

fn damage(damage: &CorruptRange) -> Value {
    json!({
        "file": damage.file.to_string_lossy(),
        "offset": damage.offset,
        "len": damage.len,
        "what": damage.what,
        "meaning": damage.impact.name(),
    })
}

fn totals(totals: &Totals) -> Value {
    json!({
        "log_segments": totals.log_segments,
        "merged_segments": totals.merged_segments,
        "hints": totals.hints,
        "checkpoints": totals.checkpoints,
        "frames": totals.frames,
        "records": totals.records,
        "bytes": totals.bytes,
    })
}

//! Human-readable reports.

use std::fmt::{Display, Write};

use ferric_engine::tools::{
    ChangedKey, CheckReport, CorruptRange, KeyLoss, SalvageReport, StatReport, Totals,
};

/// The maximum number of corruptions that are listed individually.
const MAX_LISTED: usize = 200;

/// The result of `check`.
pub(crate) fn check(report: &CheckReport) -> String {
    let mut out = String::new();
    corruptions(&mut out, report);
    report.notes.iter().for_each(|note| line(&mut out, format_args!("note: {note}")));
    let totals = &report.totals;
    extent(&mut out, totals);
    row(&mut out, "records", totals.records);
    row(&mut out, "hint blocks", totals.hints);
    row(&mut out, "checkpoints", totals.checkpoints);
    match report.live_keys {
        Some(keys) => row(&mut out, "keys", keys),
        None => row(&mut out, "keys", "not counted"),
    }
    row(&mut out, "last closed", closed(report.clean_close));
    row(&mut out, "starts", if report.refusal.is_none() { "yes" } else { "no" });
    let found = report.corruptions.len() as u64 + report.more_corruptions;
    match found {
        0 => line(&mut out, "intact"),
        1 => line(&mut out, "damaged in 1 place"),
        _ => line(&mut out, format_args!("damaged in {found} places")),
    }
    loss(&mut out, report);
    out
}

/// The result of `salvage`.
pub(crate) fn salvage(report: &SalvageReport) -> String {
    let mut out = String::new();
    corruptions(&mut out, &report.found);
    report.found.notes.iter().for_each(|note| line(&mut out, format_args!("note: {note}")));
    for (space, keys) in report.keys.iter().enumerate().filter(|(_, keys)| **keys > 0) {
        row(&mut out, &format!("database {space}"), format_args!("{keys} keys"));
    }
    row(&mut out, "keys", report.keys.iter().sum::<u64>());
    row(&mut out, "bytes", report.bytes);
    row(&mut out, "passes", report.passes);
    if report.unreadable > 0 {
        row(&mut out, "unreadable", format_args!("{} more records", report.unreadable));
    }
    if report.spaces_lost {
        line(&mut out, "the newest database table may be lost: database numbers may be wrong");
    }
    loss(&mut out, &report.found);
    for ChangedKey { space, key, loss } in &report.changed {
        let place = space.map_or("of the server itself".into(), |it| format!("in database {it}"));
        let count = match loss {
            KeyLoss::Shortened { lost } => format!(", elements lost: {lost}"),
            KeyLoss::Rebuilt { kept } => format!(
                ", elements found in its pages: {kept}. Its latest changes and any consumer groups \
                 are lost, removed elements may be back, and a list may be out of order"
            ),
            KeyLoss::Repaired => ", one flipped bit was corrected".into(),
            KeyLoss::Dropped | KeyLoss::Reverted => String::new(),
        };
        let (loss, key) = (loss.name(), key.escape_ascii());
        line(&mut out, format_args!("{loss}: key \"{key}\" {place}{count}"));
    }
    report.lost_files.iter().for_each(|lost| line(&mut out, format_args!("lost: {lost}")));
    if report.unnamed > 0 {
        let places = report.unnamed;
        line(&mut out, format_args!("the keys of {places} lost ranges cannot be named"));
        line(&mut out, "keys that are not listed may be missing, shortened or older");
    }
    if report.is_complete() {
        line(&mut out, "nothing was lost");
    }
    out
}

/// The result of `stat`.
pub(crate) fn stat(report: &StatReport) -> String {
    let mut out = String::new();
    report.notes.iter().for_each(|note| line(&mut out, format_args!("note: {note}")));
    let totals = &report.totals;
    row(&mut out, "identity", format_args!("{:016x}", report.log_id));
    row(&mut out, "segment size", report.segment_size);
    extent(&mut out, totals);
    row(&mut out, "records", format_args!("{}, {} deletions", totals.records, report.tombstones));
    if report.deltas + report.bases > 0 {
        let (deltas, bases, parts) = (report.deltas, report.bases, report.base_parts);
        let of = format_args!("{deltas} deltas, {bases} large values in {parts} parts");
        row(&mut out, "of these", of);
    }
    row(&mut out, "record bytes", report.record_bytes);
    row(&mut out, "sequences", format_args!("{} to {}", report.sequences.0, report.sequences.1));
    match report.checkpoint {
        0 => row(&mut out, "checkpoint", "none"),
        id => row(&mut out, "checkpoint", format_args!("{id}, log from {:#x}", report.replay_from)),
    }
    if let (Some(keys), Some(live)) = (report.keys, report.live_bytes) {
        row(&mut out, "keys", format_args!("{keys} at the checkpoint, about {live} bytes"));
    }
    row(&mut out, "log ends at", format_args!("{:#x}", report.log_end));
    row(&mut out, "to replay", format_args!("{} bytes", report.replay_bytes));
    row(&mut out, "incarnation", report.term);
    row(&mut out, "last closed", closed(report.clean_close));
    for (class, count) in report.sizes.iter().enumerate().filter(|(_, count)| **count > 0) {
        row(&mut out, &format!("below {}", size_class(class)), format_args!("{count} records"));
    }
    out
}

fn extent(out: &mut String, totals: &Totals) {
    let merged = totals.merged_segments;
    row(out, "segments", format_args!("{}, {merged} compacted", totals.log_segments + merged));
    row(out, "bytes", totals.bytes);
    row(out, "frames", totals.frames);
}

fn size_class(class: usize) -> String {
    match class {
        0..10 => format!("{} B", 1u64 << class),
        10..20 => format!("{} KiB", 1u64 << (class - 10)),
        _ => format!("{} MiB", 1u64 << (class - 20)),
    }
}

fn closed(clean: bool) -> &'static str {
    if clean {
        "cleanly"
    } else {
        "not recorded (a backup, a cluster node, a store that is still open, or a crash)"
    }
}

fn corruptions(out: &mut String, report: &CheckReport) {
    for damage in report.corruptions.iter().take(MAX_LISTED) {
        let CorruptRange { file, offset, len, what, impact } = damage;
        let file = file.display();
        match len {
            0 => line(out, format_args!("{file}, offset {offset}: {what}")),
            _ => line(out, format_args!("{file}, offset {offset}, {len} bytes: {what}")),
        }
        line(out, format_args!("    {}", impact.explanation()));
    }
    let more = report.corruptions.len().saturating_sub(MAX_LISTED) as u64 + report.more_corruptions;
    if more > 0 {
        line(out, format_args!("… and {more} more"));
    }
}

fn loss(out: &mut String, report: &CheckReport) {
    let loss = &report.loss;
    if loss.ranges > 0 {
        let (records, bytes, ranges) = (loss.records, loss.bytes, loss.ranges);
        line(
            out,
            format_args!(
                "lost: at most {records} records or keys, {bytes} bytes in {ranges} ranges"
            ),
        );
    }
}

fn row(out: &mut String, name: &str, value: impl Display) {
    line(out, format_args!("{name:<16}{value}"));
}

fn line(out: &mut String, text: impl Display) {
    // Writing to a string does not fail.
    let _ = writeln!(out, "{text}");
}

/// Formats a size in the largest unit that fits.
pub(crate) fn size(bytes: u64) -> String {
    match (bytes.max(1).ilog2() / 10).min(4) {
        0 => format!("{bytes} B"),
        power => {
            let unit = ["KiB", "MiB", "GiB", "TiB"][power as usize - 1];
            format!("{:.1} {unit}", bytes as f64 / (1u64 << (10 * power)) as f64)
        }
    }
}

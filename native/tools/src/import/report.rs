//! The summary of an import: counts of imported and of skipped data.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ferric_engine::tools::Progress;
use ferric_rdb::Shape;
use serde_json::{Value, json};

use super::Options;
use crate::progress::Display;

/// The maximum number of distinct reasons for skipping that are counted separately.
const MAX_KINDS: usize = 100;

/// Bytes of a key that are shown.
const MAX_SHOWN_BYTES: usize = 80;

/// Counts of an import.
pub(super) struct Report {
    checked: bool,
    /// The total size of the files, the bytes read so far, and the duration.
    pub total: u64,
    pub read: Arc<AtomicU64>,
    pub seconds: f64,
    display: Display,
    /// Items read since the last progress update.
    unseen: u32,
    /// Keys of snapshots, by type.
    shapes: [u64; 6],
    /// Keys written in chunks.
    pub large: u64,
    /// Function libraries.
    pub libraries: u64,
    /// Definitions of search indexes.
    pub search_indexes: u64,
    /// Values of Redis modules: documents, filters and sketches.
    pub module_values: u64,
    /// Commands from logs that were sent, and read-only commands that were skipped.
    pub commands: u64,
    pub passed_over: u64,
    /// Keys skipped because they have expired, are in a database that was not selected, or are
    /// empty.
    pub expired: u64,
    pub elsewhere: u64,
    pub empty: u64,
    /// Keys skipped because they already exist on the server.
    pub existing: u64,
    /// Whether the server refused a write, so that the counts exceed what it stored.
    pub refused: bool,
    /// Other skipped data by description, each with its count and an example key.
    left_out: BTreeMap<String, (u64, String)>,
    /// Notes about the files.
    pub notes: Vec<String>,
}

const SHAPES: [(Shape, &str); 6] = [
    (Shape::String, "strings"),
    (Shape::List, "lists"),
    (Shape::Set, "sets"),
    (Shape::SortedSet, "sorted sets"),
    (Shape::Hash, "hashes"),
    (Shape::Stream, "streams"),
];

impl Report {
    pub(super) fn new(options: &Options) -> Report {
        Report {
            checked: options.check,
            total: 0,
            read: Arc::default(),
            seconds: 0.0,
            display: Display::new(options.progress),
            unseen: 0,
            shapes: [0; 6],
            large: 0,
            libraries: 0,
            search_indexes: 0,
            module_values: 0,
            commands: 0,
            passed_over: 0,
            expired: 0,
            elsewhere: 0,
            empty: 0,
            existing: 0,
            refused: false,
            left_out: BTreeMap::new(),
            notes: Vec::new(),
        }
    }

    /// Counts a key that has been read.
    pub(super) fn key(&mut self, shape: Shape) {
        for (count, (known, _)) in self.shapes.iter_mut().zip(SHAPES) {
            *count += u64::from(known == shape);
        }
    }

    /// Counts an item that has been read, and periodically updates the progress display.
    pub(super) fn progress(&mut self) {
        self.unseen += 1;
        if self.unseen >= 256 {
            self.unseen = 0;
            let done = self.read.load(Ordering::Relaxed);
            self.display.show(Progress { stage: "importing", done, total: self.total });
        }
    }

    /// Records an item that could not be imported. `example` is a key or another name, and may be
    /// empty.
    pub(super) fn leave_out(&mut self, what: &str, example: &[u8]) {
        self.leave_out_many(what, example, 1);
    }

    /// Like `leave_out`, for `times` items of one kind.
    pub(super) fn leave_out_many(&mut self, what: &str, example: &[u8], times: u64) {
        let known = self.left_out.contains_key(what) || self.left_out.len() < MAX_KINDS;
        let entry = self.left_out.entry(if known { what } else { "more" }.to_owned());
        let (count, _) = entry.or_insert_with(|| (0, shown(example)));
        *count += times;
    }

    /// Whether the import is complete, with no existing key and no unsupported data skipped.
    pub(super) fn is_whole(&self) -> bool {
        self.existing == 0 && self.left_out.is_empty()
    }

    /// The size of the files, or the bytes read if the size was not known in advance.
    fn bytes(&self) -> u64 {
        if self.total > 0 { self.total } else { self.read.load(Ordering::Relaxed) }
    }

    fn keys(&self) -> u64 {
        self.shapes.iter().sum::<u64>() + self.module_values
    }

    /// The human-readable summary.
    pub(super) fn text(&self) -> String {
        let mut out = String::new();
        let is_stored = !self.checked && (!self.refused || self.keys() == 0);
        let verb = if is_stored { "imported" } else { "read" };
        let (mb, rate) = (self.bytes() as f64 / 1e6, self.keys() as f64 / self.seconds.max(0.001));
        line(&mut out, &format!("{verb} {} keys, {} commands", self.keys(), self.commands));
        let counted = SHAPES.iter().zip(self.shapes).filter(|(_, count)| *count > 0);
        let mut counted: Vec<_> =
            counted.map(|((_, name), count)| format!("{count} {name}")).collect();
        if self.module_values > 0 {
            counted.push(format!(
                "{} documents, filters, sketches and other values of modules",
                self.module_values
            ));
        }
        if !counted.is_empty() {
            line(&mut out, &format!("    {}", counted.join(", ")));
        }
        let mb_rate = mb / self.seconds.max(0.001);
        let seconds = self.seconds;
        line(
            &mut out,
            &format!("{mb:.1} MB in {seconds:.1} s: {mb_rate:.1} MB/s, {rate:.0} keys/s"),
        );
        for (count, what) in [
            (self.large, "large keys written in pieces"),
            (self.libraries, "function libraries"),
            (self.search_indexes, "search indexes"),
            (self.passed_over, "commands skipped: read-only"),
            (self.expired, "keys skipped: expired"),
            (self.elsewhere, "keys or commands skipped: database not selected with --db"),
            (self.empty, "keys skipped: empty"),
            (self.existing, "keys skipped: they already exist (see --replace)"),
        ] {
            if count > 0 {
                line(&mut out, &format!("{count} {what}"));
            }
        }
        for (what, (count, example)) in &self.left_out {
            let example =
                if example.is_empty() { String::new() } else { format!(" (such as {example})") };
            line(&mut out, &format!("NOT imported: {what}, {count} times{example}"));
        }
        self.notes.iter().for_each(|note| line(&mut out, &format!("note: {note}")));
        out
    }

    /// The machine-readable summary.
    pub(super) fn json(&self) -> String {
        let left_out = self.left_out.iter().map(
            |(what, (count, example))| json!({ "what": what, "count": count, "example": example }),
        );
        let mut object = json!({
            "whole": self.is_whole(),
            "keys": self.keys(),
            "large": self.large,
            "module_values": self.module_values,
            "libraries": self.libraries,
            "search_indexes": self.search_indexes,
            "commands": self.commands,
            "passed_over": self.passed_over,
            "expired": self.expired,
            "elsewhere": self.elsewhere,
            "empty": self.empty,
            "existing": self.existing,
            "bytes": self.bytes(),
            "milliseconds": (self.seconds * 1000.0) as u64,
            "left_out": left_out.collect::<Value>(),
            "notes": self.notes,
        });
        for ((_, name), count) in SHAPES.iter().zip(self.shapes) {
            object[name.replace(' ', "_")] = count.into();
        }
        format!("{object}\n")
    }
}

fn line(out: &mut String, text: &str) {
    // Writing to a string does not fail.
    let _ = writeln!(out, "{text}");
}

/// A key, or the beginning of one, in characters that a terminal can show.
pub(super) fn shown(key: &[u8]) -> String {
    let mut text = key[..key.len().min(MAX_SHOWN_BYTES)].escape_ascii().to_string();
    if key.len() > MAX_SHOWN_BYTES {
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_items_are_counted_by_kind() {
        let options = super::super::parse(&["f".into()]).expect("valid").expect("not help");
        let mut report = Report::new(&options);
        assert!(report.is_whole());
        report.leave_out("values of the module X", b"a\n");
        report.leave_out("values of the module X", b"b");
        (0..300).for_each(|n| report.leave_out(&format!("kind {n}"), b""));
        assert!(!report.is_whole());
        let text = report.text();
        assert!(text.contains("values of the module X, 2 times (such as a\\n)"), "{text}");
        assert!(text.contains("more, 201 times"), "{text}");
        assert!(report.json().contains("\"count\":201,\"example\":\"\",\"what\":\"more\""));
    }
}

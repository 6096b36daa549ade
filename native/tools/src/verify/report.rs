//! The results of `verify`.

use std::fmt::Write;
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::json;

use crate::cli::format::quoted;

const EXIT_EQUAL: u8 = 0;
const EXIT_DIFFERENT: u8 = 1;
const EXIT_CHANGING: u8 = 3;

/// Bytes of a name that are listed.
const MAX_NAME_BYTES: usize = 1024;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    /// With the number of its database in A.
    Key(u64, Vec<u8>),
    Library(Vec<u8>),
}

#[derive(Default)]
struct Findings {
    count: u64,
    listed: Vec<(Subject, String)>,
}

#[derive(Default)]
struct Totals {
    keys: u64,
    differences: Findings,
    changing: Findings,
}

/// Shared by all threads.
pub(super) struct Report {
    /// The maximum number of findings of each kind that are listed.
    limit: usize,
    totals: Mutex<Totals>,
}

impl Findings {
    fn add(&mut self, limit: usize, subject: Subject, text: String) {
        self.count += 1;
        if self.listed.len() < limit {
            self.listed.push((subject, text));
        }
    }
}

impl Report {
    pub(super) fn new(limit: usize) -> Report {
        Report { limit, totals: Mutex::default() }
    }

    fn totals(&self) -> MutexGuard<'_, Totals> {
        self.totals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn count_keys(&self, keys: u64) {
        self.totals().keys += keys;
    }

    pub(super) fn keys(&self) -> u64 {
        self.totals().keys
    }

    pub(super) fn add_difference(&self, subject: Subject, difference: String) {
        self.totals().differences.add(self.limit, subject, difference);
    }

    pub(super) fn add_changing(&self, subject: Subject, difference: &str) {
        let text = format!("kept changing; when it was last read: {difference}");
        self.totals().changing.add(self.limit, subject, text);
    }

    /// The text to print, and the exit status.
    pub(super) fn finish(&self, as_json: bool) -> (String, u8) {
        let Totals { keys, differences, changing } = std::mem::take(&mut *self.totals());
        let (different, unsettled) = (differences.count, changing.count);
        let (result, status) = match (different, unsettled) {
            (0, 0) => ("equal", EXIT_EQUAL),
            (0, _) => ("inconclusive", EXIT_CHANGING),
            _ => ("different", EXIT_DIFFERENT),
        };
        let mut listed = Vec::new();
        for mut findings in [differences.listed, changing.listed] {
            findings.sort_unstable();
            listed.append(&mut findings);
        }
        if as_json {
            let escaped = |name: &[u8]| name.escape_ascii().to_string();
            let finding = |(subject, text): &(Subject, String)| match subject {
                Subject::Key(db, key) => json!({"db": db, "key": escaped(key), "problem": text}),
                Subject::Library(name) => json!({"library": escaped(name), "problem": text}),
            };
            let all = json!({
                "result": result, "keys": keys, "differences": different, "changing": unsettled,
                "findings": listed.iter().map(finding).collect::<Vec<_>>(),
            });
            return (format!("{all}\n"), status);
        }
        // Writing to a string does not fail.
        let mut out = String::new();
        for (subject, text) in &listed {
            let _ = match subject {
                Subject::Key(db, key) => writeln!(out, "db {db} {}: {text}", shown(key)),
                Subject::Library(name) => writeln!(out, "function library {}: {text}", shown(name)),
            };
        }
        let unlisted = different + unsettled - listed.len() as u64;
        if unlisted > 0 {
            let _ = writeln!(out, "and {unlisted} more; --show lists more");
        }
        let _ = writeln!(
            out,
            "{result}: {keys} keys compared, {different} differ, {unsettled} kept changing"
        );
        (out, status)
    }
}

fn shown(name: &[u8]) -> String {
    match name.get(..MAX_NAME_BYTES).filter(|start| start.len() < name.len()) {
        Some(start) => format!("{}... ({} bytes)", quoted(start), name.len()),
        None => quoted(name),
    }
}

//! Counts the commands that a split refuses, so that an operator sees them before it.

use std::sync::atomic::{AtomicU64, Ordering};

use ferric_commands::table::CommandEntry;
use ferric_runtime::sync::Mutex;

use crate::base::clock::steady_ms;

/// Further kinds of violations are only counted.
const MAX_SAMPLES: usize = 64;
/// Keys are cut to this length.
const MAX_KEY_BYTES: usize = 64;

/// Why a command cannot run in a cluster of several groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    /// These two keys have different slots.
    CrossSlot(String, String),
    /// A script has used this key, which lacks the slot of its declared keys.
    Undeclared(String),
    /// This pattern of SORT can name keys of other slots.
    Pattern(String),
    /// This id of `ONCE … FOR` lacks the slot of its transaction.
    OnceId(String),
    /// This command, in a transaction or script, concerns all groups.
    Nested(&'static str),
    /// The client has not chosen a group.
    NoGroup,
    /// The command cannot work with several groups.
    Unsupported,
}

/// A key as reports show it.
pub fn shown(key: &[u8]) -> String {
    String::from_utf8_lossy(&key[..key.len().min(MAX_KEY_BYTES)]).escape_debug().to_string()
}

impl Violation {
    /// The error line, without its `-`.
    pub fn error(&self, entry: &CommandEntry) -> String {
        let upper = |name: &str| name.replace('|', " ").to_uppercase();
        match self {
            Violation::CrossSlot(..) => {
                "CROSSSLOT Keys in request don't hash to the same slot".into()
            }
            Violation::Undeclared(_) => {
                "ERR Script attempted to access keys that do not hash to the same slot as its \
                 declared keys"
                    .into()
            }
            Violation::Pattern(_) => {
                "CROSSSLOT A pattern of SORT must have the hash tag of its key".into()
            }
            Violation::OnceId(_) => {
                "CROSSSLOT The id of ONCE must have the hash tag of the transaction's keys".into()
            }
            Violation::Nested(name) => format!(
                "CROSSSLOT {} concerns all groups, so it cannot run in a transaction, script or ONCE",
                upper(name)
            ),
            Violation::NoGroup => format!(
                "ERR {} acts on one group; choose it with FERRICSTORE.GROUP USE",
                upper(&entry.full_name)
            ),
            Violation::Unsupported => {
                format!("ERR {} cannot work with several groups", upper(&entry.full_name))
            }
        }
    }

    fn reason(&self) -> String {
        match self {
            Violation::CrossSlot(first, second) => {
                format!("\"{first}\" and \"{second}\" have different slots")
            }
            Violation::Undeclared(key) => format!("\"{key}\" lacks the slot of the script's keys"),
            Violation::Pattern(pattern) => format!("\"{pattern}\" lacks the hash tag of the key"),
            Violation::OnceId(id) => format!("the id \"{id}\" lacks the hash tag of the keys"),
            Violation::Nested(name) => format!("{name} in a transaction or script"),
            Violation::NoGroup => "it needs FERRICSTORE.GROUP USE".into(),
            Violation::Unsupported => "it cannot work with several groups".into(),
        }
    }
}

/// One kind of violation of one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViolationReport {
    /// The command.
    pub command: String,
    /// The latest example.
    pub reason: String,
    /// How often it has happened.
    pub count: u64,
    /// How long ago it happened last.
    pub age_ms: u64,
}

struct Sample {
    entry: &'static CommandEntry,
    latest: Violation,
    count: u64,
    at_ms: u64,
}

/// The violations that this node has seen since it started, as a leader or in its own reads.
#[derive(Default)]
pub struct Violations {
    total: AtomicU64,
    samples: Mutex<Vec<Sample>>,
}

impl Violations {
    pub fn note(&self, entry: &'static CommandEntry, latest: Violation) {
        self.total.fetch_add(1, Ordering::Relaxed);
        let (mut samples, at_ms) = (self.samples.lock(), steady_ms());
        let kind = std::mem::discriminant(&latest);
        let is_same = |it: &Sample| {
            it.entry.index == entry.index && std::mem::discriminant(&it.latest) == kind
        };
        match samples.iter().position(is_same) {
            Some(at) => samples[at] = Sample { entry, latest, count: samples[at].count + 1, at_ms },
            None if samples.len() < MAX_SAMPLES => {
                samples.push(Sample { entry, latest, count: 1, at_ms });
            }
            None => {}
        }
    }

    pub fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    pub fn report(&self) -> Vec<ViolationReport> {
        let report = |it: &Sample| ViolationReport {
            command: it.entry.full_name.clone(),
            reason: it.latest.reason(),
            count: it.count,
            age_ms: steady_ms().saturating_sub(it.at_ms),
        };
        self.samples.lock().iter().map(report).collect()
    }
}

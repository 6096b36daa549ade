//! Recent denials, for ACL LOG.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::sync::Mutex;

/// Default of `acllog-max-len`.
const DEFAULT_LEN: usize = 128;
/// Similar denials within this many milliseconds share one entry.
const GROUP_WINDOW_MS: u64 = 60_000;
/// Number of recent entries searched for a similar denial.
const MAX_SEARCHED: usize = 10;
/// Maximum stored bytes of a key, channel or user name, so that a client cannot exhaust memory.
const MAX_NAME_BYTES: usize = 1024;

/// A denied command or login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// `command`, `database`, `key`, `channel` or `auth`.
    pub reason: &'static str,
    /// `toplevel`, `multi` or `lua`.
    pub context: &'static str,
    /// The command, the key or the channel.
    pub object: Vec<u8>,
    /// The user, or the name that the client tried to log in with.
    pub user: Vec<u8>,
    /// The client's line in CLIENT LIST.
    pub client: String,
    /// Unix time in milliseconds.
    pub time_ms: u64,
}

impl Denial {
    fn is_similar(&self, other: &Denial) -> bool {
        self.reason == other.reason
            && self.context == other.context
            && self.time_ms.abs_diff(other.time_ms) <= GROUP_WINDOW_MS
            && self.object == other.object
            && self.user == other.user
    }
}

/// A group of similar denials.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Sequence number since the server started, from 0.
    pub id: u64,
    /// Number of denials in the group.
    pub count: u64,
    /// Unix time of the first denial, in milliseconds.
    pub first_ms: u64,
    /// The most recent denial.
    pub last: Denial,
}

/// The latest denials.
pub struct Log {
    limit: AtomicUsize,
    entries: Mutex<Entries>,
}

#[derive(Default)]
struct Entries {
    /// Newest first.
    latest: VecDeque<Entry>,
    next_id: u64,
    /// The number of denials by reason.
    totals: BTreeMap<&'static str, u64>,
}

impl Default for Log {
    fn default() -> Log {
        Log { limit: AtomicUsize::new(DEFAULT_LEN), entries: Mutex::default() }
    }
}

impl Log {
    /// Records a denial.
    pub fn add(&self, mut denial: Denial) {
        denial.object.truncate(MAX_NAME_BYTES);
        denial.user.truncate(MAX_NAME_BYTES);
        let mut entries = self.entries.lock();
        *entries.totals.entry(denial.reason).or_default() += 1;
        let known = entries
            .latest
            .iter()
            .take(MAX_SEARCHED)
            .position(|known| known.last.is_similar(&denial));
        let entry = match known.and_then(|at| entries.latest.remove(at)) {
            Some(known) => Entry { count: known.count + 1, last: denial, ..known },
            None => {
                entries.next_id += 1;
                Entry { id: entries.next_id - 1, count: 1, first_ms: denial.time_ms, last: denial }
            }
        };
        entries.latest.push_front(entry);
        entries.latest.truncate(self.limit());
    }

    /// The newest `count` entries.
    pub fn latest(&self, count: usize) -> Vec<Entry> {
        self.entries.lock().latest.iter().take(count).cloned().collect()
    }

    /// The number of denials for this reason since the start, including those no longer listed.
    pub fn total(&self, reason: &str) -> u64 {
        self.entries.lock().totals.get(reason).copied().unwrap_or(0)
    }

    /// Removes all entries.
    pub fn clear(&self) {
        self.entries.lock().latest.clear();
    }

    /// Maximum number of entries.
    pub fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    /// Sets the limit. It takes effect at the next denial.
    pub fn set_limit(&self, limit: usize) {
        self.limit.store(limit, Relaxed);
    }
}

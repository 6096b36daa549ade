//! The slow log: the last commands that took longer than `slowlog-log-slower-than`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::Args;
use ferric_commands::table::CommandEntry;
use ferric_runtime::sync::Mutex;

use crate::base::redaction;
use crate::clients::Client;

/// Maximum arguments that are kept of a command, and maximum bytes of each, as in Redis.
const MAX_ARGS: usize = 32;
const MAX_ARG_BYTES: usize = 128;

/// An entry of the slow log.
#[derive(Debug)]
pub struct SlowLogEntry {
    /// Unique and increasing while the server runs, from 0.
    pub id: u64,
    /// When the command ran, in microseconds since 1970.
    pub at_us: u64,
    /// The duration, in microseconds.
    pub micros: u64,
    /// The name of the command, as in the command table.
    pub command: String,
    /// The command's arguments, truncated.
    pub args: Vec<Box<[u8]>>,
    /// The client's address.
    pub address: String,
    /// The client's name.
    pub name: String,
    /// The database that the client had selected.
    pub db: u16,
}

/// The log, newest first.
#[derive(Default)]
pub struct SlowLog {
    kept: Mutex<Kept>,
}

#[derive(Default)]
struct Kept {
    entries: VecDeque<Arc<SlowLogEntry>>,
    next_id: u64,
}

impl SlowLog {
    /// Adds a command, and drops the oldest entries beyond `limit`.
    pub fn add(
        &self,
        client: &Client,
        entry: &CommandEntry,
        args: Args<'_>,
        micros: u64,
        at_us: u64,
        limit: usize,
    ) {
        let (command, args) = (entry.full_name.clone(), shortened(entry, args));
        let (address, name) = (client.address(), client.identity.lock().name.clone());
        let mut kept = self.kept.lock();
        let id = kept.next_id;
        kept.next_id += 1;
        kept.entries.push_front(Arc::new(SlowLogEntry {
            id,
            at_us,
            micros,
            command,
            args,
            address,
            name,
            db: client.db.load(Relaxed),
        }));
        kept.entries.truncate(limit);
    }

    /// Up to `count` of the newest entries.
    pub fn newest(&self, count: usize) -> Vec<Arc<SlowLogEntry>> {
        self.newest_in(count, &|_| true)
    }

    /// The same, among those of some databases.
    pub fn newest_in(
        &self,
        count: usize,
        includes: &dyn Fn(u16) -> bool,
    ) -> Vec<Arc<SlowLogEntry>> {
        self.kept.lock().entries.iter().filter(|it| includes(it.db)).take(count).cloned().collect()
    }

    /// The number of entries of some databases.
    pub fn len_in(&self, includes: &dyn Fn(u16) -> bool) -> usize {
        self.kept.lock().entries.iter().filter(|it| includes(it.db)).count()
    }

    /// Removes the entries of some databases.
    pub fn clear_in(&self, includes: &dyn Fn(u16) -> bool) {
        self.kept.lock().entries.retain(|it| !includes(it.db));
    }
}

/// A command's arguments, redacted and truncated. If there are too many, the last one shown is the
/// number of omitted ones.
fn shortened(entry: &CommandEntry, args: Args<'_>) -> Vec<Box<[u8]>> {
    let shown = if args.len() > MAX_ARGS { MAX_ARGS - 1 } else { args.len() };
    let secrets = redaction::secrets(entry, args);
    let arg = |(at, arg): (usize, &&[u8])| match arg {
        _ if secrets.contains(&at) => redaction::HIDDEN.into(),
        arg if arg.len() > MAX_ARG_BYTES => {
            let rest = format!("... ({} more bytes)", arg.len() - MAX_ARG_BYTES);
            [&arg[..MAX_ARG_BYTES], rest.as_bytes()].concat().into()
        }
        arg => (*arg).into(),
    };
    let mut kept: Vec<Box<[u8]>> = args.iter().take(shown).enumerate().map(arg).collect();
    if shown < args.len() {
        let rest = format!("... ({} more arguments)", args.len() - shown);
        kept.push(rest.into_bytes().into());
    }
    kept
}

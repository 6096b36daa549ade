//! The invalidations that arrive while a client's commands are on another node.
//!
//! This node cannot tell whether such a change precedes or follows one of those commands. So its
//! invalidation goes ahead of the replies, which may show the change. It is then repeated after the
//! reply to each command that has read the key, which may not.

use std::sync::Arc;

use ferric_commands::Args;
use ferric_commands::table::{self, CommandEntry, Flag, Trait};
use ferric_runtime::sync::Mutex;

use super::Sending;
use super::message::{Stale, push};
use crate::clients::Client;

/// After this many keys, all count as changed.
const MAX_NOTED_KEYS: usize = 1024;
/// A script may have read any key. After this many repeats for a round's scripts, each further one
/// is followed by a single invalidation of all keys.
const MAX_SCRIPT_REPEATS: usize = 1024;

/// Set while a client that gets invalidations as pushes has a round in flight.
#[derive(Debug, Default)]
pub struct RoundInvalidations(Mutex<Option<Box<Noted>>>);

#[derive(Debug, Default)]
struct Noted {
    keys: std::collections::BTreeSet<Box<[u8]>>,
    is_everything: bool,
    script_repeats: usize,
    /// The round may flush or swap databases.
    rearranges: bool,
    /// The messages about the round's own changes, which follow its replies.
    own: Vec<Arc<[u8]>>,
}

impl RoundInvalidations {
    pub fn begin(&self) {
        *self.0.lock() = Some(Box::default());
    }

    /// Declares that a command of the round may be what invalidates all keys.
    pub fn note_rearranging(&self) {
        self.0.lock().iter_mut().for_each(|noted| noted.rearranges = true);
    }

    /// Notes an invalidation. False if it is kept until the end of the round.
    pub(super) fn admit(&self, stale: Stale<'_>, is_own: bool) -> bool {
        let Some(noted) = &mut *self.0.lock() else { return true };
        if is_own || noted.rearranges && matches!(stale, Stale::All) {
            noted.own.push(push(stale, true));
            return false;
        }
        match stale {
            Stale::Keys(keys) if noted.keys.len() + keys.len() <= MAX_NOTED_KEYS => {
                noted.keys.extend(keys.iter().map(|key| Box::from(*key)));
            }
            _ => noted.is_everything = true,
        }
        true
    }

    /// Whether any invalidation may have to be repeated.
    pub fn are_any(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|noted| noted.is_everything || !noted.keys.is_empty())
    }

    /// Repeats the invalidations of what this command may have read.
    pub fn repeat(
        &self,
        client: &Arc<Client>,
        entry: &CommandEntry,
        args: Args<'_>,
        sending: Sending<'_>,
    ) {
        let Some(noted) = &mut *self.0.lock() else { return };
        let (entry, args) = table::wrapped(entry, args).unwrap_or((entry, args));
        let send = |stale: Stale<'_>| {
            client.deliver(&push(stale, true), None, sending.limit, || sending.now_ms);
        };
        if entry.is(Trait::RunsScript) {
            noted.script_repeats += noted.keys.len();
            if noted.is_everything || noted.script_repeats > MAX_SCRIPT_REPEATS {
                send(Stale::All);
            } else {
                noted.keys.iter().for_each(|key| send(Stale::Keys(&[key])));
            }
        } else if entry.has(Flag::Readonly) {
            let keys = table::keys_of(entry, args).unwrap_or_default();
            let names = keys.iter().map(|key| args[key.position]);
            let changed = names.filter(|name| noted.is_everything || noted.keys.contains(*name));
            changed.for_each(|name| send(Stale::Keys(&[name])));
        }
    }

    /// Sends the messages about the round's own changes.
    pub fn end(&self, client: &Arc<Client>, sending: Sending<'_>) {
        let noted = self.0.lock().take();
        for message in noted.iter().flat_map(|noted| &noted.own) {
            client.deliver(message, None, sending.limit, || sending.now_ms);
        }
    }
}

//! Closed connections whose writes have yet to run.
//!
//! A client that times out closes its connection, and goes on with another. Its old write must not
//! replace a newer one. Nor may it be dropped, because other clients close right after sending. So
//! later commands on the same keys wait for it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use ferric_commands::Args;
use ferric_commands::table::{self, CommandEntry, Flag, Trait};
use ferric_resp::{ArgSlices, Decoder, Limits, Step};
use ferric_runtime::random::{HashMap, HashSet};
use ferric_runtime::sync::RwLock;
use ferric_runtime::time;

use super::{Client, Clients};
use crate::acl::{Account, User};
use crate::scripts::Kind;

/// Commands with more keys than this count as using all keys.
const MAX_KEYS: usize = 4096;
/// So does more input than this, if its user may write. Parsing it would delay an event loop.
pub const MAX_EXAMINED_BYTES: usize = 16 << 20;

/// The keys that commands use, in any database.
#[derive(Default)]
pub struct Footprint {
    hashes: HashSet<u64>,
    is_everything: bool,
    /// The start of the command within which the input so far ends.
    incomplete: Vec<u8>,
    examined_bytes: usize,
    /// `None` if any command may be allowed.
    user: Option<Arc<User>>,
    script: Option<Kind>,
}

impl Footprint {
    /// From now on, leaves out the writes that this user may not run.
    pub fn restrict_to(&mut self, account: &Account) {
        self.user = (!account.is_unrestricted()).then(|| account.user());
    }

    /// Adds a command that reads or writes. A script counts with its declared keys, if it has any.
    pub fn add(&mut self, entry: &CommandEntry, args: Args<'_>) {
        let (entry, args) = table::wrapped(entry, args).unwrap_or((entry, args));
        let keys = table::keys_of(entry, args).unwrap_or_default();
        let uses_data = writes(entry) || entry.has(Flag::Readonly);
        self.is_everything |=
            keys.is_empty() && uses_data || self.hashes.len() + keys.len() > MAX_KEYS;
        if !self.is_everything {
            let hash = |name| BuildHasherDefault::<DefaultHasher>::default().hash_one(name);
            self.hashes.extend(keys.iter().map(|key| hash(args[key.position])));
        }
    }

    /// Adds a command if it may write. A blocking one takes nothing for a closed connection.
    pub fn add_write(&mut self, entry: &CommandEntry, args: Args<'_>) {
        if entry.has(Flag::NoAuth) {
            // It may log in as another user.
            self.user = None;
        }
        let (inner, inner_args) = table::wrapped(entry, args).unwrap_or((entry, args));
        if writes(inner)
            && !inner.has(Flag::Blocking)
            && self.user.as_ref().is_none_or(|user| user.may_call(inner, inner_args))
        {
            self.add(entry, args);
            if inner.is(Trait::RunsScript) {
                let is_function = inner.command.name.eq_ignore_ascii_case("fcall");
                self.script.get_or_insert(if is_function { Kind::Function } else { Kind::Script });
            }
        }
    }

    /// Adds the writes in a client's input.
    pub fn add_input(&mut self, input: &[u8]) {
        if input.is_empty() || self.is_everything {
            return;
        }
        self.examined_bytes += input.len();
        if self.examined_bytes > MAX_EXAMINED_BYTES {
            let may_write =
                |user: &User| table::entries().iter().any(|it| writes(it) && user.has_command(it));
            self.is_everything = self.user.as_deref().is_none_or(may_write);
            return;
        }
        let mut joined = std::mem::take(&mut self.incomplete);
        let input = if joined.is_empty() {
            input
        } else {
            joined.extend_from_slice(input);
            &joined
        };
        let mut decoder = Decoder::new();
        let mut slices = ArgSlices::default();
        let mut feed = decoder.feed(input, &Limits::authenticated());
        let mut left = input.len();
        while !self.is_everything && matches!(feed.next(), Step::Command) {
            left = feed.remaining();
            slices.with(feed.args(), |args| {
                let entry = table::named_by(args).filter(|entry| entry.accepts(args.len()));
                entry.into_iter().for_each(|entry| self.add_write(entry, args));
            });
        }
        if !self.is_everything {
            self.incomplete = input[input.len() - left..].to_vec();
        }
        feed.discard();
    }

    pub fn is_empty(&self) -> bool {
        !self.is_everything && self.hashes.is_empty()
    }

    /// Its entries in the registry, where `None` stands for all keys.
    fn entries(&self) -> Vec<Option<u64>> {
        if self.is_everything {
            vec![None]
        } else {
            self.hashes.iter().copied().map(Some).collect()
        }
    }
}

fn writes(entry: &CommandEntry) -> bool {
    entry.has(Flag::Write) || entry.is(Trait::RunsScript) && !entry.has(Flag::Readonly)
}

/// The place of an orphan: when its input arrived, and how many were registered before it.
type Ticket = (u64, u64);

/// The orphans of a node. Their number is bounded by that of its clients and forwarded rounds.
#[derive(Default)]
pub struct Orphans {
    count: AtomicUsize,
    registered: AtomicU64,
    table: RwLock<Table>,
}

#[derive(Default)]
struct Table {
    entries: BTreeMap<Ticket, Vec<Option<u64>>>,
    by_key: BTreeSet<(Option<u64>, Ticket)>,
    by_client: HashMap<u64, Ticket>,
    /// Those that have a script to run, with the time at which they were closed.
    scripts: BTreeMap<Ticket, (Instant, Kind)>,
}

/// Keeps later commands from a closed connection's keys, until it is dropped.
pub struct Orphan {
    clients: Arc<Clients>,
    id: u64,
    ticket: Ticket,
}

impl Orphan {
    /// `None` if the connection has no write left.
    pub fn new(clients: &Arc<Clients>, client: &Client, keys: &Footprint) -> Option<Arc<Orphan>> {
        if keys.is_empty() {
            return None;
        }
        let orphans = &clients.orphans;
        let mut table = orphans.table.write();
        orphans.count.fetch_add(1, SeqCst);
        let ticket = (client.last_ms.load(Relaxed), orphans.registered.fetch_add(1, SeqCst));
        let entries = keys.entries();
        table.by_key.extend(entries.iter().map(|key| (*key, ticket)));
        table.entries.insert(ticket, entries);
        table.by_client.insert(client.id, ticket);
        table.scripts.extend(keys.script.map(|kind| (ticket, (time::now(), kind))));
        let orphan = Arc::new(Orphan { clients: Arc::clone(clients), id: client.id, ticket });
        *client.orphan.lock() = Arc::downgrade(&orphan);
        Some(orphan)
    }
}

impl Drop for Orphan {
    fn drop(&mut self) {
        let mut table = self.clients.orphans.table.write();
        let ticket = self.ticket;
        // A session that ends on another thread may have registered its client again.
        if table.by_client.get(&self.id) == Some(&ticket) {
            table.by_client.remove(&self.id);
        }
        table.scripts.remove(&ticket);
        for key in table.entries.remove(&ticket).unwrap_or_default() {
            table.by_key.remove(&(key, ticket));
        }
        self.clients.orphans.count.fetch_sub(1, SeqCst);
    }
}

impl Orphans {
    #[inline]
    pub fn are_any(&self) -> bool {
        self.count.load(SeqCst) > 0
    }

    /// How many there have been.
    pub fn registered(&self) -> u64 {
        self.registered.load(SeqCst)
    }

    /// The kind of the first script among them, if it has been an orphan for this long.
    pub fn slow_script(&self, threshold: Duration) -> Option<Kind> {
        let &(closed, kind) = self.table.read().scripts.values().next()?;
        (time::since(closed) >= threshold).then_some(kind)
    }

    /// Whether this client has to wait before it uses these keys.
    pub fn precede(&self, client: &Client, keys: &Footprint) -> bool {
        let table = self.table.read();
        let own = table.by_client.get(&client.id).copied().unwrap_or((u64::MAX, u64::MAX));
        if keys.is_everything {
            return table.entries.range(..own).next().is_some();
        }
        let is_taken = |key| table.by_key.range((key, (0, 0))..(key, own)).next().is_some();
        keys.hashes.iter().any(|hash| is_taken(None) || is_taken(Some(*hash)))
    }

    /// Whether a connection has been closed since there were `known` of them, whose input had
    /// arrived before this client's.
    pub fn has_new_before(&self, known: u64, client: &Client) -> bool {
        let earlier = ..(client.last_ms.load(Relaxed), 0);
        self.are_any() && self.table.read().entries.range(earlier).any(|(it, _)| it.1 >= known)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{local_peer, users};

    #[test]
    fn two_overlapping_orphans_of_one_client_both_release_their_keys() {
        let clients = Arc::new(Clients::default());
        let [closed, later] =
            [1, 2].map(|id| Client::new(id, local_peer(1), 0, 2, users().default()));
        let mut keys = Footprint::default();
        keys.add_input(b"SET k v\r\n");
        for orphan in [(); 2].map(|()| Orphan::new(&clients, &closed, &keys)) {
            assert!(clients.orphans.precede(&later, &keys));
            drop(orphan);
        }
        assert!(!clients.orphans.precede(&later, &keys));
        assert!(!clients.orphans.are_any());
    }
}

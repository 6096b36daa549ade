//! Brings the keys of a batch into memory together, before anything is locked.

use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use ferric_commands::slot;
use ferric_commands::table::CommandEntry;
use ferric_engine::{Access, Hint};
use ferric_runtime::channel::recv_timeout;
use smallvec::SmallVec;

use crate::base::clock::wall_clock_us;
use crate::execution::cold::{self, Keyspace};
use crate::node::server::Server;
use crate::state::transactions::{Multi, QueuedArgs};

/// Commands whose index slots are loaded into the processor's caches together.
const WINDOW: usize = 16;
/// Prefetching is optional, so it waits no longer than this for a lock or for its reads.
const TIMEOUT: Duration = Duration::from_millis(100);

type Command<'w> = (&'static CommandEntry, QueuedArgs<'w>);

/// Fetches the cold keys of commands that begin in the database `db`, as far as there is memory to
/// spare, and waits for them.
pub(super) fn fetch<'w>(
    server: &Server,
    access: &mut Access<'_>,
    db: u16,
    commands: impl Iterator<Item = Command<'w>>,
) {
    // All of it joins one working set, so that reading ahead ends when its memory is used up.
    let mut waits = 0;
    let mut wait = |access: &mut Access<'_>| {
        if access.has_missing() {
            access.wait_for_missing(waits);
            waits += 1;
        }
    };
    note(server, access, db, commands, &mut wait);
    wait(access);
}

/// Reads that have been started for a later batch.
pub(super) struct Reads(Receiver<()>);

impl Reads {
    /// Starts as many reads as a client's pipeline may have at a time, and leaves the rest to
    /// [`fetch`]. Also returns the database that is selected after the commands.
    pub(super) fn start(server: &Server, db: u16, commands: &Multi) -> (Reads, u16) {
        let mut access = server.engine().enter(wall_clock_us() / 1000);
        access.set_lock_timeout(TIMEOUT);
        access.set_replaying(true);
        let db = note(server, &mut access, db, commands.queue(), |_| ());
        let (sender, receiver) = mpsc::channel();
        if access.has_missing() {
            server.engine().fetch(access.take_missing(), Box::new(move || _ = sender.send(())));
        }
        (Reads(receiver), db)
    }

    pub(super) fn wait(self) {
        let _ = recv_timeout(&self.0, TIMEOUT);
    }
}

/// Records what the commands need from disk, and calls `when_full` when that list is full. Returns
/// the database that is selected after the commands.
fn note<'w>(
    server: &Server,
    access: &mut Access<'_>,
    db: u16,
    mut commands: impl Iterator<Item = Command<'w>>,
    mut when_full: impl FnMut(&mut Access<'_>),
) -> u16 {
    let mut keyspace = Keyspace { db, shards: server.shards() };
    let mut window = Vec::with_capacity(WINDOW);
    loop {
        window.extend(commands.by_ref().take(WINDOW));
        if window.is_empty() {
            return keyspace.db;
        }
        let Keyspace { db, shards } = keyspace;
        let hint = |key: &&[u8]| access.key(db, slot::shard_of(key, shards), key).into();
        let keys = window.iter().filter_map(|(_, args)| args.get(1));
        let hints: SmallVec<Hint, WINDOW> = keys.map(hint).collect();
        access.warm_up(&hints);
        for (entry, args) in window.drain(..) {
            if cold::selects(args[0]) {
                let db = str::from_utf8(args[1]).ok().and_then(|it| it.parse().ok());
                keyspace.db = db.filter(|db| *db < server.databases()).unwrap_or(0);
            }
            let is_full = access.read_ahead(|access| {
                cold::note_command(access, keyspace, entry, &args, cold::MAX_KEYS);
                access.is_fetch_full()
            });
            if is_full {
                when_full(access);
            }
        }
    }
}

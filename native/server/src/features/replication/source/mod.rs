//! Live migration: the store follows a Redis or Valkey server, its *source*, as a replica would.
//!
//! ```text
//!  source ─► reader thread ─► spool ─► snapshot, stream ─► apply ─► executor ─► log
//!     ▲                                                                          │
//!     └──────────────── acknowledging thread ◄──────────── committed offset ◄────┘
//! ```
//!
//! All state of a migration is in two [records] of the store.
//! Commands only change the records, and a thread on the leader acts on them. Each batch of the
//! source's commands is one transaction with the new position, so a restart or a failover applies
//! nothing twice. With a FerricStore server as its source, the store is a [standby].

mod apply;
mod connection;
mod handshake;
mod prefetch;
pub(crate) mod records;
pub(crate) mod replaced;
mod slots;
pub(crate) mod snapshot;
mod socket;
mod spool;
mod standby;
pub(crate) mod state;
pub(crate) mod status;
mod stream;
#[cfg(test)]
mod tests;

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_runtime::thread;

use super::Replication;
use super::source::records::{Keys, Link, Position, Records, Source};
use super::source::state::{State, shown};
use super::standby::absence;
use crate::node::context::Fault;
use crate::node::opening::Current;
use crate::node::server::Server;
use apply::Applier;

pub use connection::Tls;
pub use handshake::key_count;
pub use slots::Shard;
pub(crate) use status::as_replica;
pub use status::{Field, Status, source_status};

/// How often a node without a link polls the records, and the initial delay between attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The status of a store that has handed over to a Redis replica.
pub(crate) const CUT_BACK: &str = "this store is fenced for a switchover to Redis, and keeps its \
    data; to replace that by Redis's, run FERRICSTORE.FOLLOW RESUME RESYNC";

/// The two directions of a connection.
pub type Halves = (Box<dyn Read + Send>, Box<dyn Write + Send>);

/// Callbacks that the embedding program provides.
pub struct Hooks {
    /// Completes a TLS handshake as the client.
    pub secure: fn(&TcpStream, &Tls) -> Result<Halves, String>,
    /// Called on the migration's thread after it may have woken clients.
    pub woken: Box<dyn Fn() + Send + Sync>,
}

/// Why an attempt to follow the source has ended.
#[derive(Debug, PartialEq, Eq)]
enum End {
    /// The records have changed, or the store was closed or replaced.
    Cancelled,
    /// Another attempt may succeed.
    Broken(String),
    /// An operator has to intervene. `name` is the argument for `SKIP`, or empty if nothing can be
    /// skipped.
    Stopped { name: String, message: String },
}

impl End {
    fn stopped(message: impl Into<String>) -> End {
        End::Stopped { name: String::new(), message: message.into() }
    }
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> End {
        End::Broken(error.to_string())
    }
}

impl From<ferric_rdb::Error> for End {
    fn from(error: ferric_rdb::Error) -> End {
        match error {
            ferric_rdb::Error::Io(error) => error.into(),
            error => End::stopped(format!("cannot read the source's snapshot: {error}")),
        }
    }
}

/// Starts the thread that runs migrations, including one that the store had in progress. It
/// ends with the server. In a cluster, call this after [`Server::set_gate`].
///
/// # Errors
/// The thread cannot be started.
pub fn follow_sources(server: &Arc<Server>, hooks: Hooks) -> io::Result<()> {
    load(server);
    let current = server.current();
    let thread = thread::Builder::named("ferric-source");
    thread.spawn(move || supervise(&current, &hooks)).map(drop)
}

fn supervise(current: &Current, hooks: &Hooks) {
    let mut delay = POLL_INTERVAL;
    while let Some(server) = current.get() {
        if server.engine().is_closed() && !server.is_clustered() {
            return;
        }
        replaced::release(&server);
        absence::refresh(&server);
        note_leader(&server);
        let (state, records) = (Arc::clone(&Replication::of(&server).source), load(&server));
        let id = records.as_ref().map(|it| it.position.id);
        let records = records.filter(|it| it.position.link != Link::Stopped && server.leads());
        let applier = records.map(|records| Applier::new(&server, records, hooks));
        // Hold no reference while waiting: a closed store's memory is freed with its last
        // reference.
        drop(server);
        let may_hurry = applier.is_none_or(|applier| attempt(applier, &state));
        (hooks.woken)();
        delay = if may_hurry { POLL_INTERVAL } else { MAX_RETRY_DELAY.min(2 * delay) };
        state.wait(id, delay);
    }
}

/// A node that has caught up with its group's leader has lost no write that a replica may have.
fn note_leader(server: &Server) {
    let is_current = &Replication::of(server).replicas.is_roster_current;
    let engine = server.engine();
    if !is_current.load(Relaxed) && server.config().tunables().serves_replicas() {
        // Read first, because a node that begins to lead passes its own barrier.
        let has_caught_up = engine.staleness_ms().is_some();
        if engine.follows() {
            is_current.fetch_or(has_caught_up, Relaxed);
            engine.read_barrier(None);
        }
    }
}

/// Follows the source until the attempt ends. Returns false if the next attempt must back off.
fn attempt(mut applier: Applier<'_>, state: &State) -> bool {
    let end = catch_unwind(AssertUnwindSafe(|| follow(&mut applier, state)));
    let end = end.unwrap_or_else(|_| End::stopped("internal error"));
    let may_hurry = end == End::Cancelled || applier.position().link == Link::Streaming;
    let obstacle = match (&end, applier.position()) {
        (End::Stopped { message, .. }, _) => Some(message.clone()),
        (End::Broken(why), Position { link: Link::Waiting, .. }) => Some(why.clone()),
        _ => None,
    };
    if state.view.lock().waiting.is_empty() || matches!(end, End::Stopped { .. }) {
        applier.record_end(end);
    }
    state.forget_connection(obstacle);
    may_hurry
}

fn follow(applier: &mut Applier<'_>, state: &State) -> End {
    let (connection, reader) = match connection::open(applier) {
        Ok(opened) => opened,
        Err(end) => return end,
    };
    state.view.lock().connection = Some(Arc::clone(&connection));
    let store = applier.store().clone();
    connection::run(&connection, reader, &store, |input| {
        applier.store().get()?;
        let (sync, standby) = handshake::run(applier, &connection, input)?;
        if let Some(sync) = sync {
            snapshot::load(applier, &connection, input, sync)?;
        }
        if standby.is_some() {
            connection.socket.set_read_timeout(Some(connection::STANDBY_SILENCE_TIMEOUT))?;
        }
        Err(stream::apply(applier, &connection, input, standby))
    })
}

/// Reads the records and publishes them as the node's view. Only for threads that may block.
pub(super) fn load(server: &Server) -> Option<Records> {
    if !server.is_open() || !server.engine().has_source() {
        if server.engine().follows() {
            Replication::of(server).source.publish(None);
        }
        return None;
    }
    let loaded = server.with_access(|access| {
        let keys = Keys::new(access);
        let mut locked = keys.lock(access)?;
        let mut records = match keys.read(&mut locked) {
            Err(Fault::Error(why)) => {
                let error = why.trim_start_matches("ERR ").to_owned();
                let position = Position { link: Link::Stopped, error, ..Position::default() };
                Some(Records { source: Source::default(), position })
            }
            records => records?,
        };
        // The stored link state belongs to an earlier process or leader.
        if let Some(Records { position, .. }) = &mut records
            && position.link != Link::Stopped
            && !server.engine().follows()
        {
            position.link = Link::Connecting;
            if let Some(failure) = server.engine().failure() {
                (position.link, position.error) = (Link::Stopped, shown(failure.as_bytes()));
            }
        }
        Replication::of(server).source.publish(records.clone());
        Ok(records)
    });
    loaded.ok().flatten()
}

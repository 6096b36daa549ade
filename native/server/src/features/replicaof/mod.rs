//! Live migration: the store follows a Redis or Valkey server, its *source*, as a replica would.
//!
//! ```text
//!  source ─► reader thread ─► spool ─► snapshot, stream ─► apply ─► executor ─► log
//!     ▲                                                                          │
//!     └──────────────── acknowledging thread ◄──────────── committed offset ◄────┘
//! ```
//!
//! All state of a migration is in two [records] of the store. Commands only change the records, and
//! a thread on the leader acts on them. Each batch of the source's commands is one transaction with
//! the new position, so a restart or a failover applies nothing twice.

mod apply;
mod commands;
mod connection;
mod handshake;
mod prefetch;
mod records;
mod snapshot;
mod spool;
mod status;
mod stream;
#[cfg(test)]
mod tests;

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use ferric_commands::table::CommandEntry;
use parking_lot::{Condvar, Mutex};

pub(crate) use apply::{Work, run_work};
pub(crate) use commands::{FUNCTIONS, store_login};
pub use connection::Tls;
pub(crate) use records::is_partial_copy;
pub(crate) use status::as_replica;
pub use status::{Field, Status};

use crate::job::Done;
use crate::opening::Current;
use crate::server::Server;
use crate::session::Session;
use apply::Applier;
use connection::Connection;
use records::{Link, Position, Records};

/// The reply to a client's write.
pub(crate) const READ_ONLY: &str = "READONLY You can't write against a read only replica.";

/// How often a node without a link polls the records, and the initial delay between attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);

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

/// A node's in-memory view of its migration.
#[derive(Default)]
pub(crate) struct State {
    view: Mutex<View>,
    changed: Condvar,
}

#[derive(Default)]
struct View {
    records: Option<Records>,
    connection: Option<Arc<Connection>>,
    /// Takeovers that wait for the end of that connection.
    waiting: Vec<Done>,
}

impl State {
    /// Must be called while the records are locked, so that an older state never replaces a newer
    /// one.
    fn publish(&self, records: Option<Records>) {
        let mut view = self.view.lock();
        let id = |records: &Option<Records>| records.as_ref().map(|it| it.position.id);
        if id(&view.records) != id(&records) {
            view.connection.iter().for_each(|connection| connection.cancel());
            self.changed.notify_all();
        }
        view.records = records;
    }

    /// Stops receiving, and calls `done` once everything received so far is applied, or cannot be.
    fn drain(&self, done: Done) {
        let mut view = self.view.lock();
        match &view.connection {
            Some(connection) => {
                connection.stop_receiving();
                view.waiting.push(done);
            }
            None => {
                drop(view);
                done(Ok(()));
            }
        }
    }

    /// Completes the waiting takeovers. `obstacle` is the reason why some received data was not
    /// applied.
    fn forget_connection(&self, obstacle: Option<String>) {
        let mut view = self.view.lock();
        view.connection = None;
        let waiting = std::mem::take(&mut view.waiting);
        drop(view);
        let outcome = obstacle.map_or(Ok(()), |why| {
            Err(format!(
                "not all of the source's writes are applied: {why}; FERRICSTORE.FOLLOW STOP FORCE \
                 takes over without them"
            ))
        });
        waiting.into_iter().for_each(|done| done(outcome.clone()));
    }

    /// Waits for `delay`, or until a command has changed the records that had this ID.
    fn wait(&self, id: Option<u64>, delay: Duration) {
        let is_same = |view: &mut View| view.records.as_ref().map(|it| it.position.id) == id;
        self.changed.wait_while_for(&mut self.view.lock(), is_same, delay);
    }
}

impl Server {
    /// Starts the thread that runs migrations, including one that the store had in progress. It
    /// ends with the server. In a cluster, call this after [`Server::set_gate`].
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn run_migrations(self: &Arc<Server>, hooks: Hooks) -> io::Result<()> {
        records::load(self);
        let current = self.current();
        let thread = std::thread::Builder::new().name("ferric-source".into());
        thread.spawn(move || supervise(&current, &hooks)).map(drop)
    }

    /// Whether clients' writes are refused. A cluster's follower leaves that to its leader, which
    /// may know of a takeover sooner.
    #[inline]
    pub(crate) fn is_read_only(&self) -> bool {
        self.engine().has_source() && self.serves()
    }
}

/// Whether a write is refused while the store is read-only.
pub(crate) fn refuses(session: &Session, entry: &CommandEntry) -> bool {
    !session.is_source && !is_about_store(entry)
}

/// Whether a command is a `FERRICSTORE.*` command, such as those for change feed consumers.
fn is_about_store(entry: &CommandEntry) -> bool {
    entry.full_name.starts_with("ferricstore.")
}

fn supervise(current: &Current, hooks: &Hooks) {
    let mut delay = POLL_INTERVAL;
    while let Some(server) = current.get() {
        if server.engine().is_closed() && !server.is_clustered() {
            return;
        }
        let (state, records) = (Arc::clone(server.migration()), records::load(&server));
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
    let (connection, reader) = match Connection::open(applier) {
        Ok(opened) => opened,
        Err(end) => return end,
    };
    state.view.lock().connection = Some(Arc::clone(&connection));
    let store = applier.store().clone();
    connection.run(reader, &store, |input| {
        applier.store().get()?;
        if let Some(sync) = handshake::run(applier, &connection, input)? {
            snapshot::load(applier, &connection, input, sync)?;
        }
        Err(stream::apply(applier, &connection, input))
    })
}

/// Bytes from the source as a short line of text.
fn shown(bytes: &[u8]) -> String {
    const MAX_SHOWN: usize = 200;
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_SHOWN)]);
    text.trim_end().replace(char::is_control, "?")
}

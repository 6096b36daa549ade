//! The state that a server and a session keep for a live migration.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use ferric_runtime::sync::{Condvar, Mutex};

use super::records::{Link, Position, Records, Source};
use super::socket::Connection;
use crate::base::job::Done;
use crate::state::transactions::Multi;

/// A node's in-memory view of its migration.
#[derive(Default)]
pub struct State {
    pub view: Mutex<View>,
    changed: Condvar,
    /// This node is known to keep no data that a full copy has replaced.
    pub keeps_nothing: AtomicBool,
}

#[derive(Default)]
pub struct View {
    pub records: Option<Records>,
    pub connection: Option<Arc<Connection>>,
    /// Takeovers that wait for the end of that connection.
    pub waiting: Vec<Done>,
}

impl State {
    /// Must be called while the records are locked, so that an older state never replaces a newer
    /// one.
    pub fn publish(&self, records: Option<Records>) {
        let mut view = self.view.lock();
        let id = |records: &Option<Records>| records.as_ref().map(|it| it.position.id);
        if id(&view.records) != id(&records) {
            view.connection.iter().for_each(|connection| connection.cancel());
            self.changed.notify_all();
        }
        view.records = records;
    }

    /// The status's position, if it shows that the migration with this ID waits for its operator.
    pub fn shown_stop(&self, id: u64) -> Option<Position> {
        let view = self.view.lock();
        let position = view.records.as_ref().map(|it| &it.position);
        position.filter(|it| it.id == id && it.link == Link::Stopped).cloned()
    }

    /// Whether the store takes a source's writes. One that is only fenced for a switchover does
    /// not, and still serves its own followers.
    pub fn follows(&self) -> bool {
        self.view.lock().records.as_ref().is_some_and(|it| it.position.handover.is_none())
    }

    /// Stops receiving, and calls `done` once everything received so far is applied, or cannot be.
    pub fn drain(&self, done: Done) {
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
    pub fn forget_connection(&self, obstacle: Option<String>) {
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
    pub fn wait(&self, id: Option<u64>, delay: Duration) {
        let is_same = |view: &mut View| view.records.as_ref().map(|it| it.position.id) == id;
        self.changed.wait_while_for(&mut self.view.lock(), is_same, delay);
    }
}

/// Bytes from the source as a short line of text.
pub fn shown(bytes: &[u8]) -> String {
    const MAX_SHOWN: usize = 200;
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_SHOWN)]);
    text.trim_end().replace(char::is_control, "?")
}

/// The input and outcome of the next transaction in the source's session, which keeps it.
pub struct Work {
    pub commands: Multi,
    pub range: Range<usize>,
    pub source: Arc<Source>,
    pub position: Position,
    /// Messages for the failed commands that were skipped.
    pub skipped: Vec<String>,
    pub outcome: Result<(), Failure>,
}

pub enum Failure {
    Cancelled,
    /// A condition that clears without an operator.
    Temporary(&'static str),
    /// `at` is the index of the failed command, if known.
    Command {
        at: Option<usize>,
        name: String,
        message: String,
    },
}

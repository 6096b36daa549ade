//! Moves slots between groups. `ferric_sharding` decides each step; this carries it out on the
//! store, and the node's host delivers the messages.

mod checkpoint;
mod export;
mod flushes;
mod import;
mod operation;
#[cfg(test)]
mod tests;

use std::sync::mpsc;
use std::time::Duration;

use ferric_engine::Access;
use ferric_runtime::channel::recv_timeout;
use ferric_runtime::random::random_u64;
use ferric_runtime::sync::Mutex;
use ferric_runtime::time;
use ferric_sharding::{
    Action, Batch, Cause, Change, CopyError, GroupId, Incoming, Leader, Map, Move, MoveChange,
    Mover, Receiver, Record, Reply, Request, SlotSet,
};

use super::correct_record;
use super::handover::{hand_over, pause_slots, resume_slots};
use super::map::merge_group_map;
use super::record::{change_group, commit_record, refresh_record};
use crate::base::clock::{steady_ms, wall_clock_us};
use crate::node::catalog::explain;
use crate::node::context::{Fault, Rerun};
use crate::node::server::Server;
use export::Export;
use import::Import;

/// How long a batch waits for a store that is busy.
const BUSY_TIMEOUT: Duration = Duration::from_secs(20);
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
/// How long a node without a move waits before it looks again.
const IDLE_MS: u64 = 100;

/// A node's part in moves. It keeps nothing that another leader would need.
#[derive(Default)]
pub struct Moves {
    source: Mutex<(Mover, Sessions)>,
    target: Mutex<(Receiver, Sessions)>,
    progress: Mutex<(String, u64)>,
}

/// What the host does before the next step.
pub enum MoveStep {
    /// It sends a request to a group's leader, which passes it to [`Moves::answer`].
    Send {
        /// That group.
        to: GroupId,
        /// The message.
        request: Vec<u8>,
        /// How long to wait for the reply.
        timeout_ms: u64,
    },
    /// It waits for so many milliseconds.
    Wait(u64),
}

#[derive(Default)]
struct Sessions {
    /// An error is that of [`Moves::prepare`], which the next batch reports.
    export: Option<Result<Export, CopyError>>,
    import: Option<Import>,
    /// The commands that this node had executed at the last batch.
    commands: u64,
}

struct Host<'a> {
    server: &'a Server,
    sessions: &'a mut Sessions,
}

impl Moves {
    /// Takes a step, given the reply to the last request or why there is none. Waits for the disks
    /// of a majority.
    pub fn step(&self, server: &Server, reply: Result<&[u8], String>) -> MoveStep {
        self.step_at(server, reply, steady_ms())
    }

    fn step_at(&self, server: &Server, reply: Result<&[u8], String>, now_ms: u64) -> MoveStep {
        let (mover, sessions) = &mut *self.source.lock();
        let routes = server.groups().routes.load_full();
        let (sends, receives) =
            (routes.record.outgoing.is_some(), routes.record.incoming.is_some());
        // A session holds parts of values. One that is in use is left for the next step.
        if !(server.serves() && receives)
            && let Some(mut target) = self.target.try_lock()
            && (server.groups().routes.load().record.incoming.is_none() || !server.serves())
        {
            *target = Default::default();
        }
        if !(mover.is_copying() || routes.is_paused || server.serves() && (sends || receives)) {
            *mover = Mover::default();
            *self.progress.lock() = mover.progress();
            return MoveStep::Wait(IDLE_MS);
        }
        // A freeze waits for those who hold routes.
        drop(routes);
        let reply = reply.and_then(|bytes| open(server, Reply::decode(bytes)));
        let action = mover.step(&mut Host { server, sessions }, reply, now_ms);
        sessions.export.take_if(|_| !mover.is_copying());
        *self.progress.lock() = mover.progress();
        match action {
            Action::Wait(ms) => MoveStep::Wait(ms),
            Action::Send(request, timeout_ms) => {
                let bytes = request.encode(&server.groups().group_map());
                MoveStep::Send { to: request.to, request: bytes, timeout_ms }
            }
        }
    }

    /// Reads ahead while the target stores a batch. The host may call it between two steps.
    pub fn prepare(&self, server: &Server) {
        let (mover, sessions) = &mut *self.source.lock();
        if mover.may_read_ahead()
            && let Some(Ok(export)) = &mut sessions.export
            && let Err(error) = export.prepare(server)
        {
            sessions.export = Some(Err(error));
        }
    }

    /// The reply to another group's request. Waits for the disks of a majority.
    pub fn answer(&self, server: &Server, request: &[u8]) -> Vec<u8> {
        let reply = open(server, Request::decode(request)).map_or_else(Reply::Refused, |request| {
            let (receiver, sessions) = &mut *self.target.lock();
            receiver.answer(&mut Host { server, sessions }, request)
        });
        reply.encode(&server.groups().group_map())
    }

    /// What the move of this leader is doing, and a number that changes while it makes progress.
    pub fn progress(&self) -> (String, u64) {
        self.progress.lock().clone()
    }
}

/// Takes the news of a message's map.
fn open<T>(server: &Server, decoded: Option<(Map, T)>) -> Result<T, String> {
    let (map, message) =
        decoded.ok_or("the groups run releases that cannot move slots together")?;
    merge_group_map(server, &map).map(|()| message)
}

/// Like [`Server::with_access`], but also waits while the log takes no writes.
fn with_patience<T>(
    server: &Server,
    mut operation: impl FnMut(&mut Access<'_>) -> Result<T, Fault>,
) -> Result<T, String> {
    let began = time::now();
    loop {
        let outcome = server.with_access(|access| {
            access.set_blocking(true);
            operation(access)
        });
        if !matches!(outcome, Err(Fault::Rerun(Rerun::Busy))) || time::since(began) > BUSY_TIMEOUT {
            return outcome.map_err(explain);
        }
        let (sender, has_space) = mpsc::channel();
        server.engine().sync_soon();
        if server.engine().wait_for_space(Box::new(move |_| _ = sender.send(()))).is_none() {
            // After a timeout, the write is tried again all the same.
            _ = recv_timeout(&has_space, BUSY_INTERVAL);
        }
    }
}

impl Leader for Host<'_> {
    fn record(&mut self) -> Result<Record, String> {
        let _changing = self.server.groups().changing.lock();
        let record = correct_record(self.server)?;
        let routes = self.server.groups().routes.load();
        match routes.loss() {
            Some(loss) => Err(loss),
            None if routes.is_displaced => Err("another cluster has taken its place".into()),
            None => Ok(record),
        }
    }

    fn commit(&mut self, change: MoveChange) -> Result<Record, String> {
        match change {
            MoveChange::HandOver(id, seal) => hand_over(self.server, id, seal),
            change => {
                let is_receiving = self.server.groups().routes.load().record.incoming.is_some();
                if matches!(change, MoveChange::Accept(_)) && !is_receiving {
                    Import::forget_progress(self.server)?;
                }
                change_group(self.server, Change::Move(change))
            }
        }
    }

    fn confirm(&mut self) -> Result<(), String> {
        let _changing = self.server.groups().changing.lock();
        let record = refresh_record(self.server)?;
        commit_record(self.server, &record, record.clone(), Cause::Step).map(drop)
    }

    fn is_retired(&self, group: GroupId) -> bool {
        self.server.groups().routes.load().map.is_retired(group)
    }

    fn clock_ms(&self) -> u64 {
        wall_clock_us() / 1000
    }

    fn random(&mut self) -> u64 {
        random_u64()
    }

    fn has_clients(&mut self) -> bool {
        let commands = self.server.groups().load.total();
        std::mem::replace(&mut self.sessions.commands, commands) != commands
    }

    fn open_source(
        &mut self,
        outgoing: &Move,
        checkpoint: &[u8],
        follows_flushes: bool,
    ) -> Result<u64, CopyError> {
        let export = Export::open(self.server, outgoing, checkpoint, follows_flushes)?;
        let held_log = export.held_log();
        self.sessions.export = Some(Ok(export));
        Ok(held_log)
    }

    fn next_batch(&mut self, max_bytes: usize, rejected: &[u8]) -> Result<Batch, CopyError> {
        let export = self.sessions.export.as_mut().ok_or_else(no_session)?;
        export.as_mut().map_err(|error| error.clone())?.next_batch(self.server, max_bytes, rejected)
    }

    fn pause(&mut self, slots: &SlotSet) -> bool {
        pause_slots(self.server, slots)
    }

    fn resume(&mut self) {
        let _changing = self.server.groups().changing.lock();
        resume_slots(self.server);
    }

    fn open_target(&mut self, incoming: &Incoming) -> Result<Vec<u8>, CopyError> {
        self.sessions.import = None;
        let (import, checkpoint) = Import::open(self.server, incoming)?;
        self.sessions.import = Some(import);
        Ok(checkpoint)
    }

    fn apply(&mut self, data: &[u8]) -> Result<Vec<u8>, CopyError> {
        self.sessions.import.as_mut().ok_or_else(no_session)?.apply(self.server, data)
    }

    fn pace(&mut self, bytes: usize) -> usize {
        self.server.engine().pacer().next_step(bytes)
    }

    fn seal(&mut self) -> Result<Vec<u8>, CopyError> {
        self.sessions.import.as_mut().ok_or_else(no_session)?.seal(self.server)
    }
}

fn no_session() -> String {
    "the leader has changed".into()
}

/// Fails if this node has stopped leading since a session began in this leadership.
fn check_session(server: &Server, leadership: u64) -> Result<(), String> {
    if server.engine().has_source() {
        return Err("slots cannot move during a live migration".into());
    }
    (server.serves() && server.leadership() == leadership).then_some(()).ok_or_else(no_session)
}

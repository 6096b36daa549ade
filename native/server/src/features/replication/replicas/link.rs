//! The bytes between a replica's thread and its connection. A link outlives its connections, and
//! keeps what has not been acknowledged, so that the replica can resume.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ferric_engine::Lsn;
use ferric_resp::Decoder;
use ferric_runtime::sync::{Condvar, Mutex};

use super::registry::Plan;
use crate::base::clock::steady_ms;
use crate::features::replication::export::queue::MAX_CHUNK_BYTES;
use crate::state::clients::Client;
use crate::state::pubsub::MailEvent;

/// The most that [`Link::batch_bytes`] can be.
const MAX_BATCH_BYTES: usize = 1 << 20;
const MAX_MILESTONES: usize = 4096;

/// Why a link has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The replica or the store has gone away.
    Closed(String),
    /// The stream cannot continue, but a new snapshot can.
    Restart(String),
    /// A new snapshot fails too, until the data or a setting has changed.
    Stopped(String),
}

impl End {
    pub fn reason(&self) -> &str {
        let (End::Closed(reason) | End::Restart(reason) | End::Stopped(reason)) = self;
        reason
    }
}

/// A replica that has reached `offset` has the log below `address`, and all that was committed at
/// `current_ms`.
#[derive(Clone, Copy)]
pub struct Milestone {
    pub offset: u64,
    pub address: Lsn,
    pub current_ms: u64,
}

/// The two parts of a link's output.
#[derive(Clone, Copy)]
pub enum Part {
    /// The reply to PSYNC, and the snapshot.
    Preamble,
    /// What offsets count.
    Commands,
}

pub struct Link {
    /// The replication ID. Offsets belong to one link, so each has its own.
    pub id: String,
    pub plan: Plan,
    max_backlog_bytes: usize,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    client: Option<Arc<Client>>,
    end: Option<End>,
    preamble: Vec<u8>,
    /// The commands after the offset `start`.
    backlog: VecDeque<u8>,
    start: u64,
    sent: u64,
    /// `None` until the replica has loaded its snapshot.
    acked: Option<u64>,
    /// The first offset that proves a complete copy. A standby acknowledges 0 while it loads.
    complete_at: u64,
    /// A switchover's ticket, and the offset after the last write before it.
    ticket: Option<(String, u64)>,
    milestones: VecDeque<Milestone>,
    reached: Milestone,
    /// The last sign of life from the replica.
    heard_ms: u64,
    /// The memory of the translator.
    thread_bytes: u64,
    /// The memory of the value that is being sent whole.
    payload_bytes: u64,
}

/// A session's end of a link.
pub struct Attachment {
    pub link: Arc<Link>,
    pub decoder: Decoder,
    client: u64,
}

/// What a connection does after it has taken output.
pub enum Taken {
    /// It is woken when there is more.
    All,
    Some,
    Last,
}

pub struct Status {
    state: &'static str,
    offset: u64,
    pub lag_bytes: u64,
    pub lag_ms: u64,
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Status { state, offset, lag_bytes, lag_ms } = self;
        write!(f, "state={state},offset={offset},lag_bytes={lag_bytes},lag_ms={lag_ms}")
    }
}

impl State {
    fn offset(&self) -> u64 {
        self.start + self.backlog.len() as u64
    }

    fn unsent_bytes(&self) -> usize {
        self.preamble.len() + (self.offset() - self.sent) as usize
    }

    fn serves(&self, client: u64) -> bool {
        self.client.as_ref().is_some_and(|it| it.id == client)
    }

    fn wake_connection(&self) {
        self.client.iter().for_each(|client| client.mailbox().notify(MailEvent::Arrived));
    }

    fn forget_before(&mut self, offset: u64) {
        let offset = offset.clamp(self.start, self.sent);
        self.backlog.drain(..(offset - self.start) as usize);
        self.start = offset;
    }

    fn pass_milestones(&mut self) {
        while let Some(next) = self.milestones.front().filter(|it| Some(it.offset) <= self.acked) {
            self.reached = *next;
            self.milestones.pop_front();
        }
    }
}

impl Link {
    /// A link whose commands follow `offset`, and begin at about this address of the log.
    pub fn new(
        id: String,
        plan: Plan,
        offset: u64,
        address: Lsn,
        max_backlog_bytes: usize,
    ) -> Arc<Link> {
        let state = Mutex::new(State {
            client: None,
            end: None,
            preamble: Vec::new(),
            backlog: VecDeque::new(),
            start: offset,
            sent: offset,
            acked: None,
            complete_at: plan.standby.is_some().into(),
            ticket: None,
            milestones: VecDeque::new(),
            reached: Milestone { offset, address, current_ms: steady_ms() },
            heard_ms: steady_ms(),
            thread_bytes: 0,
            payload_bytes: 0,
        });
        Arc::new(Link { id, plan, max_backlog_bytes, state, changed: Condvar::default() })
    }

    /// Gives the link to a client that has the commands up to `offset`, unless the following ones
    /// are gone.
    pub fn attach(self: &Arc<Link>, client: &Arc<Client>, offset: u64) -> Option<Attachment> {
        let mut state = self.state.lock();
        if state.end.is_some() || !(state.start..=state.offset()).contains(&offset) {
            return None;
        }
        state.client.replace(Arc::clone(client)).inspect(|earlier| earlier.dismiss());
        state.sent = offset;
        state.heard_ms = steady_ms();
        Some(Attachment { link: Arc::clone(self), decoder: Decoder::new(), client: client.id })
    }

    /// The thread collects this much before it sends, and waits while this much is unsent. Later
    /// changes wait in the log.
    pub fn batch_bytes(&self) -> usize {
        MAX_BATCH_BYTES.min(self.max_backlog_bytes / 2)
    }

    pub fn is_attached(&self) -> bool {
        self.state.lock().client.is_some()
    }

    pub fn acked(&self) -> Option<u64> {
        self.state.lock().acked
    }

    /// Whether this is a stopped replica's next try, and not another replica at its address.
    pub(super) fn is_attempt_of(&self, stopped: &Plan) -> bool {
        self.acked().is_none() && self.plan.name() == stopped.name()
    }

    pub fn set_ticket(&self, ticket: &str, offset: u64) {
        self.state.lock().ticket = (!ticket.is_empty()).then(|| (ticket.into(), offset));
    }

    /// The ticket of a switchover, once the replica has all writes before it.
    pub(super) fn received_ticket(&self) -> Option<String> {
        let state = self.state.lock();
        state.ticket.clone().filter(|it| Some(it.1) <= state.acked).map(|it| it.0)
    }

    pub fn silent_ms(&self) -> u64 {
        steady_ms().saturating_sub(self.state.lock().heard_ms)
    }

    pub fn set_thread_bytes(&self, bytes: u64) {
        self.state.lock().thread_bytes = bytes;
    }

    /// Counts `bytes` of memory while `send` runs, which takes as long as the replica needs.
    pub fn with_payload(&self, bytes: usize, send: impl FnOnce()) {
        self.state.lock().payload_bytes = bytes as u64;
        send();
        self.state.lock().payload_bytes = 0;
    }

    /// The memory of its buffers and its thread.
    pub fn memory_bytes(&self) -> u64 {
        let state = self.state.lock();
        let buffers = state.backlog.capacity() + state.preamble.capacity();
        state.thread_bytes + state.payload_bytes + buffers as u64
    }

    pub fn ended(&self) -> Option<End> {
        self.state.lock().end.clone()
    }

    /// Ends the link and its connection. The first cause is kept.
    pub fn end(&self, end: End) {
        let mut state = self.state.lock();
        if state.end.is_none() {
            state.end = Some(end);
            state.client.take().inspect(|client| client.dismiss());
        }
        self.changed.notify_all();
    }

    /// Like [`Link::end`], with an error as the reply to PSYNC.
    pub fn refuse(&self, end: End, error: &str) {
        let mut state = self.state.lock();
        state.preamble.extend_from_slice(format!("-{error}\r\n").as_bytes());
        state.end.get_or_insert(end);
        state.wake_connection();
    }

    /// Appends a chunk. Returns false, after waiting for at most `timeout`, if there was no room.
    pub fn offer(&self, part: Part, chunk: &[u8], timeout: Duration) -> bool {
        let mut state = self.state.lock();
        match state.unsent_bytes() {
            0 => state.wake_connection(),
            unsent if unsent >= self.batch_bytes() => {
                self.changed.wait_for(&mut state, timeout);
                return false;
            }
            _ => {}
        }
        match part {
            Part::Preamble => state.preamble.extend_from_slice(chunk),
            Part::Commands => {
                let end = state.offset() + chunk.len() as u64;
                state.forget_before(end.saturating_sub(self.max_backlog_bytes as u64));
                // Growing in powers of two keeps the capacity within the limit.
                let len = state.backlog.len();
                state.backlog.reserve_exact((len + chunk.len()).next_power_of_two() - len);
                state.backlog.extend(chunk);
            }
        }
        true
    }

    pub fn add_milestone(&self, milestone: Milestone) {
        let mut state = self.state.lock();
        let is_repeated = state.milestones.back().is_some_and(|it| it.offset == milestone.offset);
        if is_repeated || state.milestones.len() == MAX_MILESTONES {
            state.milestones.pop_back();
        }
        state.milestones.push_back(milestone);
        state.pass_milestones();
    }

    /// The replica's progress in a log that ends at `written`.
    pub fn status(&self, written: Lsn) -> Status {
        let state = self.state.lock();
        let is_complete = state.acked >= Some(state.complete_at);
        let lag_bytes = written.saturating_sub(if is_complete { state.reached.address } else { 0 });
        let age_ms = steady_ms().saturating_sub(state.reached.current_ms);
        Status {
            state: match (&state.client, is_complete) {
                (None, _) => "disconnected",
                (_, false) => "syncing",
                _ => "online",
            },
            offset: state.acked.unwrap_or(0),
            lag_bytes,
            lag_ms: if lag_bytes == 0 { 0 } else { age_ms.max(1) },
        }
    }
}

impl Attachment {
    /// Records input from the replica, with the last offset that it acknowledges.
    pub fn note_input(&self, acked: Option<u64>) {
        let mut state = self.link.state.lock();
        state.heard_ms = steady_ms();
        if let Some(offset) = acked.filter(|it| state.serves(self.client) && *it <= state.sent) {
            state.acked = Some(offset);
            state.forget_before(offset);
            state.pass_milestones();
        }
    }

    /// Appends the next output to `out`.
    pub fn take(&self, out: &mut Vec<u8>) -> Taken {
        let mut state = self.link.state.lock();
        if !state.serves(self.client) {
            return Taken::Last;
        }
        let from = (state.sent - state.start) as usize;
        let to = state.backlog.len().min(from + MAX_CHUNK_BYTES);
        // A replica sends nothing during its snapshot, and is not read while output is waiting.
        if !state.preamble.is_empty() || to < state.backlog.len() {
            state.heard_ms = steady_ms();
        }
        out.extend(std::mem::take(&mut state.preamble));
        let (front, back) = state.backlog.as_slices();
        let split = front.len();
        out.extend_from_slice(&front[from.min(split)..to.min(split)]);
        out.extend_from_slice(&back[from.saturating_sub(split)..to.saturating_sub(split)]);
        state.sent = state.start + to as u64;
        self.link.changed.notify_all();
        match state.unsent_bytes() {
            _ if state.end.is_some() => Taken::Last,
            0 => Taken::All,
            _ => Taken::Some,
        }
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        let mut state = self.link.state.lock();
        if state.client.take_if(|it| it.id == self.client).is_some() && state.acked.is_none() {
            state.end.get_or_insert(End::Closed("it has disconnected".into()));
        }
    }
}

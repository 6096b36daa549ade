//! One forwarded client on the leader: its session and the progress of its round.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use ferric_engine::history::LogPosition;
use ferric_engine::{Lsn, Missing};
use ferric_resp::{Decoder, Protocol};

use super::{Event, Inbound};
use crate::base::control::Control;
use crate::base::progress::{Next, Progress};
use crate::node::forward::receipts::{Receipts, label_of};
use crate::node::forward::round::{Wait, deadline_after, encode, time_until};
use crate::node::forward::served::LastWrites;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::node::session::origin::Origin;
use crate::state::blocked::WakeReason;
use crate::state::clients::streaming::{STALL_TIMEOUT_MS, STALLED};
use crate::state::clients::{Client, Peer, Transport};
use crate::state::forward::LinkError;
use crate::state::forward::mesh::client_id;
use crate::state::forward::wire::{Added, Message, RemoteWatch, Stage};
use crate::state::transactions::Multi;

/// After this many bytes of replies, a round pauses until its client has taken them.
const WINDOW_BYTES: usize = 1 << 20;
/// Maximum capacity that a reply buffer keeps.
const KEPT_REPLY_BYTES: usize = 4 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// No round is in progress.
    Idle,
    /// Runnable, waiting for the commit of its replies, or on a worker.
    Running,
    /// Waiting for [`Message::Resume`].
    Paused,
    /// Waiting for the entry node to confirm that the replies have arrived, with the same message.
    Confirming,
    /// Waiting for the store, or sleeping.
    Waiting,
    Blocked,
}

pub(super) struct Stream {
    /// `None` while a worker owns the session.
    session: Option<Session>,
    client: Arc<Client>,
    state: State,
    is_login: bool,
    /// After this round, the stream continues on any lane.
    leaves_lane: bool,
    replies: Vec<u8>,
    /// While it runs ahead: the log position that those replies wait for.
    uncommitted: Lsn,
    /// The next step after the replies have been sent.
    next: Next,
    missing: Missing,
    took: Duration,
    unacknowledged: usize,
    timer: Option<u64>,
    /// In a numbered round: the receipts of all unsent replies follow this place in the log.
    receipts_from: Option<LogPosition>,
}

/// The result of a call on a worker.
pub(super) struct WorkerResult {
    server: Arc<Server>,
    session: Session,
    replies: Vec<u8>,
    progress: Option<Progress>,
}

impl Stream {
    pub(super) fn is_idle(&self) -> bool {
        self.state == State::Idle
    }

    /// A place before the receipts of its unsent replies, given the end of the committed log.
    pub(super) fn unsettled_from(&mut self, latest: LogPosition) -> LogPosition {
        let Some(from) = self.receipts_from.as_mut().filter(|_| self.state != State::Idle) else {
            return latest;
        };
        if let Some(session) = self.session.as_ref().filter(|_| self.state != State::Running)
            && session.forward.receipts.as_ref().is_some_and(|it| !it.is_incomplete)
            && session.blocked().is_none_or(|waiter| waiter.while_waiting(|| ()).is_some())
        {
            *from = latest;
        }
        *from
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        // A worker may still have the session.
        self.client.kill();
    }
}

/// `None` after a panic, which leaves the session unusable.
fn run(
    server: &Server,
    session: &mut Session,
    bytes: &[u8],
    replies: &mut Vec<u8>,
    long: bool,
) -> Option<Progress> {
    let forward = &mut session.forward;
    forward.is_recalled |=
        forward.receipts.as_ref().is_some_and(|it| it.leadership != server.leadership());
    catch_unwind(AssertUnwindSafe(|| server.execute(session, bytes, replies, long))).ok()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

impl Inbound {
    /// Takes over a stream if it has left another lane.
    fn adopt(&mut self, id: u64) {
        if !self.streams.contains_key(&id) {
            self.streams.extend(self.trunk.moving.lock().remove_entry(&id));
        }
    }

    /// Gives up a stream whose round has ended. Its last reply is sent afterwards, by this thread.
    fn give_up(&mut self, id: u64) {
        self.trunk.moving.lock().extend(self.streams.remove_entry(&id));
    }

    pub(super) fn open(&mut self, message: Message<'_>) -> Result<(), LinkError> {
        let Message::Open {
            stream: id,
            address,
            local,
            is_unix,
            is_embedded,
            is_loopback: loopback,
            user,
            is_trusted,
            is_authenticated,
            name,
            db,
            is_resp3,
            no_touch,
            is_replaying,
            debugs_scripts,
            max_exec_reply,
        } = message
        else {
            return Err(LinkError::Malformed);
        };
        self.adopt(id);
        let (server, acl) = (&self.server, self.server.acl());
        let account = if is_trusted { Some(Arc::clone(acl.trusted())) } else { acl.find(user) };
        let db = u16::try_from(db).ok().filter(|db| *db < server.databases());
        let Some((account, db)) = account.zip(db) else {
            log::warn!("refusing forwarded client {}: no such user or database", text(address));
            // The client's round then finds no stream, which closes its connection.
            self.close(id);
            return Ok(());
        };
        let stream = self.streams.entry(id).or_insert_with(|| {
            let transport = match (is_embedded, is_unix) {
                (true, _) => Transport::Embedded,
                (false, true) => Transport::Unix,
                (false, false) => Transport::Tcp,
            };
            let peer = Peer { address: text(address), local: text(local), transport, loopback };
            let session = server.connect_remote(client_id(self.trunk.number, id), peer);
            Stream {
                client: Arc::clone(session.client()),
                session: Some(session),
                state: State::Idle,
                is_login: false,
                leaves_lane: false,
                replies: Vec::new(),
                uncommitted: 0,
                next: Next::Read,
                missing: Missing::default(),
                took: Duration::ZERO,
                unacknowledged: 0,
                timer: None,
                receipts_from: None,
            }
        });
        let is_idle = stream.is_idle();
        let session = stream.session.as_mut().filter(|_| is_idle).ok_or(LinkError::Malformed)?;
        // Take the new expiry hold before logging in releases the previous one.
        let hold = is_replaying.then(|| server.engine().hold_expiry());
        session.log_in(account);
        session.set_authenticated(is_authenticated);
        session.set_replay(hold);
        session.identify(|identity| identity.name = text(name));
        session.select(db);
        session.set_protocol(if is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 });
        session.set_no_touch(no_touch);
        session.debugs_scripts = debugs_scripts;
        session.origin =
            Origin::with_max_exec_reply(max_exec_reply.try_into().unwrap_or(usize::MAX));
        Ok(())
    }

    pub(super) fn begin_round(&mut self, message: Message<'_>) -> Result<(), LinkError> {
        let Message::Run {
            stream: id,
            is_transaction,
            is_login,
            watch,
            timeout_ms,
            since_us,
            commands,
            takes_streams,
            epoch,
            is_per_group,
            leaves_lane,
            tracks_scripts,
            number: Added(number),
            leadership: Added(leadership),
        } = message
        else {
            return Err(LinkError::Malformed);
        };
        if !std::mem::replace(&mut self.is_used, true) {
            self.server.stats().threads().add_lane();
        }
        self.adopt(id);
        let receipts_from = (number != 0).then(|| self.keep_receipts());
        let Some(stream) = self.streams.get_mut(&id) else {
            // CLIENT KILL on the entry node may be waiting for this answer.
            self.closing.push((id, LastWrites::default()));
            return Ok(());
        };
        let is_idle = stream.is_idle();
        let session = stream.session.as_mut().filter(|_| is_idle).ok_or(LinkError::Malformed)?;
        if watch != RemoteWatch::Active {
            session.unwatch();
        }
        session.forward.watch = watch;
        stream.receipts_from = receipts_from;
        session.forward.receipts = (number != 0)
            .then(|| Box::new(Receipts::new(label_of(self.trunk.token(), id, number), leadership)));
        session.forward.tracks_scripts = tracks_scripts.0;
        if is_transaction {
            session.set_multi(Some(Multi::default()));
        }
        (session.forward.is_recalled, session.forward.takes_streams) = (false, takes_streams.0);
        (session.forward.epoch, session.forward.is_per_group) = (epoch.0, is_per_group.0);
        session.running.deadline_ms = deadline_after(timeout_ms);
        session.running.since_us = since_us;
        (stream.state, stream.is_login, stream.unacknowledged) = (State::Running, is_login, 0);
        stream.leaves_lane = leaves_lane.0;
        if !commands.is_empty() {
            self.execute(id, commands);
        } else if is_login && self.server.leads() && !self.server.is_sole_leader() {
            // Another leader may have changed the password by now.
            let events = self.events.clone();
            let end =
                move |outcome: Result<_, _>| events.push(Event::Confirmed(id, outcome.is_ok()));
            if !self.server.engine().read_barrier(Some(Box::new(end))) {
                self.end_empty_round(id, false);
            }
        } else {
            self.end_empty_round(id, true);
        }
        Ok(())
    }

    /// Answers a round without commands, which only brings the entry node up to date with the
    /// leader.
    pub(super) fn end_empty_round(&mut self, id: u64, is_confirmed: bool) {
        if let Some(Stream { session: Some(session), next, .. }) = self.streams.get_mut(&id) {
            session.forward.is_declined = !is_confirmed || !self.server.leads();
            *next = Next::Read;
            self.proceed(id);
        }
    }

    /// Runs one call. The round gets further turns while its replies would only wait for their commit.
    pub(super) fn execute(&mut self, id: u64, bytes: &[u8]) {
        let Some(Stream { session: Some(session), replies, uncommitted, took, .. }) =
            self.streams.get_mut(&id)
        else {
            return;
        };
        let earlier = std::mem::take(uncommitted);
        session.set_runs_ahead(earlier != 0);
        let Some(mut progress) = run(&self.server, session, bytes, replies, false) else {
            return self.send_or_hold(id, None);
        };
        self.exclusive[usize::from(progress.exclusive.shard)] += progress.exclusive.time;
        if earlier != 0 {
            // These reads cannot be repeated without the writes before them.
            session.forward.reads = None;
            progress.wait = progress.wait.max(earlier);
        }
        let continues = progress.next == Next::Again
            && !self.server.engine().is_durable(progress.wait)
            && replies.len() < WINDOW_BYTES / 4
            && self.server.leads()
            && !session.forward.is_recalled
            && self.server.may_run_ahead(session);
        if !continues {
            return self.send_or_hold(id, Some(progress));
        }
        *uncommitted = progress.wait;
        *took += progress.took;
        self.ready.push_back(id);
    }

    /// Makes the streams that run ahead of their commit wait for it.
    pub(super) fn stop_running_ahead(&mut self) {
        self.ready.retain(|id| {
            let Some(stream) = self.streams.get_mut(id).filter(|it| it.uncommitted != 0) else {
                return true;
            };
            stream.next = Next::Again;
            self.held.push((std::mem::take(&mut stream.uncommitted), *id));
            false
        });
    }

    /// Sends the replies of a call, now or when the log is committed.
    fn send_or_hold(&mut self, id: u64, progress: Option<Progress>) {
        let Some(Progress { wait, next, missing, took, .. }) = progress else {
            self.close(id);
            return self.reply(id, Stage::Closed, &[], None);
        };
        if let Some(stream) = self.streams.get_mut(&id) {
            (stream.next, stream.missing) = (next, missing);
            stream.took += took;
        }
        if wait == 0 || self.server.engine().is_durable(wait) {
            self.proceed(id);
        } else {
            self.held.push((wait, id));
        }
    }

    /// Handles a stream whose replies the log will never commit.
    pub(super) fn fail(&mut self, id: u64) {
        let Some(Stream { session: Some(session), replies, .. }) = self.streams.get_mut(&id) else {
            return;
        };
        replies.clear();
        if self.server.retry_reads(session) {
            self.ready.push_back(id);
        } else {
            self.end_in_doubt(id);
        }
    }

    /// Ends a stream of which this node cannot tell whether its writes are committed.
    fn end_in_doubt(&mut self, id: u64) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.replies.clear();
        let stage = if stream.receipts_from.is_some() { Stage::InDoubt } else { Stage::Closed };
        self.reply(id, stage, &[], None);
        self.close(id);
        self.keep_receipts_for_inquiry();
    }

    /// Sends a stream's replies, and ends or continues its round.
    pub(super) fn proceed(&mut self, id: u64) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Some(session) = &mut stream.session else { return };
        let leaves_lane = stream.leaves_lane;
        let receipts = session.forward.receipts.as_ref();
        let wants_confirmation = receipts.is_some_and(|it| it.wants_confirmation);
        if receipts.is_some_and(|it| it.is_in_doubt) {
            return self.end_in_doubt(id);
        }
        if std::mem::take(&mut session.forward.is_declined) {
            let (rest, running) = (session.input.decoder.pending().to_vec(), &session.running);
            let wait = Wait { deadline_ms: running.deadline_ms, since_us: running.since_us };
            stream.state = State::Idle;
            // Announce the role first, so that the entry node does not resend the commands here.
            self.announce();
            self.reply(id, Stage::Declined, &rest, Some(wait));
            if let Some(Stream { session: Some(session), .. }) = self.streams.get_mut(&id) {
                session.input.decoder = Decoder::new();
                session.set_multi(None);
                session.command_done();
            }
            if leaves_lane {
                self.give_up(id);
            }
            return;
        }
        match stream.next {
            Next::Read => {
                let user = stream.is_login.then(|| session.account().name().to_vec());
                stream.state = State::Idle;
                self.send_catalog();
                self.reply(id, Stage::Done, &user.unwrap_or_default(), None);
                if leaves_lane {
                    self.give_up(id);
                }
            }
            Next::Control(Control::Close | Control::Shutdown { .. }) => {
                self.reply(id, Stage::Closed, &[], None);
                self.close(id);
            }
            _ if stream.replies.is_empty() && !wants_confirmation => self.wait(id),
            _ if stream.unacknowledged + stream.replies.len() >= WINDOW_BYTES => {
                stream.state = State::Paused;
                // The entry node may never see that a streamed reply has begun, because its client
                // has yet to read earlier replies.
                let deadline_ms = self.now_ms + STALL_TIMEOUT_MS;
                stream.timer = stream.client.is_streaming().then_some(deadline_ms);
                self.timers.extend(stream.timer.map(|at| (at, id)));
                self.reply(id, Stage::Paused, &[], None);
            }
            _ if wants_confirmation => {
                stream.state = State::Confirming;
                stream.unacknowledged += stream.replies.len();
                self.reply(id, Stage::Confirming, &[], None);
            }
            _ => {
                stream.unacknowledged += stream.replies.len();
                self.reply(id, Stage::Partial, &[], None);
                self.wait(id);
            }
        }
    }

    pub(super) fn reply(&mut self, id: u64, stage: Stage, extra: &[u8], wait: Option<Wait>) {
        let (mut replies, mut left, mut took) = (&mut Vec::new(), 0, Duration::ZERO);
        let mut is_streaming = Added(false);
        let mut receipts_from = self.settled.latest;
        if let Some(stream) = self.streams.get_mut(&id) {
            receipts_from = stream.receipts_from.unwrap_or(receipts_from);
            if stage != Stage::Done
                && let Some(session) = &mut stream.session
                && let Some(receipts) = &mut session.forward.receipts
            {
                receipts.note_sent(&stream.replies);
            }
            is_streaming = Added(stream.client.is_streaming());
            left = stream.session.as_ref().map_or(0, |it| it.input.decoder.buffered() as u64);
            (replies, took) = (&mut stream.replies, std::mem::take(&mut stream.took));
        }
        let Wait { deadline_ms, since_us } = wait.unwrap_or_default();
        let (took_ns, timeout_ms) = (took.as_nanos() as u64, time_until(deadline_ms));
        self.large_replies.split(id, replies, self.server.engine().account());
        let message = Message::Reply {
            stream: id,
            stage,
            left,
            took_ns,
            timeout_ms,
            since_us,
            replies,
            extra,
            is_streaming,
        };
        self.outbox.release(self.server.commit());
        self.has_replied = true;
        self.sent_replies += 1;
        if !self.large_replies.defer(id, message, receipts_from) {
            self.outbox.push(message);
        }
        replies.clear();
        replies.shrink_to(KEPT_REPLY_BYTES);
    }

    /// Schedules a stream to resume on the event that its next command waits for.
    fn wait(&mut self, id: u64) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Some(session) = &stream.session else { return };
        let (engine, events) = (self.server.engine(), self.events.clone());
        let wake = move || events.push(Event::Woken(id));
        let (mut blocked, mut timeout_ms) = (None, None);
        stream.state = State::Waiting;
        let is_ready = match stream.next {
            Next::Long => return self.run_on_worker(id),
            Next::Busy => engine.wait_for_space(Box::new(move |_| wake())).is_some(),
            // The missing records may belong to an earlier generation of the store.
            Next::Cold if session.forward.generation == self.server.generation() => {
                engine.fetch(std::mem::take(&mut stream.missing), Box::new(wake));
                false
            }
            Next::Waiting => session.wait_for_job(Box::new(wake)).is_some(),
            Next::Control(Control::Sleep(ms)) => {
                timeout_ms = Some(ms);
                false
            }
            Next::Control(Control::Block(ms)) => {
                let mut command = Vec::new();
                let waiter = session.blocked();
                waiter.inspect(|waiter| encode(&mut command, &waiter.command.args()));
                blocked = Some((command, waiter.map(|waiter| Wait::of(waiter))));
                (stream.state, timeout_ms) = (State::Blocked, ms);
                session.on_unblocked(Box::new(wake)).is_some()
            }
            _ => true,
        };
        if is_ready {
            return self.wake(id);
        }
        // The clock is in whole milliseconds, and a wait must not end early.
        stream.timer = timeout_ms.map(|ms| self.now_ms.saturating_add(ms).saturating_add(1));
        self.timers.extend(stream.timer.map(|at| (at, id)));
        if let Some((command, wait)) = blocked {
            self.reply(id, Stage::Blocked, &command, wait);
        }
    }

    pub(super) fn wake(&mut self, id: u64) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if matches!(stream.state, State::Waiting | State::Blocked) {
            stream.state = State::Running;
            stream.timer.take().map(|at| self.timers.remove(&(at, id)));
            self.ready.push_back(id);
        }
    }

    pub(super) fn time_out(&mut self, id: u64) {
        match self.streams.get(&id) {
            // The first event that ends the wait wakes the stream.
            Some(Stream { state: State::Blocked, session: Some(session), .. }) => {
                session.end_wait()
            }
            Some(Stream { state: State::Paused, client, .. }) => {
                client.log_disconnect(STALLED);
                self.reply(id, Stage::Closed, &[], None);
                self.close(id);
            }
            _ => self.wake(id),
        }
    }

    pub(super) fn resume(&mut self, id: u64, recalls: bool) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        match stream.state {
            State::Paused => stream.unacknowledged = 0,
            State::Confirming => {}
            _ => return,
        }
        if let Some(Session { forward, .. }) = &mut stream.session {
            forward.is_recalled |= recalls;
            forward.receipts.iter_mut().for_each(|receipts| receipts.note_confirmed());
        }
        stream.timer.take().map(|at| self.timers.remove(&(at, id)));
        self.wait(id);
    }

    pub(super) fn unblock(&mut self, id: u64, with_error: bool) {
        let how = if with_error { WakeReason::Error } else { WakeReason::Timeout };
        let client = client_id(self.trunk.number, id);
        if !self.server.node.blocked.end(client, how) {
            self.server.node.scripts.running.cancel(client);
        }
    }

    /// Declines the commands that are blocked, so that nothing is popped for a peer that is gone.
    pub(super) fn recall_blocked(&mut self) {
        for stream in self.streams.values_mut().filter(|stream| stream.state == State::Blocked) {
            let Some(session) = &mut stream.session else { continue };
            session.forward.is_recalled = true;
            if !self.server.node.blocked.end(stream.client.id, WakeReason::Again) {
                session.end_wait();
            }
        }
    }

    pub(super) fn close(&mut self, id: u64) {
        self.adopt(id);
        let Some(stream) = self.streams.remove(&id) else { return };
        if let Some(at) = stream.timer {
            self.timers.remove(&(at, id));
        }
        if stream.session.is_none() {
            stream.client.kill();
            self.server.node.scripts.running.cancel(stream.client.id);
        }
    }

    /// Runs the next command on a worker.
    fn run_on_worker(&mut self, id: u64) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Some(mut session) = stream.session.take() else { return };
        stream.state = State::Running;
        let (server, events) = (Arc::clone(&self.server), self.events.clone());
        (self.spawn)(Box::new(move || {
            let mut replies = Vec::new();
            let progress = run(&server, &mut session, b"", &mut replies, true);
            let returned = WorkerResult { server, session, replies, progress };
            events.push(Event::WorkerResult(id, Box::new(returned)));
        }));
    }

    pub(super) fn take_back(&mut self, id: u64, returned: WorkerResult) {
        let WorkerResult { server, session, replies, progress } = returned;
        if let Some(stream) = self.streams.get_mut(&id) {
            (stream.session, stream.replies) = (Some(session), replies);
        }
        match progress.map(|progress| self.server.take_over(&server, progress)) {
            Some(None) => self.fail(id),
            progress => self.send_or_hold(id, progress.flatten()),
        }
    }
}

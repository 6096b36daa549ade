//! A thread that serves clients.

mod arrival_time;
mod arrivals;
mod input;
mod next;
mod orphans;
mod replies;
mod sync_choice;

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_engine::Lsn;
use ferric_resp::pool;
use ferric_runtime::time::{self, Tick};
use ferric_runtime::watchdog;
use ferric_server::Server;
use ferric_server::opening::Current;
use mio::unix::SourceFd;
use mio::{Events, Poll, Token};
use slab::Slab;

use crate::balance::{FREE_PERCENT, Move, plan_move};
use crate::connection::{Connection, State};
use crate::inbox::{ConnectionKey, Inbox, LoopEvent, Returned, loads};
use crate::listener::Listener;
use crate::load::{Load, LoadMeter};
use crate::network::{Host, Options};
use crate::relay::Relay;
use crate::stream::ReadBuffers;
use crate::throttle::Throttle;
use crate::timers::Timers;
use crate::workers::Workers;
use arrival_time::ArrivalTime;
use sync_choice::SyncChoice;

/// The token of the inbox. A client socket's token is its slot.
const INBOX: Token = Token(usize::MAX);
/// The token of the first listener.
const FIRST_LISTENER: usize = usize::MAX - 1;
/// Maximum number of listeners. Their tokens are not slots.
const MAX_LISTENERS: usize = 1 << 16;
/// Maximum socket events per round, after which the log is synced for all of them and the inbox is
/// read.
const MAX_EVENTS: usize = 1024;
/// A reply buffer larger than this many bytes is not kept.
const MAX_KEPT_REPLY_BYTES: usize = 256 << 10;
/// The load is sampled far less often than this, so most rounds need not look at it.
const BALANCE_INTERVAL: Duration = Duration::from_millis(1);

pub(crate) struct EventLoop {
    /// Its position among the loops.
    index: usize,
    /// With `spread-clients always`, the loop that got the last new client.
    last_chosen: usize,
    server: Arc<Server>,
    current: Current,
    host: Arc<dyn Host>,
    workers: Arc<Workers>,
    poll: Poll,
    inbox: Arc<Inbox>,
    /// Listening sockets. Their tokens count down from [`FIRST_LISTENER`].
    listeners: Vec<Listener>,
    connections: Slab<Connection>,
    events: Option<Events>,
    buffers: ReadBuffers,
    replies: Vec<u8>,
    /// The run queue: clients that have more to do after others have had their turn.
    run_queue: VecDeque<ConnectionKey>,
    /// Clients whose replies wait until the log is durable up to the given position.
    held: Vec<(Lsn, ConnectionKey)>,
    /// Execution time of the held clients' commands since a sync was last requested.
    held_work: Duration,
    /// The log position for which a durability notification is registered, or 0 if none is.
    awaited: Lsn,
    sync_choice: SyncChoice,
    arrival_time: ArrivalTime,
    timers: Timers,
    /// Relays clients that another node serves.
    relay: Option<Relay>,
    /// When to retry after a failed accept.
    accept_retry_at: Option<Instant>,
    failures: Throttle,
    load: LoadMeter,
    balanced_at: Tick,
    options: Options,
    /// Set during shutdown: the deadline for closing the last clients.
    stop: Option<Instant>,
}

impl EventLoop {
    pub(crate) fn new(
        (server, host, workers): (Arc<Server>, Arc<dyn Host>, Arc<Workers>),
        index: usize,
        options: Options,
    ) -> io::Result<EventLoop> {
        let poll = Poll::new()?;
        let inbox = Inbox::new(poll.registry(), INBOX)?;
        let watcher = Arc::downgrade(&inbox);
        server.on_replaced(Box::new(move || {
            watcher.upgrade().map(|it| it.push(LoopEvent::Synced)).is_some()
        }));
        Ok(EventLoop {
            index,
            last_chosen: 0,
            current: server.current(),
            server,
            host,
            workers,
            poll,
            inbox,
            listeners: Vec::new(),
            connections: Slab::new(),
            events: None,
            buffers: ReadBuffers::default(),
            replies: Vec::new(),
            run_queue: VecDeque::new(),
            held: Vec::new(),
            held_work: Duration::ZERO,
            awaited: 0,
            sync_choice: SyncChoice::default(),
            arrival_time: ArrivalTime::new(time::tick()),
            timers: Timers::default(),
            relay: None,
            accept_retry_at: None,
            failures: Throttle::default(),
            load: LoadMeter::new(Instant::now()),
            balanced_at: time::tick(),
            options,
            stop: None,
        })
    }

    /// The inbox through which other threads send events to this loop.
    pub(crate) fn inbox(&self) -> &Arc<Inbox> {
        &self.inbox
    }

    /// The server instance for the current opening of the store.
    pub(crate) fn server(&self) -> &Arc<Server> {
        &self.server
    }

    pub(crate) fn load(&mut self) -> &mut LoadMeter {
        &mut self.load
    }

    fn spreads_always(&self) -> bool {
        self.server.config().tunables().spreads_always.get() != 0
    }

    /// Serves clients. Returns true when the caller must sync the log and then call again, and
    /// false when the loop has been stopped and has no clients left. `inboxes` are those of all
    /// loops.
    pub(crate) fn run_until_sync(&mut self, inboxes: &[Arc<Inbox>]) -> bool {
        loop {
            watchdog::progress();
            self.release_replies();
            self.host.after_commands();
            let now = time::tick();
            if now - self.balanced_at >= BALANCE_INTERVAL {
                self.balanced_at = now;
                self.balance(inboxes);
            }
            if self.stop.is_some() && self.connections.is_empty() {
                return false;
            }
            self.run_round(inboxes, now);
            self.server.flush_forwarded();
            if self.wants_sync() {
                // Notifications that the host has queued on this thread must not wait for the disk.
                self.host.after_commands();
                return true;
            }
        }
    }

    /// Prepares the loop to continue on another thread, because the disk has become slow.
    pub(crate) fn take_over(&mut self) {
        self.sync_choice.delegate_many();
        self.load = LoadMeter::new(Instant::now());
    }

    /// Waits for events, and gives each client that has something to do its turn.
    fn run_round(&mut self, inboxes: &[Arc<Inbox>], began: Tick) {
        let mut events = self.events.take().unwrap_or_else(|| Events::with_capacity(MAX_EVENTS));
        let timeout = self.timeout();
        if let Err(error) = self.poll.poll(&mut events, timeout) {
            // No other error is documented once the poll exists.
            assert!(error.kind() == io::ErrorKind::Interrupted, "polling failed: {error}");
        }
        self.arrival_time.note_poll(began, time::tick());
        self.inbox.wake_up();
        self.follow_store();
        let mut left = events.iter().count();
        for event in &events {
            match event.token() {
                INBOX => {}
                Token(token) if token > FIRST_LISTENER - MAX_LISTENERS => {
                    self.accept(FIRST_LISTENER - token, inboxes);
                }
                _ => self.note_event(event),
            }
            left -= 1;
            self.sync_meanwhile(left);
        }
        self.events = Some(events);
        self.inbox.take().into_iter().for_each(|event| self.handle_event(event, inboxes));
        self.sync_choice.end_round();
        self.fire_timers();
        self.retry_accept(inboxes);
        for _ in 0..self.run_queue.len() {
            let Some(key) = self.run_queue.pop_front() else { break };
            if let Some(connection) = self.get(key) {
                connection.scheduled = false;
                self.advance(key);
            }
        }
    }

    /// Adds a client to the run queue.
    fn schedule(&mut self, key: ConnectionKey) {
        if self.get(key).is_some_and(|it| !std::mem::replace(&mut it.scheduled, true)) {
            self.run_queue.push_back(key);
        }
    }

    /// Moves clients to another thread if the load calls for it.
    fn balance(&mut self, inboxes: &[Arc<Inbox>]) {
        let now = Instant::now();
        let Some(load) = self.load.sample(now).filter(|_| self.stop.is_none()) else { return };
        self.inbox.set_load(load, now);
        if self.spreads_always() {
            return;
        }
        let (other, count) = match plan_move(self.index, &loads(inboxes, now)) {
            None => return,
            Some(Move::All(other)) => {
                self.inbox.set_load(Load::default(), now);
                (other, self.connections.len())
            }
            Some(Move::Half(other)) => {
                // Until the target reports its real load, this value lets it get new clients, but
                // not those of yet another thread.
                inboxes[other].set_load(Load { percent: FREE_PERCENT, ..Load::default() }, now);
                (other, self.connections.len() / 2)
            }
        };
        let idle = self.connections.iter().filter(|(_, connection)| connection.is_idle());
        let idle: Vec<ConnectionKey> =
            idle.map(|(_, connection)| connection.key).take(count).collect();
        for key in idle {
            inboxes[other].push(LoopEvent::Connected(Box::new(self.remove(key))));
        }
    }

    fn remove(&mut self, key: ConnectionKey) -> Connection {
        let connection = self.connections.remove(key.slot);
        // Errors are harmless, because closing the socket deregisters it too.
        let _ = self.poll.registry().deregister(&mut SourceFd(&connection.stream.fd()));
        connection
    }

    /// How long to wait for sockets.
    fn timeout(&self) -> Option<Duration> {
        if !self.run_queue.is_empty() || !self.inbox.fall_asleep() {
            return Some(Duration::ZERO);
        }
        let again = self.accept_retry_at.map(|at| at.saturating_duration_since(Instant::now()));
        let stop = self.stop.map(|end| end.saturating_duration_since(Instant::now()));
        self.timers.next().into_iter().chain(again).chain(stop).min()
    }

    fn get(&mut self, key: ConnectionKey) -> Option<&mut Connection> {
        find(&mut self.connections, key)
    }

    fn handle_event(&mut self, event: LoopEvent, inboxes: &[Arc<Inbox>]) {
        match event {
            LoopEvent::Listen(listener) => self.listen(listener),
            LoopEvent::Secured(client) => self.admit(client.0, client.1, inboxes),
            LoopEvent::Connected(connection) => self.connect(*connection),
            LoopEvent::Mail(key) => {
                if let Some(connection) = self.get(key) {
                    connection.mail = true;
                    if matches!(connection.state, State::Open | State::Blocked(_)) {
                        connection.state = State::Runnable;
                        self.schedule(key);
                    }
                }
            }
            LoopEvent::Woken(key) => self.wake(key),
            LoopEvent::Dismissed(key) => self.close(key),
            LoopEvent::Returned(key, returned) => {
                let Returned { server, session, mut replies, progress } = *returned;
                // The store may have been reopened since the round began.
                self.follow_store();
                let progress = progress.map(|progress| self.server.take_over(&server, progress));
                let Some(connection) = self.get(key) else { return };
                connection.session = Some(session);
                let is_gone = connection.gone;
                match progress {
                    Some(Some(progress)) if !is_gone => {
                        self.handle_progress(key, progress, &mut replies)
                    }
                    Some(None) if !is_gone => self.fail(key),
                    progress => {
                        // The client's writes must still be synced, although no reply waits for
                        // them.
                        self.held.extend(progress.flatten().map(|progress| (progress.wait, key)));
                        self.close(key);
                    }
                }
                pool::recycle(replies);
            }
            LoopEvent::Synced => self.awaited = 0,
            LoopEvent::Stop(end) => self.stop(end),
        }
    }

    /// Closes a connection. If a worker has its session, the cleanup finishes when the session is
    /// returned.
    fn close(&mut self, key: ConnectionKey) {
        let is_over = self.stop.is_some_and(|end| end <= Instant::now());
        // A worker goes on running its commands.
        if self.get(key).is_some_and(|it| it.session.is_none() && !it.client.is_killed()) {
            self.keep_place(key);
        }
        let Some(connection) = self.get(key) else { return };
        if connection.session.is_none() && !is_over {
            connection.gone = true;
            connection.client.abandon();
            connection.stream.shut_down(std::net::Shutdown::Both);
            return;
        }
        self.remove(key);
    }

    fn stop(&mut self, end: Instant) {
        self.stop = Some(end);
        self.listeners.clear();
        let keys: Vec<ConnectionKey> = self.connections.iter().map(|(_, c)| c.key).collect();
        for key in keys {
            if let Some(connection) = self.get(key) {
                connection.ending = true;
                if matches!(connection.state, State::Open | State::Blocked(_) | State::ShuttingDown)
                {
                    self.finish(key);
                }
            }
        }
    }

    fn execute(&mut self, key: ConnectionKey, bytes: &[u8]) {
        // The server is borrowed, because all threads would write the count of a cloned `Arc`.
        let (server, connections) = (&*self.server, &mut self.connections);
        let Some(connection) = find(connections, key) else { return };
        let Some(session) = &mut connection.session else { return };
        let mut replies = std::mem::take(&mut self.replies);
        (connection.mail, connection.woken, connection.deadlock_at) = (false, false, None);
        connection.executed += bytes.len();
        if !bytes.is_empty() {
            connection.request.note_arrival(self.arrival_time.of_input(connection.released_at));
            if connection.footprint.is_some() {
                connection.footprint = None;
            }
        }
        session.set_runs_ahead(!connection.held.is_empty());
        let executed = unless_panicked(|| server.execute_pinning(session, bytes, &mut replies));
        let progress = executed.map(|(progress, pinned)| {
            if let Some(pinned) = pinned {
                let is_due = progress.wait == 0 || server.engine().is_durable(progress.wait);
                connection.fill_in(&mut replies, &pinned, is_due);
            }
            progress
        });
        match progress {
            Some(progress) => {
                self.load.add(progress.exclusive);
                self.handle_progress(key, progress, &mut replies);
            }
            None => self.close(key),
        }
        replies.clear();
        if replies.capacity() <= MAX_KEPT_REPLY_BYTES {
            self.replies = replies;
        } else {
            pool::recycle(replies);
        }
    }

    /// Sets a timer for the connection's deadline. Usually an earlier timer exists already, and
    /// sets the next one when it fires, so there are hardly more timers than connections.
    fn set_timer(&mut self, key: ConnectionKey) {
        let Some(connection) = find(&mut self.connections, key) else { return };
        if let Some(end) = connection.deadline()
            && connection.timer.is_none_or(|timer| end < timer)
        {
            connection.timer = Some(end);
            self.timers.add(end, key);
        }
    }

    fn fire_timers(&mut self) {
        if self.timers.is_empty() && self.stop.is_none() {
            return;
        }
        let now = Instant::now();
        while let Some((at, key)) = self.timers.take(now) {
            let Some(connection) = self.get(key) else { continue };
            if connection.timer == Some(at) {
                connection.timer = None;
            }
            if connection.deadline().is_none_or(|end| end > now) {
                self.set_timer(key);
                continue;
            }
            match (connection.state, &connection.session) {
                // The wake-up comes from whichever ends the wait first: this timeout or another
                // client.
                (State::Blocked(_), Some(session)) => {
                    session.end_wait();
                    connection.state = State::Blocked(None);
                }
                (State::Asleep(_), _) => {
                    connection.state = State::Runnable;
                    self.schedule(key);
                }
                _ => {
                    connection.client.note_input_overflow();
                    connection.client.log_disconnect(if connection.is_authenticated() {
                        "it is not reading replies, and its input exceeds client-query-buffer-limit"
                    } else {
                        "it is not reading replies, and has not authenticated"
                    });
                    self.close(key);
                }
            }
        }
        if self.stop.is_some_and(|end| end <= now) {
            let keys: Vec<ConnectionKey> = self.connections.iter().map(|(_, c)| c.key).collect();
            keys.into_iter().for_each(|key| self.close(key));
        }
    }
}

fn find(connections: &mut Slab<Connection>, key: ConnectionKey) -> Option<&mut Connection> {
    connections.get_mut(key.slot).filter(|connection| connection.key == key)
}

/// Runs commands. Returns `None` after a panic, which leaves the session unusable.
fn unless_panicked<R>(run: impl FnOnce() -> R) -> Option<R> {
    catch_unwind(AssertUnwindSafe(run)).ok()
}

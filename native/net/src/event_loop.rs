//! A thread that serves clients.

mod arrivals;
mod next;
mod replies;

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsRawFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_engine::Lsn;
use ferric_server::{Progress, Server, Session};
use mio::event::Event;
use mio::unix::SourceFd;
use mio::{Events, Poll, Token};
use slab::Slab;

use crate::balance::{FREE, Move, moving};
use crate::connection::{Connection, State};
use crate::inbox::{Inbox, News, Place, Returned, loads};
use crate::listener::Listener;
use crate::load::{Load, LoadMeter};
use crate::network::{Host, Options};
use crate::relay::Relay;
use crate::timers::Timers;
use crate::workers::Workers;

/// The token of the inbox; those of sockets are their slots.
const INBOX: Token = Token(usize::MAX);
/// That of the first socket on which clients arrive.
const LISTENERS: usize = usize::MAX - 1;
/// Most of these; tokens above are not slots.
const MOST_LISTENERS: usize = 1 << 16;
/// Sockets that are looked at before the log is synced for all of them, and news are read.
const AT_ONCE: usize = 1024;
/// Bytes of input that are read and run at a time.
const INPUT: usize = 64 << 10;
/// A buffer for replies larger than this is not kept.
const KEPT_REPLIES: usize = 256 << 10;

pub(crate) struct EventLoop {
    server: Arc<Server>,
    host: Arc<dyn Host>,
    workers: Arc<Workers>,
    poll: Poll,
    inbox: Arc<Inbox>,
    /// Sockets on which clients arrive; their tokens count down from [`LISTENERS`].
    listeners: Vec<Listener>,
    connections: Slab<Connection>,
    input: Box<[u8]>,
    replies: Vec<u8>,
    /// Clients that have more to do, when others have had their turn.
    going: VecDeque<Place>,
    /// Clients whose replies wait until the log is durable up to here.
    held: Vec<(Lsn, Place)>,
    /// How long their commands took, since the log was last asked for a sync.
    held_work: Duration,
    /// The position that the log tells us of when it is durable; 0 if it has not been asked.
    awaited: Lsn,
    /// This thread has waited for the disk before it looked at its sockets again.
    has_committed: bool,
    /// So many commits are left to the log's own thread.
    leaves_commits: u32,
    timers: Timers,
    /// For clients whom another node serves.
    relay: Option<Relay>,
    /// When to look again for clients that could not be accepted.
    accepts_again: Option<Instant>,
    load: LoadMeter,
    options: Options,
    /// The server is being stopped: when the last clients have to go.
    stop: Option<Instant>,
}

impl EventLoop {
    pub(crate) fn new(
        (server, host, workers): (Arc<Server>, Arc<dyn Host>, Arc<Workers>),
        options: Options,
    ) -> io::Result<EventLoop> {
        let poll = Poll::new()?;
        let inbox = Inbox::new(poll.registry(), INBOX)?;
        Ok(EventLoop {
            server,
            host,
            workers,
            poll,
            inbox,
            listeners: Vec::new(),
            connections: Slab::new(),
            input: vec![0; INPUT].into(),
            replies: Vec::new(),
            going: VecDeque::new(),
            held: Vec::new(),
            held_work: Duration::ZERO,
            awaited: 0,
            has_committed: false,
            leaves_commits: 0,
            timers: Timers::default(),
            relay: None,
            accepts_again: None,
            load: LoadMeter::new(Instant::now()),
            options,
            stop: None,
        })
    }

    /// For those who have news for this thread.
    pub(crate) fn inbox(&self) -> &Arc<Inbox> {
        &self.inbox
    }

    /// Serves until it is told to stop and has no client left. `inboxes` are those of all threads that do so.
    pub(crate) fn run(mut self, inboxes: &[Arc<Inbox>]) {
        let mut events = Events::with_capacity(AT_ONCE);
        while self.stop.is_none() || !self.connections.is_empty() {
            let timeout = self.timeout();
            if let Err(error) = self.poll.poll(&mut events, timeout) {
                // Nothing else is said to fail here, once the poll exists.
                assert!(error.kind() == io::ErrorKind::Interrupted, "polling failed: {error}");
            }
            self.inbox.wake_up();
            let mut left = events.iter().count();
            for event in &events {
                match event.token() {
                    INBOX => {}
                    Token(token) if token > LISTENERS - MOST_LISTENERS => {
                        self.accept(LISTENERS - token, inboxes);
                    }
                    _ => self.note_event(event),
                }
                left -= 1;
                self.commit_meanwhile(left);
            }
            self.inbox.take().into_iter().for_each(|news| self.hear(news));
            self.has_committed = false;
            self.look_at_timers();
            self.accept_again(inboxes);
            for _ in 0..self.going.len() {
                if let Some(place) = self.going.pop_front() {
                    self.go_on(place);
                }
            }
            self.release_replies();
            self.host.after_commands();
            self.balance(inboxes);
        }
    }

    /// Gives clients to another thread, if that serves them better.
    fn balance(&mut self, inboxes: &[Arc<Inbox>]) {
        let now = Instant::now();
        let Some(load) = self.load.look(now).filter(|_| self.stop.is_none()) else { return };
        self.inbox.set_load(load, now);
        let own = inboxes.iter().position(|inbox| Arc::ptr_eq(inbox, &self.inbox));
        let (other, count) = match own.and_then(|own| moving(own, &loads(inboxes, now))) {
            None => return,
            Some(Move::All(other)) => {
                self.inbox.set_load(Load::default(), now);
                (other, self.connections.len())
            }
            Some(Move::Half(other)) => {
                // Until it knows better: it gets new clients, but not those of yet another thread.
                inboxes[other].set_load(Load { percent: FREE, ..Load::default() }, now);
                (other, self.connections.len() / 2)
            }
        };
        let idle = self.connections.iter().filter(|(_, connection)| connection.is_idle());
        let idle: Vec<Place> = idle.map(|(_, connection)| connection.place).take(count).collect();
        for place in idle {
            inboxes[other].push(News::Connected(Box::new(self.remove(place))));
        }
    }

    fn remove(&mut self, place: Place) -> Connection {
        let connection = self.connections.remove(place.slot);
        // Closing the socket does the same.
        let _ = self.poll.registry().deregister(&mut SourceFd(&connection.socket.as_raw_fd()));
        connection
    }

    /// How long to wait for sockets.
    fn timeout(&self) -> Option<Duration> {
        if !self.going.is_empty() || !self.inbox.fall_asleep() {
            return Some(Duration::ZERO);
        }
        let again = self.accepts_again.map(|at| at.saturating_duration_since(Instant::now()));
        let stop = self.stop.map(|end| end.saturating_duration_since(Instant::now()));
        self.timers.next().into_iter().chain(again).chain(stop).min()
    }

    fn get(&mut self, place: Place) -> Option<&mut Connection> {
        find(&mut self.connections, place)
    }

    fn note_event(&mut self, event: &Event) {
        let Some(connection) = self.connections.get_mut(event.token().0) else { return };
        let (place, state) = (connection.place, connection.state);
        connection.hung_up |= event.is_read_closed() || event.is_error();
        connection.readable |= event.is_readable() || connection.hung_up;
        match state {
            State::Open => self.read(place),
            State::Sending if event.is_writable() => self.flush(place),
            State::Blocked(_) if connection.hung_up => self.close(place),
            _ => {}
        }
    }

    fn hear(&mut self, news: News) {
        match news {
            News::Listen(listener) => self.listen(listener),
            News::Connected(connection) => self.connect(*connection),
            News::Mail(place) => {
                if let Some(connection) = self.get(place) {
                    connection.mail = true;
                    if matches!(connection.state, State::Open | State::Blocked(_)) {
                        connection.state = State::Going;
                        self.going.push_back(place);
                    }
                }
            }
            News::Woken(place) => self.wake(place),
            News::Dismissed(place) => self.close(place),
            News::Overflown(place) => {
                self.host.overflown();
                self.close(place);
            }
            News::Returned(place, returned) => {
                let Returned { session, mut replies, progress } = *returned;
                let Some(connection) = self.get(place) else { return };
                connection.session = Some(session);
                let is_gone = connection.gone;
                match progress {
                    Some(progress) if !is_gone => self.settle(place, progress, &mut replies),
                    progress => {
                        // Nobody is left whose reply would have what it wrote synced.
                        self.held.extend(progress.map(|progress| (progress.wait, place)));
                        self.close(place);
                    }
                }
            }
            News::Synced => self.awaited = 0,
            News::Stop(end) => self.stop(end),
        }
    }

    /// Ends a connection. If a worker has its session, the rest is done when that comes back.
    fn close(&mut self, place: Place) {
        let is_over = self.stop.is_some_and(|end| end <= Instant::now());
        let Some(connection) = self.get(place) else { return };
        if connection.session.is_none() && !is_over {
            connection.gone = true;
            // It may be closed already.
            let _ = connection.socket.shutdown(std::net::Shutdown::Both);
            return;
        }
        self.remove(place);
    }

    fn stop(&mut self, end: Instant) {
        self.stop = Some(end);
        self.listeners.clear();
        let places: Vec<Place> = self.connections.iter().map(|(_, c)| c.place).collect();
        for place in places {
            if let Some(connection) = self.get(place) {
                connection.ending = true;
                if matches!(connection.state, State::Open | State::Blocked(_) | State::Leaving) {
                    self.close(place);
                }
            }
        }
    }

    /// Runs what the client has sent.
    fn read(&mut self, place: Place) {
        let mut input = std::mem::take(&mut self.input);
        if let Some(connection) = self.get(place) {
            match connection.read(&mut input) {
                Ok(None) => {}
                Ok(Some(0)) | Err(_) => self.close(place),
                Ok(Some(len)) => self.execute(place, &input[..len]),
            }
        }
        self.input = input;
    }

    fn go_on(&mut self, place: Place) {
        let Some(connection) = self.get(place) else { return };
        match connection.state {
            State::Going => self.execute(place, b""),
            State::Open if connection.readable => self.read(place),
            _ => {}
        }
    }

    fn execute(&mut self, place: Place, bytes: &[u8]) {
        let server = Arc::clone(&self.server);
        let mut replies = std::mem::take(&mut self.replies);
        let Some(connection) = self.get(place) else { return };
        let Some(session) = &mut connection.session else { return };
        (connection.mail, connection.woken) = (false, false);
        match run(&server, session, bytes, &mut replies, false) {
            Some(progress) => {
                self.load.add(progress.exclusive);
                self.settle(place, progress, &mut replies);
            }
            None => self.close(place),
        }
        replies.clear();
        if replies.capacity() <= KEPT_REPLIES {
            self.replies = replies;
        }
    }

    /// Has the connection looked at when its state ends by itself. Most often it has a timer already that comes before, and sets
    /// the next one then: so there are hardly more timers than connections.
    fn set_timer(&mut self, place: Place) {
        let send_timeout = self.options.send_timeout;
        let Some(connection) = find(&mut self.connections, place) else { return };
        if let Some(end) = connection.deadline(send_timeout)
            && connection.timer.is_none_or(|timer| end < timer)
        {
            connection.timer = Some(end);
            self.timers.add(end, place);
        }
    }

    fn look_at_timers(&mut self) {
        let (now, send_timeout) = (Instant::now(), self.options.send_timeout);
        while let Some((at, place)) = self.timers.take(now) {
            let Some(connection) = self.get(place) else { continue };
            if connection.timer == Some(at) {
                connection.timer = None;
            }
            if connection.deadline(send_timeout).is_none_or(|end| end > now) {
                self.set_timer(place);
                continue;
            }
            match (connection.state, &connection.session) {
                // Whoever ends the wait first wakes it.
                (State::Blocked(_), Some(session)) => {
                    session.end_wait();
                    connection.state = State::Blocked(None);
                }
                (State::Asleep(_), _) => {
                    connection.state = State::Going;
                    self.going.push_back(place);
                }
                _ => self.close(place),
            }
        }
        if self.stop.is_some_and(|end| end <= now) {
            let places: Vec<Place> = self.connections.iter().map(|(_, c)| c.place).collect();
            places.into_iter().for_each(|place| self.close(place));
        }
    }
}

fn find(connections: &mut Slab<Connection>, place: Place) -> Option<&mut Connection> {
    connections.get_mut(place.slot).filter(|connection| connection.place == place)
}

/// Runs commands; `None` if that has failed in a way that leaves the session unusable.
fn run(
    server: &Server,
    session: &mut Session,
    bytes: &[u8],
    replies: &mut Vec<u8>,
    long: bool,
) -> Option<Progress> {
    catch_unwind(AssertUnwindSafe(|| server.execute(session, bytes, replies, long))).ok()
}

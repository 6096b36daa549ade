//! The links on which nodes forward commands: one thread for each end of each of their lanes.
//!
//! [`ferric_server::forward`] has the protocol. These threads only move its bytes and keep time.

mod own;
mod spread;

use std::collections::HashMap;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use ferric_runtime::sync::{Condvar, Mutex};
use ferric_runtime::watchdog;
use ferric_server::Server;
use ferric_server::clock::steady_ms;
use ferric_server::forward::{
    Endpoint, Greeting, HEARTBEAT_MS, Inbound, LinkError, MAX_LANES, Outbound, Spawn, Trunk, Wake,
    WantedLane,
};
use ferric_server::opening::Current;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token, Waker};

use crate::stream::unless_blocked;
use crate::workers::Workers;
use own::OwnLink;
use spread::ServedLinks;

const SOCKET: Token = Token(0);
const WAKER: Token = Token(1);
const HEARTBEAT: Duration = Duration::from_millis(HEARTBEAT_MS);
/// Commands wait for a leader, and links for a sign of life, for this many election timeouts.
const TIMEOUT_ELECTIONS: u32 = 4;
const MIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The minimum and maximum time for which a stopping node keeps its links. The minimum lets it
/// decline commands that are in flight.
const LINGER: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));
/// A lane that cannot be opened is tried again after at most this many heartbeats.
const MAX_RETRY_HEARTBEATS: u32 = 128;
const READ_SIZE: usize = 64 << 10;
/// Maximum consecutive reads before timers and replies get their turn.
const MAX_READS: usize = 16;

/// A non-blocking connection. Written bytes may stay buffered until a flush succeeds.
pub trait PeerStream: Read + Write + AsRawFd + Send {}

impl<T: Read + Write + AsRawFd + Send> PeerStream for T {}

/// The other nodes.
pub trait Peers: Send + Sync {
    /// Their names and addresses.
    fn list(&self) -> Vec<(String, String)>;

    /// Opens an authenticated connection to a node's [`Links::serve`]. With `has_groups`, that node
    /// may belong to another group. May block.
    ///
    /// # Errors
    /// The node cannot be reached.
    fn connect(
        &self,
        name: &str,
        address: &str,
        has_groups: bool,
    ) -> io::Result<Box<dyn PeerStream>>;

    /// See [`crate::Host::after_commands`].
    fn after_commands(&self);
}

/// A node's links. They end when this is dropped.
pub struct Links(Arc<Shared>);

struct Shared {
    server: Current,
    peers: Arc<dyn Peers>,
    workers: Workers,
    /// Maximum number of lanes of one link.
    max_lanes: usize,
    links: ServedLinks,
    is_stopping: AtomicBool,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    wants_review: bool,
    /// How many connections of other nodes are being served.
    served: usize,
}

impl Links {
    /// Starts the links. The node forwards commands as soon as its cluster is finalized.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn start(
        server: &Arc<Server>,
        peers: Arc<dyn Peers>,
        election: Duration,
    ) -> io::Result<Links> {
        server
            .enable_forwarding((election * TIMEOUT_ELECTIONS).max(MIN_TIMEOUT).as_millis() as u64);
        let threads = crate::Options::default().threads;
        let shared = Arc::new(Shared {
            server: server.current(),
            peers,
            workers: Workers::start(threads)?,
            max_lanes: threads.min(MAX_LANES),
            links: ServedLinks::default(),
            is_stopping: AtomicBool::new(false),
            state: Mutex::default(),
            changed: Condvar::new(),
        });
        let reviewer = Arc::downgrade(&shared);
        server.on_group_peers(Arc::new(move || _ = reviewer.upgrade().inspect(|it| it.review())));
        let supervisor = Arc::clone(&shared);
        Builder::new().name("ferric-router".into()).spawn(move || supervisor.supervise())?;
        Ok(Links(shared))
    }

    /// Call when this node's role has changed. Does not block.
    pub fn review(&self) {
        self.0.review();
    }

    /// Serves a connection that the node with this name has opened, until it ends.
    pub fn serve(self: Arc<Links>, name: &str, stream: Box<dyn PeerStream>) {
        let shared = Arc::clone(&self.0);
        drop(self);
        shared.while_serving(name, || shared.serve(name, stream));
    }

    /// Ends all links, and waits briefly for the other nodes to get their replies.
    pub fn stop(&self) {
        self.0.stop();
        let mut state = self.0.state.lock();
        self.0.changed.wait_while_for(&mut state, |state| state.served > 0, 2 * LINGER.1);
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Logs why a link ended. A peer that is down is only logged at debug level, because Raft's own
/// connections report it.
fn report(ended: io::Result<()>, direction: &str, name: &str) {
    match ended {
        Err(error) if matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::InvalidData) => {
            log::warn!("closed the forwarding link {direction} {name}: {error}");
        }
        Err(error) => log::debug!("the forwarding link {direction} {name} has ended: {error}"),
        Ok(()) => {}
    }
}

fn explain(broken: LinkError) -> io::Error {
    match broken {
        LinkError::Malformed => {
            io::Error::new(ErrorKind::InvalidData, "it sent an invalid message")
        }
        LinkError::Silent => io::Error::new(ErrorKind::TimedOut, "it has stopped responding"),
        LinkError::Ended => ErrorKind::ConnectionAborted.into(),
    }
}

/// The thread that keeps a link to one peer, for as long as the flag is set.
struct Dialer(JoinHandle<()>, Arc<AtomicBool>);

impl Drop for Dialer {
    fn drop(&mut self) {
        self.1.store(false, Ordering::Relaxed);
    }
}

impl Shared {
    fn review(&self) {
        self.state.lock().wants_review = true;
        self.changed.notify_all();
    }

    fn spawner(self: &Arc<Shared>) -> Spawn {
        let for_workers = Arc::clone(self);
        Arc::new(move |job| {
            let peers = Arc::clone(&for_workers.peers);
            for_workers.workers.run(move || {
                job();
                peers.after_commands();
            });
        })
    }

    fn running_server(&self) -> Option<Arc<Server>> {
        self.server.get().filter(|_| !self.is_stopping())
    }

    fn serve(self: &Arc<Shared>, name: &str, stream: Box<dyn PeerStream>) -> io::Result<()> {
        let mut socket = Socket::new(stream)?;
        let (greeting, len) = socket.await_greeting()?;
        let Some(server) = self.running_server() else { return Ok(()) };
        let wake = socket.alarm.wake();
        let (mut lane, mut inbound) = match greeting {
            Greeting::Trunk => {
                let inbound = Inbound::new(&server, name, wake, self.spawner(), steady_ms());
                (self.links.add(name, inbound.trunk(), self.max_lanes), inbound)
            }
            Greeting::Lane(token) => {
                let lane = self.links.join(name, token).ok_or(ErrorKind::ConnectionRefused)?;
                let inbound =
                    Inbound::lane(&server, lane.trunk(), wake, self.spawner(), steady_ms());
                (lane, inbound)
            }
        };
        drop(server);
        inbound.receive(&socket.input[..len], steady_ms()).map_err(explain)?;
        self.run(socket, inbound, |inbound| lane.balance(inbound), &AtomicBool::new(true))
    }

    /// Makes [`Links::stop`] wait for the link that `run` serves.
    fn while_serving(&self, name: &str, run: impl FnOnce() -> io::Result<()>) {
        self.state.lock().served += 1;
        report(run(), "from", name);
        self.state.lock().served -= 1;
        self.changed.notify_all();
    }

    /// The nodes to keep a link to: those of this group, those that it needs of other groups, and
    /// at times the node itself.
    fn wanted_peers(&self, server: &Server) -> Vec<(String, String)> {
        let mut peers = if server.forwards() { self.peers.list() } else { Vec::new() };
        let own = server.node_name();
        for peer in server.group_peers() {
            if peer.0 != own && peers.iter().all(|(name, _)| *name != peer.0) {
                peers.push(peer);
            }
        }
        peers.extend(server.needs_own_link().then(|| (own.to_owned(), String::new())));
        peers
    }

    /// Opens a link to a node, or a further `lane` of it, and runs that until it breaks or is no
    /// longer wanted.
    fn connect(
        self: &Arc<Shared>,
        name: &str,
        address: &str,
        lane: Option<&WantedLane>,
        is_wanted: &AtomicBool,
    ) -> io::Result<()> {
        let Some(server) = self.running_server() else { return Ok(()) };
        let has_groups = server.groups().has_groups();
        drop(server);
        let Ok(stream) = self.peers.connect(name, address, has_groups) else { return Ok(()) };
        let socket = Socket::new(stream)?;
        let Some(server) = self.running_server() else { return Ok(()) };
        let outbound = match lane {
            None => Outbound::new(&server, name, self.max_lanes, socket.alarm.wake(), steady_ms()),
            Some(lane) => Outbound::lane(&server, lane, socket.alarm.wake(), steady_ms()),
        };
        drop(server);
        let open_lanes = |outbound: &mut Outbound| {
            while let Some(lane) = outbound.next_lane() {
                let name = name.to_owned();
                let address = address.to_owned();
                self.dial_lane(lane, move |shared, lane| {
                    let ended = shared.connect(&name, &address, Some(lane), &AtomicBool::new(true));
                    report(ended, "to", &name);
                });
            }
        };
        self.run(socket, outbound, open_lanes, is_wanted)
    }

    /// Like [`Shared::connect`], for the link from this node to itself.
    fn connect_own(
        self: &Arc<Shared>,
        lane: Option<(&WantedLane, Arc<Trunk>)>,
        is_wanted: &AtomicBool,
    ) {
        let Some(server) = self.running_server() else { return };
        let link = OwnLink::open(&server, lane, self.max_lanes, self.spawner());
        let name = server.node_name().to_owned();
        drop(server);
        self.while_serving(&name, || {
            let ended = self.pump_own(&link, is_wanted);
            link.close();
            self.peers.after_commands();
            ended
        });
    }

    /// Starts a thread that opens a lane, and tries again for as long as its link lasts.
    fn dial_lane(
        self: &Arc<Shared>,
        lane: WantedLane,
        connect: impl Fn(&Arc<Shared>, &WantedLane) + Send + 'static,
    ) {
        let shared = Arc::clone(self);
        let keep = move || {
            for beat in (1_u32..).take_while(|_| !lane.is_obsolete()) {
                if beat.is_power_of_two() || beat.is_multiple_of(MAX_RETRY_HEARTBEATS) {
                    connect(&shared, &lane);
                }
                std::thread::sleep(HEARTBEAT);
            }
        };
        if let Err(error) = Builder::new().name("ferric-forward".into()).spawn(keep) {
            log::warn!("forwarding on fewer connections, because a thread cannot start: {error}");
        }
    }

    fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.changed.notify_all();
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Tracks the leader, and keeps a link to every peer, since any of them may become the next
    /// leader.
    fn supervise(self: &Arc<Shared>) {
        let mut dialers = HashMap::new();
        while let Some(server) = self.running_server() {
            server.review_leader(steady_ms());
            self.peers.after_commands();
            let peers = self.wanted_peers(&server);
            drop(server);
            dialers.retain(|peer, Dialer(thread, _)| peers.contains(peer) && !thread.is_finished());
            for peer in peers {
                if !dialers.contains_key(&peer) {
                    dialers.extend(self.dial(peer.clone()).map(|dialer| (peer, dialer)));
                }
            }
            let mut state = self.state.lock();
            if !state.wants_review {
                self.changed.wait_for(&mut state, HEARTBEAT);
            }
            state.wants_review = false;
        }
    }

    fn dial(self: &Arc<Shared>, (name, address): (String, String)) -> Option<Dialer> {
        let is_wanted = Arc::new(AtomicBool::new(true));
        let (shared, flag) = (Arc::clone(self), Arc::clone(&is_wanted));
        let is_own = self.server.get()?.node_name() == name;
        let keep = move || {
            while flag.load(Ordering::Relaxed) {
                let began = Instant::now();
                if is_own {
                    shared.connect_own(None, &flag);
                } else {
                    report(shared.connect(&name, &address, None, &flag), "to", &name);
                }
                std::thread::sleep(HEARTBEAT.saturating_sub(began.elapsed()));
            }
        };
        // Without a thread, the next review tries again.
        let thread = Builder::new().name("ferric-forward".into()).spawn(keep).ok()?;
        Some(Dialer(thread, is_wanted))
    }

    /// Runs one end of a lane until it breaks or is no longer wanted.
    fn run<E: Endpoint>(
        &self,
        mut socket: Socket,
        mut endpoint: E,
        after_turn: impl FnMut(&mut E),
        is_wanted: &AtomicBool,
    ) -> io::Result<()> {
        let ended = self.pump(&mut socket, &mut endpoint, after_turn, is_wanted);
        drop(endpoint);
        self.peers.after_commands();
        ended
    }

    fn pump<E: Endpoint>(
        &self,
        socket: &mut Socket,
        endpoint: &mut E,
        mut after_turn: impl FnMut(&mut E),
        is_wanted: &AtomicBool,
    ) -> io::Result<()> {
        let mut shutdown = Shutdown::default();
        let was_stuck = watchdog::is_stuck();
        watchdog::watch_thread();
        loop {
            watchdog::progress();
            // The peer would wait for its running commands for as long as the link lasts. Now it
            // asks the next leader for their outcome.
            if watchdog::is_stuck() && !was_stuck && self.server.get().is_none_or(|it| !it.leads())
            {
                return Err(io::Error::other("this node is stuck"));
            }
            socket.alarm.is_due.store(false, Ordering::SeqCst);
            // Receive first, so that a pause of this process is not mistaken for the peer's
            // silence.
            socket.receive(endpoint)?;
            let timeout = Duration::from_millis(endpoint.poll(steady_ms()).map_err(explain)?);
            let is_sent = socket.send(endpoint)?;
            after_turn(endpoint);
            self.peers.after_commands();
            if self.should_end(is_wanted) && shutdown.is_over(endpoint.wind_down() && is_sent) {
                return Ok(());
            }
            socket.wait(shutdown.limit(timeout))?;
        }
    }

    fn pump_own(self: &Arc<Shared>, link: &OwnLink, is_wanted: &AtomicBool) -> io::Result<()> {
        let mut shutdown = Shutdown::default();
        watchdog::watch_thread();
        loop {
            watchdog::progress();
            let timeout = link.poll().map_err(explain)?;
            while let Some((lane, trunk)) = link.next_lane() {
                self.dial_lane(lane, move |shared, lane| {
                    shared.connect_own(Some((lane, Arc::clone(&trunk))), &AtomicBool::new(true));
                });
            }
            self.peers.after_commands();
            if self.should_end(is_wanted) && shutdown.is_over(link.wind_down()) {
                return Ok(());
            }
            link.wait(shutdown.limit(timeout));
        }
    }

    fn should_end(&self, is_wanted: &AtomicBool) -> bool {
        self.is_stopping() || !is_wanted.load(Ordering::Relaxed)
    }
}

/// Keeps a link that should end for the times of [`LINGER`].
#[derive(Default)]
struct Shutdown {
    since: Option<Instant>,
}

impl Shutdown {
    /// The first call starts the shutdown. `is_idle` says that closing loses no reply.
    fn is_over(&mut self, is_idle: bool) -> bool {
        let waited = self.since.get_or_insert_with(Instant::now).elapsed();
        is_idle && waited >= LINGER.0 || waited >= LINGER.1
    }

    /// Shortens a wait once the shutdown has started.
    fn limit(&self, timeout: Duration) -> Duration {
        self.since.map_or(timeout, |_| timeout.min(LINGER.0 / 5))
    }
}

/// Lets other threads wake a link's thread to poll its endpoint.
struct Alarm {
    is_due: AtomicBool,
    is_asleep: AtomicBool,
    waker: Waker,
}

impl Alarm {
    fn wake(self: &Arc<Alarm>) -> Wake {
        let alarm = Arc::clone(self);
        Arc::new(move || {
            // The thread sets `is_asleep` before it checks this flag, so at least one side sees the
            // other.
            alarm.is_due.store(true, Ordering::SeqCst);
            if alarm.is_asleep.swap(false, Ordering::SeqCst) {
                // This fails only if the pipe is full, and then a wake-up is already pending.
                let _ = alarm.waker.wake();
            }
        })
    }
}

struct Socket {
    stream: Box<dyn PeerStream>,
    poll: Poll,
    events: Events,
    alarm: Arc<Alarm>,
    /// Events are edge-triggered, so this is remembered.
    is_readable: bool,
    input: Vec<u8>,
    output: Vec<u8>,
    /// Bytes of `output` that have been written.
    written: usize,
}

impl Socket {
    fn new(stream: Box<dyn PeerStream>) -> io::Result<Socket> {
        let poll = Poll::new()?;
        let interests = Interest::READABLE | Interest::WRITABLE;
        poll.registry().register(&mut SourceFd(&stream.as_raw_fd()), SOCKET, interests)?;
        let waker = Waker::new(poll.registry(), WAKER)?;
        Ok(Socket {
            stream,
            poll,
            events: Events::with_capacity(4),
            alarm: Arc::new(Alarm { is_due: false.into(), is_asleep: false.into(), waker }),
            is_readable: true,
            input: vec![0; READ_SIZE],
            output: Vec::new(),
            written: 0,
        })
    }

    /// Reads until it is known what the connection is. Also returns the length of that `input`.
    fn await_greeting(&mut self) -> io::Result<(Greeting, usize)> {
        let deadline = Instant::now() + MIN_TIMEOUT;
        let mut len = 0;
        loop {
            match unless_blocked(|| self.stream.read(&mut self.input[len..]))? {
                Some(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Some(read) => len += read,
                None if Instant::now() >= deadline => return Err(explain(LinkError::Silent)),
                None => {
                    self.is_readable = false;
                    self.wait(HEARTBEAT)?;
                }
            }
            if let Some(greeting) = Greeting::of(&self.input[..len]).map_err(explain)? {
                self.is_readable = true;
                return Ok((greeting, len));
            }
        }
    }

    fn receive(&mut self, endpoint: &mut impl Endpoint) -> io::Result<()> {
        for _ in 0..MAX_READS {
            if !self.is_readable {
                break;
            }
            match unless_blocked(|| self.stream.read(&mut self.input))? {
                None => self.is_readable = false,
                Some(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Some(len) => endpoint.receive(&self.input[..len], steady_ms()).map_err(explain)?,
            }
        }
        Ok(())
    }

    /// Returns false if the socket is full.
    fn send(&mut self, endpoint: &mut impl Endpoint) -> io::Result<bool> {
        if self.written == self.output.len() {
            endpoint.take_output(&mut self.output);
            self.written = 0;
        } else {
            // More output may have accumulated behind the unsent bytes.
            self.alarm.is_due.store(true, Ordering::SeqCst);
        }
        while self.written < self.output.len() {
            match unless_blocked(|| self.stream.write(&self.output[self.written..]))? {
                Some(0) => return Err(ErrorKind::WriteZero.into()),
                Some(len) => self.written += len,
                None => return Ok(false),
            }
        }
        Ok(unless_blocked(|| self.stream.flush())?.is_some())
    }

    fn wait(&mut self, timeout: Duration) -> io::Result<()> {
        self.alarm.is_asleep.store(true, Ordering::SeqCst);
        // While the socket is full, its next event comes soon, or the peer is not reading anyway.
        let is_due = self.alarm.is_due.load(Ordering::SeqCst) && self.written == self.output.len();
        let timeout = if is_due || self.is_readable { Duration::ZERO } else { timeout };
        let polled = self.poll.poll(&mut self.events, Some(timeout));
        self.alarm.is_asleep.store(false, Ordering::SeqCst);
        let mut events = self.events.iter().filter(|event| event.token() == SOCKET);
        self.is_readable |=
            events.any(|it| it.is_readable() || it.is_read_closed() || it.is_error());
        match polled {
            // A signal may have stopped the process for long.
            Err(error) if error.kind() == ErrorKind::Interrupted => self.is_readable = true,
            polled => polled?,
        }
        Ok(())
    }
}

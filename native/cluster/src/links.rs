//! Outgoing connections: two for each peer, so that votes and heartbeats do not wait behind frames.

use std::collections::{HashSet, VecDeque};
use std::io::{Error, ErrorKind, Result, Write};
use std::net::TcpStream;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ferric_consensus::{FrameId, History, Message, wire};
use ferric_engine::replica::FrameInfo;
use ferric_runtime::sync::Mutex;
use ferric_runtime::watchdog;

use crate::event::Event;
use crate::handshake::{Handshake, refused};
use crate::hello::{Hello, Purpose};
use crate::machine::Peer;
use crate::platform;
use crate::shared::{Dialed, Shared};
use crate::stream::Stream;

/// Queue capacity of one connection. Further messages are dropped; Raft resends those it needs.
const QUEUE_CAPACITY: usize = 512;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection is closed when sent data stays unacknowledged for this long. TCP would otherwise
/// back off exponentially, and after an outage stay silent for about as long as the outage lasted.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between checks of an idle connection.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// After this idle time, the sender checks whether the peer has closed the connection.
const IDLE_THRESHOLD: Duration = Duration::from_millis(5);
/// Interval between connection attempts, and between hello messages while there is no cluster.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The outgoing connections to one peer.
pub(crate) struct Link {
    pub peer: Peer,
    control: SyncSender<Queued>,
    frames: SyncSender<Queued>,
    unsent: Arc<Unsent>,
}

/// The first and the last frame of each append that is queued or being sent.
type Unsent = Mutex<HashSet<(FrameId, FrameId)>>;

/// An entry in [`Unsent`], which is removed when this is dropped.
struct UnsentGuard(Arc<Unsent>, (FrameId, FrameId));

impl UnsentGuard {
    /// `None` if the same frames are still waiting.
    fn new(unsent: &Arc<Unsent>, ends: (FrameId, FrameId)) -> Option<UnsentGuard> {
        let is_new = unsent.lock().insert(ends);
        is_new.then(|| UnsentGuard(Arc::clone(unsent), ends))
    }
}

impl Drop for UnsentGuard {
    fn drop(&mut self) {
        self.0.lock().remove(&self.1);
    }
}

struct Queued {
    message: Message,
    _listed: Option<UnsentGuard>,
}

/// An open connection for Raft's messages.
struct Connection {
    stream: Stream,
    /// Release 0.2.0 does not.
    takes_histories: bool,
    /// The history that was last sent on it.
    history: Option<History>,
}

impl Link {
    /// Starts the threads that maintain the connections. They exit when the link or the node is
    /// dropped.
    pub(crate) fn start(peer: Peer, shared: &Arc<Shared>) -> Result<Link> {
        let start = |purpose: Purpose| {
            let (sender, queue) = sync_channel(QUEUE_CAPACITY);
            let (shared, peer) = (Arc::downgrade(shared), peer.clone());
            let thread = std::thread::Builder::new().name("ferric-link".into());
            thread.spawn(move || maintain(&shared, &peer, purpose, &queue))?;
            Ok::<_, Error>(sender)
        };
        let (control, frames) = (start(Purpose::Control)?, start(Purpose::Frames)?);
        Ok(Link { peer, control, frames, unsent: Arc::default() })
    }

    pub(crate) fn send(&self, message: Message) {
        // An empty append that overtook frames would be rejected, and those would be sent again.
        let queue = if message.is_append() { &self.frames } else { &self.control };
        let ends = message.frames().next().zip(message.frames().last());
        let listed = ends.map(|(first, last)| UnsentGuard::new(&self.unsent, (first.id, last.id)));
        // While Raft probes a follower, it repeats an append with every heartbeat.
        if !matches!(listed, Some(None)) {
            // Dropping is safe: Raft tolerates lost messages.
            let _ = queue.try_send(Queued { message, _listed: listed.flatten() });
        }
    }
}

/// Lists a peer as connected until this is dropped.
struct ConnectedGuard<'a>(&'a Weak<Shared>, &'a str);

impl<'a> ConnectedGuard<'a> {
    fn note(shared: &'a Weak<Shared>, name: &'a str) -> ConnectedGuard<'a> {
        if let Some(shared) = shared.upgrade() {
            shared.connected.lock().push(name.to_owned());
        }
        ConnectedGuard(shared, name)
    }
}

impl Drop for ConnectedGuard<'_> {
    fn drop(&mut self) {
        let Some(shared) = self.0.upgrade() else { return };
        let mut connected = shared.connected.lock();
        if let Some(at) = connected.iter().position(|name| name == self.1) {
            connected.swap_remove(at);
        }
    }
}

/// Sends queued messages, and reconnects whenever the connection ends.
fn maintain(shared: &Weak<Shared>, peer: &Peer, purpose: Purpose, queue: &Receiver<Queued>) {
    watchdog::watch_thread();
    // A message that found the connection closed. It is kept because Raft does not resend votes.
    let mut unsent = None;
    loop {
        let Some(node) = Shared::if_running(shared) else { return };
        let connected = open(&node, peer, purpose);
        let is_blank = node.own.read().cluster == 0;
        // Before bootstrap, the node already logs which peers it is waiting for.
        if let Err(error) = &connected
            && purpose == Purpose::Control
            && (!is_blank || error.kind() == ErrorKind::PermissionDenied)
            // With a roster, the state machine distinguishes a joining peer from a lost one.
            && (error.kind() != ErrorKind::NotConnected || node.own.read().ids.is_empty())
        {
            let Peer { name, address } = peer;
            node.warnings.warn(&format!("cannot connect to peer {name} at {address}: {error}"));
        }
        drop(node);
        if let Ok(mut connection) = connected
            && !is_blank
        {
            // Appends and heartbeats from before this connection must not arrive: a peer that has
            // lost its store takes the end of the leader's log from them.
            let is_recent = unsent.is_some();
            let earlier = unsent.take().into_iter().chain(queue.try_iter().take(QUEUE_CAPACITY));
            let kept = earlier.filter(|it: &Queued| is_recent && !it.message.is_from_leader());
            let _noted =
                (purpose == Purpose::Control).then(|| ConnectedGuard::note(shared, &peer.name));
            unsent = serve(shared, &mut connection, kept.collect(), queue);
            if unsent.is_some() {
                continue;
            }
        }
        unsent = None;
        // Messages queued meanwhile are stale. They are dropped here and after the next handshake.
        let ends = Instant::now() + RETRY_INTERVAL;
        while let Some(left) = ends.checked_duration_since(Instant::now()) {
            if matches!(queue.recv_timeout(left), Err(RecvTimeoutError::Disconnected)) {
                return;
            }
        }
    }
}

/// Sends messages until the connection ends or the node stops. Returns an unsent message, if any.
fn serve(
    shared: &Weak<Shared>,
    connection: &mut Connection,
    mut first: VecDeque<Queued>,
    queue: &Receiver<Queued>,
) -> Option<Queued> {
    let (mut out, mut sent) = (Vec::new(), Instant::now());
    loop {
        let message = match first.pop_front() {
            Some(message) => Ok(message),
            None => queue.recv_timeout(POLL_INTERVAL),
        };
        // A write to a connection that the peer has closed is lost without an error. A connection
        // in steady use is not checked.
        if sent.elapsed() > IDLE_THRESHOLD && connection.stream.has_ended() {
            return message.ok();
        }
        match message {
            Ok(queued) => match send(shared, connection, &queued.message, &mut out) {
                Err(error) if error.kind() != ErrorKind::NotFound => return None,
                _ => sent = Instant::now(),
            },
            Err(RecvTimeoutError::Timeout) if shared.strong_count() > 0 => {}
            Err(_) => return None,
        }
    }
}

pub(crate) fn connect(shared: &Shared, peer: &Peer, purpose: Purpose) -> Result<Stream> {
    open(shared, peer, purpose).map(|connection| connection.stream)
}

fn open(shared: &Shared, peer: &Peer, purpose: Purpose) -> Result<Connection> {
    dial(shared, peer, purpose).inspect_err(|_| {
        shared.dialed.lock().remove(&peer.name);
    })
}

fn connect_socket(shared: &Shared, peer: &Peer) -> Result<TcpStream> {
    // Resolved on every attempt, because a node that has moved has a new address.
    let addresses = shared.resolver.resolve(&peer.address)?;
    let mut outcome = Err(Error::from(ErrorKind::NotFound));
    for address in addresses {
        outcome = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT);
        if outcome.is_ok() {
            break;
        }
    }
    let socket = outcome?;
    platform::set_unacknowledged_timeout(&socket, UNACKNOWLEDGED_TIMEOUT)?;
    Ok(socket)
}

/// Exchanges hello messages, and returns this node's and then the peer's. A peer that rejects the
/// secret is dialed again with the previous one.
fn greet(shared: &Shared, peer: &Peer, purpose: Purpose) -> Result<(Handshake, Hello, Hello)> {
    for secret in std::iter::once(&shared.secret).chain(&shared.previous_secret) {
        let socket = connect_socket(shared, peer)?;
        let own = shared.hello();
        let mut handshake = Handshake::begin(socket, secret, true, shared.plaintext())?;
        own.send(&mut handshake, purpose)?;
        match Hello::receive(&mut handshake) {
            // A node closes the connection without a reply if the cookie is wrong.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {}
            received => return Ok((handshake, own, received?.0)),
        }
    }
    Err(refused("it rejected the handshake; check that FERRICSTORE_COOKIE is the same on both"))
}

fn dial(shared: &Shared, peer: &Peer, purpose: Purpose) -> Result<Connection> {
    let (handshake, own, hello) = greet(shared, peer, purpose)?;
    let outcome = if hello.name != peer.name {
        // Addresses are reassigned, and names are cached.
        Err(refused(&format!("that address belongs to {}", hello.name)))
    } else if hello.cluster == own.cluster || purpose.admits(hello.cluster) {
        shared.check_version(&hello, purpose).map(|()| handshake.finish())
    } else if hello.cluster == 0 || own.cluster == 0 {
        Err(Error::new(ErrorKind::NotConnected, "it has not joined this cluster"))
    } else {
        Err(refused("it belongs to another cluster"))
    };
    let dialed = Dialed { address: peer.address.clone(), node: hello.node, process: hello.process };
    shared.dialed.lock().insert(peer.name.clone(), dialed);
    let takes_histories = hello.history.is_some();
    if purpose != Purpose::Group {
        shared.notify(Event::HandshakeDone(Box::new(hello)));
    }
    outcome.map(|stream| Connection { stream, takes_histories, history: None })
}

/// Sends a message and the frames that it lists, which are read from the log. `out` is a buffer.
///
/// # Errors
/// `NotFound` if compaction has removed a frame and nothing was sent; otherwise a connection error.
fn send(
    shared: &Weak<Shared>,
    connection: &mut Connection,
    message: &Message,
    out: &mut Vec<u8>,
) -> Result<()> {
    let Connection { stream, takes_histories, history } = connection;
    out.clear();
    let changed =
        message.history.as_ref().filter(|_| *takes_histories && message.history != *history);
    if let Some(changed) = changed {
        wire::push_history(out, changed);
    }
    wire::push(out, message);
    let mut has_begun = false;
    for frame in message.frames() {
        let (number, term) = (frame.id.number, frame.id.term as u32);
        let at = FrameInfo { number, term, address: frame.address, len: frame.len };
        let len = frame.len as usize;
        for from in (0..len).step_by(wire::MAX_CHUNK_BYTES) {
            let part = from..len.min(from + wire::MAX_CHUNK_BYTES);
            let read = wire::push_chunk(out, frame.id, from as u64, |out| {
                let node = shared.upgrade().ok_or(ErrorKind::NotFound)?;
                let engine = node.engine.read().clone().ok_or(ErrorKind::NotFound)?;
                engine.read_frame_part(&at, part, out)
            });
            // After a partial message the connection is unusable and must be reopened.
            read.map_err(|error| if has_begun { Error::other(error) } else { error })?;
            if out.len() >= wire::MAX_CHUNK_BYTES {
                stream.write_all(out)?;
                out.clear();
                has_begun = true;
            }
        }
    }
    if changed.is_some() {
        *history = changed.cloned();
    }
    stream.write_all(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_queued_again_only_after_they_have_been_sent() {
        let unsent = Arc::default();
        let [one, two] = [1, 2].map(|number| FrameId { number, term: 1 });
        let first = UnsentGuard::new(&unsent, (one, one)).expect("new");
        assert!(UnsentGuard::new(&unsent, (one, one)).is_none());
        assert!(UnsentGuard::new(&unsent, (one, two)).is_some());
        drop(first);
        assert!(UnsentGuard::new(&unsent, (one, one)).is_some());
    }
}

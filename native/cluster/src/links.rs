//! Connections to the other nodes: two for each, so that votes and signs of life do not wait behind frames.

use std::io::{Error, ErrorKind, Result, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ferric_consensus::{Message, wire};
use ferric_engine::replica::FrameAt;
use socket2::SockRef;

use crate::event::Event;
use crate::greeting::{Handshake, Purpose};
use crate::shared::Shared;

/// Messages that wait for one connection. Further ones are dropped: they are sent again, if they are still of use.
const WAITING: usize = 512;
const CONNECT: Duration = Duration::from_secs(1);
/// A connection on which nothing was confirmed for this long has ended. The system would try again after ever longer pauses, and say
/// nothing for as long as the network had been gone when that is back.
const LOST: Duration = Duration::from_secs(1);
/// Time between two looks at a connection on which nothing is sent.
const LOOK: Duration = Duration::from_millis(100);
/// After so long without a message the other side may have ended the connection.
const QUIET: Duration = Duration::from_millis(5);
/// Time between two tries to connect, and between two greetings while there is no cluster.
const AGAIN: Duration = Duration::from_millis(200);

/// The way to one other node.
pub(crate) struct Link {
    pub name: String,
    pub address: String,
    control: SyncSender<Message>,
    frames: SyncSender<Message>,
}

impl Link {
    /// Starts the threads that keep the connections; they end when the link and the node are gone.
    pub(crate) fn start(name: &str, address: &str, shared: &Arc<Shared>) -> Result<Link> {
        let start = |purpose: Purpose| {
            let (sender, queue) = sync_channel(WAITING);
            let (shared, address) = (Arc::downgrade(shared), address.to_owned());
            let thread = std::thread::Builder::new().name("ferric-link".into());
            thread.spawn(move || keep(&shared, &address, purpose, &queue))?;
            Ok::<_, Error>(sender)
        };
        let (control, frames) = (start(Purpose::Control)?, start(Purpose::Frames)?);
        Ok(Link { name: name.to_owned(), address: address.to_owned(), control, frames })
    }

    pub(crate) fn send(&self, message: Message) {
        let has_frames = message.frames().len() > 0;
        let queue = if has_frames { &self.frames } else { &self.control };
        // A network may lose messages as well.
        let _ = queue.try_send(message);
    }
}

/// Connects, again and again, and sends what there is.
fn keep(shared: &Weak<Shared>, address: &str, purpose: Purpose, queue: &Receiver<Message>) {
    // What could not be sent since the connection had ended: a vote is not sent again.
    let mut unsent = None;
    loop {
        let Some(node) = shared.upgrade() else { return };
        let connected = connect(&node, address, purpose);
        let is_blank = node.own.read().cluster == 0;
        drop(node);
        if let Ok(mut stream) = connected
            && !is_blank
        {
            while unsent.is_none() && queue.try_recv().is_ok() {
                // For a connection that has long been gone.
            }
            unsent = serve(shared, &mut stream, unsent.take(), queue);
            if unsent.is_some() {
                continue;
            }
        }
        unsent = None;
        std::thread::sleep(AGAIN);
    }
}

/// Sends messages until the connection ends, or the node. Returns one that was not sent.
fn serve(
    shared: &Weak<Shared>,
    stream: &mut TcpStream,
    mut first: Option<Message>,
    queue: &Receiver<Message>,
) -> Option<Message> {
    let (mut out, mut sent) = (Vec::new(), Instant::now());
    loop {
        let message = match first.take() {
            Some(message) => Ok(message),
            None => queue.recv_timeout(LOOK),
        };
        // What is written to a connection that the other side has ended is lost without an error. One in steady use is not asked.
        if sent.elapsed() > QUIET && has_ended(stream) {
            return message.ok();
        }
        match message {
            Ok(message) => match send(shared, stream, &message, &mut out) {
                Err(error) if error.kind() != ErrorKind::NotFound => return None,
                _ => sent = Instant::now(),
            },
            Err(RecvTimeoutError::Timeout) if shared.strong_count() > 0 => {}
            Err(_) => return None,
        }
    }
}

/// The other side says nothing, but for the end.
fn has_ended(stream: &TcpStream) -> bool {
    let peeked = stream.set_nonblocking(true).and_then(|()| stream.peek(&mut [0]));
    let is_open = peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    !is_open || stream.set_nonblocking(false).is_err()
}

pub(crate) fn connect(shared: &Shared, address: &str, purpose: Purpose) -> Result<TcpStream> {
    // Each time anew: a node that was moved has another address.
    let addresses = address.to_socket_addrs()?;
    let mut outcome = Err(Error::from(ErrorKind::NotFound));
    for address in addresses {
        outcome = TcpStream::connect_timeout(&address, CONNECT);
        if outcome.is_ok() {
            break;
        }
    }
    let mut stream = outcome?;
    SockRef::from(&stream).set_tcp_user_timeout(Some(LOST))?;
    let own = shared.own.read().clone();
    let mut handshake = Handshake::begin(&mut stream, &shared.secret, true)?;
    handshake.say(&own, purpose, true)?;
    let (greeting, _) = handshake.hear(true)?;
    let is_member = greeting.cluster == own.cluster;
    shared.tell(Event::Met(greeting));
    // It listens to members only.
    if is_member { Ok(stream) } else { Err(ErrorKind::PermissionDenied.into()) }
}

/// Sends a message and the frames that it lists, as the log has them now. `out` is a buffer.
///
/// # Errors
/// `NotFound` if merging has taken a frame away, and nothing was sent; else that of the connection.
fn send(
    shared: &Weak<Shared>,
    stream: &mut TcpStream,
    message: &Message,
    out: &mut Vec<u8>,
) -> Result<()> {
    out.clear();
    wire::push(out, message);
    let mut has_begun = false;
    for frame in message.frames() {
        let (number, incarnation) = (frame.id.number, frame.id.term as u32);
        let at = FrameAt { number, incarnation, address: frame.address, len: frame.len };
        let len = frame.len as usize;
        for from in (0..len).step_by(wire::PIECE) {
            let part = from..len.min(from + wire::PIECE);
            let read = wire::push_piece(out, frame.id, from as u64, |out| {
                let node = shared.upgrade().ok_or(ErrorKind::NotFound)?;
                let engine = node.engine.read().clone().ok_or(ErrorKind::NotFound)?;
                engine.read_frame_part(&at, part, out)
            });
            // Half a message is none: the connection has to begin anew.
            read.map_err(|error| if has_begun { Error::other(error) } else { error })?;
            if out.len() >= wire::PIECE {
                stream.write_all(out)?;
                out.clear();
                has_begun = true;
            }
        }
    }
    stream.write_all(out)
}

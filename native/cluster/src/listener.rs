//! Accepts connections from peers, and passes their messages to the node's thread.

use std::io::{BufReader, Error, ErrorKind, Read, Result};
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ferric_consensus::wire::{self, ExpectedChunks, Packet};
use ferric_runtime::watchdog;
use nix::poll::{PollFd, PollFlags, poll};
use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};

use crate::backlog::Backlog;
use crate::channel::Channel;
use crate::event::{Event, Received};
use crate::handshake::{Handshake, refused};
use crate::hello::{Hello, Purpose};
use crate::machine::Peer;
use crate::shared::Shared;
use crate::stream::Stream;
use crate::{links, request, snapshot_transfer};

/// Interval between checks whether the node has stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The longest wait for a connection. Short, because a node that restarts needs its port again.
const ACCEPT_TIMEOUT_MS: u8 = 20;
/// Limit on concurrent connections: three for each node, plus those that are being replaced, and
/// the further ones that the host accepts for forwarding.
const MAX_CONNECTIONS: usize = 256 + 128;
/// Without keepalive, a socket that only reads never learns that its peer gave up in a partition.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(5))
    .with_interval(Duration::from_secs(1))
    .with_retries(5);

/// Numbers the incoming connections.
static CONNECTIONS: AtomicU64 = AtomicU64::new(0);

/// Opens a listening socket. It is non-blocking, so that its thread can end with the node.
pub(crate) fn bind(address: &str, only_v6: bool) -> Result<TcpListener> {
    let address = address.to_socket_addrs()?.next().ok_or(ErrorKind::AddrNotAvailable)?;
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if only_v6 && address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(MAX_CONNECTIONS as i32)?;
    Ok(socket.into())
}

/// Returns as soon as a peer connects, since each batch of a move has a connection of its own.
fn accept(listener: &TcpListener) -> Option<(TcpStream, SocketAddr)> {
    let ready = poll(&mut [PollFd::new(listener.as_fd(), PollFlags::POLLIN)], ACCEPT_TIMEOUT_MS);
    if ready == Ok(0) {
        return None;
    }
    // Without a free descriptor, the socket stays ready.
    let pause = Duration::from_millis(ACCEPT_TIMEOUT_MS.into());
    listener.accept().inspect_err(|_| std::thread::sleep(pause)).ok()
}

/// Accepts connections until the node stops.
pub(crate) fn listen(listener: &TcpListener, shared: &Weak<Shared>) {
    let count = Arc::new(());
    while Shared::if_running(shared).is_some() {
        let Some((stream, from)) = accept(listener) else { continue };
        if Arc::strong_count(&count) > MAX_CONNECTIONS {
            continue;
        }
        let (shared, counted) = (shared.clone(), Arc::clone(&count));
        let thread = std::thread::Builder::new().name("ferric-peer".into());
        let served = thread.spawn(move || {
            let _counted = counted;
            // The peer reconnects, and logs an error if it cannot.
            if let Err(error) = serve(stream, &shared)
                && matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::Other)
                && let Some(node) = shared.upgrade()
            {
                let from = from.ip();
                node.warnings.warn(&format!("closed a peer connection from {from}: {error}"));
            }
        });
        if served.is_err() {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

fn serve(socket: TcpStream, shared: &Weak<Shared>) -> Result<()> {
    watchdog::watch_thread();
    socket.set_nonblocking(false)?;
    SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE)?;
    let node = Shared::if_running(shared).ok_or(ErrorKind::NotConnected)?;
    let own = node.hello();
    let mut handshake = Handshake::begin(socket, &node.secret, false, node.plaintext())?;
    if let Some(previous) = &node.previous_secret {
        handshake.also_accept(previous)?;
    }
    let (hello, purpose) = Hello::receive(&mut handshake)?;
    own.send(&mut handshake, Purpose::Control)?;
    let mut stream = handshake.finish();
    // A request displaces no connection, and the check itself is made with one.
    if purpose != Purpose::Request {
        refuse_copy(&node, &hello)?;
    }
    let is_member = own.cluster != 0 && hello.cluster == own.cluster;
    let is_admitted = is_member || purpose.admits(own.cluster);
    let (name, key) = (hello.name.clone(), (hello.node, purpose));
    let supported = node.check_version(&hello, purpose);
    // The state machine knows one node per name, so this one would cut the member off. A node that
    // has lost its data is accepted once the connection to its predecessor has ended, which the
    // leader's heartbeats reveal.
    if purpose == Purpose::Group {
        // The state machine has nothing to learn from another group.
    } else if purpose == Purpose::Request && node.other_process(&hello).is_some() {
        // It may be a copy. A node that has restarted also says hello on its other connections.
    } else if !is_member && node.connected.lock().contains(&name) {
        node.warnings.warn(&format!(
            "ignored a node that is named {name} but is no member, because the connection to that \
             member is still open; if it is a copy, stop it"
        ));
    } else {
        node.notify(Event::HandshakeDone(Box::new(hello)));
    }
    if !is_admitted {
        return Ok(());
    }
    supported?;
    if purpose == Purpose::Request {
        return request::serve(&mut stream, &node);
    }
    if matches!(purpose, Purpose::Forward | Purpose::Group) {
        let host = Arc::clone(&node.host);
        drop(node);
        host.serve(&name, Channel::new(stream)?);
        return Ok(());
    }
    if matches!(purpose, Purpose::Copy | Purpose::Snapshot) {
        snapshot_transfer::receive(&node, &mut stream, purpose, &name);
        return Ok(());
    }
    let number = CONNECTIONS.fetch_add(1, Ordering::Relaxed);
    node.incoming.lock().insert(key, number);
    let is_wanted = || {
        Shared::if_running(shared)
            .is_some_and(|node| node.incoming.lock().get(&key) == Some(&number))
    };
    let backlog = Arc::clone(&node.backlog);
    drop(node);
    let outcome = receive(stream, purpose, own.cluster, (shared, &backlog), &is_wanted);
    if let Some(node) = shared.upgrade().filter(|_| is_wanted()) {
        node.notify(Event::Disconnected(key.0));
    }
    outcome
}

/// Refuses a second process with a running node's identity, whose connections it would displace.
fn refuse_copy(node: &Shared, hello: &Hello) -> Result<()> {
    let Some(address) = node.other_process(hello) else { return Ok(()) };
    let peer = Peer { name: hello.name.clone(), address };
    // The node may have restarted. Only a new handshake tells: an idle connection stays open when
    // its peer loses power.
    if links::connect(node, &peer, Purpose::Request).is_ok() && node.other_process(hello).is_some()
    {
        let Peer { name, address } = peer;
        return Err(refused(&format!(
            "it is a copy of {name}, which is running at {address}; stop the copy"
        )));
    }
    Ok(())
}

/// Passes on a member's Raft messages for as long as its connection `is_wanted`.
fn receive(
    stream: Stream,
    purpose: Purpose,
    cluster: u128,
    (shared, backlog): (&Weak<Shared>, &Arc<Backlog>),
    is_wanted: &dyn Fn() -> bool,
) -> Result<()> {
    // The timeout lets an idle connection check `is_wanted` periodically.
    stream.set_timeout(POLL_INTERVAL)?;
    let size = if purpose == Purpose::Frames { wire::MAX_CHUNK_BYTES } else { 4 << 10 };
    let mut source = RetryingReader { stream: BufReader::with_capacity(size, stream), is_wanted };
    let (mut buffer, mut history) = (Vec::new(), None);
    while is_wanted() {
        while purpose == Purpose::Frames && !backlog.wait_for_space(POLL_INTERVAL) {
            if !is_wanted() {
                return Ok(());
            }
        }
        let packet = read_packet(&mut source, &mut buffer)?;
        let mut message = match wire::decode(packet).map_err(Error::other)? {
            Packet::Message(message) => message,
            Packet::History(changed) => {
                history = Some(changed);
                continue;
            }
            Packet::Chunk(_) => {
                return Err(Error::other("received a frame fragment without its message"));
            }
        };
        message.history.clone_from(&history);
        let (mut awaited, mut frames) = (ExpectedChunks::new(&message), Vec::new());
        while !awaited.is_empty() {
            let packet = read_packet(&mut source, &mut buffer)?;
            let Packet::Chunk(chunk) = wire::decode(packet).map_err(Error::other)? else {
                return Err(Error::other("received a message while expecting a frame fragment"));
            };
            awaited.place(&chunk).map_err(Error::other)?;
            frames.extend_from_slice(chunk.bytes);
        }
        let node = Shared::if_running(shared).ok_or(ErrorKind::NotConnected)?;
        let charge = backlog.charge(frames.len());
        let received = Received { cluster, message: *message, frames, charge };
        node.notify(Event::Message(Box::new(received)));
    }
    Ok(())
}

/// Reads the next packet into a buffer that only grows.
fn read_packet<'b>(source: &mut RetryingReader<'_>, buffer: &'b mut Vec<u8>) -> Result<&'b [u8]> {
    let mut header = [0; wire::HEADER];
    source.read_exact(&mut header)?;
    let len = wire::body_len(&header).map_err(Error::other)?;
    if buffer.len() < wire::HEADER + len {
        buffer.resize(wire::HEADER + len, 0);
    }
    let packet = &mut buffer[..wire::HEADER + len];
    packet[..wire::HEADER].copy_from_slice(&header);
    source.read_exact(&mut packet[wire::HEADER..])?;
    Ok(packet)
}

/// Retries reads that time out, until the node stops or a newer connection replaces this one.
struct RetryingReader<'s> {
    stream: BufReader<Stream>,
    is_wanted: &'s dyn Fn() -> bool,
}

impl Read for RetryingReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        loop {
            match self.stream.read(buffer) {
                Err(error)
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
                        && (self.is_wanted)() => {}
                outcome => return outcome,
            }
        }
    }
}

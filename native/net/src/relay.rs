//! Relays the clients of a follower to the leader while the cluster is not finalized. After that,
//! commands are forwarded instead; see `links.rs`.
//!
//! One thread moves the bytes of all clients. It does not parse them: sessions, flow control and
//! limits are the leader's. TLS is terminated here.

mod pair;

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread::Builder;
use std::time::{Duration, Instant};

use mio::{Events, Poll, Token, Waker};
use slab::Slab;

use ferric_runtime::watchdog;

use crate::stream::{ReadBuffers, Stream};
use crate::throttle::Throttle;
use pair::{Pair, Step};

/// The leader's answer to the line that introduces a client.
pub(crate) const INTRODUCED: &[u8] = b"+OK\r\n";
const UNREACHABLE: &str = "-CLUSTERDOWN The leader cannot be reached\r\n";

const WAKER: Token = Token(usize::MAX);
const EVENTS: usize = 1024;
/// How often the thread checks which node is the leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// After this long without a known leader, this node may be partitioned, and its clients should try
/// another one.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the leader's resolved addresses are cached.
const LOOKUP_TTL: Duration = Duration::from_secs(30);

/// Returns the leader's `host:port`, if it is known.
pub(crate) type Leader = Box<dyn Fn() -> Option<String> + Send>;

/// A client to be forwarded.
pub(crate) struct Forwarded {
    pub stream: Stream,
    /// `host:port` of the leader.
    pub leader: String,
    /// The line that identifies the client to the leader.
    pub introduction: Option<Vec<u8>>,
}

enum Message {
    Client(Forwarded),
    Resolved(String, io::Result<Vec<SocketAddr>>),
    Stop,
}

#[derive(Clone)]
struct Mailbox(Sender<Message>, Arc<Waker>);

impl Mailbox {
    fn send(&self, message: Message) {
        // If the thread has ended, the client sees its connection end.
        if self.0.send(message).is_ok() {
            let _ = self.1.wake();
        }
    }
}

/// The thread that relays. It ends when this is dropped.
pub(crate) struct Relay(Mailbox);

impl Relay {
    /// Starts the thread. It closes connections to a node that is no longer the leader, because
    /// that node may be frozen and never close them itself.
    pub(crate) fn start(leader: Leader) -> io::Result<Relay> {
        let poll = Poll::new()?;
        let (sender, messages) = channel();
        let mailbox = Mailbox(sender, Arc::new(Waker::new(poll.registry(), WAKER)?));
        let thread = RelayThread {
            poll,
            leader,
            mailbox: mailbox.clone(),
            pairs: Slab::new(),
            ready: Vec::new(),
            resolved: None,
            unresolved: Vec::new(),
            leaderless_since: None,
            buffers: ReadBuffers::default(),
            failures: Throttle::default(),
        };
        Builder::new().name("ferric-relay".into()).spawn(move || thread.run(&messages))?;
        Ok(Relay(mailbox))
    }

    pub(crate) fn push(&self, client: Forwarded) {
        self.0.send(Message::Client(client));
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.0.send(Message::Stop);
    }
}

struct RelayThread {
    poll: Poll,
    leader: Leader,
    mailbox: Mailbox,
    pairs: Slab<Pair>,
    /// Pairs that may have bytes to move.
    ready: Vec<usize>,
    /// The name that was looked up last, its addresses, and when.
    resolved: Option<(String, Vec<SocketAddr>, Instant)>,
    /// Clients that wait for a lookup. One is in progress for each of their leaders.
    unresolved: Vec<Forwarded>,
    leaderless_since: Option<Instant>,
    buffers: ReadBuffers,
    failures: Throttle,
}

impl RelayThread {
    fn run(mut self, messages: &Receiver<Message>) {
        let mut events = Events::with_capacity(EVENTS);
        let mut checked = Instant::now();
        watchdog::watch_thread();
        loop {
            watchdog::progress();
            let timeout = match self.ready.is_empty() {
                true => (!self.pairs.is_empty()).then_some(CHECK_INTERVAL),
                false => Some(Duration::ZERO),
            };
            if let Err(error) = self.poll.poll(&mut events, timeout) {
                assert!(error.kind() == ErrorKind::Interrupted, "polling failed: {error}");
            }
            for event in events.iter().filter(|event| event.token() != WAKER) {
                let slot = Pair::slot_of(event.token());
                if let Some(pair) = self.pairs.get_mut(slot) {
                    pair.note(event);
                    self.ready.push(slot);
                }
            }
            loop {
                match messages.try_recv() {
                    Ok(Message::Client(client)) => self.resolve(client),
                    Ok(Message::Resolved(name, result)) => self.finish_lookup(name, result),
                    Err(TryRecvError::Empty) => break,
                    Ok(Message::Stop) | Err(TryRecvError::Disconnected) => return,
                }
            }
            if checked.elapsed() >= CHECK_INTERVAL {
                checked = Instant::now();
                self.check_leader(checked);
            }
            self.move_bytes();
        }
    }

    fn resolve(&mut self, client: Forwarded) {
        if let Some((name, addresses, at)) = &self.resolved
            && *name == client.leader
            && at.elapsed() < LOOKUP_TTL
        {
            return self.connect(client, addresses.clone());
        }
        let name = client.leader.clone();
        let is_in_progress = self.unresolved.iter().any(|other| other.leader == name);
        self.unresolved.push(client);
        if is_in_progress {
            return;
        }
        // A lookup can block for seconds.
        let (mailbox, host) = (self.mailbox.clone(), name.clone());
        let look_up = move || {
            let addresses = host.to_socket_addrs().map(Vec::from_iter);
            mailbox.send(Message::Resolved(host, addresses));
        };
        if let Err(error) = Builder::new().name("ferric-lookup".into()).spawn(look_up) {
            self.finish_lookup(name, Err(error));
        }
    }

    fn finish_lookup(&mut self, name: String, result: io::Result<Vec<SocketAddr>>) {
        let clients: Vec<_> = self.unresolved.extract_if(.., |it| it.leader == name).collect();
        match result {
            Ok(addresses) => {
                self.resolved = Some((name, addresses.clone(), Instant::now()));
                clients.into_iter().for_each(|client| self.connect(client, addresses.clone()));
            }
            Err(error) => clients.into_iter().for_each(|client| self.refuse(client, &error)),
        }
    }

    fn connect(&mut self, client: Forwarded, addresses: Vec<SocketAddr>) {
        self.leaderless_since = None;
        self.ready.push(self.pairs.insert(Pair::new(client, addresses)));
    }

    fn refuse(&mut self, client: Forwarded, error: &io::Error) {
        let leader = &client.leader;
        self.failures
            .warn(format_args!("cannot forward a client to the leader at {leader}: {error}"));
        // The name may have another address by now.
        self.resolved = None;
        client.stream.refuse(UNREACHABLE);
    }

    fn check_leader(&mut self, now: Instant) {
        if let Some(leader) = (self.leader)() {
            self.leaderless_since = None;
            self.pairs.retain(|_, pair| pair.leader() == leader);
        } else if now - *self.leaderless_since.get_or_insert(now) >= LEADERLESS_TIMEOUT {
            self.pairs.clear();
        }
        // Step the connecting pairs, so that they notice a timeout.
        let connecting = self.pairs.iter().filter(|(_, pair)| pair.is_connecting());
        self.ready.extend(connecting.map(|(slot, _)| slot));
    }

    fn move_bytes(&mut self) {
        let mut ready = std::mem::take(&mut self.ready);
        ready.sort_unstable();
        ready.dedup();
        ready.retain(|&slot| {
            let Some(pair) = self.pairs.get_mut(slot) else { return false };
            match pair.step(self.poll.registry(), slot, &mut self.buffers) {
                Ok(Step::Yields) => return true,
                Ok(Step::Waits) => {}
                Ok(Step::Ended) => drop(self.pairs.remove(slot)),
                Err(error) => {
                    let client = self.pairs.remove(slot).into_client();
                    self.refuse(client, &error);
                }
            }
            false
        });
        self.ready = ready;
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    /// A relay whose leader has this name, and a client of it that has sent `PING`.
    fn forward(name: &str, addresses: Vec<SocketAddr>) -> (Relay, TcpStream) {
        let leader = name.to_owned();
        let relay = Relay::start(Box::new(move || Some(leader.clone()))).expect("a thread");
        relay.0.send(Message::Resolved(name.to_owned(), Ok(addresses)));
        let port = TcpListener::bind("127.0.0.1:0").expect("a port");
        let mut client = TcpStream::connect(port.local_addr().expect("bound")).expect("connected");
        client.write_all(b"PING\r\n").expect("sent");
        let accepted = port.accept().expect("the client").0;
        accepted.set_nonblocking(true).expect("a socket");
        let stream = Stream::new(accepted.into(), None);
        let introduction = Some(b"HI\r\n".to_vec());
        relay.push(Forwarded { stream, leader: name.to_owned(), introduction });
        (relay, client)
    }

    /// A port that refuses connections. It is bound so that no other process gets it.
    fn refusing_port() -> (socket2::Socket, SocketAddr) {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None);
        let socket = socket.expect("a socket");
        socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).expect("bound");
        let address = socket.local_addr().expect("bound").as_socket().expect("an address");
        (socket, address)
    }

    #[test]
    fn every_address_is_tried_and_an_older_leader_may_reject_the_introduction() {
        let (_bound, refusing) = refusing_port();
        let port = TcpListener::bind("127.0.0.1:0").expect("a port");
        let (_relay, mut client) =
            forward("a:1", vec![refusing, port.local_addr().expect("bound")]);
        let mut leader = port.accept().expect("the relay").0;
        let mut request = [0; 10];
        leader.read_exact(&mut request).expect("read");
        assert_eq!(&request, b"HI\r\nPING\r\n");
        leader.write_all(b"-ERR unknown command 'HI'\r\n+PONG\r\n").expect("sent");
        drop(leader);
        let mut replies = String::new();
        client.read_to_string(&mut replies).expect("read");
        assert_eq!(replies, "+PONG\r\n");
    }

    #[test]
    fn a_client_gets_an_error_when_no_address_answers() {
        let (_bound, refusing) = refusing_port();
        let (_relay, mut client) = forward("b:1", vec![refusing]);
        let mut reply = vec![0; UNREACHABLE.len()];
        client.read_exact(&mut reply).expect("read");
        assert_eq!(reply, UNREACHABLE.as_bytes());
    }
}

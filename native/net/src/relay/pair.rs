//! A forwarded client and its connection to the leader.

use std::io::{self, ErrorKind};
use std::net::{Shutdown, SocketAddr};
use std::time::{Duration, Instant};

use mio::event::Event;
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};

use super::{Forwarded, INTRODUCED};
use crate::stream::{ReadBuffers, Stream};

/// How long one address of the leader is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Reads in one direction before other pairs have their turn.
const READS_PER_TURN: usize = 16;
/// A leader's answer to an introduction that it does not understand or trust.
const NOT_INTRODUCED: &[u8] = b"-ERR unknown command";
/// Maximum length of the answer to an introduction, in bytes.
const MAX_ANSWER: usize = 4096;
const BOTH: Interest = Interest::READABLE.add(Interest::WRITABLE);

pub(super) enum Step {
    /// Nothing can be moved before the next event.
    Waits,
    /// More may be moved when other pairs have had their turn.
    Yields,
    Ended,
}

pub(super) struct Pair {
    client: Forwarded,
    /// `None` before the first attempt to connect.
    leader: Option<Stream>,
    /// The addresses that have not been tried.
    addresses: std::vec::IntoIter<SocketAddr>,
    /// When the current attempt to connect is given up; `None` once one has succeeded.
    connect_deadline: Option<Instant>,
    requests: Direction,
    replies: Direction,
    client_failed: bool,
}

/// One direction of the relay. It buffers at most one read's worth of bytes.
#[derive(Default)]
struct Direction {
    pending: Vec<u8>,
    /// The leader's answer to the introduction, while it is incomplete.
    answer: Option<Vec<u8>>,
    /// The source has ended, and the sink has been shut down.
    closed: bool,
}

impl Pair {
    pub(super) fn new(mut client: Forwarded, addresses: Vec<SocketAddr>) -> Pair {
        let introduction = client.introduction.take();
        Pair {
            client,
            leader: None,
            addresses: addresses.into_iter(),
            connect_deadline: Some(Instant::now()),
            replies: Direction {
                answer: introduction.is_some().then(Vec::new),
                ..Direction::default()
            },
            requests: Direction {
                pending: introduction.unwrap_or_default(),
                ..Direction::default()
            },
            client_failed: false,
        }
    }

    /// The client's token is twice the slot, and the leader's is the next one.
    pub(super) fn slot_of(token: Token) -> usize {
        token.0 / 2
    }

    pub(super) fn leader(&self) -> &str {
        &self.client.leader
    }

    pub(super) fn is_connecting(&self) -> bool {
        self.connect_deadline.is_some()
    }

    pub(super) fn into_client(self) -> Forwarded {
        self.client
    }

    pub(super) fn note(&mut self, event: &Event) {
        if event.token().0.is_multiple_of(2) {
            self.client.stream.note(event);
            self.client_failed |= event.is_error();
        } else if let Some(leader) = &mut self.leader {
            leader.note(event);
        }
    }

    /// Connects, or moves bytes.
    ///
    /// # Errors
    /// The leader cannot be reached at any of its addresses.
    pub(super) fn step(
        &mut self,
        registry: &Registry,
        slot: usize,
        buffers: &mut ReadBuffers,
    ) -> io::Result<Step> {
        let is_connected = self.connect(registry, slot)?;
        let Some(leader) = self.leader.as_mut().filter(|_| is_connected) else {
            return Ok(Step::Waits);
        };
        let client = &mut self.client.stream;
        // Keep reading after a failed write: a leader that has closed the connection may have sent
        // the reason.
        let more_requests = self.requests.pass(client, leader, buffers).unwrap_or_else(|_| {
            self.requests.closed = true;
            leader.shut_down(Shutdown::Write);
            false
        });
        Ok(match self.replies.pass(leader, client, buffers) {
            Err(_) => Step::Ended,
            Ok(_) if self.replies.closed || self.client_failed => Step::Ended,
            Ok(more_replies) if more_replies || more_requests => Step::Yields,
            Ok(_) => Step::Waits,
        })
    }

    /// Tries the leader's addresses in turn. True once one has answered.
    fn connect(&mut self, registry: &Registry, slot: usize) -> io::Result<bool> {
        let Some(deadline) = self.connect_deadline else { return Ok(true) };
        let mut failure = match self.leader.as_ref().map(Stream::socket) {
            None => {
                registry.register(
                    &mut SourceFd(&self.client.stream.fd()),
                    Token(2 * slot),
                    BOTH,
                )?;
                io::Error::other("the name has no address")
            }
            Some(socket) if socket.peer_addr().is_ok() => {
                self.connect_deadline = None;
                return Ok(true);
            }
            Some(socket) => match socket.take_error()? {
                Some(error) => error,
                None if Instant::now() < deadline => return Ok(false),
                None => ErrorKind::TimedOut.into(),
            },
        };
        for address in &mut self.addresses {
            match mio::net::TcpStream::connect(address) {
                Ok(socket) => {
                    socket.set_nodelay(true)?;
                    let leader = Stream::new(std::net::TcpStream::from(socket).into(), None);
                    registry.register(&mut SourceFd(&leader.fd()), Token(2 * slot + 1), BOTH)?;
                    self.leader = Some(leader);
                    self.connect_deadline = Some(Instant::now() + CONNECT_TIMEOUT);
                    return Ok(false);
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

impl Direction {
    /// Moves bytes until either end would block. Returns true if it stopped only for fairness.
    fn pass(
        &mut self,
        source: &mut Stream,
        sink: &mut Stream,
        buffers: &mut ReadBuffers,
    ) -> io::Result<bool> {
        if self.closed {
            return Ok(false);
        }
        for _ in 0..READS_PER_TURN {
            let written = sink.write(&self.pending)?;
            if written < self.pending.len() || !sink.is_flushed() {
                self.pending.drain(..written);
                return Ok(false);
            }
            self.pending = Vec::new();
            if source.ended {
                sink.shut_down(Shutdown::Write);
                self.closed = true;
            }
            if !source.readable {
                return Ok(false);
            }
            let bytes = source.read(buffers)?;
            if self.answer.is_some() {
                self.take_answer(bytes);
            } else {
                let written = sink.write(bytes)?;
                self.pending.extend_from_slice(&bytes[written..]);
            }
        }
        Ok(true)
    }

    /// Drops the leader's answer to the introduction, unless it is a refusal of the client.
    fn take_answer(&mut self, bytes: &[u8]) {
        let Some(mut answer) = self.answer.take() else { return };
        answer.extend_from_slice(bytes);
        match answer.iter().position(|&byte| byte == b'\n') {
            None if answer.len() < MAX_ANSWER => self.answer = Some(answer),
            Some(end) if answer.starts_with(INTRODUCED) || answer.starts_with(NOT_INTRODUCED) => {
                self.pending = answer.split_off(end + 1);
            }
            _ => self.pending = answer,
        }
    }
}

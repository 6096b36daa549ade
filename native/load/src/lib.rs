//! A client that costs the machine as little as one can: many connections on one thread.
//!
//! Servers share their processors with it. redis-benchmark takes about as much time for a request of a pipeline as
//! redis-server does, and so measures itself: a server that uses both cores is slowed down by it, one that uses a single
//! core is not. Requests are made once, with only their random digits changed, and replies are counted, not decoded.

mod histogram;
mod replies;
mod request;

use std::io::{Error, ErrorKind, Read, Result, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use fastrand::Rng;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use socket2::Socket;

pub use histogram::Histogram;
use replies::Replies;
use request::Pipeline;

/// A server that says nothing for this long has failed.
const PATIENCE: Duration = Duration::from_secs(30);

/// Bytes read at a time.
const READ: usize = 256 << 10;

/// What is sent.
pub struct Load<'a> {
    /// The command. `__rand_int__` in a word stands for a random number of twelve digits, `__data__` for the value.
    pub words: &'a [&'a str],
    /// A command that ends each pipeline and is not counted, such as `WAIT 1 0`; or no words.
    pub closing: &'a [&'a str],
    /// Bytes of `__data__`.
    pub value: u32,
    /// Random numbers are below this.
    pub numbers: u64,
    /// Commands sent at once by a connection.
    pub depth: u32,
}

/// When a run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// After at least so many commands.
    Requests(u64),
    /// After so long.
    Time(Duration),
}

/// What came of it.
pub struct Outcome {
    /// Commands that were answered.
    pub requests: u64,
    /// Requests a second.
    pub rate: f64,
    /// From a pipeline's sending to its last reply.
    pub latency: Histogram,
}

/// Sends commands on connected sockets, which speak RESP2, and waits for all replies.
///
/// # Errors
/// A connection fails or stays silent, or a reply is an error.
pub fn run(sockets: Vec<OwnedFd>, load: &Load<'_>, length: Length) -> Result<Outcome> {
    let mut poll = Poll::new()?;
    let client = |(number, socket)| Client::new(socket, load, number, &poll);
    let mut clients = sockets.into_iter().enumerate().map(client).collect::<Result<Vec<_>>>()?;
    let (depth, started) = (u64::from(load.depth), Instant::now());
    let (mut sent, mut active) = (0, clients.len());
    let mut latency = Histogram::default();
    let (mut events, mut buffer, mut answered) = (Events::with_capacity(1024), vec![0; READ], 0);
    while active > 0 {
        match poll.poll(&mut events, Some(PATIENCE)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            outcome => outcome?,
        }
        if events.is_empty() {
            return Err(Error::other(format!("no reply to {:?} within {PATIENCE:?}", load.words)));
        }
        for event in &events {
            let client = &mut clients[event.token().0];
            if client.is_idle() {
                // It has just been connected, or is done.
                if client.done || !event.is_writable() {
                    continue;
                }
            } else {
                client.send()?;
                if !client.receive(&mut buffer)? {
                    continue;
                }
                answered += depth;
                latency.add(client.sent.elapsed());
            }
            let is_over = match length {
                Length::Requests(requests) => sent >= requests,
                Length::Time(time) => client.sent.saturating_duration_since(started) >= time,
            };
            if is_over {
                client.done = true;
                active -= 1;
                continue;
            }
            sent += depth;
            client.begin()?;
        }
    }
    Ok(Outcome {
        requests: answered,
        rate: answered as f64 / started.elapsed().as_secs_f64(),
        latency,
    })
}

struct Client {
    stream: Socket,
    pipeline: Pipeline,
    /// What is left to send of it.
    unsent: usize,
    replies: Replies,
    sent: Instant,
    done: bool,
}

impl Client {
    fn new(socket: OwnedFd, load: &Load<'_>, number: usize, poll: &Poll) -> Result<Client> {
        let stream = Socket::from(socket);
        stream.set_nonblocking(true)?;
        let interest = Interest::READABLE | Interest::WRITABLE;
        poll.registry().register(&mut SourceFd(&stream.as_raw_fd()), Token(number), interest)?;
        let pipeline = Pipeline::new(load, Rng::new());
        let (replies, sent) = (Replies::default(), Instant::now());
        Ok(Client { stream, pipeline, unsent: 0, replies, sent, done: false })
    }

    fn is_idle(&self) -> bool {
        self.replies.are_complete()
    }

    /// Sends the next pipeline.
    fn begin(&mut self) -> Result<()> {
        self.unsent = self.pipeline.renew();
        self.replies.await_more(self.pipeline.commands());
        self.sent = Instant::now();
        self.send()
    }

    /// Sends as much as the socket takes.
    fn send(&mut self) -> Result<()> {
        while self.unsent > 0 {
            let bytes = self.pipeline.bytes();
            match self.stream.write(&bytes[bytes.len() - self.unsent..]) {
                Ok(count) => self.unsent -= count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Takes in what is there; whether those were the last replies of the pipeline.
    fn receive(&mut self, buffer: &mut [u8]) -> Result<bool> {
        loop {
            match self.stream.read(buffer) {
                Ok(0) => return Err(Error::other("the server has closed the connection")),
                Ok(count) => {
                    self.replies.take(&buffer[..count])?;
                    // Nothing can follow the last reply; otherwise a full buffer says that there is more.
                    if self.is_idle() {
                        return Ok(true);
                    }
                    if count < buffer.len() {
                        return Ok(false);
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
    }
}

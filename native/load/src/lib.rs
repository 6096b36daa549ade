//! A load generator with minimal CPU use: many connections on one thread.
//!
//! It shares the processors with the server under test. redis-benchmark spends about as much time
//! on a pipelined request as redis-server does, which distorts results: it slows down a server that
//! uses both cores, but not one that uses a single core. Here requests are built once and only
//! their random digits change, and replies are counted, not decoded.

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

/// The run fails if the server is silent for this long.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Size of the read buffer, in bytes.
const READ_BUFFER_BYTES: usize = 256 << 10;

/// The workload to send.
pub struct Load<'a> {
    /// The command and its arguments. `__rand_int__` stands for a random 12-digit number,
    /// `__data__` for the value.
    pub words: &'a [&'a str],
    /// An uncounted command that ends each pipeline, such as `WAIT 1 0`. Empty for none.
    pub closing: &'a [&'a str],
    /// Bytes of `__data__`.
    pub value: u32,
    /// Exclusive upper bound of the random numbers.
    pub numbers: u64,
    /// Pipeline depth: commands that a connection sends at once.
    pub depth: u32,
}

/// When a run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// After at least this many commands.
    Requests(u64),
    /// After this duration.
    Time(Duration),
}

/// The results of a run.
pub struct Outcome {
    /// Commands that were answered.
    pub requests: u64,
    /// Requests per second.
    pub rate: f64,
    /// Time from sending a pipeline to receiving its last reply.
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
    let (mut events, mut buffer, mut answered) =
        (Events::with_capacity(1024), vec![0; READ_BUFFER_BYTES], 0);
    while active > 0 {
        match poll.poll(&mut events, Some(REPLY_TIMEOUT)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            outcome => outcome?,
        }
        if events.is_empty() {
            return Err(Error::other(format!(
                "no reply to {:?} within {REPLY_TIMEOUT:?}",
                load.words
            )));
        }
        for event in &events {
            let client = &mut clients[event.token().0];
            if client.is_idle() {
                // The client has just connected, or is done.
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
    /// Bytes of the pipeline still to send.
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

    /// Reads the available bytes. Returns whether the pipeline's last reply has arrived.
    fn receive(&mut self, buffer: &mut [u8]) -> Result<bool> {
        loop {
            match self.stream.read(buffer) {
                Ok(0) => return Err(Error::other("the server has closed the connection")),
                Ok(count) => {
                    self.replies.take(&buffer[..count])?;
                    // Nothing can follow the last reply. Before that, a full buffer means that
                    // there may be more to read.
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

//! The least that a durable SET can cost on this machine: a server that only logs the bytes of each
//! request and replies `OK`. It has no index, checksums or compaction, and overwrites one file.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};

const FILE_BYTES: usize = 64 << 20;
/// Direct writes are aligned to this.
const BLOCK_BYTES: usize = 4096;
const READ_BYTES: usize = 64 << 10;
/// A batch of this size is written without waiting for the round's other clients.
const MAX_BATCH_BYTES: usize = 4 << 20;
/// The lines of a command with two arguments: SET, and redis-benchmark's CONFIG GET.
const REQUEST_LINES: usize = 7;
const LISTENER: Token = Token(usize::MAX);

#[cfg(target_os = "linux")]
const DURABLE_WRITES: i32 = libc::O_DIRECT | libc::O_DSYNC;
#[cfg(not(target_os = "linux"))]
const DURABLE_WRITES: i32 = libc::O_DSYNC;

/// Starts the server on a thread that lasts as long as this process, and returns its port.
/// It finds requests by counting lines, so keys and values must not contain a line feed.
///
/// # Errors
/// Its socket or its file in `dir` cannot be created.
pub fn start(dir: &Path) -> io::Result<u16> {
    let mut listener = TcpListener::bind(([127, 0, 0, 1], 0).into())?;
    let (port, poll) = (listener.local_addr()?.port(), Poll::new()?);
    poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
    let log = Log::create(&dir.join("floor"))?;
    let mut floor = Floor { listener, poll, log, clients: Vec::new(), waiting: Vec::new() };
    // An error closes the sockets, which fails the measurement.
    std::thread::spawn(move || floor.serve().inspect_err(|error| eprintln!("the floor: {error}")));
    Ok(port)
}

/// A file whose blocks have all been written, so that a sync updates no metadata.
struct Log {
    file: File,
    offset: usize,
    memory: Vec<u8>,
    /// The aligned start of the batch in `memory`, and its length.
    start: usize,
    len: usize,
}

impl Log {
    fn create(path: &Path) -> io::Result<Log> {
        let mut options = OpenOptions::new();
        let file = options.write(true).create_new(true).custom_flags(DURABLE_WRITES).open(path)?;
        let memory = vec![1; MAX_BATCH_BYTES + READ_BYTES + 2 * BLOCK_BYTES];
        let start = memory.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        let mut log = Log { file, offset: 0, memory, start, len: 0 };
        for _ in 0..FILE_BYTES / MAX_BATCH_BYTES {
            log.len = MAX_BATCH_BYTES;
            log.write()?;
        }
        Ok(log)
    }

    fn write(&mut self) -> io::Result<()> {
        let len = std::mem::take(&mut self.len).next_multiple_of(BLOCK_BYTES);
        let offset = if self.offset + len > FILE_BYTES { 0 } else { self.offset };
        self.offset = offset + len;
        self.file.write_all_at(&self.memory[self.start..][..len], offset as u64)
    }
}

struct Client {
    socket: TcpStream,
    /// Received lines that have not been answered.
    lines: usize,
}

struct Floor {
    listener: TcpListener,
    poll: Poll,
    log: Log,
    /// By token; `None` once closed.
    clients: Vec<Option<Client>>,
    /// The clients that have requests in the batch.
    waiting: Vec<usize>,
}

impl Floor {
    fn serve(&mut self) -> io::Result<()> {
        let mut events = Events::with_capacity(1024);
        loop {
            match self.poll.poll(&mut events, None) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                polled => polled?,
            }
            for event in &events {
                match event.token() {
                    LISTENER => self.accept()?,
                    Token(client) => self.read(client)?,
                }
            }
            self.commit()?;
        }
    }

    fn accept(&mut self) -> io::Result<()> {
        loop {
            let mut socket = match self.listener.accept() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                accepted => accepted?.0,
            };
            socket.set_nodelay(true)?;
            let token = Token(self.clients.len());
            self.poll.registry().register(&mut socket, token, Interest::READABLE)?;
            self.clients.push(Some(Client { socket, lines: 0 }));
        }
    }

    fn read(&mut self, number: usize) -> io::Result<()> {
        while let Some(client) = &mut self.clients[number] {
            let space = &mut self.log.memory[self.log.start + self.log.len..][..READ_BYTES];
            let len = match client.socket.read(space) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Ok(0) | Err(_) => {
                    self.clients[number] = None;
                    break;
                }
                Ok(len) => len,
            };
            client.lines += space[..len].iter().filter(|&&byte| byte == b'\n').count();
            self.log.len += len;
            self.waiting.push(number);
            if self.log.len >= MAX_BATCH_BYTES {
                self.commit()?;
            }
            if len < READ_BYTES {
                break;
            }
        }
        Ok(())
    }

    fn commit(&mut self) -> io::Result<()> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        self.log.write()?;
        for number in self.waiting.drain(..) {
            let Some(client) = &mut self.clients[number] else { continue };
            let replies = b"+OK\r\n".repeat(client.lines / REQUEST_LINES);
            client.lines %= REQUEST_LINES;
            if client.socket.write_all(&replies).is_err() {
                self.clients[number] = None;
            }
        }
        Ok(())
    }
}

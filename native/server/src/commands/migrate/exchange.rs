//! The connection to MIGRATE's target server: one request, and one reply line for each command.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use crate::state::migrate::Answers;

const NO_CONNECTION: &str = "IOERR error or timeout connecting to the client";
const NOT_WRITTEN: &str = "IOERR error or timeout writing to target instance";
const NOT_READ: &str = "IOERR error or timeout reading from target instance";

/// Maximum bytes of a reply line. A longer one is a read error.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// Pipelined commands for the target server.
#[derive(Default)]
pub(super) struct Request {
    bytes: Vec<u8>,
    commands: usize,
}

impl Request {
    pub(super) fn add(&mut self, args: &[&[u8]]) {
        self.commands += 1;
        self.bytes.extend_from_slice(format!("*{}\r\n", args.len()).as_bytes());
        for arg in args {
            self.bytes.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
            self.bytes.extend_from_slice(arg);
            self.bytes.extend_from_slice(b"\r\n");
        }
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }
}

/// Sends a request and waits for the replies. `io_timeout` applies to each step, not to the total.
pub(super) fn exchange(host: &str, port: u16, io_timeout: Duration, request: &Request) -> Answers {
    let mut stream = connect(host, port, io_timeout)?;
    let settings = [
        stream.set_write_timeout(Some(io_timeout)),
        stream.set_read_timeout(Some(io_timeout)),
        stream.set_nodelay(true),
    ];
    if settings.iter().any(Result::is_err) {
        return Err(NO_CONNECTION);
    }
    stream.write_all(&request.bytes).map_err(|_| NOT_WRITTEN)?;
    let mut reader = BufReader::new(stream);
    (0..request.commands).map(|_| read_line(&mut reader)).collect()
}

/// Connects to the first address of `host` that accepts. A refused connection is reported as a
/// write error, as in Redis.
fn connect(host: &str, port: u16, io_timeout: Duration) -> Result<TcpStream, &'static str> {
    let addresses = (host, port).to_socket_addrs().map_err(|_| NO_CONNECTION)?;
    let mut failure = NO_CONNECTION;
    for address in addresses {
        match TcpStream::connect_timeout(&address, io_timeout) {
            Ok(stream) => return Ok(stream),
            Err(error) if error.kind() == ErrorKind::TimedOut => failure = NO_CONNECTION,
            Err(_) => failure = NOT_WRITTEN,
        }
    }
    Err(failure)
}

fn read_line(reader: &mut impl BufRead) -> Result<Vec<u8>, &'static str> {
    let mut line = Vec::new();
    reader.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line).map_err(|_| NOT_READ)?;
    match line.strip_suffix(b"\r\n") {
        Some(answer) => Ok(answer.to_vec()),
        None => Err(NOT_READ),
    }
}

//! A blocking connection to a server, which returns replies as bytes and as values.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use ferric_resp::{ParseError, Value};

/// How long a reply may take before the server counts as hung.
pub const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum bytes per read from the socket.
const READ_SIZE: usize = 64 * 1024;
/// A partial reply is parsed again once it has grown by one part in this many, or when no more data
/// arrives within `REPARSE_DELAY`.
const REPARSE_DIVISOR: usize = 8;
const REPARSE_DELAY: Duration = Duration::from_millis(1);

/// Why no reply came.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The server closed the connection.
    #[error("the server closed the connection")]
    Closed,
    /// No reply arrived in time.
    #[error("no reply within {0:?}")]
    Timeout(Duration),
    /// The reply is not valid RESP.
    #[error("malformed reply: {0}")]
    Malformed(#[from] ParseError),
    /// The connection failed.
    #[error("connection: {0}")]
    Io(io::Error),
}

/// One reply.
#[derive(Debug, Clone, PartialEq)]
pub struct Reply {
    /// The raw bytes.
    pub bytes: Vec<u8>,
    /// The decoded value.
    pub value: Value,
}

/// A connection.
pub struct Client {
    stream: TcpStream,
    input: Vec<u8>,
    taken: usize,
    /// Zeroed once: doing so for each read takes an unoptimised build longer than the read.
    buffer: Vec<u8>,
}

impl Client {
    /// Connects to `port` on this machine.
    ///
    /// # Errors
    /// The connection attempt fails.
    pub fn connect(port: u16) -> io::Result<Client> {
        Client::new(TcpStream::connect(("127.0.0.1", port))?)
    }

    /// Connects to `address` within `timeout`.
    ///
    /// # Errors
    /// The connection attempt fails or times out.
    pub fn connect_to(address: SocketAddr, timeout: Duration) -> io::Result<Client> {
        Client::new(TcpStream::connect_timeout(&address, timeout)?)
    }

    fn new(stream: TcpStream) -> io::Result<Client> {
        stream.set_nodelay(true)?;
        Ok(Client { stream, input: Vec::new(), taken: 0, buffer: vec![0; READ_SIZE] })
    }

    /// A second handle on the same connection, for a thread that sends while this one receives.
    ///
    /// # Errors
    /// When the descriptor cannot be duplicated.
    pub fn sender(&self) -> io::Result<TcpStream> {
        self.stream.try_clone()
    }

    /// Sends bytes.
    ///
    /// # Errors
    /// When the connection has failed.
    pub fn send(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
        self.stream.write_all(bytes).map_err(lost)
    }

    /// Tells the server that nothing more will be sent.
    pub fn finish(&self) {
        // Fails harmlessly if the connection is already closed.
        let _ = self.stream.shutdown(Shutdown::Write);
    }

    /// Receives the next reply within `timeout`, together with push messages before it.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn reply_within(&mut self, timeout: Duration) -> Result<Reply, ClientError> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(reply) = parse(&self.input[self.taken..])? {
                self.taken += reply.bytes.len();
                return Ok(reply);
            }
            match self.receive(deadline.saturating_duration_since(Instant::now()))? {
                Received::Bytes => {}
                Received::Nothing => return Err(ClientError::Timeout(timeout)),
                Received::End => return Err(ClientError::Closed),
            }
        }
    }

    /// Receives the next reply.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn reply(&mut self) -> Result<Reply, ClientError> {
        self.reply_within(REPLY_TIMEOUT)
    }

    /// Sends a command and receives its reply.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn call<W: AsRef<[u8]>>(&mut self, args: &[W]) -> Result<Value, ClientError> {
        self.send(&request(args))?;
        Ok(self.reply()?.value)
    }

    /// Receives until the connection is closed, `enough` accepts the bytes so far, or `timeout`
    /// has elapsed. Returns the bytes and whether the connection was closed.
    pub fn drain(
        &mut self,
        timeout: Duration,
        mut enough: impl FnMut(&[u8]) -> bool,
    ) -> (Vec<u8>, bool) {
        let deadline = Instant::now() + timeout;
        let mut closed = false;
        while !closed && !enough(&self.input[self.taken..]) {
            match self.receive(deadline.saturating_duration_since(Instant::now())) {
                Ok(Received::Bytes) => {}
                Ok(Received::Nothing) => break,
                Ok(Received::End) | Err(_) => closed = true,
            }
        }
        let bytes = self.input.split_off(self.taken);
        self.input.clear();
        self.taken = 0;
        (bytes, closed)
    }

    fn receive(&mut self, timeout: Duration) -> Result<Received, ClientError> {
        if timeout.is_zero() {
            return Ok(Received::Nothing);
        }
        self.input.drain(..self.taken);
        self.taken = 0;
        let before = self.input.len();
        let mut received = self.read(timeout)?;
        while matches!(received, Received::Bytes)
            && self.input.len() - before < before / REPARSE_DIVISOR
        {
            received = self.read(REPARSE_DELAY)?;
        }
        Ok(if self.input.len() > before { Received::Bytes } else { received })
    }

    /// Reads once.
    fn read(&mut self, timeout: Duration) -> Result<Received, ClientError> {
        self.stream.set_read_timeout(Some(timeout)).map_err(ClientError::Io)?;
        let result = self.stream.read(&mut self.buffer);
        self.input.extend_from_slice(&self.buffer[..result.as_ref().copied().unwrap_or(0)]);
        match result {
            Ok(0) => Ok(Received::End),
            Ok(_) => Ok(Received::Bytes),
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(Received::Bytes),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                Ok(Received::Nothing)
            }
            Err(error) => Err(lost(error)),
        }
    }
}

/// The reply at the start of `bytes`, if it is complete. Push messages before it become part of its
/// bytes.
fn parse(bytes: &[u8]) -> Result<Option<Reply>, ParseError> {
    let mut end = 0;
    loop {
        let Some((value, used)) = Value::parse(&bytes[end..])? else { return Ok(None) };
        end += used;
        if !matches!(value, Value::Push(_)) {
            return Ok(Some(Reply { bytes: bytes[..end].to_vec(), value }));
        }
    }
}

enum Received {
    Bytes,
    Nothing,
    End,
}

/// Treats a reset or a broken pipe as a closed connection: both mean that the server is gone.
fn lost(error: io::Error) -> ClientError {
    match error.kind() {
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::ConnectionAborted => {
            ClientError::Closed
        }
        _ => ClientError::Io(error),
    }
}

/// A command in RESP.
pub fn request<W: AsRef<[u8]>>(args: &[W]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(&mut bytes, args);
    bytes
}

/// Appends a command in RESP to `out`.
pub fn encode<W: AsRef<[u8]>>(out: &mut Vec<u8>, args: &[W]) {
    out.extend_from_slice(format!("*{}\r\n", args.len()).as_bytes());
    for arg in args {
        let arg = arg.as_ref();
        out.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        out.extend_from_slice(arg);
        out.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn push_messages_belong_to_the_reply_after_them() {
        let bytes = b">1\r\n:1\r\n+OK\r\n:7\r\n";
        let reply = parse(bytes).expect("valid").expect("complete");
        assert_eq!((reply.bytes.len(), reply.value), (13, Value::Simple(b"OK".to_vec())));
        assert_eq!(parse(&bytes[..10]), Ok(None));
    }
}

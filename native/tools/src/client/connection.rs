//! A connection to a server. It splits into two halves for sending while replies are read.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use ferric_resp::Value;
use ferric_resp::scan::Header;
use socket2::Socket;

use super::command::encode;
use super::{Endpoint, tls};
use crate::Outcome;

/// The maximum length in bytes of a RESP line.
const MAX_LINE_BYTES: u64 = 1 << 20;
/// Bytes read from the socket at a time.
const READ_SIZE: usize = 64 << 10;

/// A connection that has logged in and selected its database.
pub(crate) struct Connection {
    sender: Sender,
    receiver: Receiver,
}

/// The half of a connection that sends commands.
pub(crate) struct Sender {
    stream: Box<dyn Write + Send>,
    /// The socket that both halves share.
    socket: Socket,
}

/// The half that reads replies.
pub(crate) struct Receiver(BufReader<Box<dyn Read + Send>>);

impl Sender {
    /// Sends encoded commands.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        // Drop the error kind: a broken pipe would be mistaken for a closed standard output.
        let sent = self.stream.write_all(bytes);
        sent.map_err(|error| io::Error::other(format!("cannot send to the server: {error}")))
    }

    /// Ends the connection, which wakes a thread that waits for a reply.
    pub(crate) fn shut_down(&self) {
        // It fails only if the connection has ended already.
        let _ = self.socket.shutdown(std::net::Shutdown::Both);
    }
}

impl Receiver {
    /// Waits for the next reply or message.
    pub(crate) fn reply(&mut self) -> io::Result<Value> {
        read_value(&mut self.0).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => io::Error::new(ErrorKind::TimedOut, "no reply in time"),
            _ => error,
        })
    }
}

impl Connection {
    /// Connects and logs in.
    ///
    /// # Errors
    /// A message that names the server.
    pub(crate) fn open(endpoint: &Endpoint) -> Outcome<Connection> {
        Connection::log_in(endpoint)
            .map_err(|error| format!("cannot connect to {endpoint}: {error}").into())
    }

    fn log_in(endpoint: &Endpoint) -> Outcome<Connection> {
        let socket = connect(endpoint)?;
        socket.set_read_timeout(endpoint.connect_timeout())?;
        let (input, stream): (Box<dyn Read + Send>, Box<dyn Write + Send>) = match &endpoint.tls {
            Some(settings) => tls::secure(&socket, endpoint.host_and_port().0, settings)?,
            None => (Box::new(socket.try_clone()?), Box::new(socket.try_clone()?)),
        };
        let receiver = Receiver(BufReader::with_capacity(READ_SIZE, input));
        let mut connection = Connection { sender: Sender { stream, socket }, receiver };
        if let Some(password) = &endpoint.password {
            let args = [Some(&b"AUTH"[..]), endpoint.user.as_deref(), Some(password)];
            connection.ask(&args.into_iter().flatten().collect::<Vec<_>>())?;
        }
        if endpoint.db != 0 {
            connection.ask(&["SELECT", &endpoint.db.to_string()])?;
        }
        if endpoint.resp3 {
            connection.ask(&["HELLO", "3"])?;
        }
        connection.set_timeout(None)?;
        Ok(connection)
    }

    /// Limits how long a single read or write may wait.
    pub(crate) fn set_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        self.sender.socket.set_read_timeout(timeout)?;
        self.sender.socket.set_write_timeout(timeout)
    }

    /// Lets the system notice a server that has vanished while no timeout is set.
    pub(crate) fn keep_alive(&self) -> io::Result<()> {
        let socket = &self.sender.socket;
        if socket.local_addr()?.is_unix() {
            return Ok(());
        }
        socket.set_tcp_keepalive(&socket2::TcpKeepalive::new().with_time(Duration::from_secs(60)))
    }

    /// The two halves, which different threads may use.
    pub(crate) fn split(self) -> (Sender, Receiver) {
        (self.sender, self.receiver)
    }

    /// See [`Sender::send`].
    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.sender.send(bytes)
    }

    /// See [`Receiver::reply`].
    pub(crate) fn reply(&mut self) -> io::Result<Value> {
        self.receiver.reply()
    }

    /// The bytes of the replies, for a caller that decodes them itself.
    pub(crate) fn input(&mut self) -> &mut impl BufRead {
        &mut self.receiver.0
    }

    /// Runs a command.
    ///
    /// # Errors
    /// The connection fails, or the server replies with an error.
    pub(crate) fn ask<W: AsRef<[u8]>>(&mut self, args: &[W]) -> Outcome<Value> {
        self.send(&encode(args))?;
        match self.reply()? {
            error @ Value::Error(_) => Err(text(&error).into()),
            value => Ok(value),
        }
    }

    /// Whether the server is known to have closed the connection.
    pub(crate) fn has_ended(&mut self) -> bool {
        let socket = &self.sender.socket;
        let peeked = socket.set_nonblocking(true).and_then(|()| self.receiver.0.fill_buf());
        let has_ended =
            peeked.map_or_else(|error| error.kind() != ErrorKind::WouldBlock, <[u8]>::is_empty);
        has_ended || socket.set_nonblocking(false).is_err()
    }

    /// The underlying socket. Only for a connection without TLS.
    pub(crate) fn into_socket(self) -> OwnedFd {
        self.sender.socket.into()
    }
}

fn connect(endpoint: &Endpoint) -> io::Result<Socket> {
    if let Some(path) = &endpoint.socket {
        return Ok(UnixStream::connect(path)?.into());
    }
    let mut failure = ErrorKind::NotFound.into();
    for address in endpoint.host_and_port().to_socket_addrs()? {
        let connected = match endpoint.connect_timeout() {
            Some(timeout) => TcpStream::connect_timeout(&address, timeout),
            None => TcpStream::connect(address),
        };
        match connected {
            Ok(stream) => return stream.set_nodelay(true).map(|()| stream.into()),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Finds the end of a value before decoding it, so that a long value is not decoded again after
/// each read.
fn read_value(input: &mut impl BufRead) -> io::Result<Value> {
    let closed = || io::Error::new(ErrorKind::UnexpectedEof, "the server closed the connection");
    match input.fill_buf() {
        // The header of a TLS alert.
        Ok([0x15, 3, ..]) => return Err(io::Error::other("the server expects TLS: use --tls")),
        // Most replies are short, and in the buffer already.
        Ok(buffer) => {
            if let Ok(Some((value, used))) = Value::parse(buffer) {
                input.consume(used);
                return Ok(value);
            }
        }
        // After Ctrl-Z and `fg`, the kernel does not resume a read that has a timeout.
        Err(error) if error.kind() == ErrorKind::Interrupted => {}
        Err(error) => return Err(error),
    }
    let (mut bytes, mut awaited) = (Vec::new(), 1);
    while awaited > 0 {
        let start = bytes.len();
        input.take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes)?;
        let header = Header::of(&bytes[start..]).ok_or_else(closed)?;
        input.take(header.body_bytes() as u64).read_to_end(&mut bytes)?;
        awaited = awaited - 1 + header.children();
    }
    let parsed = Value::parse(&bytes)
        .map_err(|error| io::Error::other(format!("the reply is not valid RESP: {error}")));
    Ok(parsed?.ok_or_else(closed)?.0)
}

/// The text of a string or error value. Empty for other types.
pub(crate) fn text(value: &Value) -> Cow<'_, str> {
    match value {
        Value::Simple(text)
        | Value::Error(text)
        | Value::Bulk(text)
        | Value::Verbatim { text, .. } => String::from_utf8_lossy(text),
        _ => "".into(),
    }
}

/// The elements of an array, set or push message. Empty for other types.
pub(crate) fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) | Value::Set(items) | Value::Push(items) => items,
        _ => &[],
    }
}

/// Names and values of a map, which in RESP2 is an array.
pub(crate) fn pairs(value: &Value) -> Vec<(&Value, &Value)> {
    match value {
        Value::Map(pairs) => pairs.iter().map(|(name, value)| (name, value)).collect(),
        _ => items(value).as_chunks::<2>().0.iter().map(|pair| (&pair[0], &pair[1])).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails once as a read does after Ctrl-Z.
    struct Interrupted(bool);

    impl Read for Interrupted {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            if std::mem::take(&mut self.0) { Err(ErrorKind::Interrupted.into()) } else { Ok(0) }
        }
    }

    #[test]
    fn a_read_resumes_after_the_process_was_suspended() {
        let input = Interrupted(true).chain(&b":1"[..]).chain(Interrupted(true));
        let mut input = BufReader::new(input.chain(&b"2\r\n"[..]));
        assert_eq!(read_value(&mut input).unwrap(), Value::Integer(12));
    }

    #[test]
    fn a_tls_port_is_recognized() {
        let error = read_value(&mut &b"\x15\x03\x03\0\x02\x02\x32"[..]).unwrap_err();
        assert!(error.to_string().contains("--tls"), "{error}");
    }

    #[test]
    fn a_value_is_read_to_its_end_and_no_further() {
        let bytes = b"|1\r\n+a\r\n:1\r\n%1\r\n$4\r\n*1\r\n\r\n*2\r\n$-1\r\n*0\r\n";
        let mut input = &[&bytes[..], b"+next\r\n"].concat()[..];
        assert_eq!(pairs(&read_value(&mut input).expect("a map")).len(), 1);
        assert_eq!(input, b"+next\r\n");
        assert!((0..bytes.len()).all(|cut| read_value(&mut &bytes[..cut]).is_err()));
        assert!(read_value(&mut &b"HTTP/1.1 400\r\n"[..]).is_err());
    }
}

//! A blocking client. In commands and expected replies, `\n` stands for `\r\n`.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::time::Duration;

use rustls::{ClientConnection, Stream};
use socket2::{SockAddr, Socket, Type};

use crate::setup::{SOCKET_BUFFER, TIMEOUT};

pub struct Client {
    wire: BufReader<Wire>,
}

struct Wire {
    socket: Socket,
    tls: Option<ClientConnection>,
}

impl Read for Wire {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.tls {
            Some(tls) => Stream::new(tls, &mut self.socket).read(buffer),
            None => self.socket.read(buffer),
        }
    }
}

impl Client {
    pub fn connect(address: &SockAddr, tls: Option<ClientConnection>) -> io::Result<Client> {
        let socket = Socket::new(address.domain(), Type::STREAM, None)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        socket.set_recv_buffer_size(SOCKET_BUFFER)?;
        socket.set_send_buffer_size(SOCKET_BUFFER)?;
        socket.connect(address)?;
        if !address.is_unix() {
            socket.set_tcp_nodelay(true)?;
        }
        Ok(Client { wire: BufReader::new(Wire { socket, tls }) })
    }

    pub fn socket(&self) -> &Socket {
        &self.wire.get_ref().socket
    }

    /// Sends without reading any reply.
    pub fn try_send(&mut self, commands: &str) -> io::Result<()> {
        let (bytes, wire) = (commands.replace('\n', "\r\n"), self.wire.get_mut());
        let Some(tls) = &mut wire.tls else { return wire.socket.write_all(bytes.as_bytes()) };
        let mut stream = Stream::new(tls, &mut wire.socket);
        stream.write_all(bytes.as_bytes())?;
        stream.flush()
    }

    pub fn send(&mut self, commands: &str) {
        self.try_send(commands).unwrap();
    }

    #[track_caller]
    pub fn expect(&mut self, replies: &str) {
        let expected = replies.replace('\n', "\r\n");
        let mut found = vec![0; expected.len()];
        self.wire.read_exact(&mut found).unwrap();
        let found = String::from_utf8_lossy(&found);
        assert!(found == expected, "expected {expected:.200}, found {found:.200}");
    }

    #[track_caller]
    pub fn ask(&mut self, commands: &str, replies: &str) {
        self.send(commands);
        self.expect(replies);
    }

    /// The next line, without its line ending.
    pub fn line(&mut self) -> String {
        let mut line = String::new();
        assert!(self.wire.read_line(&mut line).unwrap() > 0, "the connection has ended");
        line.trim_end().to_owned()
    }

    /// Sends a command. Returns its reply: the first line, or the content of a bulk string.
    pub fn call(&mut self, command: &str) -> String {
        self.send(&format!("{command}\n"));
        let line = self.line();
        let Some(Ok(len)) = line.strip_prefix('$').map(str::parse::<usize>) else { return line };
        let mut bulk = vec![0; len + 2];
        self.wire.read_exact(&mut bulk).unwrap();
        String::from_utf8_lossy(&bulk[..len]).into_owned()
    }

    pub fn id(&mut self) -> u64 {
        self.call("CLIENT ID")[1..].parse().unwrap()
    }

    /// Stores a value of `len` bytes, and returns the reply to a `GET` of it.
    pub fn store(&mut self, key: &str, len: usize) -> String {
        let bulk = format!("${len}\n{}\n", "x".repeat(len));
        self.ask(&format!("*3\n$3\nSET\n${}\n{key}\n{bulk}", key.len()), "+OK\n");
        bulk
    }

    /// Shuts down the sending side.
    pub fn half_close(&mut self) {
        let wire = self.wire.get_mut();
        if let Some(tls) = &mut wire.tls {
            tls.send_close_notify();
            Stream::new(tls, &mut wire.socket).flush().unwrap();
        }
        wire.socket.shutdown(Shutdown::Write).unwrap();
    }

    /// Closes the connection as a crashed process with unread input does.
    pub fn reset(self) {
        self.socket().set_linger(Some(Duration::ZERO)).unwrap();
    }

    /// Reads until the connection ends, and returns the data.
    pub fn rest(&mut self) -> String {
        let mut rest = Vec::new();
        if let Err(error) = self.wire.read_to_end(&mut rest) {
            let has_ended = [ErrorKind::ConnectionReset, ErrorKind::UnexpectedEof];
            assert!(has_ended.contains(&error.kind()), "{error}");
        }
        String::from_utf8_lossy(&rest).replace("\r\n", "\n")
    }
}

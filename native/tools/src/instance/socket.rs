//! The client's side of the control socket. `FerricStore.Control.Session` describes the protocol.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use socket2::{Domain, SockAddr, Type};

use crate::platform::{Os, Platform, kernel};

/// Leaves space for a tilde and a hash.
const MAX_NODE_LEN: usize = Os::MAX_SOCKET_NAME_LEN - 17;
/// Connecting blocks only while the backlog of a frozen server is full.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// As in `FerricStore.Control`.
const MAX_FRAME_LEN: usize = 1 << 20;
const INPUT_CHUNK_LEN: usize = 64 << 10;

/// The name of a node's control socket: the node's name, shortened if it is long.
pub(crate) fn name(node: &str) -> String {
    match node.get(..MAX_NODE_LEN).filter(|start| start.len() < node.len()) {
        Some(start) => format!("{start}~{:016x}", xxhash_rust::xxh3::xxh3_64(node.as_bytes())),
        None => node.to_owned(),
    }
}

/// The result of a command that the server has run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Exit {
    pub status: u8,
    /// For the standard error; empty if there is nothing to report.
    pub message: String,
}

/// A connection, good for one command.
pub(crate) struct Socket(socket2::Socket);

impl Socket {
    pub(super) fn connect(name: &str) -> Option<Socket> {
        Os::socket_addresses(name).iter().find_map(|address| Socket::connect_to(address).ok())
    }

    fn connect_to(address: &str) -> io::Result<Socket> {
        let socket = socket2::Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.set_write_timeout(Some(CONNECT_TIMEOUT))?;
        socket.connect(&SockAddr::unix(address)?)?;
        socket.set_write_timeout(None)?;
        Ok(Socket(socket))
    }

    /// The process that listens, according to the kernel. If the peer could name itself, an
    /// impostor would be sent the token of the real server.
    pub(super) fn peer(&self) -> Option<u32> {
        kernel::peer(self.0.as_fd())
    }

    /// Limits the wait for each frame.
    pub(crate) fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.0.set_read_timeout(Some(timeout))
    }

    /// Runs a command in the server, with this process's standard input and output.
    pub(crate) fn run(self, token: &str, command: &[&str]) -> Result<Exit, String> {
        self.exchange(token, command, &mut io::stdin(), &mut io::stdout()).map_err(|error| {
            match error.kind() {
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => {
                    "the server closed the connection before the command finished".to_owned()
                }
                ErrorKind::WouldBlock => "the server does not respond".to_owned(),
                _ => format!("the command was interrupted: {error}"),
            }
        })
    }

    /// The output of a command that needs no input, if it succeeds.
    pub(crate) fn ask(self, token: &str, command: &[&str], max_bytes: usize) -> Option<String> {
        let mut output = vec![0; max_bytes];
        let mut free = &mut output[..];
        let exit = self.exchange(token, command, &mut io::empty(), &mut free).ok()?;
        let len = max_bytes - free.len();
        (exit.status == 0).then(|| String::from_utf8_lossy(&output[..len]).into_owned())
    }

    fn exchange(
        mut self,
        token: &str,
        command: &[&str],
        input: &mut dyn Read,
        output: &mut dyn Write,
    ) -> io::Result<Exit> {
        self.send(format!("{token}\0{}", command.join("\0")).as_bytes())?;
        loop {
            match &self.receive()?[..] {
                [b'o', text @ ..] => output.write_all(text).and_then(|()| output.flush())?,
                [b'r'] => {
                    let mut frame = vec![b'i'; 1 + INPUT_CHUNK_LEN];
                    let len = input.read(&mut frame[1..])?;
                    self.send(&frame[..1 + len])?;
                }
                [b'x', status, message @ ..] => {
                    let message = String::from_utf8_lossy(message).into_owned();
                    return Ok(Exit { status: *status, message });
                }
                _ => return Err(io::Error::other("the server sent an unknown frame")),
            }
        }
    }

    fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        if frame.len() > MAX_FRAME_LEN {
            return Err(io::Error::other("its arguments are longer than 1 MiB"));
        }
        self.0.write_all(&[&(frame.len() as u32).to_be_bytes(), frame].concat())
    }

    fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut len = [0; 4];
        self.0.read_exact(&mut len)?;
        let len = u32::from_be_bytes(len) as usize;
        if len > MAX_FRAME_LEN {
            return Err(io::Error::other("the server sent a frame of more than 1 MiB"));
        }
        let mut frame = vec![0; len];
        self.0.read_exact(&mut frame).map(|()| frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_node_names_get_distinct_sockets_that_are_listed() {
        let node = |last| format!("{}@{}{last}", std::process::id(), "h".repeat(240));
        let (name, other) = (name(&node('a')), name(&node('b')));
        let listener = socket2::Socket::new(Domain::UNIX, Type::STREAM, None).expect("a socket");
        let place = Os::prepare_socket(&name).expect("prepared");
        // As `FerricStore.Control` reads it.
        let address = if place.starts_with('/') { place } else { format!("\0{place}") };
        listener.bind(&SockAddr::unix(&address).expect("short")).expect("free");
        listener.listen(8).expect("listening");
        assert!(Os::socket_names().contains(&name) && Socket::connect(&other).is_none());
        assert_eq!(Socket::connect(&name).expect("connected").peer(), Some(std::process::id()));
        if address.starts_with('/') {
            std::fs::remove_file(address).expect("removed");
        }
    }

    #[test]
    fn a_command_gets_input_and_returns_output_and_a_status() {
        let (client, server) =
            socket2::Socket::pair(Domain::UNIX, Type::STREAM, None).expect("two");
        let mut server = Socket(server);
        for frame in [&b"oname? "[..], b"r", b"r", b"x\x01no"] {
            server.send(frame).expect("sent");
        }
        let mut output = Vec::new();
        let exit = Socket(client).exchange("t", &["rpc", "1"], &mut &b"a\n"[..], &mut output);
        assert_eq!(exit.expect("an exit"), Exit { status: 1, message: "no".into() });
        assert_eq!(output, b"name? ");
        for frame in [&b"t\0rpc\x001"[..], b"ia\n", b"i"] {
            assert_eq!(server.receive().expect("a frame"), frame);
        }
    }
}

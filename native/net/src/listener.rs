//! Listening sockets.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use ferric_server::clients::{Peer, Transport};
use mio::net::{TcpListener, UnixListener};
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use socket2::Socket;

use crate::platform::{Os, Platform};

/// When to try again after a failed accept, for instance because too many files are open.
pub(crate) const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// Consecutive failures that are put down to single clients. A socket that has stopped listening
/// reports one of the same errors for ever.
const MAX_CLIENT_ERRORS: u32 = 64;

/// A listening socket, which does not block.
pub(crate) enum Listener {
    Tcp(TcpListener),
    /// A Unix socket and its path, which serves as the address of both ends.
    Unix(UnixListener, String),
}

impl Listener {
    /// # Errors
    /// The descriptor is not a listening socket.
    pub(crate) fn new(socket: OwnedFd) -> io::Result<Listener> {
        let socket = Socket::from(socket);
        let address = socket.local_addr()?;
        if let Some(path) = address.as_pathname() {
            let path = path.to_string_lossy().into_owned();
            let listener = std::os::unix::net::UnixListener::from(OwnedFd::from(socket));
            return Ok(Listener::Unix(UnixListener::from_std(listener), path));
        }
        Ok(Listener::Tcp(TcpListener::from_std(socket.into())))
    }

    /// Several threads may watch the same socket.
    pub(crate) fn register(&self, registry: &Registry, token: Token) -> io::Result<()> {
        registry.register(&mut SourceFd(&self.fd().as_raw_fd()), token, Interest::READABLE)
    }

    /// Closes the socket. On Linux that frees its port even if another process still has it.
    pub(crate) fn close(self) {
        Os::stop_listening(self.fd());
    }

    fn fd(&self) -> BorrowedFd<'_> {
        match self {
            Listener::Tcp(listener) => listener.as_fd(),
            Listener::Unix(listener, _) => listener.as_fd(),
        }
    }

    /// The next client, if there is one.
    ///
    /// # Errors
    /// Resources are exhausted, for instance file descriptors, or the socket no longer listens.
    pub(crate) fn accept(&self) -> io::Result<Option<(Socket, Peer)>> {
        let mut failures = 0;
        loop {
            let accepted = match self {
                Listener::Tcp(listener) => listener.accept().and_then(|(stream, address)| {
                    let peer = tcp_peer(address, stream.local_addr()?);
                    Ok((std::net::TcpStream::from(stream).into(), peer))
                }),
                Listener::Unix(listener, path) => listener.accept().map(|(stream, _)| {
                    (
                        OwnedFd::from(std::os::unix::net::UnixStream::from(stream)).into(),
                        unix_peer(path),
                    )
                }),
            };
            match accepted {
                Ok(client) => return Ok(Some(client)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                // The client has already disconnected.
                Err(error) if is_client_error(&error) && failures < MAX_CLIENT_ERRORS => {
                    failures += 1;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

fn is_client_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::Interrupted
            | ErrorKind::ConnectionAborted
            | ErrorKind::ConnectionReset
            | ErrorKind::NotConnected
            | ErrorKind::InvalidInput
    )
}

fn tcp_peer(address: SocketAddr, local: SocketAddr) -> Peer {
    Peer {
        address: shown(address),
        local: shown(local),
        transport: Transport::Tcp,
        loopback: is_loopback(address.ip()),
    }
}

fn unix_peer(path: &str) -> Peer {
    Peer {
        address: path.to_owned(),
        local: path.to_owned(),
        transport: Transport::Unix,
        loopback: true,
    }
}

/// Formats an address, omitting the interface of a link-local one.
fn shown(address: SocketAddr) -> String {
    match address.ip() {
        IpAddr::V4(ip) => format!("{ip}:{}", address.port()),
        IpAddr::V6(ip) => format!("[{ip}]:{}", address.port()),
    }
}

/// Whether a client at this address is on the same machine, for protected mode.
fn is_loopback(ip: IpAddr) -> bool {
    // A dual-stack socket reports IPv4 clients with IPv4-mapped addresses.
    ip.to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn accepting_on_a_socket_that_has_stopped_listening_fails() {
        let socket = Socket::from(std::net::TcpListener::bind("127.0.0.1:0").expect("a port"));
        socket.shutdown(std::net::Shutdown::Read).expect("it listens");
        let listener = Listener::new(socket.into()).expect("a socket");
        assert_eq!(listener.accept().err().map(|it| it.kind()), Some(ErrorKind::InvalidInput));
    }

    #[test]
    fn addresses_are_shown_as_people_write_them() {
        let cases = [
            ("127.8.0.1:6379", "127.8.0.1:6379", true),
            ("[::1]:6379", "[::1]:6379", true),
            ("[::ffff:127.0.0.1]:1", "[::ffff:127.0.0.1]:1", true),
            ("[fe80::1%2]:7", "[fe80::1]:7", false),
            ("192.168.0.1:80", "192.168.0.1:80", false),
        ];
        for (address, text, is_local) in cases {
            let address: SocketAddr = address.parse().expect("an address");
            assert_eq!((shown(address), is_loopback(address.ip())), (text.to_owned(), is_local));
        }
    }
}

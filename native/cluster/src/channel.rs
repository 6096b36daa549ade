//! An authenticated, encrypted connection between two nodes' hosts, apart from Raft's traffic.

use std::io::{ErrorKind, Read, Result, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::time::Duration;

use crate::platform;
use crate::stream::{Stream, send_records};

/// A non-blocking connection. After a write, call [`Write::flush`] until it succeeds.
pub struct Channel(Stream);

impl Channel {
    pub(crate) fn new(stream: Stream) -> Result<Channel> {
        stream.socket().set_nonblocking(true)?;
        // The hosts decide how long a peer may stall: closing fails the writes that are in flight.
        platform::set_unacknowledged_timeout(stream.socket(), Duration::from_secs(600))?;
        Ok(Channel(stream))
    }
}

impl AsRawFd for Channel {
    fn as_raw_fd(&self) -> RawFd {
        self.0.socket().as_raw_fd()
    }
}

impl Read for Channel {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Channel {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.flush()?;
        match &mut self.0 {
            Stream::Tls(session, _) => session.writer().write(bytes),
            Stream::Plain(_) => Err(ErrorKind::Unsupported.into()),
        }
    }

    fn flush(&mut self) -> Result<()> {
        match &mut self.0 {
            Stream::Tls(session, socket) => send_records(session, socket.get_ref()),
            Stream::Plain(_) => Ok(()),
        }
    }
}

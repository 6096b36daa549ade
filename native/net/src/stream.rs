//! A non-blocking socket, with or without TLS. Nothing above this file knows which.

use std::io::{self, BufRead, ErrorKind, IoSlice, Read, Write};
use std::net::Shutdown;
use std::os::fd::{AsRawFd, RawFd};

use mio::event::Event;
use rustls::ServerConnection;
use socket2::Socket;

/// Bytes that are read with one system call.
pub(crate) const READ_SIZE: usize = 64 << 10;

/// A thread's read buffers. Connections share them, so an idle connection has no buffer.
#[derive(Default)]
pub(crate) struct ReadBuffers {
    raw: Vec<u8>,
    decrypted: Vec<u8>,
}

pub(crate) struct Stream {
    socket: Socket,
    /// The TLS session, whose handshake is complete.
    tls: Option<Box<ServerConnection>>,
    /// [`Stream::read`] may return something. Events are edge-triggered, so this is remembered.
    pub readable: bool,
    /// The peer sends nothing more. What it has sent may still be unread.
    pub hung_up: bool,
    /// Everything that the peer has sent has been read.
    pub ended: bool,
}

impl Stream {
    pub(crate) fn new(socket: Socket, tls: Option<Box<ServerConnection>>) -> Stream {
        Stream { socket, tls, readable: true, hung_up: false, ended: false }
    }

    pub(crate) fn socket(&self) -> &Socket {
        &self.socket
    }

    pub(crate) fn fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }

    pub(crate) fn note(&mut self, event: &Event) {
        self.hung_up |= event.is_read_closed() || event.is_error();
        self.readable |= (event.is_readable() || self.hung_up) && !self.ended;
    }

    /// Reads with one system call. An empty result does not mean the end: see [`Stream::ended`].
    ///
    /// # Errors
    /// The connection is broken, or the peer violates TLS.
    pub(crate) fn read<'b>(&mut self, buffers: &'b mut ReadBuffers) -> io::Result<&'b [u8]> {
        self.read_up_to(READ_SIZE, buffers)
    }

    /// [`Stream::read`] with a `limit` of at most [`READ_SIZE`].
    #[inline(always)]
    pub(crate) fn read_up_to<'b>(
        &mut self,
        limit: usize,
        buffers: &'b mut ReadBuffers,
    ) -> io::Result<&'b [u8]> {
        buffers.raw.resize(READ_SIZE, 0);
        let len = match unless_blocked(|| (&self.socket).read(&mut buffers.raw[..limit]))? {
            Some(len) => {
                self.ended = len == 0;
                // A short read has drained the socket, but after a hang-up no further event reports
                // the end of the stream.
                self.readable = len == limit || self.hung_up;
                len
            }
            None => {
                self.readable = false;
                0
            }
        };
        let mut bytes = &buffers.raw[..len];
        if let Some(tls) = &mut self.tls {
            buffers.decrypted.clear();
            self.ended |= decrypt(tls, bytes, &mut buffers.decrypted)?;
            bytes = &buffers.decrypted;
        }
        if self.ended {
            (self.hung_up, self.readable) = (true, false);
        }
        Ok(bytes)
    }

    /// Writes as much of `bytes` as the socket accepts, and returns the count. With TLS, up to 64
    /// KiB of those may still be buffered here: see [`Stream::is_flushed`].
    ///
    /// # Errors
    /// The connection is broken.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut written = 0;
        let Some(tls) = &mut self.tls else {
            while written < bytes.len()
                && let Some(len) = unless_blocked(|| (&self.socket).write(&bytes[written..]))?
            {
                written += len;
            }
            return Ok(written);
        };
        while flush_tls(tls, &self.socket)? && written < bytes.len() {
            match tls.writer().write(&bytes[written..])? {
                0 => return Err(ErrorKind::WriteZero.into()),
                len => written += len,
            }
        }
        Ok(written)
    }

    /// A vectored [`Stream::write`] that advances `parts` by the bytes written. It stops silently
    /// at an error, which the next write reports.
    pub(crate) fn write_parts(&mut self, parts: &mut &mut [IoSlice<'_>]) {
        while let Some(first) = parts.first() {
            let written = match self.tls {
                None => unless_blocked(|| (&self.socket).write_vectored(parts)).ok().flatten(),
                Some(_) => self.write(first).ok(),
            };
            match written {
                None | Some(0) => return,
                Some(len) => IoSlice::advance_slices(parts, len),
            }
        }
    }

    /// Whether the kernel has everything that was written. If not, a further write sends more.
    pub(crate) fn is_flushed(&self) -> bool {
        self.tls.as_ref().is_none_or(|tls| !tls.wants_write())
    }

    /// Tells the peer that nothing more will be written.
    pub(crate) fn shut_down(&mut self, how: Shutdown) {
        self.notify_close();
        // The peer may have closed the connection already.
        let _ = self.socket.shutdown(how);
    }

    /// Sends `reply` to a new client and closes the connection.
    pub(crate) fn refuse(mut self, reply: &str) {
        // Errors are ignored: a new socket has space for the reply, and the client may have
        // disconnected.
        let _ = self.write(reply.as_bytes());
    }

    fn notify_close(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.send_close_notify();
            // A peer that does not read sees the connection end without the close notification.
            let _ = flush_tls(tls, &self.socket);
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.notify_close();
    }
}

/// Decrypts all of `records`; rustls keeps an incomplete one. True if the peer has ended the
/// stream.
fn decrypt(
    tls: &mut ServerConnection,
    mut records: &[u8],
    plaintext: &mut Vec<u8>,
) -> io::Result<bool> {
    loop {
        let mut reader = tls.reader();
        match reader.fill_buf() {
            Ok([]) => return Ok(true),
            Ok(chunk) => {
                let len = chunk.len();
                plaintext.extend_from_slice(chunk);
                reader.consume(len);
            }
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            Err(_) if records.is_empty() => return Ok(false),
            Err(_) => {
                tls.read_tls(&mut records)?;
                tls.process_new_packets().map_err(io::Error::other)?;
            }
        }
    }
}

/// Sends the records that rustls has ready. False if the socket does not take them all.
pub(crate) fn flush_tls(tls: &mut ServerConnection, mut socket: &Socket) -> io::Result<bool> {
    while tls.wants_write() {
        if unless_blocked(|| tls.write_tls(&mut socket))?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The result of a system call on a non-blocking socket; `None` if it would block.
pub(crate) fn unless_blocked<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<Option<T>> {
    loop {
        match call() {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            result => return result.map(Some),
        }
    }
}

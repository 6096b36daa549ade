//! A blocking connection to another node, encrypted unless that node is too old for it.

use std::io::{BufReader, Error, ErrorKind, Read, Result, Write};
use std::net::TcpStream;
use std::time::Duration;

use rustls::Connection;

use ferric_runtime::watchdog;

use crate::tls;

/// Bytes per system call. On its own, rustls would read 4 KiB at a time.
const BUFFER_BYTES: usize = 128 << 10;
const EXPORTER_LABEL: &[u8] = b"EXPORTER-ferricstore-peer";

/// A write is complete when it returns, so there is nothing to flush. A read that has timed out
/// can be repeated; after any other error the stream is unusable.
pub(crate) enum Stream {
    Plain(TcpStream),
    Tls(Box<Connection>, BufReader<TcpStream>),
}

impl Stream {
    /// Runs the TLS handshake, which does not authenticate the peer.
    pub(crate) fn encrypt(mut socket: TcpStream, dials: bool) -> Result<Stream> {
        let mut session = tls::session(dials)?;
        session.set_buffer_limit(Some(BUFFER_BYTES));
        while session.is_handshaking() {
            session.complete_io(&mut socket)?;
        }
        send_records(&mut session, &socket)?;
        Ok(Stream::Tls(Box::new(session), BufReader::with_capacity(BUFFER_BYTES, socket)))
    }

    /// A value that only the two ends of this TLS session know. Empty without TLS.
    pub(crate) fn channel_binding(&self) -> Result<Vec<u8>> {
        let Stream::Tls(session, _) = self else { return Ok(Vec::new()) };
        session.export_keying_material(vec![0; 32], EXPORTER_LABEL, None).map_err(Error::other)
    }

    /// For socket options only: data must pass through the stream.
    pub(crate) fn socket(&self) -> &TcpStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(_, socket) => socket.get_ref(),
        }
    }

    /// Sets how long each read and each write may block.
    pub(crate) fn set_timeout(&self, timeout: Duration) -> Result<()> {
        self.socket().set_read_timeout(Some(timeout))?;
        self.socket().set_write_timeout(Some(timeout))
    }

    /// Whether a peer that never sends data has closed the connection. TLS messages without data,
    /// such as key updates, are processed and do not count.
    pub(crate) fn has_ended(&mut self) -> bool {
        let read = self.socket().set_nonblocking(true).and_then(|()| self.read(&mut [0]));
        let is_open = read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        !is_open || self.socket().set_nonblocking(false).is_err()
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        watchdog::progress();
        let (session, socket) = match self {
            Stream::Plain(socket) => return socket.read(buffer),
            Stream::Tls(session, socket) => (session, socket),
        };
        loop {
            match session.reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // Every message states its length, so truncation shows without a closing alert.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                read => return read,
            }
            session.read_tls(socket)?;
            session.process_new_packets().map_err(Error::other)?;
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        watchdog::progress();
        match self {
            Stream::Plain(socket) => socket.write(bytes),
            Stream::Tls(session, socket) => {
                // A pending key update would count against the buffer's limit.
                send_records(session, socket.get_ref())?;
                let len = session.writer().write(bytes)?;
                send_records(session, socket.get_ref())?;
                Ok(len)
            }
        }
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

pub(crate) fn send_records(session: &mut Connection, mut socket: &TcpStream) -> Result<()> {
    while session.wants_write() {
        match session.write_tls(&mut socket) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::net::TcpListener;

    /// The two ends of a loopback connection, the dialing one first.
    pub(crate) fn sockets() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let dialer = TcpStream::connect(listener.local_addr().expect("bound")).expect("it listens");
        (dialer, listener.accept().expect("connected").0)
    }

    fn encrypted() -> (Stream, Stream) {
        let (dialer, acceptor) = sockets();
        let acceptor = std::thread::spawn(|| Stream::encrypt(acceptor, false));
        let dialer = Stream::encrypt(dialer, true).expect("a session");
        (dialer, acceptor.join().expect("no panic").expect("a session"))
    }

    fn update_keys(stream: &mut Stream) {
        let Stream::Tls(session, socket) = stream else { panic!("not encrypted") };
        session.refresh_traffic_keys().expect("TLS 1.3");
        send_records(session, socket.get_ref()).expect("sent");
    }

    fn await_input(stream: &Stream) {
        stream.socket().peek(&mut [0]).expect("data or the end");
    }

    #[test]
    fn a_key_update_is_not_the_end_of_a_connection() {
        let (mut dialer, mut acceptor) = encrypted();
        update_keys(&mut acceptor);
        await_input(&dialer);
        assert!(!dialer.has_ended());
        dialer.write_all(b"x").expect("sent");
        acceptor.read_exact(&mut [0]).expect("received");
        drop(acceptor);
        await_input(&dialer);
        assert!(dialer.has_ended());
    }

    #[test]
    fn data_flows_one_way_across_many_key_updates() {
        let (mut dialer, mut acceptor) = encrypted();
        let data: Vec<u8> = (0..3 * BUFFER_BYTES).map(|n| (n % 251) as u8).collect();
        let mut received = Vec::new();
        std::thread::scope(|scope| {
            scope.spawn(|| acceptor.read_to_end(&mut received).expect("received"));
            let (large, rest) = data.split_at(2 * BUFFER_BYTES + 1);
            for part in std::iter::once(large).chain(rest.chunks(1000)) {
                dialer.write_all(part).expect("sent");
                update_keys(&mut dialer);
            }
            drop(dialer);
        });
        assert!(received == data);
    }

    #[test]
    fn a_read_that_times_out_within_a_record_can_be_repeated() {
        let (mut dialer, mut acceptor) = encrypted();
        let Stream::Tls(session, socket) = &mut dialer else { panic!("not encrypted") };
        let mut record = Vec::new();
        session.writer().write_all(b"frame").expect("buffered");
        session.write_tls(&mut record).expect("encrypted");
        socket.get_ref().write_all(&record[..9]).expect("sent");
        await_input(&acceptor);
        acceptor.set_timeout(Duration::from_millis(1)).expect("set");
        let mut data = [0; 5];
        assert_eq!(acceptor.read(&mut data).expect_err("incomplete").kind(), ErrorKind::WouldBlock);
        socket.get_ref().write_all(&record[9..]).expect("sent");
        acceptor.set_timeout(Duration::from_secs(60)).expect("set");
        acceptor.read_exact(&mut data).expect("complete");
        assert_eq!(&data, b"frame");
    }
}

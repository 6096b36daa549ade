//! The messages of a snapshot transfer. Each is a [`Kind`], a 32-bit length and a payload.
//!
//! ```text
//! sender                       receiver
//!                           ◄─ Ready
//! Header, Files             ─►
//!                           ◄─ Present
//!   File                    ─►            ┐
//!                           ◄─ Digests    │ for each file
//!   Data or Keep per chunk  ─►            │
//!   End                     ─►            ┘
//! Finish                    ─►
//!                           ◄─ Installed
//! ```
//!
//! Either side may send `Working` or `Failed` in place of any message.

use std::io::{Read, Write};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use ferric_consensus::FrameId;
use xxhash_rust::xxh3::xxh3_128;

use super::{Error, Result};
use crate::platform;
use crate::stream::Stream;

/// Files are compared and sent in chunks of this size.
pub(super) const CHUNK: usize = 1 << 20;
/// Enough for the list of a million files, and the digests of a file of 4 TiB.
const MAX_PAYLOAD: usize = 64 << 20;
/// How long the other side may be silent, or read nothing.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Work that takes longer than this, plus its bytes at [`MIN_DISK_RATE`], counts as hung.
const MAX_WORK: Duration = Duration::from_secs(600);
const MIN_DISK_RATE: u64 = 4 << 20;

/// Not CRC-32C: data that contains its own CRC can change without changing the CRC of the whole.
pub(super) type Digest = [u8; 16];

pub(super) fn digest(bytes: &[u8]) -> Digest {
    xxh3_128(bytes).to_le_bytes()
}

pub(super) fn encode_frame(frame: FrameId) -> [u8; 16] {
    (u128::from(frame.term) << 64 | u128::from(frame.number)).to_le_bytes()
}

pub(super) fn decode_frame(bytes: [u8; 16]) -> FrameId {
    let both = u128::from_le_bytes(bytes);
    FrameId { number: both as u64, term: (both >> 64) as u64 }
}

/// The offset and length of each chunk of a file.
pub(super) fn chunks(len: u64) -> impl Iterator<Item = (u64, usize)> {
    (0..len).step_by(CHUNK).map(move |at| (at, (len - at).min(CHUNK as u64) as usize))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The sender of this message is alive, and busy with its disk.
    Working = 0,
    /// Why the sender of this message aborts the transfer, as text.
    Failed = 1,
    /// No other transfer is in progress.
    Ready = 2,
    /// A frame that the snapshot contains, and the sender's configuration.
    Header = 3,
    /// The name and maximum length of each file, in JSON.
    Files = 4,
    /// For each of those files, 1 if the receiver has one of that name and length, else 0.
    Present = 5,
    /// The name and length of the file that follows, in JSON.
    File = 6,
    /// The digests of the chunks that the receiver has of that file.
    Digests = 7,
    /// The next chunk.
    Data = 8,
    /// The receiver already has the next chunk.
    Keep = 9,
    /// The digest of the digests of all chunks of the file.
    End = 10,
    /// There are no more files.
    Finish = 11,
    /// The snapshot has replaced the receiver's store.
    Installed = 12,
}

pub(super) fn set_timeouts(stream: &Stream) -> std::io::Result<()> {
    // This timeout also runs while a live receiver reads nothing, as during a slow sync.
    platform::set_unacknowledged_timeout(stream.socket(), TIMEOUT)?;
    stream.set_timeout(TIMEOUT)
}

/// One end of a transfer.
pub(super) struct Channel<'s> {
    stream: &'s mut Stream,
    buffer: Vec<u8>,
}

impl<'s> Channel<'s> {
    pub(super) fn new(stream: &'s mut Stream) -> Result<Channel<'s>> {
        set_timeouts(stream)?;
        Ok(Channel { stream, buffer: Vec::new() })
    }

    pub(super) fn send(&mut self, kind: Kind, payload: &[u8]) -> Result<()> {
        let [a, b, c, d] = (payload.len() as u32).to_le_bytes();
        self.stream.write_all(&[kind as u8, a, b, c, d])?;
        Ok(self.stream.write_all(payload)?)
    }

    /// The next message, which must be of one of the `expected` kinds.
    pub(super) fn receive(&mut self, expected: &[Kind]) -> Result<(Kind, &[u8])> {
        loop {
            let mut head = [0; 5];
            self.stream.read_exact(&mut head)?;
            let [code, len @ ..] = head;
            let len = u32::from_le_bytes(len) as usize;
            let mut kinds = expected.iter().chain(&[Kind::Working, Kind::Failed]);
            let kind = kinds.find(|kind| **kind as u8 == code).filter(|_| len <= MAX_PAYLOAD);
            let kind = *kind.ok_or(Error::Malformed)?;
            if self.buffer.len() < len {
                self.buffer.resize(len, 0);
            }
            self.stream.read_exact(&mut self.buffer[..len])?;
            match kind {
                Kind::Working => {}
                Kind::Failed => {
                    return Err(Error::Peer(String::from_utf8_lossy(&self.buffer[..len]).into()));
                }
                _ => return Ok((kind, &self.buffer[..len])),
            }
        }
    }

    pub(super) fn expect(&mut self, kind: Kind) -> Result<&[u8]> {
        Ok(self.receive(&[kind])?.1)
    }

    /// Runs `work`, which handles about `bytes` on disk, and sends the peer heartbeats meanwhile.
    pub(super) fn working<T>(&mut self, bytes: u64, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let limit = MAX_WORK + Duration::from_secs(bytes / MIN_DISK_RATE);
        let (started, (running, ended)) = (Instant::now(), channel::<()>());
        std::thread::scope(|scope| {
            // A broken connection is detected at the next message.
            let heartbeat = move || {
                while ended.recv_timeout(HEARTBEAT_INTERVAL) == Err(RecvTimeoutError::Timeout)
                    && started.elapsed() < limit
                    && self.send(Kind::Working, &[]).is_ok()
                {}
            };
            let _running = running;
            let thread = std::thread::Builder::new().name("ferric-snapshot".into());
            thread.spawn_scoped(scope, heartbeat).map_err(Error::Thread)?;
            work()
        })
    }

    /// Reports a local error to the peer, so that both logs name the cause.
    pub(super) fn report(&mut self, error: &Error) {
        let is_local = !matches!(error, Error::Connection(_) | Error::Peer(_));
        if is_local && self.send(Kind::Failed, error.to_string().as_bytes()).is_ok() {
            // Closing with unread data would reset the connection, and could discard the message.
            let _ = self.stream.socket().shutdown(std::net::Shutdown::Write);
            let _ = std::io::copy(self.stream, &mut std::io::sink());
        }
    }
}

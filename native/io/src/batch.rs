//! Batched reads for a dedicated thread.

use std::fmt;
use std::io::Result;
use std::sync::Arc;

use super::File;

mod immediate;
mod pool;

pub(super) use immediate::ImmediateReader;
pub(super) use pool::PoolReader;

/// Upper limit on a reader's reads in flight, whatever depth was requested.
pub(super) const MAX_DEPTH: usize = 1024;

/// The bytes of buffers that a reader keeps for later reads, if it is the only one.
pub(super) const MAX_SPARE_BYTES: usize = 16 << 20;
/// Enough for a full queue of short reads.
const MIN_SPARE_BYTES: usize = 2 << 20;

pub(super) fn spare_bytes_for_one_of(readers: usize) -> usize {
    (MAX_SPARE_BYTES / readers).max(MIN_SPARE_BYTES)
}

/// A read request.
pub struct Read {
    /// The file, kept open until the read has finished.
    pub file: Arc<dyn File>,
    /// The file offset in bytes.
    pub offset: u64,
    /// The length in bytes; 0 is allowed.
    pub len: usize,
    /// Whether to go through the page cache: for small parts of a file that are read often.
    pub cached: bool,
    /// The caller's identifier, returned with the outcome.
    pub token: u64,
}

impl fmt::Debug for Read {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { offset, len, token, .. } = self;
        write!(f, "Read {{ offset: {offset}, len: {len}, token: {token} }}")
    }
}

/// Makes the reader's current or next [`BatchReader::wait`] return. Any thread may call it.
pub type Waker = Arc<dyn Fn() + Send + Sync>;

/// Keeps many reads of one thread in flight. Dropping it waits for them.
pub trait BatchReader: Send {
    /// Accepts a read, or returns it if [`BatchReader::depth`] reads are unfinished. The read may
    /// be deferred until the next [`BatchReader::wait`], so that a batch takes one system call.
    fn submit(&mut self, read: Read) -> std::result::Result<(), Read>;

    /// The maximum number of unfinished reads.
    fn depth(&self) -> usize;

    /// Accepted reads whose outcome has not been delivered yet.
    fn in_flight(&self) -> usize;

    /// Sleeps until a read has finished or the waker has been called, then calls `done` for every
    /// finished read, with its token and its bytes. The reader reuses the buffer afterwards.
    /// Returns the number of reads, which is 0 only after a call of the waker.
    ///
    /// A read fails with `UnexpectedEof` when the file ends inside the range, `InvalidInput` for a
    /// range that no file can have, or the device's error. Short transfers, `EINTR` and `EAGAIN`
    /// are handled here.
    fn wait(&mut self, done: &mut dyn FnMut(u64, Result<&[u8]>)) -> usize;

    /// Keeps fewer buffers for later reads, because this is one of so many readers.
    fn share_buffer_limit(&mut self, _readers: usize) {}

    /// A handle that interrupts a wait from another thread. It may outlive the reader.
    fn waker(&self) -> Waker;
}

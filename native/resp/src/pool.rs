//! Large buffers that requests and replies reuse.
//!
//! The allocator returns such buffers to the system, so that each new one costs a page fault and
//! zeroing for every page: more than everything else that a large GET or SET does.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Smaller buffers come cheaply from the allocator.
const MIN_BYTES: usize = 64 << 10;
/// Larger ones are too rare to keep.
const MAX_BYTES: usize = 8 << 20;
/// Capacity of all buffers in the pool.
const POOL_BYTES: usize = 32 << 20;
/// A buffer is reused only if it is at most this many times as large as needed.
const MAX_WASTE: usize = 4;

static POOL: Mutex<Pool> = Mutex::new(Pool::new());

/// Moves the contents of `buffer` to a pooled one if it cannot hold `len` bytes and one in the pool
/// can. It never allocates, so `len` may be what a client merely announces.
#[inline]
pub fn grow(buffer: &mut Vec<u8>, len: usize) {
    if len > buffer.capacity() && len > MIN_BYTES {
        replace(buffer, len);
    }
}

#[cold]
fn replace(buffer: &mut Vec<u8>, len: usize) {
    let Some(mut larger) = pool().take(len) else { return };
    larger.extend_from_slice(buffer);
    recycle(std::mem::replace(buffer, larger));
}

/// Call before appending `more` bytes. A buffer that is too long for the pool grows by an eighth, so
/// that it stays near the size that the memory budget has allowed.
#[inline]
pub fn avoid_doubling(buffer: &mut Vec<u8>, more: usize) {
    if buffer.len() > MAX_BYTES && more > buffer.capacity() - buffer.len() {
        buffer.reserve_exact(more + buffer.len() / 8);
    }
}

/// Frees a buffer, or keeps it for another request or reply.
#[inline]
pub fn recycle(buffer: Vec<u8>) {
    if (MIN_BYTES + 1..=MAX_BYTES).contains(&buffer.capacity()) {
        let refused = pool().put(buffer);
        drop(refused);
    }
}

/// Frees the buffers that have not been used since the last call. Call about once a second.
pub fn release_unused() {
    let unused = pool().take_unused();
    drop(unused);
}

/// The capacity of the buffers that wait to be reused.
pub fn bytes() -> usize {
    pool().bytes
}

/// Buffers are freed without this lock.
fn pool() -> MutexGuard<'static, Pool> {
    POOL.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Pool {
    /// Empty buffers, the most recently used last.
    buffers: Vec<Vec<u8>>,
    bytes: usize,
    /// The number of buffers at the front that are unused since the last [`Pool::take_unused`].
    unused: usize,
}

impl Pool {
    const fn new() -> Pool {
        Pool { buffers: Vec::new(), bytes: 0, unused: 0 }
    }

    fn take(&mut self, len: usize) -> Option<Vec<u8>> {
        let fitting = len..=len.saturating_mul(MAX_WASTE);
        let at = self.buffers.iter().rposition(|buffer| fitting.contains(&buffer.capacity()))?;
        self.unused -= usize::from(at < self.unused);
        self.bytes -= self.buffers[at].capacity();
        Some(self.buffers.remove(at))
    }

    /// Returns the buffer if the pool is full.
    fn put(&mut self, mut buffer: Vec<u8>) -> Option<Vec<u8>> {
        if self.bytes + buffer.capacity() > POOL_BYTES {
            return Some(buffer);
        }
        buffer.clear();
        self.bytes += buffer.capacity();
        self.buffers.push(buffer);
        None
    }

    fn take_unused(&mut self) -> Vec<Vec<u8>> {
        let unused: Vec<Vec<u8>> = self.buffers.drain(..self.unused).collect();
        self.bytes -= unused.iter().map(Vec::capacity).sum::<usize>();
        self.unused = self.buffers.len();
        unused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_buffer_comes_back_empty_and_only_if_its_size_fits() {
        let mut pool = Pool::new();
        assert!(pool.put(vec![7; MIB]).is_none());
        assert!(pool.take(MIB + 1).is_none() && pool.take(MIB / 5).is_none());
        assert_eq!(pool.take(MIB / 2).map(|it| (it.len(), it.capacity())), Some((0, MIB)));
        assert_eq!(pool.bytes, 0);
    }

    #[test]
    fn the_pool_is_bounded() {
        let mut pool = Pool::new();
        let kept = (0..100).filter(|_| pool.put(Vec::with_capacity(MIB)).is_none());
        assert_eq!(kept.count(), POOL_BYTES / MIB);
    }

    #[test]
    fn only_buffers_in_use_stay() {
        let mut pool = Pool::new();
        (0..5).for_each(|_| drop(pool.put(Vec::with_capacity(MIB))));
        assert!(pool.take_unused().is_empty());
        let used = pool.take(MIB).expect("one of five");
        pool.put(used);
        assert_eq!((pool.take_unused().len(), pool.bytes), (4, MIB));
        assert_eq!((pool.take_unused().len(), pool.bytes), (1, 0));
    }
}

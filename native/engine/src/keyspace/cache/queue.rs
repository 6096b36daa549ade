//! A queue of the read cache: entries in chunks, first in, first out.

use std::collections::VecDeque;
use std::sync::Arc;

use crossbeam_epoch::Guard;

use super::chunks::{Chunk, Chunks};
use super::entry::{HEAD, Head};

/// An entry takes at most this fraction (1/n) of a chunk, which bounds the space wasted at the
/// chunk's end. A larger one gets a chunk of its own.
const LARGEST_PART: usize = 4;

/// A chunk in a queue. Its entries lie between `passed` and `used`.
struct QueuedChunk {
    chunk: Chunk,
    used: usize,
    passed: usize,
}

impl QueuedChunk {
    /// Unused bytes after its entries.
    fn slack(&self) -> u64 {
        (self.chunk.len() - self.used) as u64
    }
}

/// Entries in insertion order, with the chunks that hold them.
#[derive(Default)]
pub(super) struct Queue {
    queued: VecDeque<QueuedChunk>,
    /// Whether entries can be appended to the last chunk.
    open: bool,
    /// Bytes that evicting the remaining entries would free: all memory except that before the
    /// oldest entry and the free end of the open chunk.
    held: u64,
    bytes: u64,
    entries: u64,
}

/// The entry at the front of a queue.
pub(super) struct Oldest<'g> {
    /// Its address, which is that of its record.
    pub address: u64,
    pub head: &'g Head,
    pub record: &'g [u8],
    /// Whether it has a chunk of its own.
    pub alone: bool,
}

impl Oldest<'_> {
    /// Bytes that moving it to the end of a queue copies.
    pub(super) fn copied_bytes(&self) -> u64 {
        if self.alone { 0 } else { self.record.len() as u64 }
    }
}

/// An entry in a chunk of its own that is in no queue yet.
pub(super) struct Large(Chunk);

impl Large {
    /// Whether a record of `len` bytes gets a chunk of its own.
    pub(super) fn is(len: usize, chunks: &Chunks) -> bool {
        HEAD + len > chunks.size() / LARGEST_PART
    }

    /// `None` if there is no memory for it now.
    pub(super) fn new(head: Head, record: &[u8], chunks: &Arc<Chunks>) -> Option<Large> {
        let chunk = chunks.take_sized(HEAD + record.len())?;
        // SAFETY: the chunk is as long as the entry and is not shared.
        unsafe { write(chunk.base(), head, record) };
        Some(Large(chunk))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }
}

/// # Safety
/// `at` must be a multiple of 8, with space for head and record that no other thread reads or
/// writes.
unsafe fn write(at: *mut u8, head: Head, record: &[u8]) {
    // SAFETY: guaranteed by the caller.
    unsafe {
        at.cast::<Head>().write(head);
        std::ptr::copy_nonoverlapping(record.as_ptr(), at.add(HEAD), record.len());
    }
}

impl Queue {
    pub(super) fn held(&self) -> u64 {
        self.held
    }

    /// Bytes of the queue's chunks.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn entries(&self) -> u64 {
        self.entries
    }

    /// How much `held` grows with an entry of `len` bytes.
    pub(super) fn growth(&self, len: usize) -> u64 {
        let left_over = match self.queued.back() {
            Some(last) if self.open && !self.has_space(len) => last.slack(),
            _ => 0,
        };
        len as u64 + left_over
    }

    /// Adds an entry at the end and returns its address; `None` if there is no memory for it now.
    pub(super) fn push(
        &mut self,
        head: Head,
        record: &[u8],
        chunks: &Arc<Chunks>,
        guard: &Guard,
    ) -> Option<u64> {
        let len = HEAD + record.len();
        if !self.has_space(len) {
            let chunk = chunks.take()?;
            self.close(guard);
            self.bytes += chunk.len() as u64;
            self.queued.push_back(QueuedChunk { chunk, used: 0, passed: 0 });
            self.open = true;
        }
        let last = self.queued.back_mut().expect("an open piece");
        let at = last.used;
        // SAFETY: the entry fits after the used part, into which no slot points, and the caller has
        // exclusive access to the cache. Lengths are multiples of 8.
        unsafe { write(last.chunk.base().add(at), head, record) };
        last.used += len;
        self.held += len as u64;
        self.entries += 1;
        Some(last.chunk.address() + (at + HEAD) as u64)
    }

    /// Removes the entry just added, for a record of `len` bytes. No slot ever pointed to it.
    pub(super) fn unpush(&mut self, len: usize) {
        let last = self.queued.back_mut().expect("an entry was just added");
        last.used -= HEAD + len;
        self.held -= (HEAD + len) as u64;
        self.entries -= 1;
    }

    /// Adds an entry with its own chunk, before the open chunk, and returns its address.
    pub(super) fn push_large(&mut self, Large(chunk): Large) -> u64 {
        let (address, len) = (chunk.address() + HEAD as u64, chunk.len());
        let item = QueuedChunk { chunk, used: len, passed: 0 };
        let at = self.queued.len() - usize::from(self.open);
        self.queued.insert(at, item);
        self.bytes += len as u64;
        self.held += len as u64;
        self.entries += 1;
        address
    }

    pub(super) fn oldest<'g>(&self, _guard: &'g Guard) -> Option<Oldest<'g>> {
        let first = self.queued.front().filter(|first| first.passed < first.used)?;
        let at = first.chunk.base().wrapping_add(first.passed).cast_const();
        // SAFETY: `passed` is the offset of an entry that `push` or `Large::new` wrote: a head, and
        // as many bytes as it says. They do not change, except for atomics, and the guard keeps the
        // chunk after the queue has retired it.
        let (head, record) = unsafe {
            let head = &*at.cast::<Head>();
            (head, std::slice::from_raw_parts(at.add(HEAD), head.len as usize))
        };
        let address = first.chunk.address() + (first.passed + HEAD) as u64;
        Some(Oldest { address, head, record, alone: HEAD + record.len() == first.chunk.len() })
    }

    /// Removes the entry that `oldest` returned. No slot may point to it any more.
    pub(super) fn pass(&mut self, oldest: &Oldest<'_>, guard: &Guard) {
        let is_open = self.open && self.queued.len() == 1;
        let Some(first) = self.queued.front_mut() else { return };
        let len = HEAD + oldest.record.len();
        first.passed += len;
        self.held -= len as u64;
        self.entries -= 1;
        if is_open || first.passed < first.used {
            return;
        }
        if let Some(first) = self.queued.pop_front() {
            self.held -= first.slack();
            self.bytes -= first.chunk.len() as u64;
            first.chunk.retire(guard);
        }
    }

    /// Takes out the entry that `oldest` returned, which has a chunk of its own; readers may still
    /// be using it.
    pub(super) fn pop_large(&mut self) -> Option<Large> {
        let first = self.queued.pop_front()?;
        self.held -= first.chunk.len() as u64;
        self.bytes -= first.chunk.len() as u64;
        self.entries -= 1;
        Some(Large(first.chunk))
    }

    /// Retires the open chunk if it has no entries left.
    pub(super) fn shrink(&mut self, guard: &Guard) {
        if self.entries == 0 {
            self.close(guard);
        }
    }

    /// Retires all chunks. No slot may point into them.
    pub(super) fn clear(&mut self, guard: &Guard) {
        self.queued.drain(..).for_each(|item| item.chunk.retire(guard));
        *self = Queue::default();
    }

    /// Stops appending to the open chunk.
    fn close(&mut self, guard: &Guard) {
        if !std::mem::take(&mut self.open) {
            return;
        }
        let Some(last) = self.queued.back() else { return };
        if last.passed < last.used {
            self.held += last.slack();
        } else if let Some(last) = self.queued.pop_back() {
            self.bytes -= last.chunk.len() as u64;
            last.chunk.retire(guard);
        }
    }

    fn has_space(&self, len: usize) -> bool {
        self.open && self.queued.back().is_some_and(|last| len as u64 <= last.slack())
    }
}

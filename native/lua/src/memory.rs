//! The allocator of a Lua state. Most allocations of a script are small and short-lived, so small
//! blocks are carved from chunks and reused through one free list per size class. This bypasses the
//! global allocator, which all threads share.

use std::alloc::{self, Layout};
use std::cell::Cell;
use std::ffi::c_void;
use std::ptr::{self, NonNull};

use crate::runtime::Runtime;

/// Small blocks are multiples of this many bytes, up to `MAX_SMALL_BYTES`.
const SIZE_CLASS_BYTES: usize = 16;
const MAX_SMALL_BYTES: usize = 256;
/// Size of the chunks that small blocks are carved from, in bytes.
const CHUNK_BYTES: usize = 16 << 10;
const CHUNK_LAYOUT: Layout = match Layout::from_size_align(CHUNK_BYTES, SIZE_CLASS_BYTES) {
    Ok(layout) => layout,
    Err(_) => panic!("no layout"),
};

/// The header of a free block or a chunk: a pointer to the next one in its list.
struct Link(Option<NonNull<Link>>);

/// Says whether a state may hold this many bytes.
pub type Meter = fn(usize) -> bool;

/// The memory of a state.
#[derive(Default)]
pub(crate) struct Memory {
    /// Bytes obtained from the global allocator, including free space in chunks.
    held: Cell<usize>,
    /// The enforced limit on `held`, or 0 while no limit is enforced.
    limit: Cell<usize>,
    /// The running script's limit.
    script_limit: Cell<usize>,
    /// See [`Memory::has_refused`].
    has_refused: Cell<bool>,
    pub(crate) meter: Cell<Option<Meter>>,
    /// One free list per size class.
    free: [Cell<Option<NonNull<Link>>>; MAX_SMALL_BYTES / SIZE_CLASS_BYTES],
    /// The list of chunks. The unused part of the first one starts at offset `cut`.
    chunks: Cell<Option<NonNull<Link>>>,
    cut: Cell<usize>,
}

/// The size class for `len` bytes, or `None` for a large block. `len` must be at least 1.
#[inline]
fn size_class(len: usize) -> Option<usize> {
    (len <= MAX_SMALL_BYTES).then_some((len - 1) / SIZE_CLASS_BYTES)
}

fn layout_of_large(len: usize) -> Option<Layout> {
    Layout::from_size_align(len, SIZE_CLASS_BYTES).ok()
}

impl Memory {
    /// Bytes obtained from the global allocator.
    pub(crate) fn held(&self) -> usize {
        self.held.get()
    }

    /// Allows the state to grow by `more` bytes from now on. `None` removes the limit.
    pub(crate) fn allow(&self, more: Option<usize>) {
        self.script_limit.set(more.map_or(0, |more| self.held.get().saturating_add(more)));
        self.has_refused.set(false);
        self.enforce();
    }

    /// Applies the script's limit. A failed allocation makes Lua unwind without returning, so the
    /// limit is suspended while a native function runs, whose values must be dropped.
    #[inline]
    pub(crate) fn enforce(&self) {
        self.limit.set(self.script_limit.get());
    }

    #[inline]
    pub(crate) fn suspend(&self) {
        self.limit.set(0);
    }

    /// Whether the script has exceeded its limit.
    #[inline]
    pub(crate) fn is_exceeded(&self) -> bool {
        let limit = self.script_limit.get();
        limit != 0 && self.held.get() > limit
    }

    /// Whether an allocation has been refused since [`Memory::allow`]. Lua's error does not always
    /// say so: a stack that cannot grow is reported as too many arguments or results.
    pub(crate) fn has_refused(&self) -> bool {
        self.has_refused.get()
    }

    /// Whether the meter allows an output of `len` bytes beside the state, and its copy in it.
    pub(crate) fn admits_output(&self, len: usize) -> bool {
        self.meter.get().is_none_or(|meter| meter(self.held.get() + 2 * len))
    }

    /// Whether `more` additional bytes fit within the enforced limit.
    fn admits(&self, more: usize) -> bool {
        let limit = self.limit.get();
        let wanted = self.held.get().saturating_add(more);
        if limit != 0 && wanted > limit {
            self.has_refused.set(true);
            return false;
        }
        let is_denied = self.meter.get().is_some_and(|meter| !meter(wanted));
        if is_denied && self.script_limit.get() != 0 {
            // A native function gets its memory, and fails when it returns.
            self.script_limit.set(1);
        }
        let is_refused = limit != 0 && is_denied;
        self.has_refused.update(|earlier| earlier || is_refused);
        !is_refused
    }

    /// Allocates from the global allocator. Returns null on failure.
    fn take(&self, layout: Layout) -> *mut u8 {
        if !self.admits(layout.size()) {
            return ptr::null_mut();
        }
        // SAFETY: no layout here is empty.
        let block = unsafe { alloc::alloc(layout) };
        if block.is_null() && self.limit.get() == 0 {
            alloc::handle_alloc_error(layout);
        }
        if !block.is_null() {
            self.held.set(self.held.get() + layout.size());
        }
        block
    }

    /// Allocates `len` bytes, at least 1. Returns null on failure.
    #[inline(always)]
    fn get(&self, len: usize) -> *mut u8 {
        let Some(size) = size_class(len) else {
            return layout_of_large(len).map_or(ptr::null_mut(), |layout| self.take(layout));
        };
        let Some(block) = self.free[size].get() else {
            return self.cut((size + 1) * SIZE_CLASS_BYTES);
        };
        // SAFETY: every free block begins with a link.
        self.free[size].set(unsafe { block.read() }.0);
        block.as_ptr().cast()
    }

    /// Carves a small block from a chunk.
    fn cut(&self, len: usize) -> *mut u8 {
        if self.chunks.get().is_none() || self.cut.get() + len > CHUNK_BYTES {
            let chunk = self.take(CHUNK_LAYOUT).cast::<Link>();
            let Some(chunk) = NonNull::new(chunk) else { return ptr::null_mut() };
            // SAFETY: the chunk is newly allocated, and large enough for a link.
            unsafe { chunk.write(Link(self.chunks.get())) };
            self.chunks.set(Some(chunk));
            self.cut.set(SIZE_CLASS_BYTES);
        }
        let start = self.cut.replace(self.cut.get() + len);
        let chunk = self.chunks.get().map_or(ptr::null_mut(), |chunk| chunk.as_ptr().cast::<u8>());
        // SAFETY: the chunk has `len` bytes left at offset `start`.
        unsafe { chunk.add(start) }
    }

    /// Frees a block.
    ///
    /// # Safety
    /// The block came from [`Memory::get`] with this `len`, and is no longer in use.
    #[inline]
    unsafe fn put(&self, block: NonNull<u8>, len: usize) {
        if let Some(size) = size_class(len) {
            let block = block.cast::<Link>();
            // SAFETY: the block has the size and alignment for a link.
            unsafe { block.write(Link(self.free[size].get())) };
            self.free[size].set(Some(block));
        } else if let Some(layout) = layout_of_large(len) {
            self.held.set(self.held.get() - len);
            // SAFETY: the block was allocated with this layout.
            unsafe { alloc::dealloc(block.as_ptr(), layout) };
        }
    }

    /// Resizes a block. If memory is exhausted, returns null and leaves the block unchanged.
    ///
    /// # Safety
    /// The block came from this allocator, and has `old` bytes.
    unsafe fn resize(&self, block: NonNull<u8>, old: usize, new: usize) -> *mut u8 {
        match (size_class(old), size_class(new)) {
            (None, None) if new <= old || self.admits(new - old) => {
                let Some(layout) = layout_of_large(old) else { return ptr::null_mut() };
                // SAFETY: the block was allocated with this layout. Lua never requests a size that
                // overflows a layout.
                let moved = unsafe { alloc::realloc(block.as_ptr(), layout, new) };
                if !moved.is_null() {
                    self.held.set(self.held.get() - old + new);
                }
                moved
            }
            (None, None) => ptr::null_mut(),
            (before, after) if before == after => block.as_ptr(),
            _ => {
                // Lua assumes that shrinking a block never fails.
                let limit = self.limit.get();
                self.limit.set(if new < old { 0 } else { limit });
                let moved = self.get(new);
                self.limit.set(limit);
                if !moved.is_null() {
                    // SAFETY: both blocks hold at least the copied length, and the new one cannot
                    // overlap the old one, which is not used afterwards.
                    unsafe {
                        moved.copy_from_nonoverlapping(block.as_ptr(), old.min(new));
                        self.put(block, old);
                    }
                }
                moved
            }
        }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        let mut next = self.chunks.get();
        while let Some(chunk) = next {
            // SAFETY: chunks begin with a link and have this layout, and the state that used them
            // is closed.
            unsafe {
                next = chunk.read().0;
                alloc::dealloc(chunk.as_ptr().cast(), CHUNK_LAYOUT);
            }
        }
    }
}

/// Lua's allocator function, through which it gets all its memory.
///
/// # Safety
/// `runtime` is a [`Runtime`]. `block` is null, or came from this function and has `old` bytes.
pub(crate) unsafe extern "C" fn allocate(
    runtime: *mut c_void,
    block: *mut c_void,
    old: usize,
    new: usize,
) -> *mut c_void {
    // SAFETY: guaranteed by the caller.
    let memory = unsafe { &(*runtime.cast::<Runtime>()).memory };
    let block = match NonNull::new(block.cast::<u8>()).filter(|_| old > 0) {
        None if new == 0 => ptr::null_mut(),
        None => memory.get(new),
        // SAFETY: guaranteed by the caller.
        Some(block) if new > 0 => unsafe { memory.resize(block, old, new) },
        Some(block) => {
            // SAFETY: guaranteed by the caller.
            unsafe { memory.put(block, old) };
            ptr::null_mut()
        }
    };
    block.cast()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls [`allocate`] as Lua does.
    fn ask(runtime: &Runtime, block: *mut c_void, old: usize, new: usize) -> *mut c_void {
        // SAFETY: the tests uphold the contract of `allocate`.
        unsafe { allocate(ptr::from_ref(runtime).cast_mut().cast(), block, old, new) }
    }

    #[test]
    fn blocks_keep_their_bytes_when_they_grow_and_shrink() {
        let runtime = Runtime::new();
        let (mut block, mut len) = (ask(&runtime, ptr::null_mut(), 0, 1), 1);
        // SAFETY: the block has at least one byte.
        unsafe { block.cast::<u8>().write(7) };
        for new in [16, 17, 200, 256, 257, 70_000, 300, 256, 40, 3] {
            (block, len) = (ask(&runtime, block, len, new), new);
            assert_eq!(block.addr() % SIZE_CLASS_BYTES, 0);
            // SAFETY: as above.
            assert_eq!(unsafe { block.cast::<u8>().read() }, 7, "{new}");
        }
        assert!(ask(&runtime, block, len, 0).is_null());
        assert_eq!(runtime.memory.held(), CHUNK_BYTES);
    }

    #[test]
    fn small_blocks_are_used_again() {
        let runtime = Runtime::new();
        for len in 1..=MAX_SMALL_BYTES {
            let blocks: Vec<_> = (0..100).map(|_| ask(&runtime, ptr::null_mut(), 0, len)).collect();
            for block in blocks {
                assert!(ask(&runtime, block, len, 0).is_null());
            }
        }
        let of_each_size: usize = (SIZE_CLASS_BYTES..=MAX_SMALL_BYTES)
            .step_by(SIZE_CLASS_BYTES)
            .map(|len| len * 100)
            .sum();
        assert!(runtime.memory.held() <= of_each_size * 5 / 4 + CHUNK_BYTES);
    }

    #[test]
    fn no_more_is_held_than_allowed() {
        let runtime = Runtime::new();
        runtime.memory.allow(Some(10 * CHUNK_BYTES));
        let blocks = (0..).take_while(|_| !ask(&runtime, ptr::null_mut(), 0, 64).is_null()).count();
        // The link of each chunk costs one block.
        assert_eq!(blocks, 10 * (CHUNK_BYTES / 64 - 1));
        assert!(ask(&runtime, ptr::null_mut(), 0, 1 << 20).is_null());
        runtime.memory.allow(None);
        assert!(!ask(&runtime, ptr::null_mut(), 0, 64).is_null());
    }

    #[test]
    fn shrinking_succeeds_despite_the_limit() {
        let runtime = Runtime::new();
        let large = ask(&runtime, ptr::null_mut(), 0, 1_000);
        runtime.memory.allow(Some(0));
        assert!(ask(&runtime, ptr::null_mut(), 0, 100).is_null());
        assert!(!ask(&runtime, large, 1_000, 100).is_null());
    }
}

//! Counts the memory that the process allocates.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

static LIVE: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);
static PROCESS: RwLock<()> = RwLock::new(());

thread_local!(static ALLOCATED: Cell<usize> = const { Cell::new(0) });

struct Meter;

// SAFETY: every call is passed on unchanged to the system's allocator.
unsafe impl GlobalAlloc for Meter {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.set(ALLOCATED.get() + layout.size());
        PEAK.fetch_max(LIVE.fetch_add(layout.size(), Relaxed) + layout.size(), Relaxed);
        // SAFETY: the caller upholds the same contract that `System` requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        LIVE.fetch_sub(layout.size(), Relaxed);
        // SAFETY: as in `alloc`.
        unsafe { System.dealloc(at, layout) }
    }
}

#[global_allocator]
static METER: Meter = Meter;

/// Held by every test that does not measure the whole process.
pub fn shared() -> RwLockReadGuard<'static, ()> {
    PROCESS.read()
}

/// Held by a test that measures the whole process.
pub fn alone() -> RwLockWriteGuard<'static, ()> {
    PROCESS.write()
}

/// The bytes that this thread allocates in `act`.
pub fn allocated(act: impl FnOnce()) -> usize {
    let before = ALLOCATED.get();
    act();
    ALLOCATED.get() - before
}

/// The process's peak allocation during `act`, minus what is still allocated afterwards.
pub fn transient(act: impl FnOnce()) -> usize {
    PEAK.store(LIVE.load(Relaxed), Relaxed);
    act();
    PEAK.load(Relaxed).saturating_sub(LIVE.load(Relaxed))
}

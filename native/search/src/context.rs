//! The caller's side of a query: the time, the visible keys, cancellation and memory.

use std::cell::Cell;

use ferric_runtime::watchdog;

use crate::error::{Error, Result};

/// Units of work between two polls of [`Context::interrupted`]. A unit is roughly one document or
/// one indexed word.
const WORK_PER_POLL: usize = 2048;

/// Bytes of a value whose processing counts as one unit of work.
const BYTES_PER_WORK: usize = 256;

/// A query asks for memory in steps of this size. The first is granted without asking.
const MEMORY_STEP_BYTES: usize = 128 << 10;

/// Decides whether a query may see a key.
pub type KeyFilter<'a> = &'a dyn Fn(&[u8]) -> bool;

/// The execution context of a query.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The time, in Unix milliseconds.
    pub now_ms: u64,
    /// Keys for which this returns `false` are neither returned nor counted.
    pub visible: Option<KeyFilter<'a>>,
    /// Polled during a query, which fails with [`Error::Interrupted`] once this returns `true`.
    pub interrupted: &'a dyn Fn() -> bool,
    /// Called with the bytes that a query needs in all, whenever it outgrows the last grant. The
    /// query fails with [`Error::OutOfMemory`] if this returns `false`.
    pub grant_memory: &'a dyn Fn(usize) -> bool,
}

/// The memory of a query's rows, groups and matches.
#[derive(Clone, Copy, Default)]
pub(crate) struct MemoryUse {
    pub bytes: usize,
    granted: usize,
}

impl MemoryUse {
    /// Frees memory between two replies of a cursor. The next one needs a new grant.
    pub fn free(&mut self, bytes: usize) {
        *self = MemoryUse { bytes: self.bytes.saturating_sub(bytes), granted: 0 };
    }
}

/// Counts a query's work and memory, and consults the [`Context`] at intervals.
pub(crate) struct WorkMeter<'a> {
    interrupted: &'a dyn Fn() -> bool,
    grant_memory: &'a dyn Fn(usize) -> bool,
    until_poll: Cell<usize>,
    memory: Cell<MemoryUse>,
}

impl<'a> WorkMeter<'a> {
    pub fn new(context: &Context<'a>) -> WorkMeter<'a> {
        WorkMeter::resume(context, MemoryUse::default())
    }

    /// A meter for a query that already holds `memory`.
    pub fn resume(context: &Context<'a>, memory: MemoryUse) -> WorkMeter<'a> {
        WorkMeter {
            interrupted: context.interrupted,
            grant_memory: context.grant_memory,
            until_poll: Cell::new(WORK_PER_POLL),
            memory: Cell::new(memory),
        }
    }

    #[inline]
    pub fn spend(&self, work: usize) -> Result<()> {
        let left = self.until_poll.get().checked_sub(work);
        self.until_poll.set(left.unwrap_or(WORK_PER_POLL));
        if left.is_some() {
            return Ok(());
        }
        watchdog::progress();
        if (self.interrupted)() { Err(Error::Interrupted) } else { Ok(()) }
    }

    #[inline]
    pub fn spend_on_bytes(&self, bytes: usize) -> Result<()> {
        self.spend(1 + bytes / BYTES_PER_WORK)
    }

    pub fn memory(&self) -> MemoryUse {
        self.memory.get()
    }

    /// Fails unless the query may hold this many more bytes for a moment.
    #[inline]
    pub fn check_room(&self, bytes: usize) -> Result<()> {
        let memory = self.memory.get();
        let needed = memory.bytes.saturating_add(bytes);
        if needed <= memory.granted.max(MEMORY_STEP_BYTES) {
            return Ok(());
        }
        let granted = needed.saturating_add(MEMORY_STEP_BYTES);
        if !(self.grant_memory)(granted) {
            return Err(Error::OutOfMemory);
        }
        self.memory.set(MemoryUse { granted, ..memory });
        Ok(())
    }

    #[inline]
    pub fn allocate(&self, bytes: usize) -> Result<()> {
        self.check_room(bytes)?;
        self.memory.update(|memory| MemoryUse { bytes: memory.bytes + bytes, ..memory });
        Ok(())
    }

    pub fn free(&self, bytes: usize) {
        self.memory.update(|it| MemoryUse { bytes: it.bytes.saturating_sub(bytes), ..it });
    }
}

//! The caller's side of a query: the time, the visible keys and cancellation.

use std::cell::Cell;

use crate::error::{Error, Result};

/// Units of work between two polls of [`Context::interrupted`]. A unit is roughly one document or
/// one indexed word.
const WORK_PER_POLL: usize = 2048;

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
}

/// Counts a query's work, and polls for an interruption at intervals.
pub(crate) struct WorkMeter<'a> {
    interrupted: &'a dyn Fn() -> bool,
    until_poll: Cell<usize>,
}

impl<'a> WorkMeter<'a> {
    pub fn new(context: &Context<'a>) -> WorkMeter<'a> {
        WorkMeter { interrupted: context.interrupted, until_poll: Cell::new(WORK_PER_POLL) }
    }

    #[inline]
    pub fn spend(&self, work: usize) -> Result<()> {
        let left = self.until_poll.get().checked_sub(work);
        self.until_poll.set(left.unwrap_or(WORK_PER_POLL));
        if left.is_none() && (self.interrupted)() { Err(Error::Interrupted) } else { Ok(()) }
    }
}

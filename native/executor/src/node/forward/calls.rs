//! Counts the calls of the executor that may run data commands, so that a drain can wait for them.
//!
//! A call counts itself in its thread's copy, and then checks for a drain. A drain announces itself,
//! and then reads all copies. With sequentially consistent accesses, one of them sees the other.

use crate::base::striped::Striped;
use crate::base::sync::AtomicU64;
use crate::base::sync::Ordering::SeqCst;

#[derive(Default)]
pub struct Calls {
    running: Box<Striped<AtomicU64>>,
    drains: AtomicU64,
}

/// A call that drains wait for, until this is dropped.
pub struct Counted<'c>(&'c AtomicU64);

impl Drop for Counted<'_> {
    #[inline]
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

impl Calls {
    /// `None` during a drain.
    #[inline]
    pub fn begin(&self) -> Option<Counted<'_>> {
        let count = self.running.own();
        count.fetch_add(1, SeqCst);
        Some(Counted(count)).filter(|_| !self.is_draining())
    }

    #[inline]
    pub fn is_draining(&self) -> bool {
        self.drains.load(SeqCst) > 0
    }

    pub(crate) fn begin_drain(&self) {
        self.drains.fetch_add(1, SeqCst);
    }

    /// During a drain: whether all calls have ended.
    pub(crate) fn have_ended(&self) -> bool {
        self.running.all().all(|count| count.load(SeqCst) == 0)
    }

    pub(crate) fn end_drain(&self) {
        self.drains.fetch_sub(1, SeqCst);
    }
}

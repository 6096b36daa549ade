//! Counts the executor's work in progress, so that a drain or a fence can wait for it.
//!
//! Work counts itself in its thread's copy, and then checks whether it is admitted. The other side
//! changes what is admitted, and then reads all copies. With sequentially consistent accesses, one
//! of them sees the other.
//!
//! A drain admits nothing, so its count reaches zero. Beside a fence (`node::fence`), other
//! clients go on. They alternate between two counts, so that each reaches zero in turn.

use crate::base::striped::Striped;
use crate::base::sync::AtomicU64;
use crate::base::sync::Ordering::SeqCst;

#[derive(Default)]
pub struct Calls {
    counts: Box<Striped<Counts>>,
    drains: AtomicU64,
    /// Which of the two counts new work uses.
    phase: AtomicU64,
}

#[derive(Default)]
struct Counts {
    /// Calls that may run data commands on a cluster's leader.
    leading: AtomicU64,
    /// Work that may take effect without being admitted again.
    admitted: [AtomicU64; 2],
}

/// Work that drains or fences wait for, until this is dropped.
pub struct Counted<'c>(&'c AtomicU64);

impl<'c> Counted<'c> {
    #[inline]
    fn new(count: &'c AtomicU64) -> Counted<'c> {
        count.fetch_add(1, SeqCst);
        Counted(count)
    }
}

impl Drop for Counted<'_> {
    #[inline]
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

/// Which of the two counts a fence has seen at zero.
#[derive(Default)]
pub struct Emptied([bool; 2]);

impl Calls {
    /// Counts a call for drains. `None` during one.
    #[inline]
    pub fn begin(&self) -> Option<Counted<'_>> {
        Some(Counted::new(&self.counts.own().leading)).filter(|_| !self.is_draining())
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
        self.counts.all().all(|counts| counts.leading.load(SeqCst) == 0)
    }

    pub(crate) fn end_drain(&self) {
        self.drains.fetch_sub(1, SeqCst);
    }

    /// Counts work for fences. Its admission has to be checked afterwards.
    #[inline]
    pub(crate) fn admit(&self) -> Counted<'_> {
        Counted::new(&self.counts.own().admitted[self.phase.load(SeqCst) as usize % 2])
    }

    /// Whether all work has ended that was admitted before the first call with this `emptied`.
    pub(crate) fn has_passed(&self, Emptied(emptied): &mut Emptied) -> bool {
        let current = self.phase.load(SeqCst) as usize;
        for phase in [1 - current, current] {
            if self.counts.all().all(|counts| counts.admitted[phase].load(SeqCst) == 0) {
                emptied[phase] = true;
                self.phase.store(phase as u64, SeqCst);
            }
        }
        emptied[0] && emptied[1]
    }
}

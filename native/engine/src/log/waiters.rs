//! Callbacks that wait for a log position.

use ferric_runtime::sync::Mutex;

use crate::Lsn;
use crate::format::error::Failure;

/// Called once, on the committer's thread: the durable position, or why there will be none.
pub type Waiter = Box<dyn FnOnce(Result<Lsn, Failure>) + Send>;

/// Waiters, each with the position it waits for.
#[derive(Default)]
pub(crate) struct Waiters {
    list: Mutex<Vec<(Lsn, Waiter)>>,
}

impl Waiters {
    /// Adds a waiter, or returns it if `reached` holds. `reached` is called with the list locked.
    pub(crate) fn add(
        &self,
        lsn: Lsn,
        waiter: Waiter,
        reached: impl FnOnce() -> bool,
    ) -> Option<Waiter> {
        let mut list = self.list.lock();
        if reached() {
            return Some(waiter);
        }
        list.push((lsn, waiter));
        None
    }

    /// Calls all waiters for `durable` or less.
    pub(crate) fn release(&self, durable: Lsn) {
        let due: Vec<Waiter> = {
            let mut list = self.list.lock();
            list.extract_if(.., |(lsn, _)| *lsn <= durable).map(|(_, waiter)| waiter).collect()
        };
        due.into_iter().for_each(|waiter| waiter(Ok(durable)));
    }

    /// Fails all waiters.
    pub(crate) fn fail(&self, failure: &Failure) {
        let all = std::mem::take(&mut *self.list.lock());
        all.into_iter().for_each(|(_, waiter)| waiter(Err(failure.clone())));
    }

    /// Fails the waiters for `last` or less.
    pub(crate) fn fail_up_to(&self, last: Lsn, failure: &Failure) {
        let due: Vec<_> = self.list.lock().extract_if(.., |(lsn, _)| *lsn <= last).collect();
        due.into_iter().for_each(|(_, waiter)| waiter(Err(failure.clone())));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.list.lock().is_empty()
    }
}

//! Lets a thread give up a long read of pages whose result nobody wants any more.

use std::cell::RefCell;

thread_local! {
    static IS_CANCELLED: RefCell<Option<Box<dyn Fn() -> bool>>> = const { RefCell::new(None) };
}

/// Until this is dropped, the thread's reads of pages fail once their work is cancelled, as they do
/// in a closed store.
pub struct Interruptible(());

impl Interruptible {
    /// `is_cancelled` must not become true after the work has written anything.
    pub fn begin(is_cancelled: Box<dyn Fn() -> bool>) -> Interruptible {
        IS_CANCELLED.set(Some(is_cancelled));
        Interruptible(())
    }
}

impl Drop for Interruptible {
    fn drop(&mut self) {
        IS_CANCELLED.set(None);
    }
}

pub(crate) fn is_cancelled() -> bool {
    IS_CANCELLED.with_borrow(|it| it.as_ref().is_some_and(|is_cancelled| is_cancelled()))
}

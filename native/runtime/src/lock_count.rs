//! Counts the locks that a thread takes, so that tests can tell which ones requests share.
//!
//! Like simulations, this needs the feature `simulation`, and is compiled out without it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use crate::sim::task::CAN_SIMULATE;

/// Spares other tests the access to thread-local storage.
static ANY_RECORDING: AtomicBool = AtomicBool::new(false);

thread_local! {
    static RECORDING: RefCell<Option<Locks>> = const { RefCell::new(None) };
}

/// How often each lock was taken or tried, by its address and its type.
#[derive(Debug, Default)]
pub struct Locks(BTreeMap<(usize, &'static str), u64>);

impl Locks {
    /// How often this thread took the locks that the other one took too, by their types.
    pub fn shared_with(&self, other: &Locks) -> BTreeMap<&'static str, u64> {
        let mut shared = BTreeMap::new();
        for ((_, name), count) in self.0.iter().filter(|(lock, _)| other.0.contains_key(lock)) {
            *shared.entry(*name).or_default() += count;
        }
        shared
    }
}

/// The locks that the calling thread takes during `work`.
///
/// # Panics
/// The feature `simulation` is off, so that nothing would be counted.
pub fn record(work: impl FnOnce()) -> Locks {
    if !CAN_SIMULATE {
        panic!("counting locks needs the feature `simulation` of ferric-runtime");
    }
    ANY_RECORDING.store(true, Relaxed);
    RECORDING.set(Some(Locks::default()));
    work();
    RECORDING.take().unwrap_or_default()
}

#[inline(always)]
pub(crate) fn note<L>(lock: &L) {
    #[cold]
    #[inline(never)]
    fn count(lock: (usize, &'static str)) {
        // It is gone while the thread ends.
        let _ = RECORDING.try_with(|recording| {
            if let Some(Locks(counts)) = &mut *recording.borrow_mut() {
                *counts.entry(lock).or_default() += 1;
            }
        });
    }
    if CAN_SIMULATE && ANY_RECORDING.load(Relaxed) {
        count((std::ptr::from_ref(lock).addr(), std::any::type_name::<L>()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::{Mutex, RwLock};

    #[test]
    fn only_locks_that_both_took_are_shared() {
        let common = RwLock::new(0u8);
        let own = [Mutex::new(0u8), Mutex::new(0u8)];
        let [first, second] = own.each_ref().map(|own| {
            record(|| {
                drop(own.lock());
                drop(common.read());
                drop(common.try_write());
            })
        });
        assert_eq!(first.shared_with(&second), [(std::any::type_name_of_val(&common), 2)].into());
    }
}

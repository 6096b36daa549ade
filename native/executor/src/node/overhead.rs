//! The memory that the application's processes take for their clients.
//!
//! It gets no charge, because the caches of a store with a small budget would give way to it however
//! much memory is free.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::account::Account;

/// The sum of all [`Overhead`]s of a store.
#[derive(Default)]
pub struct Overheads(Arc<AtomicU64>);

/// Bytes that count until this is dropped.
pub struct Overhead {
    sum: Arc<AtomicU64>,
    bytes: u64,
}

impl Overheads {
    /// `None` if the machine or container has no room for `bytes` more. Subscribers are refused
    /// first, so that requests remain possible.
    pub fn reserve(&self, account: &Account, bytes: u64, is_subscriber: bool) -> Option<Overhead> {
        let limit = account.uncharged_limit(bytes, !is_subscriber);
        let add = |sum: u64| sum.checked_add(bytes).filter(|&sum| sum <= limit);
        if self.0.try_update(Relaxed, Relaxed, add).is_err() {
            account.count_refusal();
            return None;
        }
        Some(Overhead { sum: Arc::clone(&self.0), bytes })
    }
}

impl Drop for Overhead {
    fn drop(&mut self) {
        self.sum.fetch_sub(self.bytes, Relaxed);
    }
}

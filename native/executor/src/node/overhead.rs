//! The memory that the application's processes take for their clients.
//!
//! It gets no charge, because the caches of a store with a small budget would give way to it however
//! much memory is free. It is [promised](Account::promise) instead.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::account::{Account, SMALL_WORK_BYTES};

#[derive(Default)]
struct Sums {
    processes: AtomicU64,
    payloads: AtomicU64,
}

/// The sum of all [`Overhead`]s of a store.
#[derive(Default)]
pub struct Overheads(Arc<Sums>);

/// The bytes of one process, which count until this is dropped.
pub struct Overhead {
    sums: Arc<Sums>,
    account: Arc<Account>,
    bytes: u64,
    /// The bodies and replies that it holds.
    payloads: AtomicU64,
}

impl Overheads {
    /// `None` if the machine or container has no room for `bytes` more. Subscribers are refused
    /// first, so that requests remain possible.
    pub fn reserve(
        &self,
        account: &Arc<Account>,
        bytes: u64,
        is_subscriber: bool,
    ) -> Option<Overhead> {
        let limit = account.uncharged_limit(bytes, !is_subscriber);
        let add = |sum: u64| sum.checked_add(bytes).filter(|&sum| sum <= limit);
        if self.0.processes.try_update(Relaxed, Relaxed, add).is_err() {
            account.count_refusal();
            return None;
        }
        account.promise(bytes.cast_signed());
        let (sums, account) = (Arc::clone(&self.0), Arc::clone(account));
        Some(Overhead { sums, account, bytes, payloads: 0.into() })
    }

    /// Whether the bodies and replies of requests fill the memory: see [`Overhead::hold`].
    pub fn are_crowded(&self, account: &Account) -> bool {
        let payloads = self.0.payloads.load(Relaxed);
        payloads > SMALL_WORK_BYTES && !account.keeps_reserve(payloads)
    }
}

impl Overhead {
    /// Counts a body or reply of a request that holds `own` bytes already. Returns whether there is
    /// room for one more copy of those of all requests, which decoding or encoding makes. A request
    /// that is almost alone has room until the very end. That is reached if clients do not read,
    /// because their sockets keep responses that no longer count here.
    pub fn hold(&self, bytes: u64, own: u64) -> bool {
        self.payloads.fetch_add(bytes, Relaxed);
        let before = self.sums.payloads.fetch_add(bytes, Relaxed);
        self.account.note_uncharged(bytes);
        match before.saturating_sub(own) <= SMALL_WORK_BYTES {
            true => !self.account.is_exhausted(),
            false => self.account.keeps_reserve(before + bytes),
        }
    }

    /// Ends [`Overhead::hold`] for these bytes.
    pub fn release(&self, bytes: u64) {
        let held = self.payloads.update(Relaxed, Relaxed, |held| held.saturating_sub(bytes));
        self.sums.payloads.fetch_sub(bytes.min(held), Relaxed);
    }
}

impl Drop for Overhead {
    fn drop(&mut self) {
        self.release(u64::MAX);
        self.account.promise(-self.bytes.cast_signed());
        self.sums.processes.fetch_sub(self.bytes, Relaxed);
    }
}

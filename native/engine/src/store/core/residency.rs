//! The memory budget, and the means to bring records into memory.

use std::sync::Arc;

use super::budget::Budget;
use super::name_lookup::Naming;
use crate::base::account::Account;
use crate::keyspace::cache::chunks::Chunks;
use crate::keyspace::fetch::Fetcher;
use crate::keyspace::working_set::{PinnedKeys, WorkingSets};
use crate::store::options::{AffordableMemory, Options};

/// The most bytes that the fetching threads have in flight together.
const FETCH_BYTES: u64 = 8 << 20;

/// The part of [`Core`](super::Core) that decides which records are in memory.
pub(crate) struct Residency {
    memory: Budget,
    affordable: Option<AffordableMemory>,
    account: Arc<Account>,
    /// The read cache's memory.
    chunks: Arc<Chunks>,
    fetcher: Arc<Fetcher>,
    naming: Naming,
    working_sets: Arc<WorkingSets>,
}

impl Residency {
    pub(super) fn new(options: &Options, chunks: Arc<Chunks>) -> Residency {
        let account = Account::new(options.max_memory, options.available_memory);
        if let Some(read_free) = &options.free_memory {
            account.measure_with(Arc::clone(read_free));
        }
        Residency {
            memory: Budget::new(options.max_memory, options.max_index_memory),
            affordable: options.affordable_memory.clone(),
            chunks,
            fetcher: Arc::new(Fetcher::new(FETCH_BYTES, Arc::clone(&options.waiters_called))),
            naming: Naming::default(),
            working_sets: WorkingSets::new(options.max_memory, Arc::clone(&account)),
            account,
        }
    }

    #[inline]
    pub(crate) fn memory(&self) -> &Budget {
        &self.memory
    }

    /// Adapts the budget to the rest of the process, given the store's `resident` bytes. Returns
    /// whether others than the store's own clients leave no more than the configured budget.
    pub(crate) fn give_way(&self, resident: u64) -> bool {
        let Some(affordable) = &self.affordable else { return false };
        let (configured, beside_others) = (self.memory.configured(), affordable(resident));
        let left = self.account.budget_beside_promises(configured, resident);
        self.memory.set_affordable(beside_others.min(left.unwrap_or(u64::MAX)));
        beside_others <= configured
    }

    pub(crate) fn account(&self) -> &Arc<Account> {
        &self.account
    }

    #[inline]
    pub(crate) fn chunks(&self) -> &Arc<Chunks> {
        &self.chunks
    }

    #[inline]
    pub(crate) fn fetcher(&self) -> &Arc<Fetcher> {
        &self.fetcher
    }

    #[inline]
    pub(crate) fn naming(&self) -> &Naming {
        &self.naming
    }

    #[inline]
    pub(crate) fn working_sets(&self) -> &Arc<WorkingSets> {
        &self.working_sets
    }

    /// The keys that must not be evicted.
    #[inline]
    pub(crate) fn pins(&self) -> &PinnedKeys {
        &self.working_sets.pins
    }
}

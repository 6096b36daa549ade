//! The shards, and how a key finds its shard.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use crossbeam_utils::CachePadded;
use ferric_runtime::sync::RwLock;

use super::spaces::KeySpaces;
use crate::keyspace::live::DataSize;
use crate::keyspace::shard::{KeyQueue, Shard, View};
use crate::keyspace::size_bound::SizeBound;
use crate::keyspace::usage::Usage;
use crate::store::options::Options;
use crate::store::tally::Tallying;

/// The part of [`Core`](super::Core) that leads from keys to records.
pub(crate) struct Keyspace {
    /// Padded, so that no two shards share a cache line.
    shards: Box<[CachePadded<RwLock<Shard>>]>,
    /// Each shard's state for readers that do not lock it.
    views: Box<[Arc<View>]>,
    sizes: Box<[Arc<DataSize>]>,
    size_bound: Arc<SizeBound>,
    key_queue: Box<CachePadded<KeyQueue>>,
    evicting_shard: Box<CachePadded<AtomicUsize>>,
    spaces: KeySpaces,
    hash_seed: u64,
    /// See [`Options::route`].
    route: fn(&[u8], u16) -> u16,
    usage: Arc<Usage>,
    tallying: Tallying,
}

impl Keyspace {
    pub(super) fn new(
        options: &Options,
        hash_seed: u64,
        mut shards: Vec<Shard>,
        spaces: KeySpaces,
    ) -> Keyspace {
        let size_bound = Arc::default();
        shards.iter_mut().for_each(|shard| shard.live.report_to(&size_bound));
        Keyspace {
            size_bound,
            key_queue: Box::default(),
            evicting_shard: Box::default(),
            views: shards.iter_mut().map(Shard::publish).collect(),
            sizes: shards.iter().map(|shard| Arc::clone(shard.live.size())).collect(),
            shards: shards
                .into_iter()
                .map(|shard| CachePadded::new(RwLock::brief(shard)))
                .collect(),
            spaces,
            hash_seed,
            route: options.route,
            usage: Arc::clone(&options.usage),
            tallying: Tallying::default(),
        }
    }

    #[inline]
    pub(crate) fn shards(&self) -> &[CachePadded<RwLock<Shard>>] {
        &self.shards
    }

    #[inline]
    pub(crate) fn views(&self) -> &[Arc<View>] {
        &self.views
    }

    #[inline]
    pub(crate) fn sizes(&self) -> &[Arc<DataSize>] {
        &self.sizes
    }

    #[inline]
    pub(crate) fn spaces(&self) -> &KeySpaces {
        &self.spaces
    }

    #[inline]
    pub(crate) fn hash_seed(&self) -> u64 {
        self.hash_seed
    }

    #[inline]
    pub(crate) fn route(&self) -> fn(&[u8], u16) -> u16 {
        self.route
    }

    #[inline]
    pub(crate) fn usage(&self) -> &Usage {
        &self.usage
    }

    /// The number of the shard in which eviction has last begun to sample.
    pub(crate) fn evicting_shard(&self) -> &AtomicUsize {
        &self.evicting_shard
    }

    #[inline]
    pub(crate) fn size_bound(&self) -> &SizeBound {
        &self.size_bound
    }

    pub(crate) fn key_queue(&self) -> &KeyQueue {
        &self.key_queue
    }

    pub(crate) fn tallying(&self) -> &Tallying {
        &self.tallying
    }
}

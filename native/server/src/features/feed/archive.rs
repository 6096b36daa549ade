//! The requests for frames from the archive, and the downloaded frames. A download holds far more
//! than one reply, and is cached for the following calls.

use std::collections::VecDeque;
use std::sync::Arc;

use ferric_engine::account::Account;
use ferric_engine::feed::Archived;
use ferric_engine::history::Timeline;
use ferric_runtime::sync::Mutex;

use crate::base::clock::steady_ms;
use crate::base::job::Done;

/// The cache's size limit in [buffers](Account::buffer_bytes), not counting the latest download.
const CACHE_BUFFERS: usize = 2;
/// The idle time before eviction.
const CACHE_MS: u64 = 30_000;

/// Reads frames; `None` if the archive does not have them. An error is temporary.
pub type Download = Box<dyn FnOnce() -> Result<Option<Archived>, String> + Send>;

/// Receives the frames of a download.
pub type Slot = Arc<Mutex<Option<Arc<Archived>>>>;

pub type Request = (Download, Timeline, Slot, Done);

/// The download that a command waits for.
pub struct Fetch {
    pub frame: u64,
    pub slot: Slot,
}

#[derive(Default)]
pub struct Queue {
    /// At most one for each waiting client.
    pub requests: VecDeque<Request>,
    pub threads: usize,
}

#[derive(Default)]
pub struct Cache(Mutex<State>);

#[derive(Default)]
struct State {
    /// Downloads with the time of their last use, the most recent last.
    cache: VecDeque<(Arc<Archived>, u64)>,
    /// The timeline of the cached frames. A forced recovery starts another that reuses frame
    /// numbers.
    timeline: Timeline,
    max_bytes: usize,
}

impl State {
    fn bytes(&self) -> usize {
        self.cache.iter().map(|(frames, _)| frames.size()).sum()
    }
}

impl Cache {
    /// Derives the size limit from a store's budget.
    pub fn size_by(&self, account: &Account) {
        self.0.lock().max_bytes = CACHE_BUFFERS * account.buffer_bytes() as usize;
    }

    /// The memory of the cached frames.
    pub fn bytes(&self) -> usize {
        self.0.lock().bytes()
    }

    pub(super) fn release_unused(&self) {
        let (mut state, now_ms) = (self.0.lock(), steady_ms());
        let unused = state.cache.partition_point(|(_, used_ms)| used_ms + CACHE_MS < now_ms);
        let unused: Vec<_> = state.cache.drain(..unused).collect();
        // Large buffers are freed without the lock.
        drop((state, unused));
    }

    pub fn cached(&self, timeline: Timeline, frame: u64) -> Option<Arc<Archived>> {
        let mut state = self.0.lock();
        if state.timeline != timeline {
            return None;
        }
        let cache = &mut state.cache;
        let (frames, _) = cache.remove(cache.iter().position(|it| it.0.contains(frame))?)?;
        cache.push_back((Arc::clone(&frames), steady_ms()));
        Some(frames)
    }

    pub fn keep(&self, timeline: Timeline, frames: Archived) -> Arc<Archived> {
        let (mut state, frames, mut evicted) = (self.0.lock(), Arc::new(frames), Vec::new());
        if std::mem::replace(&mut state.timeline, timeline) != timeline {
            evicted.extend(state.cache.drain(..));
        }
        while state.bytes() > state.max_bytes {
            evicted.extend(state.cache.pop_front());
        }
        state.cache.push_back((Arc::clone(&frames), steady_ms()));
        drop((state, evicted));
        frames
    }
}

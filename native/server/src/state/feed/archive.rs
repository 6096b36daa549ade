//! Downloads frames from the archive after compaction has removed them from the log.
//!
//! A bucket may take seconds to respond, so the command is suspended while a pool thread downloads.
//! A download holds far more than one reply, and is cached for the following calls.

use std::collections::VecDeque;
use std::sync::Arc;

use ferric_engine::feed::Archived;
use ferric_engine::history::Timeline;
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;

use crate::base::clock::steady_ms;
use crate::base::job::Done;

const MAX_THREADS: usize = 4;
/// The cache's size limit, not counting the latest download, and the idle time before eviction.
const CACHE_BYTES: usize = 32 << 20;
const CACHE_MS: u64 = 30_000;

/// Reads frames; `None` if the archive does not have them. An error is temporary.
pub(crate) type Download = Box<dyn FnOnce() -> Result<Option<Archived>, String> + Send>;

/// Receives the frames of a download.
pub(crate) type Slot = Arc<Mutex<Option<Arc<Archived>>>>;

type Request = (Download, Timeline, Slot, Done);

/// The download that a command waits for.
pub(crate) struct Fetch {
    pub(crate) frame: u64,
    pub(crate) slot: Slot,
}

#[derive(Default)]
pub(crate) struct Fetcher(Mutex<State>);

#[derive(Default)]
struct State {
    /// At most one request for each waiting client.
    queue: VecDeque<Request>,
    threads: usize,
    /// Downloads with the time of their last use, the most recent last.
    cache: VecDeque<(Arc<Archived>, u64)>,
    /// The timeline of the cached frames. A forced recovery starts another that reuses frame
    /// numbers.
    timeline: Timeline,
}

impl Fetcher {
    pub(super) fn release_unused(&self) {
        let (mut state, now_ms) = (self.0.lock(), steady_ms());
        let unused = state.cache.partition_point(|(_, used_ms)| used_ms + CACHE_MS < now_ms);
        let unused: Vec<_> = state.cache.drain(..unused).collect();
        // Large buffers are freed without the lock.
        drop((state, unused));
    }

    pub(crate) fn cached(&self, timeline: Timeline, frame: u64) -> Option<Arc<Archived>> {
        let mut state = self.0.lock();
        if state.timeline != timeline {
            return None;
        }
        let cache = &mut state.cache;
        let (frames, _) = cache.remove(cache.iter().position(|it| it.0.contains(frame))?)?;
        cache.push_back((Arc::clone(&frames), steady_ms()));
        Some(frames)
    }

    pub(crate) fn start(self: &Arc<Self>, request: Request) {
        let mut state = self.0.lock();
        state.queue.push_back(request);
        if state.threads == MAX_THREADS {
            return;
        }
        let fetcher = Arc::clone(self);
        match thread::Builder::named("ferric-feed").spawn(move || fetcher.run()) {
            Ok(_) => state.threads += 1,
            Err(error) => {
                let request = state.queue.pop_back();
                drop(state);
                request.into_iter().for_each(|(.., done)| done(Err(error.to_string())));
            }
        }
    }

    fn run(&self) {
        while let Some((download, timeline, slot, done)) = self.next_request() {
            // The client has disconnected if this is the slot's only reference.
            if Arc::strong_count(&slot) == 1 {
                continue;
            }
            let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(download));
            let outcome = outcome.unwrap_or_else(|_| Err("internal error".into()));
            done(
                outcome
                    .map(|frames| *slot.lock() = frames.map(|frames| self.keep(timeline, frames))),
            );
        }
    }

    /// Takes the next request. On `None` the calling thread must exit, as it is no longer counted.
    fn next_request(&self) -> Option<Request> {
        let mut state = self.0.lock();
        let request = state.queue.pop_front();
        state.threads -= usize::from(request.is_none());
        request
    }

    fn keep(&self, timeline: Timeline, frames: Archived) -> Arc<Archived> {
        let (mut state, frames, mut evicted) = (self.0.lock(), Arc::new(frames), Vec::new());
        if std::mem::replace(&mut state.timeline, timeline) != timeline {
            evicted.extend(state.cache.drain(..));
        }
        while state.cache.iter().map(|it| it.0.size()).sum::<usize>() > CACHE_BYTES {
            evicted.extend(state.cache.pop_front());
        }
        state.cache.push_back((Arc::clone(&frames), steady_ms()));
        drop((state, evicted));
        frames
    }
}

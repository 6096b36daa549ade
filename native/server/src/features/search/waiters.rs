//! Commands that wait for the indexer without occupying a thread. There is at most one per client.

use std::sync::Arc;
use std::time::Instant;

use ferric_runtime::sync::Mutex;
use ferric_runtime::time;

use super::backlog::Building;
use super::index::LiveIndex;
use super::registry::Registry;
use crate::base::job::{Done, Job};

/// The state that a command waits for.
pub enum Awaited {
    /// The build of this index has ended, or cannot continue.
    Built(Arc<LiveIndex>),
    /// Writers to this index need not wait.
    ShortBacklog(Arc<LiveIndex>),
    /// All earlier writes and drops count in the memory of the indexes.
    MemoryMeasured,
}

struct Waiter {
    awaited: Awaited,
    deadline: Instant,
    /// A round of the indexer has begun since it was added.
    has_round: bool,
    done: Done,
}

#[derive(Default)]
pub struct Waiters(Mutex<Vec<Waiter>>);

impl Waiters {
    pub fn add(&self, awaited: Awaited, deadline: Instant) -> Job {
        let (job, done) = Job::new();
        self.0.lock().push(Waiter { awaited, deadline, has_round: false, done });
        job
    }

    pub fn begin_round(&self) {
        self.0.lock().iter_mut().for_each(|waiter| waiter.has_round = true);
    }

    /// Wakes the commands whose state or deadline has been reached, or whose index is gone.
    pub fn end_round(&self, registry: &Registry) {
        let now = time::now();
        let is_reached = |waiter: &Waiter| match &waiter.awaited {
            Awaited::Built(live) | Awaited::ShortBacklog(live) if !registry.contains(live) => true,
            Awaited::Built(live) => {
                matches!(
                    live.building(),
                    None | Some(Building::OutOfMemory(_) | Building::Failed(_))
                )
            }
            Awaited::ShortBacklog(live) => !live.backlog.lock().is_long(),
            Awaited::MemoryMeasured => {
                waiter.has_round && registry.live().all(|live| live.backlog.lock().len() == 0)
            }
        };
        self.release_if(|waiter| now >= waiter.deadline || is_reached(waiter));
    }

    pub fn release_all(&self) {
        self.release_if(|_| true);
    }

    fn release_if(&self, is_over: impl Fn(&Waiter) -> bool) {
        let over: Vec<_> = self.0.lock().extract_if(.., |waiter| is_over(waiter)).collect();
        over.into_iter().for_each(|waiter| (waiter.done)(Ok(())));
    }
}

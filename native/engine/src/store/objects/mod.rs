//! The thread that loads objects from disk, writes new bases of large ones, and keeps all of them
//! within their part of the memory budget.
//!
//! Its requests are queued in [`crate::keyspace::chains::Objects`]. The fetch threads read the
//! records, many at a time. This thread builds the object, and attaches it to its chain if the
//! chain still has the same records.

mod base_rewrite;
mod evict;
mod keep;
mod load;
mod meta_delta;
mod resolve;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ferric_runtime::thread;
use ferric_runtime::watchdog;

use crate::keyspace::chains::{ColdValue, Job, Load, RewriteJob, RewriteOutcome};
use crate::keyspace::missing::Missing;
use crate::store::core::Core;
use base_rewrite::BaseRewrite;
pub(crate) use base_rewrite::{SMALL_IMAGE, locate_chain};
pub(crate) use resolve::{ChainResolver, follow_one, resolve_one};

/// Maximum loads of an object for one base rewrite. A load fails if the value changes meanwhile.
const MAX_LOADS: u32 = 3;
/// Maximum chains without an object that are flattened at a time, when there are too many.
const MAX_TIDIED: usize = 32;

/// Works until [`crate::keyspace::chains::Objects::stop`].
pub(crate) fn run(core: &Arc<Core>) {
    let _ended = core.collections.objects().begin();
    let mut rewrite: Option<(BaseRewrite, RewriteJob)> = None;
    while let Some(job) = core.collections.objects().next(rewrite.is_some()) {
        watchdog::progress();
        match job {
            Job::Finish(load) => match load::advance(core, &load) {
                true => {
                    core.collections.objects().finished(&load);
                    // Afterwards, so that a rewrite which has waited for this load replaces it.
                    core.rewrite_if_scattered(load.value);
                }
                false => read_window(core, load),
            },
            Job::Begin(value) => begin_load(core, value),
            Job::BaseRewrite(job) => rewrite = begin_rewrite(core, job),
            Job::ContinueRewrite => rewrite = rewrite.and_then(|rewrite| advance(core, rewrite)),
            Job::Trim => core.trim_objects(0),
            Job::Tidy => tidy(core),
        }
    }
    if let Some((rewrite, job)) = rewrite {
        rewrite.give_up(core);
        job.end(RewriteOutcome::Refused);
    }
}

/// Starts reading the records of a value.
fn begin_load(core: &Arc<Core>, value: ColdValue) {
    let Some(load) = load::begin(core, value) else {
        return core.collections.objects().finish(value);
    };
    core.collections.objects().begun(&load);
    read_window(core, Arc::new(load));
}

/// Starts reading a load's next records.
fn read_window(core: &Arc<Core>, load: Arc<Load>) {
    let number = core.collections.objects().next_load();
    let cold = load::read_window(core, &load, number);
    core.collections.objects().keep(number, load, cold.is_empty());
    if !cold.is_empty() {
        let shared = Arc::clone(core);
        core.residency
            .fetcher()
            .fetch(cold, Box::new(move || shared.collections.objects().reads_done(number)));
    }
}

/// Writes the values of some chains without an object as one record each, so that they need no
/// chain.
fn tidy(core: &Arc<Core>) {
    if core.log.follows() {
        return;
    }
    for value in core.collections.objects().tidy(|from| core.idle_values(from, MAX_TIDIED)) {
        let shared = Arc::clone(core);
        let tidied = move |outcome| {
            if outcome == RewriteOutcome::Done {
                shared.release_object(value);
            }
            shared.collections.objects().tidied(outcome);
        };
        core.collections.objects().request_rewrite(value, Box::new(tidied));
    }
}

fn begin_rewrite(core: &Arc<Core>, mut job: RewriteJob) -> Option<(BaseRewrite, RewriteJob)> {
    match BaseRewrite::begin(core, job.value, job.is_requested()) {
        Ok(rewrite) => return Some((rewrite, job)),
        Err(RewriteOutcome::NotInMemory) if job.is_requested() && job.loads < MAX_LOADS => {
            job.loads += 1;
            let (shared, value) = (Arc::clone(core), job.value);
            let mut missing = Missing::default();
            // Its length does not matter here: the thread limits its loads itself.
            missing.add_value(value, 0, 0);
            missing.set_holder(job.loaded.holder(core.residency.working_sets()));
            core.fetch(missing, Box::new(move || shared.collections.objects().push_rewrite(job)));
        }
        Err(outcome) => job.end(outcome),
    }
    None
}

/// Writes the next part of a base; `None` when it is the last, or has failed.
fn advance(
    core: &Arc<Core>,
    (mut rewrite, job): (BaseRewrite, RewriteJob),
) -> Option<(BaseRewrite, RewriteJob)> {
    match rewrite.step(core) {
        RewriteOutcome::NotYet => return Some((rewrite, job)),
        RewriteOutcome::Busy => {
            set_waits_for_space(core);
            return Some((rewrite, job));
        }
        RewriteOutcome::Done => {
            rewrite.conclude(core);
            job.end(RewriteOutcome::Done);
        }
        outcome => {
            rewrite.give_up(core);
            job.end(outcome);
        }
    }
    None
}

fn set_waits_for_space(core: &Arc<Core>) {
    core.collections.objects().set_waits_for_space(true);
    let shared = Arc::clone(core);
    let on_space = move |_| shared.collections.objects().set_waits_for_space(false);
    if core.log.wait_for_space(Box::new(on_space)).is_some() {
        core.collections.objects().set_waits_for_space(false);
        // Another writer is just beginning a segment, or the last part is being written.
        thread::yield_now();
    }
}

//! Tells operators which work used the disk during a slow commit.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use ferric_runtime::sync::Mutex;
use ferric_runtime::time;

/// A faster commit is not reported, so it takes no lock.
const MIN_REPORTED: Duration = Duration::from_millis(1);

/// Work that shares the disk with commits. If several overlap a commit, the first one is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskWork {
    /// Creating or extending the file of the log's newest segment.
    NewSegment,
    /// Freeing the space of a dead segment or an old checkpoint.
    Deletion,
    /// Reading the inputs of a compaction, and writing its outputs.
    Compaction,
    /// Writing a checkpoint.
    Checkpoint,
    /// Writing the hint of a sealed segment.
    Sealing,
    /// A backup, an export, or a snapshot for another node.
    Copy,
    /// Verifying the store's files.
    Scrub,
    /// Writing zeros ahead of the log.
    Zeros,
}

const KINDS: usize = DiskWork::Zeros as usize + 1;

/// Receives the duration of a slow commit, and the work beside it. It must return quickly.
pub type SlowCommitListener = Box<dyn Fn(Duration, Option<DiskWork>) + Send + Sync>;

#[derive(Clone, Copy)]
struct Activity {
    work: DiskWork,
    running: u32,
    ended_at: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct SlowCommits {
    /// In the order of [`DiskWork`]. The lock is a leaf.
    activities: Mutex<[Option<Activity>; KINDS]>,
    listener: OnceLock<SlowCommitListener>,
}

/// An operation on the disk, until this is dropped.
pub(super) struct Operation<'s> {
    commits: &'s SlowCommits,
    work: DiskWork,
}

impl SlowCommits {
    /// Only the first call has an effect.
    pub(crate) fn report_to(&self, listener: SlowCommitListener) {
        let _ = self.listener.set(listener);
    }

    pub(super) fn begin(&self, work: DiskWork) -> Operation<'_> {
        let idle = Activity { work, running: 0, ended_at: None };
        self.activities.lock()[work as usize].get_or_insert(idle).running += 1;
        Operation { commits: self, work }
    }

    /// Notes a part of a commit that has just ended. `own` is what the log's writer itself has done
    /// beside it.
    #[inline]
    pub(super) fn note(&self, began: Instant, took: Duration, own: Option<DiskWork>) {
        if took >= MIN_REPORTED {
            self.report(began, took, own);
        }
    }

    fn report(&self, began: Instant, took: Duration, own: Option<DiskWork>) {
        let Some(listener) = self.listener.get() else { return };
        let activities = *self.activities.lock();
        let overlaps = |it: &Activity| it.running > 0 || it.ended_at.is_some_and(|at| at > began);
        let other = activities.into_iter().flatten().find(overlaps).map(|it| it.work);
        listener(took, other.into_iter().chain(own).min_by_key(|work| *work as usize));
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        let now = time::now();
        if let Some(activity) = &mut self.commits.activities.lock()[self.work as usize] {
            activity.running -= 1;
            activity.ended_at = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ferric_runtime::sim::Simulation;
    use ferric_runtime::thread;

    use super::*;

    #[test]
    fn a_slow_commit_names_only_work_that_overlaps_it() {
        let _simulation = Simulation::start(1);
        let (commits, reports) = (SlowCommits::default(), Arc::new(Mutex::new(Vec::new())));
        let reported = Arc::clone(&reports);
        commits.report_to(Box::new(move |_, work| reported.lock().push(work)));
        let commit = |took, own, meanwhile: &dyn Fn()| {
            let began = time::now();
            thread::sleep(took);
            meanwhile();
            commits.note(began, took, own);
            reports.lock().pop()
        };
        let compact = || drop(commits.begin(DiskWork::Compaction));
        assert_eq!(commit(MIN_REPORTED / 2, None, &compact), None);
        assert_eq!(commit(MIN_REPORTED, None, &|| {}), Some(None));
        let zeros = Some(DiskWork::Zeros);
        assert_eq!(commit(MIN_REPORTED, zeros, &compact), Some(Some(DiskWork::Compaction)));
        assert_eq!(commit(MIN_REPORTED, zeros, &|| {}), Some(zeros));
        let _scrub = commits.begin(DiskWork::Scrub);
        assert_eq!(commit(MIN_REPORTED, None, &|| {}), Some(Some(DiskWork::Scrub)));
    }
}

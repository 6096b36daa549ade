//! The INFO status of a background job that clients start: BGSAVE or BGREWRITEAOF.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_runtime::sync::Mutex;
use ferric_runtime::time;

/// The runs of one kind of job.
#[derive(Clone, Default)]
pub struct JobStatus(Arc<Mutex<Runs>>);

#[derive(Clone, Copy, Default)]
pub struct Runs {
    /// Number of runs started.
    pub started: u64,
    /// Whether the last finished run failed.
    pub has_failed: bool,
    unfinished: u64,
    /// Since when at least one run has been in progress.
    since: Option<Instant>,
    last: Option<Duration>,
}

/// To be called with the outcome of a run.
pub type Finish = Box<dyn FnOnce(Result<(), String>) + Send>;

impl JobStatus {
    pub fn runs(&self) -> Runs {
        *self.0.lock()
    }

    /// Records the start of a run, even if another is in progress.
    pub fn start(&self) -> Finish {
        self.begin(&mut self.0.lock())
    }

    /// Records the start of a run, unless another is in progress.
    pub fn start_alone(&self) -> Option<Finish> {
        let mut runs = self.0.lock();
        (!runs.is_running()).then(|| self.begin(&mut runs))
    }

    fn begin(&self, runs: &mut Runs) -> Finish {
        let (status, began) = (self.clone(), time::now());
        runs.started += 1;
        runs.unfinished += 1;
        runs.since.get_or_insert(began);
        Box::new(move |outcome| {
            let mut runs = status.0.lock();
            runs.unfinished -= 1;
            runs.since = runs.since.filter(|_| runs.unfinished > 0);
            (runs.last, runs.has_failed) = (Some(time::since(began)), outcome.is_err());
        })
    }
}

impl Runs {
    pub fn is_running(&self) -> bool {
        self.unfinished > 0
    }

    /// Seconds that the last run took; -1 before the first, as in Redis.
    pub fn last_seconds(&self) -> i64 {
        seconds(self.last)
    }

    /// Seconds that the present run has taken so far; -1 without one.
    pub fn current_seconds(&self) -> i64 {
        seconds(self.since.map(time::since))
    }
}

fn seconds(time: Option<Duration>) -> i64 {
    time.map_or(-1, |time| time.as_secs().cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_runs_until_all_its_runs_have_ended_and_the_last_outcome_counts() {
        let status = JobStatus::default();
        assert_eq!((status.runs().last_seconds(), status.runs().current_seconds()), (-1, -1));
        let (first, second) = (status.start(), status.start());
        assert!(status.start_alone().is_none());
        first(Err("the disk is full".into()));
        let runs = status.runs();
        assert!(runs.is_running() && runs.has_failed && runs.current_seconds() >= 0);
        second(Ok(()));
        let runs = status.runs();
        assert!(!runs.is_running() && !runs.has_failed && runs.last_seconds() >= 0);
        assert_eq!((runs.started, runs.current_seconds()), (2, -1));
    }
}

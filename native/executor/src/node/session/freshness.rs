//! A session's read barrier on a cluster node, and its wait for a feature.

use crate::base::job::Job;

/// A session's knowledge of how current its node is.
#[derive(Default)]
pub struct Freshness {
    pub(crate) barrier: Option<Barrier>,
    /// The leader has answered the client since its last barrier. Even with bounded staleness, the
    /// client must not see an older state than that.
    pub(crate) is_ahead: bool,
    /// Ends when what has delayed the command is over.
    pub delay: Option<Job>,
}

pub struct Barrier {
    pub job: Job,
    /// The store generation in which the barrier was requested.
    pub generation: u64,
    /// Bytes of input that have arrived since.
    pub(crate) later_bytes: usize,
}

impl Freshness {
    /// The barrier or delay that the session waits for.
    pub(crate) fn awaited(&self) -> Option<&Job> {
        let barrier = self.barrier.iter().map(|it| &it.job);
        barrier.chain(&self.delay).find(|job| job.outcome().is_none())
    }

    #[inline]
    pub fn note_input(&mut self, bytes: usize) {
        if let Some(barrier) = &mut self.barrier {
            barrier.later_bytes = barrier.later_bytes.saturating_add(bytes);
        }
    }

    /// The next command is a new call, which an earlier barrier does not cover.
    #[inline]
    pub(crate) fn end_call(&mut self) {
        self.barrier = None;
    }

    pub(crate) fn note_forwarded(&mut self) {
        (self.barrier, self.is_ahead) = (None, true);
    }
}

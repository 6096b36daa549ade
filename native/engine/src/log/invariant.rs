//! Checks of invariants that stay on in production.

use super::tail::SealedFrame;
use super::{Log, Mark};
use crate::format::error::Failure;
use crate::format::record::frame::{BLOCK, Frame};

impl Log {
    /// Returns `holds`. A violation fails the log as a failed sync does, so that the wrong state
    /// never reaches the disk. That calls the log's waiters: hold none of the log's locks.
    #[inline]
    pub(crate) fn check_invariant(&self, holds: bool, describe: impl FnOnce() -> String) -> bool {
        if !holds {
            self.fail_invariant(&describe());
        }
        holds
    }

    /// Checks that a frame which is about to be written lies in its segment, overwrites no durable
    /// frame, and will be found by recovery. `previous` is the last frame in flight.
    pub(super) fn check_next_frame(
        &self,
        frame: &SealedFrame,
        number: u64,
        previous: Option<&Frame>,
    ) -> bool {
        let mark = previous.map_or_else(|| self.mark(), |it| Mark::behind(it, frame.previous_end));
        let first = self.segments.start(frame.segment) + BLOCK;
        let is_inside = first <= frame.start && frame.end <= self.limit_of(frame);
        let is_later = frame.start >= mark.position && number >= mark.number;
        // In a cluster, uncommitted frames can lie in between.
        let is_next = self.is_shared()
            || number == mark.number && [mark.position, first].contains(&frame.start);
        self.check_invariant(is_inside && is_later && is_next, || {
            format!(
                "frame {number} at address {:#x} does not follow frame {}, which ends at {:#x}",
                frame.start,
                mark.number - 1,
                mark.position,
            )
        })
    }

    #[cold]
    fn fail_invariant(&self, what: &str) {
        let message = format!("an invariant is violated: {what}");
        if self.failure().is_none() {
            ::log::error!("{message}. Writes are refused until a restart; please report this bug");
        }
        self.fail(Failure(message));
    }
}

//! How long a life is, and how it ends.

use fastrand::Rng;
use ferric_engine::Durability;
use ferric_engine::io::sim::Fault;

use crate::coverage::LogEnd;
use crate::plan::{Plan, Settings, one_in, pick};

/// The last thing that a life does. Random actions alone would seldom leave an unusual log end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Start,
    Actions,
    /// A frame of many sectors, which a power cut often tears.
    LongFrame,
    /// Writes in quick succession, whose frames overlap on a slow disk.
    Burst,
    /// Compaction, checkpoints and idle time, without a write.
    Housekeeping,
    /// The same, after the open segment has become garbage.
    Garbage,
    /// The same, after a key has expired whose older records are in a segment that stays live.
    Expiry,
    /// An oversized segment of garbage after a checkpoint, for the next life to compact.
    Oversized,
    /// A checkpoint while the log leaves a segment of garbage, and the next one gets no file.
    Leaving,
    Close,
}

#[derive(Clone, Copy, Debug)]
pub struct Course {
    pub actions: u32,
    pub end: End,
    /// The process dies at an I/O call of its end, and not after it.
    pub is_interrupted: bool,
    /// The first call of the end that this fault fits fails, after so many others.
    pub fault: Option<(Fault, u32)>,
    pub is_disk_slow: bool,
}

impl Course {
    /// `log_end` is what the previous life has left.
    pub fn draw(rng: &mut Rng, plan: &Plan, settings: Settings, log_end: LogEnd) -> Course {
        use End::*;
        let is_disk_slow = one_in(rng, 4);
        // One write would make such an end ordinary again.
        let stays_unusual = !matches!(log_end, LogEnd::Frames | LogEnd::Torn)
            && one_in(rng, if plan.has_old_lives { 2 } else { 5 });
        let end = if stays_unusual {
            Housekeeping
        } else if is_disk_slow && settings.durability == Durability::Quorum && rng.bool() {
            Burst
        } else if plan.has_old_lives && one_in(rng, 4) {
            pick(rng, &[Oversized, Leaving])
        } else {
            pick(rng, &[Start, Actions, Actions, Actions, LongFrame, Garbage, Expiry, Close, Close])
        };
        let faults = [Fault::FailedSync, Fault::FailedSync, Fault::Eio, Fault::Enospc];
        let fault = match end {
            // The next segment gets no file.
            Garbage if rng.bool() => Some(Fault::Enospc),
            Leaving => Some(Fault::Enospc),
            _ => one_in(rng, 4).then(|| pick(rng, &faults)),
        };
        Course {
            actions: if matches!(end, Start | Housekeeping) {
                0
            } else {
                pick(rng, &[0, 1, 3, 50])
            },
            end,
            is_interrupted: matches!(end, Start | Burst) || end != Leaving && !one_in(rng, 3),
            fault: fault.map(|fault| (fault, pick(rng, &[0, 0, 1, 2, 3, 4, 6, 10]))),
            is_disk_slow,
        }
    }
}

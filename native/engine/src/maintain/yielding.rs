//! Takes space back from pins and snapshots before writes are refused for their sake.

use std::time::{Duration, Instant};

use super::Worker;
use crate::history::Pins;
use crate::merge::{Goal, Planned};

/// A reader that is this many segments behind at most is given so long to move its pin.
const CLOSE_SEGMENTS: u64 = 2;
const GRACE: Duration = Duration::from_secs(2);

/// What has been done for writes that wait.
pub(super) enum Yielded {
    /// Pins hold nothing that compaction could use, or must not give way.
    Nothing,
    /// A pin is about to move.
    Soon,
    Released,
}

impl Worker {
    /// Releases the pins that keep compaction from reaching `goal`.
    pub(super) fn yield_pins(&mut self, goal: &Goal<'_>) -> Yielded {
        let core = &*self.shared.core;
        let (end, size) = (core.log.position(), core.log.segments.size());
        let open = core.log.segments.start(core.log.open_segment().0);
        let Some(pinned) = core.pins.lowest(&core.log).filter(|pinned| *pinned < open) else {
            return Yielded::Nothing;
        };
        match self.merger.plan_ignoring_pins(goal) {
            Planned::Nothing => return Yielded::Nothing,
            Planned::NotYet => return Yielded::Soon,
            Planned::Round(_) => {}
        }
        let since = self.pinned_since.filter(|(address, _)| *address == pinned);
        let (_, since) = *self.pinned_since.insert(since.unwrap_or((pinned, Instant::now())));
        if open - pinned <= CLOSE_SEGMENTS * size && since.elapsed() < GRACE {
            return Yielded::Soon;
        }
        if Pins::are_firm(&core.log) {
            return Yielded::Nothing;
        }
        for name in core.pins.release_below(open, end) {
            let text = format!("the disk is full, so the log is no longer kept for the {name}");
            core.notices.push(true, text);
        }
        Yielded::Released
    }
}

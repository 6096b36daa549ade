//! Reclaims space from pins and snapshots before writes are refused because of them.

use std::time::{Duration, Instant};

use ferric_runtime::time;

use super::Worker;
use crate::maintenance::compaction::{Goal, Planned};
use crate::store::pins::Pins;

/// While writes wait, how long a reader has to move its pin at all, and to move it out of its
/// segment. Both are well below the time after which a waiting write is refused.
const MOVE_TIMEOUT: Duration = Duration::from_secs(3);
const SEGMENT_TIMEOUT: Duration = Duration::from_secs(6);

/// The pin that writes have last waited for.
#[derive(Clone, Copy)]
pub(super) struct AwaitedPin {
    address: u64,
    moved_at: Instant,
    entered_segment_at: Instant,
}

impl AwaitedPin {
    fn observe(last: Option<AwaitedPin>, address: u64, segment: u64, now: Instant) -> AwaitedPin {
        let in_segment = last.filter(|it| it.address / segment == address / segment);
        let unmoved = last.filter(|it| it.address == address);
        AwaitedPin {
            address,
            moved_at: unmoved.map_or(now, |it| it.moved_at),
            entered_segment_at: in_segment.map_or(now, |it| it.entered_segment_at),
        }
    }

    fn is_overdue(&self, now: Instant) -> bool {
        now - self.moved_at >= MOVE_TIMEOUT || now - self.entered_segment_at >= SEGMENT_TIMEOUT
    }
}

/// The outcome of trying to release pins for waiting writes.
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
        let open = core.log.segments.start(core.log.open_segment().number);
        let Some(pinned) = core.retention.pins().lowest(&core.log).filter(|pinned| *pinned < open)
        else {
            return Yielded::Nothing;
        };
        match self.compactor.plan_ignoring_pins(goal) {
            Planned::Nothing => return Yielded::Nothing,
            Planned::NotYet => return Yielded::Soon,
            Planned::Round(_) => {}
        }
        let now = time::now();
        let awaited = AwaitedPin::observe(self.awaited_pin, pinned, size, now);
        if !self.awaited_pin.insert(awaited).is_overdue(now) {
            return Yielded::Soon;
        }
        if Pins::are_firm(&core.log) {
            return Yielded::Nothing;
        }
        for name in core.retention.pins().release_below(open, end) {
            ::log::error!("the disk is full, so the log is no longer kept for the {name}");
        }
        Yielded::Released
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a pin that is seen at these addresses, a second apart, has to give way.
    fn yields(addresses: &[u64]) -> bool {
        let (start, mut last) = (time::now(), None);
        addresses.iter().zip(0..).any(|(address, second)| {
            let now = start + Duration::from_secs(second);
            let awaited = AwaitedPin::observe(last, *address, 100, now);
            last.insert(awaited).is_overdue(now)
        })
    }

    #[test]
    fn a_pin_that_keeps_freeing_segments_is_waited_for() {
        assert!(!yields(&[0, 0, 0, 60, 60, 120, 120, 180, 180, 240, 240, 300]));
        assert!(yields(&[0, 0, 0, 0]));
        assert!(yields(&[0, 10, 20, 30, 40, 50, 60]));
    }
}

//! The 13-bit access stamp of an index entry: its key's last access time, or its access frequency.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::keyspace::index::{ACCESS_SPAN, Slot};

/// Maximum age of a recorded access, in seconds. Older ones are clamped to it.
pub(crate) const OLDEST_ACCESS_S: u32 = ACCESS_SPAN / 4 * 3;

/// The initial counter of a new key, so that it can compete with keys that are no longer used.
pub(crate) const FIRST_COUNT: u32 = 5;
/// How much less likely each count is than the one before.
const LOG_FACTOR: u32 = 10;
const COUNT_BITS: u32 = 8;
const MAX_COUNT: u32 = (1 << COUNT_BITS) - 1;
/// Minutes are kept modulo this many. Each entry is visited more often than that; see
/// `sweep/expiry.rs`.
const MINUTES: u32 = ACCESS_SPAN >> COUNT_BITS;
/// A stamp up to this many minutes ahead, modulo `MINUTES`, counts as in the future.
const MAX_AHEAD_MINUTES: u32 = 4;

/// Selects what the stamps hold: the second of the last access (the default), or the frequency. May
/// be changed at any time; existing stamps are then read as the other kind, and adjust with use.
///
/// The frequency is Redis's: a counter that grows by one with a probability that falls as it grows,
/// and shrinks by one with each minute (R. Morris, "Counting Large Numbers of Events in Small
/// Registers", CACM 21(10), 1978). It is stored with the minute of its last update.
#[derive(Default)]
pub struct Usage {
    frequencies: AtomicBool,
}

/// The access history of a key that is imported from elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// Seconds since the last access.
    Last(u64),
    /// The frequency counter that [`Usage`] describes.
    Frequency(u8),
}

impl Usage {
    /// Selects frequencies if `on`, else access times.
    pub fn keep_frequencies(&self, on: bool) {
        self.frequencies.store(on, Ordering::Relaxed);
    }

    /// Whether frequencies are kept.
    #[inline]
    pub fn keeps_frequencies(&self) -> bool {
        self.frequencies.load(Ordering::Relaxed)
    }

    /// The stamp of a new entry.
    pub(crate) fn first(&self, now_s: u32) -> u32 {
        if self.keeps_frequencies() { stamp(FIRST_COUNT, now_s) } else { now_s % ACCESS_SPAN }
    }

    /// An entry's stamp after an access.
    #[inline]
    pub(crate) fn next(&self, slot: Slot, now_s: u32) -> u32 {
        if self.keeps_frequencies() { counted(slot, now_s) } else { now_s % ACCESS_SPAN }
    }

    /// The stamp for an imported access history; `None` if the other kind is kept.
    pub(crate) fn given(&self, given: Use, now_s: u32) -> Option<u32> {
        match (given, self.keeps_frequencies()) {
            (Use::Last(seconds), false) => {
                let seconds = seconds.min(OLDEST_ACCESS_S.into()) as u32;
                Some(now_s.wrapping_sub(seconds) % ACCESS_SPAN)
            }
            (Use::Frequency(count), true) => Some(stamp(count.into(), now_s)),
            _ => None,
        }
    }

    /// The stamp of an entry that was saved at the second `then_s` and is loaded at `now_s`. The
    /// time between does not count.
    pub(crate) fn after_restart(&self, slot: Slot, then_s: u32, now_s: u32) -> u32 {
        if self.keeps_frequencies() {
            stamp(frequency(slot, then_s), now_s)
        } else {
            now_s.wrapping_sub(slot.idle_s(then_s)) % ACCESS_SPAN
        }
    }

    /// An entry's stamp, aged so that it cannot wrap around and appear recent.
    pub(crate) fn aged(&self, slot: Slot, now_s: u32) -> u32 {
        if self.keeps_frequencies() {
            stamp(frequency(slot, now_s), now_s)
        } else if slot.idle_s(now_s) > OLDEST_ACCESS_S {
            now_s.wrapping_sub(OLDEST_ACCESS_S) % ACCESS_SPAN
        } else {
            slot.stamp()
        }
    }
}

/// The key's access frequency according to its stamp, from 0 to 255.
pub(crate) fn frequency(slot: Slot, now_s: u32) -> u32 {
    let (count, minute) = (slot.stamp() & MAX_COUNT, slot.stamp() >> COUNT_BITS);
    match (now_s / 60).wrapping_sub(minute) % MINUTES {
        // The clock was slightly ahead when the stamp was updated.
        ahead if ahead >= MINUTES - MAX_AHEAD_MINUTES => count,
        minutes => count.saturating_sub(minutes),
    }
}

#[cold]
fn counted(slot: Slot, now_s: u32) -> u32 {
    let count = frequency(slot, now_s);
    let rarity = count.saturating_sub(FIRST_COUNT) * LOG_FACTOR + 1;
    stamp((count + u32::from(fastrand::u32(..rarity) == 0)).min(MAX_COUNT), now_s)
}

fn stamp(count: u32, now_s: u32) -> u32 {
    ((now_s / 60 % MINUTES) << COUNT_BITS) | count
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_S: u32 = 1_000_000_000;

    fn entry(usage: &Usage) -> Slot {
        Slot::new(1, 8, 100, 0, usage.first(NOW_S))
    }

    #[test]
    fn access_times_are_clamped_instead_of_wrapping() {
        let usage = Usage::default();
        let mut slot = entry(&usage);
        slot.touch(usage.next(slot, NOW_S + 100));
        assert_eq!(slot.idle_s(NOW_S + 100), 0);
        let late = NOW_S + 100 + OLDEST_ACCESS_S + 1000;
        slot.touch(usage.aged(slot, late));
        assert_eq!(slot.idle_s(late), OLDEST_ACCESS_S);
    }

    #[test]
    fn access_stamps_ignore_downtime() {
        for frequencies in [false, true] {
            let usage = Usage::default();
            usage.keep_frequencies(frequencies);
            let mut slot = entry(&usage);
            for closed_s in [0, 1, 5_000, 8_192, 1_000_000] {
                let mut after_restart = slot;
                let now_s = NOW_S + 120 + closed_s;
                after_restart.touch(usage.after_restart(slot, NOW_S + 120, now_s));
                match frequencies {
                    false => assert_eq!(after_restart.idle_s(now_s), 120),
                    true => assert_eq!(frequency(after_restart, now_s), FIRST_COUNT - 2),
                }
            }
            slot.touch(usage.next(slot, NOW_S));
            // A stamp that is 100 seconds ahead of the clock.
            assert!(slot.idle_s(NOW_S - 100) == 0 || frequencies);
            assert!(frequency(slot, NOW_S - 100) >= FIRST_COUNT || !frequencies);
        }
    }

    #[test]
    fn imported_usage_applies_only_to_the_tracked_kind() {
        let usage = Usage::default();
        let mut slot = entry(&usage);
        assert_eq!(usage.given(Use::Frequency(7), NOW_S), None);
        for (given, kept) in [(1000, 1000), (u64::MAX, OLDEST_ACCESS_S)] {
            slot.touch(usage.given(Use::Last(given), NOW_S).expect("times are kept"));
            assert_eq!(slot.idle_s(NOW_S), kept);
        }
        usage.keep_frequencies(true);
        assert_eq!(usage.given(Use::Last(7), NOW_S), None);
        slot.touch(usage.given(Use::Frequency(100), NOW_S).expect("frequencies are kept"));
        assert_eq!(frequency(slot, NOW_S), 100);
    }

    #[test]
    fn frequencies_grow_slower_the_larger_they_are_and_fade() {
        let usage = Usage::default();
        usage.keep_frequencies(true);
        fastrand::seed(7);
        let after = |accesses: u32| {
            let mut slot = entry(&usage);
            (0..accesses).for_each(|_| slot.touch(usage.next(slot, NOW_S)));
            slot
        };
        assert_eq!(frequency(after(0), NOW_S), FIRST_COUNT);
        assert_eq!(frequency(after(1), NOW_S), FIRST_COUNT + 1);
        // Redis's documentation gives 10, 18 and 142 for these, with the same factor.
        for (accesses, expected) in [(100, 8..13), (1000, 14..24), (100_000, 125..160)] {
            let found = frequency(after(accesses), NOW_S);
            assert!(expected.contains(&found), "{found} after {accesses}");
        }
        let mut slot = after(100_000);
        let count = frequency(slot, NOW_S);
        assert_eq!(frequency(slot, NOW_S + 20 * 60), count - 20);
        slot.touch(usage.aged(slot, NOW_S + 20 * 60));
        assert_eq!(frequency(slot, NOW_S + 40 * 60), count - 40);
    }
}

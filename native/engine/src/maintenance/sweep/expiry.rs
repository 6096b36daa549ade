//! Removes expired keys and keeps access times from wrapping around, at a bounded cost.
//!
//! Each index table has a time before which nothing in it expires, so an idle round checks one
//! number per table. Tables in which a key may be due are swept, one per hold of the shard's lock,
//! until the round's budget is used up; the next round continues from there. So a million keys that
//! expire together are gone within a few rounds, and no command waits for more than one table.
//!
//! The index stores expiry times at a resolution of two seconds. Entries that it leaves undecided
//! must be checked individually, so a round scans only a few tables for them. A small store removes
//! its keys at once; in a large one they stay, invisibly, for up to two seconds longer.

use std::ops::ControlFlow;
use std::sync::atomic::Ordering::Acquire;

use ferric_runtime::sync::RwLockWriteGuard;

use super::unnamed::Unnamed;
use crate::keyspace::index::{ACCESS_SPAN, Due, EXPIRY_UNIT_S};
use crate::keyspace::shard::{Shard, Space};
use crate::keyspace::usage::OLDEST_ACCESS_S;
use crate::maintenance::sweep::reset::follow_clock_back;
use crate::maintenance::sweep::{Precision, sweep_table};
use crate::store::core::{CLOCK_SETTLING_MS, Core};

/// Slots scanned for expired keys per round; the table that exceeds this is finished. Takes about a
/// tenth of the interval between rounds when every entry has expired.
const SLOTS_PER_ROUND: usize = 1 << 19;
/// The same limit for tables in which nothing is known to have expired.
const EARLY_SLOTS_PER_ROUND: usize = 1 << 16;
/// Tables whose due time is checked per lock hold: 64 KiB.
const TABLES_PER_HOLD: usize = 1 << 14;
/// Seconds within which every table is scanned for old access times: half the time that the oldest
/// retained access time needs to wrap around.
const AGEING_S: usize = (ACCESS_SPAN - OLDEST_ACCESS_S) as usize / 2;

/// The position of the sweep.
pub(super) struct Expiry {
    /// For each shard's part of each key space, shard by shard.
    parts: Vec<Cursors>,
    /// The part at which the next round begins.
    next: usize,
    /// When access times were last aged.
    aged_s: u32,
}

/// The tables of a part at which to continue.
#[derive(Clone, Copy, Default)]
struct Cursors {
    due: usize,
    age: usize,
}

/// Counters of one round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Round {
    /// How often a shard's exclusive lock was taken to look for expired keys.
    pub holds: u64,
    /// Slots scanned for expired keys.
    pub slots: usize,
    /// Of these, slots in tables where nothing was known to have expired.
    pub early_slots: usize,
    /// Maximum number of slots scanned in one lock hold.
    pub max_slots: usize,
    /// Entries removed.
    pub removed: u64,
}

impl Expiry {
    pub(super) fn new(core: &Core) -> Expiry {
        let parts = core.keyspace.shards().len() * usize::from(core.keyspace.spaces().count);
        Expiry { parts: vec![Cursors::default(); parts], next: 0, aged_s: core.time.now_s() }
    }

    pub(super) fn round(&mut self, core: &Core) -> Round {
        if let Some(step_ms) = core.time.observe(core.log.follows()) {
            ::log::error!("{}", describe_step(step_ms));
        }
        follow_clock_back(core);
        let now_ms = core.expiry_limit_ms();
        let mut round = Round::default();
        let may_remove = core.log.follows() || core.expiry.observer().can_report();
        if core.expiry.is_sweeping() && may_remove {
            let mut unnamed = Unnamed::new();
            self.expire(core, now_ms, &mut round, &mut unnamed);
            round.removed += unnamed.resolve(core, now_ms);
        }
        ferric_runtime::sim::probe::delay("after a sweep");
        core.notify_expired();
        if core.expiry.marks().log_deferred(&core.log) || round.removed > 0 {
            core.log.kick();
        }
        let now_s = core.time.now_s();
        let passed_s = now_s.abs_diff(std::mem::replace(&mut self.aged_s, now_s)) as usize;
        if passed_s > 0 {
            for number in 0..self.parts.len() {
                self.age_part(core, number, now_s, passed_s.min(AGEING_S));
            }
        }
        round
    }

    fn expire(&mut self, core: &Core, now_ms: u64, round: &mut Round, unnamed: &mut Unnamed) {
        for step in 0..self.parts.len() {
            let number = (self.next + step) % self.parts.len();
            if self.expire_part(core, number, now_ms, round, unnamed).is_break() {
                self.next = number;
                return;
            }
        }
    }

    /// Breaks when the round's budget is used up.
    fn expire_part(
        &mut self,
        core: &Core,
        number: usize,
        now_ms: u64,
        round: &mut Round,
        unnamed: &mut Unnamed,
    ) -> ControlFlow<()> {
        if read_part(core, number, |space| space.ends.all() == 0) {
            self.parts[number].due = 0;
            return ControlFlow::Continue(());
        }
        // The current time in seconds, rounded up. Earlier expiry times are due.
        let past_s = u32::try_from(now_ms.div_ceil(1000)).unwrap_or(u32::MAX);
        let cursor = &mut self.parts[number].due;
        loop {
            if unnamed.is_full() {
                round.removed += unnamed.resolve(core, now_ms);
                if unnamed.is_late() {
                    return ControlFlow::Break(());
                }
            }
            if round.slots >= SLOTS_PER_ROUND {
                return ControlFlow::Break(());
            }
            let (mut shard, space) = lock_part(core, number);
            round.holds += 1;
            if shard.spaces[space].ends.all() == 0 || core.log.expiry_holds.any() {
                break;
            }
            let checks_early = round.early_slots < EARLY_SLOTS_PER_ROUND;
            let before_s = past_s.saturating_add(if checks_early { EXPIRY_UNIT_S } else { 0 });
            match shard.spaces[space].index.next_due(*cursor, TABLES_PER_HOLD, before_s) {
                Due::Table(table, due_s) => {
                    let part = (number / usize::from(core.keyspace.spaces().count)) as u16;
                    let (slots, removed) = sweep_table(
                        core,
                        &mut shard,
                        (part, space),
                        table,
                        (now_ms.min(core.expiry_limit_ms()), Precision::InMemory),
                        &mut unnamed.missing,
                    );
                    unnamed.swept((part, space), table);
                    round.slots += slots;
                    round.early_slots += if due_s < past_s { 0 } else { slots };
                    round.max_slots = round.max_slots.max(slots);
                    round.removed += removed;
                    *cursor = table + 1;
                }
                Due::Continue(table) => *cursor = table,
                Due::Nothing => break,
            }
            // Otherwise the next hold would overtake the threads that wait for the lock.
            RwLockWriteGuard::unlock_fair(shard);
        }
        *cursor = 0;
        ControlFlow::Continue(())
    }

    fn age_part(&mut self, core: &Core, number: usize, now_s: u32, passed_s: usize) {
        if read_part(core, number, |space| space.index.len() == 0) {
            return;
        }
        let cursor = &mut self.parts[number].age;
        let mut left = usize::MAX;
        while left > 0 {
            let (mut shard, space) = lock_part(core, number);
            let index = &mut shard.spaces[space].index;
            if index.len() == 0 {
                return;
            }
            left = left.min((index.tables() * passed_s).div_ceil(AGEING_S));
            *cursor = (*cursor + 1) % index.tables();
            index.retain_in_table(*cursor, |slot| {
                slot.touch(core.keyspace.usage().aged(*slot, now_s));
                true
            });
            left -= 1;
            RwLockWriteGuard::unlock_fair(shard);
        }
    }
}

/// Whether a leader's sweep may have yet to remove a key that expired until `time_ms`. False where
/// that is not its task.
pub(crate) fn has_expired_keys(core: &Core, time_ms: u64) -> bool {
    // The clock may have been set back since.
    let time_s = time_ms.min(core.time.local_ms()).div_ceil(1000);
    let before_s = time_s.next_multiple_of(EXPIRY_UNIT_S.into()) + 1;
    let before_s = u32::try_from(before_s).unwrap_or(u32::MAX);
    let has_due = |space: &Space| {
        space.ends.all() > 0
            && matches!(space.index.next_due(0, usize::MAX, before_s), Due::Table(..))
    };
    core.expiry.is_sweeping()
        && !core.log.expiry_holds.has_source.load(Acquire)
        && core.keyspace.shards().iter().any(|shard| shard.read().spaces.iter().any(has_due))
}

fn describe_step(step_ms: i64) -> String {
    let direction = if step_ms > 0 { "forward" } else { "back" };
    format!(
        "the system clock has jumped {direction} by {} s; keys are not expired ahead of the \
         previous time in the background until it has been steady for {} s. Check the clock's \
         synchronization",
        (step_ms.unsigned_abs() + 500) / 1000,
        CLOCK_SETTLING_MS / 1000,
    )
}

/// Most parts have no work, which must not keep readers waiting.
fn read_part<T>(core: &Core, number: usize, read: impl FnOnce(&Space) -> T) -> T {
    let spaces = usize::from(core.keyspace.spaces().count);
    read(&core.keyspace.shards()[number / spaces].read().spaces[number % spaces])
}

fn lock_part(core: &Core, number: usize) -> (RwLockWriteGuard<'_, Shard>, usize) {
    let spaces = usize::from(core.keyspace.spaces().count);
    (core.keyspace.shards()[number / spaces].write(), number % spaces)
}

#[cfg(test)]
mod tests {
    use ferric_runtime::thread;

    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

    use super::*;
    use crate::base::clock::{Clock, ManualClock};
    use crate::format::meta::Meta;
    use crate::maintenance::recovery::{self, Recovered};
    use crate::store::access::Access;
    use crate::store::options::Options;
    use ferric_io::sim::SimIo;

    const NOW_MS: u64 = 1_000_000_000;

    /// A store without threads: rounds are done by the test.
    fn store() -> (Recovered, Arc<ManualClock>) {
        let clock = Arc::new(ManualClock::new(NOW_MS));
        let mut options = Options::new("/store", Arc::new(SimIo::new()));
        (options.shards, options.spaces) = (2, 2);
        options.route = |key, shards| u16::from(key[0]) % shards;
        options.clock = Arc::clone(&clock) as _;
        options.max_undurable = 1 << 30;
        (recovery::open(&options).expect("an empty store"), clock)
    }

    fn put(core: &Core, n: u32, expiry_ms: u64) {
        let mut access = Access::new(core, NOW_MS);
        let bytes = n.to_le_bytes();
        let key = access.key(1, u16::from(bytes[0]) % 2, &bytes);
        let meta = Meta { expiry_ms, ..Meta::default() };
        access.lock(&key).put(&key, meta, b"value").expect("room");
    }

    fn len(core: &Core) -> u64 {
        Access::new(core, NOW_MS).len(1)
    }

    #[test]
    fn nothing_is_swept_while_expiry_is_held() {
        let (Recovered { core, .. }, _) = store();
        let hold = crate::ExpiryHold::new(&core.log);
        put(&core, 1, 5);
        assert_eq!(Expiry::new(&core).round(&core).removed, 0);
        drop(hold);
        assert_eq!(Expiry::new(&core).round(&core).removed, 1);
    }

    #[test]
    #[ignore = "slow"]
    fn a_million_keys_expire_in_a_few_rounds_with_short_lock_holds() {
        const KEYS: u32 = 1_000_000;
        let (Recovered { core, .. }, clock) = store();
        // Two keys stay: one never expires, and one expires later.
        (0..KEYS).for_each(|n| put(&core, n, NOW_MS + 6_000));
        put(&core, KEYS, 0);
        put(&core, KEYS + 1, NOW_MS + 60_000);
        let mut expiry = Expiry::new(&core);
        // Each of the two parts with keys is checked once; the others are known to have none.
        let idle = expiry.round(&core);
        assert_eq!(idle, Round { holds: 2, ..Round::default() });
        clock.set(NOW_MS + 6_000);
        assert_eq!(expiry.round(&core).removed, 0, "not before the time is over");

        clock.set(NOW_MS + 6_001);
        let (reads, done) = (AtomicU64::new(0), AtomicBool::new(false));
        let mut rounds = 0;
        thread::scope(|scope| {
            scope.spawn(|| {
                while !done.load(Ordering::Relaxed) {
                    let mut access = Access::new(&core, NOW_MS);
                    let key = access.key(1, 0, b"\0another");
                    assert!(access.lock(&key).get(&key).expect("in memory").is_none());
                    reads.fetch_add(1, Ordering::Relaxed);
                }
            });
            while len(&core) > 2 {
                let round = expiry.round(&core);
                assert!(round.max_slots <= 4096, "{round:?}");
                assert!(round.slots < SLOTS_PER_ROUND + 4096, "{round:?}");
                assert!(round.holds as usize <= round.slots / 4096 + 8, "{round:?}");
                rounds += 1;
                assert!(rounds < 10, "{round:?}");
            }
            done.store(true, Ordering::Relaxed);
        });
        assert!(reads.into_inner() > 0);
        assert_eq!(Access::new(&core, NOW_MS).expires(1), 1);
        clock.set(NOW_MS + 61_000);
        // Two rounds: the first continues where the previous one ran out of budget.
        assert_eq!((0..2).map(|_| expiry.round(&core).removed).sum::<u64>(), 1);
        assert_eq!(len(&core), 1);
    }

    #[test]
    fn a_small_store_removes_a_key_within_the_second_of_its_expiry() {
        let (Recovered { core, .. }, clock) = store();
        (0..100).for_each(|n| put(&core, n, NOW_MS + 300 + u64::from(n % 2) * 400));
        let mut expiry = Expiry::new(&core);
        let removed = [300, 301, 700, 701].map(|after| {
            clock.set(NOW_MS + after);
            expiry.round(&core).removed
        });
        assert_eq!(removed, [0, 50, 0, 50]);
    }

    #[test]
    fn clock_steps_do_not_change_idle_times() {
        let (Recovered { core, .. }, clock) = store();
        let mut expiry = Expiry::new(&core);
        let idle_s = |n: u32| {
            let mut access = Access::new(&core, clock.now_ms());
            let bytes = n.to_le_bytes();
            let key = access.key(1, u16::from(bytes[0]) % 2, &bytes);
            access.value_info(&key).expect("in memory").expect("there").idle_seconds
        };
        put(&core, 1, 0);
        clock.set(NOW_MS + 100_000);
        let mut access = Access::new(&core, clock.now_ms());
        let key = access.key(1, 0, &[0; 4]);
        access.lock(&key).put(&key, Meta::default(), b"value").expect("room");
        drop(access);
        for by_ms in [-4_000, 4_000, -3_600_000, 5 * 3_600_000, -900_000_000] {
            clock.step(by_ms);
            if by_ms == -4_000 {
                assert_eq!(idle_s(0), 0, "before it is noticed");
            }
            expiry.round(&core);
            assert_eq!((idle_s(0), idle_s(1)), (0, 100), "{by_ms}");
        }
    }

    #[test]
    #[ignore = "slow"]
    fn an_old_access_time_does_not_wrap_around() {
        let (Recovered { core, .. }, clock) = store();
        (0..20_000).for_each(|n| put(&core, n, 0));
        // Without expiry, too.
        core.expiry.set_sweeping(false);
        let mut expiry = Expiry::new(&core);
        for second in (0..=u64::from(ACCESS_SPAN) + 100).step_by(10) {
            clock.set(NOW_MS + second * 1000);
            expiry.round(&core);
        }
        let now_s = (core.time.now_ms() / 1000) as u32;
        for shard in core.keyspace.shards() {
            let shard = shard.read();
            let index = &shard.spaces[1].index;
            for slot in (0..index.tables()).flat_map(|table| index.entries(table)) {
                assert!(slot.idle_s(now_s) >= OLDEST_ACCESS_S, "{}", slot.idle_s(now_s));
            }
        }
    }
}

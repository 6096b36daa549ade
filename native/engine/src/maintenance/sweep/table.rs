//! Removing the expired keys of one table of an index.

use std::cell::LazyCell;

use crossbeam_epoch as epoch;
use ferric_runtime::sim::probe::is_broken;

use crate::format::address::{ChainLocation, disk_record, is_in_log};
use crate::format::error::WriteError;
use crate::format::meta::{Change, End};
use crate::keyspace::index::EXPIRY_UNIT_S;
use crate::keyspace::missing::{Missing, Part};
use crate::keyspace::shard::{ExpiryCounts, Hidden, Scope, Shard};
use crate::log::counters::Counters;
use crate::store::core::Core;
use crate::store::tally::Sources;

/// How a sweep treats entries whose expiry or name is not in memory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Precision {
    /// They stay for a later round.
    InMemory,
    /// The sweep reads their expiry from disk, and removes them even if it cannot report them.
    Exact,
}

/// Removes the expired entries of one index table of a key space; returns how many slots it
/// scanned, and how many entries it removed. If expired keys have to be reported or tallied, those
/// whose names are on disk stay, and are added to `missing`.
pub(crate) fn sweep_table(
    core: &Core,
    shard: &mut Shard,
    (part, number): (u16, usize),
    table: usize,
    (now_ms, precision): (u64, Precision),
    missing: &mut Missing,
) -> (usize, u64) {
    if shard.view.reservation.is_long(Scope::Shard) {
        return (0, 0);
    }
    let is_exact = precision == Precision::Exact;
    let durable = core.log.durable();
    let follows = |change| core.expiry.observer().follows_expiry(change);
    let follows = [follows(Change::Expired), follows(Change::Emptied)];
    let logs_keys = core.logs_expired_keys();
    let guard = epoch::pin();
    let mut removed = ExpiryCounts::default();
    // Logged before the first key is removed: a reader that misses the key must wait for the mark.
    let mark = LazyCell::new(|| core.expiry.marks().log(&core.log, now_ms, &guard));
    let Shard { spaces, live, view, corrupt_values, names, .. } = shard;
    let space = &mut spaces[number];
    let mut hidden = None;
    let slots = space.index.retain_in_table(table, |slot| {
        // Rounded up: the key expires by then at the latest, and less than a unit earlier.
        let End { at_ms: latest_ms, of_contents } = slot.end();
        let unit_ms = u64::from(EXPIRY_UNIT_S) * 1000;
        let may_have = !matches!(slot.expiry_s(), 0 | u32::MAX) && latest_ms < now_ms + unit_ms;
        // A chain stays until it has been resolved.
        let place = ChainLocation::of(slot.address());
        let lost = corrupt_values.get(slot.address());
        if !may_have
            || view.reservation.protects(slot.hash())
            || !is_exact && lost.is_none() && matches!(place, Some(ChainLocation::Newest(_)))
        {
            return true;
        }
        let chain = space.chains.of_slot(*slot).map(|(_, chain)| chain);
        let name = || lost.map_or_else(|| names.get(slot.address()), |lost| lost.name.as_ref());
        if latest_ms >= now_ms {
            let of_record = || Some(core.record(slot.address(), &guard)?.header().end());
            let of_name = || Some(name()?.meta.end());
            let exact = chain.map(|chain| chain.meta.end()).or_else(of_record).or_else(of_name);
            let on_disk = || core.log.segments.header_at(disk_record(slot.address()));
            let exact = exact.or_else(|| Some(is_exact.then(on_disk)??.end()));
            if exact.is_none_or(|end| !end.is_over(now_ms)) {
                return true;
            }
        }
        let is_reported = follows[usize::from(of_contents)];
        let mut tombstone = None;
        if is_reported || logs_keys {
            let named = match (chain, core.record(slot.address(), &guard)) {
                (Some(chain), _) => Some((&*chain.key, chain.meta.end())),
                (None, Some(record)) => {
                    // SAFETY: the shard is locked, and the guard keeps the record's memory.
                    let (key, _) = unsafe { record.content(&record.header()) };
                    Some((key, record.header().end()))
                }
                (None, None) => name().map(|name| (&*name.key, name.meta.end())),
            };
            match named {
                Some((key, _)) if !is_exact && core.postpones_expiry(number, key) => return true,
                Some((key, end)) => {
                    match logs_keys.then(|| core.log_expired((part, space.id), key, &guard)) {
                        Some(Err(WriteError::Busy)) if !is_exact => return true,
                        logged => tombstone = logged.and_then(Result::ok),
                    }
                    if is_reported {
                        hidden.get_or_insert_with(|| Hidden::new(view));
                        core.note_expired(number, key, end);
                    }
                }
                // Corrupt, and without a key there is nothing to report.
                None if lost.is_some() || is_exact => {}
                None => {
                    missing.add(part, space.id, *slot, Part::Name);
                    return true;
                }
            }
        }
        if let Some(tally) = space.tally.as_mut().filter(|tally| tally.covers(slot.hash())) {
            let sources = Sources { chains: &space.chains, names, live };
            let is_named = core.untally_in(tally, &sources, *slot, None, &guard).is_some();
            // A key that has just been reported must not be reported again.
            if !(is_named || lost.is_some() || is_exact || is_reported || logs_keys) {
                missing.add(part, space.id, *slot, Part::Name);
                return true;
            }
        }
        view.note_deletion(slot.hash(), tombstone.unwrap_or_else(|| *mark));
        let expiry_ms = latest_ms.min(now_ms.saturating_sub(1));
        view.reservation.note_expiry(expiry_ms);
        core.command_clock.pass(expiry_ms);
        removed.add(*slot);
        let changed = chain.map_or(slot.address(), |chain| chain.changed);
        core.leave(live, &mut space.chains, *slot, &guard);
        corrupt_values.forget(slot.address());
        if is_in_log(changed) && changed >= durable {
            // A crash that loses the record could bring back an older record of its key.
            view.note_deletion(slot.hash(), changed + 1);
        }
        false
    });
    space.ends.subtract(removed);
    Counters::add(&core.log.counters.expired, removed.given);
    if !is_broken("the sweep reports after unlocking") {
        core.notify_expired();
    }
    (slots, removed.all())
}

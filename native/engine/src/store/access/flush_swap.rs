//! Emptying and exchanging whole key spaces.
//!
//! The log record lists the generations of all spaces. In the shards, only those that change are
//! visited.

use std::sync::atomic::Ordering;

use ferric_runtime::random::{HashMap, HashSet};

use super::Locked;
use crate::base::probe::broken;
use crate::format::spaces::{Flush, HIDDEN, SpaceTable};
use crate::format::version::Format;
use crate::keyspace::index::Slot;
use crate::keyspace::shard::{Shard, Space};
use crate::keyspace::tally::Tally;

/// A planned flush or swap of a store's key spaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Arrangement {
    /// Whether each space is emptied, indexed by its old number.
    pub emptied: Vec<bool>,
    /// The old number of each space, indexed by its new number.
    pub order: Vec<u16>,
}

impl Arrangement {
    /// The plan that changes nothing in a store with `spaces` key spaces.
    pub(super) fn of(spaces: u16) -> Arrangement {
        Arrangement { emptied: vec![false; usize::from(spaces)], order: (0..spaces).collect() }
    }

    /// Derives the plan that turns the generations `before` into those of `table`. Also returns the
    /// new generations, indexed by old space number. `None` if the table has more spaces.
    pub(super) fn leading_to(
        before: &[u32],
        table: &SpaceTable,
    ) -> Option<(Arrangement, Vec<u32>)> {
        let mut plan = Arrangement::of(before.len() as u16);
        let mut ids = before.to_vec();
        let after = |number: usize| table.ids.get(number).copied().unwrap_or(before[number]);
        let changed: Vec<usize> = (0..before.len()).filter(|&at| after(at) != before[at]).collect();
        let old_numbers: HashMap<u32, usize> = changed.iter().map(|&at| (before[at], at)).collect();
        let staying: HashSet<u32> = changed.iter().map(|&at| after(at)).collect();
        let mut gone = changed.iter().copied().filter(|&at| !staying.contains(&before[at]));
        for &number in &changed {
            let id = after(number);
            let from = match old_numbers.get(&id) {
                Some(&from) => from,
                None => {
                    let from = gone.next()?;
                    (plan.emptied[from], ids[from]) = (true, id);
                    from
                }
            };
            // There are at most 2^16.
            plan.order[number] = from as u16;
        }
        (table.ids.len() + HIDDEN.len() <= before.len()).then_some((plan, ids))
    }

    /// Whether the plan changes nothing.
    pub(super) fn is_noop(&self) -> bool {
        !self.is_flush() && self.moved().next().is_none()
    }

    /// The numbers that belong to another space afterwards.
    pub(super) fn moved(&self) -> impl Iterator<Item = u16> {
        let numbers = self.order.iter().zip(0..=u16::MAX);
        numbers.filter(|(before, after)| *before != after).map(|(_, after)| after)
    }

    /// Exchanges of two spaces that lead to the new order.
    fn swaps(&self) -> Vec<(usize, usize)> {
        let mut unplaced: HashSet<u16> = self.moved().collect();
        let mut swaps = Vec::new();
        for first in self.moved() {
            // Along a cycle, each exchange gives one number its space and passes the first one on.
            let mut number = first;
            while unplaced.remove(&number) && self.order[usize::from(number)] != first {
                let from = self.order[usize::from(number)];
                swaps.push((usize::from(number), usize::from(from)));
                number = from;
            }
        }
        swaps
    }

    /// The old numbers of the spaces that are emptied.
    fn emptied_spaces(&self) -> Vec<usize> {
        (0..).zip(&self.emptied).filter(|(_, emptied)| **emptied).map(|(space, _)| space).collect()
    }

    pub(super) fn is_flush(&self) -> bool {
        self.emptied.contains(&true)
    }

    /// Whether the space with this old number is emptied.
    pub(super) fn empties(&self, space: u16) -> bool {
        self.emptied[usize::from(space)]
    }
}

/// An arrangement that is being carried out.
pub(super) struct Arranging<'p> {
    plan: &'p Arrangement,
    /// The generation of each space, indexed by its old number.
    ids: Vec<u32>,
    table: SpaceTable,
    /// The value of the log record for this change.
    pub(super) record: Vec<u8>,
}

impl<'p> Arranging<'p> {
    /// An arrangement that another store has logged. `ids` are the generations, indexed by old
    /// space number.
    pub(super) fn entered(
        plan: &'p Arrangement,
        ids: Vec<u32>,
        table: SpaceTable,
    ) -> Arranging<'p> {
        Arranging { plan, ids, table, record: Vec::new() }
    }

    /// The generation of the space with this old number.
    pub(super) fn id(&self, space: u16) -> u32 {
        self.ids[usize::from(space)]
    }

    /// Whether the space with this old number is emptied.
    pub(super) fn empties(&self, space: u16) -> bool {
        self.plan.empties(space)
    }
}

impl Locked<'_, '_> {
    /// The generation of each space. All shards must be locked.
    pub(super) fn generations(&self) -> Vec<u32> {
        let spaces = &self.shards[0].1.spaces;
        // The logged table has them side by side. Spaces that it lacks have not changed.
        let logged = self.access.core.keyspace.spaces().logged.lock();
        let mut ids = Vec::with_capacity(spaces.len());
        ids.extend_from_slice(&logged.ids);
        ids.extend(spaces[ids.len()..].iter().map(|space| space.id));
        debug_assert!(ids.iter().zip(spaces).all(|(id, space)| *id == space.id));
        ids
    }

    /// Prepares the log record for a new arrangement. All shards must be locked.
    pub(super) fn begin_arranging<'p>(&self, plan: &'p Arrangement) -> Arranging<'p> {
        let core = self.access.core;
        let mut ids = self.generations();
        let mut next = core.keyspace.spaces().next_id.load(Ordering::Relaxed);
        for space in plan.emptied_spaces() {
            ids[space] = next;
            next += 1;
        }
        let visible = &plan.order[..usize::from(core.reserved_space())];
        let arranged = visible.iter().map(|&space| ids[usize::from(space)]);
        let table = SpaceTable { next, ids: arranged.collect() };
        Arranging { plan, ids, record: table.encode(), table }
    }

    /// Whether the plan deletes keys in a log that may be replayed. If so, its record begins a
    /// frame, so that a restore can stop just before it and lose no earlier write.
    pub(super) fn begin_flush(&self, plan: &Arrangement) -> Option<Flush> {
        let core = self.access.core;
        let emptied = plan.emptied_spaces();
        let has_keys = |shard: &Shard| emptied.iter().any(|&it| shard.spaces[it].index.len() > 0);
        let deletes = self.shards.iter().any(|(_, shard)| has_keys(shard));
        if !deletes || !core.retention.is_replayable() || self.format() < Format::V5 {
            return None;
        }
        core.log.end_frame();
        // Only spaces with keys are marked, so a FLUSHALL of one of them looks like a FLUSHDB.
        Some(if emptied.len() > 1 { Flush::All } else { Flush::Some })
    }

    /// Notifies the observer of the arrangement.
    pub(super) fn announce_arrangement(&self, arranging: &Arranging<'_>) {
        let core = self.access.core;
        let after: Vec<Option<u16>> = arranging
            .plan
            .order
            .iter()
            .map(|&space| (!arranging.empties(space)).then_some(space))
            .collect();
        core.expiry.observer().rearranged(&after, &|space, key| {
            let number = core.shard_of(key);
            let space = &self.shards[usize::from(number)].1.spaces[usize::from(space)];
            let is_key = |slot: Slot| match core.record(slot.address(), &self.access.guard) {
                Some(record) => {
                    record.has_key(key) && !record.header().end().is_over(self.access.now_ms)
                }
                None => space.chains.of_slot(slot).is_none_or(|(_, chain)| {
                    *chain.key == *key && !chain.meta.end().is_over(self.access.now_ms)
                }),
            };
            space.index.find(core.hash(key), is_key).is_some()
        });
    }

    /// Empties the spaces that the plan names. `address` is that of the arrangement's log record.
    pub(super) fn empty_spaces(&mut self, arranging: &Arranging<'_>, address: u64) {
        let core = self.access.core;
        core.keyspace.spaces().next_id.store(arranging.table.next, Ordering::Relaxed);
        *core.keyspace.spaces().logged.lock() = arranging.table.clone();
        self.access.wrote = true;
        self.access.depend_on(address);
        let emptied = arranging.plan.emptied_spaces();
        if !emptied.is_empty() && !core.collections.pages().registry.lock().is_empty() {
            core.collections.pages().note_dropped();
        }
        for (number, shard) in &mut self.shards {
            for &at in &emptied {
                shard.used_spaces.set(at, false);
                let space = &mut shard.spaces[at];
                let id = arranging.ids[at];
                let fresh =
                    Space::new(id, &core.log.deferred_free, &core.collections.objects().heap);
                let old = std::mem::replace(space, fresh);
                space.lsn = address + 1;
                space.tally = old.tally.as_ref().map(|tally| Tally::new(tally.classify, true));
                core.keyspace.spaces().uncounted.fetch_add(1, Ordering::Relaxed);
                core.keyspace.spaces().emptied.lock().push((usize::from(*number), old));
            }
        }
    }

    /// Renumbers the spaces and publishes the changes to readers.
    pub(super) fn end_arranging(&mut self, arranging: &Arranging<'_>, address: u64) {
        let plan = arranging.plan;
        let swaps = plan.swaps();
        let mut changed = plan.emptied_spaces();
        changed.retain(|&space| usize::from(plan.order[space]) == space);
        changed.extend(plan.moved().map(usize::from));
        for (_, shard) in &mut self.shards {
            for &(a, b) in &swaps {
                shard.spaces.swap(a, b);
                shard.used_spaces.swap(a, b);
            }
            for &number in &changed {
                shard.spaces[number].lsn =
                    if broken!("reads do not wait for flushes") { 0 } else { address + 1 };
                shard.publish_space(number, &self.access.guard);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_follower_reaches_the_leaders_table_by_exchanges(
            steps in prop::collection::vec((0usize..6, 0usize..6), 0..10),
        ) {
            let mut table = SpaceTable::first(6);
            let before: Vec<u32> = table.ids.iter().copied().chain(HIDDEN).collect();
            for (a, b) in steps {
                table.ids.swap(a, b);
                if a == b {
                    table.ids[a] = table.next;
                    table.next += 1;
                }
            }
            let (plan, mut ids) = Arrangement::leading_to(&before, &table).expect("as many");
            for (space, id) in before[..6].iter().enumerate() {
                prop_assert_eq!(plan.emptied[space], !table.ids.contains(id));
            }
            plan.swaps().into_iter().for_each(|(a, b)| ids.swap(a, b));
            prop_assert_eq!(&ids[..6], &table.ids[..]);
        }
    }
}

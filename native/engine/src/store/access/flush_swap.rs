//! Emptying and exchanging whole key spaces.

use std::sync::atomic::Ordering;

use super::Locked;
use crate::base::probe::broken;
use crate::format::spaces::{Flush, HIDDEN, SpaceTable, is_hidden};
use crate::format::version::Format;
use crate::keyspace::index::Slot;
use crate::keyspace::shard::Space;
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
        let stays = |id: u32| (0..before.len()).any(|number| after(number) == id);
        let mut gone = (0..before.len()).filter(|&number| !stays(before[number]));
        for number in 0..before.len() {
            let id = after(number);
            let from = match before.iter().position(|&known| known == id) {
                Some(from) => from,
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
        !self.emptied.contains(&true) && !self.moves()
    }

    fn moves(&self) -> bool {
        self.order.iter().zip(0u16..).any(|(&before, after)| before != after)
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
    /// Prepares the log record for a new arrangement. All shards must be locked.
    pub(super) fn begin_arranging<'p>(&self, plan: &'p Arrangement) -> Arranging<'p> {
        let core = self.access.core;
        let mut ids: Vec<u32> = self.shards[0].1.spaces.iter().map(|space| space.id).collect();
        let mut next = core.keyspace.spaces().next_id.load(Ordering::Relaxed);
        for (id, _) in ids.iter_mut().zip(&plan.emptied).filter(|(_, emptied)| **emptied) {
            *id = next;
            next += 1;
        }
        let arranged = plan.order.iter().map(|&space| ids[usize::from(space)]);
        let table = SpaceTable { next, ids: arranged.filter(|&id| !is_hidden(id)).collect() };
        Arranging { plan, ids, record: table.encode(), table }
    }

    /// Whether the plan deletes keys in a log that may be replayed. If so, its record begins a
    /// frame, so that a restore can stop just before it and lose no earlier write.
    pub(super) fn begin_flush(&self, plan: &Arrangement) -> Option<Flush> {
        let core = self.access.core;
        let deletes = self.shards.iter().any(|(_, shard)| {
            shard
                .spaces
                .iter()
                .zip(&plan.emptied)
                .any(|(it, emptied)| *emptied && it.index.len() > 0)
        });
        if !deletes || !core.retention.is_replayable() || self.format() < Format::V5 {
            return None;
        }
        core.log.end_frame();
        // Only spaces with keys are marked, so a FLUSHALL of one of them looks like a FLUSHDB.
        let is_all = plan.emptied.iter().filter(|emptied| **emptied).count() > 1;
        Some(if is_all { Flush::All } else { Flush::Some })
    }

    /// Notifies the observer of the arrangement.
    pub(super) fn announce(&self, arranging: &Arranging<'_>) {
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
        if arranging.plan.emptied.contains(&true)
            && !core.collections.pages().registry.lock().is_empty()
        {
            core.collections.pages().note_dropped();
        }
        for (number, shard) in &mut self.shards {
            let spaces = shard.spaces.iter_mut().zip(&arranging.ids).zip(&arranging.plan.emptied);
            for ((space, &id), _) in spaces.filter(|(_, emptied)| **emptied) {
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
        for (_, shard) in &mut self.shards {
            let mut before: Vec<Option<Space>> =
                std::mem::take(&mut shard.spaces).into_iter().map(Some).collect();
            // Each number is in the order once.
            let order = &arranging.plan.order;
            shard.spaces =
                order.iter().filter_map(|&space| before[usize::from(space)].take()).collect();
            for (number, &space) in order.iter().enumerate() {
                if usize::from(space) != number || arranging.plan.empties(space) {
                    shard.spaces[number].lsn =
                        if broken!("reads do not wait for flushes") { 0 } else { address + 1 };
                    shard.publish_space(number, &self.access.guard);
                }
            }
        }
    }
}

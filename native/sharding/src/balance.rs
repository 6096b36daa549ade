//! Plans the moves that even out the groups, or that empty one.
//!
//! The few *heavy* slots are placed one by one. The *light* ones are where new keys will go, so
//! they are dealt out in runs, about equally in number. A group with more heavy slots gets somewhat
//! fewer of them, as far as that helps.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::map::GroupId;
use crate::slots::{SLOTS, SlotSet};

/// A plan has to narrow the gap between the groups by this share of their mean weight. It leaves
/// room for the error of the measurement below the 10 % that the manual promises.
const TOLERANCE: f64 = 0.05;
/// The share of a weight by which a plan may miss it.
const PRECISION: f64 = 0.01;
/// A heavy slot has more than this share of a group's mean weight, and so many times a slot's.
const HEAVY_SHARE: f64 = 1.0 / 32.0;
const HEAVY_FACTOR: f64 = 8.0;
/// The most by which a group's number of slots falls short of an equal share. It may exceed that
/// share by `SURPLUS_FACTOR` times as much.
const MAX_SHORTFALL: f64 = 1.0 / 3.0;
const SURPLUS_FACTOR: f64 = 3.0;
/// A group with less than this share of its minimum of slots is a reason for a plan.
const STARVED_SHARE: f64 = 0.9;
/// Bounds the exchanges of light slots.
const MAX_EXCHANGES_PER_GROUP: usize = 32;

/// One move of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The group that has the slots.
    pub source: GroupId,
    /// The group that gets them.
    pub target: GroupId,
    /// The slots.
    pub slots: SlotSet,
}

/// The groups and the weight of each slot, such as its bytes.
pub struct Balance {
    before: BTreeMap<GroupId, SlotSet>,
    /// The groups that stay, by ID.
    groups: Vec<Group>,
    weights: Vec<f64>,
}

/// Slots in ascending order, and their weight.
#[derive(Default)]
struct Pile {
    slots: Vec<u16>,
    weight: f64,
}

/// A group as planned so far. Slot 0 cannot move, so it is in neither pile.
struct Group {
    id: GroupId,
    heavy: Pile,
    light: Pile,
    first_slot: Option<f64>,
}

impl Pile {
    fn add(&mut self, other: Pile) {
        self.slots.extend(other.slots);
        self.slots.sort();
        self.weight += other.weight;
    }

    fn take(&mut self, weights: &[f64], start: usize, count: usize) -> Pile {
        let slots: Vec<u16> = self.slots.drain(start..start + count).collect();
        let weight = slots.iter().map(|slot| weights[usize::from(*slot)]).sum();
        self.weight -= weight;
        Pile { slots, weight }
    }

    /// The start and weight of the run of `count` slots that is nearest to the `wanted` weight. Of
    /// those within `precision` it is the last, which keeps ranges whole.
    fn find_run(&self, weights: &[f64], count: usize, wanted: f64, precision: f64) -> (usize, f64) {
        let mut sums = vec![0.0];
        for slot in &self.slots {
            sums.push(sums[sums.len() - 1] + weights[usize::from(*slot)]);
        }
        let runs = (0..sums.len() - count).rev().map(|at| (at, sums[at + count] - sums[at]));
        least(runs, |(_, weight)| (weight - wanted).abs().max(precision)).unwrap_or_default()
    }

    fn take_run(&mut self, weights: &[f64], count: usize, wanted: f64) -> Pile {
        let (start, _) = self.find_run(weights, count, wanted, wanted * PRECISION);
        self.take(weights, start, count)
    }

    fn mean(&self) -> f64 {
        self.weight / self.slots.len().max(1) as f64
    }
}

impl Group {
    fn heavy_weight(&self) -> f64 {
        self.heavy.weight + self.first_slot.unwrap_or(0.0)
    }

    fn weight(&self) -> f64 {
        self.heavy_weight() + self.light.weight
    }

    fn slot_count(&self) -> usize {
        self.heavy.slots.len() + self.light.slots.len() + usize::from(self.first_slot.is_some())
    }
}

impl Balance {
    /// If the weights add up to less than `min_total`, they say nothing about what is to come, and
    /// every slot counts the same.
    pub fn new(before: BTreeMap<GroupId, SlotSet>, weights: &[u64], min_total: u64) -> Balance {
        let is_known = weights.iter().sum::<u64>() >= min_total.max(1);
        let weight = |slot| if is_known { *weights.get(slot).unwrap_or(&0) as f64 } else { 1.0 };
        let weights: Vec<f64> = (0..usize::from(SLOTS)).map(weight).collect();
        let share = (HEAVY_SHARE / before.len() as f64).max(HEAVY_FACTOR / f64::from(SLOTS));
        let max_light = weights.iter().sum::<f64>() * share;
        let group = |(&id, slots): (&GroupId, &SlotSet)| {
            let first_slot = slots.contains(0).then_some(weights[0]);
            let mut group =
                Group { id, heavy: Pile::default(), light: Pile::default(), first_slot };
            for slot in slots.iter().filter(|slot| *slot != 0) {
                let weight = weights[usize::from(slot)];
                let pile = if weight > max_light { &mut group.heavy } else { &mut group.light };
                pile.slots.push(slot);
                pile.weight += weight;
            }
            group
        };
        Balance { groups: before.iter().map(group).collect(), before, weights }
    }

    /// The moves after which the groups are even, or differ by no more than the heaviest slot. There
    /// are none if they would gain little.
    pub fn even_out(mut self) -> Vec<PlannedMove> {
        let light_count: usize = self.groups.iter().map(|it| it.light.slots.len()).sum();
        let light_weight: f64 = self.groups.iter().map(|it| it.light.weight).sum();
        let slot_weight = light_weight / light_count.max(1) as f64;
        let min_count = self.slot_bounds(slot_weight).0 * STARVED_SHARE;
        let is_starved = self.groups.iter().any(|it| (it.slot_count() as f64) < min_count);
        let heaviest = self.weights.iter().copied().fold(0.0, f64::max);
        let mean = self.mean();
        let max_gap = heaviest.max(mean * TOLERANCE);
        let old_gap = self.gap();

        self.narrow(|it| &mut it.heavy, Group::heavy_weight, mean * PRECISION);
        let bare = |it: &Group| (it.slot_count() - it.light.slots.len(), it.heavy_weight());
        let quotas = self.deal(self.groups.iter().map(bare).collect(), light_count, slot_weight);
        self.fill_quotas(&quotas, slot_weight);
        self.exchange(slot_weight);
        self.narrow(|it| &mut it.light, Group::weight, max_gap);

        let min_gain = mean * if old_gap > max_gap { PRECISION } else { TOLERANCE };
        if is_starved || old_gap - self.gap() > min_gain { self.moves() } else { Vec::new() }
    }

    /// The moves that give all slots of a group to the others, and no other slots.
    pub fn empty(mut self, group: GroupId) -> Vec<PlannedMove> {
        let Some(at) = self.groups.iter().position(|it| it.id == group) else { return Vec::new() };
        let Group { mut heavy, mut light, .. } = self.groups.remove(at);
        heavy.slots.sort_by_key(|slot| Reverse(self.weights[usize::from(*slot)] as u64));
        while !heavy.slots.is_empty()
            && let Some(lightest) = least(self.groups.iter_mut(), |it| it.weight())
        {
            lightest.heavy.add(heavy.take(&self.weights, 0, 1));
        }
        let present = self.groups.iter().map(|it| (it.slot_count(), it.weight())).collect();
        let counts = self.deal(present, light.slots.len(), light.mean());
        for (group, count) in self.groups.iter_mut().zip(counts).rev() {
            group.light.add(light.take_run(&self.weights, count, light.mean() * count as f64));
        }
        self.moves()
    }

    fn mean(&self) -> f64 {
        self.weights.iter().sum::<f64>() / self.groups.len() as f64
    }

    fn gap(&self) -> f64 {
        let weights = || self.groups.iter().map(Group::weight);
        weights().fold(0.0, f64::max) - weights().fold(f64::MAX, f64::min)
    }

    /// The fewest and the most slots for a group. The less light slots weigh, the less is gained by
    /// dealing them unequally.
    fn slot_bounds(&self, slot_weight: f64) -> (f64, f64) {
        let equal = f64::from(SLOTS) / self.groups.len() as f64;
        let shortfall = (slot_weight * equal / self.mean()).min(MAX_SHORTFALL);
        (equal * (1.0 - shortfall), equal * (1.0 + SURPLUS_FACTOR * shortfall))
    }

    /// Moves single slots of one pile to the lightest group, while that narrows a gap above
    /// `max_gap`. Each step lowers the sum of the squared weights, so it ends.
    fn narrow(
        &mut self,
        pile: fn(&mut Group) -> &mut Pile,
        weigh: fn(&Group) -> f64,
        max_gap: f64,
    ) {
        let Balance { groups, weights, .. } = self;
        loop {
            let mut order: Vec<&mut Group> = groups.iter_mut().collect();
            order.sort_by(|a, b| weigh(a).total_cmp(&weigh(b)));
            let Some((lightest, others)) = order.split_first_mut() else { return };
            let taken = others.iter_mut().rev().find_map(|source| {
                let gap = Some(weigh(source) - weigh(lightest)).filter(|gap| *gap > max_gap)?;
                let all = pile(source).slots.iter().map(|slot| weights[usize::from(*slot)]);
                let useful = all.enumerate().rev().filter(|(_, it)| (1.0..gap).contains(it));
                // The largest that does not overshoot, or else the smallest: that moves the least.
                let (at, _) = least(useful, |&(_, it)| if it <= gap / 2.0 { -it } else { it })?;
                Some(pile(source).take(weights, at, 1))
            });
            let Some(taken) = taken else { return };
            pile(lightest).add(taken);
        }
    }

    /// How many of `count` light slots each group gets, given its `present` slots and weight.
    fn deal(&self, present: Vec<(usize, f64)>, count: usize, slot_weight: f64) -> Vec<usize> {
        let (min_count, max_count) = self.slot_bounds(slot_weight);
        let mut dealt = vec![0; present.len()];
        for _ in 0..count {
            let rank = |at: &usize| {
                let slots = (present[*at].0 + dealt[*at]) as f64;
                match slots {
                    _ if slots < min_count => (0, slots),
                    _ if slots < max_count => (1, present[*at].1 + dealt[*at] as f64 * slot_weight),
                    _ => (2, slots),
                }
            };
            least(0..present.len(), rank).into_iter().for_each(|at| dealt[at] += 1);
        }
        dealt
    }

    /// Moves runs of light slots until each group has about its quota of them.
    fn fill_quotas(&mut self, quotas: &[usize], slot_weight: f64) {
        let Balance { groups, weights, .. } = self;
        // A few slots are not worth a move.
        let is_far = |count: usize, quota: usize| count as f64 > quota as f64 * PRECISION / 2.0;
        for target in 0..groups.len() {
            for source in 0..groups.len() {
                let lacking = quotas[target].saturating_sub(groups[target].light.slots.len());
                let spare = groups[source].light.slots.len().saturating_sub(quotas[source]);
                if is_far(lacking, quotas[target]) && is_far(spare, quotas[source]) {
                    let count = lacking.min(spare);
                    let missing = quotas[target] as f64 * slot_weight - groups[target].light.weight;
                    let wanted = missing * count as f64 / lacking as f64;
                    let run = groups[source].light.take_run(weights, count, wanted);
                    groups[target].light.add(run);
                }
            }
        }
    }

    /// Exchanges equally long runs, until each group's light slots are of about the mean weight.
    fn exchange(&mut self, slot_weight: f64) {
        let precision = self.mean() * PRECISION;
        let Balance { groups, weights, .. } = self;
        let excess = |pile: &Pile| pile.weight - pile.slots.len() as f64 * slot_weight;
        for _ in 0..MAX_EXCHANGES_PER_GROUP * groups.len() {
            let mut piles: Vec<&mut Pile> = groups.iter_mut().map(|it| &mut it.light).collect();
            piles.sort_by(|a, b| excess(a).total_cmp(&excess(b)));
            let [sparse, .., dense] = &mut piles[..] else { return };
            let gap = excess(dense) - excess(sparse);
            if gap <= 3.0 * precision {
                return;
            }
            let wanted = excess(dense).min(-excess(sparse)).max(precision);
            let max_count = sparse.slots.len().min(dense.slots.len());
            let counts = (0..u16::BITS).map(|bits| 1 << bits).filter(|count| *count <= max_count);
            let options = counts.map(|count| {
                let (back_at, back) = sparse.find_run(weights, count, 0.0, 0.0);
                let (at, forth) = dense.find_run(weights, count, back + wanted, 0.0);
                (count, at, back_at, forth - back)
            });
            let useful = options.filter(|(.., gain)| (1.0..gap).contains(gain));
            let best = least(useful, |(.., gain)| (gain - wanted).abs().max(precision / 2.0));
            let Some((count, at, back_at, _)) = best else { return };
            let back = sparse.take(weights, back_at, count);
            sparse.add(dense.take(weights, at, count));
            dense.add(back);
        }
    }

    /// Each slot moves at most once, and each pair of groups needs at most one move.
    fn moves(&self) -> Vec<PlannedMove> {
        let mut moves = Vec::new();
        for Group { id: target, heavy, light, .. } in &self.groups {
            let after: SlotSet = heavy.slots.iter().chain(&light.slots).copied().collect();
            for (&source, before) in self.before.iter().filter(|(source, _)| *source != target) {
                let slots = before.intersection(&after);
                moves.push(PlannedMove { source, target: *target, slots });
            }
        }
        moves.retain(|planned| !planned.slots.is_empty());
        moves.sort_by_key(|planned| planned.source);
        moves
    }
}

/// The first item with the least key.
fn least<T, K: PartialOrd>(items: impl Iterator<Item = T>, key: impl Fn(&T) -> K) -> Option<T> {
    let keyed = items.map(|item| (key(&item), item));
    keyed.reduce(|best, next| if next.0 < best.0 { next } else { best }).map(|(_, item)| item)
}

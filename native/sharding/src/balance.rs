//! Plans the moves that even out the groups, or that empty one.

use std::collections::BTreeMap;

use crate::map::GroupId;
use crate::slots::{SLOTS, SlotSet};

/// Groups are even if they differ by at most this share of the heavier one. It leaves room for the
/// error of the measurement below the 10 % that the manual promises.
const TOLERANCE_PERCENT: u64 = 5;
/// A run of slots ends when less than the mean divided by this is left to move.
const REMAINDER_DIVISOR: u64 = 100;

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
    after: BTreeMap<GroupId, SlotSet>,
    weights: Vec<u64>,
}

impl Balance {
    /// If the weights add up to less than `min_total`, they say nothing about what is to come, and
    /// every slot counts the same.
    pub fn new(groups: BTreeMap<GroupId, SlotSet>, weights: &[u64], min_total: u64) -> Balance {
        let is_known = weights.iter().sum::<u64>() >= min_total.max(1);
        let mut weights = if is_known { weights.to_vec() } else { vec![1; SLOTS.into()] };
        weights.resize(SLOTS.into(), 0);
        Balance { after: groups.clone(), before: groups, weights }
    }

    /// The moves after which the groups are even, or differ by less than the heavier one's slots.
    pub fn even_out(mut self) -> Vec<PlannedMove> {
        let mean = self.mean();
        // Each round but those for single slots brings one group to the mean.
        for _ in 0..4 * self.after.len() {
            let [Some((light, low)), Some((heavy, high))] = self.extremes() else { break };
            if (high - low) * 100 <= high * TOLERANCE_PERCENT {
                break;
            }
            let amount = high.saturating_sub(mean).min(mean.saturating_sub(low));
            let mut slots = self.choose(&self.after[&heavy], amount, mean);
            if self.weigh(&slots) == 0 {
                // Any slot that is lighter than the gap narrows it.
                let fits = |slot: &u16| *slot != 0 && (1..high - low).contains(&self.weight(*slot));
                let distance = |slot: &u16| (2 * self.weight(*slot)).abs_diff(high - low);
                let best = self.after[&heavy].iter().filter(fits).min_by_key(distance);
                slots = best.into_iter().collect();
            }
            if slots.is_empty() {
                break;
            }
            self.after.entry(heavy).and_modify(|own| *own = own.without(&slots));
            self.after.entry(light).and_modify(|own| *own = own.union(&slots));
        }
        self.moves()
    }

    /// The moves that give all slots of a group to the lightest others.
    pub fn empty(mut self, group: GroupId) -> Vec<PlannedMove> {
        let mut left = self.after.remove(&group).unwrap_or_default();
        let mean = self.mean();
        while let [Some((light, low)), _] = self.extremes()
            && !left.is_empty()
        {
            let amount = mean.saturating_sub(low);
            let mut slots = self.choose(&left, amount, mean);
            if self.weigh(&left) <= amount + mean * TOLERANCE_PERCENT / 100 {
                slots = left.clone();
            } else if self.weigh(&slots) == 0 {
                slots = left.iter().max_by_key(|slot| self.weight(*slot)).into_iter().collect();
            }
            left = left.without(&slots);
            self.after.entry(light).and_modify(|own| *own = own.union(&slots));
        }
        self.moves()
    }

    fn weight(&self, slot: u16) -> u64 {
        self.weights[usize::from(slot)]
    }

    fn weigh(&self, slots: &SlotSet) -> u64 {
        slots.iter().map(|slot| self.weight(slot)).sum()
    }

    fn mean(&self) -> u64 {
        self.weights.iter().sum::<u64>() / self.after.len().max(1) as u64
    }

    /// The lightest group and the heaviest one, with their weights.
    fn extremes(&self) -> [Option<(GroupId, u64)>; 2] {
        let all: Vec<_> = self.after.iter().map(|(id, slots)| (*id, self.weigh(slots))).collect();
        let weight = |(_, weight): &(GroupId, u64)| *weight;
        [all.iter().copied().min_by_key(weight), all.iter().copied().max_by_key(weight)]
    }

    /// The upper slots that weigh up to `amount`, in as few ranges as heavy slots allow.
    fn choose(&self, from: &SlotSet, mut amount: u64, mean: u64) -> SlotSet {
        let mut chosen = Vec::new();
        for slot in (1..SLOTS).rev().filter(|slot| from.contains(*slot)) {
            match amount.checked_sub(self.weight(slot)) {
                Some(rest) => {
                    amount = rest;
                    chosen.push(slot);
                }
                None if amount <= mean / REMAINDER_DIVISOR => break,
                None => {}
            }
        }
        chosen.into_iter().collect()
    }

    /// Each slot moves at most once, and each pair of groups needs at most one move.
    fn moves(&self) -> Vec<PlannedMove> {
        let mut moves = Vec::new();
        for (&source, before) in &self.before {
            for (&target, after) in self.after.iter().filter(|(target, _)| **target != source) {
                moves.push(PlannedMove { source, target, slots: before.intersection(after) });
            }
        }
        moves.retain(|planned| !planned.slots.is_empty());
        moves
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn groups(all: &[(GroupId, &str)]) -> BTreeMap<GroupId, SlotSet> {
        all.iter().map(|(id, slots)| (*id, slots.parse().unwrap_or_default())).collect()
    }

    fn shown(moves: &[PlannedMove]) -> Vec<String> {
        moves.iter().map(|it| format!("{}>{} {}", it.source, it.target, it.slots)).collect()
    }

    #[test]
    fn without_data_each_new_group_gets_one_range_of_equal_length() {
        let moves = Balance::new(groups(&[(0, "0-16383"), (1, ""), (2, "")]), &[], 1).even_out();
        assert_eq!(shown(&moves), ["0>1 10923-16383", "0>2 5462-10922"]);
    }

    #[test]
    fn groups_that_are_nearly_even_stay() {
        assert_eq!(
            Balance::new(groups(&[(0, "0-8300"), (1, "8301-16383")]), &[], 1).even_out(),
            []
        );
    }

    #[test]
    fn a_removed_group_fills_up_the_lighter_ones() {
        let before = groups(&[(0, "0-8191"), (1, "8192-9999"), (2, "10000-16383")]);
        assert_eq!(shown(&Balance::new(before, &[], 1).empty(2)), ["2>1 10000-16383"]);
    }

    #[test]
    fn any_weights_end_within_a_tenth_or_the_heaviest_slot() {
        for seed in 0..40 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut weights: Vec<u64> =
                (0..SLOTS).map(|_| random.u64(..seed % 4 * 50 + 1)).collect();
            (0..random.usize(1..40))
                .for_each(|_| weights[random.usize(..16384)] = random.u64(..200_000));
            let count = random.u16(2..=16);
            let owners: Vec<GroupId> = (0..16).map(|at| at.min(1) * random.u16(..count)).collect();
            let own =
                |id| (0..SLOTS).filter(|slot| owners[usize::from(slot / 1024)] == id).collect();
            let mut all: BTreeMap<GroupId, SlotSet> = (0..count).map(|id| (id, own(id))).collect();

            let emptied = Balance::new(all.clone(), &weights, 1).empty(1);
            let given = emptied.iter().fold(SlotSet::default(), |all, it| all.union(&it.slots));
            assert_eq!(given, all[&1], "seed {seed}");

            for planned in Balance::new(all.clone(), &weights, 1).even_out() {
                assert!(!planned.slots.contains(0));
                all.entry(planned.source).and_modify(|own| *own = own.without(&planned.slots));
                all.entry(planned.target).and_modify(|own| *own = own.union(&planned.slots));
            }
            let [Some((_, low)), Some((_, high))] = Balance::new(all, &weights, 1).extremes()
            else {
                panic!("there are groups")
            };
            let heaviest = *weights.iter().max().expect("there are slots");
            assert!(high - low <= heaviest.max(high / 10), "seed {seed}: {low} to {high}");
        }
    }
}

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
    assert_eq!(Balance::new(groups(&[(0, "0-8300"), (1, "8301-16383")]), &[], 1).even_out(), []);
}

#[test]
fn a_removed_group_fills_up_the_lighter_ones() {
    let before = groups(&[(0, "0-8191"), (1, "8192-9999"), (2, "10000-16383")]);
    assert_eq!(shown(&Balance::new(before, &[], 1).empty(2)), ["2>1 10000-16383"]);
}

type Groups = BTreeMap<GroupId, SlotSet>;

fn apply(groups: &mut Groups, moves: &[PlannedMove]) {
    for PlannedMove { source, target, slots } in moves {
        assert!(!slots.contains(0) && slots.without(&groups[source]).is_empty());
        groups.entry(*source).and_modify(|own| *own = own.without(slots));
        groups.entry(*target).and_modify(|own| *own = own.union(slots));
    }
}

fn weigh(slots: &SlotSet, weights: &[u64]) -> u64 {
    slots.iter().map(|slot| weights[usize::from(slot)]).sum()
}

#[test]
fn long_queues_are_placed_and_the_other_slots_are_shared() {
    let mut weights = vec![4; SLOTS.into()];
    [weights[16_000], weights[20], weights[30]] = [2_400_000, 1_000_000, 700_000];
    let moves = Balance::new(groups(&[(0, "0-16383"), (1, "")]), &weights, 1).even_out();
    assert_eq!(shown(&moves), ["0>1 20,30,8065-15999,16001-16383"]);
}

#[test]
fn a_group_with_half_of_the_bytes_in_two_slots_gets_more_slots() {
    let mut weights = vec![0; SLOTS.into()];
    [weights[1], weights[9000]] = [1000, 1000];
    let mut all = groups(&[(0, "0-1"), (1, "2-16383")]);
    let moves = Balance::new(all.clone(), &weights, 1).even_out();
    apply(&mut all, &moves);
    assert_eq!((all[&0].len(), weigh(&all[&0], &weights)), (8192, 1000));
}

/// Small keys in all slots, in a range or nowhere, and hash tags that differ a thousandfold.
fn skewed_weights(random: &mut fastrand::Rng) -> Vec<u64> {
    let mut weights = vec![0; SLOTS.into()];
    let start = if random.u8(..4) == 0 { random.usize(..16_000) } else { 0 };
    let small = [0, 2, 100, 10_000][random.usize(..4)];
    weights[start..].fill_with(|| random.u64(..=small));
    let max_tags = [3, 30, 300, 3000][random.usize(..4)];
    for _ in 0..random.usize(1..=max_tags) {
        let slot = if random.u8(..50) == 0 { 0 } else { random.usize(..weights.len()) };
        weights[slot] += (10_000.0 * 1000f64.powf(random.f64())) as u64;
    }
    weights
}

/// Evens out the groups, checks what the manual promises, and returns the weight that has moved.
fn rebalance(all: &mut Groups, weights: &[u64], seed: u64) -> u64 {
    let moves = Balance::new(all.clone(), weights, 1).even_out();
    apply(all, &moves);
    let mut sums: Vec<u64> = all.values().map(|slots| weigh(slots, weights)).collect();
    sums.sort_unstable();
    let high = sums[sums.len() - 1];
    let heaviest = weights.iter().max().expect("there are slots") + high / 100;
    assert!(high - sums[0] <= heaviest.max(high / 10), "seed {seed}: {sums:?}");
    let counts: Vec<usize> = all.values().map(SlotSet::len).collect();
    let min_count = usize::from(SLOTS) / all.len() * 6 / 10;
    assert!(counts.iter().all(|count| *count >= min_count), "seed {seed}: {counts:?}");
    let again = Balance::new(all.clone(), weights, 1).even_out();
    assert!(again.is_empty(), "seed {seed}: {sums:?} {counts:?} {:?}", shown(&again));
    moves.iter().map(|planned| weigh(&planned.slots, weights)).sum()
}

#[test]
#[ignore = "slow"]
fn skewed_stores_become_even_in_weight_and_slots_and_then_stay() {
    for seed in ferric_test_support::seeds(20) {
        let mut random = fastrand::Rng::with_seed(seed);
        let weights = skewed_weights(&mut random);
        let count = if random.bool() { random.u16(2..=4) } else { random.u16(2..=16) };
        let owning = random.u16(1..=count);
        let owners: Vec<GroupId> = (0..16).map(|at| at.min(1) * random.u16(..owning)).collect();
        let own = |id| (0..SLOTS).filter(|slot| owners[usize::from(slot / 1024)] == id).collect();
        let mut all: Groups = (0..count).map(|id| (id, own(id))).collect();
        rebalance(&mut all, &weights, seed);

        all.insert(count, SlotSet::default());
        let moved = rebalance(&mut all, &weights, seed);
        let share = weights.iter().sum::<u64>() / all.len() as u64;
        assert!(moved <= 3 * share, "seed {seed}: {moved} has moved for a share of {share}");

        let moves = Balance::new(all.clone(), &weights, 1).empty(1);
        assert!(moves.iter().all(|planned| planned.source == 1), "seed {seed}");
        apply(&mut all, &moves);
        assert_eq!(all.remove(&1), Some(SlotSet::default()), "seed {seed}");
        rebalance(&mut all, &weights, seed);
    }
}

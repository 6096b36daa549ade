use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

/// Few distinct keys, so that they collide, but enough for several levels.
const SPAN: u64 = 700;

type Numbers = Runs<Numbered<()>>;

fn numbers<'r>(items: impl Iterator<Item = &'r Numbered<()>>) -> Vec<u64> {
    items.map(|item| item.number).collect()
}

/// Checks a node's invariants, and returns its height.
fn height(node: &Node<Numbered<()>>) -> usize {
    match node {
        Node::Run(items) => {
            assert!((1..=SHORT_RUN).contains(&items.len()));
            0
        }
        Node::Branch(children) => {
            assert!((1..=MAX_CHILDREN).contains(&children.len()));
            assert!(children.iter().all(|it| it.first == it.node.first_run()[0].number));
            let heights: BTreeSet<usize> = children.iter().map(|it| height(&it.node)).collect();
            assert_eq!(heights.len(), 1);
            1 + heights.iter().sum::<usize>()
        }
    }
}

fn check(runs: &Numbers, model: &BTreeSet<u64>, probe: u64) {
    let number = |item: Option<&Numbered<()>>| item.map(|item| item.number);
    let floor = model.range(..=probe).next_back().copied();
    runs.root.iter().for_each(|root| _ = height(root));
    assert!(numbers(runs.counted()).iter().eq(model));
    assert!(numbers(runs.runs().flatten()).iter().eq(model));
    assert_eq!(number(runs.first()), model.first().copied());
    assert_eq!(number(runs.last()), model.last().copied());
    assert!(numbers(runs.from(probe)).iter().eq(model.range(probe..)));
    assert!(numbers(runs.from_floor(probe)).iter().eq(model.range(floor.unwrap_or(0)..)));
    assert!(numbers(runs.back_from(probe)).iter().eq(model.range(..=probe).rev()));
    assert_eq!(number(runs.floor(probe)), floor);
    assert_eq!(number(runs.get(probe)), model.get(&probe).copied());
    assert_eq!(number(runs.clone().get_mut(probe).as_deref()), model.get(&probe).copied());
    let after = model.range(probe + 1..).next().copied();
    assert_eq!(number(runs.run_after(Some(&probe)).first()), after);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn is_a_sorted_set(
        start in 0..SPAN,
        probe in 0..SPAN,
        steps in prop::collection::vec((0..SPAN, prop::bool::weighted(0.4)), 0..1500),
    ) {
        let mut runs = Numbers::default();
        let mut model = BTreeSet::new();
        for number in SPAN / 8..start {
            runs.insert(Numbered { number, value: () });
            model.insert(number);
        }
        let (frozen, as_it_was) = (runs.clone(), model.clone());
        for (number, add) in steps {
            if add {
                let is_new = runs.insert(Numbered { number, value: () }).is_none();
                prop_assert_eq!(is_new, model.insert(number));
            } else {
                prop_assert_eq!(runs.remove(number).is_some(), model.remove(&number));
            }
        }
        for probe in [0, probe, SPAN] {
            check(&runs, &model, probe);
            check(&frozen, &as_it_was, probe);
        }
        runs.retain(|item| item.number % 3 > 0);
        model.retain(|number| number % 3 > 0);
        check(&runs, &model, probe);
        while let Some(first) = model.pop_first() {
            prop_assert_eq!(runs.first().map(|item| item.number), Some(first));
            prop_assert!(runs.remove(first).is_some());
        }
        check(&runs, &model, probe);
    }
}

#[test]
fn appending_leaves_full_runs() {
    let mut runs = Runs::default();
    for n in 0..1000 {
        runs.insert(Id::new(n, 0));
    }
    assert_eq!(runs.runs().count(), 1000usize.div_ceil(Id::MAX_RUN));
}

#[test]
fn a_sliding_window_keeps_its_height() {
    let mut runs = Numbers::default();
    for number in 0..20_000 {
        runs.insert(Numbered { number, value: () });
        runs.remove(number.wrapping_sub(100));
    }
    assert!(runs.root.is_some_and(|root| height(&root) <= 6));
}

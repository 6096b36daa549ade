use std::collections::BTreeSet;

use ferric_engine::{Conversion, Entry, Meta, Object, PageError};

use super::{Copier, ElementReader, ReadFault, Root};
use crate::map::tests::TestPages;
use crate::page::PAGED;
use crate::set::Set;
use crate::sorted::{self, Delta, ScoreRange, SortedSet};
use crate::{Collection, StoredValue};

/// A converted value, all of it in pages.
struct Converted {
    root: Root,
    pages: TestPages,
    copier: Copier,
}

impl Converted {
    fn of<T: Collection>(value: &T) -> Converted {
        let copier = Copier::new(T::KIND as u8, value.snapshot().unwrap()).unwrap();
        let mut converted =
            Converted { root: Root::default(), pages: TestPages::default(), copier };
        while let Some(delta) = converted.copier.copy(500) {
            converted.apply(&delta);
        }
        converted
    }

    fn apply(&mut self, delta: &[u8]) {
        self.root.apply(delta).unwrap();
        while let Some(delta) = self.pages.write_back(&self.root.map, 200) {
            self.root.apply(&delta).unwrap();
        }
    }

    fn read<T: Collection, R>(
        &mut self,
        max_bytes: usize,
        read: impl FnOnce(T::View<'_>) -> R,
    ) -> Result<R, ReadFault> {
        let meta = Meta { kind: T::KIND as u8, flags: PAGED, ..Meta::default() };
        let reader = ElementReader::new(&mut self.pages, max_bytes);
        let entry = Entry::of_object(meta, &self.root, 0);
        let result = read(StoredValue::<T>::with_reader(entry, Some(&reader)).unwrap().view);
        reader.finish().map(|()| result)
    }
}

fn entries(view: sorted::View<'_>) -> Vec<(u64, Vec<u8>)> {
    let mut all = Vec::new();
    view.each(0..view.len(), false, |score, member| all.push((score.to_bits(), member.to_vec())));
    all
}

fn numbers(count: usize) -> Set {
    let mut set = Set::default();
    (0..count).for_each(|number| _ = set.insert(format!("member {number}").as_bytes()));
    set
}

#[test]
fn scores_keep_their_order_and_their_sign() {
    let scores =
        [f64::NEG_INFINITY, f64::MIN, -1.5, -f64::MIN_POSITIVE, -0.0, 0.0, 2.0, f64::INFINITY];
    let (mut set, mut delta) = (SortedSet::default(), Delta::default());
    (0..400).for_each(|n| delta.set(scores[n % 8], format!("{n}").as_bytes()));
    set.apply(delta.as_slice()).unwrap();
    let mut converted = Converted::of(&set);
    assert_eq!(converted.read::<SortedSet, _>(usize::MAX, entries), Ok(entries(set.view())));
    for (min, max) in scores.into_iter().flat_map(|min| scores.map(|max| (min, max))) {
        for (min_exclusive, max_exclusive) in [(false, false), (true, false), (false, true)] {
            let range = ScoreRange { min, min_exclusive, max, max_exclusive };
            let ranks = converted.read::<SortedSet, _>(0, |view| view.ranks_by_score(&range));
            assert_eq!(ranks, Ok(set.view().ranks_by_score(&range)), "{range:?}");
        }
    }
}

#[test]
fn deltas_that_arrive_during_a_conversion_have_the_same_effect() {
    let (mut set, mut delta) = (SortedSet::default(), Delta::default());
    (0..300).for_each(|n| delta.set(f64::from(n % 7), format!("{n}").as_bytes()));
    set.apply(delta.as_slice()).unwrap();
    let (mut converted, mut delta) = (Converted::of(&set), Delta::default());
    delta.set(9.0, b"1");
    delta.remove_range(10..40);
    delta.remove(b"299");
    delta.remove(b"absent");
    delta.set(-1.0, b"new");
    delta.remove_range(0..2);
    set.apply(delta.as_slice()).unwrap();
    let mut rest = delta.as_slice();
    while !rest.is_empty() {
        let Converted { root, pages, copier } = &mut converted;
        let translated = copier.translate(root, &mut rest, pages).unwrap();
        converted.apply(&translated);
    }
    assert_eq!(converted.read::<SortedSet, _>(usize::MAX, entries), Ok(entries(set.view())));
    let removed = converted.read::<SortedSet, _>(0, |view| view.score(b"new"));
    assert_eq!(removed, Ok(None));
}

#[test]
fn a_scan_continues_across_a_conversion_without_gaps_or_repeats() {
    let (set, mut seen) = (numbers(2000), BTreeSet::new());
    let mut add = |member: &[u8]| assert!(seen.insert(member.to_vec()));
    let mut cursor = set.view().scan(0, 700, &mut |member| member.with(&mut add));
    let mut converted = Converted::of(&set);
    while cursor != 0 {
        let scanned = converted.read::<Set, _>(usize::MAX, |view| {
            view.scan(cursor, 7, &mut |member| member.with(&mut add))
        });
        cursor = scanned.unwrap();
    }
    assert_eq!(seen.len(), 2000);
}

#[test]
fn a_reader_reports_what_its_view_could_not() {
    let mut converted = Converted::of(&numbers(2000));
    assert_eq!(converted.read::<Set, _>(1000, |view| view.for_each(drop)), Err(ReadFault::TooMuch));
    converted.pages.pages.clear();
    assert_eq!(converted.read::<Set, _>(0, |view| view.len()), Ok(2000));
    let found = converted.read::<Set, _>(0, |view| view.contains(b"member 1"));
    assert_eq!(found, Err(ReadFault::Page(PageError::Damaged)));
}

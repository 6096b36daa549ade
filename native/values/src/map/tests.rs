use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::ControlFlow;

use ferric_engine::{PageError, PageId, PageSource, WriteBack, WriteBackRequest};
use proptest::prelude::*;

use super::spans::{DEFAULT_SHIFT, Spans};
use super::{Delta, Map};
use crate::rng::SampleRng;

/// Pages in memory.
#[derive(Default)]
pub(crate) struct TestPages {
    pub pages: HashMap<u64, Vec<u8>>,
    /// The pages that were read since this was last cleared.
    pub read: HashSet<u64>,
    pub written_bytes: usize,
    last_number: u64,
}

impl PageSource for TestPages {
    fn read(&mut self, id: PageId) -> Result<&[u8], PageError> {
        self.read.insert(id.number);
        self.pages.get(&id.number).map(Vec::as_slice).ok_or(PageError::Damaged)
    }

    fn read_ahead(&mut self, _ids: &mut dyn Iterator<Item = PageId>) {}
}

impl TestPages {
    /// Takes one step of writing back, and returns its delta.
    pub(crate) fn write_back(&mut self, map: &Map, len: usize) -> Option<Vec<u8>> {
        self.step(len, |request, pages| map.write_back(request, pages))
    }

    fn step(
        &mut self,
        len: usize,
        build: impl FnOnce(WriteBackRequest<'_>, &mut Self) -> Result<Option<WriteBack>, PageError>,
    ) -> Option<Vec<u8>> {
        let mut number = self.last_number;
        let mut new_number = || {
            number += 1;
            Some(number)
        };
        let new_number = &mut new_number;
        let request = WriteBackRequest {
            family: 7,
            len,
            max_patch_len: 5 * len,
            max_bytes: usize::MAX,
            choice: None,
            new_number,
        };
        let built = build(request, self).expect("readable")?;
        self.last_number = number;
        self.written_bytes += built.pages.iter().map(|(_, page)| page.len()).sum::<usize>();
        built.replaced.iter().for_each(|number| assert!(self.pages.remove(number).is_some()));
        self.pages.extend(built.pages);
        Some(built.delta)
    }

    /// Deletes the pages that the map does not name.
    fn collect(&mut self, map: &Map) {
        let mut named = Vec::new();
        map.page_numbers(&mut named);
        let named: HashSet<u64> = named.into_iter().collect();
        self.pages.retain(|number, _| named.contains(number));
        assert_eq!(self.pages.len(), named.len());
    }
}

/// A map, and the entries that it should have.
struct Checked {
    map: Map,
    pages: TestPages,
    model: BTreeMap<Vec<u8>, Vec<u8>>,
    span_shift: u8,
}

impl Default for Checked {
    fn default() -> Checked {
        Checked::with_span_shift(1)
    }
}

impl Checked {
    fn with_span_shift(span_shift: u8) -> Checked {
        let (map, pages, model) = Default::default();
        let mut checked = Checked { map, pages, model, span_shift };
        checked.rebuild_spans();
        checked
    }

    fn rebuild_spans(&mut self) {
        self.map.spans = Spans::with_shift(self.span_shift);
        self.map.spans.rebuild_from(&self.map.blocks, 0);
    }

    fn set(&mut self, key: &[u8], value: Option<Vec<u8>>) {
        let mut delta = Delta::default();
        match (self.model.contains_key(key), &value) {
            (false, None) => return,
            (false, Some(value)) => delta.add(key, value),
            (true, Some(value)) => delta.update(key, value),
            (true, None) => delta.remove(key),
        }
        self.map.apply(delta.as_slice()).expect("valid");
        match value {
            Some(value) => self.model.insert(key.to_vec(), value),
            None => self.model.remove(key),
        };
    }

    /// Writes changes back until they take at most `bytes`.
    fn settle(&mut self, len: usize, bytes: usize) {
        while self.map.dirty().total > bytes {
            let Map { blocks, spans, .. } = &self.map;
            let densest = (0..blocks.len()).max_by_key(|&at| blocks[at].density());
            assert_eq!(spans.densest(blocks), densest);
            let first = self.pages.last_number + 1;
            let delta = self.pages.write_back(&self.map, len).expect("there are changes");
            self.map.apply(&delta).expect("valid");
            for number in first..=self.pages.last_number {
                self.map.note_page(number, &self.pages.pages[&number]);
            }
        }
    }

    /// Takes one step of reclaiming. False if nothing is stale.
    fn reclaim(&mut self, len: usize) -> bool {
        let delta = self.pages.step(len, |request, pages| {
            self.map.reclaim(WriteBackRequest { max_bytes: 4 * len, ..request }, pages)
        });
        delta.map(|delta| self.map.apply(&delta).expect("valid")).is_some()
    }

    fn get(&mut self, key: &[u8]) -> Option<Vec<u8>> {
        self.map.get(key, &mut self.pages, <[u8]>::to_vec).expect("readable")
    }

    fn entries(&mut self, ranks: std::ops::Range<usize>, reverse: bool) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut found = Vec::new();
        let mut add = |key: &[u8], value: &[u8]| {
            found.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        };
        self.map.visit(ranks, reverse, &mut self.pages, &mut add).expect("readable");
        found
    }

    fn verify(&mut self) {
        self.pages.collect(&self.map);
        let all: Vec<_> = self.model.clone().into_iter().collect();
        assert!(self.entries(0..usize::MAX, false) == all);
        assert_eq!(self.map.len(0), self.model.keys().filter(|key| key[0] == 0).count());
        assert_eq!(self.map.len(0) + self.map.len(1), all.len());
    }

    fn reload(&mut self) {
        let bytes = image(&self.map);
        let decoded = Map::decode(&bytes).expect("its own image");
        assert!(image(&decoded) == bytes);
        assert_eq!(decoded.dirty().total, self.map.dirty().total);
        assert_eq!(decoded.dirty().stale, self.map.dirty().stale);
        assert_eq!(decoded.footprint(), self.map.footprint());
        self.map = decoded;
        self.rebuild_spans();
    }
}

fn image(map: &Map) -> Vec<u8> {
    let (mut frozen, mut out) = (map.freeze(Vec::new()), Vec::new());
    while frozen.write(&mut out, 100) {}
    out
}

fn key(number: usize) -> Vec<u8> {
    [&[(number % 2) as u8][..], format!("{}", number / 2).as_bytes()].concat()
}

#[test]
#[ignore = "slow"]
fn a_map_has_the_entries_of_its_model_whenever_it_is_written_back() {
    let cases = [(40, 0, 300), (200, 400, 3000), (400, 3000, 9000), (1000, 100, 1500)];
    for (seed, (len, dirty, keys)) in cases.into_iter().cycle().take(6).enumerate() {
        let mut rng = SampleRng::new(seed as u64);
        let mut checked = Checked::with_span_shift([1, DEFAULT_SHIFT][seed / cases.len()]);
        let (mut most_blocks, mut most_patches) = (0, 0);
        for step in 0..3 * keys {
            // It grows, changes in place, and shrinks.
            let removals = [1, 5, 9][step / keys];
            let chosen = key(rng.below(keys));
            let value = vec![step as u8; if rng.below(300) == 0 { 2000 } else { rng.below(12) }];
            checked.set(&chosen, (rng.below(10) >= removals).then_some(value));
            checked.settle(len, dirty);
            let probe = key(rng.below(keys));
            assert_eq!(checked.get(&probe).as_ref(), checked.model.get(&probe), "seed {seed}");
            if step % 97 == 0 {
                let rank = checked.map.rank(&probe, &mut checked.pages).expect("readable");
                assert_eq!(rank, checked.model.range(..probe).count());
                let (count, reverse) = (rng.below(80), rng.below(2) == 0);
                let found = checked.entries(rank..rank + count, reverse);
                let mut expected: Vec<_> = checked.model.iter().skip(rank).take(count).collect();
                if reverse {
                    expected.reverse();
                }
                assert!(found.iter().map(|(key, value)| (key, value)).eq(expected));
                let patches = checked.map.blocks.iter().map(|slot| slot.block.patches.len());
                most_patches = most_patches.max(patches.sum());
                most_blocks = most_blocks.max(checked.map.blocks.len());
            }
            if step % 211 == 0 {
                checked.reclaim(len);
            }
            if step % 1009 == 0 {
                checked.reload();
                checked.verify();
            }
        }
        checked.verify();
        assert!(most_blocks > 1 || most_patches > 1, "seed {seed}");
        checked.model.clone().keys().for_each(|key| checked.set(key, None));
        checked.settle(len, 0);
        checked.verify();
        assert_eq!((checked.pages.pages.len(), checked.map.blocks.len()), (0, 1), "seed {seed}");
    }
}

/// 20,000 entries of about 50 bytes in pages of 1,500.
fn large() -> Checked {
    let mut checked = Checked::default();
    (0..20_000).for_each(|number| checked.set(&key(2 * number), Some(vec![0; 40])));
    checked.settle(1500, 0);
    checked
}

#[test]
fn scattered_changes_share_pages_and_a_lookup_still_reads_one() {
    let (mut checked, mut rng) = (large(), SampleRng::new(1));
    let loaded = checked.pages.written_bytes;
    for step in 0..8000 {
        checked.set(&key(2 * rng.below(20_000)), Some(vec![step as u8; 40]));
        checked.settle(1500, 20_000);
    }
    let per_change = (checked.pages.written_bytes - loaded) / 8000;
    assert!(per_change < 1500 / 3, "{per_change} bytes per change");
    let mut reads = 0;
    for number in 0..1000 {
        checked.pages.read.clear();
        assert_eq!(checked.get(&key(2 * number)).as_ref(), checked.model.get(&key(2 * number)));
        reads += checked.pages.read.len();
    }
    assert!(reads < 1010, "{reads} pages for 1,000 lookups");
}

/// Adds scattered entries of a quarter of a page, each after a lookup, with a 32nd of them in the
/// root. Returns how often each was written, and the pages that its lookup read.
fn load(count: usize) -> (f64, f64) {
    const ENTRY_BYTES: usize = 500;
    let mut checked = Checked::default();
    let mut rng = SampleRng::new(1);
    let mut reads = 0;
    for loaded in 0..count {
        let key = key(2 * rng.below(1 << 30));
        checked.pages.read.clear();
        assert_eq!(checked.get(&key).as_ref(), checked.model.get(&key));
        reads += checked.pages.read.len();
        checked.set(&key, Some(vec![0; ENTRY_BYTES - key.len()]));
        checked.settle(4 * ENTRY_BYTES, loaded * ENTRY_BYTES / 32);
    }
    checked.verify();
    let written = checked.pages.written_bytes / ENTRY_BYTES;
    (written as f64 / count as f64, reads as f64 / count as f64)
}

#[test]
#[ignore = "slow"]
fn loading_rarely_reads_for_a_lookup_and_writes_no_more_per_entry_at_ten_times_the_size() {
    for count in [1500, 15_000] {
        let (writes, reads) = load(count);
        assert!(writes < 2.6 && reads < 0.03, "{count}: {writes} writes, {reads} reads");
    }
}

#[test]
fn short_and_long_changes_with_equal_prefixes_replace_each_other_in_the_root() {
    let mut checked = Checked::default();
    let mut rng = SampleRng::new(1);
    for step in 0..6000 {
        let key = [vec![0; 1 + rng.below(10)], key(rng.below(40))].concat();
        let value = vec![step as u8; [0, 230][rng.below(2)] + rng.below(30)];
        checked.set(&key, (rng.below(6000) > step).then_some(value));
        assert_eq!(checked.get(&key).as_ref(), checked.model.get(&key));
        if step % 500 == 0 {
            checked.verify();
            checked.reload();
        }
    }
}

#[test]
fn stale_entries_are_counted_through_patches_and_images_until_they_are_reclaimed() {
    let mut checked = large();
    let before = checked.map.footprint().paged;
    (0..20_000).step_by(10).for_each(|number| checked.set(&key(2 * number), None));
    checked.settle(1500, 0);
    checked.reload();
    let stale = checked.map.dirty().stale;
    assert!((before / 12..before / 9).contains(&stale), "{stale} of {before}");
    while checked.reclaim(1500) {}
    checked.verify();
    assert_eq!(checked.map.dirty().stale, 0);
    assert!(checked.map.footprint().paged < before - before / 11);
}

#[test]
#[ignore = "slow"]
fn a_queue_leaves_no_pages_and_no_blocks_behind() {
    let (mut checked, name) = (Checked::default(), |number: u32| number.to_be_bytes());
    for number in 0..20_000 {
        checked.set(&name(number), Some(vec![0; 20]));
        number.checked_sub(2000).into_iter().for_each(|old| checked.set(&name(old), None));
        checked.settle(300, 2000);
    }
    checked.verify();
    let leaves: usize = checked.map.blocks.iter().map(|slot| slot.block.leaves.len()).sum();
    // The 2,000 entries fill 200 pages, and a page is about half full at least.
    assert!(leaves < 400 && checked.pages.pages.len() < 400, "{leaves} leaves");
}

#[test]
fn a_snapshot_keeps_its_entries() {
    let mut checked = large();
    checked.set(&key(2), Some(b"before".to_vec()));
    let snapshot = checked.map.clone();
    checked.set(&key(2), None);
    checked.set(&key(4), None);
    checked.map = snapshot;
    assert_eq!(checked.get(&key(2)), Some(b"before".to_vec()));
    assert_eq!((checked.get(&key(4)), checked.map.len(0)), (Some(vec![0; 40]), 20_000));
}

#[test]
fn a_lost_page_is_an_error_and_not_a_missing_entry() {
    let mut checked = large();
    checked.pages.read.clear();
    checked.get(&key(2));
    let TestPages { pages, read, .. } = &mut checked.pages;
    pages.retain(|number, _| !read.contains(number));
    let Checked { map, pages, .. } = &mut checked;
    assert_eq!(map.get(&key(2), pages, |_| ()), Err(PageError::Damaged));
    let visit = &mut |_: &[u8], _: &[u8]| ControlFlow::Continue(());
    assert_eq!(map.visit(0..20_000, false, pages, visit), Err(PageError::Damaged));
    assert_eq!(map.get(&key(19_998), pages, |_| ()), Ok(Some(())));
}

/// A small map with leaves, patches and changes.
fn sample() -> Checked {
    let mut checked = Checked::default();
    (0..100).for_each(|number| checked.set(&key(number), Some(vec![1; 4])));
    checked.settle(300, 0);
    checked.set(&key(3), None);
    checked.settle(300, 0);
    checked.set(&key(50), Some(vec![2]));
    checked
}

proptest! {
    #[test]
    fn a_changed_image_is_used_without_panic(at: usize, byte: u8, probe in 0..100usize) {
        let Checked { map, mut pages, .. } = sample();
        let mut bytes = image(&map);
        let at = at % bytes.len();
        bytes[at] = byte;
        if let Ok(map) = Map::decode(&bytes) {
            let _ = map.get(&key(probe), &mut pages, |_| ());
            let _ = map.rank(&key(probe), &mut pages);
            let visit = &mut |_: &[u8], _: &[u8]| ControlFlow::Continue(());
            let _ = map.visit(probe..200, probe % 2 == 0, &mut pages, visit);
        }
    }

    #[test]
    fn any_delta_is_applied_without_panic(delta in prop::collection::vec(0..8u8, 0..40)) {
        let _ = sample().map.apply(&delta);
    }
}

#[test]
fn reclaiming_few_entries_makes_a_map_with_patches_smaller() {
    let mut checked = large();
    for number in (0..20_000).step_by(997) {
        checked.set(&key(2 * number), None);
    }
    (0..20_000).step_by(10).for_each(|number| checked.set(&key(2 * number + 1), Some(vec![1; 20])));
    checked.settle(1500, 0);
    assert!(checked.map.blocks.iter().any(|slot| !slot.block.patches.is_empty()));
    let before = checked.map.footprint().paged;
    while checked.reclaim(1500) {}
    checked.verify();
    assert!(checked.map.footprint().paged < before);
}

#[test]
fn the_image_length_of_short_changes_is_close_to_the_image() {
    let mut checked = large();
    (0..5000).for_each(|number| checked.set(&key(2 * number), None));
    let (estimate, len) = (checked.map.image_len(), image(&checked.map).len());
    assert!((len - len / 8..len + len / 4).contains(&estimate), "{estimate} for {len}");
}

//! The labels of one database's series.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::families::time_series::Matchers;
use ferric_runtime::random::{HashKeys, HashMap};
use ferric_values::time_series::{Labels, Name};

/// About the memory of an entry or a mark besides its text, and of one label's posting.
const ENTRY_BYTES: usize = 144;
const POSTING_BYTES: usize = 28;
/// Comparing labels of this length takes about as long as the rest of a look at an entry.
const TYPICAL_LABEL_BYTES: usize = 32;
/// All entries are checked when so many have been added, and as many as there were.
const MIN_ADDED_FOR_SWEEP: usize = 1024;

/// What the index knows of a series.
pub(super) struct Facts {
    pub labels: Labels,
    pub has_rule_across_slots: bool,
}

struct Entry {
    name: Name,
    facts: Facts,
}

impl Entry {
    fn bytes(&self) -> usize {
        let labels = &self.facts.labels;
        ENTRY_BYTES
            + self.name.len()
            + labels.as_bytes().len()
            + labels.iter().count() * POSTING_BYTES
    }
}

/// Has every series that is neither marked nor ahead of the scan. It may have further ones.
#[derive(Default)]
pub(super) struct Index {
    /// The scan's cursor, until it has ended.
    pub scan: Option<u64>,
    /// The keys that have to be read. A key gets a higher number whenever it is marked again.
    marks: BTreeMap<Name, u64>,
    last_mark: u64,
    ids: HashMap<Name, u32>,
    entries: Vec<Option<Entry>>,
    free_ids: Vec<u32>,
    /// The hash of a label with its value, and a series that has it.
    postings: BTreeSet<(u64, u32)>,
    hasher: HashKeys,
    added_since_sweep: usize,
    bytes: usize,
    /// The sum of `bytes` over all indexes in use, if this is one of them.
    total_bytes: Option<Arc<AtomicUsize>>,
}

impl Index {
    /// One that begins with a scan.
    pub(super) fn new() -> Index {
        Index { scan: Some(0), ..Index::default() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Makes its memory count in a sum, or no longer.
    pub(super) fn count_in(&mut self, total_bytes: Option<Arc<AtomicUsize>>) {
        let bytes = self.bytes;
        self.shrink(bytes);
        self.total_bytes = total_bytes;
        self.grow(bytes);
    }

    fn grow(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.total_bytes.iter().for_each(|total| _ = total.fetch_add(bytes, Relaxed));
    }

    fn shrink(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.total_bytes.iter().for_each(|total| _ = total.fetch_sub(bytes, Relaxed));
    }

    pub(super) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(super) fn is_current(&self) -> bool {
        self.scan.is_none() && self.marks.is_empty()
    }

    /// Grows whenever a key is marked.
    pub(super) fn last_mark(&self) -> u64 {
        self.last_mark
    }

    pub(super) fn mark(&mut self, name: &[u8]) {
        self.last_mark += 1;
        if self.marks.insert(name.into(), self.last_mark).is_none() {
            self.grow(ENTRY_BYTES + name.len());
        }
    }

    /// The marked keys after `previous`, with their numbers.
    pub(super) fn marks_after(
        &self,
        previous: Option<&Name>,
    ) -> impl Iterator<Item = (&Name, u64)> {
        use std::ops::Bound::{Excluded, Unbounded};
        let start = previous.map_or(Unbounded, Excluded);
        self.marks.range::<Name, _>((start, Unbounded)).map(|(name, number)| (name, *number))
    }

    /// Takes what a key had after it got this mark: a series, or nothing. A later mark stays.
    pub(super) fn resolve(&mut self, name: &Name, mark: u64, facts: Option<Facts>) {
        if self.marks.get(name) != Some(&mark) {
            return;
        }
        self.marks.remove(name);
        self.shrink(ENTRY_BYTES + name.len());
        let was_known = self.remove(name);
        if let Some(facts) = facts {
            self.insert(Entry { name: name.clone(), facts });
            self.added_since_sweep += usize::from(!was_known && self.scan.is_none());
        }
    }

    /// Whether deleted series may have become a large part of it.
    pub(super) fn may_be_mostly_stale(&self) -> bool {
        self.added_since_sweep >= MIN_ADDED_FOR_SWEEP.max(self.len() / 2)
    }

    /// Makes a check of all entries due.
    pub(super) fn request_sweep(&mut self) {
        self.added_since_sweep = MIN_ADDED_FOR_SWEEP.max(self.len());
    }

    /// Begins a check of all entries, and returns their keys.
    pub(super) fn begin_sweep(&mut self) -> Vec<Name> {
        self.added_since_sweep = 0;
        self.ids.keys().cloned().collect()
    }

    fn insert(&mut self, entry: Entry) {
        let id = self.free_ids.pop().unwrap_or(self.entries.len() as u32);
        self.entries.resize_with(self.entries.len().max(id as usize + 1), || None);
        self.grow(entry.bytes());
        self.ids.insert(entry.name.clone(), id);
        self.postings.extend(entry.facts.labels.iter().map(|it| (self.hasher.hash_one(it), id)));
        self.entries[id as usize] = Some(entry);
    }

    fn remove(&mut self, name: &Name) -> bool {
        let Some(id) = self.ids.remove(name) else { return false };
        let entry = self.entries[id as usize].take().expect("every id in use has an entry");
        self.shrink(entry.bytes());
        for label in entry.facts.labels.iter() {
            self.postings.remove(&(self.hasher.hash_one(label), id));
        }
        self.free_ids.push(id);
        true
    }

    /// The series that have one of these values of a label, and seldom others.
    fn having<'i>(&'i self, name: &'i [u8], values: &'i [&[u8]]) -> impl Iterator<Item = u32> {
        values.iter().flat_map(move |value| {
            let hash = self.hasher.hash_one((name, *value));
            self.postings.range((hash, 0)..=(hash, u32::MAX)).map(|(_, id)| *id)
        })
    }

    /// The keys that may match, in any order and perhaps twice. `None` if that would take a look at
    /// more than `max_entries` of a typical size.
    pub(super) fn candidates(
        &self,
        matchers: &Matchers<'_>,
        max_entries: usize,
    ) -> Option<Vec<Name>> {
        let required: Vec<_> = matchers.required().collect();
        // All advance together, so that finding the shortest list costs no more than reading it.
        let mut lists: Vec<_> = required.iter().map(|(name, all)| self.having(name, all)).collect();
        let mut ids: Box<dyn Iterator<Item = u32>> = Box::new(self.ids.values().copied());
        for _ in 0..=max_entries.min(self.postings.len()) {
            if let Some(shortest) = lists.iter_mut().position(|list| list.next().is_none()) {
                ids = Box::new(self.having(required[shortest].0, required[shortest].1));
                break;
            }
        }
        let entries: Vec<&Entry> = (ids.take(max_entries.saturating_add(1)))
            .filter_map(|id| self.entries[id as usize].as_ref())
            .collect();
        let matching = entries.iter().filter(|entry| matchers.accept(&entry.facts.labels));
        let work = |it: &&Entry| 1.max(it.facts.labels.as_bytes().len() / TYPICAL_LABEL_BYTES);
        (entries.iter().map(work).sum::<usize>() <= max_entries)
            .then(|| matching.map(|entry| entry.name.clone()).collect())
    }

    /// The keys that may have a rule whose destination has another slot.
    pub(super) fn with_rules_across_slots(&self) -> Vec<Name> {
        let entries = self.entries.iter().flatten();
        entries.filter(|it| it.facts.has_rule_across_slots).map(|it| it.name.clone()).collect()
    }
}

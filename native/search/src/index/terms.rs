//! The index of a TAG or TEXT field.

use std::io;
use std::sync::Arc;

use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::TermId;
use super::dictionary::Dictionary;
use crate::blocks::{BlockReader, BlockWriter, corrupt, ensure};
use crate::document::DETACHED;
use crate::layout::{ALLOCATION_BYTES, Column, DocId, SHARED_BYTES};
use crate::schema::Stemming;

/// Terms with their positions, sorted. A term's occurrences are adjacent, so one binary search
/// yields its frequency and its positions.
type Occurrences = SmallVec<(TermId, u32), 2>;

pub(crate) struct TermIndex {
    pub dictionary: Dictionary,
    occurrences: Column<Occurrences>,
    sort_keys: Column<Option<Arc<[u8]>>>,
    occurrence_count: usize,
    /// Heap memory of the values in the columns.
    value_bytes: usize,
}

impl TermIndex {
    pub fn new(stemming: Stemming) -> TermIndex {
        TermIndex {
            dictionary: Dictionary::new(stemming),
            occurrences: Column::default(),
            sort_keys: Column::default(),
            occurrence_count: 0,
            value_bytes: 0,
        }
    }

    /// Occurrences of terms in all documents.
    pub fn occurrence_count(&self) -> usize {
        self.occurrence_count
    }

    /// Occurrences of terms in a document.
    pub fn length(&self, id: DocId) -> usize {
        self.occurrences.get(id).len()
    }

    /// The position after a document's last term.
    pub fn end_position(&self, id: DocId) -> u64 {
        self.occurrences
            .get(id)
            .iter()
            .map(|(_, at)| u64::from(*at & !DETACHED) + 1)
            .max()
            .unwrap_or(0)
    }

    /// The frequency of a document's most frequent term.
    pub fn max_frequency(&self, id: DocId) -> usize {
        self.occurrences.get(id).chunk_by(|a, b| a.0 == b.0).map(<[_]>::len).max().unwrap_or(0)
    }

    /// The positions of a term in a document. They may have the flag [`DETACHED`].
    pub fn positions(&self, id: DocId, term: TermId) -> impl Iterator<Item = u32> {
        let all = self.occurrences.get(id);
        let from_first = &all[all.partition_point(|(other, _)| *other < term)..];
        from_first.iter().take_while(move |(other, _)| *other == term).map(|(_, at)| *at)
    }

    #[inline]
    pub fn sort_key(&self, id: DocId) -> Option<&Arc<[u8]>> {
        self.sort_keys.get(id).as_ref()
    }

    pub fn memory_bytes(&self, slots: usize) -> usize {
        let slot = Column::<Occurrences>::SLOT_BYTES + Column::<Option<Arc<[u8]>>>::SLOT_BYTES;
        slots * slot + self.value_bytes + self.dictionary.memory_bytes()
    }

    /// Replaces a document's terms. Only the postings that differ are changed.
    pub fn set(&mut self, id: DocId, terms: &[(Vec<u8>, u32)], sort_key: Option<Arc<[u8]>>) {
        self.value_bytes -= self.bytes_of(id);
        let old = self.occurrences.take(id);
        self.occurrence_count -= old.len();
        let mut new = Occurrences::with_capacity(terms.len());
        new.extend(terms.iter().map(|(text, at)| (self.dictionary.intern(text), *at)));
        new.sort_unstable();
        for term in distinct(&new).filter(|term| !contains(&old, *term)) {
            self.dictionary.add_documents(term, &[id]);
        }
        for term in distinct(&old).filter(|term| !contains(&new, *term)) {
            self.dictionary.remove_document(term, id);
        }
        self.store(id, new, sort_key);
    }

    fn store(&mut self, id: DocId, occurrences: Occurrences, sort_key: Option<Arc<[u8]>>) {
        // Most tags are their own sort key, and then share the dictionary's copy.
        let first_term = occurrences.first().map(|(term, _)| self.dictionary.text(*term));
        let shared = first_term.filter(|text| Some(*text) == sort_key.as_ref()).cloned();
        self.sort_keys.set(id, shared.or(sort_key));
        self.occurrence_count += occurrences.len();
        self.occurrences.set(id, occurrences);
        self.value_bytes += self.bytes_of(id);
    }

    fn bytes_of(&self, id: DocId) -> usize {
        let occurrences = self.occurrences.get(id);
        let first_term = occurrences.first().map(|(term, _)| self.dictionary.text(*term));
        let own_key = (self.sort_keys.get(id).as_ref())
            .filter(|key| !first_term.is_some_and(|text| Arc::ptr_eq(text, key)));
        let spilled = occurrences.len() > Occurrences::inline_size();
        own_key.map_or(0, |key| SHARED_BYTES + key.len())
            + if spilled { ALLOCATION_BYTES + size_of_val(&occurrences[..]) } else { 0 }
    }

    /// Terms are renumbered without gaps, in the order of their numbers. Occurrences stay sorted.
    pub fn save(&self, present: &RoaringBitmap, out: &mut BlockWriter<'_>) -> io::Result<()> {
        let mut terms: Vec<_> = self.dictionary.with_prefix(b"").map(|(_, term)| term).collect();
        terms.sort_unstable();
        let mut saved_ids = Column::<TermId>::default();
        out.count(terms.len())?;
        for (saved_id, term) in (0..).zip(terms) {
            saved_ids.set(term, saved_id);
            out.string(self.dictionary.text(term))?;
        }
        for id in present {
            out.count(self.length(id))?;
            for (term, position) in self.occurrences.get(id) {
                out.u64(u64::from(*saved_ids.get(*term)) << 32 | u64::from(*position))?;
            }
            out.count(self.sort_key(id).iter().len())?;
            self.sort_key(id).map_or(Ok(()), |key| out.string(key))?;
        }
        Ok(())
    }

    pub fn load(&mut self, present: &RoaringBitmap, input: &mut BlockReader<'_>) -> io::Result<()> {
        let mut postings = input.list(|input| {
            self.dictionary.intern(&input.string()?);
            Ok(Vec::new())
        })?;
        ensure(postings.len() == self.dictionary.len(), "duplicate term")?;
        for id in present {
            let occurrences = input
                .list(|input| input.u64().map(|both| ((both >> 32) as TermId, both as u32)))?;
            ensure(occurrences.is_sorted(), "unsorted terms")?;
            for term in distinct(&occurrences) {
                postings.get_mut(term as usize).ok_or_else(|| corrupt("unknown term"))?.push(id);
            }
            let sort_key = input.list(BlockReader::string)?.pop().map(Arc::from);
            self.store(id, Occurrences::from_vec(occurrences), sort_key);
        }
        for (term, ids) in (0..).zip(postings) {
            ensure(!ids.is_empty(), "unused term")?;
            self.dictionary.add_documents(term, &ids);
        }
        Ok(())
    }
}

fn distinct(occurrences: &[(TermId, u32)]) -> impl Iterator<Item = TermId> {
    occurrences.chunk_by(|a, b| a.0 == b.0).map(|run| run[0].0)
}

fn contains(occurrences: &[(TermId, u32)], term: TermId) -> bool {
    occurrences.binary_search_by_key(&term, |(other, _)| *other).is_ok()
}

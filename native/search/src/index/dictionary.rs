//! The distinct tags or words of a field, each with the documents that contain it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::ops::Bound;
use std::sync::Arc;

use hashbrown::HashTable;
use roaring::RoaringBitmap;

use crate::language::{Language, STEM_MARKER};
use crate::layout::{ALLOCATION_BYTES, Column, DocId, SHARED_BYTES};
use crate::schema::Stemming;

/// The number of a term in its dictionary. Numbers of removed terms are used again.
pub(crate) type TermId = u32;

/// Estimated bytes per term beyond its text: its slot, and its shares of a tree node and a table.
const TERM_BYTES: usize = Column::<Term>::SLOT_BYTES + SHARED_BYTES + 44;

/// Estimated bytes per stem beyond its text.
const STEM_BYTES: usize = ALLOCATION_BYTES + 44;

/// Estimated bytes of a bitmap with few documents.
const BITMAP_BYTES: usize = 3 * ALLOCATION_BYTES + 160;

/// Estimated bytes per document in a bitmap.
const POSTING_BYTES: usize = 3;

/// The documents that contain a term. Identifiers occur in one each, and need no bitmap.
#[derive(Default)]
pub(crate) enum Postings {
    #[default]
    None,
    One(DocId),
    Many(Box<RoaringBitmap>),
}

impl Postings {
    pub fn len(&self) -> usize {
        match self {
            Postings::None => 0,
            Postings::One(_) => 1,
            Postings::Many(ids) => ids.len() as usize,
        }
    }

    /// Its documents that are also in `others`.
    pub fn within(&self, others: &RoaringBitmap) -> RoaringBitmap {
        match self {
            Postings::One(id) if others.contains(*id) => RoaringBitmap::from([*id]),
            Postings::Many(ids) => &**ids & others,
            _ => RoaringBitmap::new(),
        }
    }
}

type Stems = BTreeSet<(Box<[u8]>, TermId)>;

#[derive(Default)]
struct Term {
    text: Arc<[u8]>,
    postings: Postings,
}

#[derive(Default)]
pub(crate) struct Dictionary {
    terms: Column<Term>,
    ids: BTreeMap<Arc<[u8]>, TermId>,
    /// The same terms by their hashes. A lookup in the tree compares dozens of texts.
    by_hash: HashTable<TermId>,
    hasher: RandomState,
    free: Vec<TermId>,
    /// In a stemmed field, the terms that differ from their stem. Stems have no postings of their
    /// own: a query takes the union of their terms.
    stems: Option<(Language, Stems)>,
    /// See [`Stemming::PerDocument`].
    has_marked_stems: bool,
    posting_count: usize,
    /// Excluding the postings.
    bytes: usize,
}

impl Dictionary {
    pub fn new(stemming: Stemming) -> Dictionary {
        let stems = match stemming {
            Stemming::Fixed(language) => Some((language, BTreeSet::new())),
            Stemming::None | Stemming::PerDocument => None,
        };
        let has_marked_stems = stemming == Stemming::PerDocument;
        Dictionary { stems, has_marked_stems, ..Dictionary::default() }
    }

    pub fn len(&self) -> usize {
        self.ids.len()
    }

    pub fn posting_count(&self) -> usize {
        self.posting_count
    }

    pub fn memory_bytes(&self) -> usize {
        self.bytes + self.posting_count * POSTING_BYTES
    }

    pub fn find(&self, text: &[u8]) -> Option<TermId> {
        self.by_hash.find(self.hasher.hash_one(text), |term| **self.text(*term) == *text).copied()
    }

    pub fn text(&self, term: TermId) -> &Arc<[u8]> {
        &self.terms.get(term).text
    }

    pub fn postings(&self, term: TermId) -> &Postings {
        &self.terms.get(term).postings
    }

    /// The terms that begin with `prefix`, in order.
    pub fn with_prefix<'d>(&'d self, prefix: &'d [u8]) -> impl Iterator<Item = (&'d [u8], TermId)> {
        (self.ids.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded)))
            .map(|(text, term)| (&**text, *term))
            .take_while(move |(text, _)| text.starts_with(prefix))
    }

    /// The same without marked stems.
    pub fn written_with_prefix<'d>(
        &'d self,
        prefix: &'d [u8],
    ) -> impl Iterator<Item = (&'d [u8], TermId)> {
        let is_stem = |text: &[u8]| self.has_marked_stems && text.first() == Some(&STEM_MARKER);
        self.with_prefix(prefix).take_while(move |(text, _)| !is_stem(text))
    }

    /// A word, its stem and, in a stemmed field, the other words with that stem.
    pub fn forms(&self, word: &[u8], stem: &[u8]) -> impl Iterator<Item = TermId> + use<> {
        let mut forms: Vec<TermId> = [word, stem].iter().flat_map(|it| self.find(it)).collect();
        if let Some((_, stems)) = &self.stems {
            let range = (Box::from(stem), 0)..=(Box::from(stem), TermId::MAX);
            forms.extend(stems.range(range).map(|(_, term)| *term));
        } else if self.has_marked_stems {
            forms.extend(self.find(&[&[STEM_MARKER], stem].concat()));
        }
        forms.sort_unstable();
        forms.dedup();
        forms.into_iter()
    }

    /// Finds or adds a term. A new one must then be given a document.
    pub fn intern(&mut self, text: &[u8]) -> TermId {
        self.find(text).unwrap_or_else(|| {
            let term = self.free.pop().unwrap_or(self.ids.len() as TermId);
            let text = Arc::<[u8]>::from(text);
            self.bytes += TERM_BYTES + text.len();
            if let Some((language, stems)) = &mut self.stems
                && let Some(stem) = language.indexed_stem(&text)
            {
                self.bytes += STEM_BYTES + stem.len();
                stems.insert((stem.into(), term));
            }
            self.ids.insert(text.clone(), term);
            self.terms.set(term, Term { text, postings: Postings::None });
            let hash = |term: &TermId| self.hasher.hash_one(&*self.terms.get(*term).text);
            self.by_hash.insert_unique(hash(&term), term, hash);
            term
        })
    }

    /// Adds ascending documents that do not have the term yet.
    pub fn add_documents(&mut self, term: TermId, ids: &[DocId]) {
        let postings = &mut self.terms.get_mut(term).postings;
        self.posting_count += ids.len();
        match (&mut *postings, ids) {
            (Postings::Many(bitmap), _) => bitmap.extend(ids),
            (Postings::None, [id]) => *postings = Postings::One(*id),
            (old, _) => {
                let first = if let Postings::One(id) = old { Some(&*id) } else { None };
                *postings = Postings::Many(Box::new(first.into_iter().chain(ids).collect()));
                self.bytes += BITMAP_BYTES;
            }
        }
    }

    /// Removes a document that has the term, and the term with its last document.
    pub fn remove_document(&mut self, term: TermId, id: DocId) {
        self.posting_count -= 1;
        let postings = &mut self.terms.get_mut(term).postings;
        if let Postings::Many(bitmap) = postings {
            bitmap.remove(id);
            if let (1, Some(last)) = (bitmap.len(), bitmap.min()) {
                *postings = Postings::One(last);
                self.bytes -= BITMAP_BYTES;
            }
            return;
        }
        let text = self.terms.take(term).text;
        self.ids.remove(&text);
        if let Ok(entry) = self.by_hash.find_entry(self.hasher.hash_one(&*text), |it| *it == term) {
            entry.remove();
        }
        self.free.push(term);
        self.bytes -= TERM_BYTES + text.len();
        if let Some((language, stems)) = &mut self.stems
            && let Some(stem) = language.indexed_stem(&text)
        {
            self.bytes -= STEM_BYTES + stem.len();
            stems.remove(&(stem.into(), term));
        }
    }
}

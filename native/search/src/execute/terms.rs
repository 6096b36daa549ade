//! Finding the indexed tags and words that a pattern stands for.

use std::collections::BTreeSet;

use roaring::{MultiOps, RoaringBitmap};

use super::Execution;
use super::filter::DOCUMENTS_PER_WORK;
use crate::error::{Result, invalid};
use crate::index::{Postings, TermId};
use crate::limits::MAX_EXPANSIONS;
use crate::query::Pattern;

/// Bytes of a term, or documents of a bitmap, whose processing counts as one unit of work.
const SIZE_PER_WORK: usize = 64;

#[derive(Clone, Copy, PartialEq)]
pub(super) struct FieldTerm {
    pub field: usize,
    pub term: TermId,
}

impl<'a> Execution<'a> {
    pub(super) fn find_term(&self, field: usize, text: &[u8]) -> Option<FieldTerm> {
        Some(FieldTerm { field, term: self.index.fields[field].terms()?.dictionary.find(text)? })
    }

    pub(super) fn postings(&self, term: FieldTerm) -> &'a Postings {
        let terms = self.index.fields[term.field].terms();
        terms.map_or(&Postings::None, |terms| terms.dictionary.postings(term.term))
    }

    /// Appends the terms of a field that match.
    pub(super) fn expand(
        &self,
        field: usize,
        pattern: &Pattern,
        found: &mut Vec<FieldTerm>,
    ) -> Result<()> {
        let Some(terms) = self.index.fields[field].terms() else { return Ok(()) };
        self.meter.spend(1)?;
        let dictionary = &terms.dictionary;
        match pattern {
            Pattern::Exact(text) => found.extend(self.find_term(field, text)),
            Pattern::Stemmed { word, stem } => {
                found.extend(dictionary.forms(word, stem).map(|term| FieldTerm { field, term }));
            }
            Pattern::Synonyms(own, groups) => {
                let start = found.len();
                self.expand(field, own, found)?;
                let mut seen: BTreeSet<TermId> = found[start..].iter().map(|it| it.term).collect();
                for word in groups.iter().flat_map(|group| &group.words) {
                    self.meter.spend(1 + word.len() / SIZE_PER_WORK)?;
                    if let Some(term) = dictionary.find(word).filter(|term| seen.insert(*term)) {
                        self.count_expansion()?;
                        found.push(FieldTerm { field, term });
                    }
                }
            }
            _ => {
                for (text, term) in dictionary.written_with_prefix(pattern.prefix()) {
                    self.meter.spend(1 + text.len() / SIZE_PER_WORK)?;
                    if pattern.matches(text, None) {
                        self.count_expansion()?;
                        found.push(FieldTerm { field, term });
                    }
                }
            }
        }
        Ok(())
    }

    fn count_expansion(&self) -> Result<()> {
        self.expansions.set(self.expansions.get() + 1);
        if self.expansions.get() > MAX_EXPANSIONS {
            return Err(invalid!("The query's patterns match more than {MAX_EXPANSIONS} terms"));
        }
        Ok(())
    }

    /// The documents of `within` that have any of the terms.
    pub(super) fn documents_with(
        &self,
        terms: &[FieldTerm],
        within: &RoaringBitmap,
    ) -> Result<RoaringBitmap> {
        if let [term] = terms {
            self.meter.spend(self.postings(*term).len() / DOCUMENTS_PER_WORK as usize)?;
            return Ok(self.postings(*term).within(within));
        }
        let (mut single, mut bitmaps) = (Vec::new(), Vec::new());
        for postings in terms.iter().map(|term| self.postings(*term)) {
            self.meter.spend(1 + postings.len() / SIZE_PER_WORK)?;
            match postings {
                Postings::None => (),
                Postings::One(id) => single.push(*id),
                Postings::Many(ids) => bitmaps.push(&**ids),
            }
        }
        single.sort_unstable();
        Ok((bitmaps.union() | RoaringBitmap::from_iter(single)) & within)
    }
}

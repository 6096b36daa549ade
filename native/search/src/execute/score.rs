//! Relevance scores.
//!
//! Only words count. All forms or expansions of a word are scored as one term, and an occurrence
//! of the word as it was written is scored once more, so that it ranks above other forms.

use roaring::RoaringBitmap;

use super::Execution;
use super::filter::Evidence;
use super::proximity::outermost_parts;
use super::terms::FieldTerm;
use crate::error::Result;
use crate::index::TermIndex;
use crate::layout::DocId;
use crate::request::Scorer;
use crate::schema::FieldType;

/// BM25's saturation of the term frequency.
const K1: f64 = 1.2;

/// BM25's normalization by the document's length.
const B: f64 = 0.75;

/// The scoring of one query's matches.
struct Scoring<'a> {
    execution: &'a Execution<'a>,
    text_fields: Vec<&'a TermIndex>,
    document_count: f64,
    average_length: f64,
}

/// Scores by document, ascending. Documents without any are left out.
type Scores = Vec<(DocId, f64)>;

impl Execution<'_> {
    /// The score of each match in the order of their numbers. Empty if all have the index's.
    pub(super) fn scores(&self, matches: &RoaringBitmap, evidence: &Evidence) -> Result<Vec<f64>> {
        if !self.plan.needs_scores() || matches!(self.plan.scorer, Scorer::Document) {
            return Ok(Vec::new());
        }
        let fields = self.plan.definition.text_fields.iter();
        let text_fields: Vec<_> = fields.filter_map(|at| self.index.fields[*at].terms()).collect();
        let words: usize = text_fields.iter().map(|field| field.occurrence_count()).sum();
        let document_count = self.index.document_count() as f64;
        let average_length = words as f64 / document_count;
        let scoring = Scoring { execution: self, text_fields, document_count, average_length };
        let mut scores = scoring.score(evidence, matches)?;
        if matches!(self.plan.scorer, Scorer::OldBm25) {
            let parts = outermost_parts(evidence);
            for (id, score) in &mut scores {
                *score /= self.spread(*id, &parts)?;
            }
        }
        let mut scores = scores.into_iter().peekable();
        let score_of = |id| scores.next_if(|(next, _)| *next == id).map_or(0.0, |(_, score)| score);
        Ok(matches.iter().map(score_of).map(|score| score * self.plan.definition.score).collect())
    }
}

impl Scoring<'_> {
    fn score(&self, evidence: &Evidence, ids: &RoaringBitmap) -> Result<Scores> {
        let is_dismax = matches!(self.execution.plan.scorer, Scorer::DisMax);
        let sum: fn(f64, f64) -> f64 = |a, b| a + b;
        let alternative = if is_dismax { f64::max } else { sum };
        match evidence {
            Evidence::None => Ok(Vec::new()),
            Evidence::Word { .. } if matches!(self.execution.plan.scorer, Scorer::OldBm25) => {
                self.combine(outermost_parts(evidence).iter().map(|it| self.word(it, ids)), sum)
            }
            Evidence::Word { terms, exact } => {
                self.combine([terms, exact].map(|terms| self.word(terms, ids)), alternative)
            }
            Evidence::Any(parts) => {
                self.combine(parts.iter().map(|part| self.score(part, ids)), alternative)
            }
            Evidence::All(matches, parts) => {
                let ids = ids & matches;
                self.combine(parts.iter().map(|part| self.score(part, &ids)), sum)
            }
            Evidence::Weighted(weight, inner) => {
                Ok(self.score(inner, ids)?.into_iter().map(|(id, s)| (id, s * weight)).collect())
            }
            Evidence::Optional(inner) => self.score(inner, ids),
        }
    }

    /// Merges lists of scores. The buffer is compacted whenever it has doubled, which bounds it by
    /// a multiple of the matches.
    fn combine(
        &self,
        lists: impl IntoIterator<Item = Result<Scores>>,
        operation: fn(f64, f64) -> f64,
    ) -> Result<Scores> {
        let compact = |all: &mut Scores| {
            // A stable sort merges the sorted runs, and keeps the order of the additions fixed.
            all.sort_by_key(|(id, _)| *id);
            all.dedup_by(|next, kept| {
                let is_same = next.0 == kept.0;
                kept.1 = if is_same { operation(kept.1, next.1) } else { kept.1 };
                is_same
            });
        };
        let (mut all, mut compacted_len) = (Vec::new(), 0);
        for list in lists {
            let list = list?;
            self.execution.meter.spend(1 + list.len())?;
            all.extend(list);
            if all.len() > 2 * compacted_len {
                compact(&mut all);
                compacted_len = all.len();
            }
        }
        if all.len() > compacted_len {
            compact(&mut all);
        }
        Ok(all)
    }

    fn word(&self, terms: &[FieldTerm], ids: &RoaringBitmap) -> Result<Scores> {
        let frequencies = terms.iter().map(|term| self.frequencies(*term, ids));
        let mut scores = self.combine(frequencies, |a, b| a + b)?;
        if scores.is_empty() {
            return Ok(scores);
        }
        let indexed = &self.execution.index.table.indexed;
        let with_word = self.execution.documents_with(terms, indexed)?.len() as f64;
        let bm25_rarity = ((self.document_count - with_word + 0.5) / (with_word + 0.5)).ln_1p();
        let rarity = (1.0 + self.document_count / with_word).log2().floor();
        for (id, score) in &mut scores {
            self.execution.meter.spend(self.text_fields.len())?;
            let (frequency, fields) = (*score, || self.text_fields.iter());
            let length = fields().map(|field| field.length(*id)).sum::<usize>();
            *score = match self.execution.plan.scorer {
                Scorer::Bm25 => {
                    let saturation = K1 * (1.0 - B + B * length as f64 / self.average_length);
                    bm25_rarity * frequency * (K1 + 1.0) / (frequency + saturation)
                }
                Scorer::OldBm25 => {
                    rarity * frequency / (frequency + K1 * (1.0 + self.average_length) / 2.0)
                }
                Scorer::TfIdf => {
                    self.execution.meter.spend(length)?;
                    let max = fields().map(|field| field.max_frequency(*id)).max().unwrap_or(1);
                    rarity * frequency / max as f64
                }
                Scorer::TfIdfByLength => rarity * frequency / length as f64,
                Scorer::DisMax | Scorer::Document => frequency,
            };
        }
        Ok(scores)
    }

    /// How often each document has the term, times its field's weight.
    fn frequencies(&self, term: FieldTerm, ids: &RoaringBitmap) -> Result<Scores> {
        let Execution { index, plan, .. } = self.execution;
        let (Some(terms), FieldType::Text { weight, .. }) =
            (index.fields[term.field].terms(), &plan.definition.fields[term.field].kind)
        else {
            return Ok(Vec::new());
        };
        let frequency = |id| {
            self.execution.meter.spend(1)?;
            Ok((id, terms.positions(id, term.term).count() as f64 * weight))
        };
        self.execution.postings(term).within(ids).iter().map(frequency).collect()
    }
}

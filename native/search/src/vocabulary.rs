//! The replies that list indexed terms: `FT.TAGVALS` and `FT.SPELLCHECK`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferric_resp::{Encoder, Protocol};

use crate::blocks::BlockReader;
use crate::context::{Context, WorkMeter};
use crate::envelope::{decode_parts, encode_part};
use crate::error::{Error, Result, invalid};
use crate::index::{Index, Postings};
use crate::limits::{MAX_EXPANSIONS, MAX_PATTERN_BYTES};
use crate::request::Request;
use crate::schema::FieldType;
use crate::words::{fold_word, is_within_edits};

/// The options of `FT.SPELLCHECK`.
#[derive(Default)]
pub struct SpellingOptions<'a> {
    /// The maximum number of edits.
    pub distance: usize,
    /// Words that are suggested although no document has them.
    pub included: BTreeSet<&'a [u8]>,
    /// Words that count as correct.
    pub excluded: BTreeSet<&'a [u8]>,
}

/// Similar words, each with the number of its documents.
type Corrections = BTreeMap<Vec<u8>, u64>;

/// The result of `FT.SPELLCHECK`.
pub struct Spelling {
    document_count: u64,
    /// Each word of the query, and whether it is correct. Another index may lack a correct word,
    /// but no index has corrections for a word that it knows.
    words: Vec<(Vec<u8>, bool, Corrections)>,
}

impl Index {
    /// The number of a term's documents that a query may see, up to `enough`.
    fn visible_count(&self, postings: &Postings, context: &Context<'_>, enough: usize) -> usize {
        let Some(visible) = context.visible else { return postings.len().min(enough) };
        let ids = postings.within(&self.table.indexed);
        ids.iter().filter(|id| visible(&self.table.entry(*id).key)).take(enough).count()
    }

    /// The distinct tags of a field, in order.
    ///
    /// # Errors
    /// It is no tag field, or the call was interrupted.
    pub fn tag_values(
        &self,
        name: &[u8],
        context: &Context<'_>,
    ) -> std::result::Result<Vec<Arc<[u8]>>, Error> {
        let at = self.definition().field_named(name).ok_or_else(|| invalid!("No such field"))?;
        let field = &self.definition().fields[at];
        let terms = self.fields[at].terms().filter(|_| matches!(field.kind, FieldType::Tag { .. }));
        let dictionary = &terms.ok_or_else(|| invalid!("Not a tag field"))?.dictionary;
        let (meter, mut tags) = (WorkMeter::new(context), Vec::new());
        for (_, term) in dictionary.with_prefix(b"").filter(|_| field.indexed) {
            meter.spend(1)?;
            if self.visible_count(dictionary.postings(term), context, 1) > 0 {
                tags.push(Arc::clone(dictionary.text(term)));
            }
        }
        Ok(tags)
    }

    /// Looks for corrections of the words of a request's query.
    ///
    /// # Errors
    /// There are too many, or the call was interrupted.
    pub fn check_spelling(
        &self,
        request: &Request,
        options: &SpellingOptions<'_>,
        context: &Context<'_>,
    ) -> std::result::Result<Spelling, Error> {
        let (meter, mut seen) = (WorkMeter::new(context), BTreeSet::new());
        let excluded: BTreeSet<Vec<u8>> = options.excluded.iter().map(|it| fold_word(it)).collect();
        let (mut words, mut correction_count) = (Vec::new(), 0);
        for (fields, pattern) in request.plan.query.sought_words() {
            let Some(word) = pattern.word().filter(|word| seen.insert(*word)) else { continue };
            let mut found = self.similar(fields, word, options.distance, (context, &meter))?;
            let is_correct = found.contains_key(word) || excluded.contains(word);
            let characters: Vec<char> = String::from_utf8_lossy(word).chars().collect();
            for included in options.included.iter().map(|included| fold_word(included)) {
                meter.spend(1)?;
                if is_within_edits(&characters, &included, options.distance) {
                    found.entry(included).or_default();
                }
            }
            found.retain(|_, _| !is_correct);
            correction_count += found.len();
            if correction_count > MAX_EXPANSIONS {
                return Err(invalid!("The query has more than {MAX_EXPANSIONS} corrections"));
            }
            words.push((word.to_vec(), is_correct, found));
        }
        Ok(Spelling { document_count: self.document_count() as u64, words })
    }

    /// The indexed words within `distance` edits of a word, including itself.
    fn similar(
        &self,
        fields: &[usize],
        word: &[u8],
        distance: usize,
        (context, meter): (&Context<'_>, &WorkMeter<'_>),
    ) -> Result<Corrections> {
        if word.len() > MAX_PATTERN_BYTES {
            return Err(invalid!("A word is longer than {MAX_PATTERN_BYTES} bytes"));
        }
        let characters: Vec<char> = String::from_utf8_lossy(word).chars().collect();
        let mut found = Corrections::new();
        for terms in fields.iter().filter_map(|field| self.fields[*field].terms()) {
            for (text, term) in terms.dictionary.written_with_prefix(b"") {
                meter.spend(1)?;
                if !text.is_empty() && is_within_edits(&characters, text, distance) {
                    let postings = terms.dictionary.postings(term);
                    let count = self.visible_count(postings, context, usize::MAX) as u64;
                    if count > 0 {
                        let most = found.entry(text.to_vec()).or_default();
                        *most = count.max(*most);
                    }
                }
            }
        }
        Ok(found)
    }

    /// Encodes this index's result for [`Spelling::from_parts`] on another node.
    ///
    /// # Errors
    /// It is too large.
    pub fn spelling_part(&self, spelling: &Spelling) -> std::result::Result<Vec<u8>, Error> {
        encode_part(self.definition(), |out| {
            out.u64(spelling.document_count)?;
            out.list(&spelling.words, |out, (word, is_correct, corrections)| {
                out.string(word)?;
                out.u32((*is_correct).into())?;
                out.count(corrections.len())?;
                corrections.iter().try_for_each(|(it, count)| out.string(it).and(out.u64(*count)))
            })
        })
    }
}

impl Spelling {
    /// Merges the results of indexes with different keys.
    ///
    /// # Errors
    /// A part is corrupt or of another version, or the definitions differ.
    pub fn from_parts(parts: &[&[u8]]) -> std::result::Result<Spelling, Error> {
        let word = |input: &mut BlockReader<'_>| {
            let (word, is_correct) = (input.string()?, input.u32()? != 0);
            let corrections = input.list(|input| Ok((input.string()?, input.u64()?)))?;
            Ok((word, is_correct, corrections.into_iter().collect()))
        };
        let (_, parts) = decode_parts(parts, |input| {
            Ok(Spelling { document_count: input.u64()?, words: input.list(word)? })
        })?;
        parts.into_iter().reduce(Spelling::merge).ok_or_else(|| invalid!("No group has replied"))
    }

    fn merge(mut self, other: Spelling) -> Spelling {
        self.document_count += other.document_count;
        for ((_, is_correct, corrections), other) in self.words.iter_mut().zip(other.words) {
            *is_correct |= other.1;
            other
                .2
                .into_iter()
                .for_each(|(it, count)| *corrections.entry(it).or_default() += count);
        }
        self
    }

    /// Writes the misspelled words with their corrections, the most frequent first.
    pub fn write(&self, out: &mut Encoder) {
        let is_resp3 = out.protocol() == Protocol::Resp3;
        let misspelled = self.words.iter().filter(|(_, is_correct, _)| !is_correct);
        if is_resp3 {
            out.map(1);
            out.simple("results");
            out.map(misspelled.clone().count());
        } else {
            out.array(misspelled.clone().count());
        }
        for (word, _, corrections) in misspelled {
            if !is_resp3 {
                out.array(3);
                out.bulk(b"TERM");
            }
            out.bulk(word);
            let mut corrections = Vec::from_iter(corrections);
            corrections.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
            out.array(corrections.len());
            for (correction, count) in corrections {
                let share = *count as f64 / self.document_count.max(1) as f64;
                if is_resp3 {
                    out.map(1);
                    out.bulk(correction);
                    out.double(share);
                } else {
                    out.array(2);
                    out.double(share);
                    out.bulk(correction);
                }
            }
        }
    }
}

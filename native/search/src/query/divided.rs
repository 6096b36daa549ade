//! Operands that a document may have as several words, such as `l’hôtel`, `北京*` or a parameter.
//!
//! All of those words must occur, and those that touch each other must occur in a row.

use super::parse::Parser;
use super::{Clause, Pattern, Proximity};
use crate::error::Result;
use crate::language::Word;
use crate::words::fold_word;

/// The syntax around an operand.
#[derive(Clone, Copy)]
pub(super) enum Form {
    /// A star applies to the word beside it.
    Affixed {
        star_before: bool,
        star_after: bool,
    },
    Fuzzy {
        edits: usize,
    },
    Wildcard,
}

/// A word of a phrase.
pub(super) struct PhraseWord {
    pub pattern: Pattern,
    /// See [`Word::stands_alone`].
    pub stands_alone: bool,
    /// No space or punctuation separates it from the previous word.
    pub touches: bool,
}

impl Parser<'_> {
    /// The clause for a text with its escapes. `None` if it has only stop words and punctuation.
    pub fn divided(&mut self, text: &[u8], form: Form) -> Result<Option<Clause>> {
        let is_wildcard = |byte: &u8| matches!(form, Form::Wildcard) && b"*?".contains(byte);
        let masked: Vec<u8> =
            text.iter().map(|byte| if is_wildcard(byte) { b'_' } else { *byte }).collect();
        let mut words = self.definition.divider(self.options.language).words(&masked).peekable();
        let mut all = None;
        let mut row = Vec::new();
        let mut previous_end = None;
        while let Some(Word { span, folded, stands_alone }) = words.next() {
            let next_start = words.peek().map(|next| next.span.start);
            let mut ends_row = next_start != Some(span.end);
            let is_in_row = !ends_row || previous_end == Some(span.start);
            let written = &text[span.clone()];
            let pattern = match form {
                // No pattern would find the `it` of `it’s`, which is not indexed.
                Form::Affixed { .. } | Form::Fuzzy { .. }
                    if next_start.is_some() && self.is_stop_word(&folded) =>
                {
                    Pattern::Exact(folded)
                }
                Form::Affixed { star_before, star_after } => Pattern::affixed(
                    star_before && previous_end.is_none(),
                    folded,
                    star_after && next_start.is_none(),
                ),
                // One edit turns a single character into any other.
                Form::Fuzzy { edits } if !stands_alone => Pattern::fuzzy(&folded, edits),
                Form::Wildcard if written.iter().any(is_wildcard) => {
                    Pattern::Wildcard(fold_word(written))
                }
                _ => Pattern::Exact(folded),
            };
            if previous_end.replace(span.end).is_some() {
                self.count_clause()?;
            }
            if is_in_row && written.iter().all(is_wildcard) {
                // Among characters that are words, `?` is a word and `*` is any number of them.
                for _ in written.iter().filter(|byte| **byte == b'?') {
                    self.count_clause()?;
                    let pattern = Pattern::Wildcard(b"*".into());
                    row.push(PhraseWord { pattern, stands_alone: true, touches: true });
                }
                ends_row |= written.contains(&b'*');
            } else if !pattern.word().is_some_and(|word| self.is_stop_word(word)) {
                row.push(PhraseWord { pattern, stands_alone, touches: true });
            }
            if ends_row {
                let clause = match (&row[..], form) {
                    ([PhraseWord { pattern: Pattern::Exact(word), .. }], Form::Affixed { .. }) => {
                        Some(self.stemmed(word.clone()))
                    }
                    _ => self.in_a_row(std::mem::take(&mut row)),
                };
                row.clear();
                all = self.both(all, clause);
            }
        }
        Ok(all)
    }

    /// The phrase of these words.
    pub fn in_a_row(&mut self, words: Vec<PhraseWord>) -> Option<Clause> {
        let mut joined = 0;
        if self.definition.divider(self.options.language).splits_characters() {
            for (at, pair) in (1..u128::BITS).zip(words.windows(2)) {
                let is_joined = pair[1].touches && pair.iter().all(|word| word.stands_alone);
                joined |= u128::from(is_joined) << at;
            }
        }
        let mut clauses: Vec<_> =
            words.into_iter().map(|word| self.word_clause(word.pattern)).collect();
        if clauses.len() > 1 {
            return Some(Clause::And(clauses, Proximity { slop: Some(0), in_order: true, joined }));
        }
        clauses.pop()
    }
}

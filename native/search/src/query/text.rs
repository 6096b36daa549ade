//! Words, phrases and patterns in a query.

use super::parse::Parser;
use super::precedence::Token;
use super::{Clause, Pattern, Proximity};
use crate::error::{Error, Result, excerpt, invalid};
use crate::limits::MAX_PATTERN_BYTES;
use crate::schema::FieldType;
use crate::words::{self, fold, is_word_byte};

/// The maximum edit distance of a fuzzy word, which is written as that many `%` on each side.
const MAX_EDITS: usize = 3;

impl Parser<'_> {
    /// In dialect 1, words in a row are one operand. A stop word ends the row, and only the first
    /// two words may be numbers.
    pub fn word_list(&mut self, mut next: Token) -> Result<Option<Clause>> {
        let mut list = None;
        for count in 0.. {
            let start = self.scanner;
            if !(next == Token::Word || next == Token::Number && count < 2) {
                break;
            }
            let Some(word) = self.text()? else {
                self.scanner = if count == 0 { self.scanner } else { start };
                break;
            };
            list = self.both(list, Some(word));
            next = self.next_token();
        }
        Ok(list)
    }

    /// Parses a phrase, a word, a pattern or `*`.
    pub fn text(&mut self) -> Result<Option<Clause>> {
        self.count_clause()?;
        if let Some(glob) = self.wildcard()? {
            return Ok(Some(self.word_clause(Pattern::Wildcard(fold(&glob)))));
        }
        match self.scanner.peek() {
            Some(b'"' | b'\'') => return self.phrase(),
            Some(b'%') => return self.fuzzy().map(Some),
            _ => (),
        }
        let star_before = self.scanner.accept_adjacent("*");
        let begins_word = |byte| is_word_byte(byte) || b"\\$".contains(&byte);
        if star_before && !self.scanner.peek().is_some_and(begins_word) {
            // Within a field, a lone star would seem to ask for the documents that have it.
            let is_refused = self.in_field || self.options.dialect == 1 && !self.is_outermost();
            return if is_refused { Err(self.scanner.error()) } else { Ok(Some(Clause::All)) };
        }
        let parameter = self.parameter()?;
        let number = &self.scanner.rest[..self.scanner.number_len()];
        let word = match parameter {
            Some(value) => self.count_bytes(value.len()).map(|()| fold(value))?,
            None => self.word_or_number()?,
        };
        let star_after = self.scanner.accept_adjacent("*");
        if star_before || star_after {
            return Ok(Some(self.word_clause(Pattern::affixed(star_before, word, star_after))));
        }
        // In a document, the sign and the point of a number separate words.
        if parameter.is_none() && word == fold(number) && !word.iter().copied().all(is_word_byte) {
            return self.phrase_of(&word);
        }
        if self.options.language.splits_characters() && !word.is_ascii() {
            return self.phrase_of(&word);
        }
        if parameter.is_none() {
            return Ok((!self.is_stop_word(&word)).then(|| self.stemmed(word)));
        }
        // A parameter is split as a document is, so its punctuation is never syntax.
        if word.is_empty() && self.indexes_empty_text() {
            return Ok(Some(self.word_clause(Pattern::Exact(word))));
        }
        let mut all = None;
        for word in self.words_of(&word)? {
            let clause = self.stemmed(word);
            all = self.both(all, Some(clause));
        }
        Ok(all.or(Some(Clause::Nothing)))
    }

    /// Parses `w'...'` if it comes next, and returns it as a glob pattern.
    pub fn wildcard(&mut self) -> Result<Option<Vec<u8>>> {
        if self.options.dialect == 1 || !self.scanner.rest.starts_with(b"w'") {
            return Ok(None);
        }
        self.scanner.advance(1);
        let text = match self.scanner.quoted()? {
            [b'$', name @ ..] => self.options.parameter(name)?,
            text => text,
        };
        check_pattern_length(text)?;
        self.count_bytes(text.len())?;
        // Only `*` and `?` are special here, whereas a glob pattern also has classes.
        let (mut glob, mut escaped) = (Vec::new(), false);
        for byte in text {
            glob.extend((*byte == b'[' && !escaped).then_some(b'\\'));
            glob.push(*byte);
            escaped = *byte == b'\\' && !escaped;
        }
        Ok(Some(glob))
    }

    fn word_or_number(&mut self) -> Result<Vec<u8>> {
        let mut as_number = self.scanner;
        let number = as_number.advance(as_number.number_len());
        let word = self.scanner.word();
        if as_number.offset() > self.scanner.offset() {
            self.scanner = as_number;
            return Ok(fold(number));
        }
        word.map(|word| fold(&word))
    }

    fn phrase(&mut self) -> Result<Option<Clause>> {
        let start = self.scanner.offset() + 1;
        let text = self.scanner.quoted()?;
        if self.options.dialect == 1 {
            self.refuse_stop_words(text, start)?;
        }
        if text.is_empty() {
            if !self.indexes_empty_text() {
                return Err(empty_not_indexed());
            }
            return Ok(Some(self.word_clause(Pattern::Exact(Vec::new()))));
        }
        self.phrase_of(text)
    }

    fn indexes_empty_text(&self) -> bool {
        self.scope.iter().any(|field| self.definition.fields[*field].index_empty)
    }

    fn phrase_of(&mut self, text: &[u8]) -> Result<Option<Clause>> {
        let words = self.words_of(text)?.into_iter();
        let mut clauses: Vec<_> =
            words.map(|word| self.word_clause(Pattern::Exact(word))).collect();
        if clauses.len() > 1 {
            return Ok(Some(Clause::And(clauses, Proximity { slop: Some(0), in_order: true })));
        }
        // A filter on a phrase of stop words must not widen the query by disappearing.
        Ok(clauses.pop().or(Some(Clause::Nothing)))
    }

    /// Redis OM expects this error for a stop word in a phrase, and explains it to its user.
    fn refuse_stop_words(&self, phrase: &[u8], start: usize) -> Result<()> {
        let mut rest = phrase;
        loop {
            let offset = start + phrase.len() - rest.len();
            let word = words::take_word(&mut rest);
            if !word.is_empty() && self.is_stop_word(&fold(&word)) {
                return Err(invalid!("Syntax error at offset {offset} near {}", excerpt(&word)));
            }
            if rest.split_off_first().is_none() {
                return Ok(());
            }
        }
    }

    fn fuzzy(&mut self) -> Result<Clause> {
        let edits = self.scanner.take_while(|byte| byte == b'%').len();
        let word = match self.parameter()? {
            Some(value) => value.to_vec(),
            None => self.scanner.word()?,
        };
        if edits > MAX_EDITS || !self.scanner.accept_adjacent(&"%".repeat(edits)) {
            return Err(self.scanner.error());
        }
        check_pattern_length(&word)?;
        let characters = String::from_utf8_lossy(&fold(&word)).chars().collect();
        Ok(self.word_clause(Pattern::Fuzzy(characters, edits)))
    }

    fn words_of(&mut self, text: &[u8]) -> Result<Vec<Vec<u8>>> {
        let mut words = Vec::new();
        for word in self.options.language.words(text).map(|word| word.folded) {
            if !self.is_stop_word(&word) {
                self.count_clause()?;
                words.push(word);
            }
        }
        Ok(words)
    }

    fn is_stop_word(&self, word: &[u8]) -> bool {
        !self.options.keeps_stop_words && self.definition.stop_words.contains(word)
    }

    fn stemmed(&mut self, word: Vec<u8>) -> Clause {
        let is_stemmed = |field: &usize| {
            matches!(self.definition.fields[*field].kind, FieldType::Text { stemmed: true, .. })
        };
        if self.options.verbatim || !self.scope.iter().any(is_stemmed) {
            return self.word_clause(Pattern::Exact(word));
        }
        let stem = self.options.language.query_stem(&word).unwrap_or_else(|| word.clone());
        self.word_clause(Pattern::Stemmed { word, stem })
    }

    fn word_clause(&mut self, pattern: Pattern) -> Clause {
        self.has_words = true;
        let end = self.scope.last().map_or(0, |field| field + 1);
        self.searched_field_count = self.searched_field_count.max(end);
        Clause::Word(self.scope.clone(), pattern)
    }
}

fn check_pattern_length(text: &[u8]) -> Result<()> {
    if text.len() > MAX_PATTERN_BYTES {
        return Err(invalid!("A fuzzy word or pattern is longer than {MAX_PATTERN_BYTES} bytes"));
    }
    Ok(())
}

pub(super) fn empty_not_indexed() -> Error {
    invalid!("Use `INDEXEMPTY` in field creation in order to index and query for empty strings")
}

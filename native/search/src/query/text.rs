//! Words, phrases and patterns in a query.

use super::divided::{Form, PhraseWord};
use super::parse::Parser;
use super::precedence::Token;
use super::{Clause, Pattern};
use crate::error::{Error, Result, excerpt, invalid};
use crate::limits::MAX_PATTERN_BYTES;
use crate::schema::FieldType;
use crate::words::{fold, is_word_byte, operand_len, take_word};

/// The maximum edit distance of a fuzzy word, which is written as that many `%` on each side.
const MAX_EDITS: usize = 3;

impl<'a> Parser<'a> {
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
            if !glob.is_ascii() {
                return Ok(self.divided(&glob, Form::Wildcard)?.or(Some(Clause::Nothing)));
            }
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
        let written = match parameter {
            Some(value) => self.count_bytes(value.len()).map(|()| value)?,
            None => self.operand_text(number.len())?,
        };
        let star_after = self.scanner.accept_adjacent("*");
        let has_star = star_before || star_after;
        let is_number = parameter.is_none() && written == number;
        if has_star && written.is_ascii() {
            let is_literal = parameter.is_some() || is_number;
            let word = if is_literal { fold(written) } else { fold(&take_word(&mut &*written)) };
            let whole = self.word_clause(Pattern::affixed(star_before, word, star_after));
            let form = Form::Affixed { star_before, star_after };
            return self.whole_or_divided(whole, parameter, form).map(Some);
        }
        // In a document, the sign and the point of a number separate words.
        if is_number && !number.iter().copied().all(is_word_byte) {
            return self.phrase_of(number);
        }
        if written.is_empty() && self.indexes_empty_text() {
            return Ok(Some(self.word_clause(Pattern::Exact(Vec::new()))));
        }
        // A parameter is split as a document is, so its punctuation is never syntax.
        let clause = self.divided(written, Form::Affixed { star_before, star_after })?;
        Ok(clause.or((parameter.is_some() || has_star).then_some(Clause::Nothing)))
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

    /// The operand that comes directly next with its escapes, or else a longer number.
    fn operand_text(&mut self, number_len: usize) -> Result<&'a [u8]> {
        match operand_len(self.scanner.rest).max(number_len) {
            0 => Err(self.scanner.error()),
            len => Ok(self.scanner.advance(len)),
        }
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
        let words = self.words_of(text)?;
        // A filter on a phrase of stop words must not widen the query by disappearing.
        Ok(self.in_a_row(words).or(Some(Clause::Nothing)))
    }

    /// Redis OM expects this error for a stop word in a phrase, and explains it to its user.
    fn refuse_stop_words(&self, phrase: &[u8], start: usize) -> Result<()> {
        let mut rest = phrase;
        loop {
            let offset = start + phrase.len() - rest.len();
            let word = take_word(&mut rest);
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
        let parameter = self.parameter()?;
        let (written, word) = match parameter {
            Some(value) => (value, value.to_vec()),
            None => self.operand_text(0).map(|text| (text, take_word(&mut &*text)))?,
        };
        if edits > MAX_EDITS || !self.scanner.accept_adjacent(&"%".repeat(edits)) {
            return Err(self.scanner.error());
        }
        check_pattern_length(&word)?;
        if !word.is_ascii() {
            return Ok(self.divided(written, Form::Fuzzy { edits })?.unwrap_or(Clause::Nothing));
        }
        let whole = self.word_clause(Pattern::fuzzy(&fold(&word), edits));
        self.whole_or_divided(whole, parameter, Form::Fuzzy { edits })
    }

    /// A document has a parameter such as `wi-fi` as several words, or escaped as one.
    fn whole_or_divided(
        &mut self,
        whole: Clause,
        parameter: Option<&[u8]>,
        form: Form,
    ) -> Result<Clause> {
        let Some(text) = parameter.filter(|text| operand_len(text) < text.len()) else {
            return Ok(whole);
        };
        Ok(match self.divided(text, form)? {
            Some(divided) => Clause::Or(vec![whole, divided]),
            None => whole,
        })
    }

    fn words_of(&mut self, text: &[u8]) -> Result<Vec<PhraseWord>> {
        let definition = self.definition;
        let keeps_all = self.options.keeps_stop_words;
        let is_stop_word = |word: &[u8]| !keeps_all && definition.stop_words.contains(word);
        let language = definition.divider(self.options.language);
        let mut words = Vec::new();
        for (word, touches) in language.words_except(text, is_stop_word) {
            self.count_clause()?;
            let pattern = Pattern::Exact(word.folded);
            words.push(PhraseWord { pattern, stands_alone: word.stands_alone, touches });
        }
        Ok(words)
    }

    pub fn is_stop_word(&self, word: &[u8]) -> bool {
        !self.options.keeps_stop_words && self.definition.stop_words.contains(word)
    }

    pub fn stemmed(&mut self, word: Vec<u8>) -> Clause {
        let is_stemmed = |field: &usize| {
            matches!(self.definition.fields[*field].kind, FieldType::Text { stemmed: true, .. })
        };
        if self.options.verbatim {
            return self.word_clause(Pattern::Exact(word));
        }
        let groups = self.definition.synonyms.groups_of(&word).cloned();
        let own = if self.scope.iter().any(is_stemmed) {
            let stem = self.options.language.query_stem(&word).unwrap_or_else(|| word.clone());
            Pattern::Stemmed { word, stem }
        } else {
            Pattern::Exact(word)
        };
        self.word_clause(match groups {
            Some(groups) => Pattern::Synonyms(Box::new(own), groups),
            None => own,
        })
    }

    pub fn word_clause(&mut self, pattern: Pattern) -> Clause {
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

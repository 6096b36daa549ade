//! Text analysis: word boundaries, case folding and stop words.

use std::collections::BTreeSet;

/// The stop words of an index that names none, as in Redis.
const DEFAULT_STOP_WORDS: &str = "a an and are as at be but by for if in into is it no not of on \
    or such that the their then there these they this to was will with";

/// Words that are not indexed.
pub(crate) struct StopWords(BTreeSet<Vec<u8>>);

impl StopWords {
    pub fn new<'w>(words: impl Iterator<Item = &'w [u8]>) -> StopWords {
        StopWords(words.map(fold).collect())
    }

    pub fn english() -> StopWords {
        StopWords::new(DEFAULT_STOP_WORDS.split(' ').map(str::as_bytes))
    }

    pub fn contains(&self, folded: &[u8]) -> bool {
        self.0.contains(folded)
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.0.iter().map(Vec::as_slice)
    }
}

/// Whether a byte belongs to a word without being escaped.
pub(crate) fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Lower case. Text that is not UTF-8 is folded only in its ASCII letters.
pub(crate) fn fold(text: &[u8]) -> Vec<u8> {
    match str::from_utf8(text) {
        // By character, since a prefix must fold as it does within the whole word.
        Ok(text) if !text.is_ascii() => {
            text.chars().flat_map(char::to_lowercase).collect::<String>().into_bytes()
        }
        _ => text.to_ascii_lowercase(),
    }
}

/// Removes the word at the start of `text`, and returns it without escapes. It may be empty.
pub(crate) fn take_word(text: &mut &[u8]) -> Vec<u8> {
    let mut word = Vec::new();
    loop {
        let plain = text.iter().take_while(|byte| is_word_byte(**byte)).count();
        word.extend_from_slice(&text[..plain]);
        *text = &text[plain..];
        let [b'\\', escaped, rest @ ..] = *text else { return word };
        word.push(*escaped);
        *text = rest;
    }
}

/// Whether at most `max_edits` insertions, deletions and replacements of characters turn `word`
/// into `other`.
pub(crate) fn is_within_edits(word: &[char], other: &[u8], max_edits: usize) -> bool {
    if other.len() > (word.len() + max_edits) * size_of::<char>() {
        return false;
    }
    let other = String::from_utf8_lossy(other);
    if other.chars().count().abs_diff(word.len()) > max_edits {
        return false;
    }
    let mut row: Vec<usize> = (0..=word.len()).collect();
    for character in other.chars() {
        let mut diagonal = row[0];
        row[0] += 1;
        for (at, expected) in word.iter().enumerate() {
            let replaced = diagonal + usize::from(*expected != character);
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + 1).min(row[at] + 1);
        }
        if row.iter().all(|edits| *edits > max_edits) {
            return false;
        }
    }
    row[word.len()] <= max_edits
}

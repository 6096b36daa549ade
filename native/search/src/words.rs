//! Text analysis: word boundaries, case folding and stop words.

use std::collections::BTreeSet;

use unicode_properties::{GeneralCategory, UnicodeGeneralCategory};

/// The stop words of an index that names none, as in Redis.
const DEFAULT_STOP_WORDS: &str = "a an and are as at be but by for if in into is it no not of on \
    or such that the their then there these they this to was will with";

/// Words that are not indexed.
pub(crate) struct StopWords(BTreeSet<Vec<u8>>);

impl StopWords {
    pub fn new<'w>(words: impl Iterator<Item = &'w [u8]>) -> StopWords {
        let mut all: BTreeSet<Vec<u8>> = words.map(fold_word).collect();
        // Documents have `aujourd’hui` as two words.
        let divides = |it: char| !it.is_ascii() && Role::of(it) == Role::Separator;
        let texts = all.iter().filter_map(|word| str::from_utf8(word).ok());
        let parts = texts.flat_map(|text| text.split(divides)).filter(|part| !part.is_empty());
        let parts: Vec<Vec<u8>> = parts.map(Vec::from).collect();
        all.extend(parts);
        StopWords(all)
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

/// What a character does in a text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// Also a digit, `_`, and a byte that is not UTF-8.
    Letter,
    /// Belongs to the character before it.
    Mark,
    /// Neither separates words nor counts in them, like a soft hyphen or a mark of direction.
    Invisible,
    /// A word by itself, like an emoji or a currency sign.
    Symbol,
    Separator,
}

impl Role {
    pub fn of(character: char) -> Role {
        use GeneralCategory::*;
        match character {
            'a'..='z' | 'A'..='Z' | '0'..='9' | '_' => Role::Letter,
            // The zero-width space divides the words of scripts such as Thai.
            '\0'..='\x7f' | '\u{200b}' => Role::Separator,
            // Variation selectors only choose a glyph.
            '\u{fe00}'..='\u{fe0f}' | '\u{e0100}'..='\u{e01ef}' => Role::Invisible,
            _ => match character.general_category() {
                NonspacingMark | SpacingMark | EnclosingMark => Role::Mark,
                Format => Role::Invisible,
                MathSymbol | CurrencySymbol | OtherSymbol => Role::Symbol,
                UppercaseLetter | LowercaseLetter | TitlecaseLetter | ModifierLetter
                | OtherLetter | DecimalNumber | LetterNumber | OtherNumber | PrivateUse
                | Unassigned => Role::Letter,
                _ => Role::Separator,
            },
        }
    }
}

/// `None` unless the text begins with UTF-8.
#[inline]
pub(crate) fn first_character(text: &[u8]) -> Option<char> {
    match *text.first()? {
        byte if byte.is_ascii() => Some(byte.into()),
        _ => text[..text.len().min(4)].utf8_chunks().next()?.valid().chars().next(),
    }
}

/// The length of the space, of any script, with which a text begins.
pub(crate) fn space_len(text: &[u8]) -> Option<usize> {
    first_character(text).filter(|it| it.is_whitespace()).map(char::len_utf8)
}

/// The length of the operand of a query with which a text begins. Punctuation beyond ASCII is never
/// syntax, so an operand may have several words.
pub(crate) fn operand_len(text: &[u8]) -> usize {
    let mut len = 0;
    loop {
        len += match &text[len..] {
            [b'\\', _, ..] => 2,
            rest @ [byte, ..] if is_word_byte(*byte) && space_len(rest).is_none() => 1,
            _ => return len,
        };
    }
}

/// A word as it is indexed: in lower case, and without invisible characters.
pub(crate) fn fold_word(word: &[u8]) -> Vec<u8> {
    match str::from_utf8(word) {
        Ok(word) if !word.is_ascii() => {
            let visible = word.chars().filter(|it| Role::of(*it) != Role::Invisible);
            // Without this, Greek and Turkish words in capitals would differ from their lower case.
            let unified = visible.map(|it| match it {
                'ς' => 'σ',
                'İ' => 'i',
                other => other,
            });
            unified.flat_map(char::to_lowercase).collect::<String>().into_bytes()
        }
        _ => word.to_ascii_lowercase(),
    }
}

/// Whether a byte belongs to a name in a query without being escaped.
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

/// The other result of [`fold`] for a Greek text: its words end in `σ` if they were capitals, and
/// in `ς` otherwise. Tags keep that difference, because FT.TAGVALS shows them.
pub(crate) fn with_other_sigma(folded: &[u8]) -> Option<Vec<u8>> {
    let text = str::from_utf8(folded).ok().filter(|text| !text.is_ascii())?;
    let other = match text.contains('ς') {
        true => text.replace('ς', "σ"),
        false => text.replace('σ', "Σ").to_lowercase(),
    };
    (other != text).then(|| other.into_bytes())
}

/// Removes the name at the start of `text`, and returns it without escapes. It may be empty.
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

//! The languages of text: their stemmers, and how they divide a text into words.

use std::ops::{Range, RangeInclusive};

use frostem::{Algorithm, Stemmer};

use crate::words::{fold, take_word};

/// Lengths in bytes of the indexed words that are stemmed. Longer ones are identifiers or encoded
/// data. As in Redis, a query also stems shorter ones.
const STEMMED_BYTES: RangeInclusive<usize> = 4..=64;

/// Precedes a stem that is indexed beside its word. No UTF-8 text has this byte.
pub(crate) const STEM_MARKER: u8 = 0xff;

/// Redis's languages.
const LANGUAGES: [(&str, Option<Algorithm>); 29] = [
    ("arabic", Some(Algorithm::Arabic)),
    ("armenian", Some(Algorithm::Armenian)),
    ("basque", Some(Algorithm::Basque)),
    ("catalan", Some(Algorithm::Catalan)),
    ("chinese", None),
    ("danish", Some(Algorithm::Danish)),
    ("dutch", Some(Algorithm::DutchPorter)),
    ("english", Some(Algorithm::English)),
    ("finnish", Some(Algorithm::Finnish)),
    ("french", Some(Algorithm::French)),
    ("german", Some(Algorithm::German)),
    ("greek", Some(Algorithm::Greek)),
    ("hindi", Some(Algorithm::Hindi)),
    ("hungarian", Some(Algorithm::Hungarian)),
    ("indonesian", Some(Algorithm::Indonesian)),
    ("irish", Some(Algorithm::Irish)),
    ("italian", Some(Algorithm::Italian)),
    ("lithuanian", Some(Algorithm::Lithuanian)),
    ("nepali", Some(Algorithm::Nepali)),
    ("norwegian", Some(Algorithm::Norwegian)),
    ("portuguese", Some(Algorithm::Portuguese)),
    ("romanian", Some(Algorithm::Romanian)),
    ("russian", Some(Algorithm::Russian)),
    ("serbian", Some(Algorithm::Serbian)),
    ("spanish", Some(Algorithm::Spanish)),
    ("swedish", Some(Algorithm::Swedish)),
    ("tamil", Some(Algorithm::Tamil)),
    ("turkish", Some(Algorithm::Turkish)),
    ("yiddish", Some(Algorithm::Yiddish)),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Language {
    pub name: &'static str,
    stemmer: Option<Algorithm>,
}

/// A word of a text.
pub(crate) struct Word {
    /// Where it is written, with its escapes.
    pub span: Range<usize>,
    pub folded: Vec<u8>,
}

impl Language {
    pub const ENGLISH: Language = Language { name: "english", stemmer: Some(Algorithm::English) };

    pub fn named(name: &[u8]) -> Option<Language> {
        let found = LANGUAGES.iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()));
        found.map(|&(name, stemmer)| Language { name, stemmer })
    }

    /// The stem of a folded word of a query, if that differs from the word.
    pub fn query_stem(self, word: &[u8]) -> Option<Vec<u8>> {
        let word = str::from_utf8(word).ok().filter(|word| word.len() <= *STEMMED_BYTES.end())?;
        let stem = Stemmer::new(self.stemmer?).stem(word);
        (stem != word && !stem.is_empty()).then(|| stem.as_bytes().to_vec())
    }

    /// The same for a word of a document.
    pub fn indexed_stem(self, word: &[u8]) -> Option<Vec<u8>> {
        STEMMED_BYTES.contains(&word.len()).then(|| self.query_stem(word))?
    }

    /// Whether words are written without spaces. Each character is then indexed as a word, and a
    /// query finds a longer word as a phrase.
    pub fn splits_characters(self) -> bool {
        self.name == "chinese"
    }

    /// The words of a text, including stop words.
    pub fn words(self, text: &[u8]) -> impl Iterator<Item = Word> {
        let mut start = 0;
        std::iter::from_fn(move || {
            while start < text.len() {
                let (len, word) = self.first_word(&text[start..]);
                let span = start..start + len;
                start += len.max(1);
                if !word.is_empty() {
                    return Some(Word { span, folded: fold(&word) });
                }
            }
            None
        })
    }

    /// The bytes that the start of a text takes, and its word. That is empty for a separator.
    fn first_word(self, text: &[u8]) -> (usize, Vec<u8>) {
        let mut run = text;
        if self.splits_characters() {
            if let Some(character) = wide_character(text) {
                let len = character.len_utf8();
                return (
                    len,
                    if character.is_alphanumeric() { text[..len].into() } else { vec![] },
                );
            }
            let ends_run = |at: &usize| text[*at] == b' ' || wide_character(&text[*at..]).is_some();
            let is_plain = |at: &usize| text[at - 1] != b'\\';
            let end = (1..text.len()).take(MAX_RUN_BYTES).filter(is_plain).find(ends_run);
            run = &text[..end.unwrap_or(text.len().min(MAX_RUN_BYTES))];
        }
        let mut rest = run;
        let word = take_word(&mut rest);
        (run.len() - rest.len(), word)
    }
}

/// In Chinese text, a longer word of another script is cut, which bounds the search for its end.
const MAX_RUN_BYTES: usize = 256;

/// The first character of a text, if it is from the blocks of Chinese characters and punctuation.
fn wide_character(text: &[u8]) -> Option<char> {
    let first = text[..text.len().min(4)].utf8_chunks().next()?.valid().chars().next()?;
    (first >= '\u{2000}').then_some(first)
}

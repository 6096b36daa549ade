//! The languages of text: their stemmers, and how they divide a text into words.

use std::ops::{Range, RangeInclusive};

use frostem::{Algorithm, Stemmer};

use crate::words::{Role, first_character, fold_word, take_word};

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
    /// It is a character that is a word by itself.
    pub stands_alone: bool,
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
                let (role, len) = self.first_role(&text[start..]);
                let mut span = start..start + len;
                start = span.end;
                if !matches!(role, Role::Letter | Role::Symbol) {
                    continue;
                }
                let stands_alone = role == Role::Symbol;
                while span.end < text.len() {
                    span.end += match self.first_role(&text[span.end..]) {
                        (Role::Mark | Role::Invisible, len) => len,
                        (Role::Letter, len) if !stands_alone => len,
                        _ => break,
                    };
                }
                start = span.end;
                let folded = fold_word(&take_word(&mut &text[span.clone()]));
                if !folded.is_empty() {
                    return Some(Word { span, folded, stands_alone });
                }
            }
            None
        })
    }

    /// The words of a text without stop words, each with whether it touches the previous one,
    /// directly or through stop words.
    pub fn words_except(
        self,
        text: &[u8],
        is_stop_word: impl Fn(&[u8]) -> bool,
    ) -> impl Iterator<Item = (Word, bool)> {
        let mut end = None;
        self.words(text).filter_map(move |word| {
            let touches = end == Some(word.span.start);
            let is_kept = !is_stop_word(&word.folded);
            end = (is_kept || touches).then_some(word.span.end);
            is_kept.then_some((word, touches))
        })
    }

    /// The role and the length of the first character of a text. An escaped one is a letter.
    #[inline]
    fn first_role(self, text: &[u8]) -> (Role, usize) {
        let Some(character) = first_character(text) else { return (Role::Letter, 1) };
        if character == '\\' && text.len() > 1 {
            return (Role::Letter, 1 + first_character(&text[1..]).map_or(1, char::len_utf8));
        }
        let role = match Role::of(character) {
            Role::Letter if character >= FIRST_WIDE && self.splits_characters() => Role::Symbol,
            role => role,
        };
        (role, character.len_utf8())
    }
}

/// In Chinese text, the letters before this one are those of alphabets, and form words as usual.
const FIRST_WIDE: char = '\u{2000}';

//! Which tags or words a part of a query stands for.

use ferric_values::pattern;
use memchr::memmem::Finder;

use crate::synonyms::Groups;
use crate::words::is_within_edits;

/// The text is folded unless the field is case-sensitive.
pub(crate) enum Pattern {
    Exact(Vec<u8>),
    /// Every form of the word. The stem may be the word itself.
    Stemmed {
        word: Vec<u8>,
        stem: Vec<u8>,
    },
    /// An exact or stemmed word, and the words of its groups as they are written.
    Synonyms(Box<Pattern>, Groups),
    Prefix(Vec<u8>),
    Suffix(Vec<u8>),
    Infix(Box<Finder<'static>>),
    /// A glob pattern.
    Wildcard(Vec<u8>),
    /// With the maximum number of edits.
    Fuzzy(Vec<char>, usize),
}

impl Pattern {
    /// The pattern for a text with or without a `*` on each side.
    pub(super) fn affixed(star_before: bool, text: Vec<u8>, star_after: bool) -> Pattern {
        match (star_before, star_after) {
            (false, false) => Pattern::Exact(text),
            (false, true) => Pattern::Prefix(text),
            (true, false) => Pattern::Suffix(text),
            (true, true) => Pattern::Infix(Box::new(Finder::new(&text).into_owned())),
        }
    }

    pub(super) fn fuzzy(word: &[u8], edits: usize) -> Pattern {
        Pattern::Fuzzy(String::from_utf8_lossy(word).chars().collect(), edits)
    }

    /// The word as it was written, unless this is a pattern.
    pub fn word(&self) -> Option<&[u8]> {
        match self {
            Pattern::Exact(word) | Pattern::Stemmed { word, .. } => Some(word),
            Pattern::Synonyms(own, _) => own.word(),
            _ => None,
        }
    }

    /// What every match begins with.
    pub fn prefix(&self) -> &[u8] {
        match self {
            Pattern::Exact(text) | Pattern::Prefix(text) => text,
            Pattern::Wildcard(glob) => {
                &glob[..glob.iter().take_while(|byte| !b"*?\\".contains(byte)).count()]
            }
            _ => b"",
        }
    }

    /// Whether it matches a tag or a folded word, whose stem may be given.
    #[inline]
    pub fn matches(&self, text: &[u8], own_stem: Option<&[u8]>) -> bool {
        match self {
            Pattern::Exact(exact) => text == exact,
            Pattern::Stemmed { word, stem } => {
                text == word || text == stem || own_stem == Some(stem)
            }
            Pattern::Synonyms(own, groups) => {
                own.matches(text, own_stem) || groups.iter().any(|it| it.words.contains(text))
            }
            Pattern::Prefix(prefix) => text.starts_with(prefix),
            Pattern::Suffix(suffix) => text.ends_with(suffix),
            Pattern::Infix(finder) => finder.find(text).is_some(),
            Pattern::Wildcard(glob) => pattern::matches_characters(glob, text),
            Pattern::Fuzzy(word, edits) => is_within_edits(word, text, *edits),
        }
    }
}

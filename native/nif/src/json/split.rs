//! Splits JSON text into the arguments of commands without building a tree of it.
//!
//! serde_json validates the text first, so everything here may assume well-formed JSON. Working on
//! the text keeps memory proportional to the body, and keeps the digits of every number.

use std::borrow::Cow;

/// The elements of an array, each as its JSON text.
#[derive(Clone)]
pub(super) struct Elements<'t> {
    /// Starts at the bracket or comma before the next element, or at the closing bracket.
    rest: &'t [u8],
}

impl<'t> Elements<'t> {
    /// `text` starts with an array, or with the remainder of one as [`Elements::rest`] returned it.
    pub(super) fn new(text: &'t [u8]) -> Elements<'t> {
        Elements { rest: text.trim_ascii_start() }
    }

    /// The text that has not been consumed.
    pub(super) fn rest(&self) -> &'t [u8] {
        self.rest
    }
}

impl<'t> Iterator for Elements<'t> {
    type Item = &'t [u8];

    fn next(&mut self) -> Option<&'t [u8]> {
        let [b'[' | b',', text @ ..] = self.rest else { return None };
        let text = text.trim_ascii_start();
        let (element, rest) = text.split_at(value_len(text));
        self.rest = rest.trim_ascii_start();
        (!element.is_empty()).then_some(element)
    }
}

/// The length of the value that `text` starts with; 0 at a closing bracket.
fn value_len(text: &[u8]) -> usize {
    let (mut at, mut depth) = (0, 0_usize);
    while at < text.len() {
        match text[at] {
            b'"' => at += string_len(&text[at..]) - 1,
            b'[' | b'{' => depth += 1,
            b']' | b'}' | b',' | b' ' | b'\t' | b'\r' | b'\n' if depth == 0 => break,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
    at
}

/// The length of the string that `text` starts with, including both quotes.
fn string_len(text: &[u8]) -> usize {
    let mut at = 1;
    while let Some(found) = text.get(at..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)) {
        at += found + 1;
        if text[at - 1] == b'"' {
            return at;
        }
        at += 1;
    }
    text.len()
}

/// Whether the argument is a part of the element's text, so that [`argument`] does not allocate.
pub(super) fn is_verbatim(element: &[u8]) -> bool {
    match element.first() {
        Some(b'"') => memchr::memchr(b'\\', element).is_none(),
        Some(b'[' | b'{') => false,
        _ => true,
    }
}

/// The argument that an element stands for: the content of a string, or the compact JSON of
/// anything else. `None` for a string with an unpaired surrogate, which has no UTF-8 encoding.
pub(super) fn argument(element: &[u8]) -> Option<Cow<'_, [u8]>> {
    match (element, is_verbatim(element)) {
        ([b'"', content @ .., b'"'], true) => Some(content.into()),
        ([b'"', ..], _) => {
            serde_json::from_slice::<String>(element).ok().map(|text| text.into_bytes().into())
        }
        (_, true) => Some(element.into()),
        (_, false) => Some(tokens(element).flatten().copied().collect::<Vec<u8>>().into()),
    }
}

/// The strings, numbers, literals and punctuation of a text, without the whitespace between them.
pub(super) fn tokens(mut text: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        text = text.trim_ascii_start();
        let len = match text.first()? {
            b'"' => string_len(text),
            b'[' | b']' | b'{' | b'}' | b',' | b':' => 1,
            _ => value_len(text).max(1),
        };
        let (token, rest) = text.split_at(len);
        text = rest;
        Some(token)
    })
}

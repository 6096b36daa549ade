//! Reading the text of a query or an expression, byte by byte.

use crate::error::{Error, Result, excerpt, invalid};
use crate::words::{is_word_byte, take_word};

#[derive(Clone, Copy)]
pub(crate) struct Scanner<'a> {
    /// The text that has not been read.
    pub rest: &'a [u8],
    text: &'a [u8],
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a [u8]) -> Scanner<'a> {
        Scanner { rest: text, text }
    }

    pub fn offset(&self) -> usize {
        self.text.len() - self.rest.len()
    }

    /// A syntax error at the next token, or else at the last one. As in Redis, it quotes the last
    /// word up to there.
    pub fn error(&self) -> Error {
        let next = self.text.len() - self.rest.trim_ascii_start().len();
        let word_start = |end: usize| {
            end - self.text[..end].iter().rev().take_while(|byte| is_word_byte(**byte)).count()
        };
        let offset = match self.text.trim_ascii_end().len() {
            end if next >= end => word_start(end).min(end.saturating_sub(1)),
            _ => next,
        };
        let start = offset + usize::from(matches!(self.text.get(offset), Some(b'@' | b'$')));
        let end = start + self.text[start..].iter().take_while(|it| is_word_byte(**it)).count();
        let end = self.text[..end].iter().rposition(|it| is_word_byte(*it)).map_or(0, |at| at + 1);
        invalid!(
            "Syntax error at offset {offset} near {}",
            excerpt(&self.text[word_start(end)..end])
        )
    }

    pub fn peek(&self) -> Option<u8> {
        self.rest.first().copied()
    }

    pub fn advance(&mut self, count: usize) -> &'a [u8] {
        self.rest.split_off(..count).unwrap_or_default()
    }

    pub fn take_while(&mut self, accepts: impl Fn(u8) -> bool) -> &'a [u8] {
        self.advance(self.rest.iter().take_while(|byte| accepts(**byte)).count())
    }

    pub fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_ascii_start();
    }

    /// Whether a word ends directly before the current position.
    pub fn follows_word(&self) -> bool {
        self.text[..self.offset()].last().is_some_and(|byte| is_word_byte(*byte))
    }

    /// Consumes `symbol` if it comes directly next.
    pub fn accept_adjacent(&mut self, symbol: &str) -> bool {
        self.rest.strip_prefix(symbol.as_bytes()).map(|rest| self.rest = rest).is_some()
    }

    /// Skips spaces, and consumes `symbol` if it comes next.
    pub fn accept(&mut self, symbol: &str) -> bool {
        self.skip_spaces();
        self.accept_adjacent(symbol)
    }

    pub fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.accept(symbol) { Ok(()) } else { Err(self.error()) }
    }

    /// Skips spaces, and consumes the next word if it is `keyword` in any case.
    pub fn accept_keyword(&mut self, keyword: &str) -> bool {
        self.skip_spaces();
        let mut ahead = *self;
        let found = ahead.take_while(is_word_byte).eq_ignore_ascii_case(keyword.as_bytes());
        if found {
            *self = ahead;
        }
        found
    }

    /// The word that comes directly next, without its escapes.
    pub fn word(&mut self) -> Result<Vec<u8>> {
        let word = take_word(&mut self.rest);
        if word.is_empty() { Err(self.error()) } else { Ok(word) }
    }

    /// The length of the decimal number that comes directly next, or 0.
    pub fn number_len(&self) -> usize {
        let digits_after = |from: usize, prefixes: &[&[u8]]| {
            prefixes.iter().find_map(|prefix| {
                let rest = self.rest[from..].strip_prefix(*prefix)?;
                let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
                (digits > 0).then_some(from + prefix.len() + digits)
            })
        };
        let Some(whole) = digits_after(0, &[b"", b"-"]) else { return 0 };
        let fraction = digits_after(whole, &[b"."]).unwrap_or(whole);
        digits_after(fraction, &[b"e", b"e-", b"e+", b"E", b"E-", b"E+"]).unwrap_or(fraction)
    }

    /// The text up to the first unescaped byte of `ends`, with its escapes.
    pub fn until(&mut self, ends: &[u8]) -> Result<&'a [u8]> {
        let mut len = 0;
        loop {
            match self.rest.get(len) {
                None => return Err(self.error()),
                Some(b'\\') => len += 2,
                Some(byte) if ends.contains(byte) => return Ok(self.advance(len)),
                Some(_) => len += 1,
            }
        }
    }

    /// The text between the quote that comes directly next and its counterpart, with its escapes.
    pub fn quoted(&mut self) -> Result<&'a [u8]> {
        let quote = self.advance(1);
        let text = self.until(quote)?;
        self.advance(1);
        Ok(text)
    }
}

/// Removes the backslashes before punctuation and spaces. Others are part of the text.
pub(crate) fn unescape(mut text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    loop {
        let (byte, rest) = match text {
            [b'\\', byte, rest @ ..] if byte.is_ascii() && !byte.is_ascii_alphanumeric() => {
                (byte, rest)
            }
            [byte, rest @ ..] => (byte, rest),
            [] => return plain,
        };
        plain.push(*byte);
        text = rest;
    }
}

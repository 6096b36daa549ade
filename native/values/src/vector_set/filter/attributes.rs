//! Reads one top-level field of an element's attributes, without building a tree.
//!
//! Attributes are stored unchecked. As in Redis, the text is read only up to the end of the field's
//! value, and the values before it are skipped loosely, so invalid JSON can match.

use std::borrow::Cow;

use super::value::{MAX_NUMBER_BYTES, Value, is_space, skip_spaces, split_quoted, split_while};
use crate::numbers::parse_strtod;

/// The value of the first field whose name has these bytes. Escapes in names are not decoded.
/// `None` if it is missing or malformed, if it is or holds an object, or if `name` is empty.
pub(super) fn field<'a>(attributes: &'a [u8], name: &[u8]) -> Option<Value<'a>> {
    if name.is_empty() {
        return None;
    }
    let mut rest = after(attributes, b'{')?;
    loop {
        let (found, after_name) = split_quoted(after(rest, b'"')?, b'"')?;
        let text = skip_spaces(after(after_name, b':')?);
        if found == name {
            return value(text).map(|(value, _)| value);
        }
        rest = after(skip_value(text)?, b',')?;
    }
}

/// A well-formed array without objects.
#[derive(Clone, Copy)]
pub(super) struct Array<'a> {
    /// From after the opening bracket to the closing one.
    text: &'a [u8],
}

impl<'a> Array<'a> {
    /// Checks the array at the start of `text`, and returns it with what follows. Counting the
    /// depth suffices, because only arrays can nest.
    fn read(text: &'a [u8]) -> Option<(Array<'a>, &'a [u8])> {
        let mut rest = text;
        let mut depth = 0usize;
        loop {
            let mut just_opened = false;
            while let Some(inside) = after(rest, b'[') {
                rest = inside;
                depth += 1;
                just_opened = true;
            }
            if !just_opened || after(rest, b']').is_none() {
                rest = scalar(skip_spaces(rest))?.1;
            }
            while let Some(outside) = after(rest, b']') {
                rest = outside;
                depth -= 1;
                if depth == 0 {
                    return Some((Array { text: &text[1..text.len() - rest.len()] }, rest));
                }
            }
            rest = after(rest, b',')?;
        }
    }

    pub(super) fn items(self) -> impl Iterator<Item = Value<'a>> {
        let mut rest = Some(self.text);
        std::iter::from_fn(move || {
            let (item, after_item) = value(skip_spaces(rest?))?;
            rest = after(after_item, b',');
            Some(item)
        })
    }
}

/// What follows `expected`, if that is the next byte apart from white space.
fn after(text: &[u8], expected: u8) -> Option<&[u8]> {
    skip_spaces(text).strip_prefix(&[expected])
}

fn value(text: &[u8]) -> Option<(Value<'_>, &[u8])> {
    if text.starts_with(b"[") {
        return Array::read(text).map(|(array, rest)| (Value::Array(array), rest));
    }
    scalar(text)
}

fn scalar(text: &[u8]) -> Option<(Value<'_>, &[u8])> {
    match text.first()? {
        b'"' => split_quoted(&text[1..], b'"').map(|(raw, rest)| (Value::Text(decode(raw)), rest)),
        b't' => Some((true.into(), after_word(text, b"true")?)),
        b'f' => Some((false.into(), after_word(text, b"false")?)),
        b'n' => Some((Value::Null, after_word(text, b"null")?)),
        b'0'..=b'9' | b'-' | b'+' => {
            let (digits, _) = split_while(&text[..text.len().min(MAX_NUMBER_BYTES)], in_number);
            Some((Value::Number(parse_strtod(digits)?), &text[digits.len()..]))
        }
        _ => None,
    }
}

fn after_word<'a>(text: &'a [u8], word: &[u8]) -> Option<&'a [u8]> {
    let rest = text.strip_prefix(word)?;
    rest.first().is_none_or(|&next| is_space(next) || b",]}".contains(&next)).then_some(rest)
}

fn in_number(byte: u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')
}

/// As in Redis, an escape other than `\n`, `\r` and `\t` stands for the byte after the backslash.
/// Unlike there, `\uXXXX` is decoded, because Python writes every letter beyond ASCII so.
fn decode(raw: &[u8]) -> Cow<'_, [u8]> {
    if !raw.contains(&b'\\') {
        return Cow::Borrowed(raw);
    }
    let mut decoded = Vec::with_capacity(raw.len());
    let mut rest = raw;
    while !rest.is_empty() {
        if let Some((letter, after)) = unicode_escape(rest) {
            decoded.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
            rest = after;
            continue;
        }
        let (byte, len) = match rest {
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', other, ..] => (*other, 2),
            _ => (rest[0], 1),
        };
        decoded.push(byte);
        rest = &rest[len..];
    }
    Cow::Owned(decoded)
}

/// The character of a `\uXXXX` at the front, or of a surrogate pair of them, and what follows.
fn unicode_escape(text: &[u8]) -> Option<(char, &[u8])> {
    const UNIT_BYTES: usize = 6;
    let unit = |text: &[u8]| {
        let digits = text.strip_prefix(b"\\u")?.get(..4)?;
        digits
            .iter()
            .try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    };
    let letter = char::decode_utf16(text.chunks(UNIT_BYTES).map_while(unit)).next()?.ok()?;
    Some((letter, &text[letter.len_utf16() * UNIT_BYTES..]))
}

fn skip_value(text: &[u8]) -> Option<&[u8]> {
    match text.first()? {
        b'"' => split_quoted(&text[1..], b'"').map(|(_, rest)| rest),
        b'[' => skip_nested(text, b'[', b']'),
        b'{' => skip_nested(text, b'{', b'}'),
        b't' => text.strip_prefix(b"true"),
        b'f' => text.strip_prefix(b"false"),
        b'n' => text.strip_prefix(b"null"),
        _ => {
            let (digits, rest) = split_while(text, in_number);
            (!digits.is_empty()).then_some(rest)
        }
    }
}

/// Skips to the partner of the `open` that starts `text`. Brackets of the other kind are ignored.
fn skip_nested(mut text: &[u8], open: u8, close: u8) -> Option<&[u8]> {
    let mut depth = 0usize;
    loop {
        let at = memchr::memchr3(open, close, b'"', text)?;
        let found = text[at];
        text = &text[at + 1..];
        if found == b'"' {
            text = split_quoted(text, b'"')?.1;
        } else if found == open {
            depth += 1;
        } else if depth == 1 {
            return Some(text);
        } else {
            depth -= 1;
        }
    }
}

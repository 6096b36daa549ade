//! The values of a filter, and how they convert and compare.

use std::borrow::Cow;

use super::attributes::Array;
use super::before_nul;
use crate::numbers::parse_strtod;

/// Redis reads no more of a number than this, in a filter and in attributes.
pub(super) const MAX_NUMBER_BYTES: usize = 255;

/// A constant in a filter.
#[derive(Clone, Debug)]
pub(super) enum Literal {
    Null,
    Number(f64),
    Text(Box<[u8]>),
    /// Holds only numbers and texts.
    List(Box<[Literal]>),
}

impl Literal {
    pub(super) fn value(&self) -> Value<'_> {
        match self {
            Literal::Null => Value::Null,
            Literal::Number(number) => Value::Number(*number),
            Literal::Text(text) => Value::Text(Cow::Borrowed(text)),
            Literal::List(items) => Value::List(items),
        }
    }
}

/// An operand or a result. Booleans are the numbers 1 and 0.
pub(super) enum Value<'a> {
    Null,
    Number(f64),
    Text(Cow<'a, [u8]>),
    /// From the filter.
    List(&'a [Literal]),
    /// From the attributes.
    Array(Array<'a>),
}

impl From<bool> for Value<'_> {
    fn from(truth: bool) -> Self {
        Value::Number(u8::from(truth).into())
    }
}

impl Value<'_> {
    /// NaN, `"0"` and an empty list are true.
    pub(super) fn is_true(&self) -> bool {
        match self {
            Value::Null => false,
            Value::Number(number) => *number != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::List(_) | Value::Array(_) => true,
        }
    }

    /// 0 for all that is not a number or the spelling of one.
    #[inline]
    pub(super) fn number(&self) -> f64 {
        match self {
            Value::Number(number) => *number,
            Value::Text(text) => spelled_number(text),
            Value::Null | Value::List(_) | Value::Array(_) => 0.0,
        }
    }

    /// Mixed types compare as numbers, so `"a" == 0` holds, and all lists are equal.
    pub(super) fn equals(&self, other: &Value<'_>) -> bool {
        match (self, other) {
            (Value::Text(left), Value::Text(right)) => left == right,
            (Value::Null, Value::Null) => true,
            (Value::Null, _) | (_, Value::Null) => false,
            _ => self.number() == other.number(),
        }
    }

    pub(super) fn contains(&self, wanted: &Value<'_>) -> bool {
        match (self, wanted) {
            (Value::List(items), _) => items.iter().any(|item| item.value().equals(wanted)),
            (Value::Array(array), _) => array.items().any(|item| item.equals(wanted)),
            (Value::Text(text), Value::Text(part)) => memchr::memmem::find(text, part).is_some(),
            _ => false,
        }
    }
}

/// Reads the whole text as C's `strtod` does, or gives 0.
fn spelled_number(text: &[u8]) -> f64 {
    if text.len() > MAX_NUMBER_BYTES {
        return 0.0;
    }
    parse_strtod(text).unwrap_or_else(|| if spells_nan(before_nul(text)) { f64::NAN } else { 0.0 })
}

fn spells_nan(text: &[u8]) -> bool {
    let unsigned = match skip_spaces(text) {
        [b'+' | b'-', rest @ ..] | rest => rest,
    };
    let Some((name, rest)) = unsigned.split_at_checked(3) else { return false };
    let in_payload = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    name.eq_ignore_ascii_case(b"nan")
        && match rest {
            [b'(', payload @ .., b')'] => payload.iter().all(in_payload),
            _ => rest.is_empty(),
        }
}

/// C's `isspace`, which includes the vertical tab.
pub(super) fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

pub(super) fn skip_spaces(text: &[u8]) -> &[u8] {
    split_while(text, is_space).1
}

/// The longest prefix of accepted bytes, and the rest.
pub(super) fn split_while(text: &[u8], accept: impl Fn(u8) -> bool) -> (&[u8], &[u8]) {
    text.split_at(text.iter().position(|&byte| !accept(byte)).unwrap_or(text.len()))
}

/// Splits the text after an opening `quote` into the string, with its backslashes, and what follows
/// the closing quote. `None` if there is none.
pub(super) fn split_quoted(text: &[u8], quote: u8) -> Option<(&[u8], &[u8])> {
    let mut at = 0;
    loop {
        match *text.get(at)? {
            b'\\' => at += 2,
            byte if byte == quote => return Some((&text[..at], &text[at + 1..])),
            _ => at += 1,
        }
    }
}

//! Decodes JSON into Lua values.

use super::{MAX_DEPTH, Settings, expect_one, settings};
use crate::errors::{self, Thrown};
use crate::number;
use crate::output_limits::Growth;
use crate::stack::{Outcome, Stack};

/// `cjson.decode`.
pub(super) fn decode(stack: Stack<'_>) -> Outcome {
    expect_one(stack)?;
    let text = stack.text(1)?;
    if text.len() >= 2 && (text[0] == 0 || text[1] == 0) {
        return Err(stack.fail("JSON parser does not support UTF-16 or UTF-32"));
    }
    let (settings, growth) = (*settings(stack), Growth::new(stack));
    let mut decoder = Decoder { stack, text, at: 0, settings, growth };
    let first = decoder.next();
    decoder.value(&first, 0)?;
    match decoder.next() {
        Token { kind: Kind::End, .. } => Ok(1),
        other => Err(decoder.expected("the end", &other)),
    }
}

/// Parses JSON text and pushes the resulting Lua value.
struct Decoder<'s> {
    stack: Stack<'s>,
    text: &'s [u8],
    at: usize,
    settings: Settings,
    growth: Growth<'s>,
}

struct Token {
    kind: Kind,
    /// Byte offset of the token's start.
    at: usize,
}

enum Kind {
    /// One of `{}[]:,`.
    Punctuation(u8),
    /// A string, whose value is on top of the stack.
    Text,
    Number(f64),
    Boolean(bool),
    Null,
    End,
    /// A lexical error, with its message.
    Error(&'static str),
}

impl Kind {
    /// The name of the token in errors.
    fn name(&self) -> &'static str {
        match self {
            Kind::Punctuation(b'{') => "T_OBJ_BEGIN",
            Kind::Punctuation(b'}') => "T_OBJ_END",
            Kind::Punctuation(b'[') => "T_ARR_BEGIN",
            Kind::Punctuation(b']') => "T_ARR_END",
            Kind::Punctuation(b':') => "T_COLON",
            Kind::Punctuation(_) => "T_COMMA",
            Kind::Text => "T_STRING",
            Kind::Number(_) => "T_NUMBER",
            Kind::Boolean(_) => "T_BOOLEAN",
            Kind::Null => "T_NULL",
            Kind::End => "T_END",
            Kind::Error(why) => why,
        }
    }
}

impl Decoder<'_> {
    #[cold]
    fn expected(&self, what: &str, found: &Token) -> Thrown {
        let (name, place) = (found.kind.name(), found.at + 1);
        self.stack.fail(format!("Expected {what} but found {name} at character {place}"))
    }

    fn value(&mut self, token: &Token, depth: i64) -> Result<(), Thrown> {
        self.growth.check(0)?;
        match token.kind {
            Kind::Text => {}
            Kind::Number(number) => self.stack.push_number(number),
            Kind::Boolean(value) => self.stack.push_boolean(value),
            Kind::Null => self.stack.push_null(),
            Kind::Punctuation(b'{') => self.object(depth + 1)?,
            Kind::Punctuation(b'[') => self.array(depth + 1)?,
            _ => return Err(self.expected("value", token)),
        }
        Ok(())
    }

    fn check_depth(&self, depth: i64) -> Result<(), Thrown> {
        if depth <= self.settings.decode_depth.min(MAX_DEPTH) {
            self.stack.reserve(4)?;
            let why = self.stack.runtime.watch.check_depth(depth as usize);
            return why.map_or(Ok(()), |why| Err(errors::stop(self.stack, why)));
        }
        let text =
            format!("Found too many nested data structures ({depth}) at character {}", self.at);
        Err(self.stack.fail(text))
    }

    fn object(&mut self, depth: i64) -> Result<(), Thrown> {
        self.check_depth(depth)?;
        self.stack.push_table(0, 0);
        let mut token = self.next();
        if matches!(token.kind, Kind::Punctuation(b'}')) {
            return Ok(());
        }
        loop {
            if !matches!(token.kind, Kind::Text) {
                return Err(self.expected("object key string", &token));
            }
            token = self.next();
            if !matches!(token.kind, Kind::Punctuation(b':')) {
                return Err(self.expected("colon", &token));
            }
            token = self.next();
            self.value(&token, depth)?;
            self.stack.set(-3);
            token = self.next();
            match token.kind {
                Kind::Punctuation(b'}') => return Ok(()),
                Kind::Punctuation(b',') => token = self.next(),
                _ => return Err(self.expected("comma or object end", &token)),
            }
        }
    }

    fn array(&mut self, depth: i64) -> Result<(), Thrown> {
        self.check_depth(depth)?;
        self.stack.push_table(0, 0);
        let mut token = self.next();
        if matches!(token.kind, Kind::Punctuation(b']')) {
            return Ok(());
        }
        for position in 1.. {
            self.value(&token, depth)?;
            self.stack.set_element(-2, position);
            token = self.next();
            match token.kind {
                Kind::Punctuation(b']') => break,
                Kind::Punctuation(b',') => token = self.next(),
                _ => return Err(self.expected("comma or array end", &token)),
            }
        }
        Ok(())
    }

    fn next(&mut self) -> Token {
        let space = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\n' | b'\r');
        self.at += self.text[self.at..].iter().take_while(|byte| space(byte)).count();
        let at = self.at;
        let kind = self.kind();
        // An error is reported at the offset where the lexer stopped.
        let at = if matches!(kind, Kind::Error(_)) { self.at } else { at };
        Token { kind, at }
    }

    fn kind(&mut self) -> Kind {
        let rest = &self.text[self.at..];
        match rest.first() {
            None | Some(0) => return Kind::End,
            Some(&sign @ (b'{' | b'}' | b'[' | b']' | b':' | b',')) => {
                self.at += 1;
                return Kind::Punctuation(sign);
            }
            Some(b'"') => return self.string(),
            Some(b'-' | b'0'..=b'9') => return self.number(),
            Some(_) => {}
        }
        let words: [(&[u8], Kind); 3] = [
            (b"true", Kind::Boolean(true)),
            (b"false", Kind::Boolean(false)),
            (b"null", Kind::Null),
        ];
        for (word, kind) in words {
            if rest.starts_with(word) {
                self.at += word.len();
                return kind;
            }
        }
        let may_be_number = matches!(rest.first(), Some(b'i' | b'I' | b'n' | b'N' | b'+'));
        if self.settings.decode_invalid && may_be_number && is_non_json_number(rest) {
            return self.number();
        }
        Kind::Error("invalid token")
    }

    fn number(&mut self) -> Kind {
        let rest = &self.text[self.at..];
        if !self.settings.decode_invalid && is_non_json_number(rest) {
            return Kind::Error("invalid number");
        }
        match number::read(rest) {
            (_, 0) => Kind::Error("invalid number"),
            (number, length) => {
                self.at += length;
                Kind::Number(number)
            }
        }
    }

    /// Reads a string and pushes it.
    fn string(&mut self) -> Kind {
        self.at += 1;
        let mut text = Vec::new();
        loop {
            let rest = &self.text[self.at..];
            let plain = rest.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | 0)).count();
            self.at += plain;
            match rest.get(plain) {
                Some(b'"') => {
                    self.at += 1;
                    if text.is_empty() {
                        self.stack.push_text(&rest[..plain]);
                    } else {
                        text.extend_from_slice(&rest[..plain]);
                        self.stack.push_text(text);
                    }
                    return Kind::Text;
                }
                Some(b'\\') => {}
                _ => return Kind::Error("unexpected end of string"),
            }
            text.extend_from_slice(&rest[..plain]);
            let byte = match rest.get(plain + 1) {
                Some(b'u') => match unicode(&rest[plain..]) {
                    Some((letter, length)) => {
                        text.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
                        self.at += length;
                        continue;
                    }
                    None => return Kind::Error("invalid unicode escape code"),
                },
                Some(&same @ (b'"' | b'\\' | b'/')) => same,
                Some(b'b') => 8,
                Some(b't') => b'\t',
                Some(b'n') => b'\n',
                Some(b'f') => 12,
                Some(b'r') => b'\r',
                _ => return Kind::Error("invalid escape code"),
            };
            text.push(byte);
            self.at += 2;
        }
    }
}

/// Decodes a `\uXXXX` escape or a surrogate pair. Returns the character and the bytes consumed.
fn unicode(text: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        let digit = |value, &digit: &u8| Some(value << 4 | char::from(digit).to_digit(16)?);
        digits.iter().try_fold(0u32, digit)
    };
    let high = unit(0)?;
    if !(0xd800..0xe000).contains(&high) {
        return Some((char::from_u32(high)?, 6));
    }
    let low = unit(6)?;
    if high >= 0xdc00 || !(0xdc00..0xe000).contains(&low) {
        return None;
    }
    let letter = 0x1_0000 + ((high & 0x3ff) << 10 | low & 0x3ff);
    Some((char::from_u32(letter)?, 12))
}

/// Whether a number uses syntax that C accepts but JSON does not: a plus sign, a leading zero,
/// hexadecimal, `inf` or `nan`.
fn is_non_json_number(text: &[u8]) -> bool {
    if text.first() == Some(&b'+') {
        return true;
    }
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    match digits {
        [b'0', second, ..] => matches!(second, b'x' | b'X' | b'0'..=b'9'),
        _ => {
            let head = digits.get(..3).unwrap_or_default();
            head.eq_ignore_ascii_case(b"inf") || head.eq_ignore_ascii_case(b"nan")
        }
    }
}

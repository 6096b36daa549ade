//! Encodes Lua values as JSON.

use std::ffi::c_int;

use super::{MAX_DEPTH, NonFinite, Settings, expect_one, settings};
use crate::errors::{self, Thrown};
use crate::number;
use crate::output_limits::Growth;
use crate::stack::{Kind, Outcome, Stack, truncated_to_int};

/// `cjson.encode`.
pub(super) fn encode(stack: Stack<'_>) -> Outcome {
    expect_one(stack)?;
    let (settings, text) = (*settings(stack), stack.runtime.take_buffer());
    let mut encoder = Encoder { stack, settings, growth: Growth::new(stack), text };
    encoder.value(0)?;
    stack.push_text(&encoder.text);
    stack.runtime.put_buffer(encoder.text);
    Ok(1)
}

struct Encoder<'s> {
    stack: Stack<'s>,
    settings: Settings,
    growth: Growth<'s>,
    text: Vec<u8>,
}

impl Encoder<'_> {
    #[cold]
    fn fail(&self, kind: Kind, why: &str) -> Thrown {
        self.stack.fail(format!("Cannot serialise {}: {why}", kind.name()))
    }

    /// Writes the value on top of the stack without popping it.
    fn value(&mut self, depth: i64) -> Result<(), Thrown> {
        self.growth.check(self.text.len())?;
        match self.stack.kind(-1) {
            Kind::Text => self.string()?,
            Kind::Number => self.number()?,
            Kind::Boolean if self.stack.is_true(-1) => self.text.extend_from_slice(b"true"),
            Kind::Boolean => self.text.extend_from_slice(b"false"),
            Kind::Table => self.table(depth + 1)?,
            Kind::Nil => self.text.extend_from_slice(b"null"),
            Kind::Pointer if self.stack.is_null(-1) => self.text.extend_from_slice(b"null"),
            other => return Err(self.fail(other, "type not supported")),
        }
        Ok(())
    }

    fn string(&mut self) -> Result<(), Thrown> {
        let (text, out) = (self.stack.to_text(-1).unwrap_or_default(), &mut self.text);
        out.push(b'"');
        self.growth.in_parts(text, |part| {
            escape(out, part);
            out.len()
        })?;
        out.push(b'"');
        Ok(())
    }

    fn number(&mut self) -> Result<(), Thrown> {
        let number = self.stack.to_number(-1).unwrap_or_default();
        if !number.is_finite() {
            match self.settings.encode_invalid {
                NonFinite::Refused => return Err(self.fail(Kind::Number, "must not be NaN or Inf")),
                NonFinite::Null => {
                    self.text.extend_from_slice(b"null");
                    return Ok(());
                }
                NonFinite::Written if number.is_nan() => {
                    self.text.extend_from_slice(b"nan");
                    return Ok(());
                }
                NonFinite::Written => {}
            }
        }
        number::write_general(&mut self.text, number, self.settings.precision as usize);
        Ok(())
    }

    fn table(&mut self, depth: i64) -> Result<(), Thrown> {
        if depth > self.settings.encode_depth.min(MAX_DEPTH) {
            let text = format!("Cannot serialise, excessive nesting ({depth})");
            return Err(self.stack.fail(text));
        }
        if let Some(why) = self.stack.runtime.watch.check_depth(depth as usize) {
            return Err(errors::stop(self.stack, why));
        }
        self.stack.reserve(4)?;
        match self.array_length()? {
            length @ 1.. => self.array(length, depth),
            _ => self.object(depth),
        }
    }

    /// The table's length if it is an array, that is, if all keys are integers from 1. Otherwise
    /// the result is not positive. As in Redis, a key that overflows a C `int` sets the length to
    /// `INT_MIN`, so that the table is encoded as an object.
    fn array_length(&self) -> Result<c_int, Thrown> {
        let (mut longest, mut elements) = (0, 0i64);
        self.stack.push_nil();
        while self.stack.next(-2) {
            let key = match self.stack.kind(-2) {
                Kind::Number => self.stack.to_number(-2).unwrap_or_default(),
                _ => 0.0,
            };
            if key < 1.0 || key.fract() != 0.0 {
                self.stack.pop(2);
                return Ok(-1);
            }
            if key > f64::from(longest) {
                longest = truncated_to_int(key);
            }
            elements += 1;
            self.stack.pop(1);
        }
        let Settings { sparse_ratio, sparse_safe, .. } = self.settings;
        let is_sparse = sparse_ratio > 0
            && i64::from(longest) > elements.saturating_mul(sparse_ratio)
            && i64::from(longest) > sparse_safe;
        if is_sparse && !self.settings.sparse_convert {
            return Err(self.fail(Kind::Table, "excessively sparse array"));
        }
        Ok(if is_sparse { -1 } else { longest })
    }

    fn array(&mut self, length: c_int, depth: i64) -> Result<(), Thrown> {
        self.text.push(b'[');
        for position in 1..=length {
            if position > 1 {
                self.text.push(b',');
            }
            self.stack.get_element(-1, position);
            self.value(depth)?;
            self.stack.pop(1);
        }
        self.text.push(b']');
        Ok(())
    }

    fn object(&mut self, depth: i64) -> Result<(), Thrown> {
        self.text.push(b'{');
        let start = self.text.len();
        self.stack.push_nil();
        while self.stack.next(-2) {
            if self.text.len() > start {
                self.text.push(b',');
            }
            // Work on a copy, because `next` needs the key unchanged.
            self.stack.push_copy(-2);
            match self.stack.kind(-1) {
                Kind::Text => self.string()?,
                Kind::Number => {
                    self.text.push(b'"');
                    self.number()?;
                    self.text.push(b'"');
                }
                _ => {
                    return Err(
                        self.fail(self.stack.kind(-3), "table key must be a number or string")
                    );
                }
            }
            self.stack.pop(1);
            self.text.push(b':');
            self.value(depth)?;
            self.stack.pop(1);
        }
        self.text.push(b'}');
        Ok(())
    }
}

/// Whether each byte must be escaped in a JSON string.
const ESCAPED: [bool; 256] = {
    let (mut escaped, mut byte) = ([false; 256], 0);
    while byte < 128 {
        escaped[byte] = byte < 32 || matches!(byte as u8, b'"' | b'\\' | b'/' | 127);
        byte += 1;
    }
    escaped
};

/// Appends `text`, escaped for use in a JSON string.
fn escape(out: &mut Vec<u8>, mut text: &[u8]) {
    while let Some(plain) = text.iter().position(|&byte| ESCAPED[usize::from(byte)]) {
        out.extend_from_slice(&text[..plain]);
        let byte = text[plain];
        match byte {
            b'"' | b'\\' | b'/' => out.extend_from_slice(&[b'\\', byte]),
            8 => out.extend_from_slice(b"\\b"),
            b'\t' => out.extend_from_slice(b"\\t"),
            b'\n' => out.extend_from_slice(b"\\n"),
            12 => out.extend_from_slice(b"\\f"),
            b'\r' => out.extend_from_slice(b"\\r"),
            _ => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
        }
        text = &text[plain + 1..];
    }
    out.extend_from_slice(text);
}

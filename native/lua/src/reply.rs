//! Replies as Lua values, and Lua values as replies, by the rules of Redis's manual.

use std::ffi::c_int;

use ferric_resp::{Encoder, Protocol};

use crate::errors::{Thrown, push_error, reply as fail};
use crate::output_limits::Growth;
use crate::stack::{Kind, Stack, truncated};

/// Maximum nesting depth of a Lua value that is converted into a reply.
const MAX_DEPTH: usize = 200;
/// Maximum nesting depth of a reply that is converted into a Lua value.
const MAX_REPLY_DEPTH: usize = 128;

/// Pushes a command's reply as a Lua value. Returns whether it is an error.
pub(crate) fn push(stack: Stack<'_>, reply: &[u8], protocol: Protocol) -> Result<bool, Thrown> {
    let mut reader = Reader { stack, growth: Growth::of_reply(stack), protocol, reply, at: 0 };
    reader.value(0)?;
    Ok(reply.first() == Some(&b'-'))
}

/// Reads a reply that the executor has written.
struct Reader<'r> {
    stack: Stack<'r>,
    growth: Growth<'r>,
    protocol: Protocol,
    reply: &'r [u8],
    at: usize,
}

impl<'r> Reader<'r> {
    /// Reads up to the end of the current line.
    #[inline]
    fn line(&mut self) -> &'r [u8] {
        let rest = &self.reply[self.at..];
        // Most lines are a few digits.
        let len = rest.iter().position(|&byte| byte == b'\r').unwrap_or(rest.len());
        self.at = (self.at + len + 2).min(self.reply.len());
        &rest[..len]
    }

    fn text(&mut self, len: i64) -> &'r [u8] {
        let (start, end) = (self.at, self.at + len as usize);
        self.at = end + 2;
        &self.reply[start..end]
    }

    /// Wraps the value on top of the stack in a table, as its only field `name`.
    fn wrap(&self, name: &str) {
        self.stack.push_table(0, 1);
        self.stack.insert(-2);
        self.stack.set_field(-2, name);
    }

    fn value(&mut self, depth: usize) -> Result<(), Thrown> {
        self.growth.check(self.at)?;
        let (stack, line) = (self.stack, self.line());
        let Some((&kind, line)) = line.split_first() else {
            stack.push_nil();
            return Ok(());
        };
        match kind {
            b':' => stack.push_number(integer(line) as f64),
            b'$' if line != b"-1" => stack.push_text(self.text(integer(line))),
            b'+' => {
                stack.push_text(line);
                self.wrap("ok");
            }
            b'-' => push_error(stack, &error_text(line), true),
            b'#' => stack.push_boolean(line == b"t"),
            b',' => {
                let number = str::from_utf8(line).ok().and_then(|number| number.parse().ok());
                stack.push_number(number.unwrap_or(f64::NAN));
                self.wrap("double");
            }
            b'(' => {
                stack.push_text(line);
                self.wrap("big_number");
            }
            b'=' => {
                let text = self.text(integer(line));
                stack.push_table(0, 2);
                stack.push_text(text.get(4..).unwrap_or_default());
                stack.set_field(-2, "string");
                stack.push_text(text.get(..3).unwrap_or_default());
                stack.set_field(-2, "format");
                self.wrap("verbatim_string");
            }
            b'*' | b'>' | b'%' | b'~' | b'|' if line != b"-1" => {
                self.aggregate(kind, integer(line) as usize, depth + 1)?;
            }
            _ if self.protocol == Protocol::Resp2 => stack.push_boolean(false),
            _ => stack.push_nil(),
        }
        Ok(())
    }

    fn aggregate(&mut self, kind: u8, len: usize, depth: usize) -> Result<(), Thrown> {
        let stack = self.stack;
        if depth > MAX_REPLY_DEPTH {
            return Err(fail(stack, "the reply is nested too deeply for a script"));
        }
        stack.reserve(6)?;
        if matches!(kind, b'*' | b'>') {
            stack.push_table(len, 0);
            for position in 1..=len {
                self.value(depth)?;
                stack.set_element(-2, position as c_int);
            }
            return Ok(());
        }
        stack.push_table(0, len);
        for _ in 0..len {
            self.value(depth)?;
            if kind == b'~' {
                stack.push_boolean(true);
            } else {
                self.value(depth)?;
            }
            if stack.is_invalid_key(-2) { stack.pop(2) } else { stack.set(-3) }
        }
        match kind {
            b'%' => self.wrap("map"),
            b'~' => self.wrap("set"),
            // Attributes, which precede a reply, are hidden from scripts.
            _ => {
                stack.pop(1);
                self.value(depth)?;
            }
        }
        Ok(())
    }
}

/// The integer of a line that the executor has written.
#[inline]
fn integer(line: &[u8]) -> i64 {
    let (is_negative, digits) = match line {
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    let add = |number: i64, digit: &u8| {
        number.wrapping_mul(10).wrapping_add(i64::from(digit.wrapping_sub(b'0')))
    };
    let number = digits.iter().fold(0, add);
    if is_negative { number.wrapping_neg() } else { number }
}

/// An error's text as scripts see it: without a leading `-` or trailing line breaks, and with the
/// code `ERR` prepended if the text is a single word.
pub(crate) fn error_text(text: &[u8]) -> Vec<u8> {
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let end = text.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n')).map_or(0, |at| at + 1);
    let text = &text[..end];
    if text.contains(&b' ') { text.to_vec() } else { [b"ERR ", text].concat() }
}

/// The error reply on top of the stack, if it is one, and whether it has been counted as an error
/// already.
pub(crate) fn error_in(stack: Stack<'_>) -> Option<(Vec<u8>, bool)> {
    if stack.kind(-1) != Kind::Table || stack.plain_array_slots(-1).is_some() {
        return None;
    }
    let text = (stack.get_field(-1, "err") == Kind::Text).then(|| stack.to_text(-1)).flatten();
    let text = text.map(<[u8]>::to_vec);
    stack.pop(1);
    let text = text?;
    stack.get_field(-1, "ignore_error_stats_update");
    let is_counted = stack.is_true(-1);
    stack.pop(1);
    Some((text, is_counted))
}

/// Writes the script's return value, which is on top of the stack. `protocol` is the one that the
/// script has selected, and determines how booleans are converted.
///
/// # Errors
/// The reply would take too long, or too much memory.
pub(crate) fn write(out: &mut Encoder, stack: Stack<'_>, protocol: Protocol) -> Result<(), Thrown> {
    let start = out.len();
    Writer { out, start, protocol, growth: Growth::of_reply(stack), stack }.write(0)
}

struct Writer<'w> {
    out: &'w mut Encoder,
    /// Where the reply begins.
    start: usize,
    protocol: Protocol,
    growth: Growth<'w>,
    stack: Stack<'w>,
}

impl Writer<'_> {
    /// Writes the value on top of the stack without popping it.
    fn write(&mut self, depth: usize) -> Result<(), Thrown> {
        self.growth.check(self.out.len() - self.start)?;
        if depth > MAX_DEPTH {
            self.out.error("ERR reached lua stack limit");
            return Ok(());
        }
        let stack = self.stack;
        match stack.kind(-1) {
            Kind::Text => self.out.bulk(stack.to_text(-1).unwrap_or_default()),
            Kind::Boolean if self.protocol == Protocol::Resp3 => {
                self.out.boolean(stack.is_true(-1));
            }
            Kind::Boolean if stack.is_true(-1) => self.out.integer(1),
            Kind::Number => {
                self.out.integer(truncated(stack.to_number(-1).unwrap_or_default()));
            }
            Kind::Table => {
                stack.reserve(8)?;
                if stack.plain_array_slots(-1).is_some() {
                    self.array(depth + 1)?;
                } else if !self.write_special() {
                    self.aggregate(depth + 1)?;
                }
            }
            _ => self.out.null(),
        }
        Ok(())
    }

    fn aggregate(&mut self, depth: usize) -> Result<(), Thrown> {
        let stack = self.stack;
        for (name, is_map) in [("map", true), ("set", false)] {
            if stack.get_field(-1, name) != Kind::Table {
                stack.pop(1);
                continue;
            }
            let (mark, mut len) = (self.out.begin_deferred(), 0);
            stack.push_nil();
            while stack.next(-2) {
                len += 1;
                // Work on a copy, because `next` needs the key unchanged.
                stack.push_copy(-2);
                self.write(depth)?;
                stack.pop(1);
                if is_map {
                    self.write(depth)?;
                }
                stack.pop(1);
            }
            stack.pop(1);
            if is_map {
                self.out.end_deferred_map(mark, len);
            } else {
                self.out.end_deferred_set(mark, len);
            }
            return Ok(());
        }
        self.array(depth)
    }

    fn array(&mut self, depth: usize) -> Result<(), Thrown> {
        let (stack, mark, mut len) = (self.stack, self.out.begin_deferred(), 0);
        loop {
            stack.get_element(-1, len as c_int + 1);
            if stack.is_none_or_nil(-1) {
                stack.pop(1);
                break;
            }
            self.write(depth)?;
            stack.pop(1);
            len += 1;
        }
        self.out.end_deferred_array(mark, len);
        Ok(())
    }

    /// Writes a table that represents a single value, such as `{ok = ...}`. Returns false for other
    /// tables.
    fn write_special(&mut self) -> bool {
        let (stack, out) = (self.stack, &mut *self.out);
        let text = || stack.to_text(-1).unwrap_or_default();
        let mut is = |name, kind, write: &mut dyn FnMut(&mut Encoder)| {
            let is = stack.get_field(-1, name) == kind;
            if is {
                write(out);
            }
            stack.pop(1);
            is
        };
        is("err", Kind::Text, &mut |out| out.error_bytes(text()))
            || is("ok", Kind::Text, &mut |out| out.simple_bytes(text()))
            || is("double", Kind::Number, &mut |out| {
                out.double(stack.to_number(-1).unwrap_or_default());
            })
            || is("big_number", Kind::Text, &mut |out| {
                out.big_number(&String::from_utf8_lossy(text()).replace(['\r', '\n'], " "));
            })
            || self.write_verbatim()
    }

    fn write_verbatim(&mut self) -> bool {
        let (stack, before) = (self.stack, self.stack.len());
        let is_verbatim = stack.get_field(-1, "verbatim_string") == Kind::Table
            && stack.get_field(-1, "format") == Kind::Text
            && stack.get_field(-2, "string") == Kind::Text;
        if is_verbatim {
            let format = String::from_utf8_lossy(stack.to_text(-2).unwrap_or_default());
            self.out.verbatim(&format, stack.to_text(-1).unwrap_or_default());
        }
        stack.truncate(before);
        is_verbatim
    }
}

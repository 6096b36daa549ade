//! The `cmsgpack` library: MessagePack for scripts, compatible with the lua-cmsgpack in Redis.

use std::ffi::c_int;

use crate::errors::{self, Thrown};
use crate::output_limits::Growth;
use crate::overrides::MAX_RESULTS;
use crate::stack::{Kind, Outcome, Stack, native, truncated};

/// Tables nested deeper than this are written as nil.
const MAX_WRITTEN_DEPTH: usize = 16;
/// Maximum nesting depth when decoding.
const MAX_READ_DEPTH: usize = 1_000;
const TOO_MANY: &str = "stack overflow (too many return values at once; use unpack_one or \
                        unpack_limit instead.)";

/// Pushes the library.
pub(crate) fn push_library(stack: Stack<'_>) {
    stack.push_table(0, 8);
    for (name, function) in [
        ("pack", native(pack)),
        ("unpack", native(|stack| unpack(stack, 0, 0))),
        ("unpack_one", native(|stack| unpack(stack, 1, stack.integer_or(2, 0)?))),
        ("unpack_limit", native(|s| unpack(s, s.integer(2)?, s.integer_or(3, 0)?))),
    ] {
        stack.push_function(function, 0);
        stack.set_field(-2, name);
    }
    for (name, text) in [
        ("_NAME", "cmsgpack"),
        ("_VERSION", "lua-cmsgpack 0.4.0"),
        ("_DESCRIPTION", "MessagePack C implementation for Lua"),
    ] {
        stack.push_text(text);
        stack.set_field(-2, name);
    }
}

fn pack(stack: Stack<'_>) -> Outcome {
    let count = stack.len();
    if count == 0 {
        return Err(stack.bad(0, "MessagePack pack needs input."));
    }
    let out = stack.runtime.take_buffer();
    let mut writer = Writer { stack, out, growth: Growth::new(stack) };
    for position in 1..=count {
        stack.push_copy(position);
        writer.write(0)?;
        stack.pop(1);
    }
    stack.push_text(&writer.out);
    stack.runtime.put_buffer(writer.out);
    Ok(1)
}

/// Writes a length: in the type byte itself if it fits `short`, otherwise after the type byte in
/// `long` for 8, 16 or 32 bits.
fn write_length(out: &mut Vec<u8>, len: usize, short: (u8, usize), long: [Option<u8>; 3]) {
    let bytes = (len as u32).to_be_bytes();
    match (len, long) {
        _ if len < short.1 => out.push(short.0 | len as u8),
        (0..0x100, [Some(kind), ..]) => out.extend_from_slice(&[kind, bytes[3]]),
        (0..0x1_0000, [_, Some(kind), _]) => out.extend_from_slice(&[kind, bytes[2], bytes[3]]),
        (_, [.., kind]) => {
            out.push(kind.unwrap_or_default());
            out.extend_from_slice(&bytes);
        }
    }
}

/// Encodes Lua values as MessagePack.
struct Writer<'s> {
    stack: Stack<'s>,
    out: Vec<u8>,
    growth: Growth<'s>,
}

impl Writer<'_> {
    /// Writes the value on top of the stack without popping it.
    fn write(&mut self, depth: usize) -> Result<(), Thrown> {
        self.growth.check(self.out.len())?;
        let (stack, out) = (self.stack, &mut self.out);
        match stack.kind(-1) {
            Kind::Text => {
                let text = stack.to_text(-1).unwrap_or_default();
                write_length(out, text.len(), (0xa0, 32), [Some(0xd9), Some(0xda), Some(0xdb)]);
                out.extend_from_slice(text);
            }
            Kind::Boolean => out.push(if stack.is_true(-1) { 0xc3 } else { 0xc2 }),
            Kind::Number => write_number(out, stack.to_number(-1).unwrap_or_default()),
            Kind::Table if depth < MAX_WRITTEN_DEPTH => self.write_table(depth)?,
            _ => out.push(0xc0),
        }
        Ok(())
    }

    fn write_table(&mut self, depth: usize) -> Result<(), Thrown> {
        let stack = self.stack;
        stack.reserve(4)?;
        let (mut entries, mut longest, mut is_array) = (0usize, 0.0f64, true);
        stack.push_nil();
        while stack.next(-2) {
            let key = match stack.kind(-2) {
                Kind::Number => stack.to_number(-2).unwrap_or_default(),
                _ => 0.0,
            };
            is_array &= key > 0.0 && key <= f64::from(i32::MAX) && key.fract() == 0.0;
            longest = longest.max(key);
            entries += 1;
            stack.pop(1);
        }
        if is_array && longest == entries as f64 {
            write_length(&mut self.out, entries, (0x90, 16), [None, Some(0xdc), Some(0xdd)]);
            for at in 1..=entries as c_int {
                stack.get_element(-1, at);
                self.write(depth + 1)?;
                stack.pop(1);
            }
            return Ok(());
        }
        write_length(&mut self.out, entries, (0x80, 16), [None, Some(0xde), Some(0xdf)]);
        stack.push_nil();
        while stack.next(-2) {
            stack.push_copy(-2);
            self.write(depth + 1)?;
            stack.pop(1);
            self.write(depth + 1)?;
            stack.pop(1);
        }
        Ok(())
    }
}

fn write_integer(out: &mut Vec<u8>, number: i64) {
    let bytes = number.to_be_bytes();
    let (kind, len) = match number {
        -32..128 => return out.push(number as u8),
        128..0x100 => (0xcc, 1),
        0x100..0x1_0000 => (0xcd, 2),
        0x1_0000..0x1_0000_0000 => (0xce, 4),
        0x1_0000_0000.. => (0xcf, 8),
        -0x80..-32 => (0xd0, 1),
        -0x8000..-0x80 => (0xd1, 2),
        -0x8000_0000..-0x8000 => (0xd2, 4),
        _ => (0xd3, 8),
    };
    out.push(kind);
    out.extend_from_slice(&bytes[8 - len..]);
}

fn write_number(out: &mut Vec<u8>, number: f64) {
    let integer = truncated(number);
    let short = number as f32;
    if number.is_finite() && integer as f64 == number {
        write_integer(out, integer);
    } else if f64::from(short) == number {
        out.push(0xca);
        out.extend_from_slice(&short.to_be_bytes());
    } else {
        out.push(0xcb);
        out.extend_from_slice(&number.to_be_bytes());
    }
}

/// Decodes at most `limit` values from `offset`, and returns the next offset before them. If both
/// are 0, decodes all values and returns no offset.
fn unpack(stack: Stack<'_>, limit: i64, offset: i64) -> Outcome {
    let data = stack.text(1)?;
    if offset < 0 || limit < 0 {
        let (offset, len) = (offset as i32, data.len() as i32);
        let text = format!("Invalid request to unpack with offset of {offset} and limit of {len}.");
        return Err(stack.fail(text));
    }
    if offset as usize > data.len() {
        let (offset, len) = (offset as i32, data.len() as i32);
        let text = format!("Start offset {offset} greater than input length {len}.");
        return Err(stack.fail(text));
    }
    let whole = limit == 0 && offset == 0;
    let mut reader = Reader { stack, growth: Growth::new(stack), data, at: offset as usize };
    stack.truncate(1);
    if !whole {
        stack.push_nil();
    }
    let mut count = 0;
    while reader.at < data.len() && (whole || count < limit) {
        if count >= MAX_RESULTS as i64 {
            return Err(stack.fail(TOO_MANY));
        }
        stack.reserve(4)?;
        reader.value(0)?;
        count += 1;
    }
    if !whole {
        stack.push_number(if reader.at == data.len() { -1.0 } else { reader.at as f64 });
        stack.replace(2);
    }
    Ok(stack.len() - 1)
}

/// Decodes MessagePack and pushes the values.
struct Reader<'s> {
    stack: Stack<'s>,
    growth: Growth<'s>,
    data: &'s [u8],
    at: usize,
}

impl<'s> Reader<'s> {
    fn take(&mut self, len: usize) -> Result<&'s [u8], Thrown> {
        let end = self.at.checked_add(len).filter(|&end| end <= self.data.len());
        let end = end.ok_or_else(|| self.stack.fail("Missing bytes in input."))?;
        let taken = &self.data[self.at..end];
        self.at = end;
        Ok(taken)
    }

    /// Reads an unsigned big-endian integer of `len` bytes.
    fn number(&mut self, len: usize) -> Result<u64, Thrown> {
        Ok(self.take(len)?.iter().fold(0, |number, &byte| number << 8 | u64::from(byte)))
    }

    fn value(&mut self, depth: usize) -> Result<(), Thrown> {
        self.growth.check(0)?;
        let (stack, kind) = (self.stack, self.take(1)?[0]);
        match kind {
            0..0x80 => stack.push_number(kind.into()),
            0x80..0x90 => self.map(usize::from(kind & 0xf), depth)?,
            0x90..0xa0 => self.array(usize::from(kind & 0xf), depth)?,
            0xa0..0xc0 => self.text(usize::from(kind & 0x1f))?,
            0xc0 => stack.push_nil(),
            0xc2 | 0xc3 => stack.push_boolean(kind == 0xc3),
            0xca => stack.push_number(f32::from_bits(self.number(4)? as u32).into()),
            0xcb => stack.push_number(f64::from_bits(self.number(8)?)),
            0xcc..=0xcf => stack.push_number(self.number(1 << (kind - 0xcc))?.cast_signed() as f64),
            0xd0..=0xd3 => {
                let len = 1 << (kind - 0xd0);
                let unused = 64 - 8 * len as u32;
                let number = (self.number(len)? << unused).cast_signed() >> unused;
                stack.push_number(number as f64);
            }
            0xd9..=0xdb => {
                let len = self.number(1 << (kind - 0xd9))?;
                self.text(len as usize)?;
            }
            0xdc | 0xdd => {
                let len = self.number(2 << (kind - 0xdc))?;
                self.array(len as usize, depth)?;
            }
            0xde | 0xdf => {
                let len = self.number(2 << (kind - 0xde))?;
                self.map(len as usize, depth)?;
            }
            0xe0.. => stack.push_number(kind.cast_signed().into()),
            _ => return Err(stack.fail("Bad data format in input.")),
        }
        Ok(())
    }

    fn text(&mut self, len: usize) -> Result<(), Thrown> {
        self.stack.push_text(self.take(len)?);
        Ok(())
    }

    fn check_depth(&self, depth: usize) -> Result<(), Thrown> {
        if depth >= MAX_READ_DEPTH {
            return Err(self.stack.fail(TOO_MANY));
        }
        self.stack.reserve(4)?;
        let why = self.stack.runtime.watch.check_depth(depth);
        why.map_or(Ok(()), |why| Err(errors::stop(self.stack, why)))
    }

    fn array(&mut self, len: usize, depth: usize) -> Result<(), Thrown> {
        self.check_depth(depth)?;
        self.stack.push_table(0, 0);
        for position in 1..=len {
            self.value(depth + 1)?;
            self.stack.set_element(-2, position as c_int);
        }
        Ok(())
    }

    fn map(&mut self, len: usize, depth: usize) -> Result<(), Thrown> {
        self.check_depth(depth)?;
        self.stack.push_table(0, 0);
        for _ in 0..len {
            self.value(depth + 1)?;
            self.value(depth + 1)?;
            if self.stack.is_invalid_key(-2) {
                let what = if self.stack.is_none_or_nil(-2) { "nil" } else { "NaN" };
                self.stack.push_text(format!("table index is {what}"));
                return Err(Thrown);
            }
            self.stack.set(-3);
        }
        Ok(())
    }
}

//! The `struct` library: converts values to and from the bytes of C types. Compatible with Roberto
//! Ierusalimschy's library.

use std::ffi::c_int;

use crate::errors::Thrown;
use crate::output_limits::Growth;
use crate::overrides::MAX_RESULTS;
use crate::stack::{Outcome, Stack, native, truncated};

/// Maximum size of an integer, in bytes.
const MAX_INTEGER: usize = 32;
/// The alignment for `!` without a number.
const NATIVE_ALIGNMENT: usize = 8;

/// Pushes the library.
pub(crate) fn push_library(stack: Stack<'_>) {
    stack.push_table(0, 4);
    let functions = [("pack", native(pack)), ("unpack", native(unpack)), ("size", native(size))];
    for (name, function) in functions {
        stack.push_function(function, 0);
        stack.set_field(-2, name);
    }
}

/// A format string being parsed, with the options that it has set so far.
struct Format<'s> {
    stack: Stack<'s>,
    text: &'s [u8],
    big_endian: bool,
    alignment: usize,
    /// Whether unknown letters and digits are ignored.
    is_lenient: bool,
}

/// One item of a format.
struct Item {
    option: u8,
    /// In bytes, or 0 if the size depends on the value.
    size: usize,
    /// Padding bytes before the item.
    padding: usize,
}

impl<'s> Format<'s> {
    /// Reads the format from the first argument.
    fn new(stack: Stack<'s>) -> Result<Format<'s>, Thrown> {
        let text = stack.text(1)?.split(|&byte| byte == 0).next().unwrap_or_default();
        Ok(Format { stack, text, big_endian: false, alignment: 1, is_lenient: false })
    }

    /// The next item, which starts at byte offset `position`.
    fn next(&mut self, position: usize) -> Result<Option<Item>, Thrown> {
        while let Some((&option, rest)) = self.text.split_first() {
            self.text = rest;
            let size = match option {
                b'B' | b'b' | b'x' => 1,
                b'H' | b'h' => 2,
                b'f' => 4,
                b'L' | b'l' | b'T' | b'd' => 8,
                b'c' => self.number(1)?,
                b'i' | b'I' => self.integer_size()?,
                b's' => 0,
                _ => {
                    self.control(option)?;
                    continue;
                }
            };
            let padding = if size == 0 || option == b'c' {
                0
            } else {
                // As in the C library, sizes that are not powers of two are not truly aligned.
                let size = size.min(self.alignment);
                (size - (position & (size - 1))) & (size - 1)
            };
            return Ok(Some(Item { option, size, padding }));
        }
        Ok(None)
    }

    fn number(&mut self, default: usize) -> Result<usize, Thrown> {
        let digits = self.text.iter().take_while(|byte| byte.is_ascii_digit()).count();
        if digits == 0 {
            return Ok(default);
        }
        let (number, rest) = self.text.split_at(digits);
        self.text = rest;
        let number = str::from_utf8(number).ok().and_then(|number| number.parse::<i32>().ok());
        let number = number.ok_or_else(|| self.stack.fail("integral size overflow"))?;
        Ok(number as usize)
    }

    fn integer_size(&mut self) -> Result<usize, Thrown> {
        let size = self.number(4)?;
        if size <= MAX_INTEGER {
            return Ok(size);
        }
        let text = format!("integral size {size} is larger than limit of {MAX_INTEGER}");
        Err(self.stack.fail(text))
    }

    fn control(&mut self, option: u8) -> Result<(), Thrown> {
        match option {
            b' ' => {}
            _ if self.is_lenient && option.is_ascii_alphanumeric() => {}
            b'>' => self.big_endian = true,
            b'<' => self.big_endian = false,
            b'!' => {
                let alignment = self.number(NATIVE_ALIGNMENT)?;
                if !alignment.is_power_of_two() {
                    let text = format!("alignment {alignment} is not a power of 2");
                    return Err(self.stack.fail(text));
                }
                self.alignment = alignment;
            }
            other => {
                let text = [b"invalid format option '", &[other][..], b"'"].concat();
                return Err(self.stack.bad(1, text));
            }
        }
        Ok(())
    }

    /// Converts between little-endian and the format's byte order, in either direction.
    fn ordered(&self, bytes: &mut [u8]) {
        if self.big_endian {
            bytes.reverse();
        }
    }
}

fn pack(stack: Stack<'_>) -> Outcome {
    let mut format = Format::new(stack)?;
    let (mut out, mut position): (Vec<u8>, c_int) = (Vec::new(), 1);
    let mut growth = Growth::new(stack);
    // Makes error messages report a missing value as nil.
    stack.push_nil();
    while let Some(Item { option, size, padding }) = format.next(out.len())? {
        growth.check(out.len())?;
        out.resize(out.len() + padding, 0);
        if option == b'x' {
            out.push(0);
            continue;
        }
        position += 1;
        let start = out.len();
        match option {
            b'f' => out.extend_from_slice(&(stack.number(position)? as f32).to_le_bytes()),
            b'd' => out.extend_from_slice(&stack.number(position)?.to_le_bytes()),
            b'c' | b's' => {
                let value = stack.text(position)?;
                let size = if size == 0 { value.len() } else { size };
                let bytes = value.get(..size);
                out.extend_from_slice(
                    bytes.ok_or_else(|| stack.bad(position + 1, "string too short"))?,
                );
                if option == b's' {
                    out.push(0);
                }
                continue;
            }
            _ => {
                let bytes = unsigned(stack.number(position)?).to_le_bytes();
                out.extend_from_slice(&bytes[..size.min(8)]);
                out.resize(start + size, 0);
            }
        }
        format.ordered(&mut out[start..]);
    }
    stack.push_text(out);
    Ok(1)
}

/// Converts as C's cast from `double` to `uint64_t` does on common processors.
fn unsigned(number: f64) -> u64 {
    match number {
        0.0..18_446_744_073_709_551_616.0 => number as u64,
        18_446_744_073_709_551_616.0.. => 0,
        _ => truncated(number).cast_unsigned(),
    }
}

fn unpack(stack: Stack<'_>) -> Outcome {
    let (mut format, data) = (Format::new(stack)?, stack.text(2)?);
    let start = stack.integer_or(3, 1)?;
    if start <= 0 {
        return Err(stack.bad(3, "offset must be 1 or greater"));
    }
    stack.truncate(2);
    let mut at = start as usize - 1;
    let too_short = || stack.bad(2, "data string too short");
    if at > data.len() {
        return Err(too_short());
    }
    while let Some(Item { option, mut size, padding }) = format.next(at)? {
        at += padding;
        if option == b'c' && size == 0 {
            let given = stack.to_number(-1).filter(|_| stack.len() > 2);
            let given = given.ok_or_else(|| stack.fail("format 'c0' needs a previous size"))?;
            size = unsigned(given) as usize;
            stack.pop(1);
        }
        let end = at.checked_add(size).filter(|&end| end <= data.len()).ok_or_else(too_short)?;
        let bytes = &data[at..end];
        at = end;
        match option {
            b'x' => continue,
            b'c' => stack.push_text(bytes),
            b's' => {
                let length = memchr::memchr(0, &data[at..]);
                let length = length.ok_or_else(|| stack.fail("unfinished string in data"))?;
                stack.push_text(&data[at..at + length]);
                at += length + 1;
            }
            _ => {
                let mut bytes: smallvec::SmallVec<u8, MAX_INTEGER> = bytes.into();
                format.ordered(&mut bytes);
                stack.push_number(number(option, &bytes));
            }
        }
        if stack.len() > MAX_RESULTS as c_int {
            return Err(stack.fail("stack overflow (too many results)"));
        }
        stack.reserve(4)?;
    }
    stack.push_number((at + 1) as f64);
    Ok(stack.len() - 2)
}

/// Decodes the little-endian `bytes` as the numeric type `option`.
fn number(option: u8, bytes: &[u8]) -> f64 {
    let mut low = [0; 8];
    let known = bytes.len().min(8);
    low[..known].copy_from_slice(&bytes[..known]);
    let value = u64::from_le_bytes(low);
    match option {
        b'f' => f32::from_bits(value as u32).into(),
        b'd' => f64::from_bits(value),
        _ if option.is_ascii_uppercase() => value as f64,
        _ if bytes.is_empty() => 0.0,
        _ => {
            // The sign bit and all bits above it. For more than 8 bytes the shift wraps and selects
            // another bit, as in the C library, whose results scripts expect.
            let sign = u64::MAX.wrapping_shl(8 * bytes.len() as u32 - 1);
            let value = if value & sign == 0 { value } else { value | sign };
            value.cast_signed() as f64
        }
    }
}

fn size(stack: Stack<'_>) -> Outcome {
    let mut format = Format { is_lenient: true, ..Format::new(stack)? };
    let mut total = 0usize;
    while let Some(Item { option, size, padding }) = format.next(total)? {
        match option {
            b's' => return Err(stack.bad(1, "option 's' has no fixed size")),
            b'c' if size == 0 => return Err(stack.bad(1, "option 'c0' has no fixed size")),
            _ => total = total.saturating_add(padding + size),
        }
    }
    stack.push_number(total as f64);
    Ok(1)
}

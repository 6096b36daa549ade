//! The `bit` library: 32-bit operations compatible with Lua BitOp.

use std::ffi::c_int;

use crate::errors::Thrown;
use crate::stack::{Outcome, Stack, native};

/// Pushes the library.
pub(crate) fn push_library(stack: Stack<'_>) {
    stack.push_table(0, 16);
    for (name, function) in [
        ("tobit", native(|stack| one(stack, |bits| bits))),
        ("bnot", native(|stack| one(stack, |bits| !bits))),
        ("bswap", native(|stack| one(stack, u32::swap_bytes))),
        ("band", native(|stack| all(stack, |a, b| a & b))),
        ("bor", native(|stack| all(stack, |a, b| a | b))),
        ("bxor", native(|stack| all(stack, |a, b| a ^ b))),
        ("lshift", native(|stack| shift(stack, |bits, by| bits << by))),
        ("rshift", native(|stack| shift(stack, |bits, by| bits >> by))),
        ("arshift", native(|s| shift(s, |bits, by| (bits.cast_signed() >> by).cast_unsigned()))),
        ("rol", native(|stack| shift(stack, u32::rotate_left))),
        ("ror", native(|stack| shift(stack, u32::rotate_right))),
        ("tohex", native(to_hex)),
    ] {
        stack.push_function(function, 0);
        stack.set_field(-2, name);
    }
}

/// Rounds a numeric argument to an integer and returns its low 32 bits.
fn bits(stack: Stack<'_>, position: c_int) -> Result<u32, Thrown> {
    /// Adding this leaves the integer in the low bits of the sum.
    const MAGIC: f64 = 6_755_399_441_055_744.0;
    Ok((stack.number(position)? + MAGIC).to_bits() as u32)
}

fn result(stack: Stack<'_>, bits: u32) -> Outcome {
    stack.push_number(bits.cast_signed().into());
    Ok(1)
}

fn one(stack: Stack<'_>, operation: fn(u32) -> u32) -> Outcome {
    result(stack, operation(bits(stack, 1)?))
}

fn all(stack: Stack<'_>, operation: fn(u32, u32) -> u32) -> Outcome {
    let first = bits(stack, 1)?;
    let folded = (2..=stack.len())
        .try_fold(first, |all, position| Ok::<_, Thrown>(operation(all, bits(stack, position)?)));
    result(stack, folded?)
}

fn shift(stack: Stack<'_>, operation: fn(u32, u32) -> u32) -> Outcome {
    result(stack, operation(bits(stack, 1)?, bits(stack, 2)? & 31))
}

fn to_hex(stack: Stack<'_>) -> Outcome {
    let value = bits(stack, 1)?;
    let digits = if stack.len() < 2 { 8 } else { bits(stack, 2)?.cast_signed() };
    let width = digits.unsigned_abs().min(8) as usize;
    let text = if digits < 0 { format!("{value:08X}") } else { format!("{value:08x}") };
    stack.push_text(&text[8 - width..]);
    Ok(1)
}

//! The functions of text. Lengths and offsets count bytes.

use std::borrow::Cow;

use super::function::Values;
use super::{boolean, number};
use crate::error::{Result, invalid};
use crate::limits::{MAX_COMPUTED_BYTES, MAX_FIELD_VALUES};
use crate::row::Cell;

pub(super) fn text(cell: &Cell) -> Result<Cow<'_, [u8]>> {
    cell.text().ok_or_else(|| invalid!("Could not convert a list to a string"))
}

pub(super) fn to_str(values: Values<'_>) -> Result<Cell> {
    Ok(Cell::Text(text(&values[0])?.into()))
}

/// As in Redis, a number has no case.
pub(super) fn change_case(cell: &Cell, change: fn(&[u8]) -> Vec<u8>) -> Cell {
    if let Cell::Text(text) = cell.value() {
        Cell::Text(change(text).into())
    } else {
        Cell::Undefined
    }
}

pub(super) fn upper(text: &[u8]) -> Vec<u8> {
    match str::from_utf8(text) {
        Ok(text) => text.to_uppercase().into_bytes(),
        Err(_) => text.to_ascii_uppercase(),
    }
}

pub(super) fn length(values: Values<'_>) -> Result<Cell> {
    Ok(Cell::Computed(text(&values[0])?.len() as f64))
}

pub(super) fn starts_with(values: Values<'_>) -> Result<Cell> {
    Ok(boolean(text(&values[0])?.starts_with(&text(&values[1])?)))
}

/// The number of occurrences. As in Redis, they may overlap.
pub(super) fn contains(values: Values<'_>) -> Result<Cell> {
    let (whole, part) = (text(&values[0])?, text(&values[1])?);
    let finder = memchr::memmem::Finder::new(&part);
    let (mut count, mut start, mut compared_bytes) = (0, 0, 0);
    while let Some(found) = whole.get(start..).and_then(|rest| finder.find(rest)) {
        (count, start, compared_bytes) =
            (count + 1, start + found + 1, compared_bytes + part.len());
        if compared_bytes > MAX_COMPUTED_BYTES {
            return Err(invalid!("The occurrences are longer than {MAX_COMPUTED_BYTES} bytes"));
        }
    }
    Ok(Cell::Computed(count.into()))
}

/// A negative offset counts from the end. A negative length leaves out that many at the end.
pub(super) fn substring(values: Values<'_>) -> Result<Cell> {
    let whole = text(&values[0])?;
    let (offset, count) = (number(&values[1])? as i64, number(&values[2])? as i64);
    let len = whole.len() as i64;
    let start = if offset < 0 { len.saturating_add(offset) } else { offset };
    // As in Redis, an offset outside the text selects nothing.
    let rest = usize::try_from(start).ok().and_then(|start| whole.get(start..)).unwrap_or_default();
    let count = if count < 0 { (rest.len() as i64).saturating_add(count) } else { count };
    Ok(Cell::Text(rest[..count.clamp(0, rest.len() as i64) as usize].into()))
}

/// Splits at any of the separators, strips bytes from each part, and leaves out empty parts.
pub(super) fn split(values: Values<'_>) -> Result<Cell> {
    let byte_set = |at: usize, default: &'static [u8]| -> Result<[bool; 256]> {
        let mut set = [false; 256];
        let bytes = values.get(at).map_or(Ok(Cow::Borrowed(default)), |cell| text(cell))?;
        bytes.iter().for_each(|byte| set[usize::from(*byte)] = true);
        Ok(set)
    };
    let (whole, separators, stripped) = (text(&values[0])?, byte_set(1, b",")?, byte_set(2, b" ")?);
    let is_kept = |byte: &u8| !stripped[usize::from(*byte)];
    let parts = whole.split(|byte| separators[usize::from(*byte)]).filter_map(|part| {
        let (first, last) = (part.iter().position(is_kept)?, part.iter().rposition(is_kept)?);
        Some(Cell::Text(part[first..=last].into()))
    });
    let parts: Box<[Cell]> = parts.take(MAX_FIELD_VALUES + 1).collect();
    if parts.len() > MAX_FIELD_VALUES {
        return Err(invalid!("split yields more than {MAX_FIELD_VALUES} parts"));
    }
    Ok(Cell::List(parts))
}

/// Replaces each `%s` by the next value, and `%%` by `%`.
pub(super) fn format(values: Values<'_>) -> Result<Cell> {
    if values[0].is_absent() {
        return Ok(Cell::Undefined);
    }
    let (pattern, mut values, mut out) = (text(&values[0])?, values[1..].iter(), Vec::new());
    let mut pattern = pattern.iter();
    while let Some(byte) = pattern.next() {
        if *byte != b'%' {
            out.push(*byte);
            continue;
        }
        match pattern.next() {
            None => return Err(invalid!("Bad format string!")),
            Some(b'%') => out.push(b'%'),
            Some(b's') => match values.next() {
                None => return Err(invalid!("Not enough arguments for format")),
                Some(value) if value.is_absent() => out.extend_from_slice(b"(null)"),
                Some(value) => out.extend_from_slice(&text(value)?),
            },
            Some(_) => return Err(invalid!("Unknown format specifier passed")),
        }
    }
    Ok(Cell::Text(out.into()))
}

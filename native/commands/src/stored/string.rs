//! In-place changes to strings. A long string logs only the bytes that differ. A short one logs
//! all, however often it changes, because the change feed promises its value.

use std::any::Any;

use ferric_engine::{Entry, Format, MAX_REWRITTEN, Object};
use ferric_values::string::{LongString, PAGE, RAW, SPARSE, meta_with, put_overwrite};
use ferric_values::{ValueChange, hyperloglog};

use super::{Lookup, MAX_COPY};
use crate::fault::Fault;

/// Size of the blocks that are compared. Each logs the span from its first to its last difference.
const BLOCK: usize = 64;

/// The change that writes `bytes` at `offset` of a string, which may be missing. A gap after the
/// string's end is filled with zeros.
///
/// # Errors
/// [`Fault::Rerun`] if the copy exceeds this scheduler's limit.
pub fn overwritten(
    lookup: &Lookup<'_>,
    old: Option<Entry<'_>>,
    offset: usize,
    bytes: &[u8],
) -> Result<ValueChange, Fault> {
    overwritten_at(lookup, old, &[(offset, bytes)])
}

/// [`overwritten`] at several offsets, in ascending order and without overlap.
///
/// # Errors
/// As for `overwritten`.
pub fn overwritten_at(
    lookup: &Lookup<'_>,
    old: Option<Entry<'_>>,
    writes: &[(usize, impl AsRef<[u8]>)],
) -> Result<ValueChange, Fault> {
    let writes = || writes.iter().map(|(offset, bytes)| (*offset, bytes.as_ref()));
    let value = old.map_or(&b""[..], |old| old.value);
    let expiry_ms = old.map_or(0, |old| old.meta.expiry_ms);
    let len = writes().map(|(offset, bytes)| offset + bytes.len()).fold(value.len(), usize::max);
    let written: usize = writes().map(|(_, bytes)| bytes.len()).sum();
    let zeros = (len - value.len()).saturating_sub(written);
    let skips_zeros = lookup.format() >= Format::V5;
    let object = old.and_then(|old| old.object);
    if object.is_some() || value.len() > MAX_REWRITTEN {
        // A long string becomes an object with its first delta.
        let copied = object.map_or(value.len(), shared_bytes);
        lookup.copy_value(copied + written + if skips_zeros { 0 } else { zeros }, 1)?;
        let memory = || object.map_or(value.len(), Object::image_len) + written;
        lookup.limit_growth(value.len(), len - value.len(), memory)?;
        let (mut delta, mut end) = (Vec::new(), value.len());
        for (offset, bytes) in writes() {
            match value.get(offset..) {
                Some(old) => put_difference(&mut delta, offset, old, bytes),
                None if skips_zeros => put_overwrite(&mut delta, offset, 0, bytes),
                None => put_overwrite(&mut delta, end, offset - end, bytes),
            }
            end = end.max(offset + bytes.len());
        }
        return Ok(ValueChange::Patch { meta: meta_with(RAW, expiry_ms), delta: delta.into() });
    }
    if skips_zeros && zeros >= PAGE {
        lookup.bound(written, MAX_COPY)?;
        let mut image = Vec::new();
        for (offset, bytes) in [(len, &[][..]), (0, value)].into_iter().chain(writes()) {
            put_overwrite(&mut image, offset, 0, bytes);
        }
        return Ok(ValueChange::put_image(meta_with(RAW | SPARSE, expiry_ms), image));
    }
    lookup.bound(len, MAX_COPY)?;
    // Memory pages that stay zero are never allocated, so they cost no time.
    let mut image = vec![0; len];
    for (offset, bytes) in std::iter::once((0, value)).chain(writes()) {
        image[offset..offset + bytes.len()].copy_from_slice(bytes);
    }
    Ok(ValueChange::put_image(meta_with(RAW, expiry_ms), image))
}

/// The number of bytes that a change must copy because the string is shared.
fn shared_bytes(object: &dyn Object) -> usize {
    let object: &dyn Any = object;
    object.downcast_ref().map_or(0, LongString::shared_bytes)
}

/// The change that replaces a HyperLogLog, which may be missing, with `new`.
pub fn replaced(old: Option<Entry<'_>>, new: Vec<u8>) -> ValueChange {
    let meta = meta_with(RAW, old.map_or(0, |old| old.meta.expiry_ms));
    match old {
        Some(old) if old.object.is_some() && old.value.len() <= new.len() => {
            let mut delta = Vec::new();
            // A Redis replica caches counts in its own header, so that may differ from ours.
            let (header, registers) = new.split_at(hyperloglog::HEADER);
            put_overwrite(&mut delta, 0, 0, header);
            put_difference(&mut delta, header.len(), &old.value[header.len()..], registers);
            ValueChange::Patch { meta, delta: delta.into() }
        }
        _ => ValueChange::put_image(meta, new),
    }
}

/// Appends to a delta the changes from writing `new` over `old`. `old` runs from `offset` to the
/// string's end, and `new` may be longer.
fn put_difference(delta: &mut Vec<u8>, offset: usize, old: &[u8], new: &[u8]) {
    let (over, behind) = new.split_at(new.len().min(old.len()));
    for (at, (old, new)) in (0..).step_by(BLOCK).zip(old.chunks(BLOCK).zip(over.chunks(BLOCK))) {
        // Most blocks are equal, and comparing whole slices is fast.
        if old[..new.len()] == *new {
            continue;
        }
        let differs = |at: &usize| old[*at] != new[*at];
        if let Some(first) = (0..new.len()).find(differs)
            && let Some(last) = (0..new.len()).rfind(differs)
        {
            put_overwrite(delta, offset + at + first, 0, &new[first..=last]);
        }
    }
    if !behind.is_empty() {
        put_overwrite(delta, offset + old.len(), 0, behind);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn applying_a_difference_yields_the_new_string(old in prop::collection::vec(0u8..3, 0..300), places in prop::collection::vec(any::<usize>(), 0..9), more: Vec<u8>) {
            let mut new = old.clone();
            places.iter().filter(|_| !old.is_empty()).for_each(|place| new[place % old.len()] ^= 1);
            new.extend_from_slice(&more);
            let mut delta = Vec::new();
            put_difference(&mut delta, 0, &old, &new);
            let mut object = LongString::new(&old);
            prop_assert_eq!(object.apply(&delta), Ok(()));
            prop_assert_eq!(object.bytes(), &new);
            prop_assert!(delta.len() <= (BLOCK + 3) * places.len() + 4 + more.len());
        }
    }
}

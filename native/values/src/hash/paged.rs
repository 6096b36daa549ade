//! A hash with pages: see [`crate::keyed`].

use std::ops::ControlFlow;

use ferric_engine::Malformed;

use super::{Field, Hash, Live, Target, op};
use crate::Collection;
use crate::keyed::translate::{Indexed, Layout, Translation};
use crate::keyed::{Elements, Whole};
use crate::wire::{MAX_NUMBER, Reader, put_number};

pub(crate) const LAYOUT: Layout = Layout { index, step };

/// A field as the value of an element.
pub(crate) fn encode(field: Field<'_>) -> Vec<u8> {
    let mut out = Vec::with_capacity(MAX_NUMBER + field.value.len());
    put_number(&mut out, field.expiry_ms);
    out.extend_from_slice(field.value);
    out
}

/// The inverse of [`encode`], whose output the page's checksum guarantees.
pub(crate) fn decode(value: &[u8]) -> Field<'_> {
    let mut reader = Reader::new(value);
    Field { expiry_ms: reader.number().unwrap_or(0), value: reader.rest() }
}

/// Gives a field of a whole copy the value of an element, or removes it.
pub(crate) fn change(hash: &mut Hash, name: &[u8], value: Option<&[u8]>) {
    match value {
        Some(value) => hash.set(name, decode(value)),
        None => hash.remove(name),
    }
}

/// All stored fields of the root's whole copy, if it has one.
#[inline]
pub(super) fn whole(fields: Elements<'_>) -> Option<Live<'_>> {
    // No field has expired at time 0.
    if let Whole::Hash(hash) = fields.whole()? { Some(hash.view().live(0)) } else { None }
}

/// A stored field.
pub(super) fn get<'a>(fields: Elements<'a>, name: &[u8]) -> Option<Field<'a>> {
    match whole(fields) {
        Some(whole) => whole.get(name),
        None => fields.get(name).map(decode),
    }
}

/// A stored field without its value.
pub(super) fn head(fields: Elements<'_>, name: &[u8]) -> Option<Field<'static>> {
    if let Some(whole) = whole(fields) {
        return whole.head(name);
    }
    fields.find(name, |stored| Field { value: &[], expiry_ms: decode(stored).expiry_ms })
}

fn index(value: &[u8]) -> Option<Indexed> {
    Some((decode(value).expiry_ms, &[][..])).filter(|(expiry_ms, _)| *expiry_ms != 0)
}

fn step(reader: &mut Reader<'_>, translation: &mut Translation<'_>) -> Result<(), Malformed> {
    let (op, name) = (reader.byte()?, reader.bytes()?);
    let new = match op {
        op::SET => Some(encode(Field { value: reader.bytes()?, expiry_ms: 0 })),
        op::SET_EXPIRING => {
            Some(encode(Field { value: reader.bytes()?, expiry_ms: reader.number()? }))
        }
        op::REMOVE => None,
        op::EXPIRE => {
            let expiry_ms = reader.number()?;
            translation.find(name, |old| encode(Field { expiry_ms, ..decode(old) }))
        }
        _ => return Err(Malformed),
    };
    translation.note_rest(reader);
    translation.set(name, new.as_deref());
    Ok(())
}

/// The earliest expiry of a field.
pub(super) fn first_expiry(fields: Elements<'_>) -> Option<u64> {
    (fields.index_len() > 0).then(|| fields.order_at(0))?
}

/// The latest expiry of a field.
pub(super) fn last_expiry(fields: Elements<'_>) -> Option<u64> {
    fields.order_at(fields.index_len().checked_sub(1)?)
}

/// The number of fields that are expired at `now_ms`.
#[inline(never)]
pub(super) fn count_expired(fields: Elements<'_>, now_ms: u64) -> usize {
    if fields.index_len() == 0 { 0 } else { fields.index_rank(now_ms, &[]).min(fields.len()) }
}

/// The names of up to `limit` expired fields, earliest expiry first.
pub(super) fn expired_names(fields: Elements<'_>, now_ms: u64, limit: usize) -> Vec<&[u8]> {
    let mut names = Vec::new();
    fields.visit_index(0..limit, false, |expiry_ms, name, _| {
        if expiry_ms >= now_ms {
            return ControlFlow::Break(());
        }
        names.push(name);
        ControlFlow::Continue(())
    });
    names
}

//! A set with pages: see [`crate::keyed`].

use ferric_engine::Malformed;

use super::op;
use crate::keyed::translate::{Layout, Translation};
use crate::wire::Reader;

pub(crate) const LAYOUT: Layout = Layout { index: |_| None, step };

fn step(reader: &mut Reader<'_>, translation: &mut Translation<'_>) -> Result<(), Malformed> {
    let (op, member) = (reader.byte()?, reader.bytes()?);
    translation.note_rest(reader);
    match op {
        op::ADD if translation.find(member, |_| ()).is_some() => {}
        op::ADD => translation.replace(member, None, Some(&[])),
        op::REMOVE => translation.set(member, None),
        _ => return Err(Malformed),
    }
    Ok(())
}

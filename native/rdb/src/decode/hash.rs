//! Hashes.

use std::io::{BufRead, Read};

use super::{Input, rest_of_group};
use crate::packed::{Element, listpack};
use crate::{Error, Shape, Sink};

/// The latest expiry time of a field, in Unix milliseconds.
const MAX_EXPIRY: u64 = (1 << 48) - 1;

/// A count, then that many pairs of field and value.
pub(super) fn plain<S: Sink>(
    input: &mut Input<impl BufRead>,
    sink: &mut S,
) -> Result<(), S::Error> {
    let len = input.count()?;
    sink.begin(Shape::Hash, len)?;
    (0..len).try_for_each(|_| input.pair(|field, value| sink.field(field, value, 0)))
}

/// Alternating fields and values of a compact encoding.
pub(super) fn pairs<'a, S: Sink>(
    mut elements: impl Iterator<Item = Result<Element<'a>, Error>>,
    sink: &mut S,
) -> Result<(), S::Error> {
    while let Some(field) = elements.next() {
        let field = field?;
        let value = rest_of_group(&mut elements)?;
        sink.field(&field.text(), &value.text(), 0)?;
    }
    Ok(())
}

/// A count, then the expiry, name and value of each field (Redis 7.4). If `relative`, the earliest
/// expiry is stored first, and each expiry is its offset from that plus 1. In both forms 0 means no
/// expiry.
pub(super) fn metadata<S: Sink>(
    input: &mut Input<impl Read>,
    sink: &mut S,
    relative: bool,
) -> Result<(), S::Error> {
    let earliest = if relative { input.u64_le()? } else { 1 };
    let len = input.count()?;
    sink.begin(Shape::Hash, len)?;
    let (mut field, mut value) = (Vec::new(), Vec::new());
    for _ in 0..len {
        let expiry = match input.count()? {
            0 => 0,
            distance => valid(earliest.checked_add(distance - 1))?,
        };
        input.string_into(&mut field)?;
        input.string_into(&mut value)?;
        sink.field(&field, &value, expiry)?;
    }
    Ok(())
}

/// Triples of field, value and expiry in a listpack (Redis 7.4). With a `header`, the earliest
/// expiry is stored first.
pub(super) fn listpack_ex<S: Sink>(
    input: &mut Input<impl Read>,
    sink: &mut S,
    header: bool,
) -> Result<(), S::Error> {
    if header {
        input.u64_le()?;
    }
    sink.begin(Shape::Hash, 0)?;
    let blob = input.string()?;
    let mut elements = listpack::elements(&blob)?;
    while let Some(field) = elements.next() {
        let field = field?;
        let value = rest_of_group(&mut elements)?;
        let expiry = rest_of_group(&mut elements)?.integer();
        let expiry = valid(expiry.and_then(|expiry| u64::try_from(expiry).ok()))?;
        sink.field(&field.text(), &value.text(), expiry)?;
    }
    Ok(())
}

/// A count, then the name, value and 8-byte expiry of each field, -1 for none (Valkey 9).
pub(super) fn valkey<S: Sink>(input: &mut Input<impl Read>, sink: &mut S) -> Result<(), S::Error> {
    let len = input.count()?;
    sink.begin(Shape::Hash, len)?;
    let (mut field, mut value) = (Vec::new(), Vec::new());
    for _ in 0..len {
        input.string_into(&mut field)?;
        input.string_into(&mut value)?;
        let expiry = match input.u64_le()? as i64 {
            ..0 => 0,
            expiry => valid(u64::try_from(expiry).ok())?,
        };
        sink.field(&field, &value, expiry)?;
    }
    Ok(())
}

/// The field names, in one of two forms, then a listpack of their values. Its first element is a
/// number that is only meaningful on the server that wrote it (Redis 8.10).
pub(super) fn template_listpack<S: Sink>(
    input: &mut Input<impl Read>,
    sink: &mut S,
) -> Result<(), S::Error> {
    sink.begin(Shape::Hash, 0)?;
    let (names, values) = (names(input)?, input.string()?);
    let mut values = listpack::elements(&values)?;
    rest_of_group(&mut values)?;
    for name in &names {
        sink.field(name, &rest_of_group(&mut values)?.text(), 0)?;
    }
    match values.next() {
        None => Ok(()),
        Some(_) => Err(Error::Malformed("a hash has more values than fields").into()),
    }
}

/// The field names, then one value for each (Redis 8.10).
pub(super) fn template_array<S: Sink>(
    input: &mut Input<impl Read>,
    sink: &mut S,
) -> Result<(), S::Error> {
    sink.begin(Shape::Hash, 0)?;
    let mut value = Vec::new();
    for name in names(input)? {
        input.string_into(&mut value)?;
        sink.field(&name, &value, 0)?;
    }
    Ok(())
}

fn names(input: &mut Input<impl Read>) -> Result<Vec<Vec<u8>>, Error> {
    match input.count()? {
        0 => {
            let names = input.string()?;
            listpack::elements(&names)?.map(|name| Ok(name?.text().to_vec())).collect()
        }
        1 => (0..input.count()?).map(|_| input.string()).collect(),
        _ => Err(Error::Malformed("the fields of a hash have an unknown form")),
    }
}

fn valid(expiry: Option<u64>) -> Result<u64, Error> {
    expiry
        .filter(|expiry| *expiry <= MAX_EXPIRY)
        .ok_or(Error::Malformed("a field expires at an impossible time"))
}

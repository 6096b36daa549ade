//! What every partial result for another node begins with: a version and the index's definition.

use std::io;

use crate::blocks::{BlockReader, BlockWriter, ensure};
use crate::error::{Error, Result, invalid};
use crate::schema::Definition;

/// Increment this when the contents of a part change.
const PART_VERSION: u32 = 1;

/// Writes a version and the definition, and then the contents.
pub(crate) fn encode_part(
    definition: &Definition,
    contents: impl FnOnce(&mut BlockWriter<'_>) -> io::Result<()>,
) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut out = BlockWriter::new(&mut bytes);
    let write = || {
        out.u32(PART_VERSION)?;
        out.list(definition.arguments(), |out, argument| out.string(argument))?;
        contents(&mut out)?;
        out.finish()
    };
    write().map_err(|error| invalid!("Cannot encode a partial result: {error}"))?;
    Ok(bytes)
}

/// Reads the contents of each part, and their common definition.
pub(crate) fn decode_parts<T>(
    parts: &[&[u8]],
    contents: impl Fn(&mut BlockReader<'_>) -> io::Result<T>,
) -> Result<(Definition, Vec<T>)> {
    match decode_altered_parts(parts, contents)? {
        (newest, None, contents) => Ok((newest, contents)),
        _ => Err(not_altered_everywhere()),
    }
}

pub(crate) fn defined_differently() -> Error {
    invalid!("The groups have different definitions of the index; drop it and create it again")
}

pub(crate) fn not_altered_everywhere() -> Error {
    invalid!("TRYAGAIN some groups lack fields of the index; if that lasts, repeat FT.ALTER")
}

/// The same while `FT.ALTER` has reached only some groups: the newest definition, the oldest if
/// that differs, and the contents.
pub(crate) fn decode_altered_parts<T>(
    parts: &[&[u8]],
    contents: impl Fn(&mut BlockReader<'_>) -> io::Result<T>,
) -> Result<(Definition, Option<Definition>, Vec<T>)> {
    let decode = |mut bytes: &[u8]| {
        let mut input = BlockReader::new(&mut bytes);
        ensure(input.u32()? == PART_VERSION, "another version")?;
        let part = (input.list(BlockReader::string)?, contents(&mut input)?);
        input.finish().map(|()| part)
    };
    let decoded = parts.iter().map(|bytes| decode(bytes)).collect::<io::Result<(Vec<_>, Vec<_>)>>();
    let (mut definitions, contents) =
        decoded.map_err(|error| invalid!("Cannot read a group's result: {error}"))?;
    definitions.sort_by_key(Vec::len);
    definitions.dedup();
    let parse =
        |it: &Vec<Vec<u8>>| Definition::parse(&Vec::from_iter(it.iter().map(Vec::as_slice)));
    let mut definitions = definitions.iter().map(parse).collect::<Result<Vec<_>>>()?;
    let is_chain = definitions.windows(2).all(|pair| pair[1].extends(&pair[0]));
    let newest = definitions.pop().filter(|_| is_chain).ok_or_else(defined_differently)?;
    Ok((newest, definitions.into_iter().next(), contents))
}

//! Saving and loading an index.
//!
//! The stream of [blocks](crate::blocks) holds a header, the definition's arguments, the failures,
//! the table and each field. Inverted indexes are rebuilt from the fields' values; graphs are not.

use std::io::{self, Read, Write};
use std::sync::Arc;

use super::{Failures, Index, Table};
use crate::blocks::{BlockReader, BlockWriter, ensure};
use crate::schema::Definition;

const MAGIC: [u8; 8] = *b"FERRICFT";

/// Raise both results above all earlier ones when the layout or the extraction of documents
/// changes. An index of another version is refused, and the caller builds it again from the keys.
///
/// Version 6 has changed only the positions in Chinese text, so other indexes need no rebuild.
fn format_version(definition: &Definition) -> u32 {
    let may_be_chinese =
        definition.language.splits_characters() || definition.language_field.is_some();
    if may_be_chinese && !definition.text_fields.is_empty() { 6 } else { 5 }
}

impl Failures {
    pub(super) fn save(&self, out: &mut BlockWriter<'_>) -> io::Result<()> {
        out.u64(self.count)?;
        out.string(&self.last_cause)?;
        out.string(&self.last_key)
    }

    pub(super) fn load(input: &mut BlockReader<'_>) -> io::Result<Failures> {
        Ok(Failures { count: input.u64()?, last_cause: input.string()?, last_key: input.string()? })
    }
}

impl Index {
    /// Writes the index in checksummed blocks.
    ///
    /// # Errors
    /// Those of `out`.
    pub fn save(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut out = BlockWriter::new(out);
        out.write_all(&MAGIC)?;
        out.u32(format_version(&self.definition))?;
        out.list(self.definition.arguments(), |out, argument| out.string(argument))?;
        self.failures.save(&mut out)?;
        self.table.save(&mut out)?;
        self.fields.iter().try_for_each(|field| field.save(&mut out))?;
        out.finish()
    }

    /// Reads a saved index, and nothing after it.
    ///
    /// # Errors
    /// Those of `input`, and `InvalidData` if the bytes are corrupt, or are of another format
    /// version or definition.
    pub fn load(definition: Arc<Definition>, input: &mut dyn Read) -> io::Result<Index> {
        let mut input = BlockReader::new(input);
        ensure(input.array()? == MAGIC, "unknown format")?;
        ensure(input.u32()? == format_version(&definition), "another format version")?;
        ensure(input.list(BlockReader::string)? == definition.arguments(), "another definition")?;
        let mut index = Index::new(definition);
        index.failures = Failures::load(&mut input)?;
        index.table = Table::load(&mut input)?;
        for field in &mut index.fields {
            field.load(&index.table.indexed, &mut input)?;
        }
        input.finish()?;
        Ok(index)
    }
}

//! Reads all of a hash, set or sorted set, in bounded memory.

use ferric_engine::{Entry, PageSource};

use super::{ElementReader, ReadFault};
use crate::{Collection, StoredValue, ValueError};

/// A part has about this many bytes, and at most this many elements.
const PART_BYTES: usize = 256 << 10;
const MAX_PART: usize = 4096;

/// Calls `read` for one part of a value after another. It receives a cursor, which is 0 at first,
/// and the number of elements to read. It returns the next cursor, which is 0 after the last part.
///
/// # Errors
/// The value has another type, or a page cannot be read. The last part was then incomplete.
pub fn in_parts<T: Collection, E: From<ValueError> + From<ReadFault>>(
    entry: Entry<'_>,
    pages: &mut dyn PageSource,
    mut read: impl FnMut(T::View<'_>, u64, usize) -> u64,
) -> Result<(), E> {
    let root = T::root_of(StoredValue::<T>::of(entry)?.view);
    let element_bytes = root.map_or(0, |root| root.bytes() / root.len().max(1));
    let (count, mut cursor) = ((PART_BYTES / element_bytes.max(1)).clamp(1, MAX_PART), 0);
    loop {
        let reader = ElementReader::new(pages, usize::MAX);
        cursor = read(StoredValue::<T>::with_reader(entry, Some(&reader))?.view, cursor, count);
        reader.finish()?;
        if cursor == 0 {
            return Ok(());
        }
    }
}

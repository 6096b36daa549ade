//! Sends a value as it is stored, as a move of slots does: its pages, and then its record.

use ferric_engine::{Entry, PageId, PageSource, WriteError};
use ferric_runtime::random::HashSet;
use ferric_values::{Kind, registry, string};

use super::Message;

/// A message ends with the page at which it has this many bytes.
const MESSAGE_BYTES: usize = 128 << 10;
const MAX_TABLE_BYTES: usize = 1 << 20;

/// Whether Redis's encoding would need a value with pages whole in memory, fill the gaps of a
/// sparse string or a new filter, or lose the pending entries that a stream has trimmed, or the
/// rules of a time series. For a vector set, it would add the whole matrix of `REDUCE`.
pub fn needs_stored_form(entry: Entry<'_>) -> bool {
    let flags = entry.object.map_or(entry.meta.flags, |it| it.image_flags(entry.meta.flags));
    match Kind::of(entry.meta.kind) {
        Some(Kind::String) => flags & string::SPARSE != 0,
        Some(Kind::Stream | Kind::TimeSeries) => true,
        // A message is held whole, whereas Redis's encoding of a full table is sent in parts.
        Some(Kind::Bloom | Kind::Cuckoo | Kind::CountMin | Kind::VectorSet) => {
            entry.image_len() <= MAX_TABLE_BYTES
        }
        _ => registry::is_paged(entry.meta),
    }
}

/// Passes the encoded messages for a value to `send`, until that returns false.
///
/// # Errors
/// A page cannot be read. The messages so far change no key.
pub fn encode(
    key: &[u8],
    entry: Entry<'_>,
    source: &mut dyn PageSource,
    send: &mut dyn FnMut(&[u8]) -> bool,
) -> Result<(), WriteError> {
    let root = entry.object.and_then(|it| it.paged());
    let family = root.map_or(0, |it| it.footprint().family);
    let mut numbers = Vec::new();
    root.inspect(|it| it.page_numbers(&mut numbers));
    let mut seen = HashSet::default();
    let mut numbers = numbers.into_iter().filter(|number| seen.insert(*number)).peekable();
    let mut is_first = family != 0;
    while is_first || numbers.peek().is_some() {
        let mut pages = Vec::new();
        let mut bytes = 0;
        while let Some(number) = numbers.next_if(|_| bytes < MESSAGE_BYTES) {
            let page = source.read(PageId { family, number })?;
            bytes += page.len();
            pages.push((number, page.to_vec()));
        }
        let pages = pages.iter().map(|(number, page)| (*number, &page[..])).collect();
        if !send(&Message::Pages { key, family, is_first, pages }.encode()) {
            return Ok(());
        }
        is_first = false;
    }
    let (meta, image) = entry.record();
    send(&Message::Value { key, meta, image: &image }.encode());
    Ok(())
}

//! Builds a stream from the pages of a lost root.

use std::collections::BTreeMap;

use ferric_engine::PageId;

use super::chunk::Chunk;
use super::slice::Slice;
use super::{Stream, image};
use crate::page::Page;
use crate::wire::Reader;

/// A slice for each chunk of a page. `None` for a page of pending entries.
fn slices_of(id: PageId, bytes: &[u8]) -> Option<Vec<Chunk>> {
    let page = Page::parse(bytes).ok()?;
    let slice = |at: usize| {
        let mut reader = Reader::new(page.item(at).ok()?);
        let chunk = image::read_chunk(&mut reader).ok()?;
        let is_valid = Chunk::check(chunk).is_ok_and(|chunk| chunk.slice().is_none());
        (is_valid && reader.is_empty()).then(|| Slice::of(id, at as u32, &[chunk]))?
    };
    (0..page.count()).map(slice).collect()
}

impl Stream {
    /// See [`ferric_engine::Codec::root_of_pages`]. Groups are only in the root, so it has none.
    pub(crate) fn of_pages(pages: &mut dyn Iterator<Item = (PageId, Vec<u8>)>) -> Option<Stream> {
        // A chunk that has been changed is in a later page again, and replaces its old version.
        let slices = pages.flat_map(|(id, bytes)| slices_of(id, &bytes).unwrap_or_default());
        let mut by_id = BTreeMap::new();
        by_id.extend(slices.map(|slice| (slice.head().first, slice)));
        let mut stream = Stream::default();
        for slice in by_id.into_values() {
            let head = slice.head();
            if stream.state.length == 0 || head.first > stream.state.last {
                stream.state.length += u64::from(head.live);
                stream.state.last = head.last;
                stream.add_chunk(slice);
            }
        }
        stream.state.added = stream.state.length;
        (stream.state.length > 0).then_some(stream)
    }
}

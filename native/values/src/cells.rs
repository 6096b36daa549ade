//! Large, initially zero arrays of small cells: the tables of filters and sketches.
//!
//! An array consists of chunks behind [`Arc`]s, so that a snapshot shares them. A chunk that was
//! never written takes no memory and no space in the image.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferric_engine::{Image, Malformed};

use super::shared_vec::SharedVec;
use super::wire::{Reader, put_number};

/// Bytes of a chunk. A cell never straddles two.
pub const CHUNK: usize = 4096;

/// Chunks per group. A group that was never written takes no memory either.
const GROUP: usize = 256;

/// The chunk that readers get in place of a missing one.
static ZEROS: [u8; CHUNK] = [0; CHUNK];

/// An array of bytes, seen as cells of some width.
#[derive(Clone)]
pub struct Cells {
    len: usize,
    /// One that is missing is all zeros.
    chunks: SharedVec<Option<Arc<[u8]>>, GROUP>,
    /// Total size of the allocated chunks, in bytes.
    written: usize,
    /// The number of groups with such a chunk.
    written_groups: usize,
}

impl Cells {
    /// `len` bytes of zeros.
    pub fn new(len: usize) -> Cells {
        Cells { len, chunks: SharedVec::repeat(None, chunks(len)), written: 0, written_groups: 0 }
    }

    /// Its length in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Memory that it takes, in bytes.
    pub fn heap_bytes(&self) -> usize {
        let groups = self.written_groups * GROUP * size_of::<Option<Arc<[u8]>>>();
        self.written + groups + self.chunks.group_count() * size_of::<usize>()
    }

    /// Approximate image length, in bytes.
    pub fn image_len(&self) -> usize {
        self.written + self.chunks.group_count()
    }

    /// Read access.
    pub fn view(&self) -> View<'_> {
        View { len: self.len, source: Source::Cells(self) }
    }

    fn chunk(&self, number: usize) -> Option<&[u8]> {
        self.chunks[number].as_deref()
    }

    fn chunk_mut(&mut self, number: usize) -> &mut [u8] {
        if self.chunks[number].is_none() {
            let first = number / GROUP * GROUP;
            let mut group = self.chunks.range(first..self.chunks.len().min(first + GROUP));
            self.written_groups += usize::from(group.all(Option::is_none));
        }
        let len = chunk_len(self.len, number);
        let chunk = self.chunks[number].get_or_insert_with(|| {
            self.written += len;
            Arc::from(&ZEROS[..len])
        });
        Arc::make_mut(chunk)
    }

    /// Sets a cell that exists.
    pub fn set<const W: usize>(&mut self, cell: usize, value: [u8; W]) {
        let at = cell * W;
        self.chunk_mut(at / CHUNK)[at % CHUNK..][..W].copy_from_slice(&value);
    }

    /// Overwrites bytes starting at `at`. Returns false if they would extend past the end.
    pub fn overwrite(&mut self, mut at: usize, mut bytes: &[u8]) -> bool {
        if at.checked_add(bytes.len()).is_none_or(|end| end > self.len) {
            return false;
        }
        while !bytes.is_empty() {
            let (part, rest) = bytes.split_at((CHUNK - at % CHUNK).min(bytes.len()));
            // Redis's encodings spell out the chunks that were never written.
            if self.chunk(at / CHUNK).is_some() || *part != ZEROS[..part.len()] {
                self.chunk_mut(at / CHUNK)[at % CHUNK..][..part.len()].copy_from_slice(part);
            }
            (at, bytes) = (at + part.len(), rest);
        }
        true
    }

    /// Applies the changes that [`Draft::put`] encoded.
    ///
    /// # Errors
    /// The changes are malformed or refer to a cell that does not exist.
    pub fn apply<const W: usize>(&mut self, reader: &mut Reader<'_>) -> Result<(), Malformed> {
        let mut next = 0usize;
        for _ in 0..reader.size()? {
            let cell = next.checked_add(reader.size()?).ok_or(Malformed)?;
            let value = reader.take(W)?.try_into().map_err(|_| Malformed)?;
            if cell >= self.len / W {
                return Err(Malformed);
            }
            self.set::<W>(cell, value);
            next = cell + 1;
        }
        Ok(())
    }

    /// Reads an array of `len` bytes that [`Frozen`] wrote.
    ///
    /// # Errors
    /// The input is truncated or malformed.
    pub fn read(len: usize, reader: &mut Reader<'_>) -> Result<Cells, Malformed> {
        let mut cells = Cells::new(len);
        walk(len, reader, |number, bytes| cells.chunk_mut(number).copy_from_slice(bytes))?;
        Ok(cells)
    }
}

/// Number of chunks of an array.
fn chunks(len: usize) -> usize {
    len.div_ceil(CHUNK)
}

/// Length of chunk `number` in an array of `len` bytes.
fn chunk_len(len: usize, number: usize) -> usize {
    CHUNK.min(len - number * CHUNK)
}

/// Visits the chunks in an image. An array of one chunk is stored verbatim. Otherwise each non-zero
/// chunk is preceded by the number of chunks omitted before it, and a final number counts the
/// chunks omitted at the end.
fn walk<'b>(
    len: usize,
    reader: &mut Reader<'b>,
    mut visit: impl FnMut(usize, &'b [u8]),
) -> Result<(), Malformed> {
    if len <= CHUNK {
        let bytes = reader.take(len)?;
        if !bytes.is_empty() {
            visit(0, bytes);
        }
        return Ok(());
    }
    let mut number = 0usize;
    while number < chunks(len) {
        number = number.checked_add(reader.size()?).ok_or(Malformed)?;
        if number > chunks(len) {
            return Err(Malformed);
        }
        if number < chunks(len) {
            visit(number, reader.take(chunk_len(len, number))?);
            number += 1;
        }
    }
    Ok(())
}

/// Read access to an array, or to its image.
#[derive(Clone, Copy)]
pub struct View<'c> {
    len: usize,
    source: Source<'c>,
}

#[derive(Clone, Copy)]
enum Source<'c> {
    Cells(&'c Cells),
    Image(Reader<'c>),
    Zeros,
}

impl<'c> View<'c> {
    /// An array of `len` bytes that are all zero.
    pub fn zeros(len: usize) -> View<'c> {
        View { len, source: Source::Zeros }
    }

    /// Read access to the array of `len` bytes at the front of an image, without copying.
    ///
    /// # Errors
    /// The input is truncated or malformed.
    pub fn read(len: usize, reader: &mut Reader<'c>) -> Result<View<'c>, Malformed> {
        let source = Source::Image(*reader);
        walk(len, reader, |_, _| {})?;
        Ok(View { len, source })
    }

    /// The array's length in bytes.
    pub fn len(self) -> usize {
        self.len
    }

    /// Whether it has no bytes.
    pub fn is_empty(self) -> bool {
        self.len == 0
    }

    fn chunk(self, number: usize) -> &'c [u8] {
        let mut found = None;
        match self.source {
            Source::Zeros => {}
            Source::Cells(cells) => found = cells.chunk(number),
            Source::Image(mut reader) => {
                // `View::read` has already validated the image.
                let _ = walk(self.len, &mut reader, |at, bytes| {
                    if at == number {
                        found = Some(bytes);
                    }
                });
            }
        }
        found.unwrap_or(&ZEROS[..chunk_len(self.len, number)])
    }

    /// A cell.
    pub fn get<const W: usize>(self, cell: usize) -> [u8; W] {
        let at = cell * W;
        let mut value = [0; W];
        value.copy_from_slice(&self.chunk(at / CHUNK)[at % CHUNK..][..W]);
        value
    }

    /// Appends `len` bytes from `at` on, all of which exist.
    pub fn copy_to(self, mut at: usize, mut len: usize, out: &mut Vec<u8>) {
        while len > 0 {
            let chunk = &self.chunk(at / CHUNK)[at % CHUNK..];
            let part = &chunk[..chunk.len().min(len)];
            out.extend_from_slice(part);
            (at, len) = (at + part.len(), len - part.len());
        }
    }
}

/// Uncommitted changes to an array. A command works on a draft until it knows its effect.
pub struct Draft<'c, const W: usize> {
    base: View<'c>,
    changed: BTreeMap<usize, [u8; W]>,
}

impl<'c, const W: usize> Draft<'c, W> {
    /// No changes.
    pub fn new(base: View<'c>) -> Draft<'c, W> {
        Draft { base, changed: BTreeMap::new() }
    }

    /// A cell's value with the draft's changes applied.
    pub fn get(&self, cell: usize) -> [u8; W] {
        self.changed.get(&cell).copied().unwrap_or_else(|| self.base.get(cell))
    }

    /// Sets an existing cell. Writing the current value is not a change, so that writing zeros
    /// allocates nothing.
    pub fn set(&mut self, cell: usize, value: [u8; W]) {
        if self.get(cell) != value {
            self.changed.insert(cell, value);
        }
    }

    /// The cells of a chunk that are not zero. A chunk that was never written costs nothing.
    pub fn used_cells(&self, chunk: usize) -> Vec<usize> {
        let cells = chunk * CHUNK / W..(chunk + 1) * CHUNK / W;
        let mut used: Vec<usize> = self.changed.range(cells.clone()).map(|it| *it.0).collect();
        let bytes = self.base.chunk(chunk);
        if bytes.as_ptr() != ZEROS.as_ptr() {
            let stored = cells.zip(bytes.as_chunks::<W>().0);
            used.extend(stored.filter(|(_, value)| **value != [0; W]).map(|(cell, _)| cell));
        }
        used.sort_unstable();
        used.dedup();
        used.retain(|cell| self.get(*cell) != [0; W]);
        used
    }

    /// Appends the changes for [`Cells::apply`].
    pub fn put(&self, out: &mut Vec<u8>) {
        put_number(out, self.changed.len() as u64);
        let mut next = 0;
        for (&cell, value) in &self.changed {
            put_number(out, (cell - next) as u64);
            out.extend_from_slice(value);
            next = cell + 1;
        }
    }

    /// Whether nothing has been changed.
    pub fn is_empty(&self) -> bool {
        self.changed.is_empty()
    }
}

/// An image that consists of a header followed by arrays, in order.
pub struct Frozen {
    head: Vec<u8>,
    arrays: std::vec::IntoIter<Cells>,
    /// The array being written, and its next chunk.
    current: Option<(Cells, usize)>,
}

impl Frozen {
    /// The arrays keep sharing their chunks with the originals.
    pub fn new(head: Vec<u8>, arrays: Vec<Cells>) -> Frozen {
        Frozen { head, arrays: arrays.into_iter(), current: None }
    }
}

impl Image for Frozen {
    fn write(&mut self, out: &mut Vec<u8>, budget: usize) -> bool {
        let end = out.len().saturating_add(budget);
        out.append(&mut self.head);
        while out.len() < end {
            if self.current.is_none() {
                self.current = self.arrays.next().map(|cells| (cells, 0));
            }
            let Some((cells, next)) = &mut self.current else { return false };
            if write_run(cells, next, out) {
                self.current = None;
            }
        }
        true
    }
}

/// Writes the length of a run of zero chunks and the chunk after it. Returns whether the array ends
/// there.
fn write_run(cells: &Cells, next: &mut usize, out: &mut Vec<u8>) -> bool {
    let count = chunks(cells.len);
    if count <= 1 {
        let chunk = (count == 1).then(|| cells.chunk(0)).flatten();
        out.extend_from_slice(chunk.unwrap_or(&ZEROS[..cells.len]));
        return true;
    }
    let start = *next;
    let found = (start..count).find_map(|number| Some((number, cells.chunk(number)?)));
    let (number, chunk) = found.unwrap_or((count, &[]));
    put_number(out, (number - start) as u64);
    out.extend_from_slice(chunk);
    *next = number + 1;
    *next >= count
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn bytes(cells: &Cells) -> Vec<u8> {
        let mut out = Vec::new();
        cells.view().copy_to(0, cells.len(), &mut out);
        out
    }

    fn image(cells: &Cells, budget: usize) -> Vec<u8> {
        let (mut frozen, mut out) = (Frozen::new(Vec::new(), vec![cells.clone()]), Vec::new());
        while frozen.write(&mut out, budget) {}
        out
    }

    proptest! {
        /// Against a plain array, through drafts, deltas, snapshots and images.
        #[test]
        fn like_an_array(len in 0usize..50, tail in 0usize..CHUNK, changes in prop::collection::vec((any::<usize>(), any::<u32>()), 0..40), budget in 1usize..9000) {
            let len = (len * 700 * 4 + tail) & !3;
            let (mut plain, mut cells) = (vec![0u8; len], Cells::new(len));
            for round in changes.chunks(7) {
                let before = cells.clone();
                let mut draft = Draft::<4>::new(cells.view());
                for (at, value) in round {
                    if len > 0 {
                        let at = at % (len / 4);
                        draft.set(at, value.to_le_bytes());
                        prop_assert_eq!(draft.get(at), value.to_le_bytes());
                        plain[at * 4..][..4].copy_from_slice(&value.to_le_bytes());
                    }
                }
                let mut delta = Vec::new();
                draft.put(&mut delta);
                let kept = bytes(&before);
                cells.apply::<4>(&mut Reader::new(&delta)).expect("well formed");
                prop_assert_eq!(bytes(&before), kept, "a snapshot does not change");
            }
            prop_assert_eq!(bytes(&cells), plain.clone());
            let image = image(&cells, budget);
            let mut reader = Reader::new(&image);
            let read = Cells::read(len, &mut reader).expect("well formed");
            prop_assert!(reader.is_empty());
            prop_assert_eq!(bytes(&read), plain.clone());
            let view = View::read(len, &mut Reader::new(&image)).expect("well formed");
            let mut copy = Vec::new();
            view.copy_to(0, len, &mut copy);
            prop_assert_eq!(copy, plain);
        }

        #[test]
        fn any_bytes_are_read_without_panic(len in 0usize..1_000_000, bytes: Vec<u8>) {
            let _ = Cells::read(len, &mut Reader::new(&bytes));
            let _ = View::read(len, &mut Reader::new(&bytes));
            let _ = Cells::new(len).apply::<8>(&mut Reader::new(&bytes));
        }
    }

    #[test]
    fn used_cells_include_the_changes_of_a_draft() {
        let mut cells = Cells::new(2 * CHUNK + 10);
        [1, 3, 2 * CHUNK + 9].into_iter().for_each(|cell| cells.set(cell, [1]));
        let mut draft = Draft::<1>::new(cells.view());
        for (cell, value) in [(1, 0), (2, 1), (3, 2), (CHUNK, 1)] {
            draft.set(cell, [value]);
        }
        let used = [0, 1, 2].map(|chunk| draft.used_cells(chunk));
        assert_eq!(used, [vec![2, 3], vec![CHUNK], vec![2 * CHUNK + 9]]);
    }

    #[test]
    fn zeros_take_no_space() {
        let mut cells = Cells::new(100 << 20);
        assert!(image(&cells, usize::MAX).len() < 8 && cells.heap_bytes() < 1024);
        cells.set(50 << 20, [1]);
        assert!(image(&cells, usize::MAX).len() < CHUNK + 16);
        assert!(!cells.overwrite((100 << 20) - 1, b"ab") && cells.overwrite(CHUNK - 1, b"ab"));
        assert_eq!((cells.view().get(CHUNK - 1), cells.view().get(CHUNK)), (*b"a", *b"b"));
    }
}

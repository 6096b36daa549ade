//! Consecutive entries, packed.
//!
//! A chunk corresponds to a node of a Redis stream, a listpack in its radix tree. Node boundaries
//! are visible to clients, because approximate trimming removes whole nodes. Chunks therefore end
//! where Redis's nodes do, and a chunk tracks how long its node would be and how many deleted
//! entries it would still contain.
//!
//! ```text
//! chunk = names entry*                     the names are the first entry's
//! names = count word{count}
//! entry = head [names] word{count}         the names only if they are not the chunk's
//! head  = byte [ms] seq
//! ```
//!
//! Bit 0 of a head's byte is set if the entry uses the chunk's names. The other bits are the
//! milliseconds since the previous entry (for the first, since the chunk's ID); if all are set, a
//! number `ms` follows. `seq` is the difference of the sequence numbers if the milliseconds are
//! equal, and otherwise the sequence number. Deleted entries are removed.

use std::sync::Arc;

use ferric_engine::Malformed;

use super::Id;
use super::runs::{Ordered, SHORT_RUN};
use super::slice::Slice;
use super::word::{Word, listpack_int, skip_words, take_words};
use crate::wire::{Reader, put_number};

/// The names are the chunk's.
const SAME_NAMES: u8 = 1;

/// One empty name.
const BLANK_NAMES: &[u8] = &[1, 0];

/// Milliseconds that do not fit the first byte of a head.
const MS_ESCAPE: u64 = 127;

/// Longest head: the byte, and two numbers.
const MAX_HEAD: usize = 21;

/// Bytes of a listpack without elements.
const EMPTY_LISTPACK: usize = 7;

/// A chunk's metadata, available without reading its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// The identifier of its first entry, which may have been deleted since.
    pub first: Id,
    /// The identifier of the entry added last, which may have been deleted since.
    pub last: Id,
    /// The ID of the last remaining entry; `first` if there is none.
    pub tail: Id,
    /// Number of entries.
    pub live: u32,
    /// Number of entries that were deleted.
    pub dead: u32,
    /// Bytes that Redis's node would have.
    pub node_len: u64,
    /// Bytes of the names in front of the entries.
    pub names_len: u32,
}

/// An entry to be added.
#[derive(Clone, Copy)]
pub struct Item<'a> {
    id: Id,
    /// Number of fields.
    count: usize,
    /// Their names, with their count in front.
    names: &'a [u8],
    names_listpack: usize,
    values: &'a [u8],
    values_listpack: usize,
}

impl<'a> Item<'a> {
    /// Reads the names and values of the entry `id`.
    ///
    /// # Errors
    /// The entry is truncated or has no field.
    pub fn read(reader: &mut Reader<'a>, id: Id) -> Result<Item<'a>, Malformed> {
        let start = reader.rest();
        let count = reader.size()?;
        let (_, names_listpack) = take_words(reader, count)?;
        let names = &start[..start.len() - reader.rest().len()];
        let (values, values_listpack) = take_words(reader, count)?;
        if count == 0 || u32::try_from(names.len()).is_err() {
            return Err(Malformed);
        }
        Ok(Item { id, count, names, names_listpack, values, values_listpack })
    }

    /// An entry with one empty field.
    pub(super) fn blank(id: Id) -> Item<'static> {
        let len = Word::Text(&[]).listpack_len();
        Item {
            id,
            count: 1,
            names: BLANK_NAMES,
            names_listpack: len,
            values: &[0],
            values_listpack: len,
        }
    }

    /// Bytes of a node with this entry only, before the entry itself is added.
    fn empty_node(&self) -> usize {
        let (live, dead, end) = (0, 0, 0);
        EMPTY_LISTPACK
            + listpack_int(live)
            + listpack_int(dead)
            + listpack_int(self.count as i64)
            + self.names_listpack
            + listpack_int(end)
    }

    /// Bytes that the entry adds to a node that begins with `first`.
    fn in_node(&self, first: Id, same_names: bool) -> usize {
        let mut elements = self.count as i64 + 3;
        let mut len = listpack_int(0)
            + listpack_int(self.id.ms.wrapping_sub(first.ms) as i64)
            + listpack_int(self.id.seq.wrapping_sub(first.seq) as i64)
            + self.values_listpack;
        if !same_names {
            elements += self.count as i64 + 1;
            len += listpack_int(self.count as i64) + self.names_listpack;
        }
        len + listpack_int(elements)
    }
}

/// A chunk, or a slice of a page that represents several chunks.
#[derive(Debug)]
pub struct Chunk {
    head: Head,
    bytes: Vec<u8>,
    page: Option<Box<Slice>>,
}

/// Chunks are shared and copied on write, most often to append an entry.
impl Clone for Chunk {
    fn clone(&self) -> Chunk {
        /// Spare capacity for a typical entry, in bytes.
        const ENTRY: usize = 128;
        let mut bytes = Vec::with_capacity(self.bytes.len() + ENTRY);
        bytes.extend_from_slice(&self.bytes);
        Chunk { head: self.head, bytes, page: self.page.clone() }
    }
}

impl Ordered for Arc<Chunk> {
    type Key = Id;
    type OwnedKey = Id;
    const MAX_RUN: usize = SHORT_RUN;

    fn key(&self) -> &Id {
        &self.head.first
    }
}

impl Chunk {
    /// A chunk of one entry.
    pub fn new(item: &Item<'_>) -> Chunk {
        let head = Head {
            first: item.id,
            last: item.id,
            tail: item.id,
            live: 0,
            dead: 0,
            node_len: item.empty_node() as u64,
            names_len: item.names.len() as u32,
        };
        let mut chunk = Chunk { head, bytes: item.names.to_vec(), page: None };
        chunk.push(item);
        chunk
    }

    /// A placeholder for the chunks of a slice; `head` summarises their heads.
    pub(super) fn in_page(head: Head, slice: Slice) -> Chunk {
        Chunk { head, bytes: Vec::new(), page: Some(Box::new(slice)) }
    }

    /// A copy of a chunk that has been checked.
    pub(super) fn copy_of(view: View<'_>) -> Chunk {
        Chunk { head: view.head, bytes: view.bytes.to_vec(), page: None }
    }

    /// [`Chunk::copy_of`], with blank names in place of [unused ones](View::has_unused_names).
    pub(super) fn without_unused_names(view: View<'_>) -> Chunk {
        if !view.has_unused_names() {
            return Chunk::copy_of(view);
        }
        let head = Head { names_len: BLANK_NAMES.len() as u32, ..view.head };
        Chunk { head, bytes: [BLANK_NAMES, view.entries().reader.rest()].concat(), page: None }
    }

    /// The slice, if this is a placeholder for chunks in a page.
    #[inline]
    pub(super) fn slice(&self) -> Option<&Slice> {
        self.page.as_deref()
    }

    /// The ID of its first entry.
    pub(super) fn first_entry(&self) -> Option<Id> {
        self.view().first_entry()
    }

    /// The chunk's metadata.
    pub fn head(&self) -> Head {
        self.head
    }

    /// Read access.
    #[inline]
    pub fn view(&self) -> View<'_> {
        View { head: self.head, bytes: &self.bytes, page: self.slice() }
    }

    /// Length of the packed entries in bytes.
    pub fn packed_len(&self) -> usize {
        self.bytes.len()
    }

    /// Adds an entry, whose identifier is greater than those of all others.
    pub fn push(&mut self, item: &Item<'_>) {
        let head = &mut self.head;
        let same = self.bytes.get(..head.names_len as usize) == Some(item.names);
        put_head(&mut self.bytes, head.tail, item.id, same);
        if !same {
            self.bytes.extend_from_slice(item.names);
        }
        self.bytes.extend_from_slice(item.values);
        head.recount(head.live.saturating_add(1), head.dead);
        head.node_len = head.node_len.saturating_add(item.in_node(head.first, same) as u64);
        (head.last, head.tail) = (item.id, item.id);
    }

    /// Releases the spare capacity for further entries.
    pub fn close(&mut self) {
        self.bytes.shrink_to_fit();
    }

    /// Removes the entries from `low` to `high` and returns their number.
    pub fn remove(&mut self, low: Id, high: Id) -> u32 {
        let mut entries = self.view().entries();
        let (mut base, mut start) = (entries.previous, entries.offset());
        let mut removed = 0;
        let mut follower = None;
        while let Some(entry) = entries.next() {
            if entry.id > high {
                follower = Some((entry.id, entry.own_names.is_none(), entries.body));
                break;
            }
            if entry.id >= low {
                removed += 1;
            } else {
                (base, start) = (entry.id, entries.offset());
            }
        }
        if removed == 0 {
            return 0;
        }
        match follower {
            None => {
                self.bytes.truncate(start);
                self.head.tail = base;
            }
            Some((id, same, body)) => {
                let mut head = Vec::with_capacity(MAX_HEAD);
                put_head(&mut head, base, id, same);
                self.bytes.splice(start..body, head);
            }
        }
        if self.bytes.len() < self.bytes.capacity() / 2 {
            self.bytes.shrink_to_fit();
        }
        self.head.recount(
            self.head.live.saturating_sub(removed),
            self.head.dead.saturating_add(removed),
        );
        removed
    }

    /// Validates an untrusted chunk and copies it.
    ///
    /// # Errors
    /// The entries do not match the head or are out of order.
    pub fn check(view: View<'_>) -> Result<Chunk, Malformed> {
        let View { head, bytes, .. } = view;
        // No names marks a slice: a real chunk's names take at least the byte of their count.
        if head.names_len == 0 {
            return Ok(Chunk::in_page(head, Slice::read(bytes, head)?));
        }
        let mut entries = view.entries();
        let (mut live, mut tail) = (0u32, None);
        let mut names = Reader::new(entries.names);
        take_names(&mut names)?;
        if !names.is_empty() {
            return Err(Malformed);
        }
        while let Some(entry) = entries.read()? {
            let in_order = match tail {
                None => entry.id >= head.first,
                Some(tail) => entry.id > tail,
            };
            if !in_order {
                return Err(Malformed);
            }
            (live, tail) = (live + 1, Some(entry.id));
        }
        if live != head.live || tail.unwrap_or(head.first) != head.tail {
            return Err(Malformed);
        }
        Ok(Chunk::copy_of(view))
    }
}

impl Head {
    /// Changes the entry counts, and the node's length, which includes their encoding.
    fn recount(&mut self, live: u32, dead: u32) {
        let len =
            |live, dead| (listpack_int(i64::from(live)) + listpack_int(i64::from(dead))) as u64;
        let other = self.node_len.saturating_add(len(live, dead));
        self.node_len = other.saturating_sub(len(self.live, self.dead));
        (self.live, self.dead) = (live, dead);
    }
}

/// Appends the head of the entry `id`, which comes after `previous`.
#[inline]
fn put_head(out: &mut Vec<u8>, previous: Id, id: Id, same_names: bool) {
    let ms = id.ms.wrapping_sub(previous.ms);
    out.push((ms.min(MS_ESCAPE) as u8) << 1 | u8::from(same_names));
    if ms >= MS_ESCAPE {
        put_number(out, ms);
    }
    put_number(out, if ms == 0 { id.seq.wrapping_sub(previous.seq) } else { id.seq });
}

/// Read access to a chunk.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// The chunk's metadata.
    pub head: Head,
    /// The entries.
    pub bytes: &'a [u8],
    /// The slice, if this is a placeholder without entries of its own.
    pub(super) page: Option<&'a Slice>,
}

impl<'a> View<'a> {
    /// The ID of the first entry.
    pub(super) fn first_entry(&self) -> Option<Id> {
        self.page.map(|slice| slice.first_entry).or_else(|| Some(self.entries().next()?.id))
    }

    /// Whether the chunk's names are only those of deleted entries.
    pub(super) fn has_unused_names(&self) -> bool {
        let mut entries = self.entries();
        entries.names != BLANK_NAMES && entries.all(|entry| entry.own_names.is_some())
    }

    /// The entries in order.
    #[inline]
    pub fn entries(&self) -> Entries<'a> {
        let (names, entries) =
            self.bytes.split_at_checked(self.head.names_len as usize).unwrap_or_default();
        Entries {
            len: self.bytes.len(),
            names,
            reader: Reader::new(entries),
            previous: self.head.first,
            body: 0,
        }
    }
}

/// An entry.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// Its identifier.
    pub id: Id,
    /// The chunk's names.
    names: &'a [u8],
    /// The entry's own names, if they differ from the chunk's.
    own_names: Option<&'a [u8]>,
    values: &'a [u8],
}

impl<'a> Entry<'a> {
    /// Its fields: how many, and their names and values.
    #[inline]
    pub fn fields(&self) -> (usize, Fields<'a>) {
        let mut names = Reader::new(self.own_names.unwrap_or(self.names));
        let count = names.size().unwrap_or(0);
        (count, Fields { names, values: Reader::new(self.values), left: count })
    }
}

/// Names and values.
#[derive(Clone)]
pub struct Fields<'a> {
    names: Reader<'a>,
    values: Reader<'a>,
    left: usize,
}

impl<'a> Iterator for Fields<'a> {
    type Item = (Word<'a>, Word<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        Some((Word::read(&mut self.names).ok()?, Word::read(&mut self.values).ok()?))
    }
}

/// Entries in order.
#[derive(Clone)]
pub struct Entries<'a> {
    len: usize,
    names: &'a [u8],
    reader: Reader<'a>,
    previous: Id,
    /// Offset of the body (the part after the head) of the entry read last.
    body: usize,
}

impl<'a> Entries<'a> {
    /// Where the next entry begins.
    fn offset(&self) -> usize {
        self.len - self.reader.rest().len()
    }

    /// The next entry.
    #[inline]
    fn read(&mut self) -> Result<Option<Entry<'a>>, Malformed> {
        if self.reader.is_empty() {
            return Ok(None);
        }
        let byte = self.reader.byte()?;
        let mut ms = u64::from(byte >> 1);
        if ms == MS_ESCAPE {
            ms = self.reader.number()?;
        }
        let seq = self.reader.number()?;
        let base = if ms == 0 { self.previous.seq } else { 0 };
        let id = Id::new(self.previous.ms.wrapping_add(ms), base.wrapping_add(seq));
        self.body = self.offset();
        let own_names = match byte & SAME_NAMES {
            0 => Some(take_names(&mut self.reader)?),
            _ => None,
        };
        let count = Reader::new(own_names.unwrap_or(self.names)).size()?;
        let start = self.reader.rest();
        skip_words(&mut self.reader, count)?;
        let values = &start[..start.len() - self.reader.rest().len()];
        self.previous = id;
        Ok(Some(Entry { id, names: self.names, own_names, values }))
    }
}

fn take_names<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], Malformed> {
    let start = reader.rest();
    let count = reader.size()?;
    skip_words(reader, count)?;
    Ok(&start[..start.len() - reader.rest().len()])
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    /// Chunks are validated on creation, so decoding cannot fail here.
    #[inline]
    fn next(&mut self) -> Option<Entry<'a>> {
        self.read().ok().flatten()
    }
}

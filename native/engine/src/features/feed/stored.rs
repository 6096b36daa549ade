//! Reads the log as changes of how values are stored, for a store that keeps copies of some.

use super::{Event, FeedError, Kept, Reader, spaces};
use crate::Lsn;
use crate::format::meta::Meta;
use crate::format::record::Kind;
use crate::format::record::delta::{DeltaHead, changes};
use crate::format::spaces::{PAGES, RESERVED};
use crate::keyspace::paged::PageId;
use crate::store::pages::keys::{self, Parsed, UNCHANGED};

/// One record of the log. Keys of the reserved key space are included.
#[derive(Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Stored<'a> {
    /// The key has a new value, or its value has a new form.
    Replaced { space: u16, key: &'a [u8] },
    /// A root has a new base, unless the value has only now become a root.
    Rebased { space: u16, key: &'a [u8] },
    /// The key is gone.
    Deleted { space: u16, key: &'a [u8] },
    /// The record at `address` has changed the key's object.
    Changed { space: u16, key: &'a [u8], meta: Meta, is_root: bool, address: Lsn, delta: Vec<u8> },
    /// A new page. A delta that refers to it follows those of its batch directly.
    Page(PageId, &'a [u8]),
    /// A holder of pages, which may lie between them and their delta.
    Holder,
    /// The key space was emptied.
    Flushed { space: u16 },
    /// Key spaces were swapped.
    Swapped,
    /// Anything else.
    Nothing,
}

impl Reader<'_> {
    /// The next record; `None` at the end. The position must be between two records.
    ///
    /// # Errors
    /// See [`FeedError`]. The reader is of no further use.
    pub fn read_stored(&mut self) -> Result<Option<Stored<'_>>, FeedError> {
        if self.position.is_at_frame_end() {
            if !self.enter_next_frame()? {
                return Ok(None);
            } else if self.position.is_at_frame_end() {
                return Ok(Some(Stored::Nothing));
            }
        }
        self.kept = Kept::Changes;
        let mut header = self.read_record()?;
        if header.kind == Kind::Spaces {
            return Ok(Some(match self.next_of_table(&header)? {
                Event::Nothing => Stored::Nothing,
                Event::Flush { space } => Stored::Flushed { space },
                _ => Stored::Swapped,
            }));
        }
        let is_unchanged =
            header.space == UNCHANGED.space && self.record.starts_with(UNCHANGED.key);
        if is_unchanged {
            self.position.offset += header.total_len();
            header = self.read_record()?;
        }
        let (core, address) = (self.source.core, self.position.address + self.position.offset);
        self.position.offset += header.total_len();
        let (key, value) = self.record.split_at(header.key_len as usize);
        let space = match header.space {
            PAGES => {
                return Ok(Some(match keys::parse(key).filter(|_| header.kind == Kind::Put) {
                    Some(Parsed::Page(id)) => Stored::Page(id, value),
                    Some(Parsed::Holder(_)) => Stored::Holder,
                    None => Stored::Nothing,
                }));
            }
            // It has expired here, and another store may have its own record of that name.
            RESERVED if is_unchanged && header.kind == Kind::Delete => None,
            RESERVED => Some(core.reserved_space()),
            generation => spaces::space_of(&self.position.spaces, generation),
        };
        let Some(space) = space else { return Ok(Some(Stored::Nothing)) };
        Ok(Some(match header.kind {
            Kind::Put if is_unchanged => Stored::Rebased { space, key },
            Kind::Put | Kind::PutCompressed | Kind::Shared => Stored::Replaced { space, key },
            Kind::Delete => Stored::Deleted { space, key },
            Kind::Delta => {
                let parts = DeltaHead::decode(value).and_then(|it| changes(it.1).collect());
                let parts: Vec<&[u8]> = parts.ok_or(FeedError::Corrupt(address))?;
                let meta = Meta::of(&header);
                let (is_root, delta) = (core.is_root(meta), parts.concat());
                Stored::Changed { space, key, meta, is_root, address, delta }
            }
            Kind::Base | Kind::BasePart | Kind::Spaces => Stored::Nothing,
        }))
    }
}

//! Reads the log with all values and deltas, for a reader that repeats each change elsewhere.

use std::borrow::Cow;

use super::{Event, FeedError, Kept, Reader, spaces};
use crate::Lsn;
use crate::format::meta::Meta;
use crate::format::record::delta::{DeltaHead, changes};
use crate::format::record::{Header, Kind, expiry_mark};
use crate::format::spaces::{PAGES, RESERVED};
use crate::store::pages::keys::{REBASED, UNCHANGED};

/// One record of the log. Keys of the reserved key space are included.
#[derive(Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Logged<'a> {
    /// The record at `address` is now the key's newest.
    Key { space: u16, key: &'a [u8], meta: Meta, address: Lsn, effect: Effect<'a> },
    /// The key space was emptied.
    Flush { space: u16 },
    /// Two key spaces have exchanged their contents.
    Swap { spaces: (u16, u16) },
    /// Keys have expired without tombstones; see [`crate::Observer::repeats_log`].
    ExpiryMark,
    /// Anything else.
    Nothing,
}

/// What a record does to its key. Earlier records are read through [`super::Past`].
#[derive(Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Effect<'a> {
    /// The value has this image.
    Put(&'a [u8]),
    /// The value is one that another key has had.
    Shared,
    /// The value is the same, with a new base.
    Rebased,
    /// The delta applies to the value of the record `previous`. Unless it `is_visible`, it changes
    /// only how the value is stored.
    Delta { previous: Lsn, delta: Cow<'a, [u8]>, is_visible: bool },
    /// The key is gone. Its last record may be at `ended`.
    Deleted { ended: Lsn },
}

impl Reader<'_> {
    /// The next record; `None` at the end. It takes the memory for a long value from the budget.
    ///
    /// # Errors
    /// See [`FeedError`]. The reader is of no further use, except after [`FeedError::WouldBlock`].
    pub fn read_logged(&mut self) -> Result<Option<Logged<'_>>, FeedError> {
        if self.position.is_at_frame_end() {
            return Ok(self.enter_next_frame()?.then_some(Logged::Nothing));
        }
        self.kept = Kept::Values;
        let header = self.read_record()?;
        if header.kind == Kind::Spaces {
            return Ok(Some(match self.next_of_table(&header)? {
                Event::Flush { space } => Logged::Flush { space },
                Event::Swap { spaces } => Logged::Swap { spaces },
                _ => Logged::Nothing,
            }));
        }
        let (header, is_visible) = self.pass_marker(header)?;
        let address = self.position.address + self.position.offset;
        self.position.offset += header.total_len();
        let (key, value) = self.record.split_at(header.key_len as usize);
        let space = match header.space {
            _ if expiry_mark::time_of(&header, key).is_some() => {
                return Ok(Some(Logged::ExpiryMark));
            }
            RESERVED => Some(self.source.core.reserved_space()),
            generation => spaces::space_of(&self.position.spaces, generation),
        };
        let Some(space) = space else { return Ok(Some(Logged::Nothing)) };
        let effect = match header.kind {
            Kind::Put if is_visible => Effect::Put(value),
            Kind::Put | Kind::Base => Effect::Rebased,
            Kind::Shared => Effect::Shared,
            Kind::Delete => {
                Effect::Deleted { ended: value.try_into().map_or(0, Lsn::from_le_bytes) }
            }
            Kind::Delta => delta_of(value, is_visible).ok_or(FeedError::Corrupt(address))?,
            Kind::BasePart => return Ok(Some(Logged::Nothing)),
            Kind::PutCompressed | Kind::Spaces => return Err(FeedError::Corrupt(address)),
        };
        Ok(Some(Logged::Key { space, key, meta: Meta::of(&header), address, effect }))
    }

    /// If the record that has been read is a marker, reads the next one. Returns the header, and
    /// whether that record changes what clients see.
    fn pass_marker(&mut self, header: Header) -> Result<(Header, bool), FeedError> {
        let (key, value) = self.record.split_at(header.key_len as usize);
        if header.space != PAGES || key != UNCHANGED.key && key != REBASED.key {
            return Ok((header, true));
        }
        let expected = (key == REBASED.key).then(|| <[u8; 8]>::try_from(value).ok());
        self.position.offset += header.total_len();
        let marked = self.read_record();
        let header = marked.inspect_err(|_| self.position.offset -= header.total_len())?;
        let image = &self.record[header.key_len as usize..];
        let digest = || self.source.core.base_digest(header.tag, header.expiry_ms, image);
        Ok((header, expected.is_some_and(|expected| expected != Some(digest()))))
    }
}

fn delta_of(value: &[u8], is_visible: bool) -> Option<Effect<'_>> {
    let (head, rest) = DeltaHead::decode(value)?;
    let mut parts = changes(rest);
    let mut delta = Cow::Borrowed(parts.next()??);
    for part in parts {
        delta.to_mut().extend_from_slice(part?);
    }
    Some(Effect::Delta { previous: head.previous.address(), delta, is_visible })
}

//! Reads the committed log as a sequence of changes to keys.
//!
//! A reader takes no lock and leaves no trace, so it costs writers nothing. It verifies and
//! returns one record at a time, and needs memory only for that record's key and a bounded value,
//! however large the frame is.

mod logged;
mod notes;
mod past;
mod position;
mod source;
mod spaces;
mod stored;

pub use crate::store::core::ReaderHold;
pub use logged::{Effect, Logged};
pub use past::Past;
pub use position::Position;
pub use source::Archived;
pub use stored::Stored;

use crate::Lsn;
use crate::base::account::HeldRecord;
use crate::base::crc;
use crate::engine::Engine;
use crate::format::meta::Meta;
use crate::format::record::frame::{BLOCK, Frame};
use crate::format::record::{HEADER, Header, Kind, checksum, u32_at};
use crate::format::spaces::{PAGES, SpaceTable};
use crate::log::Waiter;
use crate::log::notes::NOTE;
use crate::store::access::{Access, Key};
use crate::store::pages::keys::UNCHANGED;
use source::Source;

/// The longest value that an [`Event::Put`] carries.
pub const MAX_VALUE: usize = 1 << 20;
/// The longest record that is read where blocking is not allowed.
const MAX_QUICK_RECORD: u64 = 64 << 10;
/// The fixed cost of reading a record, in bytes, on top of its length.
const RECORD_WORK: u64 = 128;

/// The change that a record made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Event<'a> {
    /// The key has this image as its value.
    Put { space: u16, key: &'a [u8], meta: Meta, value: &'a [u8] },
    /// The key exists with this metadata. Its value is too long, or is spread over several records.
    Changed { space: u16, key: &'a [u8], meta: Meta },
    /// The key is gone.
    Delete { space: u16, key: &'a [u8] },
    /// The key space is empty.
    Flush { space: u16 },
    /// Two key spaces have exchanged their contents.
    Swap { spaces: (u16, u16) },
    /// No visible change: a hidden key, a new base or new pages of a value, or an empty frame.
    Nothing,
}

/// Why the log cannot be read at a position.
#[derive(Debug, thiserror::Error)]
pub enum FeedError {
    /// The reader was not allowed to block, or the memory for a long value is not available.
    #[error("reading the log would block")]
    WouldBlock,
    /// Compaction has removed [`Position::next_frame`].
    #[error("that part of the log has been compacted")]
    Missing,
    /// The position is not part of this log.
    #[error("the log has diverged")]
    Diverged,
    /// [`Position::next_frame`] is corrupt.
    #[error("the log is corrupt at address {0}")]
    Corrupt(Lsn),
    /// A disk read failed, or the log failed to commit.
    #[error("{0}")]
    Io(std::io::Error),
}

/// Reads the frames that were committed when the reader was created.
pub struct Reader<'a> {
    source: Source<'a>,
    position: Position,
    work: u64,
    /// The key of the current record, and its value if that is short.
    record: Vec<u8>,
    memory: Option<HeldRecord>,
    /// The events of the table at the position, once they are known.
    arrangement: Option<(Vec<Event<'static>>, SpaceTable)>,
    kept: Kept,
}

/// The values that a reader copies.
#[derive(Clone, Copy)]
enum Kept {
    Short,
    /// Deltas and pages, whatever their length.
    Changes,
    /// All but pages and the parts of bases.
    Values,
    Notes,
}

impl Engine {
    /// Creates a reader that continues at `position`. Frames that `archived` contains are read from
    /// there.
    ///
    /// # Errors
    /// See [`FeedError`].
    pub fn read_changes<'a>(
        &'a self,
        position: Position,
        archived: Option<&'a Archived>,
        may_block: bool,
    ) -> Result<Reader<'a>, FeedError> {
        let source = Source::new(self.core(), archived, may_block);
        let (record, arrangement) = (Vec::new(), None);
        let memory = None;
        let mut reader =
            Reader { source, position, work: 0, record, memory, arrangement, kept: Kept::Short };
        reader.verify_position()?;
        Ok(reader)
    }

    /// The end of the committed log, once that includes everything below `after`.
    ///
    /// # Errors
    /// See [`FeedError`].
    pub fn feed_position(&self, after: Lsn, may_block: bool) -> Result<Position, FeedError> {
        let core = &**self.core();
        // A flush or swap holds every shard from logging its table until that is published.
        let shard = if may_block {
            Some(core.keyspace.shards()[0].read())
        } else {
            core.keyspace.shards()[0].try_read()
        };
        let shard = shard.ok_or(FeedError::WouldBlock)?;
        let arranged = shard.spaces.iter().map(|space| space.lsn).max().unwrap_or(0);
        let spaces = core.keyspace.spaces().logged.lock().clone();
        let mut source = Source::new(core, None, may_block);
        drop(shard);
        let (end, arranged) = (source.end, arranged.max(core.log.recovered_end()));
        let (number, address, term) = (end.number - 1, end.position, end.term);
        let mut position =
            Position { number, address, len: 0, term, digest: 0, offset: 0, part: 0, spaces };
        if let Some(frame) = source.last_frame()? {
            position.enter(&frame);
            position.offset = frame.len;
        }
        if after.max(arranged) <= end.position {
            return Ok(position);
        } else if !may_block {
            return Err(FeedError::WouldBlock);
        }
        let committed = core.log.await_durable(after.max(arranged));
        committed.map_err(|why| FeedError::Io(std::io::Error::other(why)))?;
        // The table may be newer than the position, but is right again once its record is passed.
        let mut reader = self.read_changes(position, None, true)?;
        while reader.read()?.is_some() {}
        Ok(reader.position)
    }

    /// Prepares frames from an archive for a reader; `None` if they are not frames of this log.
    pub fn archived_frames(&self, frames: Vec<u8>) -> Option<Archived> {
        Archived::new(frames, self.core().storage.log_id())
    }

    /// Calls `waiter` when the committed log extends past `end`, or the log fails. Unlike
    /// [`Engine::wait_durable`], this causes no sync. Returns the waiter if there is nothing to
    /// wait for.
    pub fn wait_commit_after(&self, end: Lsn, waiter: Waiter) -> Option<Waiter> {
        self.core().log.wait_commit_after(end, waiter)
    }
}

impl Access<'_> {
    /// Addresses a key of the reserved key space.
    pub fn reserved_key<'k>(&self, bytes: &'k [u8]) -> Key<'k> {
        self.key(self.core().reserved_space(), self.core().shard_of(bytes), bytes)
    }

    /// Where the log segment with this address begins, unless compaction has removed it.
    pub fn segment_start(&self, address: Lsn) -> Option<Lsn> {
        let segments = &self.core().log.segments;
        segments.number_of(address).map(|number| segments.start(number))
    }

    /// Bytes of committed log from `address` on.
    pub fn log_after(&self, address: Lsn) -> u64 {
        self.core().log.durable().saturating_sub(address)
    }

    /// Bytes that cannot move to the cloud tier although they should, while the log is kept from
    /// `address` on. Only compacted segments move.
    pub fn held_from_cloud(&self, address: Lsn) -> u64 {
        let core = self.core();
        let target = core.storage.remote().offload().and_then(|cloud| cloud.local_target(core));
        target.map_or(0, |target| self.log_after(address).saturating_sub(target))
    }
}

impl Reader<'_> {
    /// The position after the last event.
    pub fn position(&self) -> &Position {
        &self.position
    }

    /// Where the committed log ended when the reader was made.
    pub fn end(&self) -> Lsn {
        self.source.end.position
    }

    /// The work done so far, in bytes.
    pub fn work(&self) -> u64 {
        self.work
    }

    /// The next event; `None` at the end. After an error, the position is that of the failed read.
    ///
    /// # Errors
    /// See [`FeedError`].
    pub fn read(&mut self) -> Result<Option<Event<'_>>, FeedError> {
        if self.position.is_at_frame_end() {
            if !self.enter_next_frame()? {
                return Ok(None);
            } else if self.position.is_at_frame_end() {
                return Ok(Some(Event::Nothing));
            }
        }
        let header = self.read_record()?;
        if header.kind == Kind::Spaces {
            return self.next_of_table(&header).map(Some);
        }
        self.position.offset += header.total_len();
        if header.space == UNCHANGED.space && self.record.starts_with(UNCHANGED.key) {
            // Both records are passed at once, so that no position lies between them.
            let skipped = self.read_record();
            let skipped = skipped.inspect_err(|_| self.position.offset -= header.total_len())?;
            self.position.offset += skipped.total_len();
            return Ok(Some(Event::Nothing));
        }
        let Some(space) = spaces::space_of(&self.position.spaces, header.space) else {
            return Ok(Some(Event::Nothing));
        };
        let ((key, value), meta) =
            (self.record.split_at(header.key_len as usize), Meta::of(&header));
        Ok(Some(match header.kind {
            Kind::Put if value.len() == header.value_len as usize => {
                Event::Put { space, key, meta, value }
            }
            Kind::Put | Kind::PutCompressed | Kind::Delta | Kind::Shared => {
                Event::Changed { space, key, meta }
            }
            Kind::Delete => Event::Delete { space, key },
            // Only the background rewrite of a chain logs these.
            Kind::Base | Kind::BasePart | Kind::Spaces => Event::Nothing,
        }))
    }

    /// False at the end.
    fn enter_next_frame(&mut self) -> Result<bool, FeedError> {
        if self.position.next_frame() >= self.source.end.number {
            return Ok(false);
        }
        self.work += BLOCK;
        let frame = self.source.frame_after(&self.position)?;
        self.position.enter(&frame);
        Ok(true)
    }

    /// Checks that the position's frame matches this log's frame with the same number.
    fn verify_position(&mut self) -> Result<(), FeedError> {
        let (position, end) = (&mut self.position, self.source.end);
        if position.number >= end.number || position.unread() > end.position {
            return Err(FeedError::Diverged);
        }
        if position.len == 0 {
            return Ok(());
        }
        let is_same =
            |it: Frame| it.len == position.len && position::digest(&it) == position.digest;
        match self.source.frame_of(position).map(|frame| frame.is_some_and(is_same)) {
            Ok(true) => Ok(()),
            Ok(false) => Err(FeedError::Diverged),
            // A frame that has been read is not needed, as long as the next one is there.
            Err(FeedError::Missing) if position.is_at_frame_end() => {
                if position.next_frame() == end.number {
                    (position.address, position.len, position.offset) = (end.position, 0, 0);
                }
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Verifies the record at the position, and copies its key and a short value to `self.record`.
    fn read_record(&mut self) -> Result<Header, FeedError> {
        let Position { number, address: frame, offset, len, .. } = self.position;
        let (address, source) = (frame + offset, &mut self.source);
        let mut head = [0; HEADER];
        head.copy_from_slice(source.bytes(number, address, HEADER as u64)?);
        let header = Header::decode(&head).filter(|it| offset + it.total_len() <= len);
        let header = header.ok_or(FeedError::Corrupt(address))?;
        if self.arrangement.is_some() {
            return Ok(header);
        }
        if header.total_len() > MAX_QUICK_RECORD && !source.may_block {
            return Err(FeedError::WouldBlock);
        }
        self.work += RECORD_WORK + header.total_len();
        let (key_len, value_len) = (header.key_len as usize, header.value_len as usize);
        let is_kept = match self.kept {
            Kept::Values if header.space == PAGES => header.kind == Kind::Delete,
            Kept::Values => header.kind != Kind::BasePart,
            Kept::Changes => {
                matches!(header.kind, Kind::Delta | Kind::Spaces) || header.space == PAGES
            }
            Kept::Notes => (header.kind, header.space) == (NOTE.kind, NOTE.space),
            Kept::Short => value_len <= MAX_VALUE,
        };
        let kept = key_len + if is_kept { value_len } else { 0 };
        let held = self.memory.as_ref().map_or(MAX_VALUE as u64, HeldRecord::bytes);
        if matches!(self.kept, Kept::Values) && kept as u64 > held {
            self.record = Vec::new();
            self.memory = None;
            let core = source.core;
            let reserved =
                HeldRecord::reserve(core.residency.account(), kept as u64, &|| core.is_closed());
            self.memory = Some(reserved.map_err(|_| FeedError::WouldBlock)?);
            self.record.reserve_exact(kept);
        }
        let mut sum = checksum(address, &head);
        self.record.clear();
        for at in (0..key_len + value_len).step_by(MAX_VALUE) {
            let len = MAX_VALUE.min(key_len + value_len - at);
            let chunk = source.bytes(number, address + (HEADER + at) as u64, len as u64)?;
            sum = crc::append(sum, chunk);
            self.record.extend_from_slice(&chunk[..len.min(kept - self.record.len())]);
        }
        if sum == u32_at(&head, 0) { Ok(header) } else { Err(FeedError::Corrupt(address)) }
    }

    /// The next flush or swap of the table that has been read.
    fn next_of_table(&mut self, header: &Header) -> Result<Event<'static>, FeedError> {
        let position = &mut self.position;
        let (events, table) = match self.arrangement.take() {
            Some(known) => known,
            None => {
                let table = SpaceTable::decode(&self.record);
                let table = table.ok_or(FeedError::Corrupt(position.unread()))?;
                (spaces::events_between(&position.spaces, &table), table)
            }
        };
        let event = events.get(position.part as usize).copied();
        position.part += 1;
        if (position.part as usize) < events.len() {
            self.arrangement = Some((events, table));
        } else {
            (position.spaces, position.part) = (table, 0);
            position.offset += header.total_len();
        }
        Ok(event.unwrap_or(Event::Nothing))
    }
}

//! The file MEMBER: this node's identity, and its Raft hard state.
//!
//! Two blocks are written alternately, so that a crash during a write leaves the previous one
//! intact. The torn block is never needed: a message that depends on a block is sent only once it
//! is on disk.
//!
//! A member with an [`extension`](Member::extension) uses two larger slots after these blocks, and
//! erases the blocks, so that a version which knows nothing of membership changes refuses to start.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_io::{File, Io, OpenMode};
use thiserror::Error;

use crate::frame::{FrameId, Members};
use crate::history::History;
use crate::pending::TermAndVote;

/// The file's name, beside the store's directory.
pub const NAME: &str = "MEMBER";
/// The file's name while it is being created.
const TEMPORARY_NAME: &str = "MEMBER.new";

const BLOCK: usize = 4096;
const MAGIC: &[u8; 8] = b"FERMEMB1";
/// Bytes of a slot, and the magic number of its contents.
const SLOT: usize = 128 << 10;
const EXTENDED_MAGIC: &[u8; 8] = b"FERMEMB2";
/// The longest [`Member::extension`], in bytes.
pub const MAX_EXTENSION: usize = SLOT - BLOCK;
/// The maximum number of IDs in each list of members.
const MAX_MEMBERS: usize = 100;
/// The maximum length of the name of the store's directory, in bytes.
const MAX_NAME: usize = 255;

/// The contents of MEMBER.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The cluster's identity.
    pub cluster: u128,
    /// This node's ID: random, and never 0. The ID is lost with the disk, so a node never votes
    /// twice under an old ID.
    pub node: u64,
    /// The Raft group within the cluster.
    pub group: u32,
    /// Term and vote.
    pub hard_state: TermAndVote,
    /// The group's members.
    pub members: Members,
    /// The frame whose change resulted in `members`.
    pub members_of: FrameId,
    /// The name of the store's directory. Changing only this field switches to another store.
    pub store: String,
    /// A frame that the log must reach: [`crate::Log::expected`]. It is the last frame after a
    /// graceful shutdown, a committed frame otherwise, and [`FrameId::end_of_term`] while the node
    /// recovers lost frames. `None` when the log is about to be truncated.
    pub end: Option<FrameId>,
    /// A number that changes whenever the node opens its store, which records it too. 0 if the
    /// store has no such record yet.
    pub stamp: u64,
    /// The longest election timeout, in milliseconds, on which a leader's lease may still rely:
    /// [`crate::Settings::promised_ms`].
    pub promised_ms: u64,
    /// Other members, each with a committed frame that it has acknowledged.
    pub acknowledged: Vec<(u64, FrameId)>,
    /// The terms of the log: [`crate::Log::history`]. Release 0.2.0 drops them.
    pub history: History,
    /// Set while a log that differs from the leader's is being replaced.
    pub divergence: Option<Divergence>,
    /// The caller's own state. Once it is not empty, it must never become empty again.
    pub extension: Vec<u8>,
}

/// How far a member has come with replacing a log of another history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Divergence {
    /// Its store is being moved to the directory with this number, from 1 to 254.
    Moving(u8),
    /// It has an empty store.
    AwaitsSnapshot,
}

/// Why MEMBER cannot be read or written.
#[derive(Debug, Error)]
pub enum MemberError {
    /// The file system reports an error.
    #[error("{NAME}: {0}")]
    Io(#[from] io::Error),
    /// Neither block is intact. This node may have voted, and does not know for whom.
    #[error(
        "{NAME} is corrupt, so this node cannot rejoin. If a majority of the cluster is healthy, \
         move the data directory away, start the node, and run `cluster replace` with its name"
    )]
    Corrupt,
    /// The file has no space for this many members, or for this long a name.
    #[error("{NAME} cannot hold {0}")]
    TooLarge(&'static str),
    /// The write would let this node vote twice in a term. Only a bug can cause that.
    #[error(
        "an invariant is violated: a node never lowers its term or changes its vote, but {stored:?} in \
         {NAME} was to become {refused:?}"
    )]
    Regression {
        /// What the file has, and keeps.
        stored: TermAndVote,
        /// What was to be written.
        refused: TermAndVote,
    },
}

/// The store's directory for the data directory `dir`: a subdirectory for a cluster node, otherwise
/// `dir` itself. For read-only callers.
#[must_use]
pub fn store_dir(io: &dyn Io, dir: &Path) -> PathBuf {
    let file = io.open(&dir.join(NAME), OpenMode::Read).ok();
    let member = file.and_then(|file| newest(&*file));
    member.map_or_else(|| dir.to_owned(), |(_, member)| dir.join(member.store))
}

/// The newest intact block, with the number of writes that preceded it.
fn newest(file: &dyn File) -> Option<(u64, Member)> {
    let read = |(is_extended, parity): (bool, u64)| {
        // An unreadable block is treated like a torn one: the other block is used.
        let bytes = read_block(file, offset(is_extended, parity)).ok()?;
        decode(&bytes).filter(|(writes, _)| writes % 2 == parity)
    };
    let places = [(false, 0), (false, 1), (true, 0), (true, 1)];
    places.into_iter().filter_map(read).max_by_key(|(writes, _)| *writes)
}

/// The file offset for the write with this count.
fn offset(is_extended: bool, writes: u64) -> u64 {
    let (start, size) = if is_extended { (2 * BLOCK, SLOT) } else { (0, BLOCK) };
    start as u64 + writes % 2 * size as u64
}

/// Reads a block, and the extension after it if it has one.
fn read_block(file: &dyn File, offset: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; BLOCK];
    file.read_exact_at(&mut bytes, offset)?;
    let len = extension_len(&bytes).min(MAX_EXTENSION).next_multiple_of(BLOCK);
    if len > 0 {
        bytes.resize(BLOCK + len, 0);
        file.read_exact_at(&mut bytes[BLOCK..], offset + BLOCK as u64)?;
    }
    Ok(bytes)
}

/// The length is stored in the last four bytes of the block.
fn extension_len(bytes: &[u8]) -> usize {
    let block = bytes.get(..BLOCK).filter(|block| block.starts_with(EXTENDED_MAGIC));
    block.and_then(<[u8]>::last_chunk).map_or(0, |len| u32::from_le_bytes(*len) as usize)
}

/// The open MEMBER file and its contents.
pub struct MemberFile {
    file: Arc<dyn File>,
    member: Member,
    /// The number of writes so far. The next write goes to the block of this parity.
    writes: u64,
    /// A write has failed, so the contents on disk are unknown.
    failed: bool,
    /// The slots are allocated, and the two blocks before them erased.
    is_extended: bool,
}

impl MemberFile {
    /// Creates the file in `dir`.
    ///
    /// # Errors
    /// The file exists or cannot be written, or `member` is too large.
    pub fn create(io: &dyn Io, dir: &Path, member: Member) -> Result<MemberFile, MemberError> {
        let path = dir.join(NAME);
        if io.list(dir)?.contains(&path) {
            return Err(io::Error::from(io::ErrorKind::AlreadyExists).into());
        }
        let new = dir.join(TEMPORARY_NAME);
        if io.list(dir)?.contains(&new) {
            io.remove(&new)?;
        }
        let file = io.open(&new, OpenMode::Create)?;
        file.fill_zero(2 * BLOCK as u64)?;
        let mut this = MemberFile::at(file, Member::default(), 1);
        this.write(member)?;
        io.rename(&new, &path)?;
        io.sync_dir(dir)?;
        Ok(this)
    }

    fn at(file: Arc<dyn File>, member: Member, writes: u64) -> MemberFile {
        MemberFile { file, member, writes, failed: false, is_extended: false }
    }

    /// Reads the file in `dir`. `None` if there is none, which means that the node has no identity.
    ///
    /// # Errors
    /// The file is corrupt, or cannot be read or written.
    pub fn open(io: &dyn Io, dir: &Path) -> Result<Option<MemberFile>, MemberError> {
        let path = dir.join(NAME);
        if !io.list(dir)?.contains(&path) {
            return Ok(None);
        }
        let file = io.open(&path, OpenMode::Write)?;
        let (writes, member) = newest(&*file).ok_or(MemberError::Corrupt)?;
        let mut this = MemberFile::at(file, member, writes + 1);
        // After a failed sync, the contents that were read may exist only in the page cache.
        this.write(this.member.clone())?;
        Ok(Some(this))
    }

    /// The file's current contents.
    #[must_use]
    pub fn member(&self) -> &Member {
        &self.member
    }

    /// Makes the file writable again after a failed write, with the last contents that were
    /// written successfully. Does nothing if no write has failed.
    ///
    /// # Errors
    /// It still cannot be written.
    pub fn repair(&mut self, io: &dyn Io, dir: &Path) -> Result<(), MemberError> {
        if self.failed && !self.recreate_if_deleted(io, dir)? {
            let missing = || io::Error::from(io::ErrorKind::NotFound);
            let mut reopened = MemberFile::open(io, dir)?.ok_or_else(missing)?;
            // The failed write may have arrived, but no other node has been told of its vote.
            reopened.write_unchecked(self.member.clone())?;
            *self = reopened;
        }
        Ok(())
    }

    /// Recreates the file if it has been deleted while it was open, and returns whether it was.
    ///
    /// # Errors
    /// The directory cannot be read or written.
    pub fn recreate_if_deleted(&mut self, io: &dyn Io, dir: &Path) -> Result<bool, MemberError> {
        let is_deleted = !io.list(dir)?.contains(&dir.join(NAME));
        if is_deleted {
            *self = MemberFile::create(io, dir, self.member.clone())?;
        }
        Ok(is_deleted)
    }

    /// Writes `member` to the file, durably.
    ///
    /// # Errors
    /// It would take back a term or a vote within the same cluster. Or this write or an earlier one
    /// has failed, and the file must be reopened.
    pub fn write(&mut self, member: Member) -> Result<(), MemberError> {
        let stored = self.member.hard_state;
        if member.cluster == self.member.cluster && !member.hard_state.may_follow(stored) {
            return Err(MemberError::Regression { stored, refused: member.hard_state });
        }
        self.write_unchecked(member)
    }

    fn write_unchecked(&mut self, member: Member) -> Result<(), MemberError> {
        if self.failed {
            return Err(io::Error::other("an earlier write has failed").into());
        }
        let block = encode(&member, self.writes)?;
        let written = self.write_block(&block, !member.extension.is_empty());
        self.failed = written.is_err();
        written?;
        self.writes += 1;
        self.member = member;
        Ok(())
    }

    fn write_block(&mut self, block: &[u8], is_extended: bool) -> io::Result<()> {
        let extends = is_extended && !self.is_extended;
        if extends {
            // So that later writes succeed on a full disk.
            self.file.allocate((2 * BLOCK + 2 * SLOT) as u64)?;
        }
        self.file.write_durable(block, offset(is_extended, self.writes))?;
        if extends {
            self.file.write_durable(&[0; 2 * BLOCK], 0)?;
        }
        self.is_extended = is_extended;
        Ok(())
    }
}

/// README.md describes the layout.
fn encode(member: &Member, writes: u64) -> Result<Vec<u8>, MemberError> {
    let Member { cluster, node, group, hard_state, members, members_of, store, end, .. } = member;
    let extension = &member.extension;
    if extension.len() > MAX_EXTENSION {
        return Err(MemberError::TooLarge("this many membership changes"));
    }
    let mut out = if extension.is_empty() { MAGIC } else { EXTENDED_MAGIC }.to_vec();
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&group.to_le_bytes());
    out.extend_from_slice(&cluster.to_le_bytes());
    let end = end.unwrap_or_default();
    let ids = [members_of.number, members_of.term, end.number, end.term];
    for number in [writes, *node, hard_state.term, hard_state.vote].into_iter().chain(ids) {
        out.extend_from_slice(&number.to_le_bytes());
    }
    for list in [&members.voters, &members.learners, &members.leaving, &members.demoted] {
        if list.len() > MAX_MEMBERS {
            return Err(MemberError::TooLarge("this many members"));
        }
        out.push(list.len() as u8);
        out.extend(list.iter().flat_map(|id| id.to_le_bytes()));
    }
    if store.len() > MAX_NAME {
        return Err(MemberError::TooLarge("a name this long"));
    }
    out.push(store.len() as u8);
    out.extend_from_slice(store.as_bytes());
    // Older versions ignore what follows the name, and write zeros there.
    out.extend_from_slice(&member.stamp.to_le_bytes());
    out.extend_from_slice(&member.promised_ms.to_le_bytes());
    // Leaves the extension's length, and a byte each for this count, the divergence and the history.
    let capacity = (BLOCK - 4 - 3 - out.len()) / 24;
    if member.acknowledged.len() > capacity {
        return Err(MemberError::TooLarge("this many members"));
    }
    out.push(member.acknowledged.len() as u8);
    for (id, FrameId { number, term }) in &member.acknowledged {
        out.extend([id, number, term].into_iter().flat_map(|it| it.to_le_bytes()));
    }
    out.push(match member.divergence {
        None => 0,
        Some(Divergence::Moving(number)) => number,
        Some(Divergence::AwaitsSnapshot) => u8::MAX,
    });
    out.extend(member.history.encode_within(BLOCK - 4 - out.len()));
    out.resize(BLOCK - 4, 0);
    out.extend_from_slice(&(extension.len() as u32).to_le_bytes());
    out.extend_from_slice(extension);
    out.resize(out.len().next_multiple_of(BLOCK), 0);
    let crc = crc32c::crc32c(&out[12..]);
    out[8..12].copy_from_slice(&crc.to_le_bytes());
    Ok(out)
}

/// `None` for a block that is torn, corrupt or was never written.
fn decode(block: &[u8]) -> Option<(u64, Member)> {
    let rest = block.strip_prefix(MAGIC).or_else(|| block.strip_prefix(EXTENDED_MAGIC))?;
    let (crc, rest) = rest.split_first_chunk()?;
    if crc32c::crc32c(rest) != u32::from_le_bytes(*crc) {
        return None;
    }
    let (group, rest) = rest.split_first_chunk()?;
    let (cluster, mut rest) = rest.split_first_chunk()?;
    let mut number = || {
        let (number, after) = rest.split_first_chunk()?;
        rest = after;
        Some(u64::from_le_bytes(*number))
    };
    let (writes, node) = (number()?, number()?);
    let hard_state = TermAndVote { term: number()?, vote: number()? };
    let members_of = FrameId { number: number()?, term: number()? };
    let end = FrameId { number: number()?, term: number()? };
    let mut list = || {
        let (count, after) = rest.split_first()?;
        let (ids, after) = after.split_at_checked(usize::from(*count) * 8)?;
        rest = after;
        let (ids, _) = ids.as_chunks();
        Some(ids.iter().map(|id| u64::from_le_bytes(*id)).collect())
    };
    let members =
        Members { voters: list()?, learners: list()?, leaving: list()?, demoted: list()? };
    let (len, rest) = rest.split_first()?;
    let (store, rest) = rest.split_at_checked(usize::from(*len))?;
    let store = String::from_utf8(store.to_vec()).ok()?;
    let (stamp, rest) = rest.split_first_chunk()?;
    let (promised_ms, rest) = rest.split_first_chunk()?;
    let (stamp, promised_ms) = (u64::from_le_bytes(*stamp), u64::from_le_bytes(*promised_ms));
    let (count, rest) = rest.split_first()?;
    let (words, rest) = rest.split_at_checked(usize::from(*count) * 24)?;
    let (words, _) = words.as_chunks();
    let entries = words.as_chunks().0.iter().map(|words| words.map(u64::from_le_bytes));
    let acknowledged = entries.map(|[id, number, term]| (id, FrameId { number, term })).collect();
    let (divergence, rest) = rest.split_first()?;
    let divergence = match *divergence {
        0 => None,
        u8::MAX => Some(Divergence::AwaitsSnapshot),
        number => Some(Divergence::Moving(number)),
    };
    let (cluster, group) = (u128::from_le_bytes(*cluster), u32::from_le_bytes(*group));
    let end = (end != FrameId::default()).then_some(end);
    let member = Member {
        cluster,
        node,
        group,
        hard_state,
        members,
        members_of,
        store,
        end,
        stamp,
        promised_ms,
        acknowledged,
        history: History::decode(rest)?,
        divergence,
        extension: block.get(BLOCK..BLOCK + extension_len(block))?.to_vec(),
    };
    Some((writes, member))
}

#[cfg(test)]
mod tests;

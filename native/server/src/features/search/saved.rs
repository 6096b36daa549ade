//! The saved copy of an index: one file, which spares a restart from rebuilding it.
//!
//! ```text
//! 0      4096
//! ├ head ┼─ backlog ─┬─ index ─┐
//! ```
//!
//! The head names two committed positions of the log. Apart from the keys of its backlog, the copy
//! has every change before the first, and none after the second. It is trusted only if the store's
//! log contains both. Every part has a checksum. The head is rewritten in place when the log has
//! advanced but the index has not.

use std::io::{BufReader, BufWriter, Error, ErrorKind, Read, Result, Write};
use std::path::PathBuf;
use std::sync::Arc;

use ferric_engine::Engine;
use ferric_engine::feed::Position;
use ferric_engine::io::{File, Io, OpenMode};
use ferric_search::Index;

use super::definitions::{put_bytes, take_bytes, take_u64};
use super::index::LiveIndex;
use super::{documents, memory};

const MAGIC: &[u8; 8] = b"FRCSRCH1";
const HEAD_BYTES: usize = 4096;
const BUFFER_BYTES: usize = 1 << 20;

/// The directory of the saved indexes.
pub struct Directory {
    pub io: Arc<dyn Io>,
    pub path: PathBuf,
}

impl Directory {
    fn file(&self, id: u64) -> PathBuf {
        self.path.join(format!("index-{id:016x}"))
    }

    fn remove(&self, path: &std::path::Path) -> Result<()> {
        self.io.remove(path).or_else(ignore_missing)
    }

    /// Removes all files durably.
    pub(super) fn clear(&self) -> Result<()> {
        self.retain(std::iter::empty())?;
        self.io.sync_dir(&self.path).or_else(ignore_missing)
    }

    /// Removes the files of all indexes but these, and unfinished ones.
    pub fn retain(&self, ids: impl Iterator<Item = u64>) -> Result<()> {
        let kept: Vec<PathBuf> = ids.map(|id| self.file(id)).collect();
        let is_ours = |path: &PathBuf| {
            path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"index-"))
        };
        let paths = self.io.list(&self.path).or_else(ignore_missing)?;
        let mut unused = paths.iter().filter(|path| is_ours(path) && !kept.contains(path));
        unused.try_for_each(|path| self.remove(path))
    }
}

fn ignore_missing<T: Default>(error: Error) -> Result<T> {
    if error.kind() == ErrorKind::NotFound { Ok(T::default()) } else { Err(error) }
}

/// The first block of a file.
#[derive(Clone)]
pub struct Head {
    id: u64,
    timeline: u64,
    pub judged_ms: u64,
    backlog_bytes: u64,
    backlog_crc: u64,
    /// The two positions, encoded. They are empty if they would not fit.
    positions: [Vec<u8>; 2],
}

impl Head {
    fn set_positions(&mut self, engine: &Engine, positions: [&Position; 2]) {
        self.timeline = engine.timeline().0;
        self.positions = positions.map(|position| {
            let mut bytes = Vec::new();
            position.encode(&mut bytes);
            if bytes.len() > HEAD_BYTES / 3 { Vec::new() } else { bytes }
        });
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        let numbers =
            [self.id, self.timeline, self.judged_ms, self.backlog_bytes, self.backlog_crc];
        bytes.extend_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
        self.positions.iter().for_each(|position| put_bytes(&mut bytes, position));
        bytes.resize(HEAD_BYTES - 4, 0);
        // Only the first sector normally changes, so a crash does not tear a rewrite.
        [&crc32c::crc32c(&bytes).to_le_bytes()[..], &bytes].concat()
    }

    fn decode(block: &[u8]) -> Option<Head> {
        let (crc, bytes) = block.split_first_chunk()?;
        let is_intact = crc32c::crc32c(bytes) == u32::from_le_bytes(*crc);
        let bytes = &mut bytes.strip_prefix(MAGIC).filter(|_| is_intact)?;
        Some(Head {
            id: take_u64(bytes)?,
            timeline: take_u64(bytes)?,
            judged_ms: take_u64(bytes)?,
            backlog_bytes: take_u64(bytes)?,
            backlog_crc: take_u64(bytes)?,
            positions: [take_bytes(bytes)?.to_vec(), take_bytes(bytes)?.to_vec()],
        })
    }

    /// The position from which the log has the changes that the copy lacks, or why it has not.
    pub fn verify(&self, engine: &Engine) -> std::result::Result<Position, String> {
        if self.timeline != engine.timeline().0 {
            return Err("its file belongs to another history of the store".into());
        }
        let [Some(first), Some(last)] = self.positions.each_ref().map(|it| Position::decode(it))
        else {
            return Err("its file names no log position".into());
        };
        engine.read_changes(last, None, true).map(|_| first).map_err(|error| error.to_string())
    }
}

/// A file that this process has written or read.
pub struct Written {
    pub head: Head,
    /// The revision of the contents that it has.
    pub revision: u64,
}

/// The contents of a file.
pub struct Loaded {
    pub index: Index,
    pub backlog: Vec<Vec<u8>>,
    pub head: Head,
}

/// Reads the copy of an index, if it has one.
pub fn load(dir: &Directory, engine: &Engine, live: &LiveIndex) -> Result<Option<Loaded>> {
    let file = dir.io.open(&dir.file(live.id), OpenMode::Read);
    let Some(file) = file.map(Some).or_else(ignore_missing)? else { return Ok(None) };
    let invalid = |part| Error::new(ErrorKind::InvalidData, format!("its {part} is corrupt"));
    let stream = Stream { file: &*file, offset: 0, len: file.len()? };
    if stream.len > memory::hard_limit(engine) {
        return Err(Error::new(ErrorKind::OutOfMemory, "it exceeds the memory budget"));
    }
    let (mut input, mut block) = (BufReader::with_capacity(BUFFER_BYTES, stream), [0; HEAD_BYTES]);
    input.read_exact(&mut block)?;
    let head = Head::decode(&block).filter(|it| it.id == live.id).ok_or_else(|| invalid("head"))?;
    let mut keys = Vec::new();
    (&mut input).take(head.backlog_bytes).read_to_end(&mut keys)?;
    if u64::from(crc32c::crc32c(&keys)) != head.backlog_crc {
        return Err(invalid("backlog"));
    }
    let mut keys = &keys[..];
    let backlog = std::iter::from_fn(|| take_bytes(&mut keys).map(<[u8]>::to_vec)).collect();
    let index = Index::load(Arc::clone(&live.definition), &mut input)?;
    Ok(Some(Loaded { index, backlog, head }))
}

/// Saves an index, given its last file. Returns `None` if it is not built, or its keys are locked.
pub fn save(
    dir: &Directory,
    engine: &Engine,
    live: &LiveIndex,
    last: Option<&Written>,
) -> Result<Option<Written>> {
    let first = engine.feed_position(0, true).map_err(Error::other)?;
    // A write may be committed before its writer has added it to the backlog and unlocked.
    if documents::wait_for_writers(engine, live.db).is_err() {
        return Ok(None);
    }
    let (contents, backlog, mut keys) = (live.contents.read(), live.backlog.lock(), Vec::new());
    if backlog.building().is_some() || contents.needs_scan(engine) {
        return Ok(None);
    }
    backlog.keys().for_each(|key| put_bytes(&mut keys, key));
    drop(backlog);
    let (path, revision, depends_on) = (dir.file(live.id), contents.revision, contents.depends_on);
    if let Some(last) = last.filter(|last| last.revision == revision && keys.is_empty()) {
        drop(contents);
        let mut head = last.head.clone();
        head.set_positions(engine, [&first, &first]);
        dir.io.open(&path, OpenMode::Write)?.write_durable(&head.encode(), 0)?;
        return Ok(Some(Written { head, revision }));
    }
    if engine.spare_disk_bytes() < contents.index.memory_bytes() as u64 {
        return Err(ErrorKind::StorageFull.into());
    }
    let mut head = Head {
        id: live.id,
        timeline: 0,
        judged_ms: contents.judged_ms,
        backlog_bytes: keys.len() as u64,
        backlog_crc: crc32c::crc32c(&keys).into(),
        positions: Default::default(),
    };
    let unfinished = path.with_extension("new");
    dir.io.create_dir(&dir.path)?;
    dir.remove(&unfinished)?;
    let file = dir.io.open(&unfinished, OpenMode::Create)?;
    let write = || {
        let stream = Stream { file: &*file, offset: HEAD_BYTES as u64, len: 0 };
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, stream);
        out.write_all(&keys)?;
        contents.index.save(&mut out)?;
        drop(contents);
        out.flush()?;
        let last = engine.feed_position(depends_on, true).map_err(Error::other)?;
        head.set_positions(engine, [&first, &last]);
        file.write_durable(&head.encode(), 0)?;
        dir.io.rename(&unfinished, &path)?;
        dir.io.sync_dir(&dir.path)
    };
    match write() {
        Ok(()) => Ok(Some(Written { head, revision })),
        Err(error) => dir.remove(&unfinished).and(Err(error)),
    }
}

/// Reads or writes a file in sequence.
struct Stream<'f> {
    file: &'f dyn File,
    offset: u64,
    /// Where reading ends.
    len: u64,
}

impl Read for Stream<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        let len = (self.len - self.offset).min(buffer.len() as u64);
        self.file.read_exact_at(&mut buffer[..len as usize], self.offset)?;
        self.offset += len;
        Ok(len as usize)
    }
}

impl Write for Stream<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.file.write_all_at(bytes, self.offset)?;
        self.offset += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

//! The files of an open store at a frame boundary, kept readable while the store continues.
//!
//! Unlike a backup, a snapshot writes nothing. It keeps its files open, so the space of those that
//! compaction removes is not reclaimed until they are released. The disk budget revokes them when
//! writes wait for that space. A remote segment reads as the local file that it was: its frames are
//! downloaded once, and its fingerprint needs no download.

use std::io::{Error, ErrorKind, Result};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use ferric_io::{File, OpenMode, is_loss};

use crate::Lsn;
use crate::engine::Engine;
use crate::format::address::is_in_log;
use crate::format::names::LIST;
use crate::format::record::frame::BLOCK;
use crate::format::record::hint::{HintHeader, LEN as HINT_HEADER};
use crate::format::timeline::LogPosition;
use crate::log::remote_file::RemoteFile;
use crate::log::remote_view::{remains_of, whole_file};
use crate::maintenance::checkpoint::read_footer;
use crate::maintenance::scrub::{VerifyError, verify_checkpoint, verify_segment};
use crate::store::capture::Capture;
use crate::store::held_files::Slot;

/// A store as it was at one frame boundary.
pub struct Snapshot {
    /// That boundary. All frames before it are committed.
    pub position: LogPosition,
    /// For [`Appender::open`](super::Appender::open).
    pub previous_end: Lsn,
    /// The contents of `STORE`, which a copy must get last.
    pub manifest: Vec<u8>,
    /// The other files. Dropping one releases it.
    pub files: Vec<SnapshotFile>,
}

/// One file of a [`Snapshot`].
pub struct SnapshotFile {
    path: PathBuf,
    source: Source,
    engine: Weak<Engine>,
}

enum Source {
    List(Vec<u8>),
    Checkpoint(Arc<Slot>),
    /// A segment that takes no more frames, which end at `end` if that is known.
    Sealed {
        file: Arc<Slot>,
        start: Lsn,
        covered: u64,
        end: Option<Lsn>,
        /// Whether recovery reads it. Otherwise corruption in it costs only the affected keys.
        is_replayed: bool,
    },
    /// The log's last segment, up to `end`.
    Open {
        file: Arc<Slot>,
        start: Lsn,
        end: Lsn,
    },
}

impl Engine {
    /// A snapshot of the committed frames. Opens some files, and copies nothing.
    ///
    /// # Errors
    /// The list of segments or the checkpoint cannot be opened.
    pub fn snapshot(self: &Arc<Engine>) -> Result<Snapshot> {
        let (core, files) = (self.core(), self.files());
        let segments = &core.log.segments;
        core.storage.snapshots().forget_released();
        let capture = Capture::begin(core, files)?;
        // After the lock, so that the checkpoint ends before it; and before the segments are
        // listed, so that they have all frames up to it.
        let mark = core.log.mark();
        let mut list = capture.list.clone();
        let (mut sources, mut replayed_from) = (Vec::new(), None);
        if let Some(list) = list.as_mut().filter(|list| list.newest != 0) {
            list.older = 0;
            let path = files.checkpoint_path(list.newest);
            match files.open(&path, OpenMode::Read) {
                // A start on a full disk deletes a rejected checkpoint, but leaves it listed.
                Err(error) if error.kind() == ErrorKind::NotFound => list.newest = 0,
                file => {
                    let file = file?;
                    replayed_from = read_footer(&file).ok().map(|footer| footer.of.mark.position);
                    let file = core.storage.snapshots().hold(path.clone(), file);
                    sources.push((path, Source::Checkpoint(file)));
                }
            }
        }
        for state in capture.segments() {
            let start = segments.start(state.number);
            let has_begun = !is_in_log(start) || start < mark.position;
            let file = segments.file(state.number);
            let Some(file) = file.filter(|_| has_begun) else {
                continue;
            };
            let path = files.path_of(state.number);
            let file = if RemoteFile::of(&*file).is_some() { whole_file(file) } else { file };
            let file = core.storage.snapshots().hold(path.clone(), file);
            let covered = u64::from(state.span) * segments.size();
            if is_in_log(start) && mark.position <= start + covered {
                // The copy may continue in this segment even if the store has not.
                let listed = list.iter_mut().flat_map(|list| &mut list.segments);
                listed.filter(|it| it.number == state.number).for_each(|it| it.summary = None);
                sources.push((path, Source::Open { file, start, end: mark.position }));
            } else {
                let end = state.summary.map(|summary| summary.end);
                let is_replayed =
                    replayed_from.is_none_or(|from| is_in_log(start) && from <= start + covered);
                sources.push((path, Source::Sealed { file, start, covered, end, is_replayed }));
            }
        }
        sources.extend(list.map(|list| (files.dir.join(LIST), Source::List(list.encode()))));
        let file = |(path, source)| SnapshotFile { path, source, engine: Arc::downgrade(self) };
        Ok(Snapshot {
            position: LogPosition { frame: mark.number, address: mark.position },
            previous_end: mark.previous_end,
            manifest: self.identity.0.encode(core.log.format.stored()).to_vec(),
            files: sources.into_iter().map(file).collect(),
        })
    }
}

impl SnapshotFile {
    /// Its name in a store's directory.
    pub fn name(&self) -> &str {
        self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    /// Identifies a segment that will never change, by its hint. Files of one log with the same
    /// name and fingerprint can stand in for each other, whichever replica they are from.
    pub fn fingerprint(&self) -> Option<u128> {
        let Source::Sealed { file, covered, end: Some(end), .. } = &self.source else {
            return None;
        };
        let mut header = [0; HINT_HEADER];
        self.with_file(file, |file, _| file.read_exact_at(&mut header, *covered)).ok()?;
        HintHeader::decode(&header).filter(|hint| hint.frames.end == *end)?;
        Some(xxhash_rust::xxh3::xxh3_128(&header))
    }

    /// Verifies the file's checksums, and returns the length of the prefix to copy. Corruption is
    /// also reported to the store.
    ///
    /// # Errors
    /// The file is corrupt (`InvalidData`) or has been revoked, or the store is closed.
    pub fn verify(&self) -> Result<u64> {
        let slot = match &self.source {
            Source::List(bytes) => return Ok(bytes.len() as u64),
            Source::Checkpoint(file) | Source::Sealed { file, .. } | Source::Open { file, .. } => {
                file
            }
        };
        let verified = self.with_file(slot, |file, log_id| {
            let path = self.path.clone();
            Ok(match self.source {
                Source::Sealed { start, end, .. } => verify_segment(path, file, log_id, start, end),
                Source::Open { start, end, .. } => {
                    verify_segment(path, file, log_id, start, Some(end)).map(|_| end - start)
                }
                _ => verify_checkpoint(path, file),
            })
        })?;
        if let (Err(VerifyError::Corrupt(found)), Some(engine)) = (&verified, self.engine.upgrade())
        {
            engine.report_corruption(found.clone());
        }
        Ok(verified?)
    }

    /// For a file that [`SnapshotFile::verify`] has found corrupt: its length, if a store can open
    /// with it all the same. [`SnapshotFile::read_corrupt`] then reads it.
    pub fn corrupt_len(&self) -> Option<u64> {
        let Source::Sealed { file: slot, is_replayed: false, .. } = &self.source else {
            return None;
        };
        let mut slot = slot.lock();
        let file = slot.as_mut()?;
        if let Some(remains) = remains_of(&**file) {
            *file = remains;
        }
        file.len().ok()
    }

    /// [`SnapshotFile::read`] with zeros for the blocks that the device has lost.
    ///
    /// # Errors
    /// The file has been revoked, the store is closed, or a read failed with a transient error.
    pub fn read_corrupt(&self, buffer: &mut [u8], offset: u64) -> Result<()> {
        match self.read(buffer, offset) {
            Err(error) if is_loss(&error) && buffer.len() > BLOCK as usize => {
                let mut blocks =
                    buffer.chunks_mut(BLOCK as usize).zip((offset..).step_by(BLOCK as usize));
                blocks.try_for_each(|(block, offset)| self.read_corrupt(block, offset))
            }
            Err(error) if is_loss(&error) => {
                buffer.fill(0);
                Ok(())
            }
            read => read,
        }
    }

    /// Fills `buffer` from `offset`.
    ///
    /// # Errors
    /// As for [`SnapshotFile::verify`].
    pub fn read(&self, buffer: &mut [u8], offset: u64) -> Result<()> {
        match &self.source {
            Source::List(bytes) => {
                let part = bytes.get(offset as usize..).and_then(|rest| rest.get(..buffer.len()));
                buffer.copy_from_slice(part.ok_or(ErrorKind::UnexpectedEof)?);
                Ok(())
            }
            Source::Checkpoint(file) | Source::Sealed { file, .. } | Source::Open { file, .. } => {
                self.with_file(file, |file, _| file.read_exact_at(buffer, offset))
            }
        }
    }

    fn with_file<T>(
        &self,
        slot: &Slot,
        read: impl FnOnce(Arc<dyn File>, u64) -> Result<T>,
    ) -> Result<T> {
        let open_log = || {
            let engine = self.engine.upgrade();
            let engine = engine.filter(|engine| !engine.core().is_closed());
            engine
                .map(|engine| engine.core().storage.log_id())
                .ok_or(Error::other("the store is closed"))
        };
        let file = slot.lock().clone().ok_or_else(|| {
            Error::other(format!("{} was compacted, and its disk space was needed", self.name()))
        })?;
        let pacer = self.engine.upgrade().map(|engine| engine.pacer()).unwrap_or_default();
        let outcome = read(pacer.file(file), open_log()?);
        // Files are opened by name, and a reopened store may reuse the name for another file.
        open_log().and(outcome)
    }
}

//! The file `TIMELINE`: which history this directory continues, its saved pins, and its lineage.
//!
//! Backups omit the file, so every store that is opened from one gets a new timeline. A cluster
//! node takes its timeline from its cluster, and has the file only for pins.

use std::io::{Error, ErrorKind, Result};

use ferric_io::{OpenMode, is_full};
use ferric_runtime::random::random_u64;
use ferric_runtime::sync::{Mutex, MutexGuard};

use crate::engine::Engine;
use crate::format::record::{u32_at, u64_at};
use crate::format::timeline::{LogPosition, Timeline};
use crate::log::Files;
use crate::store::access::Access;
use crate::store::core::Core;
use crate::store::options::Options;

/// The name of the file.
pub const TIMELINE_FILE: &str = "TIMELINE";

/// One sector, so that it can be rewritten in place: that needs no free space.
const LEN: usize = 512;
const HEADER: usize = 32;
const ENTRY: usize = 32;
const NAME: usize = 16;
/// The offset where the pins end and the uploads begin, and the length of an upload entry.
const UPLOADS: usize = 256;
const UPLOAD: usize = 16;

/// Distinguishes a data directory from its copies, which have the same timeline. The archive's
/// writer maintains it. Opening the store without an archive preserves it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// From the oldest to the newest. At most [`Lineage::MAX_UPLOADS`] are saved.
    pub uploads: Vec<Upload>,
    /// Identifies an archive that has contradicted this log, or is 0.
    pub diverged_from: u64,
}

impl Lineage {
    /// The number of uploads that fit in the file.
    pub const MAX_UPLOADS: usize = (LEN - UPLOADS) / UPLOAD;
}

/// Records that the frames a writer has archived, up to `end`, came from this directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Upload {
    /// The writer's ID, never 0.
    pub writer: u64,
    /// The frame after the last one.
    pub end: u64,
}

/// The contents of the file.
#[derive(Clone, PartialEq, Eq)]
struct TimelineFile {
    timeline: Timeline,
    is_shared: bool,
    pins: Vec<([u8; NAME], LogPosition)>,
    lineage: Lineage,
}

fn padded(name: &str) -> [u8; NAME] {
    std::array::from_fn(|at| name.as_bytes().get(at).copied().unwrap_or(0))
}

impl TimelineFile {
    fn pin(&self, name: &str) -> Option<LogPosition> {
        self.pins.iter().find(|(saved, _)| *saved == padded(name)).map(|(_, position)| *position)
    }

    fn read(files: &Files) -> Result<Option<TimelineFile>> {
        let mut bytes = [0; LEN];
        let file = files.open(&files.dir.join(TIMELINE_FILE), OpenMode::Read);
        match file.and_then(|file| file.read_exact_at(&mut bytes, 0)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) if ferric_io::is_loss(&error) => return Ok(None),
            read => read?,
        }
        if crc32c::crc32c(&bytes[4..]) != u32_at(&bytes, 0) || u64_at(&bytes, 8) != files.log_id {
            return Ok(None);
        }
        let entries =
            bytes[HEADER..UPLOADS].as_chunks::<ENTRY>().0.iter().filter(|entry| entry[0] != 0);
        let pins = entries.map(|entry| {
            let (frame, address) = (u64_at(entry, NAME), u64_at(entry, NAME + 8));
            (std::array::from_fn(|at| entry[at]), LogPosition { frame, address })
        });
        let (timeline, is_shared) = (Timeline(u64_at(&bytes, 16)), bytes[4] == 1);
        let uploads = bytes[UPLOADS..].as_chunks::<UPLOAD>().0.iter();
        let uploads = uploads.map(|it| Upload { writer: u64_at(it, 0), end: u64_at(it, 8) });
        let uploads = uploads.filter(|upload| upload.writer != 0).collect();
        let lineage = Lineage { uploads, diverged_from: u64_at(&bytes, 24) };
        Ok(Some(TimelineFile { timeline, is_shared, pins: pins.collect(), lineage }))
    }

    fn write(&self, files: &Files) -> Result<()> {
        let mut bytes = [0; LEN];
        bytes[4] = self.is_shared.into();
        bytes[8..16].copy_from_slice(&files.log_id.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.timeline.0.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.lineage.diverged_from.to_le_bytes());
        for (entry, (name, at)) in
            bytes[HEADER..UPLOADS].as_chunks_mut::<ENTRY>().0.iter_mut().zip(&self.pins)
        {
            let fields = [&name[..], &at.frame.to_le_bytes(), &at.address.to_le_bytes()];
            entry.copy_from_slice(&fields.concat());
        }
        for (entry, upload) in
            bytes[UPLOADS..].as_chunks_mut::<UPLOAD>().0.iter_mut().zip(&self.lineage.uploads)
        {
            entry.copy_from_slice([upload.writer, upload.end].map(u64::to_le_bytes).as_flattened());
        }
        let crc = crc32c::crc32c(&bytes[4..]);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
        let path = files.dir.join(TIMELINE_FILE);
        match files.open(&path, OpenMode::Write) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                files.open(&path, OpenMode::Create)?.write_durable(&bytes, 0)?;
                files.sync_dir(&files.dir)
            }
            file => file?.write_durable(&bytes, 0),
        }
    }
}

/// The file of an open store.
pub(crate) struct History {
    /// Held while the file is written.
    stored: Mutex<TimelineFile>,
}

impl History {
    /// Reads the file, sets the timeline and the pins, and forgets the saved pins that `options`
    /// does not list.
    pub(crate) fn open(files: &Files, options: &Options, core: &Core) -> Result<History> {
        let found = TimelineFile::read(files)?;
        let of_cluster = options.replication.as_ref().map(|replication| replication.timeline());
        let is_shared = of_cluster.is_some();
        let is_current = |it: &TimelineFile| {
            it.is_shared == is_shared && of_cluster.is_none_or(|id| id == it.timeline)
        };
        let mut stored = found.clone().filter(is_current).unwrap_or_else(|| {
            let timeline = of_cluster.unwrap_or_else(|| Timeline(random_u64()));
            TimelineFile { timeline, is_shared, pins: Vec::new(), lineage: Lineage::default() }
        });
        stored.pins.retain(|(name, _)| options.pins.iter().any(|pin| padded(pin.name) == *name));
        if found.as_ref().map_or(!is_shared, |found| *found != stored) {
            match stored.write(files) {
                // A store must open on a full disk. The next open starts another timeline.
                Err(error) if is_full(&error) => {
                    files.remove_if_there(&files.dir.join(TIMELINE_FILE))?;
                    files.sync_dir(&files.dir)?;
                }
                written => written?,
            }
        }
        for pin in &options.pins {
            core.retention.pins().add(*pin, stored.pin(pin.name).map(|position| position.address));
        }
        core.storage.set_timeline(stored.timeline);
        Ok(History { stored: Mutex::new(stored) })
    }

    /// Returns when no pin is being saved, so that the directory can be released.
    pub(crate) fn wait_for_writer(&self) {
        drop(self.stored.lock());
    }
}

impl Access<'_> {
    /// See [`Engine::timeline`].
    pub fn timeline(&self) -> Timeline {
        self.core().storage.timeline()
    }
}

impl Engine {
    /// The history that this store continues. It is the same on all nodes of a cluster.
    pub fn timeline(&self) -> Timeline {
        self.core().storage.timeline()
    }

    /// The position that was last saved for a pin, if every open since has listed that pin.
    pub fn saved_pin(&self, name: &str) -> Option<LogPosition> {
        self.history.stored.lock().pin(name)
    }

    /// Stores where a pin is to be when the store is next opened. Waits for the disk.
    ///
    /// # Errors
    /// The file cannot be written, or the store is closed.
    pub fn save_pin(&self, name: &str, position: LogPosition) -> Result<()> {
        let mut stored = self.lock_timeline_file()?;
        let mut next = stored.clone();
        next.pins.retain(|(saved, _)| *saved != padded(name));
        next.pins.push((padded(name), position));
        next.write(self.files())?;
        *stored = next;
        Ok(())
    }

    /// The lineage last passed to [`Engine::save_lineage`].
    pub fn lineage(&self) -> Lineage {
        self.history.stored.lock().lineage.clone()
    }

    /// Stores the lineage. Waits for the disk.
    ///
    /// # Errors
    /// The store is closed, or the file cannot be written. After a failed write the open store
    /// keeps the new lineage, and saves it when the file is next written.
    pub fn save_lineage(&self, lineage: Lineage) -> Result<()> {
        let mut stored = self.lock_timeline_file()?;
        stored.lineage = lineage;
        stored.write(self.files())
    }

    fn lock_timeline_file(&self) -> Result<MutexGuard<'_, TimelineFile>> {
        let stored = self.history.stored.lock();
        if self.is_closed() { Err(Error::other("the store is closed")) } else { Ok(stored) }
    }
}

//! Writes frames to their addresses in a copy of a snapshot.
//!
//! The result is what a crash would have left of a store that has compacted nothing since the
//! snapshot, so ordinary recovery opens it. No clock is involved, and no index is kept.

use std::io::{Error, ErrorKind, Result};
use std::path::Path;
use std::sync::Arc;

use ferric_io::{File, Io, OpenMode};

use super::LogFrame;
use crate::Lsn;
use crate::format::names::MANIFEST_FILE;
use crate::format::record::frame::{self, BLOCK};
use crate::format::record::manifest::{LEN as MANIFEST_LEN, Manifest};
use crate::format::record::segment_header::SegmentHeader;
use crate::format::timeline::LogPosition;
use crate::format::version::{Format, write_manifest};
use crate::log::Files;

/// Frames are buffered up to this many bytes before they are written.
const BATCH_BYTES: usize = 4 << 20;

/// Continues the log in a directory that no store has open.
pub struct Appender {
    files: Files,
    manifest: Manifest,
    /// The newest format of the snapshot and the frames.
    format: Format,
    position: LogPosition,
    /// The last segment's file and first address.
    current: Option<(Arc<dyn File>, Lsn)>,
    /// Where the frames of that segment end, and the ID of the next one.
    end: Lsn,
    next_id: u64,
    /// Padded frames that end at `end` and have not been written.
    batch: Vec<u8>,
}

fn invalid(what: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidData, what.into())
}

impl Appender {
    /// For the files of a [`Snapshot`](super::Snapshot) in `dir`, given its other fields.
    ///
    /// # Errors
    /// The files cannot be opened, or are not those of a snapshot.
    pub fn open(
        io: Arc<dyn Io>,
        dir: &Path,
        manifest: &[u8],
        position: LogPosition,
        previous_end: Lsn,
    ) -> Result<Appender> {
        let (manifest, version) = Manifest::decode(manifest).map_err(invalid)?;
        let (Manifest { log_id, shift, .. }, format) = (manifest, Format::of_version(version));
        let files = Files::new(io, dir.to_owned(), log_id, shift);
        let (mut current, mut end, mut next_id) = (None, previous_end, position.address >> shift);
        if let Some(&id) = files.listing()?.log.last() {
            let file = files.open(&files.path_of(id), OpenMode::Write)?;
            let mut block = vec![0; BLOCK as usize];
            file.read_exact_at(&mut block, 0)?;
            let span = u64::from(SegmentHeader::decode(&block).map_err(invalid)?.span);
            if position.address <= (id + span) << shift {
                file.allocate(span << shift)?;
                (current, end, next_id) = (Some((file, id << shift)), position.address, id + span);
            }
        }
        Ok(Appender { files, manifest, format, position, current, end, next_id, batch: Vec::new() })
    }

    /// The end of the log so far.
    pub fn position(&self) -> LogPosition {
        self.position
    }

    /// The contents for `STORE`: the snapshot's, raised to the format of the appended frames.
    pub fn manifest(&self) -> Vec<u8> {
        self.manifest.encode(self.format).to_vec()
    }

    /// Verifies the next frame, and appends it.
    ///
    /// # Errors
    /// `InvalidData` if it is corrupt or does not continue this log; otherwise the I/O error.
    pub fn append(&mut self, frame: &LogFrame<'_>) -> Result<()> {
        let (number, address, shift) = (frame.number(), frame.address(), self.files.shift);
        frame::read(frame.bytes(), self.files.log_id, address)
            .map_err(|what| invalid(format!("frame {number}: {what}")))?;
        let (id, after) = (address >> shift, frame.after());
        let fits = self.current.is_some() && address == self.end && id < self.next_id;
        let begins_segment = address == (id << shift) + BLOCK && id >= self.next_id;
        if number != self.position.frame || !(fits || begins_segment) {
            let last = self.position.frame - 1;
            return Err(invalid(format!("frame {number} does not follow frame {last}")));
        }
        if frame.format() > self.format {
            self.raise_format(frame.format())?;
        }
        if begins_segment {
            // A single server leaves a segment empty if the next write is larger than it.
            while self.next_id < id {
                self.begin_segment(1)?;
            }
            self.begin_segment((after.address - (id << shift)).div_ceil(1 << shift))?;
        }
        self.batch.extend_from_slice(frame.bytes());
        self.batch.resize(self.batch.len().next_multiple_of(BLOCK as usize), 0);
        (self.position, self.end) = (after, after.address);
        if self.batch.len() >= BATCH_BYTES { self.write_batch() } else { Ok(()) }
    }

    /// Makes all frames durable.
    ///
    /// # Errors
    /// The write or the sync fails.
    pub fn sync(&mut self) -> Result<()> {
        self.write_batch()?;
        self.current.as_ref().map_or(Ok(()), |(file, _)| file.sync_data())
    }

    /// Also raises `STORE` if it exists, so that no older program opens the frames that follow.
    fn raise_format(&mut self, format: Format) -> Result<()> {
        let (io, dir) = (&*self.files.io, &self.files.dir);
        match io.open(&dir.join(MANIFEST_FILE), OpenMode::Read) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            file => {
                let mut bytes = [0; MANIFEST_LEN];
                file?.read_exact_at(&mut bytes, 0)?;
                let (_, version) = Manifest::decode(&bytes).map_err(Error::other)?;
                if version < format as u32 {
                    write_manifest(io, dir, &self.manifest, format)?;
                }
            }
        }
        self.format = format;
        Ok(())
    }

    fn write_batch(&mut self) -> Result<()> {
        if let Some((file, start)) = self.current.as_ref().filter(|_| !self.batch.is_empty()) {
            // Like an open store's, a short file stays twice as long as its frames.
            let len = (2 * (self.end - start)).min((self.next_id << self.files.shift) - start);
            if file.len()? < len {
                file.allocate(len)?;
            }
            file.write_all_at(&self.batch, self.end - start - self.batch.len() as u64)?;
            self.batch.clear();
        }
        Ok(())
    }

    fn begin_segment(&mut self, span: u64) -> Result<()> {
        self.sync()?;
        let (id, start) = (self.next_id, self.next_id << self.files.shift);
        let sizes = u32::try_from(span).map_err(|_| invalid("a frame is too long"))?;
        let (file, _) = self.files.create_segment(id, sizes, self.end, true)?;
        (self.current, self.end, self.next_id) = (Some((file, start)), start + BLOCK, id + span);
        Ok(())
    }
}

//! Verifies single files of a store by their checksums, as they are on the disk.

use std::io::{Error, ErrorKind, Result as IoResult};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_io::{File, Io, OpenMode, is_loss, read_only_file};
use ferric_runtime::sync::Mutex;

use crate::Lsn;
use crate::format::address::{Region, is_in_log, position};
use crate::format::error::Corruption;
use crate::format::names::{CHECKPOINT_PREFIX, LIST, MANIFEST_FILE};
use crate::format::record::frame::BLOCK;
use crate::format::record::hint::{Hint, LEN as HINT_HEADER};
use crate::format::record::manifest::Manifest;
use crate::format::record::segment_header::SegmentHeader;
use crate::format::record::segments_file::SegmentsFile;
use crate::format::segment_reader::verify_frames;
use crate::log::Pacer;
use crate::log::files::{path_at, start_of};
use crate::maintenance::checkpoint::{SectionReader, read_footer};

/// The manifest and the list of segments are read whole, up to this length.
const MAX_METADATA: u64 = 1 << 30;

/// Why a file failed verification.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The file is corrupt.
    #[error(transparent)]
    Corrupt(#[from] Corruption),
    /// The file could not be read, for a reason that says nothing about its contents.
    #[error(transparent)]
    Io(#[from] Error),
}

impl From<VerifyError> for Error {
    fn from(error: VerifyError) -> Error {
        match error {
            VerifyError::Corrupt(corruption) => Error::new(ErrorKind::InvalidData, corruption),
            VerifyError::Io(error) => error,
        }
    }
}

/// Called with the length of each read before it happens. It may wait, or fail the read.
pub(super) type Pace = Arc<dyn Fn(u64) -> IoResult<()> + Send + Sync>;

/// A file under verification. Reads bypass the page cache, and errors that do not mean corruption
/// are kept apart, because the decoders report all errors alike.
pub(super) struct FileVerifier {
    path: PathBuf,
    file: Arc<dyn File>,
    pace: Pace,
    io_error: Mutex<Option<Error>>,
}

impl FileVerifier {
    /// For a file that the store needs, so that a missing one is corruption.
    pub(super) fn new(
        path: PathBuf,
        opened: IoResult<Arc<dyn File>>,
        pace: Pace,
    ) -> Result<Arc<FileVerifier>, VerifyError> {
        match opened {
            Ok(file) => Ok(Arc::new(FileVerifier { path, file, pace, io_error: Mutex::default() })),
            Err(error) if error.kind() == ErrorKind::NotFound || is_loss(&error) => {
                let what = format!("the file cannot be opened: {error}");
                Err(Corruption { file: path, offset: 0, what }.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    fn fault(&self, offset: u64, what: impl ToString) -> VerifyError {
        match self.io_error.lock().take() {
            Some(error) => error.into(),
            None => Corruption { file: self.path.clone(), offset, what: what.to_string() }.into(),
        }
    }

    fn note<T>(&self, outcome: IoResult<T>) -> IoResult<T> {
        outcome.inspect_err(|error| {
            if !is_loss(error) {
                *self.io_error.lock() = Some(Error::new(error.kind(), error.to_string()));
            }
        })
    }

    /// Reads the first `max_len` bytes, or fewer if the file is shorter.
    fn head(&self, max_len: u64) -> Result<Vec<u8>, VerifyError> {
        let len = self.len().map_err(|error| self.fault(0, error))?;
        let mut bytes = vec![0; len.min(max_len) as usize];
        self.read_exact_at(&mut bytes, 0).map_err(|error| self.fault(0, error))?;
        Ok(bytes)
    }

    pub(super) fn manifest(&self) -> Result<Manifest, VerifyError> {
        let decoded = Manifest::decode(&self.head(MAX_METADATA)?);
        decoded.map(|(manifest, _)| manifest).map_err(|what| self.fault(0, what))
    }

    pub(super) fn list(&self) -> Result<SegmentsFile, VerifyError> {
        SegmentsFile::decode(&self.head(MAX_METADATA)?).map_err(|what| self.fault(0, what))
    }

    pub(super) fn checkpoint(self: &Arc<Self>) -> Result<(), VerifyError> {
        let file: Arc<dyn File> = Arc::clone(self) as _;
        let footer = read_footer(&file).map_err(|what| self.fault(0, what))?;
        for section in footer.sections {
            let mut reader = SectionReader::new(&*file, section);
            while reader.next().map_err(|what| self.fault(section.offset, what))?.is_some() {}
        }
        Ok(())
    }

    /// The header of the segment of store `log_id` that begins at the address `start`.
    pub(super) fn header(&self, log_id: u64, start: Lsn) -> Result<SegmentHeader, VerifyError> {
        let header = SegmentHeader::decode(&self.head(BLOCK)?);
        let header = header.map_err(|what| self.fault(0, what))?;
        let is_here = Some(header.id) == position(start).checked_shr(header.shift)
            && (header.region == Region::Log) == is_in_log(start);
        if header.log_id != log_id || !is_here {
            return Err(self.fault(0, "the header is that of another segment"));
        }
        Ok(header)
    }

    /// Verifies that segment's frames up to the address `end`, or as far as there are any.
    pub(super) fn frames(
        &self,
        log_id: u64,
        start: Lsn,
        end: Option<Lsn>,
    ) -> Result<(), VerifyError> {
        let len = self.len().map_err(|error| self.fault(0, error))?;
        let verified = verify_frames(self, len, log_id, start, BLOCK, end.map(|end| end - start));
        verified.map_err(|(offset, what)| self.fault(offset, what))
    }

    /// That segment's hint, which begins at the offset `at`, if it has an intact one.
    pub(super) fn hint(
        self: &Arc<Self>,
        log_id: u64,
        start: Lsn,
        at: u64,
    ) -> IoResult<Option<Hint>> {
        let hint = Hint::load(&(Arc::clone(self) as _), at, log_id, start);
        self.io_error.lock().take().map_or(Ok(hint), Err)
    }
}

impl File for FileVerifier {
    fn len(&self) -> IoResult<u64> {
        self.note(self.file.len())
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> IoResult<()> {
        let paced = (self.pace)(buf.len() as u64);
        self.note(paced.and_then(|()| self.file.read_uncached(buf, offset)))
    }

    read_only_file!();
}

/// Verifies the files of a backup one by one.
pub struct Verifier {
    io: Arc<dyn Io>,
    dir: PathBuf,
    manifest: Manifest,
    list: Option<SegmentsFile>,
    position: Lsn,
    /// Paces the reads. By default they run at the speed of the disk.
    pub pacer: Pacer,
}

impl Verifier {
    /// For the backup in `dir`, whose log reaches [`position`](crate::BackupSummary::position).
    /// With 0, corruption in the last frames of the log may go unnoticed.
    ///
    /// # Errors
    /// The manifest or the list of segments is corrupt, or cannot be read.
    pub fn open(io: Arc<dyn Io>, dir: &Path, position: Lsn) -> Result<Verifier, VerifyError> {
        let manifest = subject(&*io, dir.join(MANIFEST_FILE))?.manifest()?;
        let path = dir.join(LIST);
        let has_list = io.list(dir)?.contains(&path);
        let list = if has_list { Some(subject(&*io, path)?.list()?) } else { None };
        Ok(Verifier { io, dir: dir.to_owned(), manifest, list, position, pacer: Pacer::default() })
    }

    /// Verifies a segment or a checkpoint of the backup. Other files are not checked.
    ///
    /// Returns the length of the prefix that makes an intact copy: the whole file, except for a
    /// segment's corrupt hint, which a store does not need.
    ///
    /// # Errors
    /// See [`VerifyError`]. Pass corruption on to [`crate::Engine::report_corruption`].
    pub fn verify(&self, path: &Path) -> Result<u64, VerifyError> {
        let opened = self.io.open(path, OpenMode::Read).map(|file| self.pacer.file(file));
        let file = FileVerifier::new(path.to_owned(), opened, Arc::new(|_| Ok(())))?;
        let len = file.len()?;
        let Manifest { log_id, shift, .. } = self.manifest;
        let Some(start) = start_of(path, shift) else {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name.starts_with(CHECKPOINT_PREFIX) {
                file.checkpoint()?;
            }
            return Ok(len);
        };
        let covered = u64::from(file.header(log_id, start)?.span) << shift;
        let hint = file.hint(log_id, start, covered)?.map(|hint| hint.header);
        let mut listed = self.list.iter().flat_map(|list| &list.segments);
        let listed = listed.find(|it| it.number == start >> shift).and_then(|it| it.summary);
        let end = listed.map(|summary| summary.end).or(hint.map(|hint| hint.frames.end));
        file.frames(log_id, start, end.or_else(|| self.unsealed_end(start, covered)))?;
        Ok(hint.map_or(len.min(covered), |hint| covered + HINT_HEADER as u64 + hint.body_len))
    }

    /// Where the frames of a log segment end, by the backup's position or the next segment.
    fn unsealed_end(&self, start: Lsn, covered: u64) -> Option<Lsn> {
        let next = start + covered;
        if (start..next).contains(&self.position) {
            return Some(self.position);
        }
        // If the next segment is corrupt, its own verification reports that.
        let file = subject(&*self.io, path_at(&self.dir, next, self.manifest.shift)).ok()?;
        let end = file.header(self.manifest.log_id, next).ok()?.previous_end;
        (start + BLOCK..=next).contains(&end).then_some(end)
    }
}

/// Verifies the open segment file that begins at the address `start`, and whose frames end at
/// `end` if that is known. Returns its length without a corrupt or unfinished hint.
pub(crate) fn verify_segment(
    path: PathBuf,
    file: Arc<dyn File>,
    log_id: u64,
    start: Lsn,
    end: Option<Lsn>,
) -> Result<u64, VerifyError> {
    let file = FileVerifier::new(path, Ok(file), Arc::new(|_| Ok(())))?;
    let header = file.header(log_id, start)?;
    let (len, covered) = (file.len()?, u64::from(header.span) << header.shift);
    file.frames(log_id, start, end)?;
    let hint = file.hint(log_id, start, covered)?;
    Ok(hint.map_or(len.min(covered), |it| covered + HINT_HEADER as u64 + it.header.body_len))
}

/// Verifies an open checkpoint file, and returns its length.
pub(crate) fn verify_checkpoint(path: PathBuf, file: Arc<dyn File>) -> Result<u64, VerifyError> {
    let file = FileVerifier::new(path, Ok(file), Arc::new(|_| Ok(())))?;
    file.checkpoint()?;
    Ok(file.len()?)
}

fn subject(io: &dyn Io, path: PathBuf) -> Result<Arc<FileVerifier>, VerifyError> {
    let opened = io.open(&path, OpenMode::Read);
    FileVerifier::new(path, opened, Arc::new(|_| Ok(())))
}

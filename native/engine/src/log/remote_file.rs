//! A remote segment as a [`File`]: its header and hint come from the stub, its frames from the
//! bucket. It always has a hint, even if the local file had none.

use std::any::Any;
use std::fmt::Debug;
use std::io::{Error, ErrorKind, Result};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use ferric_io::{File, read_only_file};
use ferric_runtime::random::random_u64;
use ferric_runtime::time;

use crate::base::account::Charge;
use crate::format::record::frame::BLOCK;
use crate::format::record::hint::{Hint, HintBlocks};
use crate::format::record::segment_header::SegmentHeader;
use crate::format::record::{Header, Kind, View};
use crate::format::stub::{Contents, HEADER_LEN, ObjectName, StubHeader, is_kept, prefix};
use crate::log::FileLocation;

/// A truncated object is recovered in chunks of this size.
const REMAINS_BYTES: u64 = 256 << 10;

/// Holds the frames of remote segments. [`CloudTier`](crate::CloudTier) implements it.
pub trait RemoteStorage: Any + Debug + Send + Sync {
    /// Opens an object without a request. It is not deleted while the result exists.
    fn object(self: Arc<Self>, name: ObjectName) -> Arc<dyn RemoteObject>;

    /// Bytes that the store may keep on the local disk, if that is limited.
    fn local_limit(&self) -> Option<u64>;
}

/// The frames of one remote segment.
pub trait RemoteObject: Any + Debug + Send + Sync {
    /// Downloads a range. The time `since` the read was requested counts against its timeout.
    ///
    /// # Errors
    /// [`Unreadable`](crate::io::Unreadable) if the object is missing or truncated, else one that
    /// [`is_unavailable`].
    fn download(
        &self,
        range: Range<u64>,
        since: Instant,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Vec<u8>>;

    /// Takes the memory for a download of `len` bytes from the budget of the open store, if any.
    ///
    /// # Errors
    /// One that [`is_unavailable`], if the memory has not become free in time.
    fn reserve(&self, len: u64) -> Result<Charge>;
}

/// The bytes that a segment's file takes on the local disk.
pub(crate) fn stored_len(file: &dyn File) -> Result<u64> {
    RemoteFile::of(file).map_or_else(|| file.len(), |remote| Ok(remote.header.stub_len()))
}

/// The in-memory index of a stub's hint.
struct Index {
    blocks: Arc<HintBlocks>,
    /// For each record of which the stub has a copy: its offset, and that of the copy.
    kept: Vec<(u64, u64)>,
    expansion: f64,
}

pub(crate) struct RemoteFile {
    stub: Arc<dyn File>,
    pub(crate) header: StubHeader,
    /// Absent in tools that read only the local disk.
    source: Option<Arc<dyn RemoteObject>>,
    /// Loaded at its first use.
    index: OnceLock<Index>,
    /// Names the segment's blocks in the disk cache.
    pub(crate) cache_key: AtomicU64,
}

impl RemoteFile {
    /// Opens the stub that begins with the bytes `head`.
    ///
    /// # Errors
    /// Describes the defect of the stub.
    pub(crate) fn open(
        stub: Arc<dyn File>,
        head: &[u8],
        storage: Option<Arc<dyn RemoteStorage>>,
    ) -> std::result::Result<RemoteFile, String> {
        let header = StubHeader::decode(head)?;
        if stub.len().is_ok_and(|len| len < header.stub_len()) {
            return Err("the stub is truncated".into());
        }
        Ok(RemoteFile::new(stub, header, storage))
    }

    pub(crate) fn new(
        stub: Arc<dyn File>,
        header: StubHeader,
        storage: Option<Arc<dyn RemoteStorage>>,
    ) -> RemoteFile {
        let source = storage.map(|storage| storage.object(header.object));
        let cache_key = AtomicU64::new(random_u64());
        RemoteFile { stub, header, source, index: OnceLock::new(), cache_key }
    }

    /// The segment, if it is a remote one.
    pub(crate) fn of(file: &dyn File) -> Option<&RemoteFile> {
        (file as &dyn Any).downcast_ref()
    }

    pub(crate) fn segment_header(&self) -> SegmentHeader {
        self.header.segment
    }

    pub(crate) fn stub(&self) -> Arc<dyn File> {
        Arc::clone(&self.stub)
    }

    pub(crate) fn object(&self) -> Option<&Arc<dyn RemoteObject>> {
        self.source.as_ref()
    }

    /// The folder of the bucket that its object is in.
    pub(crate) fn prefix(&self) -> String {
        prefix(self.header.object.owner)
    }

    pub(crate) fn object_len(&self) -> u64 {
        self.header.object_len
    }

    /// The uncompressed length of its records.
    pub(crate) fn raw_bytes(&self) -> u64 {
        self.header.raw_bytes
    }

    /// Stops serving its blocks from the disk cache, which may hold corrupt copies.
    pub(crate) fn forget_cached(&self) {
        self.cache_key.store(random_u64(), Ordering::Relaxed);
    }

    /// The hint, if it is intact.
    pub(crate) fn hint(&self) -> Option<Hint> {
        Hint::load(&self.stub, HEADER_LEN, self.header.segment.log_id, self.header.start())
    }

    fn index(&self) -> Option<&Index> {
        if let Some(index) = self.index.get() {
            return Some(index);
        }
        let hint = self.hint()?;
        let (mut kept, mut at) = (Vec::new(), HEADER_LEN + self.header.hint_len);
        let mut stored = 0;
        let mut compressed = 0;
        let listed = hint.each(|entry| {
            stored += entry.header.total_len();
            if entry.header.kind == Kind::PutCompressed {
                compressed += entry.header.total_len();
            }
            if is_kept(&entry.header) {
                kept.push((entry.offset, at));
                at += entry.header.total_len();
            }
        });
        let blocks = Arc::new(listed.ok().and_then(|()| HintBlocks::of(&hint))?);
        let saved = self.raw_bytes().saturating_sub(stored);
        let expansion = 1.0 + saved as f64 / compressed.max(1) as f64;
        Some(self.index.get_or_init(|| Index { blocks, kept, expansion }))
    }

    /// The mean ratio of original to stored length of its compressed records, once a name has been
    /// read from it.
    pub(crate) fn expansion(&self) -> Option<f64> {
        self.index.get().map(|index| index.expansion)
    }

    pub(crate) fn hint_blocks(&self) -> Option<Arc<HintBlocks>> {
        self.index().map(|index| Arc::clone(&index.blocks))
    }

    /// Where a range of the hint is in the stub.
    pub(crate) fn place_in_hint(&self, range: Range<u64>) -> FileLocation {
        let file = Arc::clone(&self.stub);
        FileLocation { file, offset: HEADER_LEN + range.start, end: HEADER_LEN + range.end }
    }

    /// Where the stub has a copy of the record at `offset`, if it has one.
    pub(crate) fn place_of_kept(&self, offset: u64) -> Option<FileLocation> {
        let kept = &self.index()?.kept;
        let (_, at) = kept[kept.binary_search_by_key(&offset, |(offset, _)| *offset).ok()?];
        Some(FileLocation { file: Arc::clone(&self.stub), offset: at, end: self.header.stub_len() })
    }

    /// The header and key of the record at `offset`, from the hint. The sequence is 0.
    pub(crate) fn head(&self, offset: u64) -> Option<(Header, Vec<u8>)> {
        let blocks = &self.index()?.blocks;
        let range = blocks.range_of(offset)?;
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.stub.read_exact_at(&mut bytes, HEADER_LEN + range.start).ok()?;
        let entry = blocks.find(offset, &bytes)?;
        Some((Header { sequence: 0, ..entry.header }, entry.key.to_vec()))
    }

    /// [`RemoteFile::head`] as the first bytes of the record. The original length of a compressed
    /// value is not known, so its stored length stands in.
    pub(crate) fn head_bytes(&self, offset: u64) -> Option<Vec<u8>> {
        let (header, key) = self.head(offset)?;
        let mut bytes = [&header.encode()[..], &key].concat();
        if header.kind == Kind::PutCompressed {
            bytes.extend_from_slice(&header.value_len.to_le_bytes());
        }
        Some(bytes)
    }

    /// The stub's contents; `None` if any part is corrupt.
    pub(crate) fn contents(&self) -> Result<Option<Contents>> {
        let StubHeader { segment, object_len, hint_len, raw_bytes, was_hinted, .. } = self.header;
        let mut bytes = vec![0; self.header.stub_len() as usize];
        match self.stub.read_uncached(&mut bytes, 0) {
            Err(error) if ferric_io::is_loss(&error) => return Ok(None),
            read => read?,
        }
        let kept = bytes.split_off((HEADER_LEN + hint_len) as usize);
        let hint = bytes.split_off(HEADER_LEN as usize);
        let (mut rest, mut is_intact) = (&kept[..], StubHeader::decode(&bytes).is_ok());
        let listed = self.hint().map(|hint| {
            hint.each(|entry| {
                if is_kept(&entry.header) {
                    is_intact &= View::read(rest, self.header.start() + entry.offset).is_ok();
                    rest = rest.get(entry.header.total_len() as usize..).unwrap_or_default();
                }
            })
        });
        let contents = Contents { header: segment, object_len, hint, kept, raw_bytes, was_hinted };
        Ok((is_intact && listed == Some(Ok(()))).then_some(contents))
    }

    /// Whether everything in the stub is intact.
    pub(crate) fn is_stub_intact(&self) -> Result<bool> {
        Ok(self.contents()?.is_some())
    }

    /// See [`RemoteObject::download`].
    pub(crate) fn download(
        &self,
        range: Range<u64>,
        since: Instant,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Vec<u8>> {
        match &self.source {
            Some(object) => object.download(range, since, is_cancelled),
            None => Err(unavailable("the segment is in the cloud tier, and no bucket is set")),
        }
    }

    /// The object as far as the bucket has it, then zeros, with the records that the stub keeps.
    pub(crate) fn download_remains(&self) -> Result<Vec<u8>> {
        let (len, mut bytes) = (self.object_len(), Vec::new());
        for start in (0..len).step_by(REMAINS_BYTES as usize) {
            match self.download(start..len.min(start + REMAINS_BYTES), time::now(), &|| false) {
                Err(error) if ferric_io::is_loss(&error) => break,
                chunk => bytes.extend(chunk?),
            }
        }
        bytes.resize(len as usize, 0);
        let kept = self.index().map_or(&[][..], |index| &index.kept);
        let ends = kept.iter().skip(1).map(|(_, at)| *at).chain([self.header.stub_len()]);
        for (&(offset, at), end) in kept.iter().zip(ends) {
            let record = bytes.get_mut(offset as usize..(offset + end - at) as usize);
            record.map_or(Ok(()), |record| self.stub.read_exact_at(record, at))?;
        }
        Ok(bytes)
    }

    /// Reads as the segment's file would be read. `frames` fills a buffer from an offset.
    pub(crate) fn read_with(
        &self,
        buf: &mut [u8],
        offset: u64,
        frames: impl FnOnce(&mut [u8], u64) -> Result<()>,
    ) -> Result<()> {
        let (covered, end) = (self.header.covered(), offset.saturating_add(buf.len() as u64));
        if end > covered + self.header.hint_len {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        // The part of the buffer that lies in a range of the file, and where it begins there.
        let within = |range: Range<u64>| {
            let (from, to) = (range.start.max(offset), range.end.min(end));
            (from < to).then(|| ((from - offset) as usize..(to - offset) as usize, from))
        };
        if let Some((part, from)) = within(0..BLOCK) {
            let block = self.header.segment.encode();
            buf[part.clone()].copy_from_slice(&block[from as usize..][..part.len()]);
        }
        if let Some((part, from)) = within(BLOCK..self.header.object_len) {
            frames(&mut buf[part], from)?;
        }
        if let Some((part, _)) = within(self.header.object_len..covered) {
            buf[part].fill(0);
        }
        match within(covered..u64::MAX) {
            Some((part, from)) => {
                self.stub.read_exact_at(&mut buf[part], from - covered + HEADER_LEN)
            }
            None => Ok(()),
        }
    }
}

impl File for RemoteFile {
    fn len(&self) -> Result<u64> {
        Ok(self.header.covered() + self.header.hint_len)
    }

    /// Bypasses the disk cache, which is for the reads of commands.
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        self.read_with(buf, offset, |part, from| {
            let range = from..from + part.len() as u64;
            part.copy_from_slice(&self.download(range, time::now(), &|| false)?);
            Ok(())
        })
    }

    fn pin(&self) -> Result<()> {
        self.stub.pin()
    }

    read_only_file!();
}

/// The error of a read that says nothing about the data: the bucket cannot be used now.
pub(crate) fn unavailable(cause: impl ToString) -> Error {
    Error::new(ErrorKind::NetworkDown, cause.to_string())
}

/// Whether reading a remote segment failed for a reason that says nothing about the data.
pub(crate) fn is_unavailable(error: &Error) -> bool {
    error.kind() == ErrorKind::NetworkDown
}

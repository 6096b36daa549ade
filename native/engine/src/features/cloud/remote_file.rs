//! A remote segment as a [`File`]: its header and hint come from the stub, its frames from the
//! bucket. It always has a hint, even if the local file had none.

use std::any::Any;
use std::io::{Error, ErrorKind, Result};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use ferric_bucket::Error as BucketError;

use super::client::{is_unavailable, unavailable};
use super::leases::{Lease, prefix};
use super::owner::epoch_name;
use super::stub::{Contents, HEADER_LEN, StubHeader, is_kept};
use super::tier::{CloudTier, Failure};
use crate::base::io::{File, Unreadable, read_only_file};
use crate::format::record::frame::BLOCK;
use crate::format::record::hint::{Hint, HintBlocks};
use crate::format::record::segment_header::SegmentHeader;
use crate::format::record::{Header, Kind, View};
use crate::log::Place;
use crate::maintenance::recovery::random_u64;

/// Maximum bytes of one request.
const MAX_RANGE: u64 = 8 << 20;
/// A truncated object is recovered in chunks of this size.
const REMAINS_BYTES: u64 = 256 << 10;

/// The bytes that a segment's file takes on the local disk.
pub(crate) fn stored_len(file: &dyn File) -> Result<u64> {
    RemoteFile::of(file).map_or_else(|| file.len(), |remote| Ok(remote.header.stub_len()))
}

/// The in-memory index of a stub's hint.
struct Index {
    blocks: Arc<HintBlocks>,
    /// For each record of which the stub has a copy: its offset, and that of the copy.
    kept: Vec<(u64, u64)>,
}

pub(crate) struct RemoteFile {
    stub: Arc<dyn File>,
    pub(super) header: StubHeader,
    /// Absent in tools that read only the local disk.
    source: Option<(Arc<CloudTier>, Lease)>,
    /// Loaded at its first use.
    index: OnceLock<Index>,
    /// Names the segment's blocks in the disk cache.
    pub(super) cache_key: AtomicU64,
}

impl RemoteFile {
    /// Opens the stub that begins with the bytes `head`.
    ///
    /// # Errors
    /// Describes the defect of the stub.
    pub(crate) fn open(
        stub: Arc<dyn File>,
        head: &[u8],
        tier: Option<&Arc<CloudTier>>,
    ) -> std::result::Result<RemoteFile, String> {
        let header = StubHeader::decode(head)?;
        if stub.len().is_ok_and(|len| len < header.stub_len()) {
            return Err("the stub is truncated".into());
        }
        Ok(RemoteFile::new(stub, header, tier))
    }

    pub(super) fn new(
        stub: Arc<dyn File>,
        header: StubHeader,
        tier: Option<&Arc<CloudTier>>,
    ) -> RemoteFile {
        let source = tier.map(|tier| (Arc::clone(tier), tier.leases.acquire(header.object)));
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

    pub(crate) fn lease(&self) -> Option<&Lease> {
        self.source.as_ref().map(|(_, lease)| lease)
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
        let listed = hint.each(|entry| {
            if is_kept(&entry.header) {
                kept.push((entry.offset, at));
                at += entry.header.total_len();
            }
        });
        let blocks = Arc::new(listed.ok().and_then(|()| HintBlocks::of(&hint))?);
        Some(self.index.get_or_init(|| Index { blocks, kept }))
    }

    pub(crate) fn hint_blocks(&self) -> Option<Arc<HintBlocks>> {
        self.index().map(|index| Arc::clone(&index.blocks))
    }

    /// Where a range of the hint is in the stub.
    pub(crate) fn place_in_hint(&self, range: Range<u64>) -> Place {
        let file = Arc::clone(&self.stub);
        Place { file, offset: HEADER_LEN + range.start, end: HEADER_LEN + range.end }
    }

    /// Where the stub has a copy of the record at `offset`, if it has one.
    pub(crate) fn place_of_kept(&self, offset: u64) -> Option<Place> {
        let kept = &self.index()?.kept;
        let (_, at) = kept[kept.binary_search_by_key(&offset, |(offset, _)| *offset).ok()?];
        Some(Place { file: Arc::clone(&self.stub), offset: at, end: self.header.stub_len() })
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
    pub(super) fn contents(&self) -> Result<Option<Contents>> {
        let StubHeader { segment, object_len, hint_len, raw_bytes, was_hinted, .. } = self.header;
        let mut bytes = vec![0; self.header.stub_len() as usize];
        match self.stub.read_uncached(&mut bytes, 0) {
            Err(error) if crate::maintenance::scrub::is_loss(&error) => return Ok(None),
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

    /// Downloads a range of the object. The time `since` the read was wanted counts against its
    /// timeout.
    ///
    /// # Errors
    /// [`Unreadable`] if the object is missing or truncated, else one that [`is_unavailable`].
    pub(super) fn download(
        &self,
        range: Range<u64>,
        mut since: Instant,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Vec<u8>> {
        let Some((tier, _)) = &self.source else {
            return Err(unavailable("the segment is in the cloud tier, and no bucket is set"));
        };
        let mut bytes = Vec::new();
        for start in range.clone().step_by(MAX_RANGE as usize) {
            let part = start..range.end.min(start + MAX_RANGE);
            match self.request(tier, part, since, is_cancelled) {
                Ok(part) if bytes.is_empty() => bytes = part,
                Ok(part) => bytes.extend_from_slice(&part),
                Err(error) => {
                    if is_unavailable(&error) {
                        tier.counters.failed_reads.fetch_add(1, Ordering::Relaxed);
                        tier.read_failure.get_or_init(|| error.to_string());
                    }
                    return Err(error);
                }
            }
            bytes.reserve_exact((range.end - range.start) as usize - bytes.len());
            since = Instant::now();
        }
        Ok(bytes)
    }

    /// The object as far as the bucket has it, then zeros, with the records that the stub keeps.
    pub(super) fn download_remains(&self) -> Result<Vec<u8>> {
        let (len, mut bytes) = (self.object_len(), Vec::new());
        for start in (0..len).step_by(REMAINS_BYTES as usize) {
            match self.download(start..len.min(start + REMAINS_BYTES), Instant::now(), &|| false) {
                Err(error) if crate::maintenance::scrub::is_loss(&error) => break,
                piece => bytes.extend(piece?),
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

    fn request(
        &self,
        tier: &CloudTier,
        range: Range<u64>,
        since: Instant,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Vec<u8>> {
        let (client, object, offset) = (&tier.client, self.header.object, range.start);
        if let Some(cause) = client.outage() {
            return Err(unavailable(cause));
        }
        let left = client.timeout.saturating_sub(since.elapsed());
        if left.is_zero() {
            return Err(unavailable("too many reads are waiting for the bucket"));
        }
        let session = client.session(is_cancelled);
        let outcome = match session.read(&object.to_string(), range, left) {
            Ok(bytes) => Ok(bytes),
            // An object counts as lost only if this is the right bucket.
            Err(error @ (BucketError::NotFound(_) | BucketError::Truncated(_))) => {
                Err(match session.read_token(&epoch_name(object.owner, 1)) {
                    Ok(Some(_)) => Unreadable { offset, source: Error::other(error) }.into(),
                    Ok(None) => unavailable(Failure::WrongBucket(self.prefix())),
                    Err(error) => unavailable(error),
                })
            }
            Err(error) => Err(unavailable(error)),
        };
        // A read that has spent its time in the queue says little about the bucket.
        if outcome.is_ok() || left >= client.timeout / 2 && !is_cancelled() {
            client.note_read(outcome.as_ref().err().filter(|error| is_unavailable(error)));
        }
        outcome
    }

    /// Reads as the segment's file would be read. `frames` fills a buffer from an offset.
    pub(super) fn read_with(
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
            part.copy_from_slice(&self.download(range, Instant::now(), &|| false)?);
            Ok(())
        })
    }

    fn pin(&self) -> Result<()> {
        self.stub.pin()
    }

    read_only_file!();
}

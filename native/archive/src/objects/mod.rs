//! The objects of an archive: their names and encodings. FORMAT.md specifies them.

mod chunk;
mod codec;
mod epoch;
mod link;
mod log;
mod manifest;
mod owner;
mod reports;
mod skew;
mod snapshots;

use std::sync::Arc;

use ferric_bucket::{Bucket, ObjectInfo};
use ferric_engine::history::Timeline;
use ferric_engine::replica::Identity;

pub(crate) use chunk::{Chunk, ChunkHeader, digest, frame_time_ms};
pub(crate) use codec::compress;
use codec::{Decoder, Encoder};
pub(crate) use epoch::Epoch;
pub(crate) use link::{Link, Parent, Source, Span};
pub use log::FlushMark;
pub(crate) use log::{End, ListedChunk, MAX_OVERLAP, Reserve};
pub(crate) use manifest::{FileEntry, Manifest, Part, PartId, SnapshotId, is_store_file};
pub(crate) use owner::{Liveness, Owner, Owners, Tenure};
pub use reports::Report;
pub(crate) use skew::{MAX_SKEW_MS, Skew, TOLERANCE_MS};
pub(crate) use snapshots::Lease;

use crate::error::optional;
use crate::{Error, Result};

/// The object that identifies the archive's store.
const IDENTITY: &str = "ARCHIVE";
const IDENTITY_MAGIC: &[u8; 8] = b"FRCARCHV";
/// Attempts per download, on top of the back end's own retries.
const MAX_ATTEMPTS: usize = 3;
/// The maximum number of concurrent requests.
pub(crate) const MAX_PARALLEL: usize = 8;

/// An archive in a bucket. Its methods block.
#[derive(Clone, Debug)]
pub struct Archive {
    pub(crate) bucket: Arc<dyn Bucket>,
}

/// Consecutive frames from an archive.
pub struct Frames {
    /// The encoded frames, for [`ferric_engine::history::frames`].
    pub bytes: Vec<u8>,
    clock_ms: u64,
}

impl Frames {
    /// The time at which `frame` was written, in Unix milliseconds, rounded down to the second.
    pub fn time_ms(&self, frame: &ferric_engine::history::LogFrame<'_>) -> u64 {
        frame_time_ms(frame, self.clock_ms)
    }
}

impl Archive {
    /// Sends no request.
    pub fn new(bucket: Arc<dyn Bucket>) -> Archive {
        Archive { bucket }
    }

    pub(crate) fn bucket(&self) -> &dyn Bucket {
        &*self.bucket
    }

    /// Whether any store has begun to use the archive.
    ///
    /// # Errors
    /// The bucket does not answer.
    pub fn is_in_use(&self) -> Result<bool> {
        let identity = optional(self.bucket.head(IDENTITY).map_err(Error::from))?;
        Ok(identity.is_some() || !self.timelines()?.is_empty())
    }

    /// The chunk that holds `frame`, and possibly earlier frames. `None` if the archive no longer
    /// has the frame, or not yet.
    ///
    /// # Errors
    /// The bucket does not answer, the chunk is corrupt, or `reserve` denies the bytes of memory
    /// that reading it takes.
    pub fn read_frames(
        &self,
        timeline: Timeline,
        frame: u64,
        reserve: &mut dyn FnMut(u64) -> std::io::Result<()>,
    ) -> Result<Option<Frames>> {
        let mut folder = self.folder(timeline);
        let mut header = folder.find_chunk(frame, u64::MAX)?;
        if header.is_none()
            && let Some(id) =
                folder.snapshots()?.into_iter().find(|it| it.is_link() && frame < it.frame)
            && let Some(span) = folder.link(id)?.spans.into_iter().find(|span| frame < span.end)
        {
            folder = self.folder(span.timeline);
            // Frames after the end of the span may belong to the other history.
            header = folder.find_chunk(frame, u64::MAX)?.filter(|it| it.to.frame <= span.end);
        }
        let Some(header) = header else { return Ok(None) };
        // The object, and its frames.
        reserve(2 * header.len)?;
        let chunk = optional(folder.chunk(header.from.frame))?;
        Ok(chunk.map(|chunk| Frames { bytes: chunk.bytes, clock_ms: chunk.header.clock_ms }))
    }

    /// Whether the store with this identity created the archive.
    ///
    /// # Errors
    /// The bucket does not answer.
    pub fn belongs_to(&self, identity: &[u8]) -> Result<bool> {
        Ok(self.identity()?.is_some_and(|found| found == identity))
    }

    /// The identity of the archive's store. Falls back to a snapshot if the identity object is
    /// lost.
    fn identity(&self) -> Result<Option<Vec<u8>>> {
        let object = self.bucket.get(IDENTITY).map_err(Error::from);
        match object
            .and_then(|it| Ok(Decoder::new(IDENTITY, IDENTITY_MAGIC, &it)?.bytes()?.to_vec()))
        {
            Err(error) if error.is_loss() => {}
            identity => return identity.map(Some),
        }
        for folder in self.timelines()? {
            let Some(id) = folder.snapshots()?.pop() else { continue };
            match folder.source(id).map(|source| Identity::from_bytes(&source.manifest.store)) {
                Ok(Ok(identity)) => return Ok(Some(identity.to_bytes().to_vec())),
                Err(error) if !error.is_loss() => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Assigns the archive to the store with this identity. Fails if it belongs to another store.
    ///
    /// The folder of a `group` other than 0 accepts any store. After a restore to before that
    /// group, the next new group gets the same ID, but another identity.
    pub(crate) fn adopt(&self, identity: &[u8], group: u16) -> Result<()> {
        let mut found = self.identity()?;
        if found.is_none() {
            create(&*self.bucket, IDENTITY, Encoder::new(IDENTITY_MAGIC).bytes(identity).finish())?;
            found = self.identity()?;
        }
        if group != 0 || found.is_none_or(|found| found == identity) {
            return Ok(());
        }
        Err(Error::Foreign(
            "the archive belongs to another store. Restore that one with `ferricstore restore`, or \
             give this one an archive of its own"
                .into(),
        ))
    }

    pub(crate) fn folder(&self, timeline: Timeline) -> Folder {
        Folder { bucket: Arc::clone(&self.bucket), timeline }
    }

    pub(crate) fn timelines(&self) -> Result<Vec<Folder>> {
        let ids = self.bucket.folders("")?.into_iter().filter_map(|name| name.parse().ok());
        Ok(ids.map(|timeline| self.folder(timeline)).collect())
    }
}

/// False if the name is taken.
fn create(bucket: &dyn Bucket, name: &str, object: Vec<u8>) -> Result<bool> {
    created(bucket.create(name, Arc::new(object)))
}

fn created(outcome: ferric_bucket::Result<()>) -> Result<bool> {
    match outcome {
        Ok(()) => Ok(true),
        Err(ferric_bucket::Error::AlreadyExists(_)) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// The objects of one timeline.
#[derive(Clone)]
pub(crate) struct Folder {
    bucket: Arc<dyn Bucket>,
    pub timeline: Timeline,
}

impl Folder {
    /// Another timeline of the same archive.
    pub(crate) fn sibling(&self, timeline: Timeline) -> Folder {
        Folder { bucket: Arc::clone(&self.bucket), timeline }
    }

    /// Names consist of numbers of equal width, so that they sort numerically.
    fn name<const N: usize>(&self, kind: &str, numbers: [u64; N]) -> String {
        let numbers = numbers.map(|number| format!("{number:020}")).join("-");
        format!("{}/{kind}/{numbers}", self.timeline)
    }

    /// The numbers, size and age of up to `limit` objects. Other names are skipped.
    fn list<const N: usize>(
        &self,
        kind: &str,
        after: Option<[u64; N]>,
        limit: usize,
    ) -> Result<Vec<([u64; N], ObjectInfo)>> {
        let after = after.map(|numbers| self.name(kind, numbers));
        let listed =
            self.bucket.list(&format!("{}/{kind}", self.timeline), after.as_deref(), limit)?;
        let parsed = listed.into_iter().filter_map(|object| {
            let parts = object.name.rsplit('/').next()?.split('-');
            let numbers: Vec<u64> = parts.map(|part| part.parse().ok()).collect::<Option<_>>()?;
            let numbers = numbers.try_into().ok()?;
            (self.name(kind, numbers) == object.name).then_some((numbers, object))
        });
        Ok(parsed.collect())
    }

    /// False if the name is taken.
    pub(crate) fn create(&self, name: &str, object: Vec<u8>) -> Result<bool> {
        create(&*self.bucket, name, object)
    }

    /// Like `create`, for an object that may have to be sent again.
    pub(crate) fn create_shared(&self, name: &str, object: &Arc<Vec<u8>>) -> Result<bool> {
        created(self.bucket.create(name, Arc::clone(object) as _))
    }

    pub(crate) fn exists(&self, name: &str) -> Result<bool> {
        Ok(self.uploaded_ms(name)?.is_some())
    }

    /// When an object was created, by the bucket's clock. `None` if it does not exist.
    pub(crate) fn uploaded_ms(&self, name: &str) -> Result<Option<u64>> {
        Ok(optional(self.bucket.head(name).map_err(Error::from))?.map(|it| it.modified_ms))
    }

    pub(crate) fn get(&self, name: &str) -> Result<Vec<u8>> {
        let mut outcome = self.bucket.get(name);
        for _ in 1..MAX_ATTEMPTS {
            if matches!(outcome, Err(ferric_bucket::Error::Unavailable(_))) {
                outcome = self.bucket.get(name);
            }
        }
        Ok(outcome?)
    }

    /// Downloads a few objects at the same time.
    pub(crate) fn get_all(&self, names: &[String]) -> Vec<Result<Vec<u8>>> {
        in_parallel(&*self.bucket, names, |name| self.get(name))
    }

    pub(crate) fn delete(&self, name: &str) -> Result<()> {
        Ok(self.bucket.delete(name)?)
    }

    /// Deletes objects in order, in concurrent batches, because a week has 600,000 chunks.
    pub(crate) fn delete_all(&self, names: &[String]) -> Result<()> {
        names.chunks(MAX_PARALLEL).try_for_each(|batch| {
            in_parallel(&*self.bucket, batch, |name| self.delete(name)).into_iter().collect()
        })
    }
}

/// Makes each request on its own thread, because latency dominates the total time.
fn in_parallel<T: Send>(
    bucket: &dyn Bucket,
    names: &[String],
    request: impl Fn(&str) -> Result<T> + Sync,
) -> Vec<Result<T>> {
    if names.len() == 1 || !bucket.has_latency() {
        return names.iter().map(|name| request(name)).collect();
    }
    std::thread::scope(|scope| {
        let request = &request;
        let spawn = |name| std::thread::Builder::new().spawn_scoped(scope, move || request(name));
        let threads: Vec<_> = names.iter().map(|name| spawn(name.as_str())).collect();
        let panicked = |_| Err(std::io::Error::other("a request has panicked").into());
        threads.into_iter().map(|thread| thread?.join().unwrap_or_else(panicked)).collect()
    })
}

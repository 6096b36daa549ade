//! A node's cloud tier. It survives reopening the store, as its leases must.

use std::any::Any;
use std::fmt;
use std::io::Error as IoError;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use ::log::Level;
use ferric_bucket::{Bucket, Error as BucketError};
use ferric_io::{File, Io, Mapping, OpenMode};
use ferric_runtime::sync::Mutex;

use super::client::{Client, Session};
use super::collector::Collector;
use super::former_prefixes::FormerPrefixes;
use super::leases::{Lease, Leases};
use super::owner::Owner;
use super::stats::Counters;
use crate::base::account::{Account, NoMemory};
use crate::base::log_once::LogOnce;
use crate::format::names::{MANIFEST_FILE, MERGED_PREFIX, NEW_STUB};
use crate::format::origin::TAKE_OVER_COMMAND;
use crate::format::record::manifest::{LEN as MANIFEST_LEN, Manifest};
use crate::format::stub::{Contents, HEADER_LEN, ObjectName, StubHeader, create_afresh, prefix};
use crate::format::version::Format;
use crate::log::remote_file::{RemoteFile, RemoteStorage};
use crate::log::remote_view::{View, whole_file};

/// Settings of a cloud tier.
#[derive(Clone)]
pub struct CloudOptions {
    /// The bucket that holds remote segments.
    pub bucket: Arc<dyn Bucket>,
    /// How messages name the bucket.
    pub location: String,
    /// The disk with `dir`.
    pub io: Arc<dyn Io>,
    /// The data directory, which gets the file `TIER`. The store is in it or in a subdirectory.
    pub dir: PathBuf,
    /// Bytes that the store may keep on the local disk. With 0, all remote segments come back.
    pub local_limit: u64,
    /// How long a command waits for a remote value.
    pub timeout: Duration,
    /// How long an unused object is kept, during which a copy of the data directory can claim it.
    pub delete_delay: Duration,
    /// How long an unused object from before this start is kept, if longer than `delete_delay`. It
    /// is the time for noticing that a server runs on a volume snapshot of another one.
    pub undo_period: Duration,
}

impl CloudOptions {
    /// The defaults: no limit, a timeout of 3 s, a delay of one minute and no undo period.
    pub fn new(bucket: Arc<dyn Bucket>, io: Arc<dyn Io>, dir: impl Into<PathBuf>) -> CloudOptions {
        CloudOptions {
            bucket,
            location: "the bucket".into(),
            io,
            dir: dir.into(),
            local_limit: 0,
            timeout: Duration::from_secs(3),
            delete_delay: Duration::from_secs(60),
            undo_period: Duration::ZERO,
        }
    }
}

/// Why a step of the tier's background work has failed. It is tried again.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Io(#[from] IoError),
    #[error(transparent)]
    Memory(#[from] NoMemory),
    #[error(
        "the bucket lacks {0}, where this store's remote segments are; set FERRICSTORE_CLOUD_TIER \
         to the location that has it, and do not delete that folder"
    )]
    WrongBucket(String),
    /// The segment's frames are not intact, wherever they were read from.
    #[error("the segment is corrupt")]
    Corrupt,
    #[error("the prefix changed during an upload")]
    PrefixChanged,
    #[error("{0}")]
    Other(String),
}

/// A store's bucket, and this process's state for it. See [`crate::Options::cloud`].
pub struct CloudTier {
    pub(super) client: Client,
    pub(super) location: String,
    pub(super) io: Arc<dyn Io>,
    pub(super) dir: PathBuf,
    pub(super) delete_delay: Duration,
    pub(super) undo_period: Duration,
    local_limit: AtomicU64,
    /// That of the store which writes to this tier, while it is open.
    pub(super) account: Mutex<Weak<Account>>,
    pub(super) leases: Leases,
    /// Leases that last as long as the process.
    pub(super) kept: Mutex<Vec<Lease>>,
    /// Locked during requests about ownership.
    pub(super) owner: Mutex<Owner>,
    /// Changed only under the lock of `owner`, and never locked during a request.
    pub(super) former: Mutex<FormerPrefixes>,
    /// The number of the last object that the prefix had before this process claimed it.
    pub(super) inherited_objects: AtomicU64,
    /// Kept here, so that reopening the store does not restart the delays.
    pub(super) collector: Mutex<Collector>,
    /// How often the collector has been asked to delete all unused objects, and has done so.
    pub(super) requested_erasures: AtomicU64,
    pub(super) finished_erasures: AtomicU64,
    /// The ID of the prefix that was last confirmed, or 0.
    pub(super) id: AtomicU64,
    /// The bucket may have objects of this store, used or not.
    pub(super) has_history: AtomicBool,
    /// The errors of the last claim and of the mover's last step.
    pub(super) errors: Mutex<[Option<String>; 2]>,
    pub(super) read_failure: OnceLock<String>,
    pub(super) counters: Counters,
    pub(crate) log_once: LogOnce,
}

impl fmt::Debug for CloudTier {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "CloudTier({})", self.location)
    }
}

impl CloudTier {
    /// Sends no request and creates no file.
    pub fn new(options: CloudOptions) -> Arc<CloudTier> {
        let tier = CloudTier {
            client: Client::new(options.bucket, options.timeout),
            location: options.location,
            io: options.io,
            dir: options.dir,
            delete_delay: options.delete_delay,
            undo_period: options.undo_period,
            local_limit: AtomicU64::new(options.local_limit),
            account: Mutex::default(),
            leases: Leases::default(),
            kept: Mutex::default(),
            owner: Mutex::default(),
            former: Mutex::default(),
            inherited_objects: AtomicU64::new(0),
            collector: Mutex::default(),
            requested_erasures: AtomicU64::new(0),
            finished_erasures: AtomicU64::new(0),
            id: AtomicU64::new(0),
            has_history: AtomicBool::new(false),
            errors: Mutex::default(),
            read_failure: OnceLock::new(),
            counters: Counters::default(),
            log_once: LogOnce::default(),
        };
        tier.has_history.store(Owner::has_history(&tier), Ordering::Relaxed);
        Arc::new(tier)
    }

    /// See [`CloudOptions::delete_delay`].
    pub fn delete_delay(&self) -> Duration {
        self.delete_delay
    }

    /// The tier behind [`Options::cloud`](crate::Options::cloud).
    pub fn of(storage: &Option<Arc<dyn RemoteStorage>>) -> Option<Arc<CloudTier>> {
        (storage.clone()? as Arc<dyn Any + Send + Sync>).downcast().ok()
    }

    /// Bytes that the store may keep on the local disk, if that is limited.
    pub fn local_limit(&self) -> Option<u64> {
        Some(self.local_limit.load(Ordering::Relaxed)).filter(|limit| *limit > 0)
    }

    /// Changes [`CloudOptions::local_limit`]. Segments move in the background.
    pub fn set_local_limit(&self, bytes: u64) {
        self.local_limit.store(bytes, Ordering::Relaxed);
        self.client.suspicion.raise();
    }

    /// Why a download first failed, if one has for a reason other than a lost object.
    pub(crate) fn read_failure(&self) -> Option<&str> {
        self.read_failure.get().map(String::as_str)
    }

    /// The bucket and the path in it, for messages.
    pub fn location(&self) -> &str {
        &self.location
    }

    /// False if the bucket is only configured, as it is for the archive.
    pub(super) fn is_in_use(&self) -> bool {
        self.local_limit().is_some()
            || self.has_history.load(Ordering::Relaxed)
            || !self.leases.owners().is_empty()
    }

    /// See [`Owner::confirm`].
    pub(super) fn confirm(&self, session: Session<'_>, log_id: u64) -> Result<u64, Failure> {
        let mut owner = self.owner.lock();
        self.has_history.store(true, Ordering::Relaxed);
        let confirmed = owner.confirm(self, session, log_id);
        match confirmed {
            Ok(id) => self.id.store(id, Ordering::Relaxed),
            Err(_) if !owner.is_claimed() => self.id.store(0, Ordering::Relaxed),
            Err(_) => {}
        }
        confirmed
    }

    pub(super) fn note_fenced(&self, id: u64) {
        let (location, prefix) = (&self.location, prefix(id));
        ::log::error!(
            "another copy of this data directory has taken {location}/{prefix}; this one copies \
             its remote segments to a new prefix. If the other copy is gone for good, run \
             {TAKE_OVER_COMMAND} to free the old prefix"
        );
    }

    pub(super) fn note_copy(&self, id: u64) {
        let (location, prefix) = (&self.location, prefix(id));
        let text = format!(
            "this data directory is a copy, so it deletes nothing in {location}/{prefix}, and \
             copies its remote segments to a new prefix. If it replaces the original, run \
             {TAKE_OVER_COMMAND}"
        );
        self.log_once.log(Level::Error, &text);
    }

    /// A name for a new object with the frames of a segment.
    pub(super) fn new_object(&self, owner: u64, segment: u64) -> Result<Lease, Failure> {
        let nonce = self.owner.lock().count_object(self, owner)?;
        Ok(self.leases.acquire(ObjectName { owner, segment, nonce }))
    }

    /// Verifies a merged segment and uploads its frames. Returns the contents for its stub.
    pub(super) fn upload(
        &self,
        session: Session<'_>,
        owner: u64,
        file: &dyn File,
    ) -> Result<(Lease, Contents), Failure> {
        let bytes = Mapping::read(file, file.len()?)?;
        let contents = Contents::of_segment(&bytes).ok_or(Failure::Corrupt)?;
        let lease = self.new_object(owner, contents.header.id)?;
        let frames = Prefix(bytes, contents.object_len as usize);
        // The name is random, so only a retry of this request can have taken it.
        session.create(&lease.name.to_string(), Arc::new(frames))?;
        // A later owner would take the object for an orphan.
        if self.confirm(session, contents.header.log_id)? != owner {
            return Err(Failure::PrefixChanged);
        }
        self.counters.uploaded_segments.fetch_add(1, Ordering::Relaxed);
        Ok((lease, contents))
    }

    /// Whether a store of this size, which is being received into `dir`, needs
    /// [`CloudTier::offload`] for its files.
    pub fn must_offload(&self, dir: &Path, bytes: u64) -> bool {
        let free = self.io.free_space(dir).or_else(|_| self.io.free_space(&self.dir));
        let fits = |limit: u64| bytes <= limit.min(free.unwrap_or(u64::MAX)) / 4 * 3;
        self.local_limit().is_some_and(|limit| !fits(limit))
    }

    /// Whether [`CloudTier::offload`] applies to a file of this name.
    pub fn can_offload(name: &str) -> bool {
        name.starts_with(MERGED_PREFIX)
    }

    /// Makes an intact merged segment of a store that is not open remote. Does nothing to other
    /// files, or unless the store's manifest is there and allows it. Keep the lease until the
    /// store is open.
    ///
    /// # Errors
    /// The disk or the bucket has failed. The file is still valid.
    pub fn offload(&self, path: &Path) -> Result<Option<Lease>, String> {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let Some(dir) = path.parent().filter(|_| CloudTier::can_offload(name)) else {
            return Ok(None);
        };
        let Some(log_id) = self.log_id_since_format_5(dir) else { return Ok(None) };
        let offload = || -> Result<Lease, Failure> {
            let session = self.client.session(&|| false);
            self.owner.lock().probe(self, session, log_id)?;
            let owner = self.confirm(session, log_id)?;
            let (lease, contents) =
                self.upload(session, owner, &*self.io.open(path, OpenMode::Read)?)?;
            let unfinished = dir.join(NEW_STUB);
            contents.write_stub(&*create_afresh(&*self.io, &unfinished)?, lease.name)?;
            self.io.rename(&unfinished, path)?;
            self.io.sync_dir(dir)?;
            Ok(lease)
        };
        match offload() {
            Ok(lease) => Ok(Some(lease)),
            // As in an open store, it stays local and costs only its damaged keys.
            Err(Failure::Corrupt) => Ok(None),
            Err(error) => Err(format!("moving {name} to {}: {error}", self.location)),
        }
    }

    fn log_id_since_format_5(&self, dir: &Path) -> Option<u64> {
        let mut bytes = [0; MANIFEST_LEN];
        let file = self.io.open(&dir.join(MANIFEST_FILE), OpenMode::Read).ok()?;
        file.read_exact_at(&mut bytes, 0).ok()?;
        let (manifest, version) = Manifest::decode(&bytes).ok()?;
        (version >= Format::V5 as u32).then_some(manifest.log_id)
    }
}

/// The first bytes of a file.
struct Prefix(Mapping, usize);

impl AsRef<[u8]> for Prefix {
    fn as_ref(&self) -> &[u8] {
        &self.0[..self.1]
    }
}

impl CloudTier {
    /// The segment at `path` as the local file that it was, if [`CloudTier::offload`] has returned
    /// `lease` for it. Reading its frames downloads them.
    pub fn offloaded(self: &Arc<Self>, path: &Path, lease: &Lease) -> Option<Arc<dyn File>> {
        let (stub, mut head) = (self.io.open(path, OpenMode::Read).ok()?, [0; HEADER_LEN as usize]);
        stub.read_exact_at(&mut head, 0).ok()?;
        let remote = RemoteFile::open(stub, &head, Some(self.clone())).ok()?;
        (remote.header.object == lease.name).then(|| whole_file(Arc::new(remote)))
    }

    /// Keeps the objects of the store in `dir`, which is not open, until the leases are dropped.
    ///
    /// # Errors
    /// Its files cannot be read.
    pub fn lease_objects_of(&self, dir: &Path) -> std::io::Result<Vec<Lease>> {
        let mut leases = Vec::new();
        for path in self.io.list(dir)? {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if !CloudTier::can_offload(name) {
                continue;
            }
            let (file, mut head) = (self.io.open(&path, OpenMode::Read)?, [0; HEADER_LEN as usize]);
            if file.len()? >= HEADER_LEN {
                file.read_exact_at(&mut head, 0)?;
            }
            let stub = StubHeader::decode(&head).ok();
            leases.extend(stub.map(|stub| self.leases.acquire(stub.object)));
        }
        Ok(leases)
    }

    /// The disk `io`, on which a stub that is opened for reading is the segment that it stands
    /// for. Reading the frames downloads them; the header and the hint are local.
    pub fn view(self: &Arc<Self>, io: Arc<dyn Io>) -> Arc<dyn Io> {
        View::over(io, self.clone(), Vec::new())
    }
}

//! An in-memory disk for testing crashes and I/O errors. It tracks visible and durable state
//! separately, and can fail any call.
//!
//! A write reaches the disk when its file is synced, a change of names when its directory is. Until
//! then a crash image may contain it, lack it, or contain some of its sectors. Not simulated:
//! reordering of *overlapping* unsynced writes (the page cache orders those), renames between
//! directories, and directories that vanish.

use std::cell::Cell;
use std::hash::Hash;
use std::io::Result;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferric_runtime::sim;
use ferric_runtime::sync::{Mutex, ReentrantMutex};
use xxhash_rust::xxh3::Xxh3;

use super::batch::ImmediateReader;
use super::{BatchReader, File, FileIdentity, Io, LockGuard, OpenMode, Volume};

mod content;
mod crash;
mod disk;
mod fault;
mod file;
mod inode;
mod limits;
mod names;
mod plan;
mod rng;
#[cfg(test)]
mod tests;
mod writes;

use disk::Disk;
use fault::{CallKind, eio, enospc};
use file::SimFile;

pub use fault::Fault;
pub use writes::{Latency, Queue};

/// Called with the disk and the number of the call that is about to be executed.
pub type Hook = Box<dyn FnMut(&SimIo, u64) + Send>;

/// A simulated disk. A clone is another handle of the same disk.
///
/// Every call of [`Io`] and [`File`] has a number, counted from 1 over the whole disk. Two of them
/// are two calls, because a power cut between their halves matters: [`File::write_durable`] and
/// [`File::fill_zero`] are a write and then a sync.
#[derive(Clone)]
pub struct SimIo(Arc<Shared>);

struct Shared {
    disk: Mutex<Disk>,
    /// The birth time and the device of all files.
    identity: FileIdentity,
    latency: Mutex<Option<Latency>>,
    queues_on_threads: AtomicBool,
    /// Held while the hook runs, so that calls of other threads wait for it. Reentrant, as the hook
    /// may use the disk. Empty meanwhile, so that the hook is not called for its own calls.
    hook: ReentrantMutex<Cell<Option<Hook>>>,
}

fn unique_number() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

impl Default for SimIo {
    fn default() -> Self {
        Self::new()
    }
}

impl SimIo {
    /// An empty disk of practically unlimited capacity.
    #[must_use]
    pub fn new() -> Self {
        let disk = Disk::new(Default::default(), Default::default(), Default::default());
        Self::of(
            disk,
            FileIdentity { inode: 0, birth_ns: unique_number(), device: unique_number() },
        )
    }

    fn of(disk: Disk, identity: FileIdentity) -> Self {
        let hook = ReentrantMutex::new(Cell::new(None));
        Self(Arc::new(Shared {
            disk: Mutex::new(disk),
            identity,
            latency: Mutex::default(),
            queues_on_threads: false.into(),
            hook,
        }))
    }

    /// How many calls there have been.
    #[must_use]
    pub fn calls(&self) -> u64 {
        self.0.disk.lock().calls
    }

    /// Makes call `number` fail, if it is one that `fault` fits.
    pub fn fail_at(&self, number: u64, fault: Fault) {
        self.0.disk.lock().faults.fail_at(number, fault);
    }

    /// From call `number` on, fails every mutating call that `fault` fits.
    pub fn fail_from(&self, number: u64, fault: Fault) {
        self.0.disk.lock().faults.fail_from(number, fault);
    }

    /// How many calls have met a fault set by [`SimIo::fail_at`] or [`SimIo::fail_from`].
    #[must_use]
    pub fn faults_fired(&self) -> u64 {
        self.0.disk.lock().faults.fired()
    }

    /// Limits the disk to `bytes` of files, counted by their lengths without holes. A write that
    /// would go beyond writes what fits and fails with ENOSPC.
    pub fn disk_full_after(&self, bytes: u64) {
        self.0.disk.lock().capacity = bytes;
    }

    /// Sets a user quota of `bytes`, which [`Io::free_space`] does not show. A write that would
    /// exceed it writes what fits and fails with EDQUOT.
    pub fn set_quota(&self, bytes: u64) {
        self.0.disk.lock().limits.quota = Some(bytes);
    }

    /// From now on every write needs as much free space as it is long, also inside a file, as on a
    /// copy-on-write file system with snapshots.
    pub fn copy_on_write(&self) {
        self.0.disk.lock().limits.copy_on_write = true;
    }

    /// Bytes that all files take.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.0.disk.lock().used()
    }

    /// Lets `count` files, directories and locks be open at a time: EMFILE for more.
    pub fn limit_descriptors(&self, count: u64) {
        self.0.disk.lock().limits.descriptors = Some(count);
    }

    /// How many files and locks are open.
    #[must_use]
    pub fn open_files(&self) -> u64 {
        self.0.disk.lock().open_files()
    }

    /// Makes mappings fail with ENODEV from now on.
    pub fn refuse_mappings(&self) {
        self.0.disk.lock().limits.unmapped = true;
    }

    /// The device loses the block of 4 KiB that `offset` is in: reading it is EIO, and touching it
    /// in a mapping a panic, until all of it is written again.
    ///
    /// # Errors
    /// `NotFound` without such a file.
    pub fn lose_block(&self, path: &Path, offset: u64) -> Result<()> {
        let mut disk = self.0.disk.lock();
        let id = disk.names.lookup(path)?;
        disk.limits.lose(id, offset);
        Ok(())
    }

    /// Calls `hook` before each mutating call, until another hook is set. The hook may use the
    /// disk; its own calls are numbered but do not invoke it. Other threads' changes wait for it.
    pub fn on_call(&self, hook: Hook) {
        self.0.hook.lock().set(Some(hook));
    }

    /// Up to `max` distinct disks, each a possible state after a power cut now, freshly powered on:
    /// no unsynced data, locks, limits or pending faults. They share unchanged pages.
    ///
    /// The first has nothing that was not synced, the second everything. Then: each unsynced write
    /// alone, each prefix of them, the last one torn at 512-byte sectors, lengths without their
    /// data, each prefix of a directory's changes, and, from `seed`, random mixtures. If there are
    /// more than `max`, `seed` chooses.
    #[must_use]
    pub fn crash_images(&self, seed: u64, max: usize) -> Vec<SimIo> {
        let images = crash::images(&self.0.disk.lock(), seed, max);
        images.into_iter().map(|disk| Self::of(disk, self.0.identity)).collect()
    }

    /// A copy of what reads see now, as after a clean shutdown.
    #[must_use]
    pub fn snapshot(&self) -> SimIo {
        let disk = self.0.disk.lock().snapshot();
        Self::of(disk, self.0.identity)
    }

    /// An independent copy with the same unsynced changes, limits, faults and count of calls, but
    /// no hook. Files and locks that are open now stay so in the copy.
    #[must_use]
    pub fn fork(&self) -> SimIo {
        let disk = self.0.disk.lock().clone();
        Self::of(disk, self.0.identity)
    }

    /// The disk as the next process finds it if this one is killed now. Unsynced changes are visible,
    /// and a later power cut can still undo them. It has no open files, locks, limits or faults.
    #[must_use]
    pub fn after_kill(&self) -> SimIo {
        let disk = self.0.disk.lock().after_kill();
        Self::of(disk, self.0.identity)
    }

    /// A hash of the names, bytes and identities of all files. Freshly powered-on disks with the
    /// same fingerprint behave alike.
    #[must_use]
    pub fn fingerprint(&self) -> u128 {
        let mut hasher = Xxh3::new();
        (self.0.identity.birth_ns, self.0.identity.device).hash(&mut hasher);
        self.0.disk.lock().hash_visible(&mut hasher);
        hasher.digest128()
    }

    /// [`SimIo::snapshot`] as another device, whose files keep their inodes and birth times.
    #[must_use]
    pub fn volume_snapshot(&self) -> SimIo {
        let disk = self.0.disk.lock().snapshot();
        Self::of(disk, FileIdentity { device: unique_number(), ..self.0.identity })
    }

    /// [`SimIo::snapshot`] with new files, as `cp -a` makes them.
    #[must_use]
    pub fn copy_of_files(&self) -> SimIo {
        let disk = self.0.disk.lock().snapshot();
        Self::of(disk, FileIdentity { birth_ns: unique_number(), ..self.0.identity })
    }

    /// Inverts the bits of `mask` in the byte at `offset`, on disk and as reads see it, as failing
    /// hardware does: no call, no sync.
    ///
    /// # Errors
    /// `NotFound` without such a file, `UnexpectedEof` when it ends before `offset`.
    pub fn corrupt(&self, path: &Path, offset: u64, mask: u8) -> Result<()> {
        self.0.disk.lock().corrupt(path, offset, mask)
    }

    /// The paths of all files, sorted.
    #[must_use]
    pub fn file_names(&self) -> Vec<PathBuf> {
        self.0.disk.lock().names.current().keys().cloned().collect()
    }

    /// Numbers a call, runs the hook, and then fails or executes the call. The disk's lock is not
    /// held while the hook runs.
    fn call<T>(
        &self,
        kind: CallKind,
        run: impl FnOnce(&mut Disk, Option<Fault>) -> Result<T>,
    ) -> Result<T> {
        sim::preempt();
        let number = {
            let mut disk = self.0.disk.lock();
            disk.calls += 1;
            disk.calls
        };
        sim::record((number, kind));
        if kind.mutates() {
            self.run_hook(number);
        }
        let mut disk = self.0.disk.lock();
        match disk.faults.take(number, kind) {
            Some(Fault::Eio) => Err(eio()),
            Some(Fault::Enospc) => Err(enospc()),
            fault => run(&mut disk, fault),
        }
    }

    fn run_hook(&self, number: u64) {
        let slot = self.0.hook.lock();
        let Some(mut hook) = slot.take() else { return };
        hook(self, number);
        let successor = slot.take();
        slot.set(Some(successor.unwrap_or(hook)));
    }
}

impl Io for SimIo {
    fn name(&self) -> &'static str {
        "sim"
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        self.call(CallKind::Names, |disk, _| disk.names.create_dir(dir))
    }

    fn list(&self, dir: &Path) -> Result<Vec<PathBuf>> {
        self.call(CallKind::Query, |disk, _| {
            disk.limits.check_open(disk.open_files())?;
            disk.names.list(dir)
        })
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let kind = if mode == OpenMode::Create { CallKind::Names } else { CallKind::Query };
        let inode = self.call(kind, |disk, _| {
            disk.limits.check_open(disk.open_files())?;
            let inode = match mode {
                OpenMode::Create => disk.create(path)?,
                OpenMode::Read | OpenMode::Write => disk.names.lookup(path)?,
            };
            disk.opened(inode);
            Ok(inode)
        })?;
        Ok(Arc::new(SimFile::new(self.clone(), inode, mode != OpenMode::Read)))
    }

    fn identity(&self, path: &Path) -> Result<FileIdentity> {
        let inode = self.call(CallKind::Query, |disk, _| disk.names.lookup(path))?;
        Ok(FileIdentity { inode, ..self.0.identity })
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.call(CallKind::Names, |disk, _| disk.names.rename(from, to))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> Result<()> {
        self.call(CallKind::Names, |disk, _| disk.names.link(from, to))
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.call(CallKind::Names, |disk, _| disk.names.remove(path))
    }

    fn remove_dir(&self, dir: &Path) -> Result<()> {
        self.call(CallKind::Names, |disk, _| disk.names.remove_dir(dir))
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.call(CallKind::Sync, |disk, fault| {
            disk.limits.check_open(disk.open_files())?;
            disk.sync_dir(dir, fault)
        })
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>> {
        self.call(CallKind::Names, |disk, _| disk.lock(path))?;
        Ok(Box::new(SimLock { io: self.clone(), path: path.to_path_buf() }))
    }

    fn free_space(&self, _dir: &Path) -> Result<u64> {
        self.call(CallKind::Query, |disk, _| Ok(disk.free()))
    }

    fn volume(&self, _dir: &Path) -> Result<Volume> {
        self.call(CallKind::Query, |disk, _| {
            let (total, copy_on_write) = (disk.capacity, disk.limits.copy_on_write);
            Ok(Volume { total, copy_on_write, ..Volume::with_free(disk.free()) })
        })
    }

    fn write_queue(&self) -> Option<Box<dyn super::WriteQueue>> {
        Some(self.open_queue())
    }

    /// Its reads are calls like any other, made by the thread that submits them.
    fn reader(&self, depth: usize) -> Result<Box<dyn BatchReader>> {
        Ok(Box::new(ImmediateReader::new(depth)))
    }
}

/// Holds one of the disk's locks.
struct SimLock {
    io: SimIo,
    path: PathBuf,
}

impl LockGuard for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        self.io.0.disk.lock().unlock(&self.path);
    }
}

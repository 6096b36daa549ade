//! The log: one address space, one tail, one committer.
//!
//! Writers append records to the open frame in memory concurrently (see [`reservation`]). The
//! committer seals that frame, writes it to the segment's file, syncs it and publishes the durable
//! position; meanwhile the next frame fills. So one sync covers all writes since the last one, and
//! no writer waits for a timer.

mod admission;
mod append;
mod async_share;
mod background;
mod backpressure;
mod barrier;
mod buffer;
mod committer;
mod confirm;
pub(crate) mod counters;
mod device;
pub(crate) mod expiry_hold;
pub(crate) mod expiry_mark;
mod extend;
pub(crate) mod extent;
pub(crate) mod files;
mod follow;
mod growth;
mod invariant;
pub(crate) mod notes;
mod opening;
mod pacing;
mod pipeline;
mod prefault;
mod publish;
mod reclamation;
mod recycling;
pub(crate) mod remote_file;
pub(crate) mod remote_view;
pub(crate) mod replication;
mod reservation;
pub(crate) mod reserve;
mod rolling;
mod runway;
mod segments;
pub(crate) mod settings;
mod slow_commits;
mod space;
mod syncs;
mod tail;
mod upload_queue;
mod waiters;
mod wakeup;
mod writer;
mod zeros;

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use ferric_runtime::sync::{Mutex, MutexGuard};

use crate::base::probe::broken;
use crate::log::replication::Replication;
use admission::Admission;
pub use admission::SlowWrite;
pub(crate) use admission::{Grant, TIERS, Tier};
pub(crate) use append::{LARGE_VALUE, Write};
use async_share::AsyncShare;
pub use background::Pacer;
use barrier::Barriers;
pub(crate) use buffer::Buffer;
pub(crate) use committer::{Committer, run as run_committer, sync_here};
use confirm::Confirmations;
use counters::Counters;
use device::Device;
pub(crate) use extend::Extension;
pub(crate) use files::{Files, Listing};
#[cfg(test)]
pub(crate) use files::{merged_path, segment_path};
pub(crate) use follow::Received;
use notes::FrameHolds;
use pacing::Pacing;
pub(crate) use prefault::Prefaulter;
pub(crate) use publish::UncommittedFrames;
use publish::{Advanced, Pending};
use reclamation::Reclamation;
use recycling::BufferPool;
use reservation::Reservation;
use runway::Runway;
pub(crate) use segments::{FileLocation, Memory, SegmentState, Segments, heat};
use settings::{Durability, LogSettings};
use slow_commits::SlowCommits;
pub use slow_commits::{DiskWork, SlowCommitListener};
use space::StallDetector;
pub(crate) use tail::Tail;
pub use waiters::Waiter;
use waiters::Waiters;
use wakeup::Handover;
pub(crate) use writer::Writer;

use crate::Lsn;
use crate::base::deferred_free::DeferredFree;
use crate::format::address::ALIGN;
use crate::format::error::Failure;
use crate::format::record::frame::Term;
use crate::format::version::FormatGate;
use crate::log::expiry_hold::ExpiryHolds;

/// Maximum bytes that a writer appends at a time without the tail's lock. Longer records take
/// longer to copy than the lock takes.
const MAX_SHORT_WRITE: u64 = 4 << 10;
/// Data that is not durable yet takes at most the memory budget divided by this.
const UNDURABLE_PART: u64 = 8;

/// A frame of this size takes no further large record. When the disk is behind, the durable
/// position then advances in short steps, and so do the writers that wait for it.
const LARGE_FRAME_BYTES: u64 = 4 << 20;

/// So many writers without a shard can append at a time.
const MAX_WRITERS_WITHOUT_SHARD: u16 = 16;

/// A frame boundary below which everything is durable. Reading the log may begin there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    /// Where the next frame begins, if it is not in a later segment.
    pub position: u64,
    /// Number of that frame.
    pub number: u64,
    /// Term of the previous frame.
    pub term: Term,
    /// Where the frames of the segment before that of `position` end; 0 if there is none.
    pub previous_end: u64,
}

/// The log of one store.
pub(crate) struct Log {
    pub segments: Segments,
    pub counters: Counters,
    pub deferred_free: DeferredFree,
    pub expiry_holds: ExpiryHolds,
    pub admission: Admission,
    pub runway: Runway,
    pub device: Device,
    pub slow_commits: SlowCommits,
    pub buffers: Arc<BufferPool>,
    /// The log grows faster than its pages can be [allocated ahead](prefault).
    outruns_prefault: AtomicBool,
    pub format: FormatGate,
    /// Another thread has left the committer frames that it could not write.
    has_unwritten_frames: AtomicBool,
    durability: Durability,
    max_undurable: u64,
    /// The longest write that has met that limit since waiting writers were last released.
    longest_delayed: AtomicU64,
    /// Writers reserve space here without a lock, and fall back to the tail's lock.
    reservation: Reservation<MAX_SHORT_WRITE>,
    tail: Mutex<Tail>,
    /// The number of shards. The numbers of the writers that have no shard locked begin there.
    shards: u16,
    /// One for each of those writers.
    without_shard: Box<[Mutex<()>]>,
    frame_holds: FrameHolds,
    /// A record's sequence number is its address in units of [`ALIGN`], plus this offset. It
    /// changes only on a follower.
    numbering: AtomicU64,
    durable: AtomicU64,
    /// The end of the frames that the committer has taken. Bytes below it never change.
    submitted: AtomicU64,
    /// The durable position, with its frame number and term.
    mark: Mutex<Mark>,
    /// The replication that decides what is durable, if the local disk alone does not.
    replication: Option<Arc<dyn Replication>>,
    pending: Mutex<Pending>,
    pacing: Pacing,
    reclamation: Reclamation,
    confirmations: Option<Confirmations>,
    barriers: Barriers,
    /// The end of the frames that were not known to be committed when the store was opened.
    recovered_end: AtomicU64,
    /// Another store takes the writes, and this one gets its frames.
    follows: AtomicBool,
    /// Called with the number of a segment whose last frame is durable.
    sealed: OnceLock<Box<dyn Fn(u64) + Send + Sync>>,
    advanced: OnceLock<(u64, Advanced)>,
    failure: OnceLock<Failure>,
    failed: AtomicBool,
    /// See [`Log::pause_writes`].
    is_paused: AtomicBool,
    standstill: StallDetector,
    durability_waiters: Waiters,
    space_waiters: Waiters,
    waiters_called: Arc<dyn Fn() + Send + Sync>,
    handover: Handover,
    /// Set by the first [`Log::kick_later`]. From then on, pending writes alone start no sync.
    defers_syncs: AtomicBool,
    async_share: AsyncShare,
}

/// The segment that is written to.
pub(crate) struct OpenSegment {
    pub number: u64,
    /// How many segment sizes it covers.
    pub span: u32,
    /// In bytes.
    pub used: u64,
}

impl Log {
    /// A log whose frames end at `mark`, and that continues at `tail`.
    pub(crate) fn new(
        segments: Segments,
        mut tail: Tail,
        mark: Mark,
        settings: &LogSettings,
        deferred_free: DeferredFree,
    ) -> Log {
        tail.closed = settings.replication.is_some();
        // Each writer takes a part of every segment off the lock-free path.
        let affordable = (segments.size() / MAX_SHORT_WRITE / 128).max(1);
        let without_shard = affordable.min(settings.shards.min(MAX_WRITERS_WITHOUT_SHARD).into());
        let writers = usize::from(settings.shards) + without_shard as usize;
        let reservation = Reservation::new(writers, tail.end(), tail.closed);
        let numbering = numbering(tail.address, tail.sequence + 1);
        let durable = AtomicU64::new(mark.position);
        let submitted = AtomicU64::new(tail.frame_start);
        Log {
            segments,
            counters: Counters::default(),
            deferred_free,
            expiry_holds: ExpiryHolds::default(),
            durability: settings.durability,
            max_undurable: settings.max_undurable.min(settings.max_memory / UNDURABLE_PART),
            longest_delayed: AtomicU64::new(0),
            reclamation: Reclamation::default(),
            waiters_called: Arc::clone(&settings.waiters_called),
            reservation,
            tail: Mutex::new(tail),
            shards: settings.shards,
            without_shard: (0..without_shard).map(|_| Mutex::default()).collect(),
            frame_holds: FrameHolds::default(),
            numbering: AtomicU64::new(numbering),
            durable,
            submitted,
            mark: Mutex::new(mark),
            replication: settings.replication.clone(),
            pending: Mutex::default(),
            pacing: Pacing::default(),
            confirmations: (settings.replication.as_ref())
                .and_then(|replication| replication.confirms_reads().then(Confirmations::default)),
            barriers: Barriers::default(),
            recovered_end: AtomicU64::new(0),
            follows: AtomicBool::new(settings.replication.is_some()),
            sealed: OnceLock::new(),
            advanced: OnceLock::new(),
            failure: OnceLock::new(),
            failed: AtomicBool::new(false),
            is_paused: AtomicBool::new(false),
            admission: Admission::new(settings.maintenance, settings.space_timeout),
            runway: Runway::new(),
            device: Device::default(),
            slow_commits: SlowCommits::default(),
            buffers: Arc::default(),
            outruns_prefault: AtomicBool::new(false),
            format: FormatGate::default(),
            has_unwritten_frames: AtomicBool::new(false),
            standstill: StallDetector::default(),
            durability_waiters: Waiters::default(),
            space_waiters: Waiters::default(),
            handover: Handover::default(),
            defers_syncs: AtomicBool::new(false),
            async_share: AsyncShare::new(),
        }
    }

    /// Position below which everything survives a crash.
    pub(crate) fn durable(&self) -> Lsn {
        self.durable.load(Ordering::Acquire)
    }

    /// Position below which records no longer change. Above it, a reader without the shard's lock
    /// may see a half-written update in place.
    #[inline]
    pub(crate) fn submitted(&self) -> Lsn {
        self.submitted.load(Ordering::Acquire)
    }

    /// The durable position, as a starting point for reading.
    pub(crate) fn mark(&self) -> Mark {
        *self.mark.lock()
    }

    /// No record that was written until now has a higher sequence number.
    pub(crate) fn sequence(&self) -> u64 {
        self.sequence_of(self.lock_tail().records_end()) - 1
    }

    /// The sequence number of the record at `address`. It is derived from the address, so that
    /// writers need no further coordination. A record that is updated in place keeps its number: no
    /// other record of its key can have come in between.
    fn sequence_of(&self, address: u64) -> u64 {
        (address / ALIGN).wrapping_add(self.numbering.load(Ordering::Relaxed))
    }

    /// Writes that needed no record of their own, since the store was opened.
    pub(crate) fn coalesced(&self) -> u64 {
        self.reservation.counts().updated
    }

    /// Records appended since the store was opened, without those received from a leader.
    pub(crate) fn records(&self) -> u64 {
        self.reservation.counts().appended
    }

    /// All writes since the store was opened.
    pub(crate) fn writes(&self) -> u64 {
        let counts = self.reservation.counts();
        counts.appended + counts.updated
    }

    pub(crate) fn durability(&self) -> Durability {
        self.durability
    }

    /// The position that becomes durable when all that was written so far does.
    pub(crate) fn written(&self) -> Lsn {
        // Not `durable` when no record waits: the committer may have taken some and be writing
        // them.
        self.frames_end(&self.lock_tail())
    }

    /// Where the frames end, were the open one sealed now. An opening frame counts only once it is
    /// written, so that nothing waits for it on a full disk.
    fn frames_end(&self, tail: &Tail) -> Lsn {
        if self.lacks_frames(tail) && !broken!("an empty segment's file is awaited") {
            return tail.left_end.max(self.durable());
        }
        tail.frames_end()
    }

    /// Why the log has failed. Writes are already refused when a caller sees this.
    pub(crate) fn failure(&self) -> Option<&Failure> {
        if self.failed.load(Ordering::Acquire) { self.failure.get() } else { None }
    }

    /// Locks the tail for reading. Writers may still advance the real `address`.
    fn lock_tail(&self) -> MutexGuard<'_, Tail> {
        let mut tail = self.tail.lock();
        if let Some(next) = self.reservation.next() {
            tail.address = next;
        }
        tail
    }

    /// Locks the tail and stops lock-free appends until the result is dropped.
    fn hold(&self) -> HeldTail<'_> {
        self.hold_locked(self.tail.lock())
    }

    fn hold_locked<'a>(&'a self, mut tail: MutexGuard<'a, Tail>) -> HeldTail<'a> {
        if let Some(next) = self.reservation.hold() {
            tail.address = next;
        }
        HeldTail { reservation: &self.reservation, tail }
    }

    pub(crate) fn open_segment(&self) -> OpenSegment {
        let tail = self.lock_tail();
        let used = tail.frames_end() - self.segments.start(tail.segment);
        OpenSegment { number: tail.segment, span: tail.span, used }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.handover.is_stopping()
    }

    /// Bytes written and not yet durable.
    pub(crate) fn undurable(&self) -> u64 {
        let tail = self.lock_tail();
        let end = if tail.has_records() { tail.address } else { self.frames_end(&tail) };
        end.saturating_sub(self.durable())
    }

    /// [`Log::position`], normally without a lock.
    #[inline]
    fn next_address(&self) -> u64 {
        self.reservation.next().unwrap_or_else(|| self.position())
    }

    /// Stops accepting writes. The committer finishes the pending ones and ends.
    pub(crate) fn stop(&self) {
        self.hold().closed = true;
        self.handover.stop();
        // No further grant will release them.
        self.barriers.waiters.fail(&Failure("the store is closed".into()));
        self.async_share.waiters.release(self.durable());
        self.release_space_waiters();
        self.notify_waiters_called();
    }

    /// Marks the log as failed: no further write is acknowledged.
    pub(crate) fn fail(&self, failure: Failure) {
        let failure = self.failure.get_or_init(|| failure);
        self.failed.store(true, Ordering::Release);
        self.durability_waiters.fail(failure);
        self.space_waiters.fail(failure);
        self.async_share.waiters.fail(failure);
        self.barriers.waiters.fail(failure);
        self.confirmations.iter().for_each(|held| held.waiters.fail(failure));
        self.notify_waiters_called();
    }

    /// Runs the callback after this thread has called waiters or notified the observer.
    pub(crate) fn notify_waiters_called(&self) {
        (self.waiters_called)();
    }
}

/// The offset that makes `sequence` the number of the record at `address`; see
/// [`Log::sequence_of`].
fn numbering(address: u64, sequence: u64) -> u64 {
    sequence.wrapping_sub(address / ALIGN)
}

/// The locked tail, with lock-free appends stopped.
struct HeldTail<'a> {
    reservation: &'a Reservation<MAX_SHORT_WRITE>,
    tail: MutexGuard<'a, Tail>,
}

impl Deref for HeldTail<'_> {
    type Target = Tail;

    fn deref(&self) -> &Tail {
        &self.tail
    }
}

impl DerefMut for HeldTail<'_> {
    fn deref_mut(&mut self) -> &mut Tail {
        &mut self.tail
    }
}

impl Drop for HeldTail<'_> {
    fn drop(&mut self) {
        self.reservation.resume(self.tail.end(), self.tail.closed);
    }
}

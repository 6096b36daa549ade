//! The seam by which features keep compaction away from a part of the log.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use ferric_runtime::sync::Mutex;

use super::Core;
use crate::Lsn;
use crate::base::probe::broken;
use crate::store::access::Access;
use crate::store::options::Options;
use crate::store::pins::Pins;
use crate::store::retained_segments::RetainedSegments;

/// The claims on the log that compaction has to respect.
pub(crate) struct Retention {
    /// See [`LogHolds::required`].
    required_from: AtomicU64,
    /// See [`Retention::read_from`].
    read_from: AtomicU64,
    pins: Pins,
    /// See [`ReaderHold`].
    readers: Mutex<Vec<Weak<AtomicU64>>>,
    /// The log segments that new records may refer to.
    segments: RetainedSegments,
    /// See [`Options::replayable`]. Always set in a cluster.
    is_replayable: bool,
    /// Addresses of records that compaction is about to remove, which no other key may come to
    /// share. Locked only briefly, possibly while shards are locked.
    leaving: Mutex<Vec<Range<u64>>>,
}

/// The address from which a reader in this process needs the log.
pub struct ReaderHold(Arc<AtomicU64>);

impl ReaderHold {
    /// The address.
    pub fn get(&self) -> Lsn {
        self.0.load(Ordering::Relaxed)
    }

    /// Releases the log before `address`.
    pub fn set(&self, address: Lsn) {
        self.0.store(address, Ordering::Relaxed);
    }
}

impl Retention {
    pub(super) fn new(options: &Options) -> Retention {
        let (read_from, pins, readers, segments, leaving) = Default::default();
        let required_from = u64::MAX.into();
        let is_replayable = options.replayable || options.replication.is_some();
        Retention { required_from, read_from, pins, readers, segments, is_replayable, leaving }
    }

    #[inline]
    pub(crate) fn pins(&self) -> &Pins {
        &self.pins
    }

    #[inline]
    pub(crate) fn segments(&self) -> &RetainedSegments {
        &self.segments
    }

    #[inline]
    pub(crate) fn is_replayable(&self) -> bool {
        self.is_replayable
    }

    pub(crate) fn hold_for_reader(&self, address: Lsn) -> ReaderHold {
        let hold = Arc::new(AtomicU64::new(address));
        let mut readers = self.readers.lock();
        readers.retain(|reader| reader.strong_count() > 0);
        readers.push(Arc::downgrade(&hold));
        ReaderHold(hold)
    }

    fn oldest_reader(&self) -> Lsn {
        let readers = self.readers.lock();
        let addresses = readers.iter().filter_map(|it| Some(it.upgrade()?.load(Ordering::Relaxed)));
        addresses.min().unwrap_or(Lsn::MAX)
    }

    pub(crate) fn require_from(&self, address: Lsn) {
        self.required_from.store(address, Ordering::Relaxed);
    }

    /// Where this leader's readers were when compaction last asked, or 0 if it has not.
    pub(crate) fn read_from(&self) -> Lsn {
        self.read_from.load(Ordering::Relaxed)
    }

    pub(crate) fn set_leaving(&self, ranges: Vec<Range<u64>>) {
        *self.leaving.lock() = ranges;
    }

    pub(crate) fn is_leaving(&self, address: u64) -> bool {
        self.leaving.lock().iter().any(|range| range.contains(&address))
    }
}

/// The addresses from which the log is held, by what each hold does on a full disk. `Lsn::MAX`
/// holds nothing.
#[derive(Clone, Copy)]
pub(crate) struct LogHolds {
    /// Never yields. Set by [`Engine::keep_from`](crate::Engine::keep_from).
    pub required: Lsn,
    /// Yields after a timeout, unless a write ceiling is set. See [`crate::store::pins`].
    pub pinned: Lsn,
    /// Yields at once. See [`Observer::needs_log_from`](crate::Observer::needs_log_from).
    pub preferred: Lsn,
}

impl Core {
    /// Asks all holders. The caller must hold no lock, and may have to wait for the disk.
    pub(crate) fn log_holds(&self) -> LogHolds {
        let (log, observer) = (&self.log, self.expiry.observer());
        // Taken first, because a reader that comes later begins there.
        let (leads, durable) = (!log.follows(), log.durable());
        let pinned = self.retention.pins.lowest(log).unwrap_or(Lsn::MAX);
        // A follower keeps what its leader keeps.
        let ask = || {
            let mut access = Access::new(self, self.time.now_ms());
            if !broken!("compaction waits for a transaction's reservation") {
                access.ignore_reservations();
            }
            observer.needs_log_from(&mut access)
        };
        let preferred = leads.then(ask).flatten().unwrap_or(Lsn::MAX);
        let preferred = preferred.min(self.retention.oldest_reader());
        if leads {
            self.retention.read_from.store(durable.min(pinned).min(preferred), Ordering::Relaxed);
        }
        LogHolds {
            required: self.retention.required_from.load(Ordering::Relaxed),
            pinned,
            preferred,
        }
    }
}

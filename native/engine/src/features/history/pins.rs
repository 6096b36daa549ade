//! Named positions after which compaction retains the log.
//!
//! A pin is best effort. It holds a bounded part of the log, and the disk budget releases it rather
//! than refuse a write. Its owner then gets [`LogError::Compacted`](super::LogError::Compacted).
//! The exception is a store that refuses writes instead: see [`Engine::set_write_ceiling`].

use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use crate::Lsn;
use crate::engine::Engine;
use crate::log::Log;

/// A pin that a store has from the moment it is opened.
#[derive(Clone, Copy, Debug)]
pub struct PinOptions {
    /// At most 16 bytes.
    pub name: &'static str,
    /// The pin holds at most this many bytes at the end of the log.
    pub max_bytes: u64,
    /// The initial position, unless [`Engine::save_pin`] has stored one.
    pub initial: Option<Lsn>,
}

/// The pins of an open store. Its lock is a leaf.
#[derive(Default)]
pub(crate) struct Pins(Mutex<Vec<(PinOptions, Option<Lsn>)>>);

impl Pins {
    pub(crate) fn add(&self, options: PinOptions, saved: Option<Lsn>) {
        self.0.lock().push((options, saved.or(options.initial)));
    }

    /// Whether pins hold even if writes must be refused. A follower cannot refuse the frames that
    /// fill its disk.
    pub(crate) fn are_firm(log: &Log) -> bool {
        log.admission.ceiling.load(Ordering::Relaxed) != u64::MAX && !log.follows()
    }

    /// The lowest pinned address.
    pub(crate) fn lowest(&self, log: &Log) -> Option<Lsn> {
        let end = if Pins::are_firm(log) { 0 } else { log.position() };
        let pins = self.0.lock();
        let held = pins.iter().filter_map(|(it, from)| Some((*from)?.max(window(it, end))));
        held.min()
    }

    /// Releases the pins that hold anything below `address`, and returns their names.
    pub(crate) fn release_below(&self, address: Lsn, end: Lsn) -> Vec<&'static str> {
        let mut pins = self.0.lock();
        let released = pins.iter_mut().filter_map(|(options, from)| {
            from.take_if(|from| (*from).max(window(options, end)) < address).map(|_| options.name)
        });
        released.collect()
    }
}

fn window(options: &PinOptions, end: Lsn) -> Lsn {
    end.saturating_sub(options.max_bytes)
}

impl Engine {
    /// Moves a pin of [`Options::pins`](crate::Options::pins), or releases it. Does no I/O. A store
    /// that was opened without this pin ignores it.
    pub fn pin(&self, name: &str, from: Option<Lsn>) {
        let mut pins = self.core().pins.0.lock();
        pins.iter_mut().filter(|(options, _)| options.name == name).for_each(|pin| pin.1 = from);
    }

    /// The position of a pin.
    pub fn pinned(&self, name: &str) -> Option<Lsn> {
        self.core().pins.0.lock().iter().find(|(options, _)| options.name == name)?.1
    }

    /// Makes writes other than deletions fail with [`WriteError::Full`](crate::WriteError::Full)
    /// once the log has reached `address`. That bounds the log, so from now on the pins hold all of
    /// it, even on a full disk, unless the store is a follower.
    pub fn set_write_ceiling(&self, address: Lsn) {
        self.core().log.admission.ceiling.store(address.min(u64::MAX - 1), Ordering::Relaxed);
    }

    /// Whether the log has reached the write ceiling.
    pub fn is_at_write_ceiling(&self) -> bool {
        let log = &self.core().log;
        Pins::are_firm(log) && log.position() >= log.admission.ceiling.load(Ordering::Relaxed)
    }

    /// Whether the last refused write hit the write ceiling rather than a full disk.
    pub fn was_refused_at_ceiling(&self) -> bool {
        self.core().log.admission.was_at_ceiling.load(Ordering::Relaxed)
    }

    /// The first address of the open segment. A pin at or after it holds nothing yet.
    pub fn open_segment_start(&self) -> Lsn {
        let log = &self.core().log;
        log.segments.start(log.open_segment().0)
    }
}

//! Named positions after which compaction retains the log.
//!
//! A pin is a request, never a promise. It holds a bounded part of the log, and the disk budget
//! releases it before a write is refused for its sake. Its owner finds out from
//! [`LogError::Compacted`](crate::history::LogError::Compacted). The exception is a store that
//! refuses writes instead: see [`Engine::set_write_ceiling`](crate::Engine::set_write_ceiling).

use std::sync::atomic::Ordering;

use ferric_runtime::sync::Mutex;

use crate::Lsn;
use crate::log::Log;

/// A pin that a store has from the moment it is opened.
#[derive(Clone, Copy, Debug)]
pub struct PinOptions {
    /// At most 16 bytes.
    pub name: &'static str,
    /// The pin holds at most this many bytes at the end of the log.
    pub max_bytes: u64,
    /// Where it is unless [`Engine::save_pin`](crate::Engine::save_pin) has stored a position.
    pub initial: Option<Lsn>,
}

/// The pins of an open store. Its lock is a leaf.
#[derive(Default)]
pub(crate) struct Pins(Mutex<Vec<(PinOptions, Option<Lsn>)>>);

impl Pins {
    pub(crate) fn add(&self, options: PinOptions, saved: Option<Lsn>) {
        self.0.lock().push((options, saved.or(options.initial)));
    }

    pub(crate) fn set(&self, name: &str, from: Option<Lsn>) {
        let mut pins = self.0.lock();
        pins.iter_mut().filter(|(options, _)| options.name == name).for_each(|pin| pin.1 = from);
    }

    pub(crate) fn get(&self, name: &str) -> Option<Lsn> {
        self.0.lock().iter().find(|(options, _)| options.name == name)?.1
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

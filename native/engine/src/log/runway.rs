//! Limits how far the log may run ahead of the space that it has allocated.
//!
//! A grant is only as good as the measurement behind it: another program can fill the disk a moment
//! later. Admitted frames must still be written, so their segments are then made of reserve files.
//! The *runway* bounds that exposure. It is the length of log that may be admitted after the last
//! segment whose allocation is known to be covered, and the disk budget holds files for it in
//! addition to the reserve.
//!
//! It ends at a segment boundary, so only a writer that begins a new segment checks it.

use ferric_runtime::sync::Mutex;

struct State {
    /// The runway begins at this address.
    start: u64,
    len: u64,
    /// The longest segment that a writer has asked for since [`Runway::take_longest`].
    longest: u64,
    /// A writer waits at the end.
    is_reached: bool,
}

/// The log that may be admitted without having its space yet.
pub(crate) struct Runway(Mutex<State>);

impl Runway {
    /// Has no end until the first measurement.
    pub(super) fn new() -> Runway {
        Runway(Mutex::new(State { start: 0, len: u64::MAX, longest: 0, is_reached: false }))
    }

    /// Whether segments of `len` bytes may be begun at the address `start`. If not, the caller
    /// waits for the committer or for the next measurement.
    pub(super) fn admits(&self, start: u64, len: u64) -> bool {
        let mut state = self.0.lock();
        state.longest = state.longest.max(len);
        let fits = start + len <= state.start.saturating_add(state.len);
        state.is_reached |= !fits;
        fits
    }

    pub(super) fn is_reached(&self) -> bool {
        self.0.lock().is_reached
    }

    /// Records that the log has its space up to `end`, and took no reserve file for the last
    /// segment.
    pub(super) fn advance(&self, end: u64) {
        let mut state = self.0.lock();
        (state.start, state.is_reached) = (state.start.max(end), false);
    }

    /// The limits of the tiers now reflect a measurement that included the segments up to `end`.
    pub(crate) fn grant(&self, end: u64, len: u64) {
        self.0.lock().len = len;
        self.advance(end);
    }

    /// The longest segment that was asked for since the last call.
    pub(crate) fn take_longest(&self) -> u64 {
        std::mem::take(&mut self.0.lock().longest)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ferric_io::sim::SimIo;
    use ferric_runtime::sim::{self, Simulation};

    use crate::engine::Engine;
    use crate::format::error::WriteError;
    use crate::format::meta::Meta;
    use crate::store::options::Options;

    const SEGMENT_BYTES: u64 = 64 << 10;

    #[test]
    fn a_long_write_asks_for_a_runway_that_also_covers_an_open_segment_without_a_file() {
        let _simulation = Simulation::start(1);
        let disk = SimIo::new();
        let mut options = Options::new("/store", Arc::new(disk.clone()));
        (options.shards, options.segment_size, options.maintenance) = (1, SEGMENT_BYTES, false);
        let engine = Engine::open(options).expect("open");
        let put = |len: usize| {
            let mut access = engine.enter(0);
            let key = access.key(0, 0, b"key");
            access.lock(&key).put(&key, Meta::default(), &vec![1; len])
        };
        put(1).expect("written");
        sim::run_until_idle();

        let log = &engine.core().log;
        disk.disk_full_after(disk.used());
        assert!(log.leave(0));
        sim::run_until_idle();
        assert!(log.segments.file(1).is_none(), "the opening frame has found no space");
        disk.disk_full_after(1 << 30);

        log.runway.grant(SEGMENT_BYTES, SEGMENT_BYTES);
        assert_eq!(put(100_000), Err(WriteError::Busy));
        log.runway.grant(SEGMENT_BYTES, log.runway.take_longest());
        assert_eq!(put(100_000), Ok(()));
    }
}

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

    /// Whether a segment of `len` bytes may be begun at the address `start`. If not, the caller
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

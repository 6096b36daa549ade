//! Progress reporting for the tools.

use std::cell::RefCell;

/// Bytes between two reports.
const STEP: u64 = 4 << 20;

/// How much of the work is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The name of the current stage.
    pub stage: &'static str,
    /// Bytes of this stage that have been processed.
    pub done: u64,
    /// Total bytes of this stage.
    pub total: u64,
}

/// Counts bytes and reports progress periodically.
pub(super) struct Meter<'t> {
    state: RefCell<State<'t>>,
}

struct State<'t> {
    progress: Progress,
    told: u64,
    tell: &'t mut dyn FnMut(Progress),
}

impl<'t> Meter<'t> {
    pub(super) fn new(tell: &'t mut dyn FnMut(Progress)) -> Meter<'t> {
        let progress = Progress { stage: "", done: 0, total: 0 };
        Meter { state: RefCell::new(State { progress, told: 0, tell }) }
    }

    /// Begins a stage of `total` bytes.
    pub(super) fn begin(&self, stage: &'static str, total: u64) {
        let mut state = self.state.borrow_mut();
        state.progress = Progress { stage, done: 0, total };
        state.told = 0;
        state.tell_now();
    }

    /// Sets the total bytes done in this stage. The count never decreases.
    pub(super) fn reach(&self, done: u64) {
        let mut state = self.state.borrow_mut();
        state.progress.done = state.progress.done.max(done.min(state.progress.total));
        if state.progress.done >= state.told + STEP || state.progress.done == state.progress.total {
            state.tell_now();
        }
    }
}

impl State<'_> {
    fn tell_now(&mut self) {
        self.told = self.progress.done;
        (self.tell)(self.progress);
    }
}

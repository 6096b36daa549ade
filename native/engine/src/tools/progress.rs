//! Progress reporting for the tools.

use std::cell::RefCell;

/// Bytes between two reports.
const STEP_BYTES: u64 = 4 << 20;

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
    reported: u64,
    report: &'t mut dyn FnMut(Progress),
}

impl<'t> Meter<'t> {
    pub(super) fn new(report: &'t mut dyn FnMut(Progress)) -> Meter<'t> {
        let progress = Progress { stage: "", done: 0, total: 0 };
        Meter { state: RefCell::new(State { progress, reported: 0, report }) }
    }

    /// Begins a stage of `total` bytes.
    pub(super) fn begin(&self, stage: &'static str, total: u64) {
        let mut state = self.state.borrow_mut();
        state.progress = Progress { stage, done: 0, total };
        state.reported = 0;
        state.report_now();
    }

    /// Sets the total bytes done in this stage. The count never decreases.
    pub(super) fn reach(&self, done: u64) {
        let mut state = self.state.borrow_mut();
        state.progress.done = state.progress.done.max(done.min(state.progress.total));
        if state.progress.done >= state.reported + STEP_BYTES
            || state.progress.done == state.progress.total
        {
            state.report_now();
        }
    }
}

impl State<'_> {
    fn report_now(&mut self) {
        self.reported = self.progress.done;
        (self.report)(self.progress);
    }
}

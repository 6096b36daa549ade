//! The deltas that a value receives while a snapshot of it is converted to pages.

use std::fmt;

use ferric_runtime::sync::Mutex;

type Waiter = Box<dyn FnOnce() + Send>;

/// Owned by the conversion. The value's chain refers to it weakly.
pub(crate) struct Journal {
    /// Once this many bytes have been recorded, writers of the value wait for the conversion.
    max_bytes: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    deltas: Vec<u8>,
    recorded: usize,
    is_released: bool,
    waiters: Vec<Waiter>,
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal").finish_non_exhaustive()
    }
}

impl Journal {
    pub(crate) fn new(max_bytes: usize) -> Journal {
        Journal { max_bytes, state: Mutex::default() }
    }

    pub(crate) fn record(&self, delta: &[u8]) {
        let mut state = self.state.lock();
        state.deltas.extend_from_slice(delta);
        state.recorded += delta.len();
    }

    /// The deltas since the last call, concatenated.
    pub(crate) fn take(&self) -> Vec<u8> {
        std::mem::take(&mut self.state.lock().deltas)
    }

    /// The bytes of all deltas so far.
    pub(crate) fn recorded(&self) -> usize {
        self.state.lock().recorded
    }

    /// Whether writers have to wait.
    pub(crate) fn is_full(&self) -> bool {
        let state = self.state.lock();
        state.recorded > self.max_bytes && !state.is_released
    }

    /// Calls `waiter` when writers may continue.
    pub(crate) fn wait(&self, waiter: Waiter) {
        let mut state = self.state.lock();
        if !state.is_released {
            return state.waiters.push(waiter);
        }
        drop(state);
        waiter();
    }

    /// Lets writers continue from now on.
    pub(crate) fn release(&self) {
        let mut state = self.state.lock();
        state.is_released = true;
        let waiters = std::mem::take(&mut state.waiters);
        drop(state);
        waiters.into_iter().for_each(|waiter| waiter());
    }
}

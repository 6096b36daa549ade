//! The deltas that a value receives while a snapshot of it is converted to pages.

use std::fmt;

use ferric_runtime::sync::Mutex;

type Waiter = Box<dyn FnOnce() + Send>;

/// Owned by the conversion. The value's chain refers to it weakly.
pub(crate) struct Journal {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    deltas: Vec<u8>,
    recorded: usize,
    /// While more bytes have been recorded, writers of the value wait for the conversion.
    max_bytes: usize,
    waiters: Vec<Waiter>,
}

impl State {
    fn is_full(&self) -> bool {
        self.recorded > self.max_bytes
    }
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal").finish_non_exhaustive()
    }
}

impl Journal {
    pub(crate) fn new(max_bytes: usize) -> Journal {
        Journal { state: Mutex::new(State { max_bytes, ..State::default() }) }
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
        self.state.lock().is_full()
    }

    /// Calls `waiter` when writers may continue.
    pub(crate) fn wait(&self, waiter: Waiter) {
        let mut state = self.state.lock();
        if state.is_full() {
            return state.waiters.push(waiter);
        }
        drop(state);
        waiter();
    }

    /// Lets writers continue from now on.
    pub(crate) fn release(&self) {
        self.allow(usize::MAX);
    }

    /// Lets writers record this many more bytes.
    pub(crate) fn allow(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.max_bytes = state.max_bytes.saturating_add(bytes);
        if state.is_full() {
            return;
        }
        let waiters = std::mem::take(&mut state.waiters);
        drop(state);
        waiters.into_iter().for_each(|waiter| waiter());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::Journal;

    #[test]
    fn a_writer_waits_until_all_that_was_recorded_is_allowed() {
        let journal = Journal::new(10);
        let (sender, woken) = channel();
        journal.record(&[0; 30]);
        journal.wait(Box::new(move || _ = sender.send(())));
        journal.allow(19);
        assert!(journal.is_full() && woken.try_recv().is_err());
        journal.allow(1);
        assert!(!journal.is_full() && woken.try_recv().is_ok());
        journal.record(&[0]);
        assert!(journal.is_full());
    }
}

//! Stalls a disk while a test inspects the operations in flight.

use std::sync::Arc;

use ferric_engine::io::sim::SimIo;
use ferric_runtime::sync::{Condvar, Mutex};
use ferric_test_support::TIMEOUT;

/// While the gate is closed, every call that would change the disk waits.
pub struct Gate {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    closed: bool,
    waiting: u32,
}

impl Gate {
    /// Installs an open gate on `io`.
    pub fn before(io: &SimIo) -> Arc<Gate> {
        let gate = Arc::new(Gate { state: Mutex::default(), changed: Condvar::new() });
        let hook = Arc::clone(&gate);
        io.on_call(Box::new(move |_, _| hook.pass()));
        gate
    }

    fn pass(&self) {
        let mut state = self.state.lock();
        state.waiting += 1;
        self.changed.notify_all();
        while state.closed {
            self.changed.wait(&mut state);
        }
        state.waiting -= 1;
    }

    pub fn close(&self) {
        self.state.lock().closed = true;
    }

    pub fn open(&self) {
        self.state.lock().closed = false;
        self.changed.notify_all();
    }

    /// Returns when a call is waiting at the closed gate.
    pub fn await_arrival(&self) {
        let mut state = self.state.lock();
        while state.waiting == 0 {
            let wait = self.changed.wait_for(&mut state, TIMEOUT);
            assert!(!wait.timed_out(), "timed out waiting until a call arrives at the gate");
        }
    }
}

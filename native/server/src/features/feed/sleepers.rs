//! Consumers that wait for the next commit.
//!
//! They are ordinary blocked clients without a key. All of them share one waiter in the engine,
//! which exists only while one of them has yet to be woken.

use std::sync::{Arc, Weak};

use ferric_engine::Lsn;
use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use crate::state::blocked::{Waiter, WakeReason};

#[derive(Default)]
pub struct Sleepers(Mutex<State>);

#[derive(Default)]
struct State {
    /// Each client's wait, with the address from which it needs the log.
    by_client: HashMap<u64, (Weak<Waiter>, Lsn)>,
    /// The store generation and log end for which a waiter is registered with the engine.
    awaited: Option<(u64, Lsn)>,
}

impl State {
    fn forget_ended(&mut self) {
        self.by_client.retain(|_, (waiter, _)| waiter.strong_count() > 0);
    }
}

impl Sleepers {
    /// Registers a client that waits for the committed log to extend past `end`. Returns true if
    /// the engine already has a waiter for that.
    pub fn add(&self, generation: u64, waiter: &Arc<Waiter>, from: Lsn, end: Lsn) -> bool {
        let (mut state, awaited) = (self.0.lock(), Some((generation, end)));
        // Prune before growing, so that the table is bounded by the number of waiting clients.
        if state.by_client.len() == state.by_client.capacity() {
            state.forget_ended();
        }
        state.by_client.insert(waiter.client.id, (Arc::downgrade(waiter), from));
        std::mem::replace(&mut state.awaited, awaited) == awaited
    }

    /// The addresses from which the clients that wait, or have just been woken, need the log.
    pub(super) fn addresses(&self) -> Vec<Lsn> {
        let mut state = self.0.lock();
        state.forget_ended();
        state.by_client.values().map(|(_, from)| *from).collect()
    }

    pub fn wake_all(&self) {
        let mut state = self.0.lock();
        state.awaited = None;
        let waiters: Vec<_> = state.by_client.values().filter_map(|it| it.0.upgrade()).collect();
        drop(state);
        waiters.iter().for_each(|waiter| waiter.end(WakeReason::Again));
    }
}

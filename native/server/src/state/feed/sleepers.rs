//! Consumers that wait for the next commit.
//!
//! They are ordinary blocked clients without a key. All of them share one waiter in the engine,
//! which exists only while one of them has yet to be woken.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use ferric_engine::Lsn;
use parking_lot::Mutex;

use crate::blocked::{Waiter, WakeReason};
use crate::server::Server;

#[derive(Default)]
pub(super) struct Sleepers(Mutex<State>);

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
    /// Makes a client rerun its command when the committed log extends past `end`.
    pub(super) fn add(
        self: &Arc<Self>,
        server: &Server,
        waiter: &Arc<Waiter>,
        from: Lsn,
        end: Lsn,
    ) {
        let (mut state, awaited) = (self.0.lock(), Some((server.generation(), end)));
        // Prune before growing, so that the table is bounded by the number of waiting clients.
        if state.by_client.len() == state.by_client.capacity() {
            state.forget_ended();
        }
        state.by_client.insert(waiter.client.id, (Arc::downgrade(waiter), from));
        let is_awaited = std::mem::replace(&mut state.awaited, awaited) == awaited;
        drop(state);
        let sleepers = Arc::clone(self);
        let wake = Box::new(move |_| sleepers.wake_all());
        // A replaced engine commits nothing more, and its blocked clients have been recalled.
        if server.is_replaced()
            || !is_awaited && server.engine().wait_commit_after(end, wake).is_some()
        {
            self.wake_all();
        }
    }

    /// The addresses from which the clients that wait, or have just been woken, need the log.
    pub(super) fn addresses(&self) -> Vec<Lsn> {
        let mut state = self.0.lock();
        state.forget_ended();
        state.by_client.values().map(|(_, from)| *from).collect()
    }

    fn wake_all(&self) {
        let mut state = self.0.lock();
        state.awaited = None;
        let waiters: Vec<_> = state.by_client.values().filter_map(|it| it.0.upgrade()).collect();
        drop(state);
        waiters.iter().for_each(|waiter| waiter.end(WakeReason::Again));
    }
}

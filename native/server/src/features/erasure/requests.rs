//! The clients that wait for an erasure.

use std::sync::Arc;
use std::time::Duration;

use ferric_runtime::sync::{Condvar, Mutex};

use crate::base::job::Done;
use crate::node::features::Feature;
use crate::node::server::Server;

/// Passes commands to the thread that erases.
#[derive(Default)]
pub struct Requests {
    /// The calls of `BGREWRITEAOF` for which no erasure has begun yet.
    pub rewrites: Mutex<Vec<Done>>,
    /// The clients that wait for all nodes, each with the number of its erasure.
    pub waiters: Mutex<Vec<(u64, Done)>>,
    is_woken: Mutex<bool>,
    woken: Condvar,
}

impl Feature for Requests {}

impl Requests {
    pub fn of(server: &Server) -> &Arc<Requests> {
        server.features().get().expect("every server has it")
    }

    pub fn wake(&self) {
        *self.is_woken.lock() = true;
        self.woken.notify_one();
    }

    pub fn sleep(&self, timeout: Duration) {
        let mut is_woken = self.is_woken.lock();
        if !*is_woken {
            self.woken.wait_for(&mut is_woken, timeout);
        }
        *is_woken = false;
    }
}

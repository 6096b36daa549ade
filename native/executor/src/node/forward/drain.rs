//! Decides whether a call may run data commands, and drains a leader without failing any.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::Guard;
use ferric_engine::ExpiryHold;
use ferric_runtime::{thread, time};

use super::calls::Counted;
use crate::base::clock::steady_ms;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::forward::wire::Role;
use crate::state::groups::routes::Routes;

const POLL_INTERVAL: Duration = Duration::from_micros(200);
/// How long a drain waits for the last expired keys to be reported.
const MAX_SWEEP: Duration = Duration::from_millis(500);

/// The permissions of one call of the executor.
pub struct Permit<'s> {
    /// Commands are routed: this is a node of a finalized cluster.
    pub routes: bool,
    /// Data commands may run here.
    pub leads: bool,
    /// Set if commands are routed. A split waits for the calls that have an earlier snapshot.
    /// Unlike a clone, the guard leaves the snapshot's count alone until that is replaced.
    groups: Option<Guard<Arc<Routes>>>,
    /// Counts the call, so that a drain waits for it.
    _counted: Option<Counted<'s>>,
}

impl Permit<'_> {
    #[inline]
    pub fn groups(&self) -> Option<&Routes> {
        self.groups.as_deref().map(Arc::as_ref)
    }
}

/// While this exists, data commands wait or go to another leader.
pub struct Drain<'s> {
    server: &'s Server,
    /// Suspends expiry: the next leader would not learn of keys that expire here from now on, and
    /// would report them again.
    expiry: Option<ExpiryHold>,
}

/// A command was still running at the timeout.
#[derive(Debug, PartialEq, Eq)]
pub struct Busy;

impl Drop for Drain<'_> {
    fn drop(&mut self) {
        self.expiry = None;
        if self.server.serves() {
            self.server.opening().is_drained.store(false, Relaxed);
        }
        self.server.node.router.calls.end_drain();
        self.server.node.mesh.wake_inbound();
        self.server.review_leader(steady_ms());
    }
}

impl Server {
    #[inline]
    pub fn permit_call(&self, session: &Session) -> Permit<'_> {
        if !self.forwards() && !session.forward.is_remote {
            return Permit { routes: false, leads: true, groups: None, _counted: None };
        }
        let counted = self.node.router.calls.begin();
        let counted = counted.filter(|_| self.serves() && !session.forward.is_recalled);
        // After the check, because a new leader loads its record before it leads.
        let groups = Some(self.groups().routes.load());
        Permit { routes: true, leads: counted.is_some(), groups, _counted: counted }
    }

    /// Whether this node takes data commands.
    pub fn leads(&self) -> bool {
        !self.node.router.calls.is_draining() && self.serves()
    }

    pub fn role(&self) -> Role {
        let is_drained = &self.opening().is_drained;
        if self.leads() {
            is_drained.store(false, Relaxed);
            Role::Leads
        } else if is_drained.load(Relaxed) {
            Role::Drained
        } else {
            Role::Follows
        }
    }

    /// Prepares a leadership transfer: stops accepting data commands, and waits up to `timeout`
    /// until the running ones are committed. Also succeeds if the log cannot commit.
    ///
    /// # Errors
    /// See [`Busy`]. The node then continues as before.
    pub fn drain(&self, timeout: Duration) -> Result<Drain<'_>, Busy> {
        self.node.router.calls.begin_drain();
        let mut drain = Drain { server: self, expiry: None };
        if !self.forwards() || !self.serves() {
            return Ok(drain);
        }
        self.node.mesh.wake_inbound();
        let deadline = time::now() + timeout;
        let wait_until = |is_done: &dyn Fn() -> bool| {
            while !is_done() && time::now() < deadline {
                thread::sleep(POLL_INTERVAL);
            }
            is_done()
        };
        if !wait_until(&|| self.node.router.calls.have_ended()) {
            return Err(Busy);
        }
        let engine = self.engine();
        drain.expiry = Some(engine.finish_expiry(deadline.min(time::now() + MAX_SWEEP)));
        let last = engine.hold_reply(engine.written());
        engine.sync_soon();
        wait_until(&|| engine.is_durable(last) || engine.wait_failure().is_some());
        if engine.is_durable(last) {
            self.opening().released.store(last, Relaxed);
            self.opening().is_drained.store(true, Relaxed);
            self.review_leader(steady_ms());
            self.node.mesh.wake_inbound();
        }
        Ok(drain)
    }
}

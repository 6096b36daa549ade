//! The one order of messages and of changes to subscriptions.

use std::sync::Arc;
use std::time::Duration;

use ferric_commands::notifications::Post;
use ferric_runtime::sim::probe::is_broken;
use ferric_runtime::sync::{Condvar, Mutex, MutexGuard};

use super::PubSub;
use crate::state::clients::output_limits::OutputLimit;
use crate::state::uncommitted::Hold;

/// How long a change of subscriptions and the commits of transactions wait for each other.
const MAX_WAIT: Duration = Duration::from_micros(300);

/// Locked after shards, and before all other locks of Pub/Sub.
#[derive(Default)]
pub(super) struct Order {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    frozen: usize,
    /// Changes of subscriptions that wait until nothing is frozen.
    waiting: usize,
}

/// Sends the messages of one command, with no other message or subscription in between.
pub struct Publisher<'p> {
    pubsub: &'p PubSub,
    /// Locked from the first message on, unless nobody has subscribed to anything.
    turn: Option<MutexGuard<'p, State>>,
}

impl Publisher<'_> {
    /// See [`PubSub::publish_after`].
    pub fn publish(
        &mut self,
        post: Post<'_>,
        hold: Option<Hold<'_>>,
        limit: OutputLimit,
        now_ms: impl Fn() -> u64 + Copy,
    ) -> usize {
        let pubsub = self.pubsub;
        if pubsub.is_empty() && !pubsub.mesh.has_subscribers() {
            return 0;
        }
        if !is_broken("only the channel orders messages") {
            self.turn.get_or_insert_with(|| pubsub.order.state.lock());
        }
        pubsub.send(post, hold, limit, now_ms)
    }
}

/// Keeps this node's clients from subscribing and unsubscribing, until it is dropped.
pub struct Frozen(Arc<PubSub>);

impl Drop for Frozen {
    fn drop(&mut self) {
        self.0.order.state.lock().frozen -= 1;
        self.0.order.changed.notify_all();
    }
}

impl PubSub {
    pub fn publisher(&self) -> Publisher<'_> {
        Publisher { pubsub: self, turn: None }
    }

    /// A guard under which each command's messages are queued for all subscribers, or for none.
    pub fn between_publishers(&self) -> impl Sized + '_ {
        self.order.state.lock()
    }

    /// For a transaction that counts the receivers of its messages before it sends them.
    pub fn freeze(self: &Arc<PubSub>) -> Frozen {
        let mut state = self.order.state.lock();
        // Commits that overlap could otherwise keep a subscriber out for ever.
        self.order.changed.wait_while_for(&mut state, |state| state.waiting > 0, MAX_WAIT);
        state.frozen += 1;
        Frozen(Arc::clone(self))
    }

    /// A guard under which subscriptions may change. `None` if they stay frozen for long.
    pub fn begin_change(&self) -> Option<impl Sized + '_> {
        let mut state = self.order.state.lock();
        state.waiting += 1;
        self.order.changed.wait_while_for(&mut state, |state| state.frozen > 0, MAX_WAIT);
        state.waiting -= 1;
        self.order.changed.notify_all();
        (state.frozen == 0).then_some(state)
    }
}

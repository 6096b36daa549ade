//! The one order of messages and of changes to subscriptions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ferric_commands::notifications::Post;
use ferric_runtime::sim::probe::is_broken;
use ferric_runtime::sync::{Condvar, Mutex, MutexGuard};
use ferric_values::pattern;

use super::{PubSub, Topic};
use crate::clients::output_limits::OutputLimit;
use crate::uncommitted::Hold;

/// How long a change of subscriptions and the commits of transactions wait for each other.
const MAX_WAIT: Duration = Duration::from_micros(300);
/// With more frozen channels than this, every pattern counts as matching one.
const MAX_MATCHED_CHANNELS: usize = 64;

/// The names to which one transaction has published.
pub type Channels = BTreeSet<Box<[u8]>>;

/// Locked after shards, and before all other locks of Pub/Sub.
#[derive(Default)]
pub(super) struct Order {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// One entry for each running transaction that has frozen these channels, or with `None` all.
    frozen: Vec<Option<Arc<Channels>>>,
    /// Changes of subscriptions that wait until their channels are not frozen.
    waiting: usize,
}

impl State {
    fn is_frozen(&self, topic: Topic, names: &[&[u8]]) -> bool {
        let concerns = |channels: &Channels, name: &[u8]| match topic {
            Topic::Pattern if channels.len() > MAX_MATCHED_CHANNELS => true,
            Topic::Pattern => channels.iter().any(|channel| pattern::matches(name, channel)),
            Topic::Channel | Topic::Shard => channels.contains(name),
        };
        self.frozen.iter().any(|channels| {
            channels.as_ref().is_none_or(|it| names.iter().any(|name| concerns(it, name)))
        })
    }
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

/// Keeps this node's clients from subscribing and unsubscribing, for a transaction that counts the
/// receivers of its messages before it sends them.
pub struct Freeze {
    pubsub: Arc<PubSub>,
    /// `None` for all.
    channels: Option<Arc<Channels>>,
    is_active: bool,
}

impl Freeze {
    /// Freezes its channels, until it is ended or dropped.
    pub fn begin(&mut self) {
        if !std::mem::replace(&mut self.is_active, true) {
            let order = &self.pubsub.order;
            let mut state = order.state.lock();
            // Commits that overlap could otherwise keep a subscriber out for ever.
            order.changed.wait_while_for(&mut state, |state| state.waiting > 0, MAX_WAIT);
            state.frozen.push(self.channels.clone());
        }
    }

    pub fn end(&mut self) {
        if std::mem::take(&mut self.is_active) {
            let order = &self.pubsub.order;
            let frozen = &mut order.state.lock().frozen;
            if let Some(place) = frozen.iter().position(|it| *it == self.channels) {
                frozen.swap_remove(place);
            }
            order.changed.notify_all();
        }
    }
}

impl Drop for Freeze {
    fn drop(&mut self) {
        self.end();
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

    /// A freeze of these channels, or else of all, that has yet to begin.
    pub fn prepare_freeze(self: &Arc<PubSub>, channels: Option<Channels>) -> Box<Freeze> {
        let channels = channels.map(Arc::new);
        Box::new(Freeze { pubsub: Arc::clone(self), channels, is_active: false })
    }

    /// A guard under which these subscriptions may change. `None` if they stay frozen for long.
    pub fn begin_change<'p>(
        &'p self,
        topic: Topic,
        names: &[&[u8]],
    ) -> Option<impl Sized + use<'p>> {
        let mut state = self.order.state.lock();
        state.waiting += 1;
        self.order.changed.wait_while_for(&mut state, |it| it.is_frozen(topic, names), MAX_WAIT);
        state.waiting -= 1;
        self.order.changed.notify_all();
        (!state.is_frozen(topic, names)).then_some(state)
    }
}

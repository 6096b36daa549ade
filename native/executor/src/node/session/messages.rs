//! A session's subscriptions, key tracking and MONITOR mode.

use std::sync::Arc;

use ferric_commands::table::CommandEntry;
use ferric_engine::Lsn;
use ferric_resp::Protocol;

use super::Session;
use crate::state::clients::Transport;
use crate::state::pubsub::{MailCallback, PubSub, Subscriptions, Topic};
use crate::state::statistics::monitors::MonitorGuard;
use crate::state::tracking::{Tracking, TrackingGuard};

/// Messages that precede the reply of the running command.
#[derive(Default)]
pub(crate) struct EarlierMail {
    pub(crate) bytes: Vec<u8>,
    pub(crate) depends_on: Lsn,
}

impl Session {
    /// Whether the client gets messages among the replies to its data commands.
    #[inline]
    pub(crate) fn takes_pushes(&self) -> bool {
        self.protocol == Protocol::Resp3
            && (self.tracking.is_some() || self.is_subscriber())
            && self.client.peer.transport != Transport::Embedded
    }

    /// Whether the open transaction has subscribed or unsubscribed.
    pub(crate) fn is_changing_subscriptions(&self) -> bool {
        self.subscriptions.as_ref().is_some_and(|all| all.is_changing())
    }

    /// Sets the callback for the client's mailbox events. Only the first call has an effect.
    pub fn on_mail(&self, notice: MailCallback) {
        self.client.mailbox().set_callback(notice);
    }

    /// The client's subscriptions, created on first use.
    pub fn subscriptions(&mut self, registry: &Arc<PubSub>) -> &mut Subscriptions {
        let client = &self.client;
        self.subscriptions.get_or_insert_with(|| Subscriptions::new(registry, client).into())
    }

    /// Ends a subscription, if there is one. Within a transaction the removal is tentative until
    /// the commit.
    pub fn unsubscribe(&mut self, topic: Topic, name: &[u8], transaction: bool) {
        if let Some(subscriptions) = &mut self.subscriptions {
            subscriptions.remove(topic, name, transaction);
        }
    }

    /// Ends all subscriptions.
    pub fn unsubscribe_all(&mut self) {
        self.subscriptions = None;
    }

    /// The names to which the client is subscribed.
    pub fn subscribed(&self, topic: Topic) -> Vec<Arc<[u8]>> {
        self.subscriptions.iter().flat_map(|all| all.names(topic).cloned()).collect()
    }

    /// Number of subscriptions of this kind.
    pub fn subscription_count(&self, topic: Topic) -> usize {
        self.subscriptions.as_ref().map_or(0, |all| all.len(topic))
    }

    /// Whether the client has any subscription.
    #[inline]
    pub fn is_subscriber(&self) -> bool {
        self.subscriptions.as_ref().is_some_and(|all| !all.is_empty())
    }

    /// The client's tracking registration, created on first use.
    pub fn track(&mut self, registry: &Arc<Tracking>) -> &TrackingGuard {
        self.tracking.get_or_insert_with(|| TrackingGuard::new(registry, &self.client))
    }

    /// Turns tracking off.
    pub fn end_tracking(&mut self) {
        self.tracking = None;
    }

    /// Ends the effect of CLIENT CACHING after a command, unless that is another CLIENT command or
    /// part of a transaction.
    pub(crate) fn end_caching_choice(&self, entry: &CommandEntry) {
        if self.multi.is_none() && !entry.full_name.starts_with("client|") {
            self.client.tracking().end_choice();
        }
    }

    /// The key prefixes that the client tracks.
    pub fn tracked_prefixes(&self) -> Vec<Box<[u8]>> {
        self.tracking.as_ref().map(TrackingGuard::prefixes).unwrap_or_default()
    }

    /// Turns MONITOR on or off.
    pub fn set_monitoring(&mut self, monitoring: Option<MonitorGuard>) {
        self.monitoring = monitoring;
    }

    /// Whether the client is a monitor.
    #[inline]
    pub fn is_monitor(&self) -> bool {
        self.monitoring.is_some()
    }
}

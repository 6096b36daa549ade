//! The clients that wait for messages: delivers those of other nodes, and makes sure that a client
//! which may have missed some finds out.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::slot::slot_of;
use ferric_resp::{Encoder, Protocol};

use super::targets::Hearing;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::clients::{Client, Transport};
use crate::state::forward::inbox::{Arrival, Delivery};
use crate::state::pubsub::{MailEvent, Topic};
use crate::state::tracking::Sending;

/// Passes on what has arrived on the link with this ID, and any messages that waited for it.
pub fn receive_in_order(server: &Server, link: u64, arrival: Arrival<'_>) {
    let (Sending { limit, now_ms, .. }, mut awaited) = (Sending::now(server.config()), 0);
    let is_complete = server.node.mesh.inbox().receive(link, arrival, |delivery| {
        let Delivery { post, is_foreign, position } = delivery;
        // A message is dropped with the writes that it depends on.
        let Some(lsn) = position.map_or(Some(0), |it| server.rebase(it.generation, it.lsn)) else {
            return;
        };
        let hold = server.hold_until(lsn).filter(|_| !server.engine().is_durable(lsn));
        awaited = awaited.max(hold.map_or(0, |_| lsn));
        // The subscriptions to a shard channel end only some time after its slot has left.
        let has_left = || post.shard && server.groups().is_foreign_slot(slot_of(post.channel));
        let is_heard_elsewhere = is_foreign && (post.is_event || has_left());
        server.pubsub().publish_here(post, is_heard_elsewhere, hold, limit, || now_ms);
    });
    if awaited != 0 {
        server.release_messages_at(awaited);
    }
    if !is_complete {
        log::warn!("disconnecting subscribers: too many messages wait for another group's");
        disconnect_listeners(server, true);
    }
}

/// Closes the connections that only wait for messages, and would not notice that none come. An
/// embedded application cannot connect elsewhere, and is told only once the gap `has_ended`.
pub fn disconnect_listeners(server: &Server, has_ended: bool) {
    for client in server.clients().list().iter().filter(|it| it.receives_messages()) {
        if client.peer.transport != Transport::Embedded {
            client.dismiss();
        } else if has_ended {
            send_gap(server, client);
        }
    }
}

/// Tells an embedded subscriber that it may have missed messages before this one.
fn send_gap(server: &Server, client: &Arc<Client>) {
    let Sending { limit, now_ms, .. } = Sending::now(server.config());
    let message: Arc<[u8]> = b"*1\r\n$3\r\ngap\r\n"[..].into();
    client.deliver(&message, None, limit, || now_ms);
}

/// The clients that depend on the messages of a group: when that is lost, so that they can connect
/// elsewhere, and when it is heard again after a gap.
pub(super) fn listeners_of(server: &Server, hearing: Hearing) -> Vec<Arc<Client>> {
    if !(hearing.is_lost || hearing.has_resumed || hearing.has_own_gap) {
        return Vec::new();
    }
    let depends = |client: &Client| {
        // A Redis Cluster client has keys and shard channels of this group only.
        let is_local = client.is_cluster_mode.load(Relaxed);
        let has = |topic: Topic| client.subscriptions[topic as usize].load(Relaxed) > 0;
        // When the group returns, tracking clients are told to drop their caches anyway.
        let tracks = hearing.is_lost && client.tracking().is_on();
        has(Topic::Channel)
            || has(Topic::Pattern)
            || !is_local && (has(Topic::Shard) || tracks)
            || hearing.has_own_gap && has(Topic::Shard)
            || client.monitor.load(Relaxed)
            || hearing.has_resumed && client.awaits_group.load(Relaxed)
    };
    let mut clients = server.clients().list();
    clients.retain(|client| {
        depends(client) && !server.node.discovery.service_of(&client.peer).is_sentinel()
    });
    clients
}

/// Makes sure that the result of [`listeners_of`] finds out.
pub(super) fn report_gap(server: &Server, listeners: &[Arc<Client>], hearing: Hearing) {
    let mut count = 0;
    for client in listeners {
        if client.peer.transport != Transport::Embedded {
            client.revoke();
            count += 1;
        } else if client.is_subscriber() && (hearing.has_resumed || hearing.has_own_gap) {
            send_gap(server, client);
        }
    }
    if count > 0 {
        log::warn!(
            "disconnecting {count} clients that may miss messages, after a leader or a link has failed"
        );
    }
}

/// Has each client of the Redis Cluster port call [`end_moved_subscriptions`].
pub(super) fn review_shard_channels(server: &Server) {
    for client in server.clients().list().iter().filter(|it| it.is_cluster_mode.load(Relaxed)) {
        // Also without a subscription, because one may be under way.
        client.has_stale_slots.store(true, Relaxed);
        if client.subscriptions[Topic::Shard as usize].load(Relaxed) > 0 {
            client.mailbox().notify(MailEvent::Arrived);
        }
    }
}

/// Unsubscribes a client from the shard channels whose slots have left this group, as in Redis.
/// It subscribes on the new owner, and would otherwise get each message twice.
#[cold]
pub(super) fn end_moved_subscriptions(server: &Server, session: &mut Session) {
    session.client().has_stale_slots.store(false, Relaxed);
    let Sending { limit, now_ms, .. } = Sending::now(server.config());
    let channels = session.subscribed(Topic::Shard);
    for channel in
        channels.iter().filter(|channel| server.groups().is_foreign_slot(slot_of(channel)))
    {
        session.unsubscribe(Topic::Shard, channel, false);
        let mut message = Encoder::with_buffer(Vec::new(), Protocol::Resp2);
        message.push(3);
        message.bulk(b"sunsubscribe");
        message.bulk(channel);
        message.integer(session.subscription_count(Topic::Shard) as i64);
        let message: Arc<[u8]> = message.into_inner().into();
        session.client().deliver(&message, None, limit, || now_ms);
    }
}

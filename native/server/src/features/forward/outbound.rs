//! The entry node's end of a link: replies go to their clients, notifications to its registries.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::notifications::Post;
use ferric_runtime::random::HashMap;
use ferric_sharding::Map;

use super::{Endpoint, HEARTBEAT_MS, SUSPECT_MS, send_map};
use crate::node::buffers::{charge_buffers, charge_client};
use crate::node::catalog::Catalog;
use crate::node::catalog::libraries::note_libraries;
use crate::node::forward::listeners::{disconnect_listeners, receive_in_order};
use crate::node::forward::router::Link;
use crate::node::groups::receive_map;
use crate::node::opening::Current;
use crate::node::server::Server;
use crate::state::forward::inbox::{Arrival, Delivery};
use crate::state::forward::marks::{Mark, Origin};
use crate::state::forward::outbox::Outbox;
use crate::state::forward::wire::{Added, Frames, Message};
use crate::state::forward::{LinkError, Wake};
use crate::state::tracking::{Sending, Written};

/// A link that this node has opened to another one.
pub struct Outbound {
    server: Current,
    link: Arc<Link>,
    /// The link's ID in the inbox and in marks, or 0 if the peer is this node.
    id: u64,
    /// The version of the marks that the peer has been sent, if it takes them.
    sent_marks: Option<u64>,
    /// When messages last arrived, or the peer last said that it holds none back.
    advanced_ms: u64,
    frames: Frames,
    /// A batch of changed keys with the IDs of their writers, buffered until it is complete.
    changed: Vec<(Box<[u8]>, u64)>,
    /// Partly received large replies, by stream. A client only gets complete messages.
    parts: HashMap<u64, Vec<u8>>,
    now_ms: u64,
    received_ms: u64,
    heartbeat_ms: u64,
    /// The map that the peer has been sent.
    sent_map: Arc<[u8]>,
    /// The peer has sent a map of this node's cluster.
    has_same_map: bool,
    /// The peer is another node of this node's group.
    is_own_group: bool,
    is_silent: bool,
}

impl Outbound {
    /// Opens a link to the node with this name, which may be this one.
    pub fn new(server: &Arc<Server>, name: &str, wake: Wake, now_ms: u64) -> Outbound {
        let (outbox, is_own) = (Outbox::new(wake), name == server.node_name());
        if !is_own {
            server.node.mesh.add_outbound(&outbox);
        }
        Outbound {
            link: server.node.router.add(outbox, name, is_own),
            server: server.current(),
            id: if is_own { 0 } else { server.node.mesh.inbox().open() },
            sent_marks: None,
            advanced_ms: now_ms,
            frames: Frames::default(),
            changed: Vec::new(),
            parts: HashMap::default(),
            now_ms,
            received_ms: now_ms,
            heartbeat_ms: now_ms,
            sent_map: Arc::default(),
            has_same_map: false,
            is_own_group: false,
            is_silent: false,
        }
    }

    /// Makes [`Server::flush_forwarded`] call `flush` instead of waking the link's thread. Only the
    /// first call counts.
    pub fn on_flush(&self, flush: Wake) {
        let _ = self.link.on_flush.set(flush);
    }

    fn advance(&mut self, server: &Server, arrival: Arrival<'_>) {
        self.advanced_ms = self.now_ms;
        receive_in_order(server, self.id, arrival);
    }

    /// Keeps a part of a large reply, and charges it to its client.
    fn add_part(&mut self, server: &Server, stream: u64, bytes: &[u8]) {
        if let Some(client) = server.clients().get(stream) {
            client.relayed_bytes.fetch_add(bytes.len(), Relaxed);
            if self.link.is_own() {
                // This may be a client's thread, in the middle of its call.
                charge_client(server, &client);
            } else {
                charge_buffers(server, &client);
            }
        } else if !self.link.streams.lock().contains_key(&stream) {
            self.parts.remove(&stream);
            return;
        }
        self.parts.entry(stream).or_default().extend_from_slice(bytes);
    }

    fn handle(&mut self, server: &Server, message: Message<'_>) -> Result<(), LinkError> {
        let sending = || Sending::now(server.config());
        match message {
            Message::Reply {
                stream,
                stage,
                left,
                took_ns,
                timeout_ms,
                since_us,
                replies,
                extra,
                is_streaming,
            } => {
                let parts = if self.parts.is_empty() { None } else { self.parts.remove(&stream) };
                // The client may be gone.
                let Some(slot) = self.link.streams.lock().get(&stream).cloned() else {
                    return Ok(());
                };
                slot.put(stage, |update| {
                    match parts {
                        Some(parts) if update.replies.is_empty() => update.replies = parts,
                        Some(parts) => update.replies.extend_from_slice(&parts),
                        None => {}
                    }
                    if !replies.is_empty() {
                        update.replies.extend_from_slice(replies);
                        update.left = left as usize;
                    }
                    update.is_streaming = Some(is_streaming.0);
                    update.took_ns += took_ns;
                    update.since_us = update.since_us.max(since_us);
                    (update.timeout_ms, update.extra) = (timeout_ms, extra.to_vec());
                });
            }
            Message::ReplyPart { stream, bytes } => self.add_part(server, stream, bytes),
            Message::Status {
                role,
                leadership,
                cluster: Added(cluster),
                takes_marks: Added(takes_marks),
                next_number: Added(next_number),
                libraries: Added(libraries),
            } => {
                let is_own_cluster = cluster == 0 || cluster == server.gate().tag();
                // An unrelated cluster may have taken over the address, with the same cookie.
                if !is_own_cluster && !self.has_same_map {
                    return Err(LinkError::Ended);
                }
                self.is_own_group = is_own_cluster && !self.link.is_own();
                if takes_marks && !self.link.is_own() {
                    self.sent_marks.get_or_insert(0);
                }
                if let Some(count) = next_number.checked_sub(1) {
                    self.advance(server, Arrival::Settled(count));
                }
                note_libraries(server, &self.link, libraries);
                if server.node.router.note_status(&self.link, role, (leadership, cluster)) {
                    server.review_leader(self.now_ms);
                }
            }
            Message::Map { cluster, encoded } => {
                let map = Map::decode(encoded).ok_or(LinkError::Malformed)?;
                self.has_same_map =
                    receive_map(server, &map, cluster == server.gate().tag(), self.now_ms);
            }
            Message::Catalog { encoded } => {
                let catalog = Catalog::decode(encoded).ok_or(LinkError::Malformed)?;
                server.node.router.note_catalog(&self.link, catalog);
                server.review_leader(self.now_ms);
            }
            Message::Script { is_loaded, source } => server.node.scripts.adopt(source, is_loaded),
            Message::ScriptsFlushed {} if self.is_own_group => server.node.scripts.flush_here(),
            // Each group gets SCRIPT FLUSH itself, and this one may have loaded scripts since.
            Message::ScriptsFlushed {} => {}
            Message::Publish { shard, channel, message, number: Added(number), is_event } => {
                // Earlier releases neither number messages nor tell events from others.
                let is_event = is_event.0 || number == 0 && channel.starts_with(b"__key");
                let post = Post { shard, is_event, channel, message };
                let delivery = Delivery { post, is_foreign: !self.is_own_group, position: None };
                self.advance(server, Arrival::Message(delivery, number));
            }
            Message::After { link, count } => self.advance(server, Arrival::After { link, count }),
            Message::Mark { receiver, link, count } => {
                let mark = Mark { receiver, link, count };
                server.node.mesh.keep_mark(mark, Origin::Link(self.id));
                server.node.mesh.follow_mark(server.node_name(), mark);
            }
            Message::Libraries { digest, texts } => self.link.receive_libraries(digest, texts),
            Message::Monitor { line } => {
                let Sending { limit, now_ms, .. } = sending();
                server.node.observation.monitors.show_here(&line.into(), limit, now_ms);
            }
            Message::Invalidate { key, by, is_last } => {
                self.changed.push((key.into(), by));
                if is_last {
                    let changed = std::mem::take(&mut self.changed);
                    // The writer's later reads in that round were registered before the write. With
                    // NOLOOP no invalidation makes it read again, so the registration has to stay.
                    let is_no_loop =
                        |id| server.clients().get(id).is_some_and(|it| it.tracking().is_no_loop());
                    let written = changed.iter().map(|(key, by)| Written {
                        key,
                        by: Some(*by).filter(|by| *by != 0),
                        known: *by != 0 && is_no_loop(*by),
                    });
                    server.tracking().invalidate_here(&written.collect::<Vec<_>>(), sending());
                }
            }
            Message::InvalidateAll {} => server.tracking().invalidate_all_here(sending()),
            Message::Overflow {} => {
                log::warn!(
                    "disconnecting subscribers: the leader publishes faster than it can send"
                );
                server.tracking().invalidate_all_here(sending());
                disconnect_listeners(server);
            }
            _ => return Err(LinkError::Malformed),
        }
        Ok(())
    }
}

impl Endpoint for Outbound {
    fn receive(&mut self, bytes: &[u8], now_ms: u64) -> Result<(), LinkError> {
        (self.now_ms, self.received_ms) = (now_ms, now_ms);
        self.link.is_suspect.store(false, Relaxed);
        let server = self.server.get().ok_or(LinkError::Ended)?;
        let mut frames = std::mem::take(&mut self.frames);
        let handled = frames.receive(bytes, |message| self.handle(&server, message));
        self.frames = frames;
        handled
    }

    fn poll(&mut self, now_ms: u64) -> Result<u64, LinkError> {
        self.now_ms = now_ms;
        if now_ms >= self.heartbeat_ms {
            self.heartbeat_ms = now_ms + HEARTBEAT_MS;
            let heartbeat = Message::Heartbeat { takes_parts: Added(true), link: Added(self.id) };
            self.link.outbox.push(heartbeat);
            let server = self.server.get().ok_or(LinkError::Ended)?;
            let (router, silence) = (&server.node.router, now_ms.saturating_sub(self.received_ms));
            // The peer's group may not know where this one is.
            send_map(&server, &self.link.outbox, &mut self.sent_map);
            let is_suspect = silence > SUSPECT_MS;
            let was_suspect = self.link.is_suspect.swap(is_suspect, Relaxed);
            let leads = || {
                router.target().is_some_and(|it| Arc::ptr_eq(&it, &self.link))
                    || router.is_foreign_target(&self.link)
            };
            if is_suspect && !was_suspect && leads() {
                // Other clients may be changing keys. Nothing is cached again without a reply.
                server.tracking().invalidate_all_here(Sending::now(server.config()));
            }
            // Other leaders' messages wait for this peer's only as long as commands wait for it.
            let timeout_ms = if leads() { router.timeout_ms() } else { SUSPECT_MS };
            if now_ms.saturating_sub(self.advanced_ms) > timeout_ms {
                receive_in_order(&server, self.id, Arrival::Stalled);
            }
            let is_superseded = is_suspect
                && router.has_other_leader(&self.link)
                && !self.link.streams.lock().is_empty();
            self.is_silent = is_superseded || silence > router.timeout_ms();
        }
        if self.is_silent { Err(LinkError::Silent) } else { Ok(self.heartbeat_ms - now_ms) }
    }

    fn take_output(&mut self, buffer: &mut Vec<u8>) {
        self.link.outbox.take(buffer);
        // Without a map there is one leader, whose links keep the order by themselves.
        if let Some(sent) = &mut self.sent_marks
            && !buffer.is_empty()
            && !self.sent_map.is_empty()
            && let Some(server) = self.server.get()
        {
            let is_wanted = |origin| origin != Origin::Link(self.id);
            server.node.mesh.prepend_marks(server.node_name(), (buffer, sent), is_wanted);
        }
    }
}

impl Drop for Outbound {
    fn drop(&mut self) {
        let silent_since = self.is_silent.then_some(self.received_ms);
        match self.server.get() {
            Some(server) => {
                server.end_link(&self.link, silent_since, self.now_ms);
                receive_in_order(&server, self.id, Arrival::Closed);
            }
            None => self.link.end(),
        }
    }
}

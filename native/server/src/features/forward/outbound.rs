//! The entry node's end of a link: replies go to their clients, notifications to its registries.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::notifications::Post;
use ferric_runtime::random::HashMap;
use ferric_sharding::Map;

use super::{Endpoint, HEARTBEAT_MS, SUSPECT_MS, send_map};
use crate::node::catalog::Catalog;
use crate::node::forward::router::Link;
use crate::node::opening::Current;
use crate::node::server::Server;
use crate::state::forward::outbox::Outbox;
use crate::state::forward::wire::{Added, Frames, Message};
use crate::state::forward::{LinkError, Wake};
use crate::state::tracking::{Sending, Written};

/// A link that this node has opened to another one.
pub struct Outbound {
    server: Current,
    link: Arc<Link>,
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
            server.mesh().add_outbound(&outbox);
        }
        Outbound {
            link: server.router().add(outbox, name, is_own),
            server: server.current(),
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
            Message::ReplyPart { stream, bytes } => {
                self.parts.entry(stream).or_default().extend_from_slice(bytes);
            }
            Message::Status { role, leadership, cluster: Added(cluster) } => {
                let is_own_cluster = cluster == 0 || cluster == server.cluster_tag();
                // An unrelated cluster may have taken over the address, with the same cookie.
                if !is_own_cluster && !self.has_same_map {
                    return Err(LinkError::Ended);
                }
                self.is_own_group = is_own_cluster && !self.link.is_own();
                if server.router().note_status(&self.link, role, (leadership, cluster)) {
                    server.review_leader(self.now_ms);
                }
            }
            Message::Map { cluster, encoded } => {
                let map = Map::decode(encoded).ok_or(LinkError::Malformed)?;
                self.has_same_map =
                    server.receive_map(&map, cluster == server.cluster_tag(), self.now_ms);
            }
            Message::Catalog { encoded } => {
                let catalog = Catalog::decode(encoded).ok_or(LinkError::Malformed)?;
                server.router().note_catalog(&self.link, catalog);
                server.review_leader(self.now_ms);
            }
            Message::Script { is_loaded, source } => server.scripts().adopt(source, is_loaded),
            Message::ScriptsFlushed {} if self.is_own_group => server.scripts().flush_here(),
            // Each group gets SCRIPT FLUSH itself, and this one may have loaded scripts since.
            Message::ScriptsFlushed {} => {}
            Message::Publish { shard, channel, message } => {
                let Sending { limit, now_ms, .. } = sending();
                server
                    .pubsub()
                    .publish_here(Post { shard, channel, message }, None, limit, || now_ms);
            }
            Message::Monitor { line } => {
                let Sending { limit, now_ms, .. } = sending();
                server.observation().monitors.show_here(&line.into(), limit, now_ms);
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
                server.disconnect_listeners();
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
            self.link.outbox.push(Message::Heartbeat { takes_parts: Added(true) });
            let server = self.server.get().ok_or(LinkError::Ended)?;
            let (router, silence) = (server.router(), now_ms.saturating_sub(self.received_ms));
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
            let is_superseded = is_suspect
                && router.has_other_leader(&self.link)
                && !self.link.streams.lock().is_empty();
            self.is_silent = is_superseded || silence > router.timeout_ms();
        }
        if self.is_silent { Err(LinkError::Silent) } else { Ok(self.heartbeat_ms - now_ms) }
    }

    fn take_output(&mut self, buffer: &mut Vec<u8>) {
        self.link.outbox.take(buffer);
    }
}

impl Drop for Outbound {
    fn drop(&mut self) {
        let silent_since = self.is_silent.then_some(self.received_ms);
        match self.server.get() {
            Some(server) => server.end_link(&self.link, silent_since, self.now_ms),
            None => self.link.end(),
        }
    }
}

//! The entry node's end of a link: replies go to their clients, notifications to its registries.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::notifications::Post;
use ferric_engine::history::LogPosition;
use ferric_runtime::random::HashMap;
use ferric_sharding::Map;

use super::order::Order;
use super::{Endpoint, SUSPECT_MS, heartbeat_interval_ms, send_map};
use crate::base::clock::steady_ms;
use crate::node::buffers::{charge_buffers, charge_client};
use crate::node::catalog::Catalog;
use crate::node::catalog::libraries::note_libraries;
use crate::node::forward::doubts::Ledger;
use crate::node::forward::lanes::Lane;
use crate::node::forward::listeners::{disconnect_listeners, receive_in_order};
use crate::node::forward::router::Link;
use crate::node::groups::receive_map;
use crate::node::opening::Current;
use crate::node::server::Server;
use crate::state::forward::inbox::{Arrival, Delivery};
use crate::state::forward::marks::{Mark, Origin};
use crate::state::forward::mesh::{Mesh, SentMarks};
use crate::state::forward::outbox::Outbox;
use crate::state::forward::wire::{Added, Frames, Message, Role, Stage};
use crate::state::forward::{LinkError, Wake};
use crate::state::tracking::{Sending, Written};

/// A lane that clients need, for [`Outbound::lane`].
pub struct WantedLane {
    link: Arc<Link>,
    id: u64,
    token: u64,
    index: usize,
}

impl WantedLane {
    /// Whether its link has ended.
    pub fn is_obsolete(&self) -> bool {
        self.link.outbox.is_closed()
    }
}

/// One lane of a link that this node has opened to another one.
pub struct Outbound {
    server: Current,
    mesh: Arc<Mesh>,
    node_name: String,
    link: Arc<Link>,
    lane: Arc<Lane>,
    order: Order,
    /// Clients may be using this lane, so the link ends with it.
    is_open: bool,
    /// Of a trunk: how many lanes this node allows, the peer's token for them, and a bit for each
    /// that [`Outbound::next_lane`] has returned.
    max_lanes: usize,
    token: u64,
    requested: u64,
    handled_replies: u64,
    /// All replies whose receipts precede this place in the peer's log have arrived on this lane.
    settled: LogPosition,
    /// The link's ID in the inbox and in marks, or 0 if the peer is this node.
    id: u64,
    /// Set if the peer takes marks.
    sent_marks: Option<SentMarks>,
    /// When messages last arrived, or the peer last said that it holds none back.
    advanced_ms: u64,
    frames: Frames,
    /// A batch of changed keys with their databases and writers, buffered until it is complete.
    changed: Vec<(Box<[u8]>, Option<u16>, u64)>,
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
    /// Opens a link to the node with this name, which may be this one. The result is its trunk.
    pub fn new(
        server: &Arc<Server>,
        name: &str,
        max_lanes: usize,
        wake: Wake,
        now_ms: u64,
    ) -> Outbound {
        let (outbox, is_own) = (Outbox::new(wake), name == server.node_name());
        if !is_own {
            server.node.mesh.add_outbound(&outbox);
        }
        let link = server.node.router.add(outbox, name, is_own);
        let id = if is_own { 0 } else { server.node.mesh.inbox().open() };
        let mut trunk = Outbound::on(server, &link, Arc::clone(link.lanes.trunk()), id, now_ms);
        trunk.max_lanes = max_lanes;
        trunk
    }

    /// Opens a further lane. If it ends before the peer has accepted it, it may be opened again.
    pub fn lane(server: &Arc<Server>, wanted: &WantedLane, wake: Wake, now_ms: u64) -> Outbound {
        let lane = Lane::new(wanted.index, Outbox::new(wake));
        lane.outbox.push(Message::Join { token: wanted.token });
        let mut outbound = Outbound::on(server, &wanted.link, lane, wanted.id, now_ms);
        outbound.sent_marks = (!wanted.link.is_own()).then(SentMarks::default);
        outbound
    }

    /// Of a trunk: a lane that has to be opened. Each is returned once.
    pub fn next_lane(&mut self) -> Option<WantedLane> {
        let missing = self.link.lanes.wanted() & !self.requested;
        if missing == 0 || !self.order.is_trunk() || self.link.outbox.is_closed() {
            return None;
        }
        let index = missing.trailing_zeros() as usize;
        self.requested |= 1 << index;
        Some(WantedLane { link: Arc::clone(&self.link), id: self.id, token: self.token, index })
    }

    fn on(
        server: &Arc<Server>,
        link: &Arc<Link>,
        lane: Arc<Lane>,
        id: u64,
        now_ms: u64,
    ) -> Outbound {
        Outbound {
            server: server.current(),
            mesh: Arc::clone(&server.node.mesh),
            node_name: server.node_name().to_owned(),
            link: Arc::clone(link),
            order: Order::new(&link.outbox, &lane.outbox),
            is_open: lane.index == 0,
            lane,
            max_lanes: 1,
            token: 0,
            requested: 0,
            handled_replies: 0,
            settled: LogPosition::default(),
            id,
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
        let _ = self.lane.on_flush.set(flush);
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
        } else if !self.lane.streams.lock().contains_key(&stream) {
            self.parts.remove(&stream);
            return;
        }
        self.parts.entry(stream).or_default().extend_from_slice(bytes);
    }

    /// Handles the input up to a fence that has yet to arrive on the trunk.
    fn consume(&mut self, bytes: &[u8]) -> Result<(), LinkError> {
        if self.lane.outbox.is_closed() {
            return Err(LinkError::Ended);
        }
        let mut frames = std::mem::take(&mut self.frames);
        let mut server = None;
        let handled = frames.receive(bytes, |message| match self.order.admits(&message) {
            true => self.handle(&mut server, message).map(|()| true),
            false => Ok(false),
        });
        self.frames = frames;
        handled
    }

    /// The `server` is looked up when a message first needs it, because that takes a shared lock.
    fn handle(
        &mut self,
        server: &mut Option<Arc<Server>>,
        message: Message<'_>,
    ) -> Result<(), LinkError> {
        match message {
            Message::Reply { stream, stage: Stage::InDoubt, .. } => {
                self.handled_replies += 1;
                let server = self.server.get().ok_or(LinkError::Ended)?;
                server.node.router.doubt(&self.lane, Some(stream), self.settled, self.now_ms);
            }
            Message::Reply {
                stream,
                mut stage,
                left,
                took_ns,
                timeout_ms,
                since_us,
                replies,
                extra,
                is_streaming,
            } => {
                self.handled_replies += 1;
                let parts = if self.parts.is_empty() { None } else { self.parts.remove(&stream) };
                // The client may be gone.
                let Some(slot) = self.lane.streams.lock().get(&stream).cloned() else {
                    return Ok(());
                };
                if stage == Stage::Confirming {
                    stage = Stage::Partial;
                    self.lane.outbox.send(Message::Resume { stream, recalls: Added(false) });
                }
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
                if stage == Stage::Closed && slot.is_closing() {
                    self.lane.streams.lock().remove(&stream);
                }
            }
            Message::Lanes { token, count, width } => {
                self.token = token;
                self.link.lanes.set_spread(self.max_lanes.min(count as usize), width as usize);
            }
            Message::Joined { settled: Added(settled) } => {
                self.settled = self.settled.max(settled);
                self.is_open = true;
                self.link.lanes.add(&self.lane);
            }
            Message::Fence { number } => self.link.outbox.pass_fence(number),
            Message::AwaitFence { .. } => {}
            _ => {
                *server = server.take().or_else(|| self.server.get());
                self.handle_for_node(server.as_ref().ok_or(LinkError::Ended)?, message)?;
            }
        }
        Ok(())
    }

    fn handle_for_node(&mut self, server: &Server, message: Message<'_>) -> Result<(), LinkError> {
        let sending = || Sending::now(server.config());
        match message {
            Message::ReplyPart { stream, bytes } => self.add_part(server, stream, bytes),
            Message::Status {
                role,
                leadership,
                cluster: Added(cluster),
                takes_marks: Added(takes_marks),
                next_number: Added(next_number),
                libraries: Added(libraries),
                token: Added(token),
                settled: Added(settled),
                paused_ms: Added(paused_ms),
                release: Added(release),
            } => {
                let is_own_cluster = cluster == 0 || cluster == server.gate().tag();
                // An unrelated cluster may have taken over the address, with the same cookie.
                if !is_own_cluster && !self.has_same_map {
                    return Err(LinkError::Ended);
                }
                self.is_own_group = is_own_cluster && !self.link.is_own();
                if self.is_own_group && role == Role::Leads {
                    let until_ms = steady_ms().saturating_add(paused_ms);
                    server.node.pause.follow((paused_ms > 0).then_some(until_ms));
                    server.release_clients(release, None);
                }
                if takes_marks && !self.link.is_own() {
                    self.sent_marks.get_or_insert_default();
                }
                if let Some(count) = next_number.checked_sub(1) {
                    self.advance(server, Arrival::Settled(count));
                }
                self.settled = self.settled.max(settled);
                if token != 0 && role == Role::Leads {
                    let ledger = Ledger { cluster, from: self.settled, token, leadership };
                    self.link.ledger.store(Some(Arc::new(ledger)));
                }
                note_libraries(server, &self.link, libraries);
                if server.node.router.note_status(&self.link, role, leadership, cluster) {
                    server.review_leader(self.now_ms);
                }
            }
            Message::Outcome { stream, number, is_known, replies } => {
                server.node.router.resolve(&self.link, stream, number, is_known.then_some(replies));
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
            Message::Invalidate { key, by, is_last, db } => {
                self.changed.push((key.into(), db.0, by));
                if is_last {
                    let changed = std::mem::take(&mut self.changed);
                    // The writer's later reads in that round were registered before the write. With
                    // NOLOOP no invalidation makes it read again, so the registration has to stay.
                    let is_no_loop =
                        |id| server.clients().get(id).is_some_and(|it| it.tracking().is_no_loop());
                    let written = changed.iter().map(|(key, db, by)| Written {
                        key,
                        db: *db,
                        by: Some(*by).filter(|by| *by != 0),
                        known: *by != 0 && is_no_loop(*by),
                    });
                    server.tracking().invalidate_here(&written.collect::<Vec<_>>(), sending());
                }
            }
            Message::Track { stream, key } => {
                server.tracking().register(stream, key);
                server.limit_tracking();
            }
            Message::InvalidateAll {} => server.tracking().invalidate_all_here(sending()),
            Message::Overflow {} => {
                log::warn!(
                    "disconnecting subscribers: the leader publishes faster than it can send"
                );
                server.tracking().invalidate_all_here(sending());
                disconnect_listeners(server, true);
            }
            _ => return Err(LinkError::Malformed),
        }
        Ok(())
    }

    /// The trunk's periodic work. Returns whether the link has to end, because the peer is silent
    /// and another node leads.
    fn review_link(&mut self, server: &Server, silence: u64) -> bool {
        let router = &server.node.router;
        // The peer's group may not know where this one is.
        send_map(server, &self.link.outbox, &mut self.sent_map);
        self.link.has_map.store(!self.sent_map.is_empty(), Relaxed);
        let is_suspect = silence > SUSPECT_MS;
        let was_suspect = self.link.is_suspect.swap(is_suspect, Relaxed);
        let leads = router.is_target(&self.link) || router.is_foreign_target(&self.link);
        if is_suspect && !was_suspect && leads {
            // Other clients may be changing keys. Nothing is cached again without a reply.
            server.tracking().invalidate_all_here(Sending::now(server.config()));
        }
        // Other leaders' messages wait for this peer's only as long as commands wait for it.
        let timeout_ms = if leads { router.timeout_ms() } else { SUSPECT_MS };
        if self.now_ms.saturating_sub(self.advanced_ms) > timeout_ms {
            receive_in_order(server, self.id, Arrival::Stalled);
        }
        is_suspect && router.has_other_leader(&self.link) && self.link.lanes.has_streams()
    }
}

impl Endpoint for Outbound {
    fn receive(&mut self, bytes: &[u8], now_ms: u64) -> Result<(), LinkError> {
        (self.now_ms, self.received_ms) = (now_ms, now_ms);
        if self.order.is_trunk() && self.link.is_suspect.load(Relaxed) {
            self.link.is_suspect.store(false, Relaxed);
        }
        self.consume(bytes)
    }

    fn poll(&mut self, now_ms: u64) -> Result<u64, LinkError> {
        self.now_ms = now_ms;
        self.consume(&[])?;
        if now_ms >= self.heartbeat_ms {
            self.heartbeat_ms = now_ms + heartbeat_interval_ms(self.order.is_trunk());
            self.lane.outbox.push(Message::Heartbeat {
                takes_parts: Added(true),
                link: Added(self.id),
                takes_lanes: Added(self.max_lanes > 1),
                replies: Added(self.handled_replies),
                settled: Added(self.settled),
            });
            let server = self.server.get().ok_or(LinkError::Ended)?;
            let silence = now_ms.saturating_sub(self.received_ms);
            let is_superseded = self.order.is_trunk() && self.review_link(&server, silence);
            self.is_silent = is_superseded || silence > server.node.router.timeout_ms();
        }
        if self.is_silent { Err(LinkError::Silent) } else { Ok(self.heartbeat_ms - now_ms) }
    }

    fn take_output(&mut self, buffer: &mut Vec<u8>) {
        let fence = self.order.due_fence();
        self.lane.outbox.take(buffer);
        if !self.is_open {
            // Nothing may precede `Join`, or the peer would take this for a new link.
            return;
        }
        // Without a map there is one leader, whose links keep the order by themselves.
        if let Some(sent) = &mut self.sent_marks
            && !buffer.is_empty()
            && self.link.has_map.load(Relaxed)
        {
            let is_wanted = |origin| origin != Origin::Link(self.id);
            self.mesh.prepend_marks(&self.node_name, buffer, sent, is_wanted);
        }
        self.order.finish(buffer, fence);
    }
}

impl Drop for Outbound {
    fn drop(&mut self) {
        if !self.is_open {
            return;
        }
        let server = self.server.get();
        if let Some(server) = &server {
            server.end_link(&self.link, self.is_silent.then_some(self.received_ms), self.now_ms);
        }
        self.link.outbox.close();
        match &server {
            Some(server) => server.node.router.doubt(&self.lane, None, self.settled, self.now_ms),
            None => self.lane.fail_rounds(),
        }
        if let Some(server) = server.filter(|_| self.order.is_trunk()) {
            receive_in_order(&server, self.id, Arrival::Closed);
        }
    }
}

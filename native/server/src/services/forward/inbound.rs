//! The leader's end of a link: it runs each stream's rounds through the ordinary executor.

mod inquiries;
mod parts;
mod settled;
mod streams;
mod trunk;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ferric_engine::Lsn;
use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;
use ferric_sharding::Map;

use super::order::Order;
use super::{Endpoint, SUSPECT_MS, heartbeat_interval_ms, send_map};
use crate::base::clock::steady_ms;
use crate::base::progress::Exclusive;
use crate::node::catalog::libraries::announced_libraries;
use crate::node::catalog::libraries::libraries_for_peer;
use crate::node::forward::served::LastWrites;
use crate::node::groups::receive_map;
use crate::node::opening::Current;
use crate::node::server::Server;
use crate::state::forward::marks::{Mark, Origin};
use crate::state::forward::mesh::{Interest, SentMarks};
use crate::state::forward::outbox::Outbox;
use crate::state::forward::wire::{Added, Frames, Message, Role};
use crate::state::forward::{LinkError, Wake};
use crate::state::scripts::Script;
use inquiries::{Inquiry, Outcomes};
use parts::LargeReplies;
use settled::Settled;
use streams::{Stream, WorkerResult};
pub use trunk::{Greeting, Trunk};

/// Cached scripts are sent to a new peer while its outbox holds fewer bytes than this.
const SCRIPT_BYTES: usize = 1 << 20;

/// Runs a long command on another thread.
pub type Spawn = Arc<dyn Fn(Box<dyn FnOnce() + Send>) + Send + Sync>;

/// An event from another thread. A stream waits for one thing at a time, which bounds their number.
enum Event {
    Woken(u64),
    WorkerResult(u64, Box<WorkerResult>),
    /// Whether a majority has confirmed that this node leads.
    Confirmed(u64, bool),
    Synced,
    Searched(Outcomes),
}

#[derive(Clone)]
struct Events(Arc<(Mutex<Vec<Event>>, Wake)>);

impl Events {
    fn push(&self, event: Event) {
        self.0.0.lock().push(event);
        (self.0.1)();
    }

    fn take(&self) -> Vec<Event> {
        std::mem::take(&mut *self.0.0.lock())
    }
}

/// The parts of [`Message::Status`] whose change is announced at once.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Status {
    role: Role,
    leadership: u64,
    cluster: u64,
    paused_until_ms: Option<u64>,
    release: u64,
}

/// One lane of a link that another node has opened to this one.
pub struct Inbound {
    server: Arc<Server>,
    current: Current,
    trunk: Arc<Trunk>,
    order: Order,
    outbox: Arc<Outbox>,
    frames: Frames,
    events: Events,
    spawn: Spawn,
    streams: HashMap<u64, Stream>,
    large_replies: LargeReplies,
    settled: Settled,
    inquiries: Vec<Inquiry>,
    /// Streams that are gone, of which the peer is told once their writes are committed.
    closing: Vec<(u64, LastWrites)>,
    /// Runnable streams, which continue in turn.
    ready: VecDeque<u64>,
    /// Streams whose replies wait until the log is committed up to here.
    held: Vec<(Lsn, u64)>,
    /// The log position for which a commit callback is registered, or 0.
    awaited: Lsn,
    timers: BTreeSet<(u64, u64)>,
    /// Scripts that have yet to be sent to the peer.
    scripts: Vec<Arc<Script>>,
    /// The number of changes of the leader when `scripts` was filled.
    leader_changes: u64,
    /// What was last sent to the peer.
    status: Option<Status>,
    sent_map: Arc<[u8]>,
    /// Set if the peer takes marks.
    sent_marks: Option<SentMarks>,
    takes_lanes: bool,
    sent_offer: Option<Message<'static>>,
    /// How many replies have been sent, and how many of them the peer has handled.
    sent_replies: u64,
    handled_replies: u64,
    /// This connection does not count in [`Trunk::unsettled`].
    is_settled: bool,
    /// It has run a round.
    is_used: bool,
    /// Time in each shard, by [`Exclusive::shard`].
    exclusive: [Duration; u64::BITS as usize],
    /// The next output has a reply, which marks must precede.
    has_replied: bool,
    catalog_version: u64,
    now_ms: u64,
    received_ms: u64,
    heartbeat_ms: u64,
}

impl Inbound {
    /// Accepts a link from the node with this name. The result is its trunk.
    pub fn new(server: &Arc<Server>, name: &str, wake: Wake, spawn: Spawn, now_ms: u64) -> Inbound {
        let outbox = Outbox::new(Arc::clone(&wake));
        let trunk = Trunk::new(server, server.node.mesh.add_inbound(name, &outbox), &outbox);
        let mut inbound = Inbound::on(server, trunk, outbox, wake, spawn, now_ms);
        inbound.scripts = server.node.scripts.all();
        inbound
    }

    /// Accepts a further lane of a link.
    pub fn lane(
        server: &Arc<Server>,
        trunk: Arc<Trunk>,
        wake: Wake,
        spawn: Spawn,
        now_ms: u64,
    ) -> Inbound {
        Inbound::on(server, trunk, Outbox::new(Arc::clone(&wake)), wake, spawn, now_ms)
    }

    /// The link that this is a lane of.
    pub fn trunk(&self) -> &Arc<Trunk> {
        &self.trunk
    }

    /// The time that commands have spent under each shard's exclusive lock since the last call.
    pub fn take_exclusive(&mut self) -> impl Iterator<Item = Exclusive> {
        (0..)
            .zip(&mut self.exclusive)
            .map(|(shard, time)| Exclusive { shard, time: std::mem::take(time) })
    }

    fn on(
        server: &Arc<Server>,
        trunk: Arc<Trunk>,
        outbox: Arc<Outbox>,
        wake: Wake,
        spawn: Spawn,
        now_ms: u64,
    ) -> Inbound {
        *trunk.unsettled.lock() += 1;
        Inbound {
            server: Arc::clone(server),
            current: server.current(),
            order: Order::new(&trunk.outbox, &outbox),
            trunk,
            outbox,
            frames: Frames::default(),
            events: Events(Arc::new((Mutex::default(), wake))),
            spawn,
            streams: HashMap::default(),
            large_replies: LargeReplies::default(),
            settled: Settled::default(),
            inquiries: Vec::new(),
            closing: Vec::new(),
            ready: VecDeque::new(),
            held: Vec::new(),
            awaited: 0,
            timers: BTreeSet::new(),
            scripts: Vec::new(),
            leader_changes: server.node.mesh.leader_changes(),
            status: None,
            sent_map: Arc::default(),
            sent_marks: None,
            takes_lanes: false,
            sent_offer: None,
            sent_replies: 0,
            handled_replies: 0,
            is_settled: false,
            is_used: false,
            exclusive: [Duration::ZERO; _],
            has_replied: false,
            catalog_version: 0,
            now_ms,
            received_ms: now_ms,
            heartbeat_ms: now_ms,
        }
    }

    /// Switches to the current server if the store has been reopened.
    fn refresh(&mut self, now_ms: u64) -> Result<(), LinkError> {
        self.now_ms = now_ms;
        if self.outbox.is_closed() {
            return Err(LinkError::Ended);
        }
        if self.server.is_replaced() {
            // The peer must not miss that this opening was drained.
            self.announce();
            self.stop_running_ahead();
            self.release_replies();
            self.fail_held();
            self.settled.hold = None;
            // The peer asks again when this node announces its next leadership.
            self.inquiries.clear();
            (self.server, self.awaited) = (self.current.get().ok_or(LinkError::Ended)?, 0);
        }
        Ok(())
    }

    /// Handles the input up to a fence that has yet to arrive on the trunk.
    fn consume(&mut self, bytes: &[u8]) -> Result<(), LinkError> {
        let mut frames = std::mem::take(&mut self.frames);
        let handled = frames.receive(bytes, |message| match self.order.admits(&message) {
            true => self.handle(message).map(|()| true),
            false => Ok(false),
        });
        self.frames = frames;
        handled
    }

    fn handle(&mut self, message: Message<'_>) -> Result<(), LinkError> {
        match message {
            Message::Heartbeat {
                takes_parts,
                link: Added(link),
                takes_lanes,
                replies,
                settled,
            } => {
                self.release_receipts(settled.0);
                self.takes_lanes = takes_lanes.0;
                self.handled_replies = replies.0;
                self.large_replies.is_enabled = takes_parts.0;
                if link != 0 && self.sent_marks.is_none() {
                    self.sent_marks = Some(SentMarks::default());
                    self.outbox.set_link(link);
                }
            }
            Message::Mark { receiver, link, count } => {
                let mark = Mark { receiver, link, count };
                self.server.node.mesh.follow_mark(self.server.node_name(), mark);
            }
            Message::GetLibraries {} => match libraries_for_peer(&self.server) {
                Ok((digest, texts)) => {
                    self.outbox.push(Message::Libraries { digest, texts: &texts });
                }
                Err(why) => {
                    log::warn!("cannot send the function libraries to another group: {why}")
                }
            },
            Message::Interest { kind, name, count } => {
                self.server.node.mesh.set_remote(self.trunk.number, kind, name, count);
                if kind == Interest::Monitor {
                    self.server.node.observation.monitors.recount();
                }
            }
            Message::Fence { number } => self.trunk.outbox.pass_fence(number),
            Message::Join { .. } | Message::AwaitFence { .. } => {}
            Message::Open { .. } => self.open(message)?,
            Message::Run { .. } => self.begin_round(message)?,
            Message::Resume { stream, recalls } => self.resume(stream, recalls.0),
            Message::Inquire { .. } => self.begin_inquiry(message)?,
            Message::Unblock { stream, with_error } => self.unblock(stream, with_error),
            Message::Close { stream } => self.close(stream),
            Message::Map { cluster, encoded } => {
                let map = Map::decode(encoded).ok_or(LinkError::Malformed)?;
                receive_map(&self.server, &map, cluster == self.server.gate().tag(), self.now_ms);
            }
            _ => return Err(LinkError::Malformed),
        }
        Ok(())
    }

    /// Notifies the peer if this node's role or its map has changed.
    fn announce(&mut self) {
        if !self.order.is_trunk() {
            // The trunk announces before each fence.
            return self.trunk.outbox.fences.raise();
        }
        let server = &self.server;
        let (role, leadership, cluster) = (server.role(), server.leadership(), server.gate().tag());
        // First, so that a peer which knows a leader also knows the groups.
        send_map(server, &self.outbox, &mut self.sent_map);
        if role == Role::Leads {
            self.send_catalog();
        }
        let now_ms = steady_ms();
        let (pause, release) = match role {
            Role::Leads => {
                (self.server.node.pause.announce(now_ms), self.server.current_release(now_ms))
            }
            _ => (None, 0),
        };
        let status = Status { role, leadership, cluster, paused_until_ms: pause, release };
        if self.status.replace(status) != Some(status) {
            let libraries = if role == Role::Leads { announced_libraries(&self.server) } else { 0 };
            let settled = Added(self.settle_receipts());
            self.outbox.push(Message::Status {
                role,
                leadership,
                cluster: Added(cluster),
                takes_marks: Added(true),
                next_number: Added(self.outbox.next_number()),
                libraries: Added(libraries),
                token: Added(self.trunk.token()),
                settled,
                paused_ms: Added(pause.map_or(0, |until_ms| until_ms - now_ms)),
                release: Added(release),
            });
        }
    }

    /// Called before every reply, so that a client sees its change of a user on its own node.
    fn send_catalog(&mut self) {
        if !self.order.is_trunk() {
            let version = self.server.node.catalog.catalog_version();
            if std::mem::replace(&mut self.catalog_version, version) != version {
                self.trunk.outbox.fences.raise();
            }
        } else if let Some(encoded) =
            self.server.node.catalog.catalog_since(&mut self.catalog_version)
        {
            self.outbox.push(Message::Catalog { encoded: &encoded });
        }
    }

    fn offer_lanes(&mut self) {
        let offer = self.trunk.offer();
        if self.takes_lanes && self.sent_offer.replace(offer) != Some(offer) {
            self.outbox.push(offer);
        }
    }

    /// Notes whether the peer has all replies of this connection. Returns whether that is so for all
    /// connections of the link.
    fn settle(&mut self, is_settled: bool) -> bool {
        let mut unsettled = self.trunk.unsettled.lock();
        *unsettled += usize::from(std::mem::replace(&mut self.is_settled, is_settled));
        *unsettled -= usize::from(is_settled);
        *unsettled == 0
    }

    fn send_scripts(&mut self) {
        let changes = self.server.node.mesh.leader_changes();
        if std::mem::replace(&mut self.leader_changes, changes) != changes {
            // The peer may lead next, and have missed the last scripts of the previous leader.
            self.scripts = self.server.node.scripts.all();
        }
        while !self.scripts.is_empty() && self.outbox.len() < SCRIPT_BYTES {
            if let Some((source, is_loaded)) =
                self.scripts.pop().as_deref().and_then(Script::cached)
            {
                self.outbox.push(Message::Script { is_loaded, source });
            }
        }
    }

    /// Sends the replies that have waited for the log, as far as it is committed.
    fn release_replies(&mut self) {
        if self.held.is_empty() {
            return;
        }
        let engine = Arc::clone(self.server.engine());
        let due = self.held.extract_if(.., |(position, _)| engine.is_durable(*position));
        due.collect::<Vec<_>>().into_iter().for_each(|(_, id)| self.proceed(id));
        let Some(next) = self.held.iter().map(|(position, _)| *position).min() else { return };
        if self.awaited >= next {
            return;
        }
        self.awaited = next;
        let events = self.events.clone();
        if engine.wait_durable(next, Box::new(move |_| events.push(Event::Synced))).is_some() {
            if engine.wait_failure().is_some() && !engine.is_durable(next) {
                self.fail_held();
            }
            self.events.push(Event::Synced);
        }
    }

    fn fail_held(&mut self) {
        std::mem::take(&mut self.held).into_iter().for_each(|(_, id)| self.fail(id));
    }
}

impl Endpoint for Inbound {
    fn receive(&mut self, bytes: &[u8], now_ms: u64) -> Result<(), LinkError> {
        self.refresh(now_ms)?;
        self.received_ms = now_ms;
        self.consume(bytes)
    }

    fn poll(&mut self, now_ms: u64) -> Result<u64, LinkError> {
        self.refresh(now_ms)?;
        self.consume(&[])?;
        if now_ms >= self.heartbeat_ms {
            (self.heartbeat_ms, self.status) =
                (now_ms + heartbeat_interval_ms(self.order.is_trunk()), None);
            let silence = now_ms.saturating_sub(self.received_ms);
            if silence > self.server.node.router.timeout_ms() {
                return Err(LinkError::Silent);
            }
            if silence > SUSPECT_MS {
                self.recall_blocked();
            }
            if !self.order.is_trunk() {
                let settled = Added(self.settle_receipts());
                self.outbox.push(Message::Joined { settled });
            }
        }
        if self.order.is_trunk() {
            self.announce();
            self.offer_lanes();
            self.send_scripts();
        }
        while let Some((_, id)) = self.timers.first().copied().filter(|(at, _)| *at <= now_ms) {
            self.timers.pop_first();
            self.time_out(id);
        }
        let awaits_writes = self.poll_last_writes();
        for event in self.events.take() {
            match event {
                Event::Woken(id) => self.wake(id),
                Event::WorkerResult(id, returned) => self.take_back(id, *returned),
                Event::Confirmed(id, is_confirmed) => self.end_empty_round(id, is_confirmed),
                Event::Synced => self.awaited = 0,
                Event::Searched(outcomes) => self.send_outcomes(outcomes),
            }
        }
        for _ in 0..self.ready.len() {
            let Some(id) = self.ready.pop_front() else { break };
            self.execute(id, b"");
        }
        self.release_replies();
        let timer = self.timers.first().map_or(u64::MAX, |(at, _)| *at);
        let timer = if awaits_writes { timer.min(now_ms + 1) } else { timer };
        let next = if self.ready.is_empty() { timer.min(self.heartbeat_ms) } else { now_ms };
        Ok(next.saturating_sub(now_ms))
    }

    fn take_output(&mut self, buffer: &mut Vec<u8>) {
        let fence = self.order.due_fence();
        if fence.is_some() {
            // All that would precede a reply on the trunk itself.
            self.announce();
            self.send_catalog();
            self.outbox.release(self.server.commit());
        }
        self.outbox.take(buffer);
        self.large_replies.send_next(buffer);
        if std::mem::take(&mut self.has_replied)
            && !self.server.groups().routes.load().encoded.is_empty()
            && let Some(sent) = &mut self.sent_marks
        {
            let (name, is_wanted) = (self.server.node_name(), |origin| origin == Origin::Own);
            self.server.node.mesh.prepend_marks(name, buffer, sent, is_wanted);
        }
        self.order.finish(buffer, fence);
        if !self.large_replies.is_empty() {
            self.outbox.wake();
        }
    }

    fn wind_down(&mut self) -> bool {
        self.recall_blocked();
        let is_idle = self.streams.values().all(Stream::is_idle)
            && self.outbox.len() == 0
            && self.large_replies.is_empty();
        // The peer stops reading all lanes as soon as one is closed.
        let has_arrived =
            self.handled_replies == self.sent_replies || !self.trunk.outbox.has_lanes();
        self.settle(is_idle && has_arrived)
    }
}

impl Drop for Inbound {
    fn drop(&mut self) {
        self.outbox.close();
        self.streams.clear();
        self.keep_receipts_for_inquiry();
        self.settle(true);
        if self.is_used {
            self.server.stats().threads().remove_lane();
        }
        if self.order.is_trunk() {
            self.server.node.mesh.remove_inbound(self.trunk.number);
            self.server.node.observation.monitors.recount();
        }
        if !self.held.is_empty() {
            // No other caller would trigger a sync of these writes.
            self.server.engine().sync_soon();
        }
    }
}

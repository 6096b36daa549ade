//! A client's streams: its sessions on the leaders, and what it has seen of those leaders.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::table::{Flag, Trait};
use ferric_resp::Protocol;
use ferric_sharding::GroupId;

use super::doubts::Numbered;
use super::lanes::Lane;
use super::receipts::{Sought, is_recoverable};
use super::round::{Forward, Phase, Purpose, Question, time_until};
use super::router::Link;
use super::scatter::Scatter;
use super::slot::Slot;
use crate::base::clock::steady_ms;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::acl::Account;
use crate::state::clients::{Client, Transport};
use crate::state::forward::wire::{Added, Message, RemoteWatch, Stage};

/// The settings last sent to the leader's session.
struct Mirrored {
    account: Arc<Account>,
    settings: (u16, Protocol, [bool; 4]),
}

/// The client's session on another node.
pub(super) struct Stream {
    pub id: u64,
    client: Arc<Client>,
    pub link: Arc<Link>,
    pub lane: Arc<Lane>,
    pub slot: Arc<Slot>,
    /// The leader expects the next round on any lane.
    may_move: bool,
    mirrored: Option<Mirrored>,
}

impl Stream {
    /// Continues a round whose replies the client has taken. CLIENT PAUSE has not waited for it, so
    /// during a pause its other commands come back to be admitted again.
    pub(super) fn resume(&self, server: &Server) {
        self.slot.end_waiting();
        let recalls =
            self.slot.writing_round().is_some() && server.node.pause.is_in_effect(steady_ms());
        self.lane.outbox.send(Message::Resume { stream: self.id, recalls: Added(recalls) });
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.slot.stop_counting();
        if self.slot.is_blocked() {
            // Otherwise a later push on another lane could still be popped for this client.
            self.link.unblock(self.id, false);
        }
        self.lane.outbox.push(Message::Close { stream: self.id });
        if self.client.is_killed() && self.slot.close(self.client.orphan.lock().upgrade()) {
            // A leader of any release answers this with `Closed`, once it has dropped the round.
            self.lane.outbox.push(Message::empty_round(self.id));
        } else {
            self.lane.streams.lock().remove(&self.id);
        }
        self.lane.outbox.wake();
    }
}

/// The leader of one group, as a session has last used it.
#[derive(Default)]
pub struct SeenLeader {
    /// Its leadership ID, or 0.
    leadership: u64,
    /// With `async` durability: the session has written under that leadership.
    pub has_written: bool,
}

impl Forward {
    /// The sessions on other nodes have to be updated before their next round.
    pub(crate) fn outdate(&mut self) {
        self.stream.iter_mut().chain(&mut self.parked).for_each(|stream| stream.mirrored = None);
    }

    /// The link of the current stream.
    pub fn link(&self) -> Option<&Arc<Link>> {
        self.stream.as_ref().map(|stream| &stream.link)
    }

    /// Moves a stream to the lane on which it belongs, if the leader expects that.
    #[inline]
    fn change_lane(&mut self, stream: &mut Stream) {
        if stream.may_move
            && let Some(lane) = stream.link.lanes.choose(self.event_loop, stream.id)
        {
            stream.lane.streams.lock().remove(&stream.id);
            stream.lane = Arc::clone(lane);
            self.enter_lane(stream);
        }
    }

    fn enter_lane(&mut self, Stream { id, link, lane, slot, .. }: &Stream) {
        lane.streams.lock().insert(*id, Arc::clone(slot));
        self.last_lanes.retain(|(it, _)| it.strong_count() > 0 && it.as_ptr() != Arc::as_ptr(link));
        self.last_lanes.push((Arc::downgrade(link), lane.index));
    }

    /// Ends the session on another node, if there is one.
    #[inline]
    pub(crate) fn unbind(&mut self) {
        if self.stream.take().is_some() && self.watch == RemoteWatch::Active {
            self.watch = RemoteWatch::Lost;
        }
    }

    pub fn unwatch(&mut self) {
        (self.watch, self.watched_key, self.watching_stream) = (RemoteWatch::None, None, None);
    }

    /// Notes that a WATCH has run on the current stream.
    pub(super) fn note_watching(&mut self) {
        if self.watch == RemoteWatch::None {
            self.watching_stream = self.stream.as_ref().map(|stream| Arc::clone(&stream.slot));
            self.watch = RemoteWatch::Active;
        }
        self.check_watch(false);
    }

    /// Fails the next transaction if its keys are watched elsewhere than where it runs: on the
    /// current stream, or `is_local` on this node.
    #[inline]
    pub(crate) fn check_watch(&mut self, is_local: bool) {
        let slots = self.watching_stream.as_ref().zip(self.stream.as_ref());
        let is_same = !is_local && slots.is_some_and(|(slot, it)| Arc::ptr_eq(slot, &it.slot));
        if self.watch == RemoteWatch::Active && !is_same {
            self.watch = RemoteWatch::Lost;
        }
    }

    /// The leader of another group, or with `None` of this node's.
    #[inline]
    pub(crate) fn followed(&mut self, group: Option<GroupId>) -> &mut SeenLeader {
        match group {
            None => &mut self.own_leader,
            Some(id) => self.other_leaders.entry(id).or_default(),
        }
    }
}

impl Session {
    /// Notes which event loop serves the client. Each forwards commands on its own connections.
    pub fn set_event_loop(&mut self, index: usize) {
        self.forward.event_loop = index;
    }

    /// Notes under which leadership a group runs the next command. Returns false if the connection
    /// has to be closed.
    #[inline]
    pub(crate) fn follow_leader(
        &mut self,
        server: &Server,
        group: Option<GroupId>,
        leadership: u64,
    ) -> bool {
        let seen = self.forward.followed(group);
        let before = std::mem::replace(&mut seen.leadership, leadership);
        if before == leadership || before == 0 {
            return true;
        }
        let has_written = std::mem::take(&mut seen.has_written);
        self.forward.may_have_lost_writes |= has_written && !server.node.router.was_drained(before);
        if self.is_replaying() {
            self.client().log_disconnect("the leader has changed during its replay");
        }
        !self.is_replaying()
    }

    /// Makes sure that the client's current stream is on this link. If it `parks`, its streams to
    /// the leaders of other groups stay open.
    pub fn bind(&mut self, link: Arc<Link>, parks: bool) {
        if self.forward.stream.as_ref().is_some_and(|stream| Arc::ptr_eq(&stream.link, &link)) {
            return;
        }
        if !parks {
            self.forward.unbind();
        }
        self.forward.stream = Some(self.stream_on(link));
    }

    /// Takes the client's stream on this link, or opens one.
    pub(super) fn stream_on(&mut self, link: Arc<Link>) -> Stream {
        let (id, Forward { stream, parked, .. }) = (self.id(), &mut self.forward);
        parked.extend(stream.take());
        if let Some(at) = parked.iter().position(|stream| Arc::ptr_eq(&stream.link, &link)) {
            let mut stream = parked.swap_remove(at);
            self.forward.change_lane(&mut stream);
            return stream;
        }
        parked.retain(|stream| stream.link.leads());
        let last = self.forward.last_lanes.iter().find(|(it, _)| it.as_ptr() == Arc::as_ptr(&link));
        let lane = match last {
            Some((_, index)) => link.lanes.get(*index),
            None => link.lanes.choose(self.forward.event_loop, id),
        };
        let lane = Arc::clone(lane.unwrap_or(link.lanes.trunk()));
        let client = Arc::clone(self.client());
        let slot = Arc::new(Slot::counted_in(&link.lanes.blocked_clients));
        let stream = Stream { id, client, link, lane, slot, may_move: false, mirrored: None };
        self.forward.enter_lane(&stream);
        stream
    }

    /// Sends the round that has begun. Unless `wakes`, it waits for [`Server::flush_forwarded`].
    /// `takes_streams` means that the client takes a reply in parts.
    pub(crate) fn send_round(&mut self, server: &Server, wakes: bool, takes_streams: bool) {
        self.client().begin_forwarding();
        if self.client().tracking().is_on() && self.forward.round.may_rearrange() {
            self.client().tracking().round.note_rearranging();
        }
        self.forward.round.phase = Phase::Sent;
        if !self.forward.round.places.is_empty() {
            let mut scatter = Box::new(Scatter::new(server, &self.forward.round));
            scatter.begin(server, self, wakes);
            self.forward.round.scatter = Some(scatter);
        } else if let Some(mut stream) = self.forward.stream.take() {
            self.forward.change_lane(&mut stream);
            let Forward { round, epoch, .. } = &self.forward;
            self.run_on(server, &mut stream, &round.bytes, *epoch, wakes, takes_streams);
            self.forward.stream = Some(stream);
        }
    }

    /// Sends commands of the round on a stream, for its group in this epoch.
    pub(super) fn run_on(
        &self,
        server: &Server,
        stream: &mut Stream,
        commands: &[u8],
        epoch: u64,
        wakes: bool,
        takes_streams: bool,
    ) {
        self.mirror(server, stream);
        let round = &self.forward.round;
        let is_transaction = round.purpose == Purpose::Question(Question::Transaction);
        if is_transaction && round.commands.iter().any(|(entry, _)| entry.is(Trait::Selects)) {
            // The session on the leader will no longer have the database that it was sent.
            stream.mirrored = None;
        }
        let chosen = stream.link.lanes.choose(self.forward.event_loop, stream.id);
        stream.may_move = chosen.is_some_and(|lane| !Arc::ptr_eq(lane, &stream.lane));
        let mut numbered = None;
        if round.is_in_doubt() {
            numbered = self.number_round(server, &stream.link);
            stream.slot.begin_writing(numbered);
        }
        let is_sent = stream.lane.outbox.push(Message::Run {
            stream: stream.id,
            is_transaction,
            is_login: round.purpose == Purpose::Question(Question::Login),
            watch: self.forward.watch,
            timeout_ms: time_until(round.wait.deadline_ms),
            since_us: round.wait.since_us,
            commands,
            takes_streams: Added(takes_streams && round.purpose == Purpose::Commands),
            epoch: Added(epoch),
            is_per_group: Added(self.is_per_group()),
            leaves_lane: Added(stream.may_move),
            tracks_scripts: Added(self.forward.tracks_scripts),
            number: Added(numbered.map_or(0, |it| it.sought.number)),
            leadership: Added(numbered.map_or(0, |it| it.ledger.leadership)),
        });
        if !is_sent {
            stream.slot.put(Stage::Declined, |update| update.extra = commands.to_vec());
        } else if wakes {
            stream.lane.outbox.wake();
        } else {
            stream.lane.flush_later();
        }
    }

    /// Gives the round a number, if receipts can tell its outcome. With `async` they cannot,
    /// because a failure may also have lost the writes before it.
    fn number_round(&self, server: &Server, link: &Link) -> Option<Numbered> {
        let Forward { round, last_number, .. } = &self.forward;
        if server.config().is_async_in(self.db()) || self.is_replaying() {
            return None;
        }
        let mut publishes = false;
        for (entry, _) in &round.commands {
            is_recoverable(entry).then_some(())?;
            publishes |= entry.has(Flag::Pubsub);
        }
        let ledger = **link.ledger.load().as_ref()?;
        let number = last_number.fetch_add(1, Relaxed) + 1;
        let sought = Sought { stream: self.id(), number, received: 0 };
        Some(Numbered { ledger, sought, publishes })
    }

    /// Sends the client's identity and settings to the leader, if they have changed.
    fn mirror(&self, server: &Server, stream: &mut Stream) {
        let flags =
            [self.is_authenticated(), self.no_touch(), self.is_replaying(), self.debugs_scripts];
        let (account, settings) = (self.account(), (self.db(), self.protocol(), flags));
        let is_same = |it: &Mirrored| Arc::ptr_eq(&it.account, account) && it.settings == settings;
        if stream.mirrored.as_ref().is_some_and(is_same) {
            return;
        }
        stream.mirrored = Some(Mirrored { account: Arc::clone(account), settings });
        let peer = self.peer();
        stream.lane.outbox.push(Message::Open {
            stream: stream.id,
            address: peer.address.as_bytes(),
            local: peer.local.as_bytes(),
            is_unix: peer.transport == Transport::Unix,
            is_embedded: peer.transport == Transport::Embedded,
            is_loopback: peer.loopback,
            user: account.name(),
            is_trusted: Arc::ptr_eq(account, server.acl().trusted()),
            is_authenticated: self.is_authenticated(),
            name: self.identity().name.as_bytes(),
            db: self.db().into(),
            is_resp3: self.protocol() == Protocol::Resp3,
            no_touch: self.no_touch(),
            is_replaying: self.is_replaying(),
            debugs_scripts: self.debugs_scripts,
            max_exec_reply: self.origin.max_exec_reply() as u64,
        });
    }
}

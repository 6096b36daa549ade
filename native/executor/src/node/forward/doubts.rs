//! The rounds whose link or leader has failed before it answered.
//!
//! Their clients keep waiting while the entry node asks the group's leader for their
//! [receipts](super::receipts). They then get the replies of the commands that have taken effect,
//! and the others are routed again. Each client has at most one such round for each group.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use ferric_engine::history::LogPosition;

use super::lanes::Lane;
use super::receipts::Sought;
use super::router::{Link, Router, State};
use super::slot::Slot;
use crate::node::server::Server;
use crate::state::forward::wire::{Message, Stage};

/// A round stays in doubt for at most so many of the router's timeouts.
const MAX_TIMEOUTS: u64 = 4;

/// Where the receipts of a link's next rounds will be, as its leader has announced.
#[derive(Clone, Copy)]
pub struct Ledger {
    /// The tag of the cluster whose log has them, and a place in it that they follow.
    pub cluster: u64,
    pub from: LogPosition,
    pub token: u64,
    pub leadership: u64,
}

/// A round that has been sent with a request for receipts.
#[derive(Clone, Copy)]
pub(super) struct Numbered {
    pub ledger: Ledger,
    pub sought: Sought,
    /// It has a message, which leaves no receipt by itself.
    pub publishes: bool,
}

pub(super) struct Doubt {
    round: Numbered,
    pub slot: Arc<Slot>,
    has_link_ended: bool,
    since_ms: u64,
    /// The link on which it was last asked about, and that peer's leadership ID.
    asked: (Weak<Link>, u64),
}

/// By stream and number.
pub(super) type Doubts = BTreeMap<(u64, u64), Doubt>;

impl Router {
    /// For how long an entry node may ask about a round.
    pub fn doubt_timeout_ms(&self) -> u64 {
        MAX_TIMEOUTS * self.timeout_ms()
    }

    /// Takes over the round of one stream or, if the link has ended, those of all. The lane has had
    /// all replies whose receipts precede `settled`.
    pub fn doubt(&self, lane: &Lane, stream: Option<u64>, settled: LogPosition, now_ms: u64) {
        // Under this lock, so that a fence finds each round in one place or the other.
        let mut state = self.state.lock();
        let slots: Vec<_> = match stream {
            Some(id) => lane.streams.lock().remove(&id).into_iter().collect(),
            None => lane.streams.lock().drain().map(|(_, slot)| slot).collect(),
        };
        let mut lost = Vec::new();
        for slot in slots {
            let Some(mut round) = slot.numbered() else {
                lost.push(slot);
                continue;
            };
            round.ledger.from = round.ledger.from.max(settled);
            let has_link_ended = stream.is_none();
            let doubt =
                Doubt { round, slot, has_link_ended, since_ms: now_ms, asked: (Weak::new(), 0) };
            state.doubts.insert((round.sought.stream, round.sought.number), doubt);
        }
        state.demand.review_soon();
        drop(state);
        lost.iter().for_each(|slot| slot.put(Stage::Lost, |_| {}));
    }

    /// Ends a doubt with the replies that the peer of this link has found.
    pub fn resolve(&self, link: &Link, stream: u64, number: u64, replies: Option<&[u8]>) {
        let mut state = self.state.lock();
        let Some(Doubt { round, slot, .. }) = state.doubts.remove(&(stream, number)) else {
            return;
        };
        drop(state);
        // Only the failure of a leader disconnects all who may have got the message.
        let leadership = round.ledger.leadership;
        let may_repeat_message =
            round.publishes && (leadership == link.leadership() || self.was_drained(leadership));
        slot.resolve(number, replies.filter(|_| !may_repeat_message));
    }
}

impl Server {
    /// Whether this node may have to send itself a part of a round, or an inquiry.
    pub fn needs_own_link(&self) -> bool {
        self.groups().has_groups() || !self.node.router.state.lock().doubts.is_empty()
    }

    /// Asks the leaders that have not been asked yet. Returns the rounds that have waited too long.
    pub(super) fn review_doubts(&self, state: &mut State, now_ms: u64) -> Vec<(u64, Arc<Slot>)> {
        let routes = self.groups().routes.load();
        let State { doubts, peers, demand, is_down, .. } = state;
        let is_down = |cluster| match routes.map.groups().iter().find(|it| it.cluster == cluster) {
            _ if cluster == self.gate().tag() => *is_down,
            group => group.is_none_or(|group| demand.is_down(group.id())),
        };
        let mut inquiries = BTreeMap::new();
        let hopeless = doubts.extract_if(.., |_, doubt| {
            let Ledger { cluster, from, token, .. } = doubt.round.ledger;
            if now_ms > doubt.since_ms + self.node.router.doubt_timeout_ms() {
                return true;
            }
            let Some(leader) = peers.iter().rfind(|it| it.leads && it.cluster == cluster) else {
                return is_down(cluster);
            };
            let link = &leader.link;
            if link.ledger.load().is_none() {
                // It runs a release without receipts.
                return true;
            }
            if doubt.asked.0.as_ptr() != Arc::as_ptr(link) || doubt.asked.1 != link.leadership() {
                doubt.asked = (Arc::downgrade(link), link.leadership());
                let inquiry = inquiries.entry((cluster, token, doubt.has_link_ended));
                let (_, earliest, rounds) = inquiry.or_insert((link, from, Vec::new()));
                *earliest = from.min(*earliest);
                rounds.push(doubt.round.sought);
            }
            false
        });
        let hopeless = hopeless.map(|((_, number), doubt)| (number, doubt.slot)).collect();
        for ((_, token, has_ended), (link, from, rounds)) in inquiries {
            let rounds = &Sought::encode(&rounds);
            link.outbox.send(Message::Inquire { token, has_ended, from, rounds });
        }
        hopeless
    }
}

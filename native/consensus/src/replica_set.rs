//! One member of a group: events in, actions out. No I/O, no threads, no clock.

mod catch_up;
mod clocks;
mod disk;
mod divergence;
mod election;
mod failover;
mod guard;
mod members;
mod queries;
mod read_index;
mod retention;
mod role;
#[cfg(test)]
mod tests;
mod witness;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use fastrand::Rng;
use raft::eraftpb::{Entry, HardState, Message as RaftMessage, MessageType};
use raft::{Config, NO_LIMIT, RaftState, RawNode, Ready, StateRole};

use crate::actions::{Actions, Refused, Role};
use crate::frame::{Change, Frame, FrameId, Members};
use crate::history::History;
use crate::message::Message;
use crate::pending::{Pending, Step, TermAndVote};
use crate::reads::{Lease, Reads};
use crate::storage::{LogView, proposal};
use catch_up::CatchUp;
use clocks::Clocks;
pub use disk::Disk;
use disk::Health;
use election::Election;
pub use election::{START_WAIT_ELECTIONS, Trust};
use failover::Suspicion;
use read_index::ReadIndex;

/// Limit on the bytes of frames in one message. A single longer frame is still sent.
const MAX_MESSAGE_BYTES: u64 = 1 << 20;
/// Limit on the messages with frames that are in flight to one member: 256 MiB in total.
const MAX_IN_FLIGHT: usize = 256;

/// The settings of a member.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The member's ID; not 0.
    pub node: u64,
    /// The minimum interval between two calls of [`ReplicaSet::tick`], in milliseconds.
    pub tick: u64,
    /// Ticks between a leader's heartbeats.
    pub heartbeat_ticks: usize,
    /// The election timeout in ticks: the silence after which another leader may be elected. A
    /// member campaigns after one to two times as many.
    pub election_ticks: usize,
    /// The seed that randomizes the election timeout. It must differ between members.
    pub seed: u64,
    /// The election timeout of the member's previous run, in milliseconds. A leader may still rely
    /// on it, so the member neither votes nor campaigns for that long.
    pub promised_ms: u64,
    /// Whether a read index may rely on the leader's lease, rather than on a confirmation round.
    pub trusts_lease: bool,
    /// What is known about the member's directory.
    pub trust: Trust,
}

impl Settings {
    /// The election timeout in milliseconds.
    #[must_use]
    pub fn election_ms(&self) -> u64 {
        self.tick * self.election_ticks as u64
    }
}

/// The state of the log at startup.
#[derive(Clone, Debug, Default)]
pub struct Log {
    /// The frame before the first of `frames`; number and term 0 if nothing has been compacted yet.
    pub before: FrameId,
    /// The remaining frames, each with its membership change, if any.
    pub frames: Vec<(Frame, Option<Change>)>,
    /// A lower bound of the commit index: the higher of the index recorded in the last frame and
    /// the end of the checkpoint.
    pub committed: u64,
    /// A frame that the log once contained, according to MEMBER. If it is missing, other frames
    /// that this node has acknowledged may be missing too.
    pub expected: FrameId,
    /// The log's terms, according to MEMBER.
    pub history: History,
    /// The log is empty and must stay so: the configuration in MEMBER may be that of another
    /// history, and only a snapshot replaces it. `expected` must say that frames are missing.
    pub needs_snapshot: bool,
}

/// A member's view of its group.
pub struct ReplicaSet {
    raft: RawNode<LogView>,
    settings: Settings,
    rng: Rng,
    /// The latest time that the caller has passed in.
    now: u64,
    /// The randomized election timeout: the ticks of silence after which this member campaigns.
    randomized_timeout: usize,
    /// Ticks since the last contact with a leader, or since startup.
    silence: usize,
    /// The last contact with a leader: its ID, its term, and the send time of its message.
    last_contact: (u64, u64, u64),
    role: Option<(Role, u64)>,
    /// The frame that opens this node's term, until it is sealed.
    opening: Option<FrameId>,
    /// Frames that were sealed during a leadership transfer.
    waiting: VecDeque<Entry>,
    /// The last frame of this leader's term that is on its disk. It may still be in `waiting`.
    written: Option<FrameId>,
    pending: Pending,
    /// The newest hard state that the caller has been asked to write.
    hard_state: TermAndVote,
    reads: Reads,
    lease: Lease,
    read_index: ReadIndex,
    suspicion: Option<Suspicion>,
    /// Until this frame or a later one is committed, the log may lack acknowledged frames, so this
    /// member has no vote.
    lost_until: Option<FrameId>,
    /// The acknowledged frames that leaders have reported for each member. `last_named` is the
    /// member that this leader's latest heartbeat reported on.
    witnessed: BTreeMap<u64, FrameId>,
    last_named: u64,
    /// The address from which the latest leader has said that it keeps the log, or 0.
    kept_from: u64,
    /// The last frame whose membership change was in effect at the start. A member that has lost
    /// its log receives such frames again.
    members_of: u64,
    /// The group started with this node as its only member.
    was_founded_alone: bool,
    /// Other members that have reported that they may lack frames.
    lossy: BTreeSet<u64>,
    /// Ticks until [`Settings::promised_ms`] has passed, if that is longer than the election
    /// timeout.
    promised_ticks: u64,
    health: Health,
    catch_up: CatchUp,
    clocks: Clocks,
    election: Election,
    history: History,
    /// The history that came with the latest message.
    sender_history: Option<History>,
    has_met_other_history: bool,
    needs_snapshot: bool,
}

impl ReplicaSet {
    /// Creates the state of a member at startup. `members` are those after the frame `members_of`,
    /// as recorded in MEMBER.
    ///
    /// # Errors
    /// `members` is not a valid Raft configuration.
    pub fn new(
        settings: Settings,
        log: &Log,
        hard_state: TermAndVote,
        members: &Members,
        members_of: u64,
    ) -> Result<ReplicaSet, raft::Error> {
        let mut view = LogView::new(log.before);
        for (frame, change) in &log.frames {
            view.push(*frame, change.as_ref().map(Change::encode));
        }
        let last = view.last();
        let history = log.history.fitted(log.before, view.term_starts());
        // A membership change is only proposed once the previous one is committed. A node that
        // ignored this could be elected by long-removed members, while the new ones continue
        // without them.
        let changes = log.frames.iter().rev().filter(|(_, change)| change.is_some());
        let change_before = changes.skip(1).map(|(frame, _)| frame.id.number).next();
        // The frame of the current configuration was committed too.
        let known_committed = log.committed.max(members_of).max(change_before.unwrap_or(0));
        let committed = known_committed.clamp(log.before.number, last.number);
        // A frame may reach the disk before its term does. No vote was cast in that term then.
        let known = hard_state.max(TermAndVote { term: last.term, vote: 0 });
        let hard = HardState { term: known.term, vote: known.vote, commit: committed };
        view.start(RaftState::new(hard, members.state()));
        let config = Config {
            id: settings.node,
            election_tick: settings.election_ticks,
            heartbeat_tick: settings.heartbeat_ticks,
            // Membership changes in committed frames after this one have yet to be applied.
            applied: members_of.clamp(log.before.number, committed),
            max_size_per_msg: MAX_MESSAGE_BYTES,
            max_inflight_msgs: MAX_IN_FLIGHT,
            check_quorum: true,
            pre_vote: true,
            max_uncommitted_size: NO_LIMIT,
            // Followers learn of a commit with the next frame or heartbeat, unless they read.
            skip_bcast_commit: true,
            ..Config::default()
        };
        let logger = crate::logger::logger();
        let missing = log.expected.is_after(last) || known_committed > last.number;
        let mut this = ReplicaSet {
            raft: RawNode::new(&config, view, &logger)?,
            rng: Rng::with_seed(settings.seed),
            now: 0,
            randomized_timeout: 0,
            silence: 0,
            last_contact: (0, 0, 0),
            role: None,
            opening: None,
            waiting: VecDeque::new(),
            written: None,
            pending: Pending::new(hard_state, last.number),
            hard_state,
            reads: Reads::default(),
            lease: Lease::default(),
            read_index: ReadIndex::new(settings.seed),
            suspicion: None,
            lost_until: missing.then(|| FrameId::end_of_term(known.term.max(log.expected.term))),
            members_of,
            was_founded_alone: members_of == 0 && members.voters == [settings.node],
            lossy: BTreeSet::new(),
            witnessed: BTreeMap::new(),
            kept_from: 0,
            last_named: 0,
            promised_ticks: match settings.promised_ms {
                ms if ms > settings.election_ms() => ms.div_ceil(settings.tick),
                _ => 0,
            },
            health: Health::default(),
            catch_up: CatchUp::default(),
            clocks: Clocks::default(),
            election: Election::new(settings.trust),
            history,
            sender_history: None,
            has_met_other_history: false,
            needs_snapshot: log.needs_snapshot,
            settings,
        };
        this.randomized_timeout = this.draw_timeout();
        Ok(this)
    }

    /// The last frame of the log that the group may know of.
    #[must_use]
    pub fn last(&self) -> FrameId {
        self.raft.store().last()
    }

    /// The frame with this number, unless it has been compacted or does not exist yet.
    #[must_use]
    pub fn frame(&self, number: u64) -> Option<Frame> {
        self.raft.store().frame(number)
    }

    /// Advances time, by at least [`Settings::tick`] since the last call. `now` is in milliseconds,
    /// on a monotonic clock that keeps running while the machine sleeps.
    pub fn tick(&mut self, now: u64) -> Actions {
        self.now = now;
        self.silence += 1;
        self.promised_ticks = self.promised_ticks.saturating_sub(1);
        self.watch_disk();
        self.watch_lag();
        self.count_start_wait();
        if !self.leads() && self.silence >= 2 * self.settings.election_ticks {
            // `raft` forgets a silent leader only by campaigning, which some members never do.
            self.raft.raft.leader_id = raft::INVALID_ID;
        }
        let mut actions = Actions::default();
        self.tick_read_index(&mut actions);
        self.replace_lost_leader();
        if !self.may_campaign() || self.delays_campaign() {
            // The timer still advances: `raft` grants no vote within an election timeout of its
            // leader.
            let elapsed = &mut self.raft.raft.election_elapsed;
            *elapsed = self.settings.election_ticks.min(*elapsed + 1);
            return self.drive_with(actions);
        }
        if self.was_founded_alone && self.is_alone() && !self.leads() {
            // A node that has always been alone need not wait. If other members were removed, one
            // of them may still have a lease.
            let _ = self.raft.campaign();
        }
        self.raft.raft.set_randomized_election_timeout(self.randomized_timeout);
        if self.raft.tick() && !self.leads() {
            self.randomized_timeout = self.draw_timeout();
        }
        self.resign_if_impaired();
        self.continue_handover();
        self.drive_with(actions)
    }

    /// Handles a message. The caller must have received all frames that it lists, and checked that
    /// each is intact and matches the list.
    ///
    /// # Errors
    /// No member of this group can have sent the message. Nothing has changed.
    pub fn receive(&mut self, message: Message, now: u64) -> Result<Actions, Refused> {
        self.now = now;
        self.check_address(&message.raft)?;
        if let Some(actions) = self.refuse_other_history(&message) {
            return Ok(actions);
        }
        self.check(&message.raft)?;
        if message.is_read_index() {
            return Ok(self.receive_read_index(&message.raft));
        }
        self.note_clock(&message);
        if self.ignores(&message.raft)
            || self.would_count_copy(&message)
            || self.outranks(&message.raft)
            || self.refuses_clock(&message.raft)
        {
            return Ok(self.drive());
        }
        let (from, needs_snapshot) = (message.from(), message.needs_snapshot);
        let doubtful = self.doubtful_frames(&message);
        self.take_message(message);
        let mut actions = self.drive_with(Actions { doubtful, ..Actions::default() });
        if needs_snapshot && self.leads() && self.lossy.contains(&from) {
            actions.send.retain(|message| !message.is_append() || message.to() != from);
            actions.behind.push(from);
        }
        Ok(actions)
    }

    /// Passes a message to `raft`, and records what it says about its sender.
    fn take_message(&mut self, message: Message) {
        let promise_ms = message.promise_ms();
        // A leader of release 0.2.0 does not say whether it holds its lease.
        let has_majority = message.has_lease || message.history.is_none();
        let Message { sent, last_contact, end, lossy, impaired, corrupt, trust, .. } = message;
        self.sender_history = message.history;
        let mut message = message.raft;
        let (kind, from, term) = (message.msg_type, message.from, message.term);
        if lossy && self.raft.raft.prs().get(from).is_some() {
            self.lossy.insert(from);
        } else {
            self.lossy.remove(&from);
        }
        self.note_peer_disk(from, impaired, corrupt);
        if kind == MessageType::MsgHeartbeat {
            message.commit = self.trusted_commit(&message);
            self.note_named_member(&message);
            self.note_kept(&message);
        }
        if kind == MessageType::MsgRequestPreVoteResponse && message.reject {
            // The sender's commit index is valid even if it has missed a term, but `raft` would
            // ignore the message. The sender may be the only member that knows of the commit, and
            // may be unable to win an election itself.
            message.term = self.raft.raft.term.max(term);
        }
        if self.leads() && term == self.raft.raft.term {
            self.resume_at_log_end(from, end, lossy);
        }
        self.step(message, trust);
        let raft = &self.raft.raft;
        match kind {
            MessageType::MsgHeartbeat | MessageType::MsgAppend
                if term == raft.term && from == raft.leader_id =>
            {
                let earlier = if (from, term) == (self.last_contact.0, self.last_contact.1) {
                    self.last_contact.2
                } else {
                    0
                };
                self.last_contact = (from, term, sent.max(earlier));
                (self.silence, self.suspicion) = (0, None);
                self.has_met_other_history = false;
                self.note_leader_end(FrameId { number: end, term });
                if has_majority {
                    self.note_confirming_frame(FrameId { number: end, term });
                }
            }
            MessageType::MsgHeartbeatResponse | MessageType::MsgAppendResponse
                if term == raft.term && self.leads() && last_contact != 0 =>
            {
                let until = last_contact.saturating_add(self.lease_length(promise_ms));
                self.lease.extend(self.settings.node, from, until, raft.prs());
                self.has_met_other_history = false;
            }
            _ => {}
        }
    }

    /// Reports that the leader's engine has sealed a frame, and is about to write it. `change` is
    /// the membership change that the frame carries.
    ///
    /// # Errors
    /// The frame was not added to the log, because this node no longer leads, or it and the engine
    /// disagree about the frame's number. The engine must truncate the frame.
    pub fn sealed(&mut self, frame: Frame, change: Option<&Change>) -> Result<Actions, Refused> {
        let is_announced = matches!(self.role, Some((Role::Leader { .. }, _)));
        if !is_announced || !self.leads() || frame.id.term != self.raft.raft.term {
            return Err(Refused::NotLeading);
        }
        let next = self.raft.raft.raft_log.last_index() + self.waiting.len() as u64;
        let expected = if self.opening.is_some() { next } else { next + 1 };
        if frame.id.number != expected {
            return Err(Refused::WrongNumber { got: frame.id.number, expected });
        }
        if let Some(change) = change {
            self.can_change(change)?;
        }
        if self.opening.take().is_some() {
            self.set_opening_location(frame);
        } else {
            self.waiting.push_back(proposal(frame, change));
        }
        Ok(self.drive())
    }

    /// Reports that this frame and all before it are on this node's disk. If an [`Actions::write`]
    /// truncated the log during the sync, pass the last frame that remained.
    pub fn frames_written(&mut self, last: FrameId) -> Actions {
        if self.leads() && last.term == self.raft.raft.term {
            self.written = Some(last);
        } else {
            self.pending.frames_written(last, self.raft.store());
        }
        self.drive()
    }

    /// Reports that this hard state is in MEMBER.
    pub fn hard_state_written(&mut self, hard_state: TermAndVote) -> Actions {
        self.pending.hard_state_written(hard_state);
        self.drive()
    }

    /// Reports that compaction has removed the frames up to `number`, all of which were committed.
    pub fn compacted(&mut self, number: u64) {
        let number = number.min(self.raft.raft.raft_log.applied);
        self.raft.mut_store().forget(number);
    }

    /// Returns a ticket for a read that has been executed. Its reply may be sent once
    /// [`Actions::confirmed`] has reached the ticket.
    ///
    /// # Errors
    /// This node does not lead.
    pub fn read(&mut self) -> Result<(u64, Actions), Refused> {
        if !self.leads() {
            return Err(Refused::NotLeading);
        }
        let ticket = self.reads.ticket();
        Ok((ticket, self.drive()))
    }

    /// Whether this node still counts as leader at `now`. Reads need
    /// [`ReplicaSet::has_read_lease`].
    #[must_use]
    pub fn has_lease(&self, now: u64) -> bool {
        self.serves_until().is_some_and(|until| now < until)
    }

    /// A fifth of the timeout is a margin for clock drift, and for members counting in whole ticks.
    fn lease_length(&self, promise_ms: Option<u64>) -> u64 {
        let own = self.settings.election_ms();
        promise_ms.map_or(own, |promised| promised.min(own)) * 4 / 5
    }

    /// Transfers leadership to `to`. Ideally the caller first stops writes and lets all frames
    /// commit. Frames that are sealed meanwhile wait. If the transfer fails, this node resumes
    /// after an election timeout.
    ///
    /// # Errors
    /// This node does not lead, or `to` cannot.
    pub fn transfer_leadership(&mut self, to: u64) -> Result<Actions, Refused> {
        if !self.leads() || self.opening.is_some() {
            return Err(Refused::NotLeading);
        }
        if to == self.settings.node || !self.raft.raft.prs().conf().voters().contains(to) {
            return Err(Refused::NoVoter(to));
        }
        self.lease.end();
        self.raft.transfer_leader(to);
        Ok(self.drive())
    }

    /// Whether a leadership transfer is in progress. If the transferee does not take over within an
    /// election timeout, this node resumes.
    #[must_use]
    pub fn is_transferring(&self) -> bool {
        self.raft.raft.lead_transferee.is_some()
    }

    fn leads(&self) -> bool {
        self.raft.raft.state == StateRole::Leader
    }

    fn is_alone(&self) -> bool {
        self.raft.raft.prs().is_singleton() && self.raft.raft.promotable()
    }

    fn draw_timeout(&mut self) -> usize {
        let min_ticks = self.settings.election_ticks;
        self.rng.usize(min_ticks..2 * min_ticks)
    }

    /// Advances `raft` after an event, and collects the resulting actions.
    fn drive(&mut self) -> Actions {
        self.drive_with(Actions::default())
    }

    /// Like `drive`, but adds to `actions`.
    fn drive_with(&mut self, mut actions: Actions) -> Actions {
        loop {
            self.follow_role(&mut actions);
            if self.opening.is_some() {
                break;
            }
            self.propose();
            if self.leads()
                && self.raft.raft.commit_to_current_term()
                && let Some(ticket) = self.reads.next()
            {
                self.raft.read_index(ticket.to_le_bytes().to_vec());
            }
            self.finish_steps(&mut actions);
            if !self.raft.has_ready() {
                break;
            }
            let ready = self.raft.ready();
            self.take(ready, &mut actions);
        }
        self.check_recovered();
        self.check_confirmed();
        actions.behind = self.raft.mut_store().take_behind();
        actions
    }

    /// Proposes one frame at a time, so that no message lists more frames than allowed.
    fn propose(&mut self) {
        if self.raft.has_ready() || self.raft.raft.lead_transferee.is_some() {
            return;
        }
        if let Some(entry) = self.waiting.pop_front() {
            let kind = entry.entry_type;
            let message = RaftMessage {
                msg_type: MessageType::MsgPropose,
                from: self.settings.node,
                entries: vec![entry],
                ..RaftMessage::default()
            };
            let done = self.raft.step(message);
            debug_assert!(done.is_ok(), "a leader accepts entries except during a transfer");
            // `raft` turns a change that it refuses into an ordinary entry.
            let taken = self.raft.raft.raft_log.unstable.entries.last();
            debug_assert_eq!(taken.map(|entry| entry.entry_type), Some(kind));
        }
    }

    fn finish_steps(&mut self, actions: &mut Actions) {
        if let Some(written) = self.written {
            let last = self.last();
            let known = if written.number < last.number { written } else { last };
            self.pending.frames_written(known, self.raft.store());
        }
        let done = self.pending.done(self.raft.store());
        if let Some(last) = done.last() {
            self.raft.on_persist_ready(last.number);
        }
        actions.send.extend(done.into_iter().flat_map(|step| step.messages));
        actions.send.extend(self.pending.votes());
    }

    fn take(&mut self, mut ready: Ready, actions: &mut Actions) {
        let durable = self.persist_hard_state(actions);
        let entries = ready.take_entries();
        if let Some(first) = entries.first() {
            if !self.leads() {
                actions.write = Some(first.index);
            }
            self.pending.truncate(first.index);
            self.note_terms(&entries);
            self.raft.mut_store().write(&entries);
        }
        for state in ready.take_read_states() {
            let ticket = state.request_ctx.try_into().map_or(0, u64::from_le_bytes);
            if let Some(confirmed) = self.reads.answered(ticket) {
                actions.confirmed = Some(confirmed);
                self.answer_confirmed(confirmed, actions);
            }
        }
        let last = entries.last().map(|last| FrameId { number: last.index, term: last.term });
        let mut step = Step {
            number: ready.number(),
            hard_state: self.hard_state,
            last,
            messages: Vec::new(),
        };
        let at_once = ready.take_messages().into_iter().map(|message| (durable, message));
        // A heartbeat response promises nothing about frames.
        let later = ready.take_persisted_messages().into_iter().map(|message| {
            (durable && message.msg_type == MessageType::MsgHeartbeatResponse, message)
        });
        for (now, message) in at_once.chain(later).collect::<Vec<_>>() {
            let kind = message.msg_type;
            let message = self.address(message);
            if message.is_vote_request() {
                self.election.begin_round();
            }
            match kind {
                _ if now => actions.send.push(message),
                MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse => {
                    self.pending.add_vote(self.hard_state, message);
                }
                _ => step.messages.push(message),
            }
        }
        let committed = ready.take_committed_entries();
        self.raft.advance_append_async(ready);
        self.pending.add(step);
        self.agree(&committed, actions);
    }

    fn address(&mut self, mut message: RaftMessage) -> Message {
        self.name_member(&mut message);
        self.name_kept(&mut message);
        let (leader, term, sent) = self.last_contact;
        let last_contact = if (leader, term) == (message.to, message.term) { sent } else { 0 };
        Message {
            raft: message,
            sent: self.now,
            last_contact,
            end: self.last().number,
            lossy: self.lost_until.is_some(),
            impaired: self.disk() != Disk::Healthy,
            corrupt: self.is_corrupt(),
            trust: self.trust(),
            has_lease: self.has_lease(self.now),
            needs_snapshot: self.needs_snapshot,
            history: Some(self.history.clone()),
        }
        .with_promise(self.settings.election_ms())
        .with_clock(|| self.clock_reading())
    }
}

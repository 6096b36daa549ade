//! Connects the replica set to the store: frames in, commits out, and reopening.

use std::collections::VecDeque;

use ferric_consensus::member::Divergence;
use ferric_consensus::{Actions, Frame, FrameId, Log, Refused, ReplicaSet, Role};
use ferric_engine::replica::{FrameInfo, LogEnd};
use ferric_runtime::sim::probe::mark_if;

use super::barriers::Barriers;
use super::leadership::LeadershipTransfer;
use super::{ELECTION_TICKS, Environment, HEARTBEAT_TICKS, Machine, OpenStore, Store};
use crate::event::Received;
use crate::status::NodeRole;

impl<E: Environment> Machine<E> {
    /// Attaches the store that the host has opened. The node participates from now on.
    pub fn attach(&mut self, store: E::Store) {
        let mut log = log_of(&store.log_end());
        let loaded = self.claim_store().and_then(|()| self.load_changes(&mut log));
        if let Err(reason) = loaded {
            return self.suspend(&reason);
        }
        self.replicate(store, log);
    }

    /// Starts the replica set with the configuration in MEMBER.
    pub(super) fn replicate(&mut self, mut store: E::Store, mut log: Log) {
        let member = self.member.member();
        log.expected = member.end.unwrap_or_default();
        log.history = member.history.clone();
        log.needs_snapshot = member.divergence == Some(Divergence::AwaitsSnapshot);
        // A configuration can prove more to be committed than the store knows, as after a snapshot.
        // Raft reports only later commits, and an idle cluster has none.
        let has_frame = log.frames.iter().any(|(frame, _)| frame.id == member.members_of);
        if has_frame && member.members_of.number > log.committed {
            mark_if("only the configuration proves the last frame's commit", || {
                log.frames.last().is_some_and(|(frame, _)| frame.id == member.members_of)
            });
            store.commit(member.members_of.number);
        }
        self.origin.raise_commit_index(&mut log);
        let settings = ferric_consensus::Settings {
            node: member.node,
            tick: self.tick_ms,
            heartbeat_ticks: HEARTBEAT_TICKS,
            election_ticks: ELECTION_TICKS as usize,
            seed: self.env.random(),
            promised_ms: member.promised_ms,
            trusts_lease: !self.settings.read_index,
            trust: self.origin.trust,
        };
        let (members, members_of) = (&member.members, member.members_of.number);
        let set = match ReplicaSet::new(settings, &log, member.hard_state, members, members_of) {
            Ok(set) => set,
            Err(error) => return self.suspend(&error),
        };
        self.published.opening.lock().last_frame = None;
        self.release_old_store(set.is_lossy());
        self.published.set_read_margin(set.read_lease_margin());
        let written = set.last();
        self.open = Some(OpenStore {
            store,
            set,
            last: written.number,
            written,
            timed: None,
            prepared: 0,
            role: NodeRole::Leaderless,
            published: None,
            leader_transfer: None,
            closing: false,
            rounds: VecDeque::new(),
            barriers: Barriers::default(),
            proposal: None,
            commits: VecDeque::new(),
        });
        if let Err(error) = self.write_history().and_then(|()| self.write_expected_end()) {
            return self.suspend(&error);
        }
        if self.suspension.take().is_some() {
            log::info!("this node is no longer suspended");
        }
        let now = self.env.now_ms();
        self.watch_store();
        self.release_log(now);
        self.publish_status(now);
    }

    pub(super) fn receive(&mut self, received: Received) {
        let Received { cluster, message, frames: mut bytes, charge } = received;
        // A connection can outlast a forced recovery, which makes a new cluster.
        let is_current = cluster == self.member.member().cluster;
        let now = self.env.now_ms();
        if is_current {
            self.note_message(&message, now);
            self.note_election(&message, now);
        }
        let Some(open) = self.open.as_mut().filter(|_| is_current) else { return };
        if let Some(sender) = self.known.values_mut().find(|it| it.hello.node == message.from())
            && !message.is_vote_request()
        {
            (sender.last_contact, sender.is_disconnected) = (now, false);
        }
        let frames: Vec<Frame> = message.frames().collect();
        let changes: Vec<_> = message.changes().collect();
        let (sender, end) = (message.from(), open.set.last());
        let actions = match open.set.receive(message, now) {
            Ok(actions) => actions,
            Err(error) => return self.published.warnings.warn(&format!("ignored an {error}")),
        };
        if let Some(first) = actions.diverged {
            return self.diverge(sender, first);
        }
        if let Some(first) = actions.doubtful {
            self.report_doubtful_frames(first, end);
        }
        if let Some((from, open)) = actions.write.zip(self.open.as_ref()) {
            if from <= open.last {
                log::info!("discarding uncommitted frames from {from} on");
                return self.reopen(Some(from - 1));
            }
            // A former leader's store accepts no frames until it has been reopened, which follows.
            let follows = open.role != NodeRole::Leader;
            let last = open.set.last().number;
            if follows
                && let Err(error) =
                    self.record_changes(from, changes).and_then(|()| self.write_history())
            {
                return self.suspend(&error);
            }
            if let Some(open) = self.open.as_mut().filter(|_| follows) {
                let known = frames.len().saturating_sub((last + 1).saturating_sub(from) as usize);
                let known: u64 = frames[..known].iter().map(|frame| frame.len).sum();
                bytes.drain(..known as usize);
                open.last = last;
                open.timed.get_or_insert((last, now));
                open.store.append(bytes, charge);
            }
        }
        self.act(actions);
    }

    pub(super) fn sealed(&mut self, frame: FrameInfo) {
        // A frame that found no space is reported again on every retry. It has been sent already,
        // so it must not be given a membership change.
        let Some(open) = self.open.as_mut().filter(|it| it.last != frame.number) else { return };
        open.last = frame.number;
        open.timed.get_or_insert_with(|| (frame.number, self.env.now_ms()));
        let frame = frame_of(&frame);
        let change = match self.take_proposal(frame.id) {
            Ok(change) => change,
            Err(error) => return self.suspend(&error),
        };
        match self.open.as_mut().map(|open| open.set.sealed(frame, change.as_ref())) {
            Some(Ok(actions)) => self.act(actions),
            Some(Err(Refused::WrongNumber { got, expected })) if got > expected => {
                let reason = format!(
                    "an invariant is violated: a leader replicates every frame, but frame {got} was \
                     sealed in place of {expected}"
                );
                log::error!("{reason}. This node reopens its store; report this bug");
                self.pause(reason);
            }
            // This node no longer leads, and the store will be reopened.
            Some(Err(_)) | None => {}
        }
    }

    pub(super) fn written(&mut self, last: FrameId) {
        if let Some(open) = &mut self.open {
            open.written = last;
            if let Some((_, since)) = open.timed.take_if(|(number, _)| *number <= last.number) {
                self.syncs.add(self.env.now_ms().saturating_sub(since));
            }
        }
        self.step(|set| Some(set.frames_written(last)));
    }

    pub(super) fn handle_append_failure(&mut self, reason: String) {
        // A store that is being closed is expected to refuse frames.
        if let Some(open) = self.open.as_ref().filter(|open| !open.closing) {
            let reason = open.store.failure().unwrap_or(reason);
            log::error!("reopening the store: {reason}");
            // Without a pause between repeated reopenings, the host would give up.
            if self.repair.is_repeated_rejection(self.env.now_ms()) {
                return self.pause(reason);
            }
            self.reopen(None);
        }
    }

    /// A follower whose log has failed may get no further frames to reject: its leader may be
    /// waiting for those that it already has. A leader keeps a failed log only to serve reads.
    pub(super) fn reopen_failed_store(&mut self) {
        let is_idle = |set: &ReplicaSet| set.serves_until().is_none() && !set.is_transferring();
        let idle = self.open.as_ref().filter(|it| it.role != NodeRole::Leader || is_idle(&it.set));
        if let Some(reason) = idle.and_then(|open| open.store.failure()) {
            let is = |role| idle.is_some_and(|open| open.role == role && !open.closing);
            mark_if("a follower's log fails between frames", || is(NodeRole::Follower));
            mark_if("a leader's log fails before it serves", || is(NodeRole::Leader));
            self.handle_append_failure(reason);
        }
    }

    /// Passes an input to the replica set, and carries out the resulting actions.
    pub(super) fn step(&mut self, input: impl FnOnce(&mut ReplicaSet) -> Option<Actions>) {
        if let Some(actions) = self.open.as_mut().and_then(|open| input(&mut open.set)) {
            self.act(actions);
        }
    }

    pub(super) fn act(&mut self, actions: Actions) {
        let Actions {
            role,
            hard_state,
            send,
            committed,
            members,
            behind,
            confirmed,
            read_index,
            ..
        } = actions;
        let steps_down = self.leading().is_some() && matches!(role, Some(Role::Follower { .. }));
        if steps_down {
            // Before MEMBER is written, which may hang.
            self.stop_serving();
        } else if let Some(role) = role {
            self.take_role(role);
        }
        // Applied before anything else can apply a later change, and before the commit lets
        // compaction remove the frame.
        if let Some((members, frame)) = members
            && let Err(error) = self.apply_change(members, frame)
        {
            return self.suspend(&error);
        }
        if let Some(hard_state) = hard_state {
            match self.write_hard_state(hard_state) {
                Ok(()) => self.step(|set| Some(set.hard_state_written(hard_state))),
                // Its vote is withheld, and the reopening below repairs MEMBER.
                Err(_) if steps_down => {}
                Err(error) => return self.suspend(&error),
            }
        }
        if !steps_down
            && let Err(error) = self.write_history().and_then(|()| self.write_expected_end())
        {
            return self.suspend(&error);
        }
        // A leadership transfer lets another node win at once, whatever is left of the lease.
        if self.open.as_ref().is_some_and(|open| open.set.serves_until().is_none()) {
            self.published.serve_until(0);
        }
        for message in send {
            if let Some(known) = self.known.values().find(|it| it.hello.node == message.to()) {
                self.env.send(&known.hello.name, message);
            }
        }
        if let Some(Role::Follower { end, .. }) = role
            && steps_down
        {
            // Only after sending: this node's vote may be the one that the next leader lacks.
            return self.reopen(Some(end.number));
        }
        for id in behind {
            self.send_snapshot(id);
        }
        let Some(open) = &mut self.open else { return };
        if let Some(number) = committed {
            open.store.commit(number);
        }
        if let Some(round) = confirmed {
            open.end_confirmation(round);
        }
        self.publish_role();
        if let Some(read_index) = read_index {
            self.end_barrier(read_index);
        }
    }

    /// Releases to compaction the part of the log that no member will be sent.
    pub(super) fn release_log(&mut self, now: u64) {
        self.conclude_snapshots(now);
        let Some(open) = &mut self.open else { return };
        let held = self.sending.iter().map(|sending| sending.from);
        let retained_bytes = self.settings.retained_bytes.min(open.store.keepable_log());
        let wanted = open.set.wanted_from(retained_bytes, open.store.keepable_from()).into_iter();
        if let Some(frame) = wanted.chain(held).min_by_key(|frame| frame.id.number) {
            open.store.keep_from(frame.address);
            open.set.announce_kept(frame.address.min(open.store.read_from()));
            let horizon = self.membership.as_ref().map_or(0, |membership| membership.horizon);
            open.set.compacted((frame.id.number - 1).max(horizon));
        }
    }

    /// Asks the host to close the store and reopen it without the frames after `last_frame`.
    pub(super) fn reopen(&mut self, last_frame: Option<u64>) {
        self.stop_serving();
        if let Some(Err(error)) = last_frame.map(|last| self.forget_end(last)) {
            return self.suspend(&error);
        }
        let mut opening = self.published.opening.lock();
        opening.last_frame = last_frame.or(opening.last_frame);
        drop(opening);
        let is_ending =
            self.open.as_ref().is_some_and(|open| open.closing || open.leader_transfer.is_some());
        // A leader that has transferred leadership is closed before its host detaches the store.
        if let Some((open, last)) = self.open.as_mut().zip(last_frame).filter(|_| is_ending)
            && let Some(frame) = open.set.frame(last.min(open.written.number))
        {
            open.written = frame.id;
            self.record_end();
        }
        self.close();
        if !is_ending {
            self.env.reopen();
        }
    }

    /// Fails the replies that wait for this node's log.
    fn stop_serving(&mut self) {
        self.withdraw();
        if let Some(open) = &mut self.open {
            open.store.abandon(crate::DEPOSED);
        }
    }

    pub(super) fn close(&mut self) {
        self.withdraw();
        *self.published.leader.write() = None;
        if let Some(open) = self.open.take() {
            self.origin.trust = open.set.trust();
            if let Some(LeadershipTransfer { answer, .. }) = &open.leader_transfer {
                let _ = answer.send(true);
            }
            self.env.changed(NodeRole::Leaderless);
        }
    }
}

fn frame_of(frame: &FrameInfo) -> Frame {
    let id = FrameId { number: frame.number, term: frame.term.into() };
    Frame { id, address: frame.address, len: frame.len }
}

fn log_of(end: &LogEnd) -> Log {
    Log {
        before: FrameId { number: end.before.0, term: end.before.1.into() },
        frames: end.frames.iter().map(|frame| (frame_of(frame), None)).collect(),
        committed: end.committed,
        ..Log::default()
    }
}

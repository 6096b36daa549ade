//! Proposes, stores and applies membership changes. [`crate::configuration`] explains how they
//! relate to frames.

use ferric_consensus::member::{Member, MemberError};
use ferric_consensus::{Change, FrameId, Log, Members};
use ferric_runtime::sim::probe::mark_if;

use super::{ELECTION_TICKS, Environment, Machine, Store};
use crate::bootstrap;
use crate::configuration::{FIRST_VERSION, Membership, Roster};
use crate::status::NodeRole;

/// How long a change waits for a frame. A store that accepts no writes seals no frames.
const PROPOSAL_TIMEOUT_MS: u64 = 5000;

/// A change that the next frame will carry.
pub(super) struct Proposal {
    change: Change,
    until: u64,
}

impl<E: Environment> Machine<E> {
    /// The cluster version that is in effect.
    pub(super) fn version(&self) -> u32 {
        self.membership.as_ref().map_or(FIRST_VERSION, |membership| membership.roster.version)
    }

    pub(super) fn propose(&mut self, change: Change) {
        let until = self.env.now_ms() + PROPOSAL_TIMEOUT_MS;
        if let Some(open) = &mut self.open {
            open.proposal = Some(Proposal { change, until });
            open.store.force_frame();
        }
    }

    /// Assigns the proposed change to a frame that has just been sealed and has not been sent yet.
    pub(super) fn take_proposal(&mut self, frame: FrameId) -> Result<Option<Change>, MemberError> {
        let Some(open) = &mut self.open else { return Ok(None) };
        let proposal = open.proposal.take().filter(|it| open.set.can_change(&it.change).is_ok());
        let Some(Proposal { change, .. }) = proposal else { return Ok(None) };
        self.record_changes(frame.number, vec![(frame, change.clone())])?;
        Ok(Some(change))
    }

    /// Stores the changes of the frames from `from` on, which are about to enter the log.
    pub(super) fn record_changes(
        &mut self,
        from: u64,
        mut changes: Vec<(FrameId, Change)>,
    ) -> Result<(), MemberError> {
        if changes.is_empty() {
            return Ok(());
        }
        let member = self.member.member().clone();
        changes.retain(|(frame, _)| frame.number >= from.max(member.members_of.number + 1));
        let mut membership = self.membership.clone().unwrap_or_else(|| {
            let roster = Roster { version: FIRST_VERSION, ..Roster::default() };
            Membership::new(bootstrap::identity(member.cluster), roster)
        });
        membership.changes.extend(changes);
        self.write_member(Member { extension: membership.encode(), ..member })
    }

    /// Applies the committed change in `frame`, which results in `members`.
    pub(super) fn apply_change(
        &mut self,
        members: Members,
        frame: FrameId,
    ) -> Result<(), MemberError> {
        let member = self.member.member().clone();
        let mut membership = self.membership.clone();
        if let Some(membership) = &mut membership {
            membership.apply(member.members_of.number, frame.number, &members);
        }
        let extension = membership.as_ref().map(Membership::encode).unwrap_or_default();
        let is_finished = members.leaving.is_empty();
        self.write_member(Member { members, members_of: frame, extension, ..member })?;
        self.update_peers(self.env.now_ms());
        if is_finished {
            // A removed node then reconnects, and learns of its removal from the hello message.
            let ids = self.published.own.read().ids.clone();
            self.env.disconnect_except(&ids);
            log::info!("the cluster's members are {}", self.describe_members());
        }
        Ok(())
    }

    /// Whether this node has started a cluster from its own store and is still its only voter,
    /// although the operator has listed more nodes and has not removed them.
    pub(super) fn awaits_second_voter(&self) -> bool {
        let (member, Some(membership)) = (self.member.member(), &self.membership) else {
            return false;
        };
        let (mut has_promoted, mut has_removed) = (false, false);
        for (frame, change) in &membership.changes {
            if let Change::Begin { voters, removed, .. } = change
                && frame.number <= member.members_of.number
            {
                has_promoted |= !voters.is_empty();
                has_removed |= !removed.is_empty();
            }
        }
        (membership.is_seeding || membership.seed != 0 || membership.horizon > 0)
            && member.members.voters == [member.node]
            && self.settings.nodes.len() > 1
            && !has_promoted
            && !(has_removed && member.members.learners.is_empty())
    }

    fn describe_members(&self) -> String {
        let members = &self.member.member().members;
        let names = self.roster().iter().map(|node| match members.votes(node.id) {
            true => node.name.clone(),
            false => format!("{} (learner)", node.name),
        });
        names.collect::<Vec<_>>().join(", ")
    }

    /// Completes a joint configuration that any leader began, and advances a pending proposal.
    pub(super) fn continue_change(&mut self, now: u64) {
        let Some(open) = self.open.as_mut().filter(|it| it.role == NodeRole::Leader) else {
            return;
        };
        open.commits.push_back(open.set.committed());
        if open.commits.len() > ELECTION_TICKS as usize {
            open.commits.pop_front();
        }
        match &open.proposal {
            Some(proposal) if now < proposal.until => open.store.force_frame(),
            Some(_) => {
                open.proposal = None;
                self.published
                    .warnings
                    .warn("cannot change the membership: the log accepts no writes");
            }
            None if open.set.can_change(&Change::Finish).is_ok() => self.propose(Change::Finish),
            None => {}
        }
    }

    /// Whether a change has been proposed, is not applied yet, or has left a joint configuration.
    pub(super) fn is_changing(&self) -> bool {
        let member = self.member.member();
        let last = self.membership.as_ref().and_then(|membership| membership.changes.last());
        !member.members.leaving.is_empty()
            || last.is_some_and(|(frame, _)| frame.number > member.members_of.number)
            || self.open.as_ref().is_some_and(|open| open.proposal.is_some())
    }

    /// Matches the stored changes with the log of a store that has just been opened.
    pub(super) fn load_changes(&mut self, log: &mut Log) -> Result<(), String> {
        let Some(mut membership) = self.membership.clone() else { return Ok(()) };
        let mut member = self.member.member().clone();
        let last = log.frames.last().map_or(log.before, |(frame, _)| frame.id);
        if std::mem::take(&mut membership.is_seeding) {
            mark_if("a store is lost after a forced recovery", || member.end.is_some());
            // The whole log counts as committed, and other nodes get it only as a snapshot.
            (member.members_of, membership.horizon) = (last, last.number);
            let initial = membership.changes.iter_mut().filter(|(frame, _)| frame.number == 0);
            initial.for_each(|(frame, _)| *frame = last);
        }
        // Unapplied changes that are not in the log belong to frames that were truncated or never
        // reached the disk. They must leave MEMBER before other frames take those numbers.
        let applied = member.members_of.number;
        let is_in_log = |id: &FrameId| log.frames.iter().any(|(frame, _)| frame.id == *id);
        // The store lists only the end of its log. A change before that is committed, and the
        // node stopped before it applied it.
        let unlisted = |(id, _): &&(FrameId, Change)| id.number <= log.before.number;
        let unlisted = membership.changes.iter().filter(unlisted);
        for (id, change) in unlisted.filter(|(id, _)| id.number > applied) {
            (member.members, member.members_of) = (member.members.after(change), *id);
        }
        membership.apply(applied, member.members_of.number, &member.members);
        let applied = member.members_of.number;
        membership.changes.retain(|(id, _)| id.number <= applied || is_in_log(id));
        let hidden = log.frames.partition_point(|(it, _)| it.id.number <= membership.horizon);
        if let Some((frame, _)) = log.frames.drain(..hidden).next_back() {
            log.before = frame.id;
        }
        for (frame, change) in &mut log.frames {
            *change = membership.change_at(frame.id).cloned();
        }
        member.extension = membership.encode();
        if member == *self.member.member() {
            return Ok(());
        }
        self.write_member(member).map_err(|error| error.to_string())
    }
}

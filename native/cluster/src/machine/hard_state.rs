//! Keeps MEMBER consistent with the store, and suspends the node while that is not possible.

use std::fmt::Display;
use std::sync::atomic::Ordering;

use ferric_consensus::member::{Member, MemberError};
use ferric_consensus::{FrameId, TermAndVote};

use super::{Environment, Machine, Store};
use crate::configuration::{Configuration, Membership, SECOND_VERSION, tag_of};
use crate::ownership;

/// Time between two attempts to resume.
const RETRY_MS: u64 = 2000;
/// Time between two checks that MEMBER still exists.
const CHECK_INTERVAL_MS: u64 = 2000;

/// The state of a node that has stopped participating because it could not persist its state.
pub(super) struct Suspension {
    pub reason: String,
    /// When to retry. `None` while the host is reopening the store, which is itself a retry.
    pub retry_at: Option<u64>,
}

impl<E: Environment> Machine<E> {
    /// Writes MEMBER with a new configuration or store, and publishes the result.
    pub(super) fn write_member(&mut self, member: Member) -> Result<(), MemberError> {
        self.member.write(member)?;
        self.membership = Membership::decode(&self.member.member().extension);
        self.publish_configuration();
        Ok(())
    }

    pub(super) fn publish_configuration(&self) {
        let member = self.member.member();
        let membership = self.membership.as_ref().filter(|it| it.roster.version >= SECOND_VERSION);
        let configuration = membership.map(|membership| Configuration::of(member, membership));
        let highest = self.membership.as_ref().map_or(0, Membership::highest_version);
        self.published.min_peer_version.store(highest, Ordering::Release);
        let version = membership.map_or(0, |membership| membership.roster.version);
        self.published.version.store(version, Ordering::Release);
        *self.published.snapshot_header.write() =
            configuration.as_ref().map(Configuration::encode).unwrap_or_default();
        self.published.awaits_second_voter.store(self.awaits_second_voter(), Ordering::Release);
        self.published.store.write().clone_from(&member.store);
        self.published.tag.store(tag_of(member.cluster), Ordering::Release);
        let mut own = self.published.own.write();
        (own.node, own.cluster) = (member.node, member.cluster);
        own.seed =
            self.seed.as_ref().filter(|_| member.cluster == 0).map_or(0, |it| it.fingerprint);
        own.members = if membership.is_some() { Vec::new() } else { member.members.voters.clone() };
        own.members_of = self.members_of().unwrap_or(0);
        own.history = Some(member.history.clone());
        own.ids = self.roster().iter().map(|node| node.id).collect();
        own.initial = configuration.filter(|it| it.is_initial_for(member.node)).map(Box::new);
    }

    /// Records that the store which has just been opened is this node's, and the election timeout
    /// that the node is about to promise to leaders.
    pub(super) fn claim_store(&mut self) -> Result<(), String> {
        let (io, dir) = (&*self.settings.io, &self.settings.dir);
        self.member.repair(io, dir).map_err(|error| error.to_string())?;
        let mut member = self.member.member().clone();
        let failed = |error| format!("marking the store as this node's: {error}");
        // The store was checked at startup, but may have been replaced before it was reopened.
        if let Some(reason) = ownership::mismatch(io, dir, &member).map_err(failed)? {
            log::warn!("this node's store {reason}");
            member.end = Some(FrameId::end_of_term(member.hard_state.term));
            self.member.write(member.clone()).map_err(|error| error.to_string())?;
        }
        member.stamp = ownership::claim(io, dir, &member).map_err(failed)?;
        member.promised_ms = member.promised_ms.max(self.election_ms());
        self.member.write(member).map_err(|error| error.to_string())
    }

    /// Calls [`Self::recreate_member_file`] periodically.
    pub(super) fn watch_member_file(&mut self, now: u64) {
        if now >= self.member_checked_at + CHECK_INTERVAL_MS {
            self.member_checked_at = now;
            self.recreate_member_file();
        }
    }

    /// Writes to a deleted file succeed, but the node would lose its identity at the next start.
    pub(super) fn recreate_member_file(&mut self) {
        match self.member.recreate_if_deleted(&*self.settings.io, &self.settings.dir) {
            Ok(true) => log::warn!("the file MEMBER was deleted, and has been written again"),
            Ok(false) => {}
            // The node can continue: without the file it would restart under a new ID, with no
            // vote.
            Err(error) => self.published.warnings.warn(&error.to_string()),
        }
    }

    /// Records a shorter election timeout once no lease can rely on the longer one.
    pub(super) fn lower_promise(&mut self, now: u64) {
        let (before, promised_ms) = (self.member.member().promised_ms, self.election_ms());
        if self.open.is_some() && before > promised_ms && now > self.started_at + before {
            let member = Member { promised_ms, ..self.member.member().clone() };
            if let Err(error) = self.member.write(member) {
                self.suspend(&error);
            }
        }
    }

    pub(super) fn write_hard_state(&mut self, hard_state: TermAndVote) -> Result<(), MemberError> {
        self.member.write(Member { hard_state, ..self.member.member().clone() })?;
        let term = hard_state.term;
        if hard_state.vote == self.member.member().node {
            log::info!("campaigning for leadership in term {term}");
        } else if let Some(known) = self.known_by_id(hard_state.vote) {
            log::info!("voted for {} in term {term}", known.hello.name);
        }
        Ok(())
    }

    /// Records which frame the log has to reach after a restart, if that has changed.
    pub(super) fn write_expected_end(&mut self) -> Result<(), MemberError> {
        let stored = self.member.member().end;
        match self.open.as_ref().and_then(|open| open.set.expected_end(stored)) {
            None => Ok(()),
            end => self.member.write(Member { end, ..self.member.member().clone() }),
        }
    }

    /// Records where the log ends at a graceful shutdown, to detect a disk that loses frames.
    pub(super) fn record_end(&mut self) {
        // A node that has lost frames keeps its recorded end, so that the loss is remembered.
        if let Some(open) = self.open.as_ref().filter(|open| !open.set.is_lossy()) {
            let (end, acknowledged) = (Some(open.written), self.witnessed());
            let member = Member { end, acknowledged, ..self.member.member().clone() };
            // If this fails, the next start is like one after a crash.
            let _ = self.member.write(member);
        }
    }

    /// Called before the log is truncated after `last`, so that MEMBER does not expect more.
    pub(super) fn forget_end(&mut self, last: u64) -> Result<(), MemberError> {
        let member = self.member.member().clone();
        let is_lossy = self.open.as_ref().is_some_and(|open| open.set.is_lossy());
        if is_lossy || member.end.is_none_or(|end| end.number <= last) {
            return Ok(());
        }
        self.member.write(Member { end: None, ..member })
    }

    /// Stops participating in the cluster, and retries later.
    pub fn suspend(&mut self, reason: &dyn Display) {
        let reason = reason.to_string();
        if self.suspension.as_ref().is_none_or(|before| before.reason != reason) {
            log::error!("this node is suspended until its disk works again: {reason}");
        }
        self.pause(reason);
    }

    /// Like `suspend`, without logging.
    pub(super) fn pause(&mut self, reason: String) {
        if let Some(open) = &mut self.open {
            open.store.abandon(&reason);
        }
        let is_ending = self.open.as_ref().is_some_and(|open| open.closing);
        let retry_at = (!is_ending).then(|| self.env.now_ms() + RETRY_MS);
        self.suspension = Some(Suspension { reason, retry_at });
        self.close();
    }

    /// Asks the host to reopen the store, which ends a suspension, once MEMBER can be written.
    pub(super) fn try_to_resume(&mut self, now: u64) {
        let Some(Suspension { retry_at, .. }) = &mut self.suspension else { return };
        if retry_at.is_some_and(|at| now >= at) {
            let repaired = self.member.repair(&*self.settings.io, &self.settings.dir);
            *retry_at = repaired.is_err().then_some(now + RETRY_MS);
            if repaired.is_ok() {
                self.env.reopen();
            }
        }
    }
}

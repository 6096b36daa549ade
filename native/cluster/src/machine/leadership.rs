//! Becoming leader, publishing the lease, and transferring leadership at shutdown.

use std::sync::mpsc::SyncSender;

use ferric_consensus::Role;
use ferric_runtime::sim::probe::mark_if;

use super::{Environment, Machine, Store};
use crate::status::NodeRole;

/// Timeout of the transfer before shutdown. It allows for all disks being slow for a while.
const TRANSFER_TIMEOUT_MS: u64 = 8000;

/// A leadership transfer before shutdown.
pub(super) struct LeadershipTransfer {
    /// Receives whether the transfer succeeded.
    pub answer: SyncSender<bool>,
    until: u64,
}

impl<E: Environment> Machine<E> {
    /// Assumes a role that does not require reopening the store.
    pub(super) fn take_role(&mut self, role: Role) {
        let Some(open) = &mut self.open else { return };
        open.role = match role {
            Role::Leader { opening } => {
                mark_if("a wrong clock has been elected", || open.set.yields_to_better_clock());
                if open.set.yields_to_better_clock() {
                    open.store.hold_expiry();
                    log::warn!(
                        "this node was elected, but its clock is wrong, so it tries to transfer \
                         leadership; synchronize the clocks of all nodes"
                    );
                }
                // The log has 32 bits for terms: enough for more than one per second for a century.
                open.store.lead(opening.term as u32);
                NodeRole::Leader
            }
            Role::Follower { leader: Some(_), .. } => NodeRole::Follower,
            Role::Follower { leader: None, .. } => NodeRole::Leaderless,
        };
    }

    pub(super) fn transfer_leadership(&mut self, answer: SyncSender<bool>) {
        let now = self.env.now_ms();
        match &mut self.open {
            Some(open) if open.role == NodeRole::Leader => {
                self.published.serve_until(0);
                open.leader_transfer =
                    Some(LeadershipTransfer { answer, until: now + TRANSFER_TIMEOUT_MS });
                self.continue_transfer(now);
            }
            _ => drop(answer.send(false)),
        }
    }

    /// Starts a leadership transfer unless one is in progress. An earlier transferee may have died.
    pub(super) fn continue_transfer(&mut self, now: u64) {
        let (id, members) = (self.id(), &self.member.member().members);
        let is_alone = members.voters.iter().chain(&members.leaving).all(|voter| *voter == id);
        let Some(open) = &mut self.open else { return };
        let Some(LeadershipTransfer { until, .. }) = open.leader_transfer else { return };
        if open.set.is_transferring() {
            return;
        }
        if now >= until || is_alone {
            if let Some(LeadershipTransfer { answer, .. }) = open.leader_transfer.take() {
                let _ = answer.send(false);
            }
            return self.publish_role();
        }
        // There may be no candidate for a moment, until one has answered a heartbeat.
        self.step(|set| {
            set.transferee().and_then(|transferee| set.transfer_leadership(transferee).ok())
        });
    }

    /// Publishes that this node neither leads nor knows a leader.
    pub(super) fn withdraw(&self) {
        self.published.serve_until(0);
        let mut status = self.published.status.lock();
        (status.role, status.leader) = (NodeRole::Leaderless, None);
    }

    /// Publishes whether clients may be served, and which node leads.
    pub(super) fn publish_role(&mut self) {
        let (id, is_removed) = (self.id(), self.is_removed());
        let Some(open) = &mut self.open else { return };
        let is_ready = open.leader_transfer.is_none() && open.prepared == open.set.term();
        let until = open.set.serves_until().filter(|_| is_ready);
        if until.is_some() {
            open.store.resume_expiry();
        }
        self.published.serve_until(until.unwrap_or(0));
        let leader = open.set.leader().filter(|_| !is_removed);
        let state = Some((leader, open.role, until.is_some()));
        if std::mem::replace(&mut open.published, state) == state {
            return;
        }
        // A leader serves once its first frame is committed.
        let role = match open.role {
            NodeRole::Leader if until.is_none() => NodeRole::Leaderless,
            NodeRole::Follower if leader.is_none() => NodeRole::Leaderless,
            role => role,
        };
        let leads = open.role == NodeRole::Leader;
        let other = leader.filter(|leader| *leader != id).and_then(|it| self.known_by_id(it));
        let clients = other.map(|known| known.hello.clients.clone());
        if *self.published.leader.read() != clients {
            *self.published.leader.write() = clients;
        }
        let name = if leads { Some(&self.settings.name) } else { other.map(|it| &it.hello.name) };
        let mut status = self.published.status.lock();
        if (status.role, status.leader.as_ref()) != (role, name) {
            (status.role, status.leader) = (role, name.cloned());
            drop(status);
            self.env.changed(role);
        }
    }
}

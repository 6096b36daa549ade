//! A node's logic as a state machine: events and ticks go in, and calls on an [`Environment`] come
//! out. It has no threads, sockets or clock, so that the simulation runs the code that ships.

mod barriers;
mod commands;
mod divergence;
mod environment;
mod hard_state;
mod health;
mod joining;
mod leadership;
mod membership;
mod origin;
mod peers;
mod published;
mod reads;
mod repair;
mod replication;
mod snapshots;
mod witness;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ferric_consensus::member::MemberFile;
use ferric_consensus::{FrameId, ReplicaSet};
use ferric_runtime::sim::probe::mark_if;

pub use environment::{Environment, Peer, Store};
pub(crate) use origin::marker as origin_marker;
pub use origin::{ORIGIN_MARKER, OriginValues};
pub use published::{OpenPlan, PublishedState};

use crate::Settings;
use crate::configuration::Membership;
use crate::event::Event;
use crate::seed::Seed;
use crate::status::{NodeRole, SyncStats};

/// The election timeout and the heartbeat interval, in ticks.
const ELECTION_TICKS: u64 = 20;
const HEARTBEAT_TICKS: usize = 2;

/// The state machine of one node.
pub struct Machine<E: Environment> {
    env: E,
    settings: Settings,
    published: Arc<PublishedState>,
    tick_ms: u64,
    started_at: u64,
    member: MemberFile,
    /// When MEMBER was last checked for existence.
    member_checked_at: u64,
    /// The extension of `member`.
    membership: Option<Membership>,
    /// Data that a node without a cluster has found in its directory.
    seed: Option<Seed>,
    /// The nodes of its new cluster, if the operator has named others than its settings do.
    founders: Option<Vec<String>>,
    /// The nodes that have completed a handshake, by name.
    known: BTreeMap<String, peers::KnownPeer>,
    /// The nodes that this node stays connected to.
    peers: Vec<Peer>,
    /// The frame of a newer configuration that does not include this node.
    removed_at: Option<u64>,
    /// Until when this node takes part in elections even if it has been removed.
    needed_until: u64,
    /// When this node last saved the other members' acknowledged frames.
    witnessed_at: u64,
    open: Option<OpenStore<E::Store>>,
    sending: Vec<snapshots::OutgoingSnapshot>,
    suspension: Option<hard_state::Suspension>,
    repair: repair::Repair,
    origin: origin::Origin,
    diverged: divergence::Diverged,
    shortage: Option<health::Shortage>,
    logged: health::LoggedHealth,
    syncs: SyncStats,
}

/// The state that exists only while the store is open.
struct OpenStore<S> {
    store: S,
    set: ReplicaSet,
    /// The last frame that was passed to the store, or that the store has sealed.
    last: u64,
    /// The last frame that is known to be on this node's disk.
    written: FrameId,
    /// A frame whose sync is being timed, and the start time.
    timed: Option<(u64, u64)>,
    /// The term in which the store accepts writes.
    prepared: u64,
    /// The role that the store has been given.
    role: NodeRole,
    /// The leader, the role and whether the node served, as last published.
    published: Option<(Option<u64>, NodeRole, bool)>,
    leader_transfer: Option<leadership::LeadershipTransfer>,
    /// The store is being closed.
    closing: bool,
    /// ReadIndex rounds in progress, at most two, each with the last reply that it covers.
    rounds: VecDeque<(u64, u64)>,
    barriers: barriers::Barriers,
    proposal: Option<membership::Proposal>,
    /// The commit index at each of the last [`ELECTION_TICKS`] ticks.
    commits: VecDeque<u64>,
}

impl<E: Environment> Machine<E> {
    /// The minimum interval between two calls of [`Machine::tick`], in milliseconds.
    pub fn tick_ms(&self) -> u64 {
        self.tick_ms
    }

    /// The environment that the machine was started with.
    pub fn environment(&mut self) -> &mut E {
        &mut self.env
    }

    /// The store, while it is attached.
    pub fn store(&mut self) -> Option<&mut E::Store> {
        self.open.as_mut().map(|open| &mut open.store)
    }

    /// Advances timers and runs the periodic checks.
    pub fn tick(&mut self) {
        let now = self.env.now_ms();
        self.report_disk(now);
        if let Some((open, wall_ms)) = self.open.as_mut().zip(self.env.wall_ms()) {
            open.set.report_clock(wall_ms, now);
        }
        self.reopen_failed_store();
        self.repair_store_name();
        self.watch_store();
        mark_if("a removed node is back", || self.removed_at.is_some() && !self.is_removed());
        if !self.is_removed() || now < self.needed_until {
            mark_if("a removed node has been elected", || {
                self.is_removed() && self.leading().is_some()
            });
            self.step(|set| Some(set.tick(now)));
        }
        self.expire_barriers(now);
        self.lower_promise(now);
        self.record_witnessed(now);
        self.update_origin(now);
        self.watch_diverged_stores(now);
        self.watch_member_file(now);
        self.try_to_resume(now);
        self.continue_transfer(now);
        self.continue_change(now);
        self.send_snapshots_to_new_members(now);
        self.continue_repair(now);
        self.release_log(now);
        self.update_peers(now);
        self.publish_status(now);
    }

    /// Handles an event. A caller that asked for a reply may have stopped waiting for it.
    pub fn handle(&mut self, event: Event) {
        match event {
            Event::HandshakeDone(hello) => self.handle_hello(*hello),
            Event::Message(received) => {
                self.receive(*received);
                self.publish_replicas(self.env.now_ms());
            }
            Event::ConfirmationWanted => self.begin_confirmation(),
            Event::BarrierWanted => self.begin_barrier(),
            Event::Disconnected(id) => self.disconnected(id),
            Event::Sealed(frame) => self.sealed(frame),
            Event::Written(number, term) => {
                self.written(FrameId { number, term: term.into() });
            }
            Event::Prepared(term) => {
                if let Some(open) = &mut self.open {
                    open.prepared = term.into();
                }
                self.publish_role();
            }
            Event::AppendFailed(reason) => self.handle_append_failure(reason),
            Event::Unopenable(location, answer) => {
                let _ = answer.send(self.unopenable(location));
            }
            Event::SnapshotReceived(snapshot, answer) => {
                let _ = answer.send(self.install_snapshot(snapshot));
            }
            Event::SnapshotSent(to, is_installed) => self.snapshot_sent(to, is_installed),
            Event::Closing => {
                if let Some(suspension) = &mut self.suspension {
                    suspension.retry_at = None;
                }
                let is_removed = self.is_removed();
                if let Some(open) = &mut self.open {
                    open.closing = true;
                    if is_removed {
                        // Its last frames will never be committed, so closing must not wait.
                        open.store.abandon("this node has been removed from the cluster");
                    }
                }
            }
            Event::Detach(answer) => {
                self.recreate_member_file();
                self.record_end();
                self.close();
                self.set_diverged_store_aside();
                let _ = answer.send(());
            }
            Event::LeadershipTransfer(answer) => self.transfer_leadership(answer),
            Event::Command(command, answer) => {
                let outcome = self.run(command);
                // The caller reads the status next.
                self.publish_status(self.env.now_ms());
                let _ = answer.send(outcome);
            }
        }
    }

    fn id(&self) -> u64 {
        self.member.member().node
    }

    fn election_ms(&self) -> u64 {
        self.tick_ms * ELECTION_TICKS
    }

    /// The open store, if this node leads.
    fn leading(&self) -> Option<&OpenStore<E::Store>> {
        self.open.as_ref().filter(|open| open.role == NodeRole::Leader)
    }
}

impl<E: Environment> Drop for Machine<E> {
    fn drop(&mut self) {
        self.published.serve_until(0);
    }
}

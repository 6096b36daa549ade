//! One server: its state machine, and what `driver.rs` does around it in production.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use fastrand::Rng;
use ferric_cluster::configuration::{Configuration, Roster};
use ferric_cluster::machine::{self, Machine, ORIGIN_MARKER, OriginValues, Peer, PublishedState};
use ferric_cluster::{Event, NodeRole, Status};
use ferric_consensus::{FrameId, Members, Message};
use ferric_engine::origin::Marker;
use ferric_runtime::sim;
use ferric_runtime::sync::Mutex;

use crate::broken::Broken;
use crate::checks::{History, Outcome};
use crate::disk::{DIR, Disk, FaultPlan, Image};
use crate::host::Host;
use crate::links::Connection;
use crate::model::{CORRUPT, writes_of};
use crate::real::WallClock;
use crate::seeds::seed_writes;
use crate::snapshots::Transfer;
use crate::store::{HEADER, Handle, Job, Store, frame_of};
use crate::world::{Due, Kind, World, index_of};

/// A request from the state machine to its environment.
enum Output {
    Send(usize, Message),
    DisconnectExcept(Vec<u64>),
    Snapshot(Transfer),
    CancelSnapshot,
    RemoveOldStore,
    RemoveQuarantinedStores,
    SaveOrigin(OriginValues),
    Reopen,
}

pub struct Environment {
    now_ms: u64,
    wall_ms: Option<u64>,
    rng: Rng,
    fault_plan: Arc<Mutex<FaultPlan>>,
    /// One bit for each node to stay connected to.
    peers: u64,
    outputs: Vec<Output>,
}

impl Environment {
    pub fn new(now_ms: u64, rng: Rng, disk: &Disk) -> Environment {
        let (fault_plan, peers) = (Arc::clone(&disk.fault_plan), Default::default());
        Environment { now_ms, wall_ms: None, rng, fault_plan, peers, outputs: Vec::new() }
    }

    pub fn is_peer(&self, node: usize) -> bool {
        self.peers >> node & 1 == 1
    }

    fn push(&mut self, output: Output) {
        if !self.fault_plan.lock().is_off() {
            self.outputs.push(output);
        }
    }
}

impl machine::Environment for Environment {
    type Store = Handle;

    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn wall_ms(&self) -> Option<u64> {
        self.wall_ms
    }

    fn random(&mut self) -> u64 {
        self.rng.u64(..)
    }

    fn connect(&mut self, peers: &[Peer]) {
        self.peers = peers.iter().fold(0, |all, peer| all | 1 << index_of(&peer.name));
    }

    fn disconnect_except(&mut self, ids: &[u64]) {
        self.push(Output::DisconnectExcept(ids.to_vec()));
    }

    fn send(&mut self, peer: &str, message: Message) {
        self.push(Output::Send(index_of(peer), message));
    }

    fn send_snapshot(&mut self, id: u64, peer: &Peer, version: u32, last: FrameId) {
        self.push(Output::Snapshot(Transfer::new(id, index_of(&peer.name), version, last)));
    }

    fn cancel_snapshot(&mut self) {
        self.push(Output::CancelSnapshot);
    }

    fn remove_old_store(&mut self) {
        self.push(Output::RemoveOldStore);
    }

    fn remove_quarantined_stores(&mut self) {
        self.push(Output::RemoveQuarantinedStores);
    }

    fn save_origin(&mut self, values: OriginValues) -> bool {
        self.push(Output::SaveOrigin(values));
        true
    }

    fn reopen(&mut self) {
        self.push(Output::Reopen);
    }

    fn changed(&mut self, _: NodeRole) {}
}

/// An input of the node's thread.
pub enum Input {
    Event(Event),
    Attached(Handle),
    Tick,
}

/// A running server.
pub struct Process {
    pub machine: Machine<Environment>,
    pub published: Arc<PublishedState>,
    pub inbox: VecDeque<Input>,
    pub host: Host,
    pub store: Option<Rc<RefCell<Store>>>,
    /// To each other node.
    pub connections: Vec<Connection>,
    pub transfer: Option<Transfer>,
    /// The whole process is paused until this time.
    pub paused_until: u64,
    /// The node's thread is blocked until this time, as by a write to MEMBER. Clients are still
    /// served.
    pub blocked_until: u64,
    /// The store's work has been scheduled.
    pub is_working: bool,
    /// The cluster and the configuration that were checked last.
    pub checked: (u128, Vec<u8>),
}

/// A computer with a data directory.
pub struct Node {
    pub disk: Disk,
    pub process: Option<Process>,
    /// The number of times it has been started.
    pub start_count: u32,
    /// Its clock's reading at time 0, and its speed in thousandths.
    pub clock: (u64, u64),
    pub wall_clock: Arc<WallClock>,
    /// The reading at time 0 of the wall clock that elections compare. Release 0.4.0 sends none.
    pub election_clock_ms: Option<u64>,
    pub election_ms: u64,
    /// It runs the previous release.
    pub is_old: bool,
    pub was_rolled_back: bool,
    /// It does not start.
    pub is_held_down: bool,
    /// The other nodes in its settings, if it is to become part of a new group.
    pub contacts: Vec<usize>,
    pub may_bootstrap: bool,
    pub record: Record,
}

/// The simulation's record of the contents of a data directory.
#[derive(Default)]
pub struct Record {
    /// An index into [`World::histories`].
    pub history: Option<usize>,
    pub members_of: u64,
    /// The highest commit index of its store.
    pub commit: u64,
    /// The last frame that its store has synced, and must therefore find again.
    pub synced: FrameId,
    /// A store of this node has been corrupt, so a repair may have taken synced frames from it.
    pub was_corrupt: bool,
    /// How often the node has accepted a store.
    pub attachments: u32,
    /// Since `copy` was taken, the node has accepted a store on a disk that reported no space.
    pub has_missed_stamp: bool,
    /// MEMBER says where the log ends.
    pub was_stopped_gracefully: bool,
    /// A copy of the store, and `attachments` at that time.
    pub copy: Option<(Image, u32)>,
    /// The node's own store, while another one is in its place.
    pub displaced: Option<Image>,
}

impl Node {
    pub fn new(speed: u64, wall_clock: WallClock, election_ms: u64) -> Node {
        Node {
            disk: Disk::new(),
            process: None,
            start_count: 0,
            clock: (0, speed),
            wall_clock: Arc::new(wall_clock),
            election_clock_ms: None,
            election_ms,
            is_old: false,
            was_rolled_back: false,
            is_held_down: false,
            contacts: Vec::new(),
            may_bootstrap: true,
            record: Record::default(),
        }
    }

    pub fn now_ms(&self, now: u64) -> u64 {
        self.clock.0 + now * self.clock.1 / 1000
    }

    pub fn status(&self) -> Option<Status> {
        Some(self.process.as_ref()?.published.status.lock().clone())
    }

    pub fn store(&self) -> Option<Rc<RefCell<Store>>> {
        self.process.as_ref()?.store.clone()
    }

    pub fn leads(&self) -> bool {
        self.process.as_ref().is_some_and(|it| it.published.status.lock().role == NodeRole::Leader)
    }
}

impl Process {
    /// The name of the directory that the store is not in.
    pub fn spare_store(&self) -> &'static str {
        if *self.published.store.read() == "store" { "store-2" } else { "store" }
    }
}

pub fn store_dir(name: &str) -> PathBuf {
    Path::new(DIR).join(name)
}

impl World {
    /// Passes an event to a node, if it is running.
    pub fn notify(&mut self, at: usize, event: Event) -> Outcome {
        self.enqueue(at, Input::Event(event))
    }

    pub fn enqueue(&mut self, at: usize, input: Input) -> Outcome {
        self.collect_events(at);
        if let Some(process) = &mut self.nodes[at].process {
            process.inbox.push_back(input);
        }
        self.run_node(at)
    }

    /// Lets a node's thread handle all queued inputs.
    pub fn run_node(&mut self, at: usize) -> Outcome {
        loop {
            self.collect_events(at);
            self.trace(at);
            let node = &mut self.nodes[at];
            if node.disk.is_off() {
                return self.kill(at);
            }
            let now_ms = node.now_ms(self.now);
            let is_free = |it: &&mut Process| it.paused_until.max(it.blocked_until) <= self.now;
            let Some(process) = node.process.as_mut().filter(is_free) else { return Ok(()) };
            let Some(input) = process.inbox.pop_front() else { return Ok(()) };
            let machine = &mut process.machine;
            machine.environment().now_ms = now_ms;
            machine.environment().wall_ms = node.election_clock_ms.map(|it| it + self.now);
            match input {
                Input::Tick => {
                    machine.tick();
                    self.after_tick(at);
                }
                Input::Attached(store) => {
                    let faults = node.disk.io.faults_fired();
                    machine.attach(store);
                    // After a power cut, the node's record of this has not reached the disk.
                    // A full disk may have no space for it, and a short write reports the same.
                    let has_space = !node.disk.is_full && node.disk.io.faults_fired() == faults;
                    let can_record = !node.disk.is_off() && has_space;
                    let is_recorded = machine.store().is_some() && can_record;
                    node.record.attachments += u32::from(is_recorded);
                    node.record.has_missed_stamp |= machine.store().is_some() && !has_space;
                }
                Input::Event(event) => {
                    if let (Event::Message(received), Some(store)) = (&event, &process.store) {
                        store.borrow_mut().arriving = received.message.frames().collect();
                    }
                    machine.handle(event);
                }
            }
            self.check_node(at).map_err(|error| format!("{error} (n{at})"))?;
            self.carry_out(at)?;
        }
    }

    fn after_tick(&mut self, at: usize) {
        let node = &self.nodes[at];
        let Some(process) = &node.process else { return };
        let mut delay = process.machine.tick_ms() * 1000 / node.clock.1 + 1;
        if self.breaks(Broken::HastyTicks) && !node.leads() {
            delay /= 3;
        }
        self.plan(at, delay, Due::Tick);
    }

    /// Moves the store's events into the node's inbox.
    pub fn collect_events(&mut self, at: usize) {
        let Node { process: Some(process), record, .. } = &mut self.nodes[at] else { return };
        let Some(mut store) = process.store.as_ref().map(|it| it.borrow_mut()) else { return };
        while let Some(event) = store.engine.next_event() {
            match event {
                Event::Sealed(frame) if frame.number != store.last().number => {
                    store.frames.push(frame_of(&frame));
                    let end = store.engine.end_of(&frame);
                    let writes = store.unsealed.extract_if(.., |(position, _)| *position <= end);
                    self.readers.note_frame(frame_of(&frame).id, writes.map(|it| it.1).collect());
                }
                Event::Written(number, term) => {
                    record.synced = FrameId { number, term: term.into() };
                    if let Some(history) = record.history {
                        self.histories[history]
                            .sync(process.published.own.read().node, record.synced);
                    }
                    if self.broken == Some(Broken::LeaderCommitsAlone) && store.is_prepared {
                        store.commit = number;
                        store.engine.commit(number);
                    }
                }
                _ => {}
            }
            process.inbox.push_back(Input::Event(event));
        }
    }

    fn carry_out(&mut self, at: usize) -> Outcome {
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        let spare = process.spare_store();
        let has_jobs = process.store.as_ref().is_some_and(|it| !it.borrow().jobs.is_empty());
        let outputs = std::mem::take(&mut process.machine.environment().outputs);
        for output in outputs {
            match output {
                Output::Send(to, message) => self.send(at, to, &message)?,
                Output::DisconnectExcept(ids) => self.disconnect_except(at, &ids),
                Output::Snapshot(transfer) => self.begin_transfer(at, transfer)?,
                Output::CancelSnapshot => self.cancel_transfer(at),
                Output::RemoveOldStore if self.nodes[at].disk.is_off() => {}
                Output::RemoveOldStore => drop(self.nodes[at].disk.remove(&store_dir(spare))),
                Output::RemoveQuarantinedStores => self.nodes[at].disk.remove_quarantined_stores(),
                Output::SaveOrigin(values) => self.save_origin(at, values),
                Output::Reopen => self.reopen(at),
            }
        }
        if has_jobs {
            self.plan_work(at);
        }
        Ok(())
    }

    fn save_origin(&mut self, at: usize, values: OriginValues) {
        let disk = &self.nodes[at].disk;
        let marker = Marker::new(Arc::new(disk.io.clone()), Path::new(DIR), ORIGIN_MARKER);
        let values = if self.breaks(Broken::CommitsAreNotSaved) { &[][..] } else { &values };
        if !disk.is_off() {
            // The node only logs a failure.
            let _ = marker.write(values);
        }
    }

    pub fn plan_work(&mut self, at: usize) {
        let Some(process) = &mut self.nodes[at].process else { return };
        if !std::mem::replace(&mut process.is_working, true) {
            if self.broken == Some(Broken::AcknowledgesBeforeWrite)
                && let Some(store) = process.store.as_ref().and_then(|it| it.try_borrow().ok())
                && matches!(store.jobs.back(), Some(Job::Receive(_)))
            {
                let FrameId { number, term } = store.last();
                process.inbox.push_back(Input::Event(Event::Written(number, term as u32)));
            }
            let is_slow = self.injects_faults && self.rng.f64() < self.scenario.slow_writes;
            let delay = self.rng.u64(if is_slow { 20..300 } else { 1..5 });
            self.plan(at, delay, Due::Work);
        }
    }

    /// Completes the store's pending disk work.
    pub fn work(&mut self, at: usize) -> Outcome {
        let is_hasty = self.breaks(Broken::AcknowledgesBeforeSync);
        let Node { process: Some(process), disk, record, .. } = &mut self.nodes[at] else {
            return Ok(());
        };
        if disk.hung_until > self.now {
            self.plan(at, 100, Due::Work);
            return Ok(());
        }
        process.is_working = false;
        let Some(shared) = process.store.clone() else { return Ok(()) };
        let mut store = shared.borrow_mut();
        store.is_full = disk.is_full && self.kind == Kind::Model;
        if disk.fault_plan.lock().is_failing {
            store.engine.abandon("input/output error");
        }
        let mut continues = store.engine.flush();
        let (has_jobs, last) = (!store.jobs.is_empty(), store.last());
        let event = match store.work() {
            Ok(None) if is_hasty && has_jobs && !store.is_prepared && store.jobs.is_empty() => {
                Some(Event::Written(last.number, last.term as u32))
            }
            Ok(event) => event,
            Err(reason)
                if store.engine.failure().is_some()
                    || disk.has_failed()
                    || record.was_corrupt && reason == CORRUPT =>
            {
                store.jobs.clear();
                Some(Event::AppendFailed(reason))
            }
            Err(reason) => return Err(format!("refused frames: {reason} (n{at})")),
        };
        continues |= has_jobs;
        let lacks_space = store.is_full || self.kind == Kind::Real && event.is_none();
        if lacks_space && !store.jobs.is_empty() {
            disk.hung_until = self.now + 100;
        }
        drop(store);
        if continues {
            self.plan_work(at);
        }
        match event {
            Some(event) => self.notify(at, event),
            None if self.scenario.has_readers => {
                self.check_node(at).and_then(|()| self.run_node(at))
            }
            None => self.run_node(at),
        }
    }

    /// Checks what a node has done in its last step, and sends the replies that this allows.
    pub fn check_node(&mut self, at: usize) -> Outcome {
        self.check_configuration(at)?;
        self.note_doubts(at);
        let Node { process: Some(process), record, .. } = &mut self.nodes[at] else {
            return Ok(());
        };
        let (Some(store), Some(history)) = (&process.store, record.history) else { return Ok(()) };
        let (index, mut store) = (history, store.borrow_mut());
        let history = &mut self.histories[index];
        let (id, cluster) =
            (process.published.own.read().node, process.published.own.read().cluster);
        // A forced recovery has not taken effect yet.
        if cluster != history.cluster {
            return Ok(());
        }
        for number in store.checked + 1..=store.commit {
            let frame = store.frame(number).ok_or(format!("lost frame: {number} is committed"))?;
            self.readers.committed.insert((number, frame.id.term));
            if let Some(bytes) = store.engine.read_frame(frame) {
                let checksum = crc32c::crc32c(&bytes[HEADER..]);
                sim::record(checksum);
                if let Some(journal) = &mut self.journal
                    && number > history.commit_index()
                {
                    journal.push((index, number, writes_of(&bytes).collect()));
                }
                history.commit(frame.id, checksum.into())?;
            }
        }
        (store.checked, record.commit) = (store.commit, store.commit.max(record.commit));
        let (elected, commit) = (store.elected.take(), store.commit);
        if let Some(term) = elected {
            history.lead(id, term, store.last())?;
        }
        for reply in store.take_replies() {
            self.summary.replies += 1;
            history.reply(reply, commit)?;
        }
        let status = process.published.status.lock();
        // A store may know of more committed frames than its node, until the node's first tick.
        if status.role != NodeRole::Leaderless {
            history.check_applied(commit, record.members_of)?;
        }
        if !status.diverged_stores.is_empty() && !history.may_branch {
            return Err("false alarm: a store of the only history has diverged".into());
        }
        drop((store, status));
        self.finish_reads(at)?;
        if elected.is_some() {
            self.summary.elections += 1;
            if self.injects_faults && self.rng.f64() < self.scenario.isolated_leaders {
                self.network.isolate(at, &mut self.rng);
            }
        }
        Ok(())
    }

    fn check_configuration(&mut self, at: usize) -> Outcome {
        let Some(Process { published, checked, .. }) = &mut self.nodes[at].process else {
            return Ok(());
        };
        let (own, header) = (published.own.read(), published.snapshot_header.read());
        if own.cluster == 0 || (own.cluster, &*header) == (checked.0, &checked.1) {
            return Ok(());
        }
        *checked = (own.cluster, header.clone());
        let cluster = own.cluster;
        let sent = Configuration::decode(&header);
        let is_seeded = sent.as_ref().is_some_and(|it| it.membership.seed != 0);
        let (frame, members, roster) = match sent {
            Some(it) if it.membership.is_seeding => return Ok(()),
            Some(it) => (it.members_of.number, it.members, it.membership.roster),
            None => (0, Members::voting(&own.members), Roster::default()),
        };
        drop((own, header));
        // After a power cut, the new cluster has not reached the disk, and no other node learns of
        // it.
        if self.nodes[at].disk.is_off() && self.histories.iter().all(|it| it.cluster != cluster) {
            return Ok(());
        }
        if self.nodes[at].is_old && roster.version > self.old_version {
            return Err("cluster version exceeded: an old node has a new MEMBER".into());
        }
        let history = self.history_of(at, cluster, is_seeded.then_some(frame))?;
        let record = &mut self.nodes[at].record;
        (record.history, record.members_of) = (Some(history), frame);
        self.histories[history].configure(frame, members, roster)
    }

    /// `seed_end` is the last frame of the data that a new cluster starts with, if there is any.
    fn history_of(&mut self, at: usize, cluster: u128, seed_end: Option<u64>) -> Outcome<usize> {
        if let Some(known) = self.histories.iter().position(|it| it.cluster == cluster) {
            return Ok(known);
        }
        let record = &self.nodes[at].record;
        let history = match record.history {
            Some(old) => {
                self.summary.recoveries += 1;
                self.histories[old].fork(cluster, record.commit)
            }
            // An added group.
            None if self.journal.is_some() && seed_end.is_some() => History::new(cluster),
            None => {
                let initial_nodes = &self.nodes[..self.scenario.initial_nodes];
                let members = initial_nodes.iter().filter(|node| node.record.history.is_some());
                if 2 * members.count() > initial_nodes.len() {
                    return Err("lost frame: a second cluster was bootstrapped".into());
                }
                let mut history = History::new(cluster);
                if let Some(end) = seed_end {
                    seed_writes().for_each(|write| history.acknowledge(write, end));
                }
                history
            }
        };
        self.histories.push(history);
        Ok(self.histories.len() - 1)
    }
}

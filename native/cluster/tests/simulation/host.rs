//! Starts and stops a server, and opens and closes its store as the Elixir application does.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::time::Duration;

use ferric_cluster::machine::{Machine, PublishedState};
use ferric_cluster::{Event, Settings, StartError};
use ferric_consensus::{FrameId, TermAndVote};

use crate::broken::Broken;
use crate::checks::Outcome;
use crate::disk::DIR;
use crate::model::{CORRUPT, Model};
use crate::node::{Environment, Input, Node, Process, store_dir};
use crate::real::{self, Context, Real};
use crate::store::{Engine, Handle, Store};
use crate::world::{Due, Kind, NODE_CAPACITY, World, address_of, name_of};

#[derive(Default)]
enum Phase {
    #[default]
    Closed,
    Opening,
    /// The node has been notified that the store is corrupt.
    Unopenable(Receiver<bool>),
    Open,
    Closing,
    Detaching(Receiver<()>),
}

#[derive(Default)]
pub struct Host {
    phase: Phase,
    must_reopen: bool,
    /// The server is shutting down, once the leadership transfer has been answered.
    stopping: Option<Receiver<bool>>,
    /// Its next step has been scheduled.
    is_due: bool,
}

impl Host {
    /// Whether the store is open and no reopening or shutdown is pending.
    pub fn is_stable(&self) -> bool {
        matches!(self.phase, Phase::Open) && !self.must_reopen && self.stopping.is_none()
    }
}

impl World {
    /// Starts a server, after killing the one that runs. It may fail to start.
    pub fn start(&mut self, at: usize) -> Outcome {
        self.kill(at)?;
        if self.nodes[at].is_held_down {
            return Ok(());
        }
        let settings = self.settings(at);
        let node = &mut self.nodes[at];
        node.start_count += 1;
        node.clock.0 = self.rng.u64(1_000_000..2_000_000);
        node.record.was_stopped_gracefully = false;
        if self.broken == Some(Broken::VotesAreForgotten) {
            node.disk.edit_member(|member| member.hard_state = TermAndVote::default());
        }
        let published = Arc::<PublishedState>::default();
        let environment = Environment::new(node.now_ms(self.now), self.rng.fork(), &node.disk);
        log::debug!("n{at} starts, old: {}, timeout: {}", node.is_old, node.election_ms);
        let machine = match Machine::start(settings, Arc::clone(&published), environment) {
            _ if node.disk.is_off() => return self.kill(at),
            Ok(machine) => machine,
            Err(StartError::Config(_)) if node.record.displaced.is_some() => {
                self.answer_refused_store(at);
                return Ok(());
            }
            Err(_) if node.disk.has_failed() => return Ok(()),
            Err(error) => return Err(format!("failed start: {error} (n{at})")),
        };
        node.record.displaced = None;
        if published.own.read().cluster == 0 {
            // It may have lost power while it joined a cluster.
            node.record.history = None;
        }
        if node.is_old && self.broken != Some(Broken::VersionIsMisreported) {
            published.own.write().version = self.old_version;
        }
        let tick_ms = machine.tick_ms();
        node.process = Some(Process {
            machine,
            published,
            inbox: Default::default(),
            host: Host::default(),
            store: None,
            connections: vec![None; NODE_CAPACITY],
            transfer: None,
            paused_until: 0,
            blocked_until: 0,
            is_working: false,
            checked: Default::default(),
        });
        self.summary.starts += 1;
        self.plan(at, tick_ms + 2, Due::Tick);
        self.plan(at, 1, Due::Dial);
        self.plan_host(at);
        self.check_node(at)
    }

    /// The nodes in a node's settings.
    pub fn listed(&self, at: usize) -> Vec<usize> {
        let mut listed = self.nodes[at].contacts.clone();
        if listed.is_empty() {
            listed.extend(0..self.scenario.initial_nodes);
        }
        listed.extend((at >= self.scenario.initial_nodes).then_some(at));
        listed
    }

    fn settings(&self, at: usize) -> Settings {
        let listed = self.listed(at).into_iter();
        Settings {
            name: name_of(at),
            nodes: listed.map(|at| (name_of(at), address_of(at))).collect(),
            listen: Vec::new(),
            clients: String::new(),
            announced: String::new(),
            secret: Vec::new(),
            previous_secret: None,
            dir: DIR.into(),
            retained_bytes: self.scenario.retained_bytes,
            lists_other_clusters: false,
            may_bootstrap: self.nodes[at].may_bootstrap,
            io: Arc::new(self.nodes[at].disk.io.clone()),
            election: Duration::from_millis(self.nodes[at].election_ms),
            read_index: self.scenario.read_index,
            segment_shift: real::SEGMENT_SHIFT,
        }
    }

    /// Ends a server's process. The disk keeps what it was given, unless its power was cut.
    pub fn kill(&mut self, at: usize) -> Outcome {
        if let Some(store) = self.nodes[at].store() {
            let engine = &mut store.borrow_mut().engine;
            engine.abandon("the process has ended");
            engine.close(&mut self.rng);
        }
        self.collect_events(at);
        let node = &mut self.nodes[at];
        if node.process.take().is_some() {
            log::debug!("n{at} has ended, without power: {}", node.disk.is_off());
        }
        node.disk.power_on();
        real::check_backups(&node.disk)
    }

    pub fn shut_down(&mut self, at: usize) -> Outcome {
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        let (answer, answered) = sync_channel(1);
        process.host.stopping = Some(answered);
        self.plan_host(at);
        self.notify(at, Event::LeadershipTransfer(answer))
    }

    pub fn reopen(&mut self, at: usize) {
        if let Some(process) = &mut self.nodes[at].process {
            process.host.must_reopen = true;
        }
        self.plan_host(at);
    }

    fn plan_host(&mut self, at: usize) {
        let Some(Process { host, .. }) = &mut self.nodes[at].process else { return };
        if !host.is_stable() && !std::mem::replace(&mut host.is_due, true) {
            let max = if self.rng.u8(..8) == 0 { 400 } else { 30 };
            let delay = self.rng.u64(1..max);
            self.plan(at, delay, Due::Host);
        }
    }

    /// Takes the next step towards an open store, or towards the end of the process.
    pub fn run_host(&mut self, at: usize) -> Outcome {
        let Node { process: Some(process), record, disk, .. } = &mut self.nodes[at] else {
            return Ok(());
        };
        let Process { host, store, machine, .. } = process;
        host.is_due = false;
        let answer = host.stopping.as_ref().map(Receiver::try_recv);
        let is_stopping = answer.is_some_and(|answer| answer != Err(TryRecvError::Empty));
        record.was_stopped_gracefully |= answer == Some(Ok(true));
        match (&host.phase, store.clone()) {
            (Phase::Closed, _) if is_stopping => return self.kill(at),
            (Phase::Closed, _) => self.open_store(at)?,
            (Phase::Unopenable(answer), _) => match answer.try_recv() {
                Ok(true) => host.phase = Phase::Closed,
                Err(TryRecvError::Empty) => {}
                _ => return self.kill(at),
            },
            (Phase::Opening, Some(store)) => {
                host.phase = Phase::Open;
                self.enqueue(at, Input::Attached(Handle(store)))?;
            }
            (Phase::Open, _) if is_stopping || host.must_reopen => {
                (host.phase, host.must_reopen) = (Phase::Closing, false);
                self.notify(at, Event::Closing)?;
            }
            (Phase::Closing, Some(store)) => {
                let (answer, answered) = sync_channel(1);
                host.phase = Phase::Detaching(answered);
                let is_attached = machine.store().is_some() && process.inbox.is_empty();
                record.was_stopped_gracefully |= is_stopping && is_attached;
                store.borrow_mut().engine.close(&mut self.rng);
                self.notify(at, Event::Detach(answer))?;
            }
            (Phase::Detaching(answered), _) if answered.try_recv() != Err(TryRecvError::Empty) => {
                record.was_stopped_gracefully &= !disk.has_failed();
                host.phase = Phase::Closed;
            }
            _ => {}
        }
        self.plan_host(at);
        self.run_node(at)
    }

    fn open_store(&mut self, at: usize) -> Outcome {
        let earlier_writes = self.last_writes(at);
        let Node { process: Some(process), disk, record, wall_clock: clock, .. } =
            &mut self.nodes[at]
        else {
            return Ok(());
        };
        let opening = process.published.opening.lock().clone();
        let Some(identity) = opening.identity.filter(|_| !opening.is_withheld) else {
            return Ok(());
        };
        let dir = store_dir(&process.published.store.read());
        let last_frame =
            opening.last_frame.filter(|_| self.broken != Some(Broken::LogIsNotTruncated));
        if let Some((last, old)) = last_frame.zip(process.store.take()) {
            if let Some((frame, history)) = old.borrow().frame(last + 1).zip(record.history) {
                self.histories[history].discard(frame.id)?;
            }
            if record.synced.number > last {
                record.synced = FrameId::default();
            }
        }
        // The tests' route divides keys by a remainder, which makes ranges only for 1 and 3 shards.
        let shards = match at % 2 {
            1 if self.broken == Some(Broken::ShardsAreNotRanges) => 2,
            1 if self.scenario.has_readers => 1,
            _ => 3,
        };
        let engine = match self.kind {
            Kind::Model => Model::open(disk, &dir, last_frame, self.broken).map(|mut engine| {
                engine.applies_slowly = self.scenario.has_readers;
                Box::new(engine) as Box<dyn Engine>
            }),
            Kind::Real => {
                let (published, counts) = (&process.published, &self.engine_counts);
                let context = Context { disk, clock, published, counts, broken: self.broken };
                Real::open(context, &dir, (identity, shards), last_frame, &mut self.rng)
                    .map(|engine| Box::new(engine) as _)
            }
        };
        let store = match engine {
            Ok(engine) => Store::new(engine, &disk.fault_plan),
            Err(error)
                if error == CORRUPT
                    && (record.was_corrupt || disk.has_failed() || self.kind == Kind::Model) =>
            {
                let (answer, answered) = sync_channel(1);
                process.host.phase = Phase::Unopenable(answered);
                return self.notify(at, Event::Unopenable(error, answer));
            }
            Err(_) if disk.has_failed() => return Ok(()),
            Err(error) => return Err(format!("failed start: {error} (n{at})")),
        };
        record.commit = record.commit.min(store.last().number);
        let (synced, last) = (record.synced, store.last());
        log::debug!("n{at} opens {:?} to {last:?}, committed {}", store.before, store.commit);
        let may_branch = record.history.is_some_and(|it| self.histories[it].may_branch);
        if synced.is_after(last) && !record.was_corrupt && !may_branch {
            return Err(format!("lost frame: {synced:?} was synced, but n{at} ends at {last:?}"));
        }
        if let Some(history) = record.history {
            self.histories[history].sync(process.published.own.read().node, last);
        }
        process.store = Some(Rc::new(RefCell::new(store)));
        (process.host.phase, process.host.must_reopen) = (Phase::Opening, false);
        self.note_opened(at, &dir, earlier_writes);
        Ok(())
    }
}

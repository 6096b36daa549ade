//! Servers that archive to one bucket, and the states that their logs have had.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{TryRecvError, channel};

use ferric_archive::restore::{Request, Restored, Target, download, histories};
use ferric_archive::{Archive, Archiver, Done, Role, Settings, Workers};
use ferric_bucket::SimulatedBucket;
use ferric_engine::history::{TIMELINE_FILE, Timeline};
use ferric_engine::io::Io;
use ferric_engine::io::sim::SimIo;
use ferric_engine::origin::{ARCHIVE_MARKER, Marker};
use ferric_engine::replica::{FrameInfo, Identity, Replication};
use ferric_engine::{
    Clock, Engine, Format, ManualClock, Meta, Observer, Options, ReadError, WriteError,
};
use ferric_test_support::{Deadline, Receive, wait_for};
use parking_lot::Mutex;

pub const START_MS: u64 = 1_800_000_000_000;
pub const SEGMENT: u64 = 64 << 10;
pub const RETENTION_MS: u64 = 60_000;
const KEYS: u8 = 12;

/// Each key's value, as the byte that fills it and its length.
pub type State = BTreeMap<u8, (u8, usize)>;

/// Collects a leader's frames, counts forced recoveries, and holds the cluster's format.
pub struct Sealed(Mutex<Vec<FrameInfo>>, AtomicU64, Mutex<Format>);

impl Sealed {
    fn new(format: Format) -> Arc<Sealed> {
        Arc::new(Sealed(Mutex::default(), AtomicU64::new(0), Mutex::new(format)))
    }
}

impl Replication for Sealed {
    fn sealed(&self, frame: FrameInfo) {
        self.0.lock().push(frame);
    }

    fn written(&self, _: u64, _: u32) {}

    fn format(&self) -> Format {
        *self.2.lock()
    }

    fn timeline(&self) -> Timeline {
        Timeline(self.1.load(Ordering::Relaxed))
    }
}

pub struct Server {
    pub io: SimIo,
    pub engine: Arc<Engine>,
    pub bucket: Arc<SimulatedBucket>,
    pub archiver: Archiver,
    pub workers: Workers,
    /// The state from each frame on. In a cluster only the leader records them.
    pub states: BTreeMap<u64, State>,
    /// Whether its workers are on another thread, blocked in a request.
    pub is_interrupted: bool,
}

pub struct World {
    pub clock: Arc<ManualClock>,
    pub bucket: Arc<SimulatedBucket>,
    pub settings: Settings,
    /// In a cluster the first one leads.
    pub servers: Vec<Server>,
    sealed: Option<Arc<Sealed>>,
    /// The states of the servers that were stopped.
    retired: Vec<BTreeMap<u64, State>>,
    pub compacts: bool,
    pub max_memory: u64,
    /// A follower that gets no frames.
    pub cut_off: Option<usize>,
    pub observer: Option<Arc<dyn Observer>>,
}

/// Archives a first write and a snapshot.
pub fn archived(mut world: World) -> World {
    world.write(0, 0, Some((1, 10)));
    world.run(3);
    world
}

/// Whether a restore has no notes but those about the writes of other timelines.
pub fn is_clean(restored: &Restored) -> bool {
    restored.notes.iter().all(|note| note.contains("timeline") && note.contains("writes"))
}

pub fn options(io: &SimIo, clock: &Arc<ManualClock>) -> Options {
    let mut options = Options::new("/store", Arc::new(io.clone()));
    (options.segment_size, options.spaces, options.clock) = (SEGMENT, 1, Arc::clone(clock) as _);
    (options.maintenance, options.writes_zeros) = (false, false);
    options.scrub_interval = std::time::Duration::ZERO;
    options
}

pub fn put(engine: &Engine, key: u8, value: Option<(u8, usize)>) -> Result<(), WriteError> {
    let (mut access, name) = (engine.enter(START_MS), [key]);
    let key = access.key(0, 0, &name);
    let deadline = Deadline::start();
    loop {
        deadline.check("the write is accepted or refused");
        let outcome = match value {
            Some((byte, len)) => access.lock(&key).put(&key, Meta::default(), &vec![byte; len]),
            None => access.lock(&key).delete(&key),
        };
        match outcome {
            Err(WriteError::Cold) => access.wait_for_missing(0),
            Err(WriteError::Busy) => deadline.pause(),
            outcome => return outcome,
        }
    }
}

/// Waits for the threads of an engine without replicas, so that a seed decides what follows.
fn wait_until_synced(engine: &Engine) {
    let deadline = Deadline::start();
    while engine.undurable() > 0 {
        engine.sync();
        deadline.check("the log is synced");
        deadline.pause();
    }
}

/// Lets a server's workers do all that is due. `single` is its engine unless it has replicas.
fn drive(workers: &mut Workers, single: Option<&Engine>) {
    loop {
        single.into_iter().for_each(wait_until_synced);
        let has_more = workers.coordinator.step() | workers.uploader.step();
        single.into_iter().for_each(wait_until_synced);
        if !(has_more
            | workers.snapshotter.step()
            | workers.verifier.step()
            | workers.coordinator.step())
        {
            return;
        }
    }
}

fn read_state(engine: &Engine) -> State {
    let mut access = engine.enter(START_MS);
    let values = (0..KEYS).filter_map(|name| {
        let bytes = [name];
        let key = access.key(0, 0, &bytes);
        loop {
            match access.read(&key, false, |it| it.map(|it| (it.value[0], it.value.len()))) {
                Err(ReadError::Cold) => access.wait_for_missing(0),
                Err(ReadError::Damaged) => return None,
                value => return Some((name, value.expect("an intact value")?)),
            }
        }
    });
    values.collect()
}

impl World {
    pub fn without_servers(seed: u64) -> World {
        let clock = Arc::new(ManualClock::new(START_MS));
        let settings = Settings {
            spaces: 1,
            chunk_bytes: 40 << 10,
            snapshot_interval_ms: 15_000,
            retention_ms: RETENTION_MS,
            max_backlog: 4 * SEGMENT,
            verify_rate: u64::MAX,
            clock: Arc::clone(&clock) as _,
            ..Settings::default()
        };
        let bucket = Arc::new(SimulatedBucket::new(seed));
        bucket.set_time(START_MS);
        World {
            clock,
            bucket,
            settings,
            servers: Vec::new(),
            sealed: None,
            retired: Vec::new(),
            compacts: false,
            max_memory: u64::MAX,
            cut_off: None,
            observer: None,
        }
    }

    pub fn single(seed: u64) -> World {
        let mut world = World::without_servers(seed);
        world.add(SimIo::new(), BTreeMap::new());
        world
    }

    pub fn cluster(seed: u64) -> World {
        World::without_servers(seed).into_cluster()
    }

    pub fn into_cluster(self) -> World {
        self.into_cluster_of_format(Format::NEWEST)
    }

    pub fn into_cluster_of_format(self, format: Format) -> World {
        let mut world = World { sealed: Some(Sealed::new(format)), ..self };
        (0..3).for_each(|_| world.add(SimIo::new(), BTreeMap::new()));
        world.servers[0].engine.lead(2).expect("it leads");
        world.commit();
        world
    }

    /// Lets the cluster write the newest format.
    pub fn finalize(&self) {
        *self.sealed.as_ref().expect("a cluster").2.lock() = Format::NEWEST;
    }

    pub fn is_cluster(&self) -> bool {
        self.sealed.is_some()
    }

    fn archiver(&self, at: usize, io: &SimIo) -> (Arc<SimulatedBucket>, Archiver) {
        let bucket = Arc::new(self.bucket.new_client());
        let node = self.is_cluster().then(|| format!("node {at}"));
        let settings = Settings { node, ..self.settings.clone() };
        let marker = Marker::new(Arc::new(io.clone()), Path::new("/store"), ARCHIVE_MARKER);
        (Arc::clone(&bucket), Archiver::new(Archive::new(bucket), settings, marker))
    }

    /// Starts a server on a disk.
    pub fn add(&mut self, io: SimIo, states: BTreeMap<u64, State>) {
        self.start(self.archiver(self.servers.len(), &io), io, states);
    }

    fn start(
        &mut self,
        (bucket, archiver): (Arc<SimulatedBucket>, Archiver),
        io: SimIo,
        states: BTreeMap<u64, State>,
    ) {
        let (engine, workers) = (self.open(&io, &archiver), archiver.workers());
        self.servers.push(Server {
            io,
            engine,
            bucket,
            archiver,
            workers,
            states,
            is_interrupted: false,
        });
    }

    fn add_like(&mut self, of: usize, copy: fn(&SimIo) -> SimIo) {
        self.commit();
        self.add(copy(&self.servers[of].io), self.servers[of].states.clone());
    }

    /// Starts another server on a copy of the files of server `of`.
    pub fn add_copy(&mut self, of: usize) {
        self.add_like(of, SimIo::copy_of_files);
    }

    pub fn add_volume_snapshot(&mut self, of: usize) {
        self.add_like(of, SimIo::volume_snapshot);
    }

    /// Like `add_copy`, with a clone of the whole running machine, which is indistinguishable from
    /// the original.
    pub fn add_clone(&mut self, of: usize) {
        self.add_like(of, SimIo::snapshot);
    }

    /// Starts a server on the result of a restore.
    pub fn add_restored(&mut self, target: Target) -> Result<(), String> {
        let (restored, state, io) = self.restore_while(target, None, |_| {})?;
        self.add(io, [(restored.frame, state)].into());
        Ok(())
    }

    /// Starts a server that restores itself. False if it is still waiting after `seconds`.
    pub fn replace(&mut self, seconds: u64) -> bool {
        let io = SimIo::new();
        let (bucket, archiver) = self.archiver(0, &io);
        let mut coordinator = archiver.workers().coordinator;
        for waited in 0.. {
            if coordinator.replace().expect("an archive to restore") {
                break;
            } else if waited == seconds {
                return false;
            }
            self.run(1);
        }
        let restored = self.restore_to(&io, (Target::Latest, None), archiver.holder(), |_| {});
        let (restored, state) = restored.expect("restored");
        self.start((bucket, archiver), io, [(restored.frame, state)].into());
        true
    }

    /// Kills a server permanently.
    pub fn discard(&mut self, at: usize) {
        self.retired.push(self.servers.remove(at).states);
    }

    /// Shuts a single server down cleanly. Returns its disk and its states.
    pub fn stop(&mut self, at: usize) -> (SimIo, BTreeMap<u64, State>) {
        self.commit();
        self.servers[at].archiver.release(std::time::Duration::ZERO);
        let Server { io, engine, mut workers, states, .. } = self.servers.remove(at);
        workers.coordinator.step();
        self.retired.push(states.clone());
        engine.close().expect("closed");
        (io.snapshot(), states)
    }

    /// Starts a second cluster on copies of this one's disks.
    pub fn copy_of_cluster(&self) -> World {
        let (bucket, clock) = (Arc::clone(&self.bucket), Arc::clone(&self.clock));
        let (settings, sealed) = (self.settings.clone(), Some(Sealed::new(Format::NEWEST)));
        let mut copy = World { bucket, clock, settings, sealed, ..World::without_servers(0) };
        for server in &self.servers {
            copy.add(server.io.copy_of_files(), server.states.clone());
            copy.servers
                .iter()
                .for_each(|it| it.engine.commit(server.engine.committed().frame - 1));
        }
        copy.servers[0].engine.lead(3).expect("it leads");
        copy.commit();
        copy
    }

    /// Restarts a follower on a copy of its files.
    pub fn move_node(&mut self, at: usize) {
        self.reopen(at, self.servers[at].io.copy_of_files());
        self.servers[at].engine.commit(self.servers[0].engine.committed().frame - 1);
        self.restart(at);
    }

    /// Lets all servers work until one has answered a request.
    pub fn request(&mut self, at: usize, ask: impl FnOnce(&Archiver, Done)) -> Result<(), String> {
        let (sender, answer) = channel();
        ask(&self.servers[at].archiver, Box::new(move |outcome| drop(sender.send(outcome))));
        let answers = (0..100).find_map(|_| {
            self.run(1);
            answer.try_recv().ok()
        });
        answers.unwrap_or_else(|| panic!("no answer: {:?}", self.servers[at].archiver.status()))
    }

    pub fn take_over(&mut self, at: usize) -> Result<(), String> {
        self.request(at, Archiver::take_over)
    }

    pub fn verify(&mut self, at: usize) -> Result<(), String> {
        self.request(at, Archiver::verify)
    }

    pub fn roles(&self) -> Vec<Role> {
        self.servers.iter().map(|server| server.archiver.status().role).collect()
    }

    pub fn timeline(&self, at: usize) -> Timeline {
        self.servers[at].archiver.status().timeline
    }

    /// The objects of the timelines that are no copy's, without the reports.
    pub fn names_of_owner(&self) -> BTreeSet<String> {
        let all = histories(&self.archive()).expect("a listing");
        let owned: Vec<_> =
            all.iter().filter(|it| !it.is_copy()).map(|it| it.timeline.to_string()).collect();
        let is_owned = |name: &String| owned.iter().any(|it| name.starts_with(it));
        self.bucket
            .names()
            .into_iter()
            .filter(|it| is_owned(it) && !it.contains("/verified/"))
            .collect()
    }

    fn open(&self, io: &SimIo, archiver: &Archiver) -> Arc<Engine> {
        let mut options = options(io, &self.clock);
        options.maintenance = self.compacts;
        options.max_memory = self.max_memory;
        options.observer = self.observer.clone().unwrap_or(options.observer);
        if let Some(sealed) = &self.sealed {
            options.replication = Some(Arc::clone(sealed) as _);
        }
        // Not random, since the order of a compaction depends on it.
        let store = if self.is_cluster() { 0 } else { self.servers.len() as u64 };
        options.identity = Some(Identity::new(7 + store, 8, SEGMENT.ilog2()));
        archiver.prepare(&mut options);
        let engine = Engine::open(options).expect("the store opens");
        if !self.is_cluster() && engine.committed().frame > 1 {
            // The engine may take a checkpoint by itself after a crash, at a time that no seed
            // decides.
            let (sender, done) = channel();
            engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
            done.receive("the checkpoint").expect("a checkpoint");
        }
        archiver.attach(&engine);
        engine
    }

    /// Opens a node's store again under its running archiver.
    fn reopen(&mut self, at: usize, io: SimIo) {
        self.servers[at].engine.abandon("the store is reopened");
        drop(self.servers[at].engine.close());
        let engine = self.open(&io, &self.servers[at].archiver);
        (self.servers[at].engine, self.servers[at].io, self.cut_off) = (engine, io, None);
    }

    /// Replaces a follower's files by the leader's.
    pub fn install_snapshot(&mut self, at: usize) {
        let (io, committed) = (self.servers[0].io.snapshot(), self.servers[0].engine.committed());
        self.install_store(at, io, committed.frame - 1);
    }

    /// Replaces a follower's files by those of any leader, which has committed up to `frame`.
    pub fn install_store(&mut self, at: usize, io: SimIo, frame: u64) {
        io.remove(&Path::new("/store").join(TIMELINE_FILE)).expect("the leader has saved its pin");
        self.reopen(at, io);
        self.servers[at].engine.commit(frame);
    }

    /// Makes a node the only member of a new cluster.
    pub fn recover(&mut self, survivor: usize) {
        self.servers = vec![self.servers.swap_remove(survivor)];
        self.sealed.as_ref().expect("a cluster").1.fetch_add(1, Ordering::Relaxed);
        self.reopen(0, self.servers[0].io.snapshot());
        self.servers[0].engine.lead(3).expect("it leads");
        self.commit();
    }

    /// Kills a server and starts it again. A cluster node loses only its archiver's memory.
    pub fn restart(&mut self, at: usize) {
        if self.is_cluster() {
            let (bucket, archiver) = self.archiver(at, &self.servers[at].io);
            let server = &mut self.servers[at];
            archiver.attach(&server.engine);
            server.workers = archiver.workers();
            (server.bucket, server.archiver) = (bucket, archiver);
        } else {
            self.add_clone(at);
            self.servers.swap_remove(at);
        }
    }

    /// Runs a single server for a while without its archive.
    pub fn run_unarchived(&mut self, key: u8, value: (u8, usize)) {
        self.commit();
        let Server { io, mut states, .. } = self.servers.remove(0);
        let io = io.snapshot();
        let engine = Engine::open(options(&io, &self.clock)).expect("the store opens");
        put(&engine, key, Some(value)).expect("written");
        wait_until_synced(&engine);
        engine.close().expect("closed");
        let mut state = states.last_key_value().map(|(_, it)| it.clone()).unwrap_or_default();
        state.insert(key, value);
        states.insert(engine.committed().frame - 1, state);
        self.add(io, states);
    }

    /// Replicates a leader's frames and commits them, as far as they have been sealed.
    fn replicate(&self) {
        let Some(sealed) = &self.sealed else { return };
        let frames = std::mem::take(&mut *sealed.0.lock());
        for frame in frames {
            let bytes = self.servers[0].engine.read_frame(&frame).expect("a frame");
            let reached = self.servers.iter().enumerate().filter(|it| Some(it.0) != self.cut_off);
            let engines = reached.map(|(_, server)| &server.engine);
            engines.clone().skip(1).for_each(|engine| engine.receive(&bytes).expect("taken"));
            engines.for_each(|engine| engine.commit(frame.number));
        }
    }

    pub fn commit(&self) {
        for Server { engine, .. } in &self.servers {
            let deadline = Deadline::start();
            while engine.undurable() > 0 {
                engine.sync();
                self.replicate();
                deadline.check("the log is committed");
                deadline.pause();
            }
        }
    }

    /// Changes the state in one frame. `meanwhile` runs before a cluster has committed that.
    fn change(
        &mut self,
        at: usize,
        change: impl FnOnce(&Engine, &mut State),
        meanwhile: impl FnOnce(&mut World),
    ) {
        self.commit();
        let server = &mut self.servers[at];
        let mut state =
            server.states.last_key_value().map(|(_, it)| it.clone()).unwrap_or_default();
        let frame = server.engine.committed().frame;
        change(&server.engine, &mut state);
        server.states.insert(frame, state);
        meanwhile(self);
        self.commit();
    }

    pub fn write(&mut self, at: usize, key: u8, value: Option<(u8, usize)>) {
        self.write_then(at, key, value, |_| {});
    }

    pub fn flush(&mut self, at: usize) {
        let change = |engine: &Engine, state: &mut State| {
            engine.enter(START_MS).flush(&[0]).expect("flushed");
            state.clear();
        };
        self.change(at, change, |_| {});
    }

    pub fn write_then(
        &mut self,
        at: usize,
        key: u8,
        value: Option<(u8, usize)>,
        meanwhile: impl FnOnce(&mut World),
    ) {
        let change = |engine: &Engine, state: &mut State| {
            put(engine, key % KEYS, value).expect("written");
            match value {
                Some(value) => state.insert(key % KEYS, value),
                None => state.remove(&(key % KEYS)),
            };
        };
        self.change(at, change, meanwhile);
    }

    pub fn compact(&self, at: usize) {
        let (sender, done) = channel();
        self.servers[at].engine.compact_now(Box::new(move |outcome| drop(sender.send(outcome))));
        wait_for("compaction has ended", || match done.try_recv() {
            Err(TryRecvError::Empty) => {
                self.replicate();
                None
            }
            outcome => Some(outcome.expect("an answer")),
        })
        .expect("compacted");
        self.commit();
    }

    pub fn pass(&self, ms: u64) {
        self.clock.set(self.clock.now_ms() + ms);
        self.bucket.set_time(self.clock.steady_ms());
    }

    /// Lets a server do all that is due.
    pub fn work(&mut self, at: usize) {
        let (is_single, server) = (!self.is_cluster(), &mut self.servers[at]);
        if !server.is_interrupted {
            let single = is_single.then_some(&*server.engine);
            drive(&mut server.workers, single);
        }
    }

    /// Like `work`, but calls `meanwhile` after `requests` requests. False if the server made no
    /// further request.
    pub fn work_interrupted(
        &mut self,
        at: usize,
        requests: u64,
        meanwhile: impl FnOnce(&mut World),
    ) -> bool {
        let (is_single, server) = (!self.is_cluster(), &mut self.servers[at]);
        let single = is_single.then(|| Arc::clone(&server.engine));
        let mut workers = std::mem::replace(&mut server.workers, server.archiver.workers());
        server.is_interrupted = true;
        let ((has_paused, paused), (resume, resumed)) = (channel(), channel::<()>());
        let (has_ended, bucket) = (has_paused.clone(), Arc::clone(&server.bucket));
        bucket.interrupt_after(requests, move || {
            has_paused.send(true).expect("the world waits");
            resumed.recv().expect_err("nothing is sent");
        });
        let worker = std::thread::spawn(move || {
            let work = || drive(&mut workers, single.as_deref());
            let outcome = catch_unwind(AssertUnwindSafe(work));
            has_ended.send(false).expect("the world waits");
            outcome.map(|()| workers)
        });
        let is_paused = paused.receive("the worker's report");
        if is_paused {
            meanwhile(self);
        }
        drop(resume);
        let workers = worker.join().flatten().expect("the worker has not panicked");
        bucket.interrupt_after(0, || {});
        let server = &mut self.servers[at];
        (server.workers, server.is_interrupted) = (workers, false);
        is_paused
    }

    /// Lets all servers work for some seconds.
    pub fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.pass(1000);
            (0..self.servers.len()).for_each(|at| self.work(at));
            self.bucket.deliver_late_writes();
            self.commit();
        }
    }

    /// Lets all servers work until everything that server `at` has committed can be restored.
    pub fn run_until_archived(&mut self, at: usize) {
        for _ in 0..1000 {
            self.run(1);
            let status = self.servers[at].archiver.status();
            if status.is_restorable && status.lag_bytes == 0 {
                return;
            }
        }
        panic!("{:?}", self.servers[at].archiver.status());
    }

    /// The number of stretches without a gap in each timeline.
    pub fn windows(&self) -> Vec<usize> {
        histories(&self.archive()).expect("listed").iter().map(|it| it.windows.len()).collect()
    }

    pub fn archive(&self) -> Archive {
        Archive::new(Arc::clone(&self.bucket) as _)
    }

    /// Restores to a new disk. `meanwhile` is called at each progress report.
    pub fn restore_while(
        &mut self,
        target: Target,
        timeline: Option<Timeline>,
        meanwhile: impl FnMut(&mut World),
    ) -> Result<(Restored, State, SimIo), String> {
        let io = SimIo::new();
        let (restored, state) = self.restore_to(&io, (target, timeline), 0, meanwhile)?;
        Ok((restored, state, io))
    }

    /// The latest state of a server's own timeline.
    pub fn restore_own(&mut self, at: usize) -> Result<State, String> {
        self.restore_while(Target::Latest, Some(self.timeline(at)), |_| {}).map(|it| it.1)
    }

    fn restore_to(
        &mut self,
        io: &SimIo,
        (target, timeline): (Target, Option<Timeline>),
        succeeds: u64,
        mut meanwhile: impl FnMut(&mut World),
    ) -> Result<(Restored, State), String> {
        let (dir, archive) = (Path::new("/store"), self.archive());
        io.create_dir(dir).expect("a directory");
        let clock = Arc::clone(&self.clock);
        let restored = {
            let mut progress = |_| {
                meanwhile(self);
                Ok(())
            };
            let (io, clock) = (Arc::new(io.clone()), Arc::clone(&clock));
            let mut request = Request {
                target,
                timeline,
                io,
                dir,
                tier: None,
                clock,
                succeeds,
                progress: &mut progress,
            };
            download(&archive, &mut request, &|_| unreachable!("there is no cloud tier"))
                .map_err(|error| error.to_string())?
        };
        let engine = Engine::open(options(&io.snapshot(), &clock)).map_err(|it| it.to_string())?;
        // A start writes an empty frame if the last segment is full.
        let own_frames = engine.stats().groups;
        assert!(own_frames <= 1);
        assert_eq!(engine.committed().frame, restored.frame + 1 + own_frames);
        Ok((restored, read_state(&engine)))
    }

    pub fn restore(&mut self, target: Target) -> Result<State, String> {
        self.restore_while(target, None, |_| {}).map(|(_, state, _)| state)
    }

    pub fn refusal(&mut self, target: Target) -> String {
        self.restore(target).expect_err("refused")
    }

    /// Whether one server's log had all these states, each after its frame.
    pub fn has_had(&self, states: &[(u64, State)]) -> bool {
        let leaders = &self.servers[..if self.is_cluster() { 1 } else { self.servers.len() }];
        leaders.iter().map(|server| &server.states).chain(&self.retired).any(|history| {
            states.iter().all(|(frame, state)| {
                let last = history.range(..=frame).next_back();
                last.map_or(state.is_empty(), |(_, had)| had == state)
            })
        })
    }

    /// Invariants 1 and 3: frames that a timeline advertises restore to the states of one history.
    pub fn check(&mut self, mut choose: impl FnMut(u64, u64) -> u64) {
        for history in histories(&self.archive()).expect("a listing") {
            let mut states = Vec::new();
            for window in &history.windows {
                let (first, last) = (window.first_frame, window.last_frame);
                for frame in BTreeSet::from([first, choose(first, last), last]) {
                    let restored =
                        self.restore_while(Target::Frame(frame), Some(history.timeline), |_| {});
                    let (restored, state, _) =
                        restored.unwrap_or_else(|why| panic!("frame {frame}: {why}: {history:?}"));
                    assert!(restored.frame == frame && is_clean(&restored), "{restored:?}");
                    states.push((frame, state));
                }
            }
            assert!(self.has_had(&states), "{states:?}");
        }
    }

    pub fn state(&self, at: usize) -> State {
        read_state(&self.servers[at].engine)
    }
}

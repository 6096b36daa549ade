//! One life: a start, some actions, and an end at any I/O call.

use std::sync::{Arc, Weak};
use std::time::Duration;

use fastrand::Rng;
use ferric_engine::io::sim::{Fault, Latency};
use ferric_engine::origin::ARCHIVE_MARKER;
use ferric_engine::{CLOCK_SETTLING_MS, Durability, Engine};
use ferric_runtime::sim::{self, probe::mark};
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;
use ferric_test_support::Deadline;

use crate::clock::{self, now_ms};
use crate::course::{Course, End};
use crate::coverage::LogEnd;
use crate::files;
use crate::history::History;
use crate::machine::Machine;
use crate::model::{Key, State};
use crate::plan::{Action, Change, Settings, one_in, pick};
use crate::process::{Process, outcome};
use crate::writes::Writes;

/// A fault of release 0.2.0.
pub const AWAITS_EMPTY_SEGMENT: &str = "an empty segment's file is awaited";
const UNLIMITED_BYTES: u64 = 1 << 40;
const MARKER_BYTES: usize = 512;

/// What a life leaves behind.
pub struct Remains {
    pub machine: Machine,
    pub history: History,
    pub end: End,
    /// The archiver has run on a failing or full disk, which may lack its proof of ownership.
    pub may_lose_archive: bool,
    /// The store was closed on a healthy disk.
    pub is_closed: bool,
    /// This life has made a frame durable.
    pub has_written: bool,
    /// The life's last backup, and the state that it must have.
    pub backup: Option<(Machine, State)>,
}

/// Chooses the I/O call at which the process dies, evenly among all from some moment on. The
/// process itself runs on, but only the copy from that call is used.
struct Death {
    rng: Rng,
    engine: Weak<Engine>,
    is_near: bool,
    calls: u32,
    chosen: Option<(Machine, History)>,
    /// See [`Course::fault`].
    fault: Option<(Fault, u32)>,
}

impl Death {
    fn before_call(&mut self, machine: &Machine, history: &Mutex<History>, number: u64) {
        if !self.is_near {
            return;
        }
        self.calls += 1;
        if let Some((fault, delay)) = self.fault
            && self.calls > delay
            && machine.disk.faults_fired() == 0
        {
            machine.disk.fail_at(number, fault);
        }
        if one_in(&mut self.rng, self.calls) {
            log::debug!("the process may die at call {number}");
            let mut history = history.lock().clone();
            self.engine.upgrade().inspect(|engine| history.committed.address = engine.durable());
            self.chosen = Some((machine.copy(), history));
        }
    }
}

fn draw_latency(rng: &mut Rng) -> Latency {
    let rng = Mutex::new(rng.fork());
    Arc::new(move |_| {
        let rng = &mut *rng.lock();
        Duration::from_micros(if one_in(rng, 12) { 20_000 } else { rng.u64(500..5000) })
    })
}

/// Runs a life on `machine`, whose store has the last state of `history`.
pub fn run(
    rng: &mut Rng,
    machine: &Machine,
    history: History,
    mut settings: Settings,
    log_end: LogEnd,
    last_id: &mut u64,
) -> Remains {
    let course = Course::draw(rng, &machine.plan, settings, log_end);
    if course.end == End::Oversized {
        settings.checkpoint_bytes = u64::MAX;
    }
    log::info!("{course:?}, {settings:?}");
    let Course { end, fault, .. } = course;
    if course.is_disk_slow {
        machine.disk.set_latency(draw_latency(rng));
    }
    let history = Arc::new(Mutex::new(history));
    let is_near = end == End::Start;
    let death = Arc::new(Mutex::new(Death {
        rng: rng.fork(),
        engine: Weak::new(),
        is_near,
        calls: 0,
        chosen: None,
        fault,
    }));
    let hook = (Arc::clone(&death), machine.clone(), Arc::clone(&history));
    machine
        .disk
        .on_call(Box::new(move |_, call| hook.0.lock().before_call(&hook.1, &hook.2, call)));
    let capacity = machine.plan.capacity_bytes;
    capacity.inspect(|bytes| machine.disk.disk_full_after(*bytes));

    let mut is_closed = false;
    let mut first_frame = u64::MAX;
    let mut life = match Process::start(machine, settings) {
        Ok(process) => Some(Life {
            sync_one_in: pick(rng, &[1, 2, 8]),
            rng,
            process,
            history: Arc::clone(&history),
            last_id,
            max_undurable: settings.max_undurable,
            is_disk_limited: capacity.is_some(),
            may_lose_archive: false,
            backup: None,
        }),
        Err(error) => {
            assert!(machine.disk.faults_fired() > 0, "the store does not start: {error}");
            None
        }
    };
    if let Some(life) = &mut life {
        // Clients can now read what recovery has found.
        history.lock().acknowledge_all();
        first_frame = life.process.engine().committed().frame;
        death.lock().engine = Arc::downgrade(life.process.engine());
        is_closed = life.follow(course, &death);
    }
    machine.disk.on_call(Box::new(|_, _| {}));
    let may_lose_archive = life.as_ref().is_some_and(|life| life.may_lose_archive);
    let chosen = death.lock().chosen.take().filter(|_| course.is_interrupted);
    let (machine, history) = chosen.unwrap_or_else(|| (machine.copy(), history.lock().clone()));
    let has_written = history.committed.frame > first_frame;
    let backup = life.and_then(|life| {
        life.process.discard();
        life.backup
    });
    let is_power_cut = !one_in(rng, 3);
    log::info!("power cut: {is_power_cut}");
    let machine = if is_power_cut { machine.after_power_cut(rng) } else { machine };
    Remains { machine, history, end, may_lose_archive, is_closed, has_written, backup }
}

struct Life<'l> {
    rng: &'l mut Rng,
    process: Process,
    history: Arc<Mutex<History>>,
    last_id: &'l mut u64,
    /// How seldom the client waits for its writes.
    sync_one_in: u32,
    max_undurable: u64,
    may_lose_archive: bool,
    is_disk_limited: bool,
    backup: Option<(Machine, State)>,
}

impl Life<'_> {
    /// Returns whether the log must have got its closing frame.
    fn follow(&mut self, course: Course, death: &Mutex<Death>) -> bool {
        let last_actions = pick(self.rng, &[1, 1, 2, 4]);
        for left in (0..course.actions).rev() {
            death.lock().is_near = left < last_actions && course.end == End::Actions;
            let action = self.process.machine.plan.action(self.rng);
            self.act(action);
        }
        clock::avoid_deadline();
        match course.end {
            // The log takes some writes to notice that its disk is slow.
            End::Burst => (0..9).for_each(|_| _ = self.write(Change::Set) && self.sync()),
            End::Garbage | End::Leaving => self.write_all(&[Change::ExceedSegment, Change::Shrink]),
            End::Oversized => {
                self.write_all(&[Change::DeleteAll, Change::WholeSegment]);
                self.sync();
                self.act(Action::Compact);
                _ = self.write(Change::ExceedSegment) && self.write(Change::Shrink) && self.sync();
            }
            End::Expiry => {
                let mut changes =
                    [Change::FillSegment, Change::Set, Change::FillSegment, Change::ExpireNewest];
                self.rng.shuffle(&mut changes[2..]);
                self.write_all(&changes);
                self.act(Action::OutliveKeys);
                self.write_all(&[Change::ExceedSegment, Change::Shrink]);
                self.act(Action::IdleSeconds);
            }
            _ => {}
        }
        self.inspect();
        death.lock().is_near = true;
        match course.end {
            End::Start | End::Actions | End::Oversized => {}
            End::LongFrame => _ = self.write(Change::FillSegment) && self.sync(),
            End::Burst => {
                for _ in 0..12 {
                    let change = if one_in(self.rng, 8) {
                        pick(self.rng, &[Change::Delete, Change::Flush])
                    } else {
                        Change::Set
                    };
                    self.write(change);
                    self.read_recent();
                    thread::sleep(Duration::from_micros(self.rng.u64(300..1500)));
                }
            }
            End::Garbage | End::Expiry | End::Housekeeping => {
                for _ in 0..last_actions {
                    let action =
                        pick(self.rng, &[Action::Compact, Action::Checkpoint, Action::IdleSeconds]);
                    self.act(action);
                }
            }
            End::Leaving => self.act(Action::Checkpoint),
            End::Close => return self.close() && !course.is_interrupted,
        }
        false
    }

    fn act(&mut self, action: Action) {
        clock::avoid_deadline();
        let engine = Arc::clone(self.process.engine());
        log::info!("{action:?} at {:?}", engine.committed());
        if matches!(action, Action::Compact | Action::IdleSeconds | Action::IdleMinutes) {
            self.note_sequence();
        }
        match action {
            Action::Write(change) => _ = self.write(change),
            Action::Read => self.read_recent(),
            Action::Outgrow => self.outgrow(),
            Action::IdleSeconds => [1001; 3].into_iter().for_each(clock::pass),
            Action::IdleMinutes => [1001, 357_000, 1001, 1001].into_iter().for_each(clock::pass),
            Action::OutliveKeys => self.outlive_keys(),
            Action::Compact => _ = self.allow(outcome("compaction", |it| engine.compact_now(it))),
            Action::Checkpoint => {
                _ = self.allow(outcome("a checkpoint", |it| engine.checkpoint(it)))
            }
            Action::TidyPages => engine.tidy_pages(),
            Action::BackUp => {
                self.backup = self.allow(self.process.back_up()).map(|it| (it, self.state()));
            }
            Action::ReadFeed => self.read_feed(),
            Action::FillDisk => self.fill_disk(),
            Action::FreeDisk => self.free_disk(),
        }
        if let Some(archiving) = &mut self.process.archiving {
            (0..pick(self.rng, &[0, 1, 8])).all(|_| archiving.step());
            let lacks_marker = || {
                let disk = self.process.machine.disk.snapshot();
                files::read(&disk, &files::path(ARCHIVE_MARKER)).len() < MARKER_BYTES
            };
            self.may_lose_archive |=
                self.has_disk_failed() || self.is_disk_limited && lacks_marker();
        }
        if one_in(self.rng, self.sync_one_in) {
            self.sync();
        }
        (0..self.rng.u8(..3)).for_each(|_| sim::preempt());
        self.history.lock().committed = engine.committed();
    }

    /// Remembers the newest durable records, which compaction may be about to remove.
    fn note_sequence(&self) {
        let durable = 0..self.process.engine().committed().frame;
        let found = files::highest_sequence(&self.process.machine.disk.snapshot(), durable);
        let mut history = self.history.lock();
        history.sequence = history.sequence.max(found);
    }

    fn write_all(&mut self, changes: &[Change]) {
        changes.iter().for_each(|change| self.act(Action::Write(*change)));
    }

    fn state(&self) -> State {
        self.history.lock().current()
    }

    fn has_disk_failed(&self) -> bool {
        self.process.machine.disk.faults_fired() > 0
    }

    /// Accepts an error only if the disk has given cause for one.
    #[track_caller]
    fn allow<T>(&self, outcome: Result<T, String>) -> Option<T> {
        if let Err(error) = &outcome {
            log::info!("refused: {error}");
            assert!(self.is_disk_limited || self.has_disk_failed(), "on a healthy disk: {error}");
            mark("a request is refused");
        }
        outcome.ok()
    }

    fn sync(&self) -> bool {
        let is_durable = self.process.sync();
        if is_durable {
            self.history.lock().acknowledge_all();
        }
        self.allow(is_durable.then_some(()).ok_or_else(|| "a sync has failed".into())).is_some()
    }

    /// From the moment at which the last reply may be sent, rules out the states before the first
    /// one that explains it.
    fn reply(&mut self, explains: impl Fn(&State) -> bool) {
        let position = std::mem::take(&mut self.process.depends_on);
        let engine = self.process.engine();
        if engine.durability() != Durability::Quorum {
            return;
        }
        let index = self.history.lock().first_with(explains);
        let history = Arc::clone(&self.history);
        let acknowledge = move |outcome: Result<_, _>| {
            if outcome.is_ok() {
                history.lock().acknowledge(index);
            }
        };
        if engine.is_durable(position) {
            self.history.lock().acknowledge(index);
        } else {
            // The waiter comes back if the log has failed, and then no reply is sent.
            drop(engine.wait_durable(position, Box::new(acknowledge)));
        }
    }

    /// Returns whether something was written.
    fn write(&mut self, change: Change) -> bool {
        let before = self.state();
        let mut writes = Writes {
            rng: self.rng,
            plan: &self.process.machine.plan,
            state: &before,
            last_id: self.last_id,
            written: self.process.engine().written(),
        };
        let Some(writes) = writes.draw(change) else { return false };
        let mut after = before.clone();
        let commands: Vec<_> = writes.into_iter().map(|write| after.apply(write)).collect();
        for (db, command) in &commands {
            log::info!("  db {db}: {:.70} ({} bytes)", command.join(" "), command.concat().len());
        }
        self.history.lock().states.push(after.clone());
        let written = self.process.engine().written();
        let reply = self.process.write(&commands);
        if self.allow(reply).is_none() {
            self.history.lock().states.pop();
            return false;
        }
        if change == Change::ExceedSegment {
            let backlog = written.saturating_sub(self.process.engine().durable());
            assert!(backlog <= self.max_undurable, "a write has passed {backlog} unsynced bytes");
        }
        if after.values != before.values {
            self.reply(|state| state.values == after.values);
        }
        true
    }

    /// Prefers a key whose change is not durable yet.
    fn read_recent(&mut self) {
        let state = self.state();
        let history = self.history.lock();
        let durable = &history.states[history.acknowledged].values;
        let keys: Vec<Key> = durable.keys().chain(state.values.keys()).copied().collect();
        let changed = keys.iter().copied().find(|key| durable.get(key) != state.values.get(key));
        drop(history);
        changed.or(self.rng.choice(keys)).into_iter().for_each(|key| self.read(key));
    }

    fn read(&mut self, key: Key) {
        let expected = self.state().reading(key);
        match self.process.read(key) {
            Ok(found) => assert!(found == expected, "{key:?} has the wrong value"),
            // The value may wait for disk space.
            Err(error) if self.is_disk_limited && error.starts_with("MISCONF") => return,
            Err(error) => return assert!(self.has_disk_failed(), "{key:?}: {error}"),
        }
        self.reply(|state| state.reading(key) == expected);
    }

    fn outgrow(&mut self) {
        while self.write(Change::Grow) {
            self.write(Change::Set);
            for command in ["DBSIZE", "INFO"] {
                let reply = self.process.ask(command);
                self.allow(reply);
            }
        }
        self.sync();
        self.note_sequence();
        clock::pass(1001);
        if self.rng.bool() {
            self.write(Change::RebuildGrown);
            self.sync();
            self.note_sequence();
        }
        // Every later check would read it.
        if !one_in(self.rng, 4) {
            self.write(Change::DeleteGrown);
        }
    }

    fn outlive_keys(&mut self) {
        clock::pass_deadline();
        if !one_in(self.rng, 4) {
            // The background removes keys only once it trusts the clock.
            [CLOCK_SETTLING_MS, 1001, 1001].into_iter().for_each(clock::pass);
        }
        if one_in(self.rng, 4) {
            return;
        }
        let mut state = self.state();
        std::mem::take(&mut state.unobserved).into_iter().for_each(|key| self.read(key));
        if self.sync() && !self.has_disk_failed() {
            let mut history = self.history.lock();
            history.states.push(state);
            history.acknowledge_all();
        }
    }

    /// The feed must name every key that has changed since its cursor, also in earlier lives.
    fn read_feed(&mut self) {
        if !self.sync() {
            return;
        }
        let state = self.state();
        let saved = self.history.lock().feed.take();
        let (mut cursor, earlier) = saved.unwrap_or_else(|| ("$".into(), state.clone()));
        let mut events = Vec::new();
        loop {
            let reply = self.process.ask(&format!("FERRICSTORE.CHANGES {cursor}"));
            // Compaction may have removed that part of the log.
            if reply.as_ref().is_err_and(|error| error.starts_with("NOCURSOR")) {
                return;
            }
            let Some(mut texts) = self.allow(reply) else { return };
            if std::mem::replace(&mut cursor, texts.remove(0)) == cursor {
                break;
            }
            events.append(&mut texts);
        }
        let earlier = earlier.at(now_ms()).values;
        for key in earlier.keys().chain(state.values.keys()) {
            if earlier.get(key) != state.values.get(key) {
                let signs = [&key.name(), "flush", "swap"];
                assert!(events.iter().any(|it| signs.contains(&&**it)), "the feed omits {key:?}");
                mark("the feed reports a change");
            }
        }
        self.history.lock().feed = Some((cursor, state));
    }

    fn fill_disk(&mut self) {
        let Machine { disk, plan, .. } = &self.process.machine;
        disk.disk_full_after(disk.used() + pick(self.rng, &[0, 1, 4, 24]) * plan.segment_bytes / 4);
        self.is_disk_limited = true;
    }

    /// Writes must resume once there is space.
    fn free_disk(&mut self) {
        self.process.machine.disk.disk_full_after(UNLIMITED_BYTES);
        let deadline = Deadline::start();
        while self.is_disk_limited && !self.has_disk_failed() {
            clock::pass(1001);
            if self.write(Change::Set) && self.sync() {
                return mark("writes resume");
            }
            deadline.check("writes resume");
        }
    }

    /// The store's own checks must have found nothing.
    fn inspect(&self) {
        let stats = self.process.engine().stats();
        assert_eq!(stats.damaged_keys, 0, "{:?}", self.process.engine().damaged(10));
        if stats.cloud.is_some_and(|cloud| cloud.remote_segments > 0) {
            mark("a life ends with remote segments");
        }
        if stats.page_records > 0 {
            mark("a life ends with pages");
        }
    }

    /// Returns whether the disk was healthy.
    fn close(&self) -> bool {
        // With it, the close would never end if the closing frame's segment gets no file.
        sim::probe::set_broken(AWAITS_EMPTY_SEGMENT, false);
        let closed = self.process.engine().close().map_err(|error| error.to_string());
        self.allow(closed).inspect(|()| self.history.lock().acknowledge_all());
        !self.is_disk_limited && !self.has_disk_failed()
    }
}

//! The checks of what a life has left. They work on copies, so that they repair nothing.

use std::path::Path;
use std::time::Duration;

use fastrand::Rng;
use ferric_engine::history::{Appender, LogPosition};
use ferric_engine::tools::{self, Impact};
use ferric_runtime::sim::{self, probe::mark};
use ferric_test_support::Deadline;

use crate::coverage::{Coverage, EVENTS, Event, LogEnd, SOURCES, Source};
use crate::damage::Unreadable;
use crate::files::{self, DIR};
use crate::history::History;
use crate::kinds::{Item, Kind};
use crate::machine::Machine;
use crate::model::{Contents, Key, State, Write, differences};
use crate::plan::{Settings, one_in, pick};
use crate::process::Process;
use crate::{archive, clock};

/// No life writes this key.
const PROBE_KEY: Key = Key { db: 0, kind: Kind::String, number: u8::MAX };
const SALVAGE_DIR: &str = "/salvaged";

pub struct Checks<'c> {
    pub rng: &'c mut Rng,
    pub machine: &'c Machine,
    pub history: &'c mut History,
    pub settings: Settings,
    /// The log may end as an old release left it, so the sources can continue differently.
    pub is_old: bool,
}

/// What one copy has recovered.
struct Recovery {
    source: Source,
    event: Event,
    position: LogPosition,
    contents: Contents,
}

impl Checks<'_> {
    /// All sources of the index give the same permitted state, and continue in the same place.
    pub fn recoveries(&mut self, coverage: &mut Coverage) -> LogEnd {
        assert_intact(self.machine);
        let sources: &[Source] = match files::checkpoints(&self.machine.disk).len() {
            0 => &[Source::Rebuild],
            1 => &[Source::Newest, Source::Rebuild],
            _ => &SOURCES,
        };
        let all: Vec<Recovery> = sources.iter().map(|source| self.recover(*source)).collect();
        self.history.resolve(&all[0].contents);
        let is_comparable = |it: &&Recovery| it.event != Event::Conversion;
        let first = all.iter().find(is_comparable).unwrap_or(&all[0]);
        let segment_bytes = self.machine.plan.segment_bytes;
        let end = files::log_end(&self.machine.disk, segment_bytes, first.position.frame);
        let committed = self.history.committed;
        for Recovery { source, event, position, contents } in &all {
            let what = format!("{end:?}, {source:?}, {event:?}");
            let expected = &all[0].contents;
            assert!(contents == expected, "{what} differs:{}", differences(contents, expected));
            assert!(position.frame >= committed.frame, "{what}: {position:?} < {committed:?}");
            if !self.is_old {
                let is_after = position.address >= committed.address;
                assert!(is_after, "{what}: {position:?} < {committed:?}");
                // A node has begun its term with a frame.
                if *event != Event::Conversion {
                    assert_eq!(*position, first.position, "{what} and {:?}", first.source);
                }
            }
            coverage.add_cell(end, *source, *event);
        }
        end
    }

    /// Prepares a start from this source, or the next one that the store has.
    fn steer(&mut self, machine: &Machine, source: Source) -> (Settings, Option<Unreadable>) {
        let count = match source {
            Source::Newest => return (self.settings, None),
            Source::Rebuild if self.rng.bool() => return (self.settings.with_other_shards(), None),
            Source::Older => 1,
            Source::Rebuild => 2,
        };
        (self.settings, Some(Unreadable::checkpoints(self.rng, &machine.disk, count)))
    }

    /// Opens a copy, lets one event happen, crashes, and opens the result another way.
    fn recover(&mut self, wanted: Source) -> Recovery {
        let copy = self.machine.copy();
        let (settings, unreadable) = self.steer(&copy, wanted);
        let event = pick(self.rng, &EVENTS);
        log::info!("copy: {wanted:?}, {event:?}, {} shards, {unreadable:?}", settings.shards);
        let start = if event == Event::Conversion { Process::start_node } else { Process::start };
        let mut process = start(&copy, settings).expect("a copy starts");
        let position = process.engine().committed();
        let source = process.source();
        unreadable.inspect(|it| it.heal(&copy.disk));

        let mut written = State::default();
        let result = match event {
            Event::Backup => process.back_up().expect("a backup"),
            Event::Snapshot => copy_snapshot(&process),
            Event::Nothing => {
                let has_stale = files::has_header_from(&copy.disk, position.frame);
                assert!(!has_stale, "a later write could revive a discarded frame");
                copy.after_power_cut(self.rng)
            }
            Event::SmallWrite | Event::LargeWrite | Event::Conversion => {
                let is_large = event == Event::LargeWrite;
                let eighths = if is_large { pick(self.rng, &[7, 9]) } else { 0 };
                let item = Item::new(self.rng, 0, copy.plan.segment_bytes as usize * eighths / 8);
                let command = written.apply(Write::Set(PROBE_KEY, item, None));
                process.write(&[command]).expect("a copy takes a write");
                assert!(process.sync());
                let new = files::highest_sequence(&copy.disk.snapshot(), position.frame..u64::MAX);
                let old = self.history.sequence;
                assert!(new > old, "the sequence goes back from {old:?} to {new:?}");
                copy.after_power_cut(self.rng)
            }
        };
        // Only now, because reads can write.
        let mut contents = process.contents().expect("a copy is readable");
        process.discard();

        let others: Vec<Source> = SOURCES.into_iter().filter(|it| *it != source).collect();
        let other = pick(self.rng, &others);
        let (settings, unreadable) = self.steer(&result, other);
        log::info!("  was {source:?} at {position:?}; again: {other:?}, {unreadable:?}");
        let start = if one_in(self.rng, 4) { Process::start_node } else { start };
        let mut again = start(&result, settings).expect("a copy starts again");
        let next = again.engine().committed();
        assert!(next.frame >= position.frame, "{next:?} < {position:?}");
        again.assert_contents(&contents, "a copy's second start");
        if one_in(self.rng, 4) {
            assert_flush_frees_pages(&mut again);
        }
        again.discard();
        assert!(contents.remove(&PROBE_KEY) == written.reading(PROBE_KEY), "a write is missing");
        Recovery { source, event, position, contents }
    }

    /// A key that a client has seen expired stays gone when the clock is set back.
    pub fn clock_behind(&mut self, machine: &Machine) {
        // A full disk takes no expiry marks.
        if machine.plan.can_fill_disk() {
            return;
        }
        let state = self.history.current();
        let copy = machine.copy();
        let source = pick(self.rng, &SOURCES);
        let (settings, _) = self.steer(&copy, source);
        log::info!("clock behind: {source:?}");
        sim::set_wall_clock_lag(Duration::from_secs(pick(self.rng, &[3000, 100 * 86_400])));
        let mut process = Process::start(&copy, settings).expect("it starts with the clock behind");
        let is_certain = |key: &Key| key.kind != Kind::Fields && !state.unobserved.contains(key);
        let mut found = process.contents().expect("it is readable with the clock behind");
        let mut expected = state.contents();
        found.retain(|key, _| is_certain(key));
        expected.retain(|key, _| is_certain(key));
        assert!(found == expected, "with the clock behind:{}", differences(&found, &expected));
        process.discard();
        sim::set_wall_clock_lag(Duration::ZERO);
    }

    /// A stop right after a start loses nothing, however its threads are delayed.
    pub fn early_stop(&mut self) {
        log::info!("early stop");
        let copy = self.machine.copy();
        sim::probe::set_delays(Some(Box::new(|place| match place {
            "before chains are resolved" => Some(Duration::from_millis(1)),
            "while the threads are being stopped" => Some(Duration::from_millis(50)),
            _ => None,
        })));
        let settings = Settings { has_maintenance: true, ..self.settings };
        let process = Process::start(&copy, settings).expect("a copy starts");
        if self.rng.bool() {
            process.engine().compact_now(Box::new(drop));
        }
        process.engine().close().expect("a copy closes");
        sim::probe::set_delays(None);
        let stopped = copy.copy();
        process.discard();
        clock::avoid_deadline();
        let mut again = Process::start(&stopped, self.settings).expect("a copy starts again");
        again.assert_contents(&self.history.current().contents(), "a start after an early stop");
        again.discard();
    }

    /// The log of an emptied store returns to a short file, whatever its past.
    pub fn shrinking(&self) {
        let plan = &self.machine.plan;
        // A file is up to four times as long as its frames.
        let max_bytes = 4 * plan.tuning.initial_file_bytes;
        if max_bytes > plan.segment_bytes {
            return;
        }
        log::info!("shrinking");
        let copy = self.machine.copy();
        let settings = Settings { has_maintenance: true, writes_zeros: true, ..self.settings };
        let mut process = Process::start(&copy, settings).expect("a copy starts");
        // A log whose very first frame was torn keeps that file until it has a frame.
        if process.engine().committed().frame == 1 {
            process.ask("SET first write").expect("a write");
        }
        assert_flush_frees_pages(&mut process);
        let is_small = |_| {
            assert!(process.sync());
            clock::pass(10_000);
            let log = files::log_segments(&copy.disk).into_iter().map(files::segment_path);
            let lens = log.map(|it| files::read(&copy.disk, &it).len());
            lens.sum::<usize>() as u64 <= max_bytes
        };
        assert!(
            (0..40).any(is_small),
            "{} bytes in {:?}",
            copy.disk.used(),
            copy.disk.file_names()
        );
        mark("an emptied store shrinks");
        process.discard();
        clock::avoid_deadline();
    }

    /// The store still owns its archive. Returns a restore of that, with the archive.
    pub fn restore(&mut self) -> Machine {
        let copy = self.machine.copy();
        let source = pick(self.rng, &SOURCES);
        let (settings, _) = self.steer(&copy, source);
        log::info!("restore: {source:?}");
        let settings = Settings { is_archived: true, ..settings };
        let mut process = Process::start(&copy, settings).expect("a copy starts");
        archive::catch_up(&mut process);
        process.discard();
        let restored = archive::restore(&copy);
        self.assert_has(&restored, &self.history.current(), "the restored store");
        mark("the archive is restored");
        Machine { archive: copy.archive, ..restored }
    }

    pub fn salvage(&mut self) -> Machine {
        log::info!("salvage");
        let copy = self.machine.copy();
        tools::stat(Path::new(DIR), &mut copy.tool()).expect("`stat` describes the store");
        let report = tools::salvage(Path::new(DIR), Path::new(SALVAGE_DIR), &mut copy.tool());
        assert_eq!(report.expect("a salvage").changed, [], "an intact store is salvaged whole");
        let salvaged = copy.export(SALVAGE_DIR);
        self.assert_has(&salvaged, &self.history.current(), "the salvaged store");
        self.clock_behind(&salvaged);
        mark("the store is salvaged");
        salvaged
    }

    pub fn assert_has(&self, machine: &Machine, state: &State, what: &str) {
        assert_intact(machine);
        let mut process = Process::start(&machine.copy(), self.settings).expect(what);
        process.assert_contents(&state.at(clock::now_ms()).contents(), what);
        process.discard();
    }
}

/// `check` finds nothing worse than a torn hint or a lost checkpoint.
fn assert_intact(machine: &Machine) {
    if files::exists(&machine.disk, &files::path("STORE")) {
        let report = machine.copy().check().expect("`check` reads the store");
        assert_eq!(report.refusal, None);
        let found = report.corruptions;
        assert!(found.iter().all(|it| it.impact == Impact::Harmless), "`check` reports {found:?}");
    }
}

/// Copies a snapshot to a new machine, as a restore does.
fn copy_snapshot(process: &Process) -> Machine {
    let target = Machine::new(&process.machine.plan);
    let snapshot = process.engine().snapshot().expect("a snapshot");
    for file in &snapshot.files {
        let mut bytes = vec![0; file.verify().expect("an intact file") as usize];
        file.read(&mut bytes, 0).expect("a readable file");
        files::replace(&target.disk, &files::path(file.name()), &bytes);
    }
    let dir = Path::new(DIR);
    Appender::open(target.io(), dir, &snapshot.manifest, snapshot.position, snapshot.previous_end)
        .and_then(|mut appender| appender.sync())
        .expect("the snapshot can be continued");
    files::replace(&target.disk, &files::path("STORE"), &snapshot.manifest);
    target
}

fn assert_flush_frees_pages(process: &mut Process) {
    let deadline = Deadline::start();
    process.ask("FLUSHALL").expect("a flush");
    while process.engine().stats().page_records > 0 {
        mark("a flush frees pages");
        deadline.check("a flush has freed all pages");
        assert!(process.sync());
        process.engine().tidy_pages();
        clock::pass(1001);
    }
}

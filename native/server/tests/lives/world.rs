//! One seed's store, and what happens to it between its lives.

use std::sync::Arc;

use fastrand::Rng;
use ferric_runtime::sim::probe::{mark, set_broken};

use crate::checks::Checks;
use crate::course::End;
use crate::coverage::{Coverage, LogEnd};
use crate::damage::{self, Unreadable};
use crate::history::History;
use crate::life::{self, Remains};
use crate::machine::Machine;
use crate::model::State;
use crate::plan::{Plan, Settings, one_in, pick};
use crate::process::{BACKUP_DIR, Process};
use crate::{archive, clock, files};

/// With the first of these faults the engine writes as release 0.3.0 did, and with all as 0.2.0.
const OLD_FAULTS: [&str; 3] = [
    "no opening frame",
    "the durable position enters a segment without a file",
    life::AWAITS_EMPTY_SEGMENT,
];

/// Switches on the first `count` old faults, and the others off unless they are under test.
fn set_old_faults(count: usize, tested: Option<&str>) {
    for (index, name) in OLD_FAULTS.into_iter().enumerate() {
        set_broken(name, index < count || tested == Some(name));
    }
}

pub struct World {
    rng: Rng,
    /// The deliberate fault that the checks should detect.
    fault: Option<&'static str>,
    machine: Machine,
    history: History,
    shards: u16,
    log_end: LogEnd,
    last_id: u64,
    /// See [`Checks::is_old`].
    is_old: bool,
    pub coverage: Coverage,
}

impl World {
    pub fn new(seed: u64, fault: Option<&'static str>) -> World {
        let mut rng = Rng::with_seed(seed);
        let plan = Arc::new(Plan::draw(&mut rng));
        log::info!("{plan:?}");
        fault.inspect(|name| set_broken(name, true));
        World {
            shards: rng.u16(1..=3),
            rng,
            fault,
            machine: Machine::new(&plan),
            history: History::starting_with(State::default()),
            log_end: LogEnd::NoFile,
            last_id: 0,
            is_old: false,
            coverage: Coverage::default(),
        }
    }

    /// Runs the next life, and checks what it leaves.
    pub fn live(&mut self) {
        mark("a life begins");
        let World { rng, machine, .. } = self;
        clock::pass(pick(rng, &[0, 0, 2000, 360_000]));
        clock::avoid_deadline();
        if one_in(rng, 6) {
            self.shards = rng.u16(1..=3);
        }
        let settings = Settings::draw(rng, &machine.plan, self.shards);
        let lost = if one_in(rng, 6) { rng.usize(1..=2) } else { 0 };
        let unreadable = Unreadable::checkpoints(rng, &machine.disk, lost);
        let old_faults = if machine.plan.has_old_lives { pick(rng, &[0, 1, 1, 3, 3]) } else { 0 };
        log::info!("{old_faults} old faults, {lost} checkpoints lost, {unreadable:?}");

        set_old_faults(old_faults, self.fault);
        let remains = life::run(
            rng,
            machine,
            self.history.clone(),
            settings,
            self.log_end,
            &mut self.last_id,
        );
        set_old_faults(0, self.fault);
        self.is_old = old_faults > 0 || self.is_old && !remains.has_written;
        unreadable.heal(&remains.machine.disk);
        files::clear(&remains.machine.disk, BACKUP_DIR).expect("an unfinished backup is removed");
        log::debug!("files: {:?}", remains.machine.disk.file_names());
        self.examine(remains, settings.quiet());
    }

    /// Runs the checks, and chooses the store for the next life.
    fn examine(&mut self, remains: Remains, settings: Settings) {
        clock::avoid_deadline();
        self.machine = remains.machine;
        self.history = remains.history;
        let World { rng, machine, history, .. } = self;
        let mut checks = Checks { rng, machine, history, settings, is_old: self.is_old };
        self.log_end = checks.recoveries(&mut self.coverage);
        if remains.is_closed && checks.history.committed.frame > 1 {
            assert!(files::has_closing_frame(&machine.disk), "the last write could pass for torn");
        }
        let state = checks.history.current();
        if one_in(checks.rng, 3) || files::has_fuzzy_checkpoint(&machine.disk) {
            let expected = state.contents();
            damage::check(checks.rng, &machine.copy(), settings, &expected, remains.is_closed);
        }
        let has_expired = remains.end == End::Expiry;
        if has_expired || one_in(checks.rng, 8) {
            checks.clock_behind(machine);
        }
        if one_in(checks.rng, 30) {
            damage::check_open_segment(&machine.copy(), settings);
        }
        if one_in(checks.rng, 15) {
            checks.shrinking();
        }
        if one_in(checks.rng, 10) {
            checks.early_stop();
        }
        let mut successors = Vec::new();
        if let Some((backup, state)) = remains.backup {
            checks.assert_has(&backup, &state, "the backup");
            successors.push((Machine { archive: Arc::clone(&machine.archive), ..backup }, state));
        }
        if files::exists(&machine.disk, &files::path("STORE")) {
            if machine.plan.has_archive && !remains.may_lose_archive && one_in(checks.rng, 3) {
                successors.push((checks.restore(), state.clone()));
            }
            if one_in(checks.rng, if has_expired { 3 } else { 16 }) {
                successors.push((checks.salvage(), state));
            }
        }
        if let Some((machine, state)) = self.rng.choice(successors)
            && one_in(&mut self.rng, 4)
        {
            self.continue_with(machine, state, settings);
        } else if remains.may_lose_archive {
            self.take_over_archive(settings);
        }
    }

    /// Replaces the store with a backup, a restore or a salvage, as an operator would.
    fn continue_with(&mut self, machine: Machine, state: State, settings: Settings) {
        log::info!("the store is replaced");
        mark("the store is replaced");
        self.history = History::starting_with(state);
        self.machine = machine;
        if self.machine.plan.has_archive {
            self.take_over_archive(settings);
        }
    }

    fn take_over_archive(&mut self, settings: Settings) {
        let settings = Settings { is_archived: true, ..settings };
        let mut process = Process::start(&self.machine, settings).expect("the store starts");
        // `catch_up` checks the outcome.
        process.archiving.iter().for_each(|it| it.archiver.take_over(Box::new(drop)));
        archive::catch_up(&mut process);
        self.machine = self.machine.copy();
        process.discard();
    }
}

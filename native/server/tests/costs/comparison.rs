//! Measures examples at two sizes, and reports the costs that grow too much.

use std::fmt::{self, Display};

use ferric_runtime::sim;
use ferric_test_support::from_env;

use crate::example::{self, Example, Words, words};
use crate::meter::Meter;
use crate::scenario::{Growth, Scenario};
use crate::world::{Costs, Count, Mode, Storage, World};

/// How much larger the second size is.
const FACTOR: usize = 10;

/// An example that seems too costly runs again, and its lowest cost counts. Some work is rare and
/// pays for many commands: a table grows, a script is compiled, or a value gets a new base.
const MAX_RUNS: usize = 4;

/// A short collection becomes an object when its changes have cost the log 8 KiB.
const MAX_RUNS_IF_SHORT: usize = 24;

/// One example in one scenario and mode.
#[derive(Clone, Copy)]
pub struct Case<'e> {
    pub scenario: Scenario,
    pub example: &'e Example,
    pub mode: Mode,
    growth: Growth,
}

impl Case<'_> {
    /// The counts that are compared.
    fn counts(self) -> &'static [Count] {
        match self.scenario.storage() {
            // The work on a short value is bounded by its length, but its rewrites fill the log.
            Storage::Short => &[Count::BytesLogged],
            Storage::Cold => &[Count::BytesRead],
            // Buffers are kept up to some length, so a long reply allocates out of proportion.
            _ if self.growth == Growth::Linear => &[Count::Instructions, Count::BytesLogged],
            _ => &Count::ALL,
        }
    }

    /// The highest count at the larger size. The margin covers where an element happens to lie in
    /// its chunk or page, how full that is, and longer numbers.
    fn limit(self, count: Count, small: u64) -> u64 {
        let margin = match count {
            Count::Instructions => 10_000,
            Count::BytesAllocated => match self.scenario {
                Scenario::Value(subject, _) if subject.has_scattered_cells => 64 << 10,
                // The smaller value's pages do not fill one block of its directory.
                Scenario::Value(_, Storage::Paged) => 16 << 10,
                // In the smaller value, it may draw from the chunk that the change has copied.
                _ if self.example.name.starts_with("SPOP") => 8 << 10,
                _ => 2 << 10,
            },
            Count::BytesLogged => 64,
            // Pages are read ahead, and the smaller value may still be in memory.
            Count::BytesRead => 128 << 10,
        };
        match self.growth {
            Growth::Flat => small + small / 2 + margin,
            Growth::Linear => small * 20 + margin,
        }
    }

    fn max_runs(self) -> usize {
        match self.scenario.storage() {
            Storage::Short => MAX_RUNS_IF_SHORT,
            // Each run begins with the same files.
            Storage::Cold => 1,
            _ => MAX_RUNS,
        }
    }
}

impl Display for Case<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {:?}", self.scenario.name(), self.example.name, self.mode)
    }
}

/// A cost that has grown too much.
pub struct Finding {
    pub case: Case<'static>,
    pub count: Count,
    pub small: u64,
    pub large: u64,
}

impl Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Finding { case, count, small, large } = self;
        write!(f, "{case}: {count:?} grow from {small} to {large}")
    }
}

/// Runs scenarios, and collects what is wrong.
pub struct Comparison {
    examples: &'static [Example],
    meter: Meter,
    /// Only the cases whose description has this text run, and their counts are printed.
    pub only: Option<String>,
    pub findings: Vec<Finding>,
    /// The cases that did not get the reply that they expect.
    pub errors: Vec<String>,
}

impl Comparison {
    pub fn new() -> Comparison {
        Comparison {
            examples: example::all().leak(),
            meter: Meter::new(),
            only: from_env("FERRIC_COSTS_ONLY"),
            findings: Vec::new(),
            errors: Vec::new(),
        }
    }

    pub fn run(&mut self, scenario: Scenario) {
        if let Scenario::Value(..) = scenario {
            sim::run(1, || self.run_at(scenario, 100, &[Growth::Flat]));
            // These go through the whole value, and would take most of the time at its full size.
            sim::run(1, || self.run_at(scenario, 100 / FACTOR, &[Growth::Linear]));
        } else {
            sim::run(1, || self.run_at(scenario, 100, &[Growth::Flat, Growth::Linear]));
        }
    }

    /// Runs the examples with these growths. The smaller sizes are `percent` of the listed ones.
    fn run_at(&mut self, scenario: Scenario, percent: usize, growths: &[Growth]) {
        let percents = [percent, percent * FACTOR];
        let is_short = scenario.storage() == Storage::Short;
        let mut worlds = None;
        for part in scenario.parts() {
            // The change would hide what the command itself logs.
            let change = if is_short { &[] } else { part.subject.change };
            let change: Vec<Words> = change.iter().copied().map(words).collect();
            let mut cases = self.cases(scenario, &part.sections);
            cases.retain(|case| growths.contains(&case.growth));
            for (number, case) in cases.into_iter().enumerate() {
                let worlds = worlds.get_or_insert_with(|| percents.map(|it| scenario.open(it)));
                if number == 0 || is_short {
                    for (world, percent) in worlds.iter_mut().zip(percents) {
                        scenario.fill(world, part.subject, percent);
                    }
                }
                if let Err(error) = self.compare(case, &change, worlds) {
                    self.errors.push(format!("{case}: {error}"));
                    worlds.iter_mut().for_each(|world| drop(world.reconnect()));
                }
            }
        }
    }

    fn cases(&self, scenario: Scenario, sections: &[&str]) -> Vec<Case<'static>> {
        let mut cases = Vec::new();
        for section in sections {
            let examples: Vec<_> =
                self.examples.iter().filter(|it| it.section == *section).collect();
            // Alone comes first, because the others' change turns a string into an object.
            for &mode in scenario.modes() {
                for &example in examples.iter().filter(|it| mode.is_open_to(it)) {
                    let growth = scenario.growth_of(example);
                    cases.extend(growth.map(|growth| Case { scenario, example, mode, growth }));
                }
            }
        }
        // What a flush removes would be missing in the next mode.
        cases.sort_by_key(|case| case.example.name.contains("FLUSH"));
        if let Some(only) = &self.only {
            cases.retain(|case| only.split('|').any(|it| case.to_string().contains(it)));
        }
        cases
    }

    fn compare(
        &mut self,
        case: Case<'static>,
        change: &[Words],
        worlds: &mut [World; 2],
    ) -> Result<(), String> {
        let storage = case.scenario.storage();
        let mut lowest: [Costs; 2] = [[u64::MAX; Count::ALL.len()]; 2];
        let mut findings = Vec::new();
        for _ in 0..case.max_runs() {
            for (world, lowest) in worlds.iter_mut().zip(&mut lowest) {
                let mut copy = (storage == Storage::Cold).then(|| world.cold_copy());
                let world = copy.as_mut().unwrap_or(world);
                let costs = world.measure(case.example, case.mode, change, &mut self.meter)?;
                *lowest = std::array::from_fn(|at| lowest[at].min(costs[at]));
            }
            findings.clear();
            for &count in case.counts() {
                let [small, large] = lowest.map(|costs| costs[count as usize]);
                if large > case.limit(count, small) {
                    findings.push(Finding { case, count, small, large });
                }
            }
            if findings.is_empty() {
                break;
            }
        }
        if self.only.is_some() {
            eprintln!("{case}: {:?} and {:?}", lowest[0], lowest[1]);
        }
        self.findings.append(&mut findings);
        Ok(())
    }
}

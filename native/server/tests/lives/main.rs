//! Takes one store through many lives, each of which continues from what the last one left.
//! README.md describes the actions and the checks.

mod archive;
mod checks;
mod clock;
mod course;
mod coverage;
mod damage;
mod files;
mod history;
mod kinds;
mod life;
mod machine;
mod model;
mod plan;
mod process;
#[path = "../../../engine/tests/common/processor.rs"]
mod processor;
mod world;
mod writes;

use std::panic::{self, catch_unwind};
use std::sync::Once;

use ferric_runtime::sim::{self, probe};
use ferric_test_support::{first_seed, from_env, rounds};

use coverage::Coverage;
use world::World;

const LIVES_PER_SEED: u32 = 30;
const DEFAULT_SEEDS: u64 = 4;
/// The engine survives a panic of one of its threads, so the hook leaves this mark.
const PANIC_MARK: &str = "a thread has panicked";

struct Trace;

impl log::Log for Trace {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        eprintln!("{:5} {}", record.level(), record.args());
    }

    fn flush(&self) {}
}

fn set_up() {
    if let Some(level) = from_env("FERRIC_TEST_TRACE") {
        log::set_logger(&Trace).expect("the only logger");
        log::set_max_level(level);
    }
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        report(panic);
        if std::thread::current().name().is_some_and(|name| name.starts_with("ferric-")) {
            probe::mark(PANIC_MARK);
        }
    }));
}

/// For [`processor`]: these tests are always simulated.
fn wants_real_threads() -> bool {
    false
}

/// Runs all lives of one seed. `None` if a check fails.
fn run(seed: u64, fault: Option<&'static str>) -> Option<Coverage> {
    static SET_UP: Once = Once::new();
    SET_UP.call_once(set_up);
    let _processor = processor::one_processor();
    let simulate = || {
        let mut world = World::new(seed, fault);
        for number in 1..=LIVES_PER_SEED {
            log::info!("=== seed {seed}, life {number}");
            world.live();
            let marks = probe::take_marks();
            assert!(!marks.contains_key(PANIC_MARK), "{PANIC_MARK}");
            world.coverage.add_marks(marks);
        }
        world.coverage
    };
    catch_unwind(|| sim::run(seed, simulate)).ok()
}

#[test]
#[ignore = "slow"]
fn a_store_keeps_its_data_through_all_its_lives() {
    let fault = from_env::<String>("FERRIC_TEST_BROKEN").map(|name| &*name.leak());
    let first = first_seed();
    let count = from_env("FERRIC_TEST_SEEDS").unwrap_or_else(|| rounds(DEFAULT_SEEDS));
    let mut total = Coverage::required();
    for seed in first..first + count {
        let Some(coverage) = run(seed, fault) else {
            print!("{total}");
            panic!("seed {seed} has failed; replay it with `scripts/check lives --seed {seed}`");
        };
        total.merge(coverage);
    }
    print!("{total}");
}

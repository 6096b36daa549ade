//! Three to five nodes in one process, driven by one seed. See "Tests" in ../../README.md.
#![allow(missing_docs, clippy::unwrap_used)]

mod broken;
mod checks;
mod clocks;
#[path = "../../../engine/tests/common/mod.rs"]
mod common;
mod disk;
mod faults;
mod groups;
mod host;
mod links;
mod mistakes;
mod model;
mod network;
mod node;
mod operator;
mod readers;
mod real;
mod regressions;
mod rollbacks;
mod scripted;
mod seeds;
mod snapshots;
mod store;
mod world;

use ferric_runtime::sim;
use ferric_test_support::{first_seed, from_env};
use log::LevelFilter;
use std::ops::Range;
use std::panic::{self, AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, Once};

use broken::Broken;
use checks::Outcome;
use world::{Kind, POSITION, READER_SEEDS, SECOND_VERSION_SEEDS, Summary, World};

/// A test stops after this many failing seeds.
const MAX_FAILURES: usize = 20;
/// A broken rule must be caught within this many seeds.
const MAX_MODEL_ATTEMPTS: u64 = 3000;
const MAX_REAL_ATTEMPTS: u64 = 100;

/// Prints what the nodes log up to this level, and what happens to them, with the simulated time.
struct Trace(LevelFilter);

impl log::Log for Trace {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        let (now, at) = POSITION.get();
        let line = record.args().to_string();
        if record.level() <= self.0 {
            println!("{now:6} n{at} {line}");
        }
        // A node recovers from its own checks, so nothing else would show a false alarm.
        assert!(!line.contains("an invariant is violated"), "{line}");
    }

    fn flush(&self) {}
}

/// The number of seeds that the variable `count` gives, starting at `FERRIC_TEST_SEED`.
fn seeds(count: &str, default_count: u64) -> Range<u64> {
    let first = first_seed();
    first..first.saturating_add(from_env(count).unwrap_or(default_count))
}

fn run(seed: u64, kind: Kind, broken: Option<Broken>, summary: &mut Summary) -> Outcome {
    let run = AssertUnwindSafe(|| World::run(seed, kind, broken, summary));
    let run = || catch_unwind(run).unwrap_or_else(|_| Err("panic: see above".into()));
    if kind == Kind::Model {
        return run();
    }
    let (outcome, digest) = simulate(seed, run);
    summary.digest ^= digest;
    outcome
}

/// Runs a world and the threads of its stores on a virtual clock. Also returns the digest.
fn simulate(seed: u64, run: impl FnOnce() -> Outcome + Send) -> (Outcome, u64) {
    /// Epoch reclamation is global, so simultaneous runs would affect each other.
    static EXCLUSIVE: Mutex<()> = Mutex::new(());
    /// An engine outlives the panic of one of its threads, which must still fail the run.
    static HAS_PANICKED: AtomicBool = AtomicBool::new(false);
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            HAS_PANICKED.fetch_or(sim::is_active(), Ordering::Relaxed);
            print(info);
        }));
    });
    let _exclusive = EXCLUSIVE.lock();
    HAS_PANICKED.store(false, Ordering::Relaxed);
    let (outcome, digest) = sim::run(seed, || (run(), sim::digest()));
    let has_panicked = HAS_PANICKED.load(Ordering::Relaxed);
    (if has_panicked { Err("panic: see above".into()) } else { outcome }, digest)
}

fn watch_logs() {
    let level = from_env("FERRIC_TEST_TRACE").unwrap_or(LevelFilter::Off);
    if log::set_boxed_logger(Box::new(Trace(level))).is_ok() {
        log::set_max_level(level.max(LevelFilter::Warn));
    }
}

fn hold_invariants(kind: Kind, seeds: Range<u64>) -> Summary {
    watch_logs();
    let mut summary = Summary::default();
    let fails = |seed: &u64| {
        let outcome = run(*seed, kind, None, &mut summary);
        outcome.inspect_err(|error| println!("seed {seed}: {error}")).is_err()
    };
    let failed: Vec<u64> = seeds.clone().filter(fails).take(MAX_FAILURES).collect();
    assert!(failed.is_empty(), "{failed:?} failed; repeat with `scripts/check simulate --seed`");
    println!("{kind:?}, seeds {seeds:?}: {summary:?}");
    summary
}

/// The same number of seeds, taken from those that have readers on all nodes.
fn with_readers(seeds: Range<u64>) -> Range<u64> {
    let first = READER_SEEDS + seeds.start % READER_SEEDS;
    first..first + (seeds.end - seeds.start)
}

#[test]
#[ignore = "slow"]
fn invariants_hold_with_model_stores() {
    hold_invariants(Kind::Model, seeds("FERRIC_TEST_SEEDS", 150));
}

#[test]
#[ignore = "slow"]
fn invariants_hold_with_real_stores() {
    let seeds = seeds("FERRIC_TEST_STORES", 10);
    let mut missing = hold_invariants(Kind::Real, seeds.clone()).engines.zeros();
    if seeds.clone().count() < 10 {
        return;
    }
    // Ten runs may miss one of the rarer faults.
    for seed in (seeds.end..).take(MAX_REAL_ATTEMPTS as usize) {
        if missing.is_empty() {
            return;
        }
        let zeros = hold_invariants(Kind::Real, seed..seed + 1).engines.zeros();
        missing.retain(|name| zeros.contains(name));
    }
    assert!(missing.is_empty(), "no run had {missing:?}");
}

#[test]
#[ignore = "slow"]
fn invariants_hold_with_model_stores_and_follower_reads() {
    let seeds = with_readers(seeds("FERRIC_TEST_SEEDS", 60));
    let summary = hold_invariants(Kind::Model, seeds.clone());
    assert!(seeds.count() < 10 || summary.follower_reads > 0);
}

#[test]
#[ignore = "slow"]
fn invariants_hold_with_real_stores_and_follower_reads() {
    let seeds = with_readers(seeds("FERRIC_TEST_STORES", 4));
    let summary = hold_invariants(Kind::Real, seeds.clone());
    assert!(seeds.count() < 4 || summary.follower_reads > 0 && summary.scans > 0);
}

#[test]
#[ignore = "slow"]
fn invariants_hold_while_a_cluster_of_version_2_is_upgraded() {
    for (kind, seeds) in [
        (Kind::Model, seeds("FERRIC_TEST_SEEDS", 40)),
        (Kind::Real, seeds("FERRIC_TEST_STORES", 2)),
    ] {
        let first = SECOND_VERSION_SEEDS.start + seeds.start % READER_SEEDS;
        hold_invariants(kind, first..first + (seeds.end - seeds.start));
    }
}

#[test]
#[ignore = "slow"]
fn a_seed_repeats_its_run() {
    for (kind, seeds) in [(Kind::Model, 1..5), (Kind::Real, seeds("FERRIC_TEST_REPEATS", 2))] {
        let summary = |seed| {
            let mut summary = Summary::default();
            (run(seed, kind, None, &mut summary), summary)
        };
        seeds.for_each(|seed| assert_eq!(summary(seed), summary(seed), "{kind:?}, seed {seed}"));
    }
}

fn catch(run: impl Fn(u64, Broken) -> Outcome, rules: &[(Broken, &str, u64)], attempts: u64) {
    let only: Option<String> = from_env("FERRIC_TEST_RULE");
    let is_missed = |(rule, expected, likely): &&(Broken, &str, u64)| {
        if only.as_ref().is_some_and(|only| *only != format!("{rule:?}")) {
            return false;
        }
        let caught =
            [*likely].into_iter().chain(seeds("FERRIC_TEST_ATTEMPTS", attempts)).find(|seed| {
                run(*seed, *rule).is_err_and(|error| {
                    println!("{rule:?}, seed {seed}: {}", error.lines().next().unwrap_or_default());
                    error.starts_with(expected)
                })
            });
        caught.is_none()
    };
    let missed: Vec<_> = rules.iter().filter(is_missed).collect();
    assert!(missed.is_empty(), "{missed:?}");
}

#[test]
#[ignore = "slow"]
fn broken_rules_are_caught_with_model_stores() {
    let run = |seed, rule| run(seed, Kind::Model, Some(rule), &mut Summary::default());
    catch(run, &broken::WITH_MODELS, MAX_MODEL_ATTEMPTS);
}

#[test]
#[ignore = "slow"]
fn broken_rules_are_caught_with_real_stores() {
    let run = |seed, rule| run(seed, Kind::Real, Some(rule), &mut Summary::default());
    catch(run, &broken::WITH_STORES, MAX_REAL_ATTEMPTS);
}

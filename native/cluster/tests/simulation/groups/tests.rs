//! Runs the seeds.

use std::mem::take;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use ferric_test_support::from_env;

use super::broken::{Broken, RULES};
use super::coverage::Coverage;
use super::{LARGE_RUN_INTERVAL, MAX_GROUPS, Run, Totals};
use crate::checks::Outcome;
use crate::regressions::assert_survives;
use crate::{MAX_FAILURES, MAX_MODEL_ATTEMPTS, seeds, watch_logs};

/// The number of seeds in every test run. Fewer need not cover every fault in every stage.
const QUICK_SEEDS: u64 = 300;

#[derive(Debug, Default, PartialEq, Eq)]
struct Report {
    totals: Totals,
    coverage: Coverage,
}

fn run(seed: u64, broken: Option<Broken>, report: &mut Report) -> Outcome {
    watch_logs();
    let mut run = Run::new(seed, broken, take(&mut report.totals), take(&mut report.coverage));
    let outcome = catch_unwind(AssertUnwindSafe(|| run.play()));
    let Run { world, ledger, mut totals, coverage, .. } = run;
    totals.large_runs += u64::from(ledger.active().count() == MAX_GROUPS);
    totals.elections += world.summary.elections;
    totals.snapshots += world.summary.snapshots;
    totals.handovers += ledger.handovers;
    totals.aborts += ledger.aborts;
    totals.simulated_ms += world.now;
    *report = Report { totals, coverage };
    let outcome = outcome.unwrap_or_else(|_| Err("panic: see above".into()));
    outcome.map_err(|error| format!("{error}, at {} ms", world.now))
}

fn hold_invariants(seeds: Range<u64>, report: &mut Report) {
    let fails = |seed: &u64| {
        run(*seed, None, report).inspect_err(|error| println!("seed {seed}: {error}")).is_err()
    };
    let failed: Vec<u64> = seeds.filter(fails).take(MAX_FAILURES).collect();
    let repeat = "scripts/check simulate --group-seed";
    assert!(failed.is_empty(), "{failed:?} failed; repeat with `{repeat}`");
}

#[test]
#[ignore = "slow"]
fn moves_keep_their_invariants_under_faults() {
    let (mut seeds, mut report) = (seeds("FERRIC_TEST_GROUPS", QUICK_SEEDS), Report::default());
    hold_invariants(seeds.clone(), &mut report);
    let is_complete = seeds.end - seeds.start >= QUICK_SEEDS;
    // A quick run may miss one of the rarer combinations.
    while is_complete
        && !report.coverage.missing().is_empty()
        && seeds.end - seeds.start < MAX_MODEL_ATTEMPTS
    {
        hold_invariants(seeds.end..seeds.end + 1, &mut report);
        seeds.end += 1;
    }
    println!("Groups, seeds {seeds:?}: {:?}\n{}", report.totals, report.coverage);
    assert!(!is_complete || report.coverage.missing().is_empty(), "a fault has missed a stage");
    assert!(!is_complete || report.totals.abandoned > 0 && report.totals.resumed > 0);
    assert!(!is_complete || report.totals.cold_starts.has_every_kind());
    let large = seeds.filter(|seed| seed.is_multiple_of(LARGE_RUN_INTERVAL));
    assert_eq!(report.totals.large_runs, large.count() as u64);
}

#[test]
#[ignore = "slow"]
fn a_seed_repeats_its_moves() {
    let report = |seed| {
        let mut report = Report::default();
        (run(seed, None, &mut report), report)
    };
    (1..6).for_each(|seed| assert_eq!(report(seed), report(seed), "seed {seed}"));
}

#[test]
#[ignore = "slow"]
fn broken_rules_of_sharding_are_caught() {
    assert!((1..=8).all(|invariant| RULES.iter().any(|rule| rule.1 == invariant)));
    let only: Option<String> = from_env("FERRIC_TEST_RULE");
    let is_missed = |(rule, _, expected, likely): &&(Broken, u8, &str, u64)| {
        let mut seeds =
            [*likely].into_iter().chain(seeds("FERRIC_TEST_ATTEMPTS", MAX_MODEL_ATTEMPTS));
        only.as_ref().is_none_or(|only| *only == format!("{rule:?}"))
            && !seeds.any(|seed| {
                run(seed, Some(*rule), &mut Report::default()).is_err_and(|error| {
                    println!("{rule:?}, seed {seed}: {}", error.lines().next().unwrap_or_default());
                    error.starts_with(expected)
                })
            })
    };
    let missed: Vec<_> = RULES.iter().filter(is_missed).collect();
    assert!(missed.is_empty(), "{missed:?}");
}

/// In this run, the last frame of a group without slots is a change of its members.
#[test]
fn a_store_learns_that_its_snapshot_is_committed_in_an_idle_cluster() {
    let run = |seed| run(seed, None, &mut Report::default());
    assert_survives(3034, "only the configuration proves the last frame's commit", run);
}

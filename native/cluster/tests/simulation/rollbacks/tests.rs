use std::panic::{AssertUnwindSafe, catch_unwind};

use super::{Counts, run};
use crate::broken::{self, Broken};
use crate::checks::Outcome;
use crate::{MAX_FAILURES, MAX_MODEL_ATTEMPTS, catch, seeds, watch_logs};

fn try_seed(seed: u64, broken: Option<Broken>, counts: &mut Counts) -> Outcome {
    let outcome = catch_unwind(AssertUnwindSafe(|| run(seed, broken, counts)));
    outcome.unwrap_or_else(|_| Err("panic: see above".into()))
}

#[test]
#[ignore = "slow"]
fn rolled_back_nodes_lose_nothing_silently() {
    watch_logs();
    let (seeds, mut counts) = (seeds("FERRIC_TEST_ROLLBACKS", 100), Counts::default());
    let fails = |seed: &u64| {
        let outcome = try_seed(*seed, None, &mut counts);
        outcome.inspect_err(|error| println!("seed {seed}: {error}")).is_err()
    };
    let failed: Vec<u64> = seeds.clone().filter(fails).take(MAX_FAILURES).collect();
    assert!(failed.is_empty(), "{failed:?}; repeat with `scripts/check simulate --rollback-seed`");
    println!("rollbacks, seeds {seeds:?}: {counts:?}");
    assert!(seeds.count() < 100 || counts.kept > 0 && counts.without_loss > 0);
}

#[test]
#[ignore = "slow"]
fn broken_rules_are_caught_with_rollbacks() {
    watch_logs();
    let run = |seed, rule| try_seed(seed, Some(rule), &mut Counts::default());
    catch(run, &broken::WITH_ROLLBACKS, MAX_MODEL_ATTEMPTS);
}

//! Seeds that have found bugs with model stores. A change can give a seed another run, so each test
//! also requires the mark of its situation.

use ferric_runtime::sim::{self, probe};

use crate::checks::Outcome;
use crate::world::{Kind, Summary};
use crate::{run, seeds, watch_logs};

/// Fails unless the run of `seed` keeps the invariants and passes the mark `situation`.
pub fn assert_survives(seed: u64, situation: &str, run: impl Fn(u64) -> Outcome + Sync) {
    watch_logs();
    let has_situation = |seed: &u64| {
        let (outcome, marks) = sim::run(*seed, || (run(*seed), probe::take_marks()));
        assert_eq!(outcome, Ok(()), "seed {seed}");
        marks.contains_key(situation)
    };
    if has_situation(&seed) {
        return;
    }
    let remedy = match seeds("FERRIC_TEST_ATTEMPTS", 0).find(has_situation) {
        Some(other) => format!("Use seed {other}"),
        None => "To search for another, set FERRIC_TEST_ATTEMPTS=100000".into(),
    };
    panic!("seed {seed} no longer reaches \"{situation}\". {remedy}");
}

fn with_models(seed: u64) -> Outcome {
    run(seed, Kind::Model, None, &mut Summary::default())
}

#[test]
fn a_copy_of_the_seed_survives_a_power_cut_while_a_snapshot_replaces_it() {
    assert_survives(578, "the move of a seed was interrupted", with_models);
}

#[test]
fn a_disk_is_healthy_as_soon_as_it_has_space_again() {
    assert_survives(14, "a former leader refuses writes after space was freed", with_models);
}

#[test]
fn a_follower_whose_log_has_failed_reopens_it_without_further_frames() {
    assert_survives(295, "a follower's log fails between frames", with_models);
}

#[test]
fn a_store_that_does_not_open_is_restored_by_a_leader_that_joined_later() {
    assert_survives(11311, "an unknown leader restores a store", with_models);
}

#[test]
fn a_store_that_is_lost_right_after_a_forced_recovery_does_not_count() {
    assert_survives(918, "a store is lost after a forced recovery", with_models);
}

#[test]
fn a_leader_whose_log_fails_before_it_serves_reopens_it() {
    assert_survives(22423, "a leader's log fails before it serves", with_models);
}

#[test]
fn a_corrupt_leader_resigns_before_it_serves() {
    assert_survives(464, "a corrupt leader does not serve yet", with_models);
}

#[test]
fn a_follower_is_not_full_after_a_brief_shortage() {
    assert_survives(229, "a follower's shortage had ended before it was measured", with_models);
}

#[test]
fn a_seed_that_was_moved_for_a_failed_snapshot_is_still_a_seed() {
    assert_survives(85368, "a blank node finds its moved seed", with_models);
}

#[test]
fn a_store_that_could_not_be_stamped_is_not_rolled_back() {
    assert_survives(1289, "a rollback spares an unstamped store", with_models);
}

//! Elections among members whose wall clocks differ.

use super::failover::{EARLY_VOTE_TICKS, disconnect, group};
use super::*;

const RIGHT: u64 = 1_800_000_000_000;
const AHEAD: u64 = RIGHT + 3_600_000;
const BEHIND: u64 = RIGHT - 3_000;

/// A group whose followers know the leader's clock. Among equals, the last follower would win.
fn with_leader_clock(ids: &[u64], wall_ms: u64) -> (Group, u64, Vec<u64>) {
    let (mut group, leader, followers) = group(ids);
    for id in ids {
        group.set(*id).report_clock(if *id == leader { wall_ms } else { RIGHT }, 0);
    }
    group.tick(ids, ELECTION);
    group.write(leader);
    (group, leader, followers)
}

fn crash(group: &mut Group, leader: u64, followers: &[u64]) {
    group.isolated = vec![leader];
    disconnect(group, leader, followers);
    group.tick(followers, EARLY_VOTE_TICKS);
}

/// Returns the new leader, which alone had the last frame, and the follower with the right clock.
fn elect_wrong_clock(is_follower_slow: bool) -> (Group, u64, u64) {
    let (mut group, leader, followers) = with_leader_clock(&[1, 2, 3], RIGHT);
    group.set(followers[1]).report_clock(AHEAD, 0);
    group.isolated = vec![followers[0]];
    group.write(leader);
    group.slow.extend(is_follower_slow.then_some(followers[0]));
    crash(&mut group, leader, &followers);
    assert_eq!(group.leader(), Some(followers[1]));
    assert_eq!(group.set(followers[1]).serves_until(), None);
    (group, followers[1], followers[0])
}

#[test]
fn a_clock_that_jumps_at_the_crash_loses_the_election_without_delaying_it() {
    for ids in [&[1, 2, 3][..], &[1, 2, 3, 4, 5]] {
        for wall_ms in [AHEAD, BEHIND] {
            for at in 0..ids.len() - 1 {
                let (mut group, leader, followers) = with_leader_clock(ids, RIGHT);
                group.set(followers[at]).report_clock(wall_ms, 0);
                crash(&mut group, leader, &followers);
                assert_ne!(group.leader().expect("elected"), followers[at]);
            }
        }
    }
}

#[test]
fn a_wrong_clock_loses_the_election_after_a_silent_failure() {
    for wrong in 0..2 {
        let (mut group, leader, followers) = with_leader_clock(&[1, 2, 3], RIGHT);
        group.set(followers[wrong]).report_clock(AHEAD, 0);
        group.isolated = vec![leader];
        assert_eq!(group.elect(), followers[1 - wrong]);
    }
}

#[test]
fn a_wrong_clock_of_the_dead_leader_does_not_delay_the_election() {
    let (mut group, leader, followers) = with_leader_clock(&[1, 2, 3], AHEAD);
    crash(&mut group, leader, &followers);
    let next = group.leader().expect("elected");
    assert!(group.set(next).serves_until().is_some());
}

#[test]
fn a_member_that_sends_no_clock_is_elected_as_before() {
    let (mut group, leader, followers) = with_leader_clock(&[1, 2, 3], RIGHT);
    group.set(followers[1]).clocks = Clocks::default();
    crash(&mut group, leader, &followers);
    assert_eq!(group.leader(), Some(followers[1]));
}

#[test]
fn a_wrong_clock_with_the_longest_log_hands_over_without_serving() {
    let (mut group, wrong, right) = elect_wrong_clock(false);
    group.tick(&[wrong], 1);
    assert!(group.set(right).serves_until().is_some());
}

#[test]
fn a_wrong_clock_serves_if_its_successor_does_not_catch_up_in_time() {
    let (mut group, wrong, right) = elect_wrong_clock(true);
    group.tick(&[wrong, right], 2 * ELECTION);
    group.slow.clear();
    group.sync(right);
    group.tick(&[wrong, right], ELECTION);
    assert!(group.set(wrong).serves_until().is_some());
}

#[test]
fn a_forced_transfer_to_a_differing_clock_is_not_undone() {
    let (mut group, leader, followers) = with_leader_clock(&[1, 2, 3], RIGHT);
    group.set(followers[0]).report_clock(AHEAD, 0);
    let actions = group.set(leader).resign(followers[0]).unwrap();
    group.act(leader, actions, &[]);
    group.tick(&[1, 2, 3], ELECTION);
    assert!(group.set(followers[0]).serves_until().is_some());
}

//! Read indexes on followers and leaders.

use super::*;

/// A group, its leader and a follower.
fn group() -> (Group, u64, u64) {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.write(leader);
    (group, leader, leader % 3 + 1)
}

fn request(group: &mut Group, id: u64) {
    let now = group.now;
    let actions = group.set(id).request_read_index(now);
    group.act(id, actions, &[]);
}

#[test]
fn a_follower_learns_the_commit_index_and_then_every_commit_at_once() {
    let (mut group, leader, follower) = group();
    let frame = group.write(leader).id.number;
    assert!(group.committed(follower) < frame);
    request(&mut group, follower);
    group.deliver();
    assert_eq!((group.committed(follower), &group.read_indexes), (frame, &vec![(follower, frame)]));
    let next = group.write(leader).id.number;
    assert_eq!(group.committed(follower), next);

    // Commit notifications cost messages, so they stop when there are no reads.
    group.tick(&[1, 2, 3], 2 * ELECTION);
    let last = group.write(leader).id.number;
    assert!(group.committed(follower) < last);
}

#[test]
fn without_its_read_lease_a_leader_answers_only_when_a_majority_has_confirmed_it() {
    let mut group = Group::new(&[1, 2, 3, 4, 5]);
    let leader = group.elect();
    let (frame, follower) = (group.write(leader).id.number, leader % 5 + 1);
    group.isolated = (1..=5).filter(|id| ![leader, follower].contains(id)).collect();
    group.now += ELECTION as u64 * TICK / 5;
    request(&mut group, follower);
    request(&mut group, leader);
    group.deliver();
    assert_eq!(group.read_indexes, []);
    group.isolated.clear();
    group.tick(&[leader], 2);
    assert_eq!(group.read_indexes, [(leader, frame), (follower, frame)]);
}

#[test]
fn a_follower_that_distrusts_leases_gets_a_confirmation_round() {
    let mut group = Group::new(&[1, 2, 3, 4, 5]);
    let leader = group.elect();
    let follower = leader % 5 + 1;
    group.write(leader);
    group.isolated = (1..=5).filter(|id| ![leader, follower].contains(id)).collect();
    group.set(follower).settings.trusts_lease = false;
    request(&mut group, follower);
    group.deliver();
    assert_eq!(group.read_indexes, []);
}

#[test]
fn a_late_answer_does_not_count_for_a_later_request() {
    let (mut group, leader, follower) = group();
    request(&mut group, follower);
    let (now, question) = (group.now, group.in_flight.pop_front().unwrap());
    let late = group.set(leader).receive(question, now).unwrap().send;
    let frame = group.write(leader).id.number;
    group.in_flight.extend(late);
    request(&mut group, follower);
    group.deliver();
    assert_eq!(group.read_indexes, [(follower, frame)]);
}

#[test]
fn a_lost_request_is_repeated() {
    let (mut group, _, follower) = group();
    request(&mut group, follower);
    group.in_flight.clear();
    group.tick(&[follower], 1);
    assert_eq!(group.read_indexes.len(), 1);
}

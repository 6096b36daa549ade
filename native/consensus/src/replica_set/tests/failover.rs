//! Elections after the connections from the leader have ended.

use super::*;

/// Ticks after which a member that has lost its leader votes.
pub(super) const EARLY_VOTE_TICKS: usize = 2 * ELECTION / 5;

/// A group, its leader and the followers, just after a write.
pub(super) fn group(ids: &[u64]) -> (Group, u64, Vec<u64>) {
    let mut group = Group::new(ids);
    let leader = group.elect();
    group.write(leader);
    (group, leader, ids.iter().copied().filter(|id| *id != leader).collect())
}

pub(super) fn disconnect(group: &mut Group, leader: u64, followers: &[u64]) {
    for id in followers {
        let actions = group.set(*id).disconnected(leader);
        group.act(*id, actions, &[]);
    }
}

#[test]
fn a_new_leader_is_elected_early_but_only_after_the_read_lease_has_ended() {
    for ids in [&[1, 2, 3][..], &[1, 2, 3, 4, 5]] {
        let (mut group, leader, followers) = group(ids);
        let (start, term) = (group.now, group.set(leader).term());
        assert!(group.set(leader).has_read_lease(start));
        group.isolated.push(leader);
        disconnect(&mut group, leader, &followers);
        group.tick(&followers, EARLY_VOTE_TICKS - 1);
        assert_eq!(group.leader(), None);
        // The first tick could have come at once, so the last one could come now.
        let now = group.now;
        assert!(!group.set(leader).has_read_lease(now - TICK));
        group.tick(&followers, 1);
        let next = group.leader().expect("elected");
        assert_eq!(group.set(next).term(), term + 1);
    }
}

#[test]
fn followers_that_campaign_at_the_same_moment_do_not_split_the_vote() {
    let (mut group, leader, followers) = group(&[1, 2, 3]);
    group.isolated.push(leader);
    group.tick(&followers, EARLY_VOTE_TICKS);
    disconnect(&mut group, leader, &followers);
    group.deliver();
    assert_eq!(group.leader(), followers.last().copied());
}

#[test]
fn the_follower_with_the_longer_log_wins_the_early_election() {
    let (mut group, leader, followers) = group(&[1, 2, 3]);
    group.isolated = vec![followers[1]];
    group.write(leader);
    group.isolated = vec![leader];
    disconnect(&mut group, leader, &followers);
    group.tick(&followers, EARLY_VOTE_TICKS);
    assert_eq!(group.leader(), Some(followers[0]));
}

#[test]
fn one_lost_connection_does_not_depose_the_leader() {
    let (mut group, leader, followers) = group(&[1, 2, 3]);
    group.isolated.push(leader);
    disconnect(&mut group, leader, &followers[..1]);
    group.tick(&followers, ELECTION - 1);
    assert_eq!(group.leader(), None);
}

#[test]
fn a_leader_that_reconnects_gets_the_whole_timeout_again() {
    let (mut group, leader, followers) = group(&[1, 2, 3]);
    disconnect(&mut group, leader, &followers);
    group.write(leader);
    group.isolated.push(leader);
    group.tick(&followers, ELECTION - 1);
    assert_eq!(group.leader(), None);
}

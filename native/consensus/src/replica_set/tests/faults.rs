//! Lost logs, bad disks and differing election timeouts.

use super::*;
use crate::storage::MAX_LISTED;

const ALL: [u64; 3] = [1, 2, 3];

/// A group with a committed write, its leader and its followers.
fn running() -> (Group, u64, [u64; 2]) {
    let mut group = Group::new(&ALL);
    let leader = group.elect();
    group.write(leader);
    group.tick(&ALL, 4);
    (group, leader, [leader % 3 + 1, (leader + 1) % 3 + 1])
}

impl Group {
    /// Restarts a member with its frames in `logs`.
    fn restart(&mut self, settings: Settings, expected: FrameId) {
        let at = self.at(settings.node);
        let frames = self.logs[at].iter().map(|frame| (*frame, None)).collect();
        let log = Log { frames, expected, ..Log::default() };
        let hard_state = self.sets[at].1.hard_state;
        self.sets[at].1 =
            ReplicaSet::new(settings, &log, hard_state, &Members::voting(&ALL), 0).unwrap();
    }

    fn truncate(&mut self, id: u64, frames: usize) {
        let at = self.at(id);
        self.logs[at].truncate(frames);
    }
}

#[test]
fn a_member_without_its_log_does_not_elect_one_that_lags() {
    let (mut group, leader, [emptied, lagging]) = running();
    group.isolated = vec![lagging];
    let acknowledged = group.write(leader);
    group.truncate(emptied, 0);
    group.restart(settings(emptied), FrameId::end_of_term(acknowledged.id.term));
    group.isolated = vec![leader];
    group.tick(&[emptied, lagging], 10 * ELECTION);
    assert_eq!(group.leader(), None);
    group.isolated.clear();
    group.tick(&ALL, 10 * ELECTION);
    assert!(group.logs.iter().all(|log| log.contains(&acknowledged)));
    assert!(!group.set(emptied).is_lossy());
}

#[test]
fn a_vote_returns_only_with_the_whole_log_of_the_leader() {
    let (mut group, leader, [emptied, _]) = running();
    // More frames than one append can hold.
    let last = (0..=MAX_LISTED).fold(FrameId::default(), |_, _| group.write(leader).id);
    group.truncate(emptied, 0);
    // MEMBER knows only of the first frame.
    let first = FrameId { number: 1, ..last };
    group.restart(settings(emptied), first);
    let bound = FrameId::end_of_term(last.term);
    assert_eq!(group.set(emptied).expected_end(Some(first)), Some(bound));
    group.slow.push(emptied);
    group.tick(&ALL, 4);
    let part = FrameId { number: MAX_LISTED as u64, ..last };
    let actions = group.set(emptied).frames_written(part);
    group.act(emptied, actions, &[]);
    group.tick(&ALL, 4);
    assert_eq!(group.committed(emptied), part.number);
    assert!(group.set(emptied).is_lossy());
    group.slow.clear();
    group.sync(emptied);
    group.tick(&ALL, 4);
    assert!(!group.set(emptied).is_lossy());
    assert_eq!(group.set(emptied).expected_end(Some(bound)), Some(last));
    assert_eq!(group.leader(), Some(leader), "without an election");
}

#[test]
fn a_heartbeat_reveals_a_rolled_back_log() {
    let (mut group, _, [restored, _]) = running();
    group.truncate(restored, 1);
    group.restart(settings(restored), FrameId::default());
    group.slow.push(restored);
    group.tick(&ALL, 4);
    assert!(group.set(restored).is_lossy());
    group.slow.clear();
    group.sync(restored);
    group.tick(&ALL, 4);
    assert_eq!((group.set(restored).is_lossy(), group.committed(restored)), (false, 2));
}

/// Cuts off the leader, and checks that its lease has ended when another one is elected.
fn assert_lease_ends_first(group: &mut Group, leader: u64) {
    let until = group.set(leader).serves_until().unwrap();
    assert!(group.now < until);
    group.isolated = vec![leader];
    group.elect();
    assert!(group.now >= until, "elected at {}, with a lease until {until}", group.now);
}

#[test]
fn a_lease_is_limited_by_the_timeouts_of_the_followers() {
    let (mut group, leader, followers) = running();
    for id in followers {
        group.restart(Settings { election_ticks: 3, ..settings(id) }, FrameId::default());
        group.tick(&ALL, 2);
    }
    group.tick(&ALL, 2 * ELECTION);
    assert_eq!(group.leader(), Some(leader));
    assert_lease_ends_first(&mut group, leader);
}

#[test]
fn a_promise_outlasts_a_restart_with_a_shorter_timeout() {
    let (mut group, leader, followers) = running();
    for id in followers {
        let promised_ms = settings(id).election_ms();
        let shorter = Settings { election_ticks: 3, promised_ms, ..settings(id) };
        group.restart(shorter, FrameId::default());
    }
    assert_lease_ends_first(&mut group, leader);
}

#[test]
fn a_leader_with_a_failed_or_full_disk_is_replaced() {
    for (disk, ticks) in [(Disk::Failed, 3), (Disk::Full, ELECTION + 4)] {
        let (mut group, leader, _) = running();
        group.set(leader).report_disk(disk, false);
        group.tick(&ALL, ticks);
        assert!(group.leader().is_some_and(|next| next != leader), "{disk:?}");
    }
}

#[test]
fn a_leader_with_a_hung_disk_is_replaced() {
    for is_sealed in [true, false] {
        let (mut group, leader, _) = running();
        group.slow.push(leader);
        if is_sealed {
            group.write(leader);
        }
        group.set(leader).report_disk(Disk::Healthy, true);
        let stall = group.set(leader).stall_ticks();
        group.tick(&ALL, stall);
        assert_eq!(group.leader(), Some(leader), "a slow sync is no reason");
        group.tick(&ALL, 2 * ELECTION);
        assert!(group.leader().is_some_and(|next| next != leader));
    }
}

#[test]
fn a_leader_stays_if_all_disks_hang() {
    let (mut group, leader, _) = running();
    group.slow = ALL.to_vec();
    let term = group.write(leader).id.term;
    group.tick(&ALL, 20 * ELECTION);
    assert_eq!(group.set(leader).disk(), Disk::Stalled);
    assert_eq!((group.leader(), group.set(leader).term()), (Some(leader), term));
}

#[test]
fn one_member_leads_even_if_all_disks_are_full() {
    let (mut group, leader, followers) = running();
    ALL.into_iter().for_each(|id| group.set(id).report_disk(Disk::Full, false));
    group.tick(&ALL, 10 * ELECTION);
    let now = group.now;
    assert!(group.set(leader).has_lease(now));
    group.isolated = vec![leader];
    assert!(followers.contains(&group.elect()));
}

#[test]
fn a_healthy_member_is_elected_before_an_impaired_one() {
    for disk in [Disk::Full, Disk::Failed] {
        for which in 0..2 {
            let (mut group, leader, followers) = running();
            group.set(followers[which]).report_disk(disk, false);
            group.isolated = vec![leader];
            assert_eq!(group.elect(), followers[1 - which], "{disk:?}");
        }
    }
}

#[test]
fn a_leader_steps_down_if_the_transfer_fails() {
    let (mut group, leader, followers) = running();
    group.set(leader).report_disk(Disk::Failed, false);
    // The transferee never receives the request.
    while !group.set(leader).is_transferring() {
        group.tick(&followers, 1);
        let now = group.now;
        let actions = group.set(leader).tick(now);
        if !group.set(leader).is_transferring() {
            group.act(leader, actions, &[]);
        }
    }
    group.isolated = group.set(leader).raft.raft.lead_transferee.into_iter().collect();
    group.tick(&ALL, ELECTION);
    assert!(!group.set(leader).leads());
}

#[test]
fn a_follower_is_caught_up_only_while_it_keeps_up() {
    let (mut group, leader, [follower, _]) = running();
    assert!(group.set(follower).is_caught_up());
    group.slow.push(follower);
    group.write(leader);
    let stall = group.set(follower).stall_ticks();
    group.tick(&ALL, stall + 5);
    assert!(!group.set(follower).is_caught_up());
    assert!(group.set(leader).is_peer_impaired(follower));
    group.slow.clear();
    group.sync(follower);
    group.tick(&ALL, 5);
    assert!(group.set(follower).is_caught_up());
    group.restart(settings(follower), FrameId::default());
    assert!(!group.set(follower).is_caught_up(), "not before it has heard from the leader");
}

#[test]
fn a_corrupt_member_votes_but_leads_only_if_no_other_can() {
    for all_corrupt in [false, true] {
        let (mut group, leader, [corrupt, other]) = running();
        group.set(corrupt).report_corruption(true);
        group.set(other).report_corruption(all_corrupt);
        group.tick(&ALL, 4);
        let set = group.set(leader);
        assert!(set.is_peer_corrupt(corrupt) && !set.is_peer_impaired(corrupt));
        assert_eq!(set.is_peer_corrupt(other), all_corrupt);
        assert!(all_corrupt || set.transferee() == Some(other));
        group.isolated = vec![leader];
        let next = group.elect();
        assert!(next != leader && (all_corrupt || next == other));
    }
}

#[test]
fn a_member_that_cannot_campaign_forgets_a_silent_leader() {
    let (mut group, leader, [emptied, _]) = running();
    group.truncate(emptied, 0);
    group.restart(settings(emptied), FrameId::end_of_term(1));
    group.slow = vec![emptied];
    group.tick(&ALL, 4);
    assert_eq!((group.set(emptied).leader(), group.set(emptied).is_lossy()), (Some(leader), true));
    group.tick(&[emptied], 2 * ELECTION);
    assert_eq!(group.set(emptied).leader(), None);
}

//! Members that have been restarted or rolled back, and logs of different histories.

use super::*;

const ALL: [u64; 3] = [1, 2, 3];
const START_WAIT: usize = START_WAIT_ELECTIONS * ELECTION;

/// What a member has on its disk.
#[derive(Clone)]
struct Image {
    log: Log,
    hard_state: TermAndVote,
}

impl Group {
    fn image(&mut self, id: u64) -> Image {
        let frames = self.logs[self.at(id)].iter().map(|frame| (*frame, None)).collect();
        let set = self.set(id);
        let (committed, history) = (set.committed(), set.history().clone());
        Image {
            log: Log { frames, committed, history, ..Log::default() },
            hard_state: set.hard_state,
        }
    }

    fn start_from(&mut self, id: u64, Image { log, hard_state }: &Image, trust: Trust) {
        let (at, settings) = (self.at(id), Settings { trust, seed: id + self.now, ..settings(id) });
        self.logs[at] = log.frames.iter().map(|(frame, _)| *frame).collect();
        self.sets[at].1 =
            ReplicaSet::new(settings, log, *hard_state, &Members::voting(&ALL), 0).unwrap();
    }

    fn restart_as(&mut self, id: u64, trust: Trust) {
        let image = self.image(id);
        self.start_from(id, &image, trust);
    }

    /// What the leader's next heartbeat makes a member do.
    fn hear(&mut self, leader: u64, id: u64) -> Actions {
        loop {
            self.now += TICK;
            let now = self.now;
            let sent = self.set(leader).tick(now).send;
            if let Some(heartbeat) = sent.into_iter().find(|message| message.to() == id) {
                return self.set(id).receive(heartbeat, now).unwrap();
            }
        }
    }
}

/// A group in which a write is committed by two members, after which one of them is rolled back.
/// With `new_term`, they hold an election before that write. Returns the member that has the write,
/// which is cut off, the two others, and the write.
fn rolled_back(trust: Trust, new_term: bool) -> (Group, u64, [u64; 2], Frame) {
    let mut group = Group::new(&ALL);
    let complete = group.elect();
    let [restored, absent] = [complete % 3 + 1, (complete + 1) % 3 + 1];
    group.tick(&ALL, 4);
    let images = [restored, absent].map(|id| group.image(id));
    group.isolated = vec![absent];
    if new_term {
        [complete, restored].into_iter().for_each(|id| group.restart_as(id, Trust::Confirmed));
        group.elect();
    }
    let write = group.write(group.leader().unwrap());
    group.tick(&ALL, 4);
    group.restart_as(complete, Trust::Starting);
    group.start_from(restored, &images[0], trust);
    group.start_from(absent, &images[1], Trust::Starting);
    group.isolated = vec![complete];
    (group, complete, [restored, absent], write)
}

#[test]
fn a_majority_that_has_just_started_waits_for_the_other_voter() {
    let (mut group, _, others, write) = rolled_back(Trust::Starting, false);
    group.tick(&others, START_WAIT - 1);
    assert_eq!(group.leader(), None);
    let (mut group, ..) = rolled_back(Trust::Starting, false);
    group.tick(&others, START_WAIT / 2);
    group.isolated.clear();
    group.tick(&ALL, START_WAIT / 2);
    assert!(group.logs.iter().all(|log| log.contains(&write)));
    assert!(ALL.iter().all(|id| group.set(*id).trust() == Trust::Confirmed));
}

#[test]
fn a_member_that_was_running_does_not_wait() {
    let mut group = Group::new(&ALL);
    let leader = group.elect();
    let others = [leader % 3 + 1, (leader + 1) % 3 + 1];
    group.restart_as(others[0], Trust::Starting);
    group.isolated = vec![leader];
    group.tick(&others, 4 * ELECTION);
    assert!(group.leader().is_some());
}

#[test]
fn a_copy_counts_only_with_all_voters_or_once_it_is_accepted() {
    for is_accepted in [false, true] {
        let (mut group, _, others, write) = rolled_back(Trust::Copied, false);
        group.tick(&others, 3 * START_WAIT);
        assert_eq!(group.leader(), None);
        if is_accepted {
            group.set(others[0]).accept_copy();
        } else {
            group.isolated.clear();
        }
        let leader = group.elect();
        assert_eq!(group.logs[group.at(leader)].contains(&write), !is_accepted);
    }
}

#[test]
fn a_leader_without_its_lease_does_not_count_a_copy() {
    let mut group = Group::new(&ALL);
    let leader = group.elect();
    let [copy, absent] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    group.tick(&ALL, 4);
    group.restart_as(copy, Trust::Copied);
    // The leader has been paused.
    (group.isolated, group.now) = (vec![absent], group.now + 100 * TICK);
    group.tick(&[leader, copy], 2);
    let write = group.write(leader);
    group.tick(&[leader, copy], 4);
    assert!(group.committed(leader) < write.id.number);
    assert_eq!(group.set(copy).trust(), Trust::Copied);
}

#[test]
fn a_member_with_other_committed_frames_diverges_whether_or_not_the_terms_are_equal() {
    for new_term in [false, true] {
        let (mut group, complete, others, write) = rolled_back(Trust::Starting, new_term);
        group.tick(&others, START_WAIT);
        let leader = group.elect();
        assert_eq!(group.write(leader).id.term == write.id.term, new_term);
        let actions = group.hear(leader, complete);
        assert_eq!(actions.diverged, Some(write.id.number - u64::from(new_term)));
        assert!(actions.send.is_empty() && group.set(complete).leader().is_none());
    }
}

#[test]
fn members_of_different_histories_do_not_elect_each_other() {
    let (mut group, complete, others, _) = rolled_back(Trust::Starting, true);
    group.tick(&others, START_WAIT);
    let leader = group.elect();
    group.tick(&others, 4);
    group.isolated = vec![leader];
    group.tick(&ALL, 3 * START_WAIT);
    assert_eq!(group.leader(), None);
    assert!(group.set(complete).has_met_other_history());
}

#[test]
fn last_frames_are_doubtful_only_after_an_election_by_restarted_members() {
    for trust in [Trust::Confirmed, Trust::Starting] {
        let mut group = Group::new(&ALL);
        let former = group.elect();
        let others = [former % 3 + 1, (former + 1) % 3 + 1];
        group.isolated = vec![former];
        let unsent = group.write(former);
        others.into_iter().for_each(|id| group.restart_as(id, trust));
        group.tick(&others, 2 * START_WAIT);
        let actions = group.hear(group.leader().unwrap(), former);
        let expected = (trust == Trust::Starting).then_some(unsent.id.number);
        assert_eq!((actions.doubtful, actions.diverged), (expected, None));
    }
}

//! Individual scenarios, with members whose disk writes complete at once.

mod clocks;
mod divergence;
mod failover;
mod faults;
mod read_index;

use super::*;

const TICK: u64 = 50;
const ELECTION: usize = 10;

/// The members by ID, and the messages in flight between them.
struct Group {
    sets: Vec<(u64, ReplicaSet)>,
    logs: Vec<Vec<Frame>>,
    in_flight: VecDeque<Message>,
    /// Members that neither receive nor send messages.
    isolated: Vec<u64>,
    /// Members whose syncs do not complete.
    slow: Vec<u64>,
    now: u64,
    /// The read indexes that have been found, each with its member.
    read_indexes: Vec<(u64, u64)>,
}

fn settings(node: u64) -> Settings {
    Settings {
        node,
        tick: TICK,
        heartbeat_ticks: 2,
        election_ticks: ELECTION,
        seed: node,
        promised_ms: 0,
        trusts_lease: true,
        trust: Trust::Confirmed,
    }
}

fn start(node: u64, log: &Log, voters: &[u64]) -> ReplicaSet {
    ReplicaSet::new(settings(node), log, TermAndVote::default(), &Members::voting(voters), 0)
        .unwrap()
}

impl Group {
    fn new(ids: &[u64]) -> Group {
        Group {
            sets: ids.iter().map(|id| (*id, start(*id, &Log::default(), ids))).collect(),
            logs: vec![Vec::new(); ids.len()],
            in_flight: VecDeque::new(),
            isolated: Vec::new(),
            slow: Vec::new(),
            now: 1,
            read_indexes: Vec::new(),
        }
    }

    fn at(&self, id: u64) -> usize {
        self.sets.iter().position(|(other, _)| *other == id).unwrap()
    }

    fn set(&mut self, id: u64) -> &mut ReplicaSet {
        let at = self.at(id);
        &mut self.sets[at].1
    }

    /// Carries out a member's actions. Disk writes complete at once.
    fn act(&mut self, id: u64, actions: Actions, came: &[Frame]) {
        let at = self.at(id);
        if let Some(Role::Follower { end, .. }) = actions.role {
            self.logs[at].truncate(end.number as usize);
        }
        if let Some(from) = actions.write {
            self.logs[at].truncate(from as usize - 1);
            self.logs[at].extend(came.iter().filter(|frame| frame.id.number >= from));
        }
        self.in_flight.extend(actions.send);
        self.read_indexes.extend(actions.read_index.map(|index| (id, index)));
        if let Some(hard_state) = actions.hard_state {
            let actions = self.set(id).hard_state_written(hard_state);
            self.act(id, actions, &[]);
        }
        if let Some(Role::Leader { opening }) = actions.role {
            self.seal(id, opening.term, None).unwrap();
        }
        if actions.write.is_some() {
            self.sync(id);
        }
    }

    fn seal(&mut self, id: u64, term: u64, change: Option<&Change>) -> Result<Frame, Refused> {
        let at = self.at(id);
        let number = self.logs[at].len() as u64 + 1;
        let frame = Frame { id: FrameId { number, term }, address: number * 4096, len: 64 };
        let actions = self.set(id).sealed(frame, change)?;
        self.logs[at].push(frame);
        self.act(id, actions, &[]);
        self.sync(id);
        Ok(frame)
    }

    fn sync(&mut self, id: u64) {
        if !self.slow.contains(&id)
            && let Some(last) = self.logs[self.at(id)].last().map(|frame| frame.id)
        {
            let actions = self.set(id).frames_written(last);
            self.act(id, actions, &[]);
        }
    }

    fn deliver(&mut self) {
        while let Some(message) = self.in_flight.pop_front() {
            let (to, from) = (message.to(), message.from());
            if self.isolated.contains(&to) || self.isolated.contains(&from) {
                continue;
            }
            let came: Vec<Frame> = message.frames().collect();
            let now = self.now;
            let actions = self.set(to).receive(message, now).unwrap();
            self.act(to, actions, &came);
        }
    }

    fn tick(&mut self, ids: &[u64], ticks: usize) {
        for _ in 0..ticks {
            self.now += TICK;
            for id in ids {
                let now = self.now;
                let actions = self.set(*id).tick(now);
                self.act(*id, actions, &[]);
                self.deliver();
            }
        }
    }

    fn leader(&self) -> Option<u64> {
        let leads = |(id, set): &(u64, ReplicaSet)| set.leads() && !self.isolated.contains(id);
        self.sets.iter().find(|set| leads(set)).map(|(id, _)| *id)
    }

    /// Ticks until a leader is elected.
    fn elect(&mut self) -> u64 {
        let ids: Vec<u64> = self.sets.iter().map(|(id, _)| *id).collect();
        for _ in 0..20 * ELECTION {
            if let Some(leader) = self.leader() {
                return leader;
            }
            self.tick(&ids, 1);
        }
        panic!("nobody is elected");
    }

    fn write(&mut self, id: u64) -> Frame {
        let term = self.set(id).raft.raft.term;
        let frame = self.seal(id, term, None).unwrap();
        self.deliver();
        frame
    }

    fn committed(&mut self, id: u64) -> u64 {
        self.set(id).raft.raft.raft_log.applied
    }
}

#[test]
fn a_sole_voter_leads_at_once() {
    let mut group = Group::new(&[7]);
    group.tick(&[7], 1);
    assert_eq!(group.leader(), Some(7));
    let frame = group.write(7);
    assert_eq!(group.committed(7), frame.id.number);
    let (ticket, actions) = group.set(7).read().unwrap();
    assert_eq!(actions.confirmed, Some(ticket));
    assert!(group.set(7).has_lease(0));
}

#[test]
fn a_commit_needs_a_majority_and_the_local_disk() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let before = group.committed(leader);
    group.slow.push(leader);
    let frame = group.write(leader);
    assert_eq!(
        group.committed(leader),
        before,
        "all others have it, and this node's disk does not"
    );
    group.slow.clear();
    group.sync(leader);
    assert_eq!(group.committed(leader), frame.id.number);
    let followers: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    group.isolated.clone_from(&followers);
    group.write(leader);
    assert_eq!(group.committed(leader), frame.id.number, "nobody else has it");
}

#[test]
fn a_frame_written_during_a_failed_transfer_is_committed() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let transferee = leader % 3 + 1;
    group.isolated.push(transferee);
    let actions = group.set(leader).transfer_leadership(transferee).unwrap();
    group.act(leader, actions, &[]);
    let frame = group.write(leader);
    assert!(group.committed(leader) < frame.id.number, "it waits");
    let others: Vec<u64> = (1..=3).filter(|id| *id != transferee).collect();
    group.tick(&others, ELECTION + 1);
    assert_eq!(group.committed(leader), frame.id.number);
    assert!(!group.set(leader).has_lease(0), "the heir may still be elected by what is under way");
}

#[test]
fn leadership_is_transferred_without_an_election_timeout() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let transferee = leader % 3 + 1;
    assert_eq!(group.set(transferee).transfer_leadership(leader).unwrap_err(), Refused::NotLeading);
    assert_eq!(group.set(leader).transfer_leadership(9).unwrap_err(), Refused::NoVoter(9));
    let actions = group.set(leader).transfer_leadership(transferee).unwrap();
    group.act(leader, actions, &[]);
    group.deliver();
    assert_eq!(group.leader(), Some(transferee));
}

#[test]
fn a_member_that_lost_frames_is_never_the_transferee() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let term = group.set(leader).term();
    for lossy in [leader % 3 + 1, (leader + 1) % 3 + 1] {
        let raft = RaftMessage {
            msg_type: MessageType::MsgHeartbeatResponse,
            from: lossy,
            to: leader,
            term,
            ..RaftMessage::default()
        };
        let end = group.set(leader).last().number;
        let message = Message { raft, end, lossy: true, ..Message::default() };
        let _ = group.set(leader).receive(message, 1).unwrap();
        assert_ne!(group.set(leader).transferee(), Some(lossy));
    }
    assert_eq!(group.set(leader).transferee(), None);
}

#[test]
fn a_restarted_member_withholds_its_vote_for_a_timeout() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let (restarted, lonely) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    // `lonely` has lost contact with the leader; `restarted` has just responded to it.
    group.isolated = vec![leader];
    let at = group.at(restarted);
    let log = Log {
        frames: group.logs[at].iter().map(|frame| (*frame, None)).collect(),
        ..Log::default()
    };
    group.sets[at].1 = start(restarted, &log, &[1, 2, 3]);
    group.tick(&[lonely], 4 * ELECTION);
    assert_eq!(group.leader(), None);
    group.tick(&[restarted], ELECTION);
    group.tick(&[lonely], 4 * ELECTION);
    assert_eq!(group.leader(), Some(lonely));
}

#[test]
fn a_member_that_lost_frames_has_no_vote_until_it_recovers() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let (truncated, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    for _ in 0..5 {
        group.write(leader);
    }
    let at = group.at(truncated);
    let expected = group.logs[at].last().unwrap().id;
    group.logs[at].truncate(3);
    let log = Log {
        frames: group.logs[at].iter().map(|frame| (*frame, None)).collect(),
        expected,
        ..Log::default()
    };
    group.sets[at].1 = start(truncated, &log, &[1, 2, 3]);
    group.isolated = vec![leader];
    group.tick(&[truncated, other], 6 * ELECTION);
    assert_eq!(
        group.leader(),
        None,
        "a majority, but nobody knows what the damaged one had answered for"
    );
    group.isolated.clear();
    let leader = group.elect();
    group.write(leader);
    group.tick(&[1, 2, 3], 4);
    assert_eq!(group.logs[at], group.logs[group.at(leader)]);
    assert!(group.set(truncated).lost_until.is_none());
}

#[test]
fn the_same_leader_resends_frames_that_a_follower_lost() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let truncated = leader % 3 + 1;
    for _ in 0..5 {
        group.write(leader);
    }
    let at = group.at(truncated);
    let expected = group.logs[at].pop().unwrap().id;
    let log = Log {
        frames: group.logs[at].iter().map(|frame| (*frame, None)).collect(),
        expected,
        ..Log::default()
    };
    group.sets[at].1 = start(truncated, &log, &[1, 2, 3]);
    group.tick(&[1, 2, 3], 4);
    assert_eq!(group.leader(), Some(leader));
    assert_eq!(group.logs[at], group.logs[group.at(leader)]);
}

#[test]
fn a_member_is_replaced_while_the_group_commits() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let removed = leader % 3 + 1;
    let term = group.set(leader).raft.raft.term;
    group.sets.push((4, start(4, &Log::default(), &[1, 2, 3])));
    group.logs.push(Vec::new());
    group.write(leader);
    let begin = Change::Begin {
        voters: vec![4],
        learners: vec![],
        removed: vec![removed],
        context: vec![],
    };
    assert_eq!(group.set(leader).can_change(&Change::Finish), Err(Refused::NotChanging));
    let nobody =
        Change::Begin { voters: vec![], learners: vec![], removed: vec![1, 2, 3], context: vec![] };
    assert_eq!(group.set(leader).can_change(&nobody), Err(Refused::NoVoters));
    group.seal(leader, term, Some(&begin)).unwrap();
    assert_eq!(group.set(leader).can_change(&begin), Err(Refused::Changing));
    group.deliver();
    assert_eq!(group.set(leader).can_change(&begin), Err(Refused::Changing), "one at a time");
    group.tick(&[1, 2, 3, 4], 4);
    group.seal(leader, term, Some(&Change::Finish)).unwrap();
    group.deliver();
    group.isolated.push(removed);
    let frame = group.write(leader);
    group.tick(&[1, 2, 3, 4], 2);
    assert_eq!((group.committed(leader), group.committed(4)), (frame.id.number, frame.id.number));
    let members = group.set(4).raft.raft.prs().conf().to_conf_state();
    assert!(members.voters.contains(&4) && !members.voters.contains(&removed));

    // A restarted member learns of changes from its log, if MEMBER was older.
    let log = group.logs[group.at(leader)].iter();
    let mut frames: Vec<_> = log.map(|frame| (*frame, None)).collect();
    frames[2].1 = Some(begin);
    frames[3].1 = Some(Change::Finish);
    let log = Log { committed: frames.len() as u64, frames, ..Log::default() };
    let mut again = start(4, &log, &[1, 2, 3]);
    let (members, _) = again.tick(1).members.unwrap();
    assert!(members.voters.contains(&4) && members.leaving.is_empty());
}

#[test]
fn a_member_that_lacks_compacted_frames_needs_a_snapshot() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let behind = leader % 3 + 1;
    group.isolated.push(behind);
    for _ in 0..5 {
        group.write(leader);
    }
    group.set(leader).compacted(4);
    group.isolated.clear();
    let mut asked = false;
    for _ in 0..6 {
        let now = group.now;
        let actions = group.set(leader).tick(now);
        group.act(leader, actions, &[]);
        while let Some(message) = group.in_flight.pop_front() {
            let (to, came) = (message.to(), message.frames().collect::<Vec<_>>());
            let actions = group.set(to).receive(message, now).unwrap();
            asked |= actions.behind == [behind];
            group.act(to, actions, &came);
        }
    }
    assert!(asked);
}

#[test]
fn invalid_messages_are_refused_and_change_nothing() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let follower = leader % 3 + 1;
    group.write(leader);
    group.tick(&[1, 2, 3], 3);
    let term = group.set(leader).raft.raft.term;
    let message = |msg_type, from, to| Message {
        raft: RaftMessage { msg_type, from, to, term, ..RaftMessage::default() },
        ..Message::default()
    };
    let mut refused = |mut message: Message, change: fn(&mut RaftMessage)| {
        change(&mut message.raft);
        let to = if message.raft.msg_type == MessageType::MsgAppend { follower } else { leader };
        let last = group.set(to).last();
        assert!(matches!(group.set(to).receive(message, 9), Err(Refused::InvalidMessage(_))));
        assert_eq!(group.set(to).last(), last);
    };
    let answer = message(MessageType::MsgAppendResponse, follower, leader);
    refused(answer.clone(), |message| message.index = 1000);
    refused(answer.clone(), |message| message.from = 0);
    refused(answer.clone(), |message| message.to = 77);
    refused(answer, |message| message.term = 0);
    refused(message(MessageType::MsgAppend, leader, follower), |message| {
        message.entries = vec![Entry { index: 1, term: 99, ..Entry::default() }];
    });
    let late = Frame { id: FrameId { number: 99, term }, address: 0, len: 1 };
    assert!(matches!(group.set(leader).sealed(late, None), Err(Refused::WrongNumber { .. })));
    assert_eq!(group.set(follower).sealed(late, None).unwrap_err(), Refused::NotLeading);
}

#[test]
fn a_lease_ends_when_the_members_change() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.tick(&[1, 2, 3], 3);
    let now = group.now;
    assert!(group.set(leader).has_lease(now));
    let term = group.set(leader).raft.raft.term;
    let removed = (1..=3).filter(|id| *id != leader).collect();
    let begin = Change::Begin { voters: vec![4, 5], learners: vec![], removed, context: vec![] };
    group.isolated = vec![4, 5];
    group.seal(leader, term, Some(&begin)).unwrap();
    while let Some(message) = group.in_flight.pop_front() {
        let (to, came) = (message.to(), message.frames().collect::<Vec<_>>());
        if group.isolated.contains(&to) {
            continue;
        }
        let actions = group.set(to).receive(message, now).unwrap();
        if to == leader && actions.members.is_some() {
            assert!(!group.set(leader).has_lease(now), "4 and 5 have heard of no leader");
            return;
        }
        group.act(to, actions, &came);
    }
    panic!("the change is not agreed");
}

#[test]
fn a_removed_leader_transfers_leadership() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let term = group.set(leader).raft.raft.term;
    let begin =
        Change::Begin { voters: vec![], learners: vec![], removed: vec![leader], context: vec![] };
    group.seal(leader, term, Some(&begin)).unwrap();
    group.deliver();
    group.seal(leader, term, Some(&Change::Finish)).unwrap();
    group.deliver();
    let transferee = group.leader().unwrap();
    assert_ne!(transferee, leader, "without waiting for an election");
    let frame = group.write(transferee);
    assert_eq!(group.committed(transferee), frame.id.number);
}

#[test]
fn a_sole_voter_leads_once_its_vote_is_on_disk() {
    let mut set = start(7, &Log::default(), &[7]);
    let actions = set.tick(1);
    let hard_state = actions.hard_state.unwrap();
    assert_eq!((hard_state, actions.role), (TermAndVote { term: 1, vote: 7 }, None));
    let opening = FrameId { number: 1, term: 1 };
    let frame = Frame { id: opening, address: 0, len: 64 };
    assert_eq!(set.sealed(frame, None).unwrap_err(), Refused::NotLeading);
    assert_eq!(set.hard_state_written(hard_state).role, Some(Role::Leader { opening }));
    assert!(set.sealed(frame, None).is_ok());
}

#[test]
fn at_startup_a_membership_change_proves_the_previous_one_committed() {
    let change = |number: u64| match number {
        2 => Some(Change::Begin {
            voters: vec![],
            learners: vec![],
            removed: vec![1, 3],
            context: vec![],
        }),
        3 => Some(Change::Finish),
        _ => None,
    };
    let frame = |number| Frame { id: FrameId { number, term: 1 }, address: number * 64, len: 64 };
    let log = |last| Log {
        frames: (1..=last).map(|number| (frame(number), change(number))).collect(),
        ..Log::default()
    };
    assert_eq!(start(1, &log(2), &[1, 2, 3]).committed(), 0);
    // So 1 and 3 alone can no longer elect a leader: 2 may continue without them.
    assert_eq!(start(1, &log(4), &[1, 2, 3]).committed(), 2);
}

#[test]
fn a_rejected_pre_vote_of_an_older_term_advances_the_commit_index() {
    let frame = |number| Frame { id: FrameId { number, term: 1 }, address: number * 64, len: 64 };
    let log =
        Log { frames: (1..=3).map(|number| (frame(number), None)).collect(), ..Log::default() };
    let hard_state = TermAndVote { term: 4, vote: 1 };
    let mut set =
        ReplicaSet::new(settings(1), &log, hard_state, &Members::voting(&[1, 2]), 0).unwrap();
    (1..=2 * ELECTION as u64).for_each(|tick| drop(set.tick(tick * TICK)));
    assert_eq!(set.committed(), 0);
    let raft = RaftMessage {
        msg_type: MessageType::MsgRequestPreVoteResponse,
        from: 2,
        to: 1,
        term: 3,
        reject: true,
        commit: 2,
        commit_term: 1,
        ..RaftMessage::default()
    };
    let _ = set.receive(Message { raft, ..Message::default() }, 1).unwrap();
    assert_eq!(set.committed(), 2);
}

#[test]
fn the_last_remaining_voter_waits_for_the_old_lease_to_end() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let (left, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let term = group.set(leader).term();
    let removed = vec![leader, other];
    let begin = Change::Begin { voters: vec![], learners: vec![], removed, context: vec![] };
    group.seal(leader, term, Some(&begin)).unwrap();
    group.deliver();
    // The leader keeps leading until the change is on its own disk.
    group.slow.push(leader);
    group.seal(leader, term, Some(&Change::Finish)).unwrap();
    group.deliver();
    assert!(group.set(left).is_alone() && group.set(leader).leads());
    group.isolated.push(leader);
    group.tick(&[left], ELECTION - 1);
    assert!(!group.set(left).leads());
    group.tick(&[left], 2 * ELECTION);
    assert!(group.set(left).leads());
}

#[test]
fn a_member_that_cannot_write_frames_still_votes() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let (full, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    group.slow.push(full);
    group.write(leader);
    group.isolated.push(leader);
    group.tick(&[full, other], 4 * ELECTION);
    assert!(group.set(other).leads());
}

#[test]
fn a_follower_keeps_the_log_that_its_leader_keeps() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let follower = leader % 3 + 1;
    let frames: Vec<Frame> = (0..5).map(|_| group.write(leader)).collect();
    let mut kept = |announced: u64, max_bytes: u64| {
        group.set(leader).announce_kept(announced);
        group.tick(&[1, 2, 3], 2);
        group.set(follower).wanted_from(max_bytes, 0).map(|frame| frame.id.number)
    };
    assert_eq!(kept(0, 1 << 30), Some(1));
    assert_eq!(kept(frames[2].address, 1 << 30), Some(frames[2].id.number));
    assert_eq!(kept(frames[2].address + 1, 1 << 30), Some(frames[2].id.number));
    assert_eq!(kept(frames[2].address, 4096), Some(frames[3].id.number));
    assert_eq!(kept(u64::MAX, 1 << 30), Some(frames[4].id.number));
}

#[test]
fn frames_whose_terms_decrease_or_exceed_their_leaders_are_refused() {
    for (log_term, terms, is_valid) in
        [(0, [4, 5], true), (0, [4, 3], false), (0, [5, 6], false), (5, [4, 5], false)]
    {
        let entries = (1..).zip(terms).map(|(index, term)| {
            let frame = Frame { id: FrameId { number: index, term }, address: 0, len: 64 };
            Entry { index, term, ..proposal(frame, None) }
        });
        let raft = RaftMessage {
            msg_type: MessageType::MsgAppend,
            from: 2,
            to: 1,
            term: 5,
            log_term,
            entries: entries.collect(),
            ..RaftMessage::default()
        };
        let mut set = start(1, &Log::default(), &[1, 2, 3]);
        let outcome = set.receive(Message { raft, ..Message::default() }, 9);
        assert_eq!(outcome.is_ok(), is_valid, "{terms:?} after {log_term}");
        assert_eq!(set.last().number, if is_valid { 2 } else { 0 });
    }
}

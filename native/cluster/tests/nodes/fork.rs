//! Learners that leave with the log, and form a cluster of their own.

use ferric_cluster::{Command, Status};
use ferric_consensus::member::store_dir;

use super::*;

/// The last of the three learners. Node 0 is the parent.
const LATE: usize = 3;

struct Forked {
    ports: Vec<u16>,
    disks: Vec<SimIo>,
    members: Vec<Option<Member>>,
}

impl Forked {
    /// Forks three learners while one of them is down. Both clusters then commit a write.
    fn without_one_learner() -> Forked {
        let (disks, members) = (0..=LATE).map(|_| (SimIo::new(), None)).unzip();
        let mut this = Forked { ports: ports(LATE + 1), disks, members };
        this.start(0);
        put(&this.members[..1], b"before", b"1");
        for n in 1..=LATE {
            this.start(n);
            let add = Command::Add(name(n), format!("127.0.0.1:{}", this.ports[n]));
            this.run_until(&add, |status| status.members.len() > n);
            this.wait_for_value(n, b"before", b"1");
        }
        // The parent retains its whole log for a node that has not answered since its snapshot.
        wait_for("all have caught up", || {
            let peers = this.member(0).node.status().peers;
            let mut replicas = peers.iter().map(|peer| peer.replica);
            replicas.all(|it| it.is_some_and(|it| it.lag == 0 && !it.is_recovering)).then_some(())
        });
        this.kill(LATE);
        put(&this.members[..1], b"before", b"2");
        let fork = Command::Fork((1..=LATE).map(name).collect());
        this.run_until(&fork, |status| status.fork.is_some());
        put(&this.members[..1], b"parent", b"1");
        put(&this.members[1..], b"child", b"1");
        this
    }

    fn start(&mut self, n: usize) {
        self.members[n] = Some(Member::start(n, &self.ports[..=n], &self.disks[n]));
    }

    fn kill(&mut self, n: usize) {
        self.disks[n] = self.members[n].take().expect("it runs").kill(&self.disks[n]);
    }

    fn member(&self, n: usize) -> &Member {
        self.members[n].as_ref().expect("it runs")
    }

    /// Repeats a command on the parent until `is_done`.
    fn run_until(&self, command: &Command, is_done: impl Fn(&Status) -> bool) {
        let parent = &self.member(0).node;
        wait_for(&format!("{command:?} is done"), || {
            let status = parent.status();
            if !status.is_changing && is_done(&status) {
                return Some(());
            }
            let _ = parent.run(command.clone());
            None
        });
    }

    /// Returns the store in which the key has this value.
    fn wait_for_value(&self, n: usize, key: &[u8], value: &[u8]) -> Arc<Engine> {
        let has_value = |engine: &Arc<Engine>| get(engine, key).as_deref() == Some(value);
        wait_for("it has the value", || self.member(n).engine().filter(has_value))
    }

    /// Each cluster has the writes before the fork and its own, and the late node is a voter.
    fn assert_late_node_joins(&mut self) {
        self.start(LATE);
        let tag = self.member(0).node.status().fork;
        for n in 1..=LATE {
            let engine = self.wait_for_value(n, b"child", b"1");
            assert_eq!(get(&engine, b"before").as_deref(), Some(&b"2"[..]));
            assert_eq!(get(&engine, b"parent"), None);
            assert_eq!(Some(self.member(n).node.tag()), tag);
        }
        assert_eq!(get(&self.wait_for_value(0, b"parent", b"1"), b"child"), None);
        // A status is published periodically, and an old one may describe the previous store.
        put(&self.members[1..], b"joined", b"1");
        (1..=LATE).for_each(|n| drop(self.wait_for_value(n, b"joined", b"1")));
        wait_for("all can vote, and the leader knows it", || {
            let all: Vec<Status> = (1..=LATE).map(|n| self.member(n).node.status()).collect();
            let replicas = all.iter().flat_map(|it| &it.peers).filter_map(|peer| peer.replica);
            let current = replicas.filter(|it| it.lag == 0 && !it.is_recovering).count();
            let can_vote = all.iter().all(|it| it.can_vote && it.last == all[0].last);
            (can_vote && current == LATE - 1).then_some(())
        });
        self.kill(1);
        put(&self.members[1..], b"child", b"2");
    }
}

impl Drop for Forked {
    fn drop(&mut self) {
        let running: Vec<usize> = (0..=LATE).filter(|n| self.members[*n].is_some()).collect();
        running.into_iter().for_each(|n| self.kill(n));
    }
}

fn name(n: usize) -> String {
    format!("node-{n}")
}

#[test]
fn learners_fork_and_one_that_was_down_joins_them_later() {
    let mut forked = Forked::without_one_learner();
    forked.assert_late_node_joins();
    for n in 1..=LATE {
        let is_removed = |status: &Status| status.members.iter().all(|it| it.name != name(n));
        forked.run_until(&Command::Remove(name(n)), is_removed);
    }
    assert_eq!(forked.member(0).node.status().fork, None);
    // The removal concerns only the parent.
    put(&forked.members[1..], b"child", b"3");
    put(&forked.members[..1], b"parent", b"2");
}

#[test]
fn a_learner_whose_fork_frame_the_parent_has_dropped_gets_a_snapshot_of_the_new_cluster() {
    let mut forked = Forked::without_one_learner();
    let value = [1; 8 << 10];
    for n in 0..2 * RETAINED_LOG_BYTES / value.len() as u64 {
        put(&forked.members[..1], &n.to_le_bytes(), &value);
    }
    // A node forgets old frames when it updates its status.
    let seen = forked.member(0).node.status().last;
    put(&forked.members[..1], b"more", b"1");
    wait_for("a new status", || (forked.member(0).node.status().last > seen).then_some(()));
    let old_store = store_dir(&forked.disks[LATE], Path::new("/node"));
    forked.assert_late_node_joins();
    assert_ne!(forked.member(LATE).place(), old_store, "it is a snapshot");
}

//! Membership changes.

use ferric_cluster::{Command, Refusal, Status};
use ferric_test_support::wait_for;

use super::*;

struct Cluster {
    ports: Vec<u16>,
    disks: Vec<SimIo>,
    members: Vec<Option<Member>>,
}

impl Cluster {
    /// The first `count` of five nodes are listed. None is started.
    fn plan(count: usize) -> Cluster {
        let (disks, members) = (0..5).map(|_| (SimIo::new(), None)).unzip();
        let mut ports = ports(5);
        ports.truncate(count);
        Cluster { ports, disks, members }
    }

    fn of(count: usize) -> Cluster {
        let mut cluster = Cluster::plan(count);
        (0..count).for_each(|n| cluster.start(n));
        put(&cluster.members, b"first", b"1");
        cluster
    }

    fn start(&mut self, n: usize) {
        self.members[n] = Some(Member::start(n, &self.ports, &self.disks[n]));
    }

    fn kill(&mut self, n: usize) {
        self.disks[n] = self.members[n].take().expect("it runs").kill(&self.disks[n]);
    }

    fn wipe(&mut self, n: usize) {
        if self.members[n].is_some() {
            self.kill(n);
        }
        self.disks[n] = SimIo::new();
        self.start(n);
    }

    fn node(&self, n: usize) -> &Node {
        &self.members[n].as_ref().expect("it runs").node
    }

    fn leader(&self) -> usize {
        let leads = |member: &Option<Member>| member.as_ref().is_some_and(|it| it.node.serves());
        wait_for("a node leads", || self.members.iter().position(leads))
    }

    /// Repeats a command on the current leader until `is_done`.
    fn run_until(&self, command: &Command, is_done: impl Fn(&Status) -> bool) {
        wait_for(&format!("{command:?} is done"), || {
            let leader = self.node(self.leader());
            let status = leader.status();
            if !status.is_changing && is_done(&status) {
                return Some(());
            }
            // Leadership can move at any time on a busy machine, so any refusal may be transient.
            let _ = leader.run(command.clone());
            None
        });
    }

    fn join(&self, n: usize, command: &Command) {
        let id = self.node(n).status().id;
        self.run_until(command, |status| status.members.iter().any(|it| it.id == id));
        self.promote(n);
    }

    fn promote(&self, n: usize) {
        let id = self.node(n).status().id;
        let is_done = |status: &Status| status.members.iter().any(|it| it.id == id && it.is_voter);
        self.run_until(&Command::Promote(name(n)), is_done);
    }

    fn remove(&self, n: usize) {
        wait_for("it is removed", || {
            let leader = self.leader();
            let status = self.node(leader).status();
            if !status.is_changing && status.members.iter().all(|it| it.name != name(n)) {
                return Some(());
            }
            let command =
                if leader == n { Command::Transfer(None) } else { Command::Remove(name(n)) };
            let _ = self.node(leader).run(command);
            None
        });
    }

    fn refusal(&self, command: impl Fn(usize) -> Command) -> String {
        wait_for("it is refused", || {
            let leader = self.leader();
            match self.node(leader).run(command(leader)) {
                Err(Refusal::Invalid(reason)) => Some(reason),
                Err(Refusal::NotYet(_)) => None,
                Ok(()) => panic!("it was accepted"),
            }
        })
    }

    fn assert_has(&self, n: usize, key: &[u8]) {
        let member = self.members[n].as_ref().expect("it runs");
        wait_for("it has the key", || get(&*member.engine()?, key));
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let running = (0..5).filter(|n| self.members[*n].is_some()).collect::<Vec<_>>();
        running.into_iter().for_each(|n| self.kill(n));
    }
}

fn name(n: usize) -> String {
    format!("node-{n}")
}

#[test]
#[ignore = "slow"]
fn every_node_is_replaced_in_turn_with_an_empty_disk() {
    let mut cluster = Cluster::of(3);
    for n in 0..3 {
        // All must have joined before one is lost.
        (0..3).for_each(|other| cluster.assert_has(other, b"first"));
        cluster.wipe(n);
        put(&cluster.members, name(n).as_bytes(), b"1");
        cluster.join(n, &Command::Replace(name(n)));
    }
    // The members survive a power cut of all nodes.
    (0..3).for_each(|n| cluster.kill(n));
    (0..3).for_each(|n| cluster.start(n));
    put(&cluster.members, b"last", b"1");
    for n in 0..3 {
        for key in [&b"first"[..], b"node-0", b"node-2", b"last"] {
            cluster.assert_has(n, key);
        }
    }
    assert_eq!(cluster.node(cluster.leader()).status().members.len(), 3);
}

#[test]
#[ignore = "slow"]
fn a_returning_node_follows_members_added_while_it_was_down() {
    let mut cluster = Cluster::of(3);
    cluster.assert_has(2, b"first");
    cluster.kill(2);
    cluster.ports.extend(ports(2));
    for n in [3, 4] {
        cluster.start(n);
        cluster.join(n, &Command::Add(name(n), format!("127.0.0.1:{}", cluster.ports[n])));
    }
    for n in [0, 1] {
        cluster.remove(n);
        let is_removed = |problem: &String| problem.contains("has been removed");
        wait_for("it knows that", || cluster.node(n).status().problem.filter(is_removed));
        cluster.kill(n);
    }
    cluster.ports.truncate(3);
    cluster.start(2);
    wait_for("it knows them", || {
        let members = cluster.node(2).status().members;
        members.into_iter().map(|it| it.name).eq([2, 3, 4].map(name)).then_some(())
    });
    cluster.kill(3);
    put(&cluster.members, b"last", b"1");
    cluster.assert_has(2, b"last");
}

#[test]
#[ignore = "slow"]
fn unsafe_membership_changes_are_refused() {
    let mut cluster = Cluster::of(3);
    (0..3).for_each(|n| cluster.assert_has(n, b"first"));
    let other = |leader: usize| name((leader + 1) % 3);
    assert!(cluster.refusal(|it| Command::Remove(name(it))).contains("is the leader"));
    assert!(cluster.refusal(|_| Command::Remove(name(7))).contains("is not a member"));
    assert!(cluster.refusal(|it| Command::Add(other(it), "a:1".into())).contains("already"));
    cluster.kill(2);
    wait_for("it is missed", || {
        let replica = cluster.node(cluster.leader()).status().peers.last()?.replica?;
        replica.is_silent.then_some(())
    });
    assert!(
        cluster.refusal(|it| Command::Replace(name(1 - it))).contains("still has its old data")
    );
    assert!(cluster.refusal(|it| Command::Remove(name(1 - it))).contains("lose its majority"));
}

#[test]
#[ignore = "slow"]
fn a_survivor_starts_a_new_cluster_that_old_members_cannot_enter() {
    let mut cluster = Cluster::of(3);
    (0..3).for_each(|n| cluster.assert_has(n, b"first"));
    (1..3).for_each(|n| cluster.kill(n));
    wait_for("it has no leader", || cluster.node(0).run(Command::Recover).ok());
    put(&cluster.members, b"alone", b"1");
    assert!(cluster.node(0).awaits_second_voter());
    cluster.start(1);
    let add = |n: usize| Command::Add(name(n), format!("127.0.0.1:{}", cluster.ports[n]));
    let [one, two] = [1, 2].map(add);
    assert!(cluster.refusal(|_| one.clone()).contains("belongs to another cluster"));
    cluster.wipe(2);
    cluster.join(2, &two);
    assert!(!cluster.node(0).awaits_second_voter());
    for key in [&b"first"[..], b"alone"] {
        cluster.assert_has(2, key);
    }
    let old = wait_for("its store is open", || cluster.members[1].as_ref()?.engine());
    assert_eq!(get(&old, b"alone"), None);
}

#[test]
#[ignore = "slow"]
fn a_single_server_becomes_a_cluster_and_copies_of_its_store_are_accepted() {
    let mut cluster = Cluster::plan(3);
    let single = Engine::open(Options::new("/node", Arc::new(cluster.disks[1].clone())));
    let single = single.expect("a store");
    let mut access = single.enter(NOW);
    let key = access.key(0, 0, b"single");
    access.lock(&key).put(&key, Meta::default(), b"1").expect("written");
    drop(access);
    single.close().expect("closed");
    drop(single);
    cluster.disks[2] = cluster.disks[1].snapshot();
    (0..3).for_each(|n| cluster.start(n));
    put(&cluster.members, b"seeded", b"1");
    assert!(cluster.node(cluster.leader()).awaits_second_voter());
    for n in [0, 2] {
        cluster.promote(n);
    }
    assert!((0..3).all(|n| !cluster.node(n).awaits_second_voter()));
    cluster.kill(1);
    put(&cluster.members, b"last", b"1");
    cluster.start(1);
    for n in 0..3 {
        for key in [&b"single"[..], b"seeded", b"last"] {
            cluster.assert_has(n, key);
        }
    }
}

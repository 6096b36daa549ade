//! Nodes that are restored from an older copy while another node is down.

use ferric_cluster::Command;
use ferric_cluster::machine::ORIGIN_MARKER;
use ferric_engine::io::Io;
use ferric_engine::origin::Marker;

use super::faults::Cluster;
use super::*;

impl Cluster {
    /// Waits until the marker of a node has its commit index, as it does soon after the last write.
    fn await_saved_commit(&self, n: usize) {
        let marker = Marker::new(Arc::new(self.disks[n].clone()), "/node".as_ref(), ORIGIN_MARKER);
        wait_for("the commit index is saved", || {
            let status = self.member(n).node.status();
            let saved = *marker.read().ok()??.values.first()?;
            (saved == status.last && status.problem.is_none()).then_some(())
        });
    }

    /// Has `lost` acknowledged by two nodes, and puts one of them back as `copy` found it before.
    /// All nodes are down afterwards. Returns the node that has the write, the restored one, and
    /// the one that was down.
    fn roll_back(&mut self, copy: fn(&SimIo) -> SimIo) -> [usize; 3] {
        let [complete, restored, absent] = self.roles();
        self.kill(absent);
        // The absent node must not have seen the restored one acknowledge more than its copy has.
        put(&self.members, b"copied", b"1");
        self.await_ready_with(restored, b"copied");
        self.await_saved_commit(restored);
        let old_disk = copy(&self.disks[restored]);
        let last = self.member(complete).node.status().last;
        put(&self.members, b"lost", b"1");
        wait_for("the status is current", || {
            (self.member(complete).node.status().last > last).then_some(())
        });
        self.await_saved_commit(complete);
        self.kill(complete);
        self.kill(restored);
        self.disks[restored] = old_disk;
        [complete, restored, absent]
    }

    /// Starts the node that has the write `lost`, after the others have continued without it.
    fn expect_divergence(&mut self, complete: usize) {
        put(&self.members, b"later", b"1");
        self.start(complete);
        (0..3).for_each(|n| self.await_ready_with(n, b"later"));
        let engine = wait_for("its store is open", || self.member(complete).engine());
        assert_eq!(get(&engine, b"lost"), None);
        let stores = self.member(complete).node.status().diverged_stores;
        assert_eq!(stores, [Path::new("/node/diverged-1")]);
        let kept =
            Engine::open(Options::new(&stores[0], Arc::new(self.disks[complete].snapshot())));
        let kept = kept.expect("it opens as a single server");
        assert_eq!(
            [b"lost".as_slice(), b"later"].map(|it| get(&kept, it).is_some()),
            [true, false]
        );
        kept.close().expect("closed");
    }
}

#[test]
#[ignore = "slow"]
fn a_store_of_another_history_is_kept_and_reported_until_it_is_removed() {
    let mut cluster = Cluster::new();
    let [complete, restored, absent] = cluster.roll_back(SimIo::volume_snapshot);
    [restored, absent].into_iter().for_each(|n| cluster.start(n));
    cluster.expect_divergence(complete);
    cluster.kill(complete);
    cluster.start(complete);
    let stores = cluster.member(complete).node.status().diverged_stores;
    assert_eq!(stores.len(), 1);
    let disk = &cluster.disks[complete];
    disk.list(&stores[0]).expect("listed").iter().for_each(|it| disk.remove(it).expect("removed"));
    wait_for("the report ends", || {
        cluster.member(complete).node.status().diverged_stores.is_empty().then_some(())
    });
    // The node counts again.
    cluster.await_ready_with(complete, b"later");
    cluster.kill(absent);
    put(&cluster.members, b"last", b"1");
    cluster.stop();
}

#[test]
#[ignore = "slow"]
fn a_copy_waits_for_the_node_that_has_the_latest_writes() {
    let mut cluster = Cluster::new();
    let [complete, restored, absent] = cluster.roll_back(SimIo::copy_of_files);
    [restored, absent].into_iter().for_each(|n| cluster.start(n));
    cluster.await_problem(restored, "is a copy");
    wait_for("the wait after a start is over", || {
        let problem = cluster.member(absent).node.status().problem;
        problem.filter(|text| text == "no node is known to lead")
    });
    cluster.start(complete);
    (0..3).for_each(|n| cluster.await_ready_with(n, b"lost"));
    assert!(!cluster.member(restored).node.status().is_copy);
    cluster.stop();
}

#[test]
#[ignore = "slow"]
fn a_copy_without_its_marker_waits_too() {
    let mut cluster = Cluster::new();
    let [complete, restored, absent] = cluster.roll_back(SimIo::copy_of_files);
    cluster.disks[restored].remove(&Path::new("/node").join(ORIGIN_MARKER)).expect("removed");
    [restored, absent].into_iter().for_each(|n| cluster.start(n));
    cluster.await_problem(restored, "is a copy");
    cluster.start(complete);
    (0..3).for_each(|n| cluster.await_ready_with(n, b"lost"));
    assert!(!cluster.member(restored).node.status().is_copy);
    cluster.stop();
}

#[test]
#[ignore = "slow"]
fn a_copy_counts_once_the_operator_has_accepted_it() {
    let mut cluster = Cluster::new();
    let [complete, restored, absent] = cluster.roll_back(SimIo::copy_of_files);
    [restored, absent].into_iter().for_each(|n| cluster.start(n));
    assert!(cluster.member(absent).node.run(Command::AcceptCopy).is_err());
    cluster.member(restored).node.run(Command::AcceptCopy).expect("accepted");
    cluster.expect_divergence(complete);
    cluster.stop();
}

#[test]
#[ignore = "slow"]
fn all_directories_move_to_new_disks_without_a_command() {
    let mut cluster = Cluster::new();
    (0..3).for_each(|n| cluster.await_saved_commit(n));
    (0..3).for_each(|n| cluster.kill(n));
    cluster.disks.iter_mut().for_each(|disk| *disk = disk.copy_of_files());
    cluster.start(0);
    assert!(cluster.member(0).node.status().is_copy);
    (1..3).for_each(|n| cluster.start(n));
    (0..3).for_each(|n| cluster.await_ready_with(n, b"first"));
    // Being confirmed, two of them are enough.
    cluster.kill(cluster.roles()[0]);
    put(&cluster.members, b"moved", b"1");
    cluster.stop();
}

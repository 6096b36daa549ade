//! Lost stores, bad disks and misdirected connections.

use std::io::Write;
use std::net::TcpStream;
use std::sync::Once;

use ferric_engine::io::Io;
use ferric_engine::io::sim::Fault;
use ferric_engine::replica::FrameInfo;
use ferric_test_support::{Receive, wait_for};

use super::*;

pub(super) struct Cluster {
    ports: Vec<u16>,
    pub disks: Vec<SimIo>,
    pub members: Vec<Option<Member>>,
}

impl Cluster {
    /// Three ready nodes that all have a write.
    pub(super) fn new() -> Cluster {
        let disks = (0..3).map(|_| SimIo::new()).collect();
        let mut cluster = Cluster { ports: ports(3), disks, members: vec![None, None, None] };
        (0..3).for_each(|n| cluster.start(n));
        put(&cluster.members, b"first", b"1");
        (0..3).for_each(|n| cluster.await_ready_with(n, b"first"));
        cluster
    }

    pub(super) fn start(&mut self, n: usize) {
        self.members[n] = Some(Member::start(n, &self.ports, &self.disks[n]));
    }

    pub(super) fn kill(&mut self, n: usize) {
        if let Some(member) = self.members[n].take() {
            self.disks[n] = member.kill(&self.disks[n]);
        }
    }

    pub(super) fn member(&self, n: usize) -> &Member {
        self.members[n].as_ref().expect("it runs")
    }

    /// The leader, then the others.
    pub(super) fn roles(&self) -> [usize; 3] {
        let leads = |member: &Option<Member>| member.as_ref().is_some_and(|it| it.node.serves());
        let leader = wait_for("a node leads", || self.members.iter().position(leads));
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    pub(super) fn await_problem(&self, n: usize, part: &str) {
        wait_for(part, || self.member(n).node.status().problem.filter(|text| text.contains(part)));
    }

    pub(super) fn await_ready_with(&self, n: usize, key: &[u8]) {
        wait_for("the node is ready and has the key", || {
            let status = self.member(n).node.status();
            let is_ready = status.leader.is_some() && status.problem.is_none();
            get(&*self.member(n).engine().filter(|_| is_ready)?, key)
        });
    }

    pub(super) fn stop(mut self) {
        (0..3).for_each(|n| self.kill(n));
    }
}

#[test]
#[ignore = "slow"]
fn a_node_without_its_store_has_no_vote_until_it_is_restored() {
    let mut cluster = Cluster::new();
    let [complete, emptied, lagging] = cluster.roles();
    cluster.kill(lagging);
    put(&cluster.members, b"acknowledged", b"1");
    cluster.kill(emptied);
    cluster.kill(complete);
    let disk = &cluster.disks[emptied];
    for store in ["/node/store", "/node/store-2"] {
        let files = disk.list(Path::new(store)).unwrap_or_default();
        files.iter().for_each(|file| disk.remove(file).expect("removed"));
    }
    cluster.start(lagging);
    // On the second start the node has a store again, but still lacks its log.
    for _ in 0..2 {
        cluster.kill(emptied);
        cluster.start(emptied);
        cluster.await_problem(emptied, "lost log");
    }
    cluster.start(complete);
    (0..3).for_each(|n| cluster.await_ready_with(n, b"acknowledged"));
    cluster.kill(complete);
    put(&cluster.members, b"with its vote", b"1");
    cluster.stop();
}

#[test]
#[ignore = "slow"]
fn a_node_that_is_rolled_back_with_its_whole_disk_has_no_vote_until_it_is_restored() {
    let mut cluster = Cluster::new();
    let [complete, rolled_back, lagging] = cluster.roles();
    cluster.kill(rolled_back);
    let old_disk = cluster.disks[rolled_back].snapshot();
    cluster.start(rolled_back);
    put(&cluster.members, b"witnessed", b"1");
    cluster.await_ready_with(rolled_back, b"witnessed");
    let status = cluster.member(rolled_back).node.status();
    wait_for("the other follower has saved how far its log has come", || {
        let file = MemberFile::open(&cluster.disks[lagging].snapshot(), Path::new("/node"));
        let witnessed = file.ok()??.member().acknowledged.clone();
        put(&cluster.members, b"more", b"1");
        witnessed.into_iter().find(|(id, frame)| *id == status.id && frame.number > status.last)
    });
    cluster.kill(lagging);
    put(&cluster.members, b"acknowledged", b"1");
    cluster.kill(rolled_back);
    cluster.kill(complete);
    cluster.disks[rolled_back] = old_disk;
    cluster.start(lagging);
    cluster.start(rolled_back);
    cluster.await_problem(rolled_back, "lost log");
    cluster.start(complete);
    (0..3).for_each(|n| cluster.await_ready_with(n, b"acknowledged"));
    cluster.stop();
}

#[test]
fn writes_resume_after_the_log_of_the_leader_has_failed() {
    let cluster = Cluster::new();
    let leader = wait_for("a leader's log fails", || {
        let [leader, ..] = cluster.roles();
        cluster.member(leader).engine()?.abandon("an I/O error");
        Some(leader)
    });
    put(&cluster.members, b"after", b"1");
    cluster.await_ready_with(leader, b"after");
    cluster.stop();
}

#[test]
#[ignore = "slow"]
fn writes_resume_while_the_disk_of_the_leader_hangs() {
    let cluster = Cluster::new();
    let [leader, ..] = cluster.roles();
    let (release, released) = channel::<()>();
    cluster.disks[leader].on_call(Box::new(move |_, _| while released.recv().is_ok() {}));
    put(&cluster.members, b"after", b"1");
    let node = &cluster.member(leader).node;
    assert!(!node.serves());
    wait_for("its status says so", || (node.status().role != NodeRole::Leader).then_some(()));
    drop(release);
    cluster.await_ready_with(leader, b"after");
    cluster.stop();
}

#[test]
#[ignore = "slow"]
fn a_node_that_cannot_write_its_vote_reports_it_and_rejoins() {
    let mut cluster = Cluster::new();
    let [leader, unlucky, other] = cluster.roles();
    cluster.kill(leader);
    cluster.kill(other);
    // A fresh start leaves its store with nothing to write.
    cluster.kill(unlucky);
    cluster.start(unlucky);
    cluster.await_problem(unlucky, "known to lead");
    let disk = cluster.disks[unlucky].clone();
    disk.fail_from(disk.calls() + 1, Fault::Eio);
    cluster.start(other);
    cluster.await_problem(unlucky, "MEMBER");
    disk.fail_from(u64::MAX, Fault::Eio);
    put(&cluster.members, b"after", b"1");
    cluster.stop();
}

#[test]
#[ignore = "slow"]
fn a_running_node_writes_its_deleted_member_file_again() {
    let mut cluster = Cluster::new();
    let [_, follower, _] = cluster.roles();
    let (disk, file) = (cluster.disks[follower].clone(), PathBuf::from("/node/MEMBER"));
    disk.remove(&file).expect("removed");
    wait_for("MEMBER is back on the disk", || {
        disk.list(Path::new("/node")).expect("listed").contains(&file).then_some(())
    });
    cluster.members[follower].take().expect("it runs").stop();
    cluster.start(follower);
    put(&cluster.members, b"after", b"1");
    cluster.await_ready_with(follower, b"after");
    cluster.stop();
}

#[test]
fn a_disconnected_follower_does_not_count_whatever_lag_is_allowed() {
    let mut cluster = Cluster::new();
    let counts = |cluster: &Cluster, wanted: usize| {
        let leader = cluster.member(cluster.roles()[0]);
        (leader.node.replicas_within(u64::MAX) == wanted).then_some(())
    };
    wait_for("both followers count", || counts(&cluster, 2));
    let [_, dead, _] = cluster.roles();
    cluster.kill(dead);
    wait_for("one follower counts", || counts(&cluster, 1));
    cluster.start(dead);
    wait_for("both followers count again", || counts(&cluster, 2));
    cluster.stop();
}

#[test]
#[ignore = "slow"]
fn the_leader_reports_which_followers_have_a_write() {
    let mut cluster = Cluster::new();
    // The followers that the leader lists, and whether each has synced its whole log.
    let followers = |cluster: &Cluster| {
        let leader = cluster.member(cluster.roles()[0]);
        let end = leader.engine()?.written();
        Some(leader.node.replicas().iter().map(|it| it.synced >= end).collect::<Vec<_>>())
    };
    // These cross the ends of segments.
    for _ in 0..8 {
        put(&cluster.members, b"key", &std::array::from_fn::<_, 20_000, _>(|_| fastrand::u8(..)));
        wait_for("both have it", || followers(&cluster).filter(|it| *it == [true, true]));
    }
    let [_, dead, _] = cluster.roles();
    cluster.kill(dead);
    put(&cluster.members, b"key", b"2");
    assert_ne!(followers(&cluster), Some(vec![true, true]));
    wait_for("only one is listed", || followers(&cluster).filter(|it| *it == [true]));

    let (sender, notified) = channel();
    for member in cluster.members.iter().flatten() {
        let sender = sender.clone();
        member.node.watch_replicas(Box::new(move |replicas| {
            replicas.len() == 2 && sender.send(()).is_ok()
        }));
    }
    cluster.start(dead);
    let returned = &cluster.member(dead).node;
    returned.watch_replicas(Box::new(move |it| it.len() == 2 && sender.send(()).is_ok()));
    notified.receive("the leader to list both followers");
    cluster.stop();
}

/// Whether a reply that is held now is released, as opposed to failed.
fn is_confirmed(engine: &Engine) -> bool {
    let (sender, outcome) = channel();
    let ticket = engine.hold_reply(0);
    let waiter = Box::new(move |released: Result<u64, _>| {
        let _ = sender.send(released.is_ok());
    });
    match engine.wait_durable(ticket, waiter) {
        Some(_) => engine.is_durable(ticket),
        None => outcome.receive("the sync"),
    }
}

#[test]
#[ignore = "slow"]
fn with_read_index_a_reply_needs_a_majority() {
    let mut cluster = Cluster::new();
    let (engine, followers) = wait_for("a read is confirmed", || {
        let [leader, followers @ ..] = cluster.roles();
        let engine = cluster.member(leader).engine()?;
        // If it no longer serves, the store may be a follower's by now, which serves no reads.
        (cluster.member(leader).node.serves() && is_confirmed(&engine))
            .then_some((engine, followers))
    });
    followers.into_iter().for_each(|n| cluster.kill(n));
    assert!(!is_confirmed(&engine));
    cluster.stop();
}

struct Lines(Mutex<Vec<String>>);

impl log::Log for Lines {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        self.0.lock().expect("no panic").push(record.args().to_string());
    }

    fn flush(&self) {}
}

/// The warnings of all tests since the first call.
fn warnings() -> Vec<String> {
    static LINES: Lines = Lines(Mutex::new(Vec::new()));
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        log::set_logger(&LINES).expect("the only logger");
        log::set_max_level(log::LevelFilter::Warn);
    });
    LINES.0.lock().expect("no panic").clone()
}

#[test]
fn a_finalized_cluster_refuses_plaintext_in_both_directions() {
    const OLDER_OPENING: &[u8] = b"FERNODE10123456789abcdef";
    warnings();
    let mut cluster = Cluster::new();
    cluster.kill(2);
    let [current, older] = [0, 2].map(|n| ("127.0.0.1", cluster.ports[n]));
    let listener = wait_for("the port is free", || TcpListener::bind(older).ok());
    for start in ["cannot connect to peer node-2", "closed a peer connection"] {
        wait_for(start, || {
            let mut socket = match start.contains("node-2") {
                true => listener.accept().ok()?.0,
                false => TcpStream::connect(current).ok()?,
            };
            socket.write_all(OLDER_OPENING).ok()?;
            let received = std::io::copy(&mut socket, &mut std::io::sink()).ok()?;
            assert!(received <= OLDER_OPENING.len() as u64, "a greeting in plaintext");
            let is_refusal = |it: &String| it.starts_with(start) && it.contains("does not encrypt");
            warnings().iter().any(is_refusal).then_some(())
        });
    }
    cluster.stop();
}

#[test]
fn a_link_that_reaches_the_wrong_node_is_refused_and_logged() {
    warnings();
    let mut cluster = Cluster::new();
    cluster.kill(0);
    cluster.ports.swap(1, 2);
    cluster.start(0);
    let port = cluster.ports[1];
    let line = format!(
        "cannot connect to peer node-1 at 127.0.0.1:{port}: that address belongs to node-2"
    );
    wait_for(&line, || warnings().contains(&line).then_some(()));
    cluster.stop();
}

#[test]
#[ignore = "slow"]
fn a_leader_that_skips_a_frame_reports_it_and_rejoins() {
    warnings();
    let cluster = Cluster::new();
    wait_for("the gap is reported", || {
        let leader = &cluster.member(cluster.roles()[0]).node;
        let status = leader.status();
        let term = u32::try_from(status.term).expect("a low term");
        let frame = FrameInfo { number: status.last + 100, term, address: 0, len: 64 };
        leader.replication().sealed(frame);
        warnings().into_iter().find(|line| line.contains("a leader replicates every frame"))
    });
    put(&cluster.members, b"later", b"1");
    (0..3).for_each(|n| cluster.await_ready_with(n, b"later"));
    cluster.stop();
}

#[test]
fn a_copy_of_a_running_node_is_refused_and_logged() {
    warnings();
    let cluster = Cluster::new();
    let [_, original, _] = cluster.roles();
    let disk = cluster.disks[original].copy_of_files();
    let mut elsewhere = cluster.ports.clone();
    let port = std::mem::replace(&mut elsewhere[original], ports(1)[0]);
    let copy = Member::start(original, &elsewhere, &disk);
    let refusal = format!("it is a copy of node-{original}, which is running at 127.0.0.1:{port}");
    wait_for(&refusal, || warnings().into_iter().find(|line| line.contains(&refusal)));
    put(&cluster.members, b"later", b"1");
    cluster.await_ready_with(original, b"later");
    copy.kill(&disk);
    cluster.stop();
}

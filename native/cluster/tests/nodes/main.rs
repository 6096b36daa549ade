//! Three nodes in one process, with real stores on simulated disks and real sockets.

mod faults;
mod histories;
mod membership;
mod repair;

use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use ferric_cluster::{Host, Node, NodeRole, Settings, StartError};
use ferric_consensus::FrameId;
use ferric_consensus::member::MemberFile;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{Engine, Meta, Missing, Options, WriteError};
use ferric_test_support::{Deadline, Receive, TIMEOUT, free_port, wait_for};

const ELECTION: Duration = Duration::from_millis(400);
const NOW: u64 = 1_000_000;
/// Bytes of log retained for offline nodes. Only the snapshot test writes more than this.
const RETAINED_LOG_BYTES: u64 = 256 << 10;

/// Asks the member's thread to reopen the store.
struct Reopener(Mutex<Sender<bool>>);

impl Host for Reopener {
    fn reopen(&self) {
        let _ = self.0.lock().expect("no panic").send(true);
    }

    fn prepare(&self) {}

    fn changed(&self, _: NodeRole) {}
}

/// A node with its store, which a thread opens and closes as a server would.
struct Member {
    node: Arc<Node>,
    store: Arc<Mutex<Option<Arc<Engine>>>>,
    stop: Sender<bool>,
    thread: JoinHandle<()>,
}

impl Member {
    fn start(number: usize, ports: &[u16], io: &SimIo) -> Member {
        let address = |port: &u16| format!("127.0.0.1:{port}");
        let name = |number: usize| format!("node-{number}");
        let settings = Settings {
            name: name(number),
            nodes: ports.iter().enumerate().map(|(n, port)| (name(n), address(port))).collect(),
            listen: vec![address(&ports[number])],
            clients: format!("clients of {number}"),
            announced: String::new(),
            secret: b"a cookie".to_vec(),
            previous_secret: None,
            dir: "/node".into(),
            io: Arc::new(io.clone()),
            election: ELECTION,
            read_index: true,
            retained_bytes: RETAINED_LOG_BYTES,
            lists_other_clusters: false,
            may_bootstrap: true,
            segment_shift: 16,
        };
        let (stop, reopen) = channel();
        let host = Arc::new(Reopener(Mutex::new(stop.clone())));
        // The threads of a stopped node release its port asynchronously.
        let node =
            wait_for("the port is free", || match Node::start(settings.clone(), host.clone()) {
                Err(StartError::Io { source, .. }) if source.kind() == ErrorKind::AddrInUse => None,
                started => Some(Arc::new(started.expect("a node"))),
            });
        let store: Arc<Mutex<Option<Arc<Engine>>>> = Arc::default();
        let (member, open, io) = (Arc::clone(&node), Arc::clone(&store), io.clone());
        let thread = std::thread::spawn(move || serve(&member, &open, &io, &reopen));
        Member { node, store, stop, thread }
    }

    fn engine(&self) -> Option<Arc<Engine>> {
        self.store.lock().expect("no panic").clone()
    }

    /// The store's directory.
    fn place(&self) -> PathBuf {
        self.node.wait_for_cluster(TIMEOUT).expect("a cluster").dir
    }

    /// Simulates a power failure, and returns the resulting disk.
    fn kill(self, io: &SimIo) -> SimIo {
        let image = io.crash_images(1, 3).pop().expect("an image");
        if let Some(engine) = self.engine() {
            engine.abandon("there is no power");
        }
        self.stop();
        image
    }

    /// Stops gracefully, so that the disk can be used again.
    fn stop(self) {
        let _ = self.stop.send(false);
        self.thread.join().expect("no panic");
    }
}

/// Opens the store, and reopens it on request, until it is asked to stop.
fn serve(node: &Node, store: &Mutex<Option<Arc<Engine>>>, io: &SimIo, reopen: &Receiver<bool>) {
    loop {
        let Ok(place) = node.wait_for_cluster(Duration::from_millis(50)) else {
            match reopen.try_recv() {
                Ok(false) => return,
                _ => continue,
            }
        };
        let mut options = Options::new(place.dir, Arc::new(io.clone()));
        options.replication = Some(node.replication());
        (options.identity, options.last_frame) = (Some(place.identity), place.last_frame);
        let engine = match Engine::open(options) {
            Err(error) if node.open_failed(&error) => continue,
            opened => opened.expect("the store opens"),
        };
        node.attach(Arc::clone(&engine));
        *store.lock().expect("no panic") = Some(Arc::clone(&engine));
        let again = reopen.recv().unwrap_or(false);
        *store.lock().expect("no panic") = None;
        node.begin_closing();
        let _ = engine.close();
        node.detach();
        if !again {
            return;
        }
    }
}

fn ports(count: usize) -> Vec<u16> {
    (0..count).map(|_| free_port().expect("a free port")).collect()
}

/// Writes to the current leader, and retries until a majority has the write.
fn put(members: &[Option<Member>], name: &[u8], value: &[u8]) {
    wait_for("a write is acknowledged", || {
        let leader = members.iter().flatten().find(|member| member.node.serves())?;
        let engine = leader.engine()?;
        let mut access = engine.enter(NOW);
        let key = access.key(0, 0, name);
        let written = access.lock(&key).put(&key, Meta::default(), value);
        let (position, missing) = (access.depends_on(), access.take_missing());
        drop(access);
        match written {
            Ok(()) => {}
            Err(WriteError::Following | WriteError::Failed | WriteError::Closed) => return None,
            // The leader has reopened its store since the key was last written.
            Err(WriteError::Cold) => {
                fetch(&engine, missing);
                return None;
            }
            Err(error) => panic!("{error}"),
        }
        let (sender, durable) = channel();
        let waiter = Box::new(move |outcome: Result<u64, _>| {
            let _ = sender.send(outcome.is_ok());
        });
        match engine.wait_durable(position, waiter) {
            Some(_) => engine.is_durable(position).then_some(()),
            None => durable.receive("the outcome of the write").then_some(()),
        }
    });
}

fn get(engine: &Engine, name: &[u8]) -> Option<Vec<u8>> {
    loop {
        let mut access = engine.enter(NOW);
        let key = access.key(0, 0, name);
        let read = access.read(&key, true, |entry| entry.map(|entry| entry.value.to_vec()));
        let missing = access.take_missing();
        drop(access);
        if let Ok(value) = read {
            return value;
        }
        fetch(engine, missing);
    }
}

fn fetch(engine: &Engine, missing: Missing) {
    let (sender, fetched) = channel();
    engine.fetch(missing, Box::new(move || sender.send(()).expect("the test waits")));
    fetched.receive("the fetch");
}

#[test]
#[ignore = "slow"]
fn three_nodes_lose_nothing_when_their_leaders_die() {
    let ports = ports(3);
    let mut disks: Vec<SimIo> = (0..3).map(|_| SimIo::new()).collect();
    let start = |n: usize, disk: &SimIo| Some(Member::start(n, &ports, disk));
    let mut members: Vec<Option<Member>> = (0..3).map(|n| start(n, &disks[n])).collect();
    let name = |n: u32| format!("key{n}").into_bytes();
    for round in 0..4u32 {
        for n in 0..20 {
            put(&members, &name(round * 20 + n), &n.to_le_bytes());
        }
        let leads = |member: &Option<Member>| member.as_ref().is_some_and(|it| it.node.serves());
        let leader = wait_for("a node leads", || members.iter().position(leads));
        let killed = members[leader].take().expect("it is there");
        disks[leader] = killed.kill(&disks[leader]);
        // The other two continue, and the third catches up.
        put(&members, &name(round * 20), b"after");
        members[leader] = start(leader, &disks[leader]);
    }
    put(&members, b"last", b"1");
    for member in members.iter().flatten() {
        let engine = wait_for("it has caught up", || {
            member.engine().filter(|engine| get(engine, b"last").is_some())
        });
        for n in 0..80u32 {
            let expected =
                if n % 20 == 0 { b"after".to_vec() } else { (n % 20).to_le_bytes().to_vec() };
            assert_eq!(get(&engine, &name(n)), Some(expected), "key {n}");
        }
    }
    for (member, disk) in members.into_iter().zip(&disks) {
        member.expect("it runs").kill(disk);
    }
}

#[test]
fn a_node_with_the_name_of_a_running_member_does_not_cut_it_off() {
    let ports = ports(4);
    let disks: Vec<SimIo> = (0..4).map(|_| SimIo::new()).collect();
    let mut members: Vec<Option<Member>> =
        (0..3).map(|n| Some(Member::start(n, &ports[..3], &disks[n]))).collect();
    put(&members, b"key", b"1");
    // Both of the others are needed from now on.
    members[2].take().expect("it runs").kill(&disks[2]);
    put(&members, b"key", b"2");
    let namesake = Member::start(1, &[ports[0], ports[3], ports[2]], &disks[3]);
    wait_for("it has reached the first node", || {
        let waiting_for = namesake.node.wait_for_cluster(Duration::ZERO).expect_err("no member");
        waiting_for.contains("already belongs to a cluster").then_some(())
    });
    (0..20u8).for_each(|n| put(&members, b"key", &[n]));
    namesake.stop();
    for (member, disk) in members.into_iter().flatten().zip(&disks) {
        member.kill(disk);
    }
}

#[test]
fn a_stopping_leader_transfers_leadership() {
    let ports = ports(3);
    let disks: Vec<SimIo> = (0..3).map(|_| SimIo::new()).collect();
    let mut members: Vec<Option<Member>> =
        (0..3).map(|n| Some(Member::start(n, &ports, &disks[n]))).collect();
    put(&members, b"key", b"1");
    let leads = |member: &Option<Member>| member.as_ref().is_some_and(|it| it.node.serves());
    let leader = wait_for("a node leads", || members.iter().position(leads));
    // The leader has not noticed the failure yet, and may pick the dead node first.
    let dead = (leader + 1) % 3;
    let disk = members[dead].take().expect("it runs").kill(&disks[dead]);
    // On a busy machine, leadership may have moved by itself meanwhile.
    let leader = wait_for("a leader hands over", || {
        let leader = members.iter().position(leads)?;
        members[leader].as_ref()?.node.transfer_leadership().then_some(leader)
    });
    members[dead] = Some(Member::start(dead, &ports, &disk));
    let next = wait_for("another one leads", || members.iter().position(leads));
    assert_ne!(next, leader);
    put(&members, b"key", b"2");
    for (member, disk) in members.into_iter().zip(&disks) {
        member.expect("it runs").kill(disk);
    }
}

#[test]
#[ignore = "slow"]
fn a_leader_reports_how_long_each_peer_is_silent() {
    let ports = ports(3);
    let disks: Vec<SimIo> = (0..3).map(|_| SimIo::new()).collect();
    let mut members: Vec<Option<Member>> =
        (0..3).map(|n| Some(Member::start(n, &ports, &disks[n]))).collect();
    put(&members, b"key", b"1");
    members[2].take().expect("it runs").kill(&disks[2]);
    wait_for("one is silent for a second longer than the other", || {
        let peers =
            members.iter().flatten().find(|member| member.node.serves())?.node.status().peers;
        (peers[1].idle_ms.unwrap_or(u64::MAX) > peers[0].idle_ms? + 1000).then_some(())
    });
    for (member, disk) in members.into_iter().flatten().zip(&disks) {
        member.kill(disk);
    }
}

/// The log's last frame as recorded in MEMBER.
fn recorded_end(disk: &SimIo) -> Option<FrameId> {
    let member = MemberFile::open(&disk.snapshot(), Path::new("/node")).expect("MEMBER");
    member.expect("it is a member").member().end
}

#[test]
#[ignore = "slow"]
fn the_recorded_log_end_is_cleared_by_truncation() {
    let ports = ports(3);
    let mut disks: Vec<SimIo> = (0..3).map(|_| SimIo::new()).collect();
    let start = |n: usize, disk: &SimIo| Some(Member::start(n, &ports, disk));
    let mut members: Vec<Option<Member>> = (0..3).map(|n| start(n, &disks[n])).collect();
    // Repeats until a leader stops gracefully, with a frame that no other node has, before it
    // notices that it is alone.
    let (leader, given_up) = wait_for("a leader writes alone", || {
        put(&members, b"key", b"1");
        let leads = |member: &Option<Member>| member.as_ref().is_some_and(|it| it.node.serves());
        let leader = members.iter().position(leads)?;
        let engine = members[leader].as_ref().and_then(Member::engine)?;
        for other in (0..3).filter(|n| *n != leader) {
            let killed = members[other].take().expect("it is there");
            disks[other] = killed.kill(&disks[other]);
        }
        let records = engine.stats().group_records;
        let mut access = engine.enter(NOW);
        let key = access.key(0, 0, b"alone");
        let written = access.lock(&key).put(&key, Meta::default(), b"1");
        drop(access);
        let is_on_disk = || engine.stats().group_records > records;
        let deadline = Deadline::start();
        while written.is_ok() && !is_on_disk() && engine.failure().is_none() {
            engine.sync();
            deadline.check("the write is on the leader's disk");
            deadline.pause();
        }
        // Otherwise closing would wait for the other nodes.
        engine.abandon("the node stops");
        members[leader].take().expect("it is there").stop();
        let mut others_have = 0;
        for other in (0..3).filter(|n| *n != leader) {
            members[other] = start(other, &disks[other]);
            let end = wait_for("its store is open", || members[other].as_ref()?.engine()).log_end();
            others_have = others_have.max(end.frames.last().map_or(end.before.0, |it| it.number));
        }
        // If it stepped down before it stopped, MEMBER has an earlier frame, which the others
        // share.
        if let Some(end) = recorded_end(&disks[leader]).filter(|end| end.number > others_have) {
            return Some((leader, end));
        }
        members[leader] = start(leader, &disks[leader]);
        None
    });
    put(&members, b"key", b"2");
    members[leader] = start(leader, &disks[leader]);
    wait_for("it has caught up", || {
        let engine = members[leader].as_ref().and_then(Member::engine)?;
        (get(&engine, b"key") == Some(b"2".to_vec())).then_some(())
    });
    assert_ne!(recorded_end(&disks[leader]), Some(given_up));
    for (member, disk) in members.into_iter().zip(&disks) {
        member.expect("it runs").kill(disk);
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_is_far_behind_gets_a_snapshot() {
    let ports = ports(3);
    let mut disks: Vec<SimIo> = (0..3).map(|_| SimIo::new()).collect();
    let mut members: Vec<Option<Member>> =
        (0..3).map(|n| Some(Member::start(n, &ports, &disks[n]))).collect();
    let name = |n: u64| format!("key{n}").into_bytes();
    put(&members, b"first", b"1");
    // Twice, because the second snapshot goes into the directory of the first store.
    for round in 1..=2u64 {
        let leads = |member: &Option<Member>| member.as_ref().is_some_and(|it| it.node.serves());
        let leader = wait_for("a node leads", || members.iter().position(leads));
        let away = (leader + 1) % 3;
        let place = members[away].as_ref().map(Member::place);
        disks[away] = members[away].take().expect("it runs").kill(&disks[away]);
        let value = [round as u8; 8 << 10];
        (0..2 * RETAINED_LOG_BYTES / value.len() as u64)
            .for_each(|n| put(&members, &name(n), &value));
        // A node forgets old frames when it updates its status. After the first pass, the leader's
        // status covers all of these writes; after the second, so does that of its follower.
        for _ in 0..2 {
            let lasts = || members.iter().flatten().map(|member| member.node.status().last);
            let seen = lasts().max();
            put(&members, b"more", b"1");
            wait_for("both have updated their status", || (lasts().min() > seen).then_some(()));
        }
        members[away] = Some(Member::start(away, &ports, &disks[away]));
        put(&members, b"last", &value);
        let copied = members[away].as_ref().expect("it runs");
        let engine = wait_for("it has caught up", || {
            copied.engine().filter(|engine| get(engine, b"last").as_deref() == Some(&value))
        });
        assert_ne!(place, members[away].as_ref().map(Member::place), "it is a copy");
        assert_eq!(get(&engine, b"first").as_deref(), Some(&b"1"[..]));
        assert_eq!(get(&engine, &name(0)).as_deref(), Some(&value[..]));
        // The restored node counts towards the majority: with the third one down, both are needed.
        let third = (leader + 2) % 3;
        disks[third] = members[third].take().expect("it runs").kill(&disks[third]);
        put(&members, b"both", &value);
        members[third] = Some(Member::start(third, &ports, &disks[third]));
    }
    for (member, disk) in members.into_iter().zip(&disks) {
        member.expect("it runs").kill(disk);
    }
}

#[test]
fn bootstrap_waits_for_all_listed_nodes() {
    let ports = ports(3);
    let disks: Vec<SimIo> = (0..3).map(|_| SimIo::new()).collect();
    let first = Member::start(0, &ports, &disks[0]);
    let waiting_for = wait_for("it says what is missing", || {
        let waiting_for = first.node.wait_for_cluster(Duration::ZERO).expect_err("two are missing");
        (!waiting_for.is_empty()).then_some(waiting_for)
    });
    assert_eq!(waiting_for, "waiting for node-1, node-2");
    assert!(!first.node.serves());
    let others: Vec<Member> = (1..3).map(|n| Member::start(n, &ports, &disks[n])).collect();
    wait_for("the cluster is founded", || first.node.wait_for_cluster(ELECTION).ok());
    for (member, disk) in std::iter::once(first).chain(others).zip(&disks) {
        member.kill(disk);
    }
}

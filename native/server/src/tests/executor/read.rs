//! Reads on a follower, and on a leader without its read lease. The test is the cluster: it carries
//! the frames and answers the barriers.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use ferric_engine::replica::{FrameInfo, Identity, Replication};
use ferric_engine::{Clock, Format, ManualClock};
use ferric_runtime::sync::Mutex;
use ferric_test_support::Deadline;

use crate::base::clock::wall_clock_us;
use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::node::gate::Gate;
use crate::services::versions::version_of;
use crate::testing::Fixture;

#[derive(Default)]
struct Node {
    leads: bool,
    /// The format that it writes, if not that of cluster version 1.
    format: Option<Format>,
    has_lapsed: AtomicBool,
    /// It stops leading just after a command has checked the lease.
    is_resigning: AtomicBool,
    has_resigned: AtomicBool,
    sealed: Mutex<Vec<FrameInfo>>,
    written: AtomicU64,
}

impl Replication for Node {
    fn sealed(&self, frame: FrameInfo) {
        self.sealed.lock().push(frame);
    }

    fn written(&self, number: u64, _: u32) {
        self.written.store(number, SeqCst);
    }

    fn format(&self) -> Format {
        self.format.unwrap_or(Format::V4)
    }
}

impl Gate for Node {
    fn serves(&self) -> bool {
        self.leads && !self.has_resigned.load(SeqCst)
    }

    fn has_read_lease(&self) -> bool {
        self.has_resigned.fetch_or(self.is_resigning.swap(false, SeqCst), SeqCst);
        self.leads && !self.has_lapsed.load(SeqCst)
    }

    fn leader(&self) -> Option<String> {
        None
    }

    fn is_finalized(&self) -> bool {
        true
    }
}

struct Pair {
    leader: Fixture,
    node: Arc<Node>,
    follower: Fixture,
    clock: Arc<ManualClock>,
}

/// The follower has no link to the leader, so a command that it forwards is held.
const FORWARDED: &str = "(forwarded)";
const DELAYED: &str = "(delayed)";
const WAITING: &str = "(waiting)";

/// The replies to inline commands, and why there are no more.
fn feed(fixture: &mut Fixture, input: &str) -> String {
    let (out, progress) = fixture.feed(input.as_bytes());
    let mut replies: Vec<_> = String::from_utf8_lossy(&out).lines().map(String::from).collect();
    replies.retain(|line| !line.starts_with(['$', '*']) || line == "$-1");
    match progress.next {
        Next::Waiting if fixture.session.forward.held.is_some() => replies.push(FORWARDED.into()),
        Next::Waiting => replies.push(WAITING.into()),
        Next::Busy => replies.push(DELAYED.into()),
        Next::Cold => {
            fixture.fetch(progress.missing);
            replies.push(feed(fixture, ""));
        }
        _ => {}
    }
    replies.join(" ")
}

impl Pair {
    fn new() -> Pair {
        Pair::with(None)
    }

    fn with(format: Option<Format>) -> Pair {
        let clock = Arc::new(ManualClock::new(wall_clock_us() / 1000));
        let open = |node: &Arc<Node>| {
            let fixture = Fixture::with(ServerOptions::default(), |engine| {
                engine.replication = Some(Arc::clone(node) as _);
                engine.identity = Some(Identity::new(1, 2, 20));
                engine.clock = Arc::clone(&clock) as _;
            });
            fixture.server.set_gate(Arc::clone(node) as _);
            fixture.server.enable_forwarding(5000);
            fixture
        };
        let node = Arc::new(Node { leads: true, format, ..Node::default() });
        let (leader, follower) = (open(&node), open(&Arc::default()));
        leader.server.engine().lead(1).expect("an empty log");
        let mut pair = Pair { leader, node, follower, clock };
        pair.write("MSET a 1 b 1");
        pair.commit();
        assert_eq!(pair.read("READONLY\n"), "+OK");
        pair
    }

    /// The follower gets the write, but does not learn that it is committed.
    fn write(&mut self, command: &str) {
        let mut is_delayed = feed(&mut self.leader, &format!("{command}\n")) == DELAYED;
        let deadline = Deadline::start();
        loop {
            is_delayed = is_delayed && feed(&mut self.leader, "") == DELAYED;
            let engine = self.leader.server.engine();
            if !is_delayed && engine.is_durable(engine.written()) {
                break;
            }
            engine.sync();
            engine.commit(self.node.written.load(SeqCst));
            deadline.check("the write is committed");
            deadline.pause();
        }
        let engine = self.leader.server.engine();
        for frame in std::mem::take(&mut *self.node.sealed.lock()) {
            let bytes = engine.read_frame(&frame).expect("in memory");
            self.follower.server.engine().receive(&bytes).expect("the next frame");
        }
    }

    /// Commits a list whose reply has a part of 21 elements and one of 9.
    fn fill_list(&mut self, key: &str) {
        (0..30).for_each(|_| self.write(&format!("RPUSH {key} {}", "x".repeat(50_000))));
        self.commit();
    }

    fn pass(&self, ms: u64) {
        self.clock.set(self.clock.now_ms() + ms);
    }

    fn commit(&self) {
        self.follower.server.engine().commit(self.node.written.load(SeqCst));
    }

    /// Answers the follower's request for a read index.
    fn grant(&self) {
        self.follower.server.engine().take_barrier().expect("a request");
        self.follower.server.engine().grant_barrier(self.node.written.load(SeqCst));
    }

    fn read(&mut self, input: &str) -> String {
        feed(&mut self.follower, input)
    }

    /// The replies to a new client in READONLY mode. Grants a read index if it asks for one.
    fn read_alone(&mut self, input: &str) -> String {
        self.follower.session =
            self.follower.server.connect(crate::testing::local_peer(1)).unwrap();
        // Without a link, the node cannot know that its users are current.
        self.follower.session.forward.unverified = None;
        self.read("READONLY\n");
        match self.read(input) {
            replies if replies == WAITING => self.grant(),
            replies => return replies,
        }
        self.read("")
    }
}

#[test]
fn a_pipeline_waits_for_one_read_index_and_until_that_is_applied() {
    let mut pair = Pair::new();
    pair.write("MSET a 2 b 2");
    assert_eq!(pair.read("GET a\nMGET a b\n"), WAITING);
    pair.grant();
    assert_eq!(pair.read(""), WAITING);
    pair.commit();
    assert_eq!(pair.read(""), "2 2 2");
    assert_eq!(pair.follower.server.stats().follower_reads(), 2);
    assert_eq!(pair.read("GET a\n"), WAITING);
}

#[test]
fn a_follower_counts_its_reads_that_a_split_would_refuse() {
    let mut pair = Pair::new();
    assert_eq!(
        pair.read_alone("SINTERCARD 2 x y\nSINTERCARD 2 {x}1 {x}2\nMGET a b\n"),
        ":0 :0 1 1"
    );
    let (total, kinds) = pair.follower.server.groups().slot_violations();
    assert_eq!((total, &*kinds[0].command), (1, "sintercard"));
}

#[test]
fn a_barrier_does_not_cover_input_that_arrives_after_its_request() {
    let mut pair = Pair::new();
    assert_eq!(pair.read("GET a\nGET b\nGET"), WAITING);
    pair.grant();
    assert_eq!(pair.read(" a\nGET b\n"), format!("1 1 {WAITING}"));
    pair.grant();
    assert_eq!(pair.read(""), "1 1");
}

#[test]
fn a_follower_streams_a_reply_only_if_the_value_has_no_pages() {
    let mut pair = Pair::with(Some(Format::NEWEST));
    pair.fill_list("resident");
    let first_part = pair.read_alone("LRANGE resident 0 -1\n");
    assert_eq!((first_part.split(' ').count(), pair.read("").split(' ').count()), (21, 9));

    pair.leader.server.config().thresholds().page_size.set(50_000);
    pair.fill_list("paged");
    assert_eq!(pair.read_alone("LRANGE paged 0 9\n").split(' ').count(), 10);
    assert_eq!(pair.read_alone("LLEN paged\n"), ":30");
    let reply = pair.read_alone("LRANGE paged 0 -1\n");
    assert!(reply == FORWARDED, "{reply:.100}");
    assert!(!pair.follower.session.client().is_streaming());
}

#[test]
fn pending_entries_get_pages_only_in_format_6_and_a_follower_reads_them() {
    for (format, has_pages) in [(Format::V5, false), (Format::V6, true)] {
        let mut pair = Pair::with(Some(format));
        pair.write("XGROUP CREATE s g 0 MKSTREAM");
        (1..=40).for_each(|n| pair.write(&format!("XADD s {n} f v")));
        pair.write("XREADGROUP GROUP g c STREAMS s >");
        // Without entries, only the pending ones can be in pages.
        pair.write("XTRIM s MAXLEN 0");
        pair.leader.server.config().thresholds().page_size.set(100);
        pair.write("XACK s g 40");
        pair.write("XACK s g 1");
        pair.commit();
        assert_eq!(pair.follower.server.engine().stats().page_records > 0, has_pages);
        // XPENDING goes to the leader, because it uses the clock.
        assert!(pair.read_alone("XINFO GROUPS s\n").contains("pending :38"));
        assert_ne!(pair.read_alone("DUMP s\n"), FORWARDED);
    }
}

#[test]
fn a_cluster_takes_the_newest_types_only_once_it_is_finalized() {
    let mut pair = Pair::with(Some(Format::V6));
    for command in ["TS.ADD s 1 2\n", "TS.CREATE s\n", "TS.INCRBY s 1\n", "VADD s VALUES 1 1 a\n"] {
        assert!(feed(&mut pair.leader, command).contains("run `cluster finalize`"), "{command}");
    }
    assert_eq!(feed(&mut pair.leader, "TYPE s\n"), "+none");

    let mut pair = Pair::with(Some(Format::V7));
    pair.write("TS.ADD s 1 2");
    pair.commit();
    assert_eq!(pair.read_alone("TS.RANGE s - +\n"), ":1 +2");
}

#[test]
fn each_embedded_call_has_its_own_barrier() {
    let mut pair = Pair::new();
    let call =
        |it: &mut Fixture| it.server.call(&mut it.session, &[b"GET", b"a"], &mut vec![], true);
    for _ in 0..2 {
        assert_eq!(call(&mut pair.follower).next, Next::Waiting);
        pair.grant();
        assert_eq!(call(&mut pair.follower).next, Next::Read);
    }
}

#[test]
fn a_read_that_meets_an_uncommitted_frame_goes_to_the_leader() {
    let mut pair = Pair::new();
    assert_eq!(pair.read("GET b\nGET a\n"), WAITING);
    pair.grant();
    pair.write("SET a 2");
    assert_eq!(pair.read(""), format!("1 {FORWARDED}"));
}

#[test]
fn only_plain_reads_after_readonly_stay_on_a_follower() {
    let mut pair = Pair::new();
    pair.write("SET expiring 1 PX 1");
    pair.write(&format!("SADD large {}", (0..999).map(|n| format!("m{n} ")).collect::<String>()));
    pair.commit();
    for (input, expected) in [
        ("SISMEMBER large m7", ":1"),
        ("GET missing", "$-1"),
        ("SET a 2", FORWARDED),
        ("GET expiring", FORWARDED),
        ("LLEN a", FORWARDED),
        ("TOUCH a", FORWARDED),
        ("PFCOUNT missing", FORWARDED),
        ("XREAD STREAMS missing 0", FORWARDED),
        ("EVAL_RO 'return 1' 0", FORWARDED),
        ("MULTI\nGET a\nEXEC", "+OK +QUEUED (forwarded)"),
        ("READWRITE\nGET a", "+OK (forwarded)"),
        ("RESET\nGET a", "+RESET (forwarded)"),
    ] {
        assert_eq!(pair.read_alone(&format!("{input}\n")), expected, "{input}");
    }
}

#[test]
fn a_refused_or_overdue_barrier_sends_the_read_to_the_leader() {
    let mut pair = Pair::new();
    let engine = Arc::clone(pair.follower.server.engine());
    assert_eq!(pair.read("GET a\n"), WAITING);
    engine.refuse_barrier(engine.take_barrier().expect("a request"));
    assert_eq!(pair.read(""), FORWARDED);

    assert_eq!(pair.read(""), WAITING);
    pair.pass(5001);
    pair.follower.server.review_leader(0);
    assert_eq!(pair.read(""), FORWARDED);
}

#[test]
fn bounded_staleness_skips_the_barrier_until_the_bound() {
    let mut pair = Pair::new();
    pair.follower.server.config().tunables().read_staleness_ms.set(1000);
    assert_eq!(pair.read_alone("GET a\n"), "1");
    pair.pass(900);
    assert_eq!(pair.read("GET a\n"), "1");
    // That read has asked for a new index in the background.
    pair.grant();
    pair.pass(900);
    assert_eq!(pair.read("GET a\n"), "1");
    pair.pass(200);
    assert_eq!(pair.read("GET a\n"), WAITING);
}

#[test]
fn a_leader_without_its_read_lease_waits_for_a_confirmation() {
    let mut pair = Pair::new();
    let engine = Arc::clone(pair.leader.server.engine());
    assert!(version_of(&pair.leader.server, 0, b"a").is_some());
    pair.node.has_lapsed.store(true, SeqCst);
    assert_eq!(version_of(&pair.leader.server, 0, b"a"), None);
    assert_eq!(feed(&mut pair.leader, "SETNX a 2\nGET a\n"), WAITING);
    engine.take_barrier().expect("a request");
    engine.grant_barrier(0);
    assert_eq!(feed(&mut pair.leader, ""), ":0 1");
}

#[test]
fn a_pipeline_of_reads_that_stops_while_the_leader_changes_is_repeated() {
    for (pipeline, replies) in [("GET a\nKEYS b\nGET b\n", "1 b 1"), ("KEYS b\n", "b")] {
        let mut pair = Pair::new();
        pair.node.is_resigning.store(true, SeqCst);
        let (Fixture { server, session, .. }, mut out) = (&mut pair.leader, Vec::new());
        // KEYS stops for a thread that may block, as a cold key stops for the disk.
        let progress = server.execute(session, pipeline.as_bytes(), &mut out, false);
        assert_eq!((progress.next, out.len()), (Next::Again, 0), "{pipeline}");
        assert!(pair.node.has_resigned.swap(false, SeqCst));
        assert_eq!(feed(&mut pair.leader, ""), replies);
    }
}

#[test]
fn a_streamed_reply_that_begins_while_the_leader_changes_starts_over() {
    let mut pair = Pair::new();
    pair.fill_list("list");
    pair.node.is_resigning.store(true, SeqCst);
    assert_eq!(feed(&mut pair.leader, "LRANGE list 0 -1\n"), "");
    assert!(pair.node.has_resigned.swap(false, SeqCst));
    let parts = [(); 2].map(|()| feed(&mut pair.leader, "").split(' ').count());
    assert_eq!(parts, [21, 9]);
}

#[test]
fn the_keys_of_a_slot_are_read_under_the_read_lease() {
    let mut pair = Pair::new();
    let engine = Arc::clone(pair.leader.server.engine());
    pair.leader.session.service = crate::node::discovery::Service::Cluster;
    pair.node.has_lapsed.store(true, SeqCst);
    assert_eq!(feed(&mut pair.leader, "CLUSTER GETKEYSINSLOT 15495 9\n"), WAITING);
    engine.take_barrier().expect("a request");
    engine.grant_barrier(0);
    assert_eq!(feed(&mut pair.leader, ""), "a");
}

//! Large replies: streamed from a snapshot where the client allows it, and otherwise limited.

use ferric_commands::streaming::PART_BYTES;
use ferric_engine::io::{Io, OpenMode};

use super::bulk;
use super::store::{LITTLE_MEMORY, Store};
use crate::base::clock::steady_ms;
use crate::base::control::Control;
use crate::base::progress::Next;
use crate::node::session::Session;
use crate::state::clients::streaming::STALL_TIMEOUT_MS;
use crate::testing::{CapturedLog, local_peer};

const ELEMENT_BYTES: usize = 10_000;
/// Enough elements for three parts.
const ELEMENTS: usize = 250;
const PAGE_BYTES: usize = 35_000;
const CLOSE: Next = Next::Control(Control::Close);

fn element(n: usize) -> String {
    format!("e{n:04}{}", "x".repeat(ELEMENT_BYTES - 5))
}

/// Runs `command` for each element. In it, `#` is the element's number and `@` the element.
fn fill(store: &mut Store, command: &str, count: usize) {
    for n in 1..=count {
        let reply = store.run(&command.replace('#', &n.to_string()).replace('@', &element(n)));
        assert!(!reply.starts_with('-'), "{reply}");
    }
}

/// A store with the list `k`, and the reply to a read of all of it.
fn with_list() -> (Store, String) {
    let mut store = Store::new(PAGE_BYTES, u64::MAX);
    fill(&mut store, "RPUSH k @", ELEMENTS);
    let elements: String = (1..=ELEMENTS).map(|n| bulk(&element(n))).collect();
    (store, format!("*{ELEMENTS}\r\n{elements}"))
}

/// The reply of a command in a transaction, where it is built whole.
fn built_whole(store: &mut Store, command: &str) -> String {
    store.run("MULTI");
    store.run(command);
    store.run("EXEC").strip_prefix("*1\r\n").expect("one reply").to_owned()
}

/// A client that takes the output of one call at a time.
struct Reader {
    session: Session,
    next: Next,
    /// The log position that the last output waited for.
    wait: u64,
}

impl Reader {
    fn new(store: &Store) -> Reader {
        let session = store.fixture.server.connect(local_peer(6000)).expect("accepted");
        Reader { session, next: Next::Read, wait: 0 }
    }

    /// Sends inline commands, and returns the first output.
    fn step(&mut self, store: &Store, mut input: &str) -> String {
        let (server, mut out) = (&store.fixture.server, Vec::new());
        loop {
            let (bytes, long) = (std::mem::take(&mut input).as_bytes(), self.next == Next::Long);
            let now_us = store.now_ms * 1000;
            let progress = server.execute_at(&mut self.session, bytes, &mut out, long, now_us);
            (self.next, self.wait) = (progress.next, progress.wait);
            if self.next == Next::Cold {
                store.fixture.fetch(progress.missing);
            }
            if !out.is_empty() || matches!(self.next, Next::Read | Next::Control(_)) {
                return String::from_utf8(out).expect("text");
            }
        }
    }

    /// Sends inline commands, and returns all output that is still to come.
    fn parts(&mut self, store: &Store, input: &str) -> Vec<String> {
        let mut parts = vec![self.step(store, input)];
        while !matches!(self.next, Next::Read | Next::Control(_)) {
            parts.push(self.step(store, ""));
        }
        parts
    }

    fn rest(&mut self, store: &Store) -> String {
        self.parts(store, "").concat()
    }

    fn was_logged(&self, reason: &str) -> bool {
        let lines = CapturedLog::start().lines_with(&format!("id={} ", self.session.id()));
        lines.iter().any(|line| line.contains(reason))
    }
}

/// Checks that each command's reply comes in bounded parts, and is `same` as the one built whole.
fn check_streamed(store: &mut Store, commands: &[&str], same: fn(&str, &str) -> bool) {
    for hello in ["HELLO 2", "HELLO 3"] {
        let mut reader = Reader::new(store);
        reader.parts(store, &format!("{hello}\n"));
        store.run(hello);
        for command in commands {
            let parts = reader.parts(store, &format!("{command}\n"));
            let longest = parts.iter().map(String::len).max().unwrap_or(0);
            assert!(longest < PART_BYTES + 3 * ELEMENT_BYTES, "{command}: {longest}");
            assert!(same(&parts.concat(), &built_whole(store, command)), "{hello}, {command}");
        }
    }
}

fn is_equal(a: &str, b: &str) -> bool {
    a == b
}

fn has_same_lines(a: &str, b: &str) -> bool {
    let [mut a, mut b] = [a, b].map(|reply| reply.lines().collect::<Vec<_>>());
    [&mut a, &mut b].into_iter().for_each(|lines| lines[1..].sort_unstable());
    a == b
}

#[test]
#[ignore = "slow"]
fn ranges_of_a_list_come_in_bounded_parts() {
    for page_size in [0, PAGE_BYTES] {
        let mut store = Store::new(page_size, u64::MAX);
        fill(&mut store, "RPUSH k @", ELEMENTS);
        let commands = ["LRANGE k 0 -1", "LRANGE k 7 -9", "LRANGE k 100 150", "LRANGE k 9 1"];
        check_streamed(&mut store, &commands, is_equal);
    }
}

#[test]
#[ignore = "slow"]
fn ranges_of_a_stream_come_in_bounded_parts() {
    for page_size in [0, PAGE_BYTES] {
        let mut store = Store::new(page_size, u64::MAX);
        store.run("CONFIG SET stream-node-max-bytes 0 stream-node-max-entries 3");
        fill(&mut store, "XADD k #-1 f @", ELEMENTS);
        assert_eq!(store.number("XDEL k 1-1 7-1 100-1 101-1 102-1 243-1 250-1"), 7);
        let commands = [
            "XRANGE k - +",
            "XRANGE k 8 242",
            "XRANGE k (5-1 + COUNT 130",
            "XRANGE k 11 140 COUNT 127",
            "XREVRANGE k + -",
            "XREVRANGE k 243 5 COUNT 200",
            "XREVRANGE k 200 150",
        ];
        check_streamed(&mut store, &commands, is_equal);
    }
}

#[test]
#[ignore = "slow"]
fn ranges_of_a_sorted_set_come_in_bounded_parts() {
    let mut store = Store::new(PAGE_BYTES, u64::MAX);
    fill(&mut store, "ZADD k #.5 @", ELEMENTS);
    fill(&mut store, "ZADD names 0 @", ELEMENTS);
    let commands = [
        "ZRANGE k 0 -1 WITHSCORES",
        "ZREVRANGE k 3 -8",
        "ZRANGEBYSCORE k (9.5 +inf LIMIT 5 200",
        "ZRANGE k 240 2 BYSCORE REV WITHSCORES",
        "ZREVRANGEBYLEX names + [e0020",
    ];
    check_streamed(&mut store, &commands, is_equal);
}

#[test]
fn a_hash_that_keeps_its_insertion_order_is_streamed_in_it() {
    let mut store = Store::new(PAGE_BYTES, u64::MAX);
    fill(&mut store, "HSET k f# @", ELEMENTS);
    check_streamed(&mut store, &["HGETALL k", "HKEYS k", "HVALS k"], is_equal);
}

#[test]
#[ignore = "slow"]
fn unordered_hashes_and_sets_are_streamed_with_each_element_once() {
    let mut store = Store::new(PAGE_BYTES, u64::MAX);
    let small: String = (0..3000).map(|n| format!(" name{n} value{n}")).collect();
    store.run(&format!("HSET hash{small}"));
    store.run(&format!("SADD set{small}"));
    fill(&mut store, "HSET hash f# @", ELEMENTS);
    fill(&mut store, "SADD set @", ELEMENTS);
    let commands = ["HGETALL hash", "HKEYS hash", "HVALS hash", "SMEMBERS set"];
    check_streamed(&mut store, &commands, has_same_lines);

    // Applications pair the names with the values by their positions.
    let [all, names, values] =
        ["HGETALL", "HKEYS", "HVALS"].map(|it| store.run(&format!("{it} hash")));
    let [all, names, values] =
        [&all, &names, &values].map(|reply| reply.lines().skip(2).step_by(2));
    assert!(all.eq(names.zip(values).flat_map(|(name, value)| [name, value])));
}

#[test]
fn fields_that_expire_during_a_streamed_reply_stay_in_it() {
    let mut store = Store::new(PAGE_BYTES, u64::MAX);
    fill(&mut store, "HSET k f# @", ELEMENTS);
    store.run("HPEXPIRE k 1000 FIELDS 1 f250");
    let (expected, mut reader) = (built_whole(&mut store, "HGETALL k"), Reader::new(&store));
    let first = reader.step(&store, "HGETALL k\n");
    store.pass_time(10_000);
    assert_eq!(store.number("HLEN k"), ELEMENTS as u64 - 1);
    assert!(first + &reader.rest(&store) == expected);
}

#[test]
fn a_streamed_reply_is_a_snapshot_while_its_value_is_changed_deleted_and_collected() {
    let (mut store, expected) = with_list();
    let (mut reader, pages) = (Reader::new(&store), store.page_records());
    let mut reply = reader.step(&store, "LRANGE k 0 -1\n");
    for change in ["LSET k 200 other", "LPUSH k first", "LTRIM k 0 100"] {
        assert!(!store.run(change).starts_with('-'), "{change}");
    }
    reply += &reader.step(&store, "");
    assert_eq!(store.number("DEL k"), 1);
    assert_eq!(store.page_records(), pages);
    store.compact();
    assert!(reply + &reader.rest(&store) == expected);
    assert_eq!(store.page_records(), 0);
}

#[test]
fn commands_and_messages_follow_the_end_of_a_streamed_reply() {
    let (mut store, list) = with_list();
    let mut reader = Reader::new(&store);
    reader.parts(&store, "HELLO 3\nCLIENT TRACKING ON\nSUBSCRIBE news\n");
    let mut output = reader.step(&store, "LRANGE k 0 -1\nINCR n\n");
    assert_eq!(store.number("PUBLISH news hello"), 1);
    store.run("RPUSH k last");
    output += &reader.step(&store, "LLEN k\n");
    assert_eq!(store.number("EXISTS n"), 0);
    output += &reader.rest(&store);
    let message = format!(">3\r\n{}{}{}", bulk("message"), bulk("news"), bulk("hello"));
    let invalidation = format!(">2\r\n{}*1\r\n{}", bulk("invalidate"), bulk("k"));
    let after = format!("{message}{invalidation}:1\r\n:251\r\n");
    assert_eq!(output.strip_prefix(&list), Some(&*after));
}

#[test]
fn the_first_part_waits_for_the_writes_that_the_snapshot_contains() {
    let (store, _) = with_list();
    let (mut writer, mut reader) = (Reader::new(&store), Reader::new(&store));
    let _stopped = store.fixture.stop_disk();
    writer.step(&store, "RPUSH k last\n");
    assert!(reader.step(&store, "LRANGE k 0 -1\n").starts_with("*251\r\n"));
    assert!(!store.engine().is_durable(reader.wait));
}

#[test]
fn a_reply_that_is_turned_off_is_not_streamed() {
    let (store, _) = with_list();
    let input = "CLIENT REPLY SKIP\nLRANGE k 0 -1\nPING\n\
                 CLIENT REPLY OFF\nLRANGE k 0 -1\nCLIENT REPLY ON\n";
    assert_eq!(Reader::new(&store).parts(&store, input).concat(), "+PONG\r\n+OK\r\n");
}

#[test]
fn a_streamed_reply_counts_as_one_command_and_with_all_its_bytes() {
    let (mut store, list) = with_list();
    store.run("CONFIG RESETSTAT");
    store.run("LRANGE k 0 -1");
    let info = store.run("INFO everything");
    let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)).expect(name);
    assert!(field("cmdstat_lrange:").starts_with("calls=1,"));
    assert_eq!(field("keyspace_hits:"), "1");
    assert_eq!(field("total_net_output_bytes:"), (list.len() + "+OK\r\n".len()).to_string());
}

#[test]
fn a_client_that_stops_reading_is_disconnected_and_its_pages_are_collected() {
    CapturedLog::start();
    let (mut store, _) = with_list();
    let (mut finished, mut stalled) = (Reader::new(&store), Reader::new(&store));
    finished.parts(&store, "LRANGE k 0 -1\n");
    let before_ms = steady_ms();
    stalled.step(&store, "LRANGE k 0 -1\n");
    store.run("DEL k");
    let server = &store.fixture.server;
    assert!(server.dismiss(before_ms + STALL_TIMEOUT_MS).is_empty());
    assert_eq!(server.dismiss(steady_ms() + STALL_TIMEOUT_MS + 2), [stalled.session.id()]);
    assert!(stalled.was_logged("read nothing of a large reply"));
    assert_eq!((stalled.rest(&store), &stalled.next), (String::new(), &CLOSE));
    drop(stalled);
    assert_eq!(store.page_records(), 0);
}

#[test]
fn the_hard_output_limit_applies_to_each_part() {
    let (mut store, list) = with_list();
    let set_limit = |store: &mut Store, limit: &str| {
        store.send(
            format!("CONFIG SET client-output-buffer-limit \"normal {limit} 0 0\"\n").as_bytes(),
        )
    };
    set_limit(&mut store, "2mb");
    assert!(store.run("LRANGE k 0 -1") == list);
    let (mut early, mut late) = (Reader::new(&store), Reader::new(&store));
    early.step(&store, "LRANGE k 0 -1\n");
    set_limit(&mut store, "500kb");
    for (reader, input) in [(&mut early, ""), (&mut late, "LRANGE k 0 -1\n")] {
        assert_eq!((reader.step(&store, input), &reader.next), (String::new(), &CLOSE));
    }
}

#[test]
#[ignore = "slow"]
fn a_corrupt_page_after_the_first_part_closes_the_connection() {
    CapturedLog::start();
    let mut store = Store::new(PAGE_BYTES, LITTLE_MEMORY);
    // Compaction would compress the page, which the test searches for below.
    store.engine().pause_compaction(true);
    fill(&mut store, "RPUSH k @", 2 * ELEMENTS);
    store.engine().close().expect("it closes");
    // Only a page has two elements without anything between them.
    let (disk, page) = (&store.fixture.disk, b"xxe0150");
    for path in disk.file_names() {
        let file = disk.open(&path, OpenMode::Read).expect("a file");
        let mut bytes = vec![0; file.len().expect("a length") as usize];
        file.read_exact_at(&mut bytes, 0).expect("its bytes");
        if let Some(at) = memchr::memmem::find(&bytes, page) {
            disk.corrupt(&path, at as u64, 1).expect("a flipped bit");
        }
    }
    let mut store = store.reopened();
    assert!(store.run("LRANGE k 140 -1").starts_with("-ERR the page with elements"));
    let mut reader = Reader::new(&store);
    assert!(reader.step(&store, "LRANGE k 0 -1\nPING\n").starts_with("*500\r\n"));
    assert_eq!((reader.rest(&store), &reader.next), (String::new(), &CLOSE));
    assert!(reader.was_logged("is damaged or lost"));
}

#[test]
#[ignore = "slow"]
fn a_result_above_the_memory_budget_is_refused_where_it_cannot_be_streamed() {
    let mut store = Store::new(PAGE_BYTES, LITTLE_MEMORY);
    fill(&mut store, "RPUSH list @", 2 * ELEMENTS);
    fill(&mut store, "XADD stream #-1 f @", 2 * ELEMENTS);
    store.run("XGROUP CREATE stream group 0");
    let digest = store.run("DEBUG DIGEST");
    let is_refusal = |reply: &str| reply.starts_with("-ERR the result would exceed the memory");
    for command in [
        "LPOP list 490",
        "LMPOP 1 list RIGHT COUNT 500",
        "SORT list ALPHA STORE sorted",
        "XREAD STREAMS stream 0",
        "XREADGROUP GROUP group consumer STREAMS stream >",
        "XINFO STREAM stream FULL COUNT 0",
        "EVAL return(redis.call('LRANGE',KEYS[1],0,-1)) 1 list",
    ] {
        let reply = store.run(command);
        assert!(is_refusal(&reply), "{command}: {reply:.80}");
    }
    for command in ["LRANGE list 0 -1", "XREVRANGE stream + -"] {
        assert!(is_refusal(&built_whole(&mut store, command)), "{command}");
        assert!(store.run(command).starts_with("*500\r\n"), "{command}");
    }
    let (fixture, mut out) = (&mut store.fixture, Vec::new());
    let args: [&[u8]; 4] = [b"LRANGE", b"list", b"0", b"-1"];
    while out.is_empty() {
        let progress = fixture.server.call(&mut fixture.session, &args, &mut out, true);
        if progress.next == Next::Cold {
            fixture.fetch(progress.missing);
        }
    }
    assert!(is_refusal(&String::from_utf8_lossy(&out)));
    assert_eq!(store.run("DEBUG DIGEST"), digest);
    assert!(store.run("XPENDING stream group").starts_with("*4\r\n:0\r\n"));

    assert!(built_whole(&mut store, "LRANGE list 100 -1").starts_with("*400\r\n"));
    assert!(built_whole(&mut store, "XRANGE stream - + COUNT 400").starts_with("*400\r\n"));
    assert!(store.run("XREAD MAXSIZE 1000000 STREAMS stream 0").starts_with("*1\r\n"));
    assert!(store.run("DUMP list").starts_with('$'), "its limit is at least 1 GiB");
    assert!(store.run("LPOP list 400").starts_with("*400\r\n"));
}

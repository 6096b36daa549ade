//! A scripted source, for the states that a real one cannot be held in. `scripts/check migration`
//! runs against real ones.

mod standby;

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, mpsc};

use ferric_engine::Options;
use ferric_engine::io::sim::SimIo;
use ferric_rdb::encode::Writer;
use ferric_rdb::payload;
use ferric_resp::{Decoder, Limits, Step};
use ferric_runtime::channel::{recv, recv_timeout};
use ferric_test_support::{TIMEOUT, wait_for, wait_until};

use super::records::{Link, Position, encode};
use super::status::source_status;
use super::{Hooks, follow_sources};
use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::features::replication::export::{Flavor, Request, Target, export_directory};
use crate::node::server::Server;
use crate::node::session::origin::{self, Origin};
use crate::testing::local_peer;
use crate::testing::tuning::LOW_LIMITS;

const ID: &str = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
const OTHER_ID: &str = "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb";
const START: u64 = 1000;
/// Idempotence records expire by the time in their entry's ID, so with this one they never do.
const FUTURE: u64 = 1 << 50;
const OK: &str = "+OK\r\n";
const READ_ONLY: &str = "-READONLY You can't write against a read only replica.\r\n";

/// A server, and the port of its source.
struct Rig {
    server: Arc<Server>,
    disk: SimIo,
    listener: TcpListener,
}

impl Rig {
    fn new() -> Rig {
        Rig::open(SimIo::new(), TcpListener::bind("127.0.0.1:0").expect("a port"))
    }

    fn open(disk: SimIo, listener: TcpListener) -> Rig {
        Rig::open_at("store", disk, listener)
    }

    fn open_at(directory: &str, disk: SimIo, listener: TcpListener) -> Rig {
        let mut options = Options::new(directory, Arc::new(disk.clone()));
        (options.shards, options.segment_size) = (3, 1 << 20);
        Rig::open_with(options, disk, listener)
    }

    fn open_with(options: Options, disk: SimIo, listener: TcpListener) -> Rig {
        let settings = ServerOptions { tuning: LOW_LIMITS, ..ServerOptions::default() };
        let server = Arc::new(crate::open(options, settings).expect("it opens"));
        let hooks = Hooks { secure: |_, _| Err("no TLS".into()), woken: Box::new(|| ()) };
        follow_sources(&server, hooks).expect("a thread");
        Rig { server, disk, listener }
    }

    /// A server that has loaded these strings.
    fn following(pairs: &[(&str, &str)]) -> (Rig, Source) {
        let rig = Rig::new();
        assert_eq!(rig.follow("REPLICAOF", ""), OK);
        let source = rig.full_sync(ID, &strings(pairs));
        rig.until(|it| it.link == Link::Streaming);
        (rig, source)
    }

    /// Reopens the store as after kill -9.
    fn restarted(self) -> Rig {
        let disk = self.disk.snapshot();
        self.server.engine().close().expect("it closes");
        Rig::open(disk, self.listener)
    }

    fn follow(&self, command: &str, options: &str) -> String {
        let port = self.listener.local_addr().expect("an address").port();
        self.run(&format!("{command} 127.0.0.1 {port} {options}"))
    }

    /// Runs commands, separated by commas, in a new session, and returns the last reply.
    fn run(&self, commands: &str) -> String {
        String::from_utf8_lossy(&self.reply(commands)).into_owned()
    }

    fn reply(&self, commands: &str) -> Vec<u8> {
        let mut session = self.server.connect(local_peer(7)).expect("accepted");
        let mut out = Vec::new();
        for command in commands.split(", ") {
            let argv: Vec<_> = command.split_whitespace().map(str::as_bytes).collect();
            let wait = wait_for("the command has run", || {
                out.clear();
                let progress = self.server.call(&mut session, &argv, &mut out, true);
                self.server.engine().fetch(progress.missing, Box::new(|| ()));
                (progress.next == Next::Read).then_some(progress.wait)
            });
            wait_until!(self.server.engine().is_durable(wait));
        }
        out
    }

    #[track_caller]
    fn until(&self, is_reached: impl Fn(&Position) -> bool) -> Position {
        let position = || source_status(&self.server).map(|it| it.position);
        wait_for("the migration reaches the expected position", || position().filter(&is_reached))
    }

    fn until_stopped(&self) -> Position {
        self.until(|it| it.link == Link::Stopped)
    }

    fn connected(&self) -> Source {
        let socket = self.listener.accept().expect("a connection").0;
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        Source { socket, decoder: Decoder::new(), offset: 0 }
    }

    /// Answers the handshake, and returns the commands in it, of which the last is PSYNC.
    fn accept(&self, info: &str) -> (Source, Vec<String>) {
        let mut source = self.connected();
        let mut seen = Vec::new();
        while let Some(command) = source.command() {
            seen.push(command.clone());
            match command.split(' ').next() {
                Some("PSYNC") => break,
                Some("INFO") if !info.is_empty() => {
                    source.raw(format!("${}\r\n{info}\r\n", info.len()))
                }
                Some("INFO" | "CLUSTER") => source.raw("-NOPERM no\r\n"),
                _ => source.raw(OK),
            }
        }
        (source, seen)
    }

    fn full_sync(&self, id: &str, snapshot: &[u8]) -> Source {
        self.full_sync_at("", id, START, snapshot)
    }

    fn full_sync_at(&self, info: &str, id: &str, offset: u64, snapshot: &[u8]) -> Source {
        let (mut source, _) = self.accept(info);
        source.raw(format!("\n+FULLRESYNC {id} {offset}\r\n\n\n${}\r\n", snapshot.len()));
        source.raw(snapshot);
        source.offset = offset;
        source
    }

    /// Expects the server to request the stream after `offset`.
    fn continued(&self, offset: u64) -> Source {
        let (mut source, seen) = self.accept("");
        assert_eq!(seen.last(), Some(&format!("PSYNC {ID} {}", offset + 1)));
        source.raw("+CONTINUE\r\n");
        source.offset = offset;
        source
    }
}

impl Drop for Source {
    /// Closing with unread acknowledgements would reset the connection, and lose what was sent.
    fn drop(&mut self) {
        let _ = self.socket.shutdown(std::net::Shutdown::Write);
        let _ = std::io::copy(&mut self.socket, &mut std::io::sink());
    }
}

struct Source {
    socket: TcpStream,
    decoder: Decoder,
    offset: u64,
}

impl Source {
    fn raw(&mut self, bytes: impl AsRef<[u8]>) {
        // The server may have hung up, which the test then sees in its state.
        let _ = self.socket.write_all(bytes.as_ref());
    }

    /// Sends commands, separated by commas, and returns the offset after them.
    fn send(&mut self, commands: &str) -> u64 {
        let bytes = encoded(commands);
        self.raw(&bytes);
        self.offset += bytes.len() as u64;
        self.offset
    }

    /// Like `send`, and waits until the commands are acknowledged.
    fn commit(&mut self, commands: &str) -> u64 {
        let offset = self.send(commands);
        while self.acknowledged() != offset {}
        offset
    }

    fn acknowledged(&mut self) -> u64 {
        let command = self.command().expect("an acknowledgement");
        command.split(' ').nth(2).and_then(|offset| offset.parse().ok()).expect("an offset")
    }

    fn command(&mut self) -> Option<String> {
        let mut byte = [0];
        while self.socket.read(&mut byte).ok()? == 1 {
            let mut feed = self.decoder.feed(&byte, &Limits::authenticated());
            if feed.next() == Step::Command {
                let argv: Vec<_> = feed.args().iter().map(String::from_utf8_lossy).collect();
                return Some(argv.join(" "));
            }
        }
        None
    }
}

fn encoded(commands: &str) -> Vec<u8> {
    let argv = |command: &str| encode(&command.split(' ').collect::<Vec<_>>());
    commands.split(", ").flat_map(argv).collect()
}

/// A snapshot without a checksum, of keys with values in `Writer`'s encoding.
fn snapshot(keys: impl IntoIterator<Item = (String, Vec<u8>)>) -> Vec<u8> {
    let mut bytes = b"REDIS0010".to_vec();
    for (name, value) in keys {
        bytes.extend([&[value[0], name.len() as u8], name.as_bytes(), &value[1..]].concat());
    }
    [&bytes[..], &[255], &[0; 8]].concat()
}

fn string(name: &str, text: &str) -> (String, Vec<u8>) {
    let mut writer = Writer::default();
    writer.string(text.as_bytes());
    (name.into(), writer.finish())
}

fn strings(pairs: &[(&str, &str)]) -> Vec<u8> {
    snapshot(pairs.iter().map(|(name, text)| string(name, text)))
}

/// Enough for several batches.
fn many(text: &str) -> Vec<u8> {
    snapshot((0..3000).map(|number| string(&format!("k{number}"), text)))
}

#[test]
fn clients_read_but_write_only_after_the_takeover() {
    let (rig, mut source) = Rig::following(&[("a", "1")]);
    source.commit("SELECT 2, MULTI, INCR n, INCR n, EXEC, PING, REPLCONF GETACK *");
    assert_eq!(rig.run("GET a") + &rig.run("SELECT 2, GET n"), "$1\r\n1\r\n$1\r\n2\r\n");
    for write in ["DEL a", "MULTI, DEL a", "ONCE id 9 DEL a", "BLPOP l 0", "FUNCTION FLUSH"] {
        assert_eq!(rig.run(write), READ_ONLY, "{write}");
    }
    assert!(rig.run("EVAL redis.call('DEL','a') 0").starts_with("-READONLY"));
    assert!(rig.run("ROLE").ends_with(&format!("connected\r\n:{}\r\n", source.offset)));
    assert!(rig.run("INFO replication").contains("role:slave\r\nmaster_host:127.0.0.1\r\n"));
    assert!(rig.follow("SLAVEOF", "").starts_with("+OK Already connected"));
    assert_eq!(rig.run("REPLICAOF NO ONE, INCR a"), ":2\r\n");
    let rig = rig.restarted();
    assert!(!rig.server.engine().has_source() && rig.run("ROLE").contains("master"));
}

#[test]
fn a_read_only_store_refuses_a_writing_transaction_or_script_as_a_whole() {
    let rig = Rig::new();
    let mut session = rig.server.connect(local_peer(8)).expect("accepted");
    let mut call = |words: &[&str]| {
        let (args, mut out) = (Vec::from_iter(words.iter().map(|it| it.as_bytes())), Vec::new());
        wait_until!(rig.server.call(&mut session, &args, &mut out, true).next == Next::Read);
        String::from_utf8_lossy(&out).into_owned()
    };
    for words in [&["MULTI"][..], &["PUBLISH", "orders", "paid"], &["SET", "order", "paid"]] {
        call(words);
    }
    rig.follow("REPLICAOF", "");
    let reply = call(&["EXEC"]);
    assert!(reply.starts_with("-EXECABORT") && reply.contains("READONLY"), "{reply}");
    let mut eval = |flags: &str| call(&["EVAL", &format!("#!lua {flags}\nreturn 1"), "0"]);
    assert_eq!((eval(""), eval("flags=no-writes")), (READ_ONLY.into(), ":1\r\n".into()));
}

#[test]
fn a_diskless_snapshot_may_be_followed_by_commands_at_once() {
    let rig = Rig::new();
    rig.follow("SET own 1, REPLICAOF", "");
    let (mut source, _) = rig.accept("");
    let head = format!("+FULLRESYNC {ID} 0\r\n$EOF:{OTHER_ID}\r\n");
    source.raw([head.as_bytes(), &strings(&[("a", "1")]), OTHER_ID.as_bytes()].concat());
    source.commit("INCR a");
    assert_eq!(rig.run("MGET a own"), "*2\r\n$1\r\n2\r\n$-1\r\n");
}

#[test]
fn a_broken_link_continues_after_the_last_whole_transaction_in_its_database() {
    let (rig, mut source) = Rig::following(&[]);
    let offset = source.send("SELECT 3, INCR n");
    source.send("MULTI, INCR n, SELECT 4");
    drop(source);
    let (mut source, seen) = rig.accept("");
    assert_eq!(seen.last(), Some(&format!("PSYNC {ID} {}", offset + 1)));
    source.raw(format!("+CONTINUE {OTHER_ID}\r\n"));
    source.offset = offset;
    let offset = source.commit("MULTI, INCR n, EXEC");
    assert_eq!(rig.run("SELECT 3, GET n"), "$1\r\n2\r\n");
    drop(source);
    assert_eq!(rig.accept("").1.last(), Some(&format!("PSYNC {OTHER_ID} {}", offset + 1)));
}

#[test]
fn after_a_power_cut_the_offset_matches_the_data() {
    let (rig, mut source) = Rig::following(&[]);
    let (sender, images) = mpsc::channel();
    let step = source.commit("INCR n") - START;
    rig.disk.on_call(Box::new(move |disk, _| _ = sender.send(disk.crash_images(disk.calls(), 2))));
    (0..4).for_each(|_| _ = source.commit("INCR n, INCR n"));
    let images: Vec<_> = images.try_iter().flatten().take(16).collect();
    rig.disk.on_call(Box::new(|_, _| ()));
    assert!(images.len() >= 4);
    for image in images {
        let rig = Rig::open(image, TcpListener::bind("127.0.0.1:0").expect("a port"));
        let count = (rig.until(|_| true).offset - START) / step;
        assert_eq!(rig.run("GET n"), format!("$1\r\n{count}\r\n"));
        rig.server.engine().close().expect("it closes");
    }
}

#[test]
fn only_what_is_on_disk_is_acknowledged() {
    let (rig, mut source) = Rig::following(&[]);
    let durable = source.commit("INCR n");
    let (stopper, stopped) = mpsc::channel::<()>();
    rig.disk.on_call(Box::new(move |_, _| _ = recv(&stopped)));
    let offset = source.send("INCR n, REPLCONF GETACK *");
    rig.until(|it| it.offset == offset);
    // The second of these was sent after the command had been applied.
    (0..2).for_each(|_| assert_eq!(source.acknowledged(), durable));
    drop(stopper);
    while source.acknowledged() != offset {}
}

#[test]
fn only_the_source_expires_keys_also_after_a_restart() {
    let (rig, mut source) = Rig::following(&[]);
    let offset = source.commit("SET k 1 PXAT 5");
    let rig = rig.restarted();
    rig.server.engine().sweep_now();
    assert_eq!(rig.run("GET k"), "$-1\r\n");
    let mut source = rig.continued(offset);
    source.commit("INCR k, PERSIST k, SET gone 1 PXAT 5");
    assert_eq!(rig.run("GET k"), "$1\r\n2\r\n");
    rig.run("REPLICAOF NO ONE");
    wait_until!(rig.run("GET gone, DBSIZE") == ":1\r\n");
}

#[test]
fn nothing_is_evicted_before_the_takeover() {
    let (rig, mut source) = Rig::following(&[("a", "1")]);
    rig.run("CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru");
    source.commit("SET b 1, SET c 1");
    // The size of the data is unknown for a moment after a flush.
    wait_until!(rig.run("INFO replication").contains("migration_exceeds_maxmemory:1"));
    source.commit("SET d 1");
    assert_eq!(rig.run("DBSIZE"), ":4\r\n");
}

#[test]
fn a_command_that_cannot_be_applied_stops_before_its_transaction_until_it_is_skipped() {
    for (command, name) in
        [("GRAPH.DELETE g", "GRAPH.DELETE"), ("LPUSH a 1", "LPUSH"), ("SAVE", "SAVE")]
    {
        let (rig, mut source) = Rig::following(&[("a", "1")]);
        let rest = format!("MULTI, INCR a, {command}, EXEC, INCR a");
        let offset = START + encode(&["INCR", "a"]).len() as u64;
        source.send(&format!("INCR a, {rest}"));
        let stopped = rig.until_stopped();
        assert_eq!((stopped.blocked_by.as_str(), stopped.offset), (name, offset));
        assert!(stopped.error.contains(name), "{}", stopped.error);
        assert_eq!(rig.run("GET a"), "$1\r\n2\r\n");

        assert_eq!(rig.run(&format!("FERRICSTORE.FOLLOW RESUME SKIP {}*", &name[..2])), OK);
        rig.continued(offset).commit(&rest);
        assert_eq!((rig.run("GET a").as_str(), rig.until(|_| true).skipped), ("$1\r\n4\r\n", 1));
    }
}

#[test]
fn a_backlog_of_many_batches_is_applied_in_order_up_to_a_failure() {
    for failing in ["LPUSH n 1", "GRAPH.DELETE g"] {
        let (rig, mut source) = Rig::following(&[]);
        let counting = ["INCR n"; 1300].join(", ");
        let rest = format!("{failing}, {counting}");
        let offset = START + encoded(&format!("SELECT 2, {counting}")).len() as u64;
        source.send(&format!("SELECT 2, {counting}, {rest}"));
        assert_eq!(rig.until_stopped().offset, offset);
        assert_eq!(rig.run("SELECT 2, GET n"), "$4\r\n1300\r\n");
        rig.run("FERRICSTORE.FOLLOW RESUME SKIP *");
        rig.continued(offset).commit(&rest);
        assert_eq!(rig.run("SELECT 2, GET n"), "$4\r\n2600\r\n");
    }
}

#[test]
fn a_database_that_the_store_lacks_cannot_be_skipped() {
    let rig = Rig::new();
    rig.follow("FERRICSTORE.FOLLOW START", "SKIP *");
    let mut source = rig.full_sync(ID, &strings(&[]));
    source.send("SELECT 99, SET a 1");
    assert!(rig.until_stopped().error.contains("database 99"));
    assert_eq!(rig.run("DBSIZE"), ":0\r\n");
}

#[test]
fn a_value_of_an_unknown_type_stops_the_full_sync_until_it_is_skipped() {
    // A module's type byte, the 64-bit ID of graphdata, and no data.
    let value = [&[7, 0x81][..], &0x82b6_a985_d6ad_6801_u64.to_be_bytes(), &[0]].concat();
    let graph = ("graph".to_owned(), value);
    let (rig, snapshot) = (Rig::new(), snapshot([graph, string("a", "1")]));
    rig.follow("REPLICAOF", "");
    let _source = rig.full_sync(ID, &snapshot);
    let stopped = rig.until_stopped();
    assert!(stopped.blocked_by == "graphdata" && stopped.error.contains("'graph'"), "{stopped:?}");
    rig.run("FERRICSTORE.FOLLOW RESUME SKIP GRAPHDATA");
    let _source = rig.full_sync(ID, &snapshot);
    assert_eq!(rig.until(|it| it.link == Link::Streaming).skipped, 1);
    assert_eq!(rig.run("KEYS *"), "*1\r\n$1\r\na\r\n");
}

#[test]
fn an_empty_store_does_not_take_over_while_the_source_makes_its_snapshot() {
    let rig = Rig::new();
    rig.follow("REPLICAOF", "");
    let (mut source, _) = rig.accept("");
    assert!(rig.run("REPLICAOF NO ONE").starts_with("-ERR the full sync is incomplete"));
    source.raw(format!("+FULLRESYNC {ID} {START}\r\n"));
    rig.until(|it| it.link == Link::Syncing);
    assert!(rig.run("REPLICAOF NO ONE").starts_with("-ERR the full sync is incomplete"));
    assert_eq!(rig.run("FERRICSTORE.FOLLOW STOP FORCE, SET own 1"), OK);
    drop(source);

    rig.follow("REPLICAOF", "");
    let _source = rig.accept("");
    assert_eq!(rig.run("REPLICAOF NO ONE, INCR own"), ":2\r\n");
}

#[test]
fn an_interrupted_full_sync_starts_over_and_is_not_taken_for_the_data() {
    let rig = Rig::new();
    rig.follow("REPLICAOF", "");
    let (mut source, _) = rig.accept("");
    source.raw(format!("+FULLRESYNC {ID} {START}\r\n$EOF:{ID}\r\n"));
    source.raw(&many("1")[..20_000]);
    rig.until(|it| it.sync_keys > 0);
    assert!(rig.run("REPLICAOF NO ONE").starts_with("-ERR the full sync is incomplete"));
    assert!(rig.run("FERRICSTORE.EXPORT redis7").starts_with("-NOMASTERLINK"));
    // The reply waits until the first batch is on disk.
    assert_eq!(rig.run("GET k0"), "$1\r\n1\r\n");
    let target = Target { flavor: Flavor::Redis8, has_modules: false, width: None };
    let request =
        Request { target, skips_unsupported: false, is_functions_only: false, is_keys_only: false };
    let stopped = Options::new("store", Arc::new(rig.disk.snapshot()));
    let refused = export_directory(stopped, request, Box::new(std::io::sink()));
    assert!(refused.expect_err("a part of the data").to_string().contains("is incomplete"));
    let rig = rig.restarted();
    let (mut source, seen) = rig.accept("");
    assert_eq!(seen.last().map(String::as_str), Some("PSYNC ? -1"));
    assert_eq!(rig.run("FERRICSTORE.FOLLOW STOP FORCE, SET a 1"), OK);
    source.raw(format!("+FULLRESYNC {ID} {START}\r\n$EOF:{ID}\r\n"));
    source.raw([&strings(&[])[..], ID.as_bytes()].concat());
    drop(source);
    assert_eq!(rig.run("GET a"), "$1\r\n1\r\n");
}

#[test]
fn readers_miss_no_key_during_a_second_full_sync() {
    let rig = Rig::new();
    rig.follow("REPLICAOF", "");
    rig.full_sync(ID, &many("old")).commit("SET left 1 PXAT 5, SELECT 1, SET k0 1");
    let (mut source, _) = rig.accept("");
    let snapshot = many("new");
    source.raw(format!("+FULLRESYNC {ID} 5000\r\n${}\r\n", snapshot.len()));
    source.raw(&snapshot[..20_000]);
    wait_until!(rig.run("GET k0").contains("new"));
    assert_eq!(rig.run("GET k2999"), "$3\r\nold\r\n");
    source.raw(&snapshot[20_000..]);
    rig.until(|it| it.offset == 5000);
    assert_eq!(rig.run("DBSIZE") + &rig.run("SELECT 1, DBSIZE"), ":3000\r\n:0\r\n");
}

#[test]
fn a_source_that_restarts_empty_does_not_wipe_the_copy() {
    for reports_keys in [true, false] {
        let (rig, source) = Rig::following(&[("a", "1"), ("b", "1"), ("c", "1")]);
        drop(source);
        let snapshot = strings(&[("a", "new")]);
        let (mut source, _) = rig.accept(if reports_keys { "db0:keys=1,expires=0" } else { "" });
        source.raw(format!("+FULLRESYNC {OTHER_ID} 0\r\n${}\r\n", snapshot.len()));
        source.raw(if reports_keys { &[] } else { &snapshot[..] });
        assert!(rig.until_stopped().error.contains("lost its data"));
        assert_eq!(rig.run("GET a") + &rig.run("DBSIZE"), "$1\r\n1\r\n:3\r\n");

        rig.run("FERRICSTORE.FOLLOW RESUME RESYNC");
        rig.full_sync(OTHER_ID, &snapshot).commit("PING");
        assert_eq!(rig.run("GET a") + &rig.run("DBSIZE"), "$3\r\nnew\r\n:1\r\n");
    }
}

/// Offers a snapshot in which `a` is "other".
fn offer(rig: &Rig, info: &str, id: &str, offset: u64) -> Source {
    rig.full_sync_at(info, id, offset, &strings(&[("a", "other")]))
}

#[test]
fn a_source_with_as_many_keys_is_copied_unasked_only_if_it_has_had_all_writes() {
    let forked = |next| format!("master_replid2:{ID}\r\nsecond_repl_offset:{next}");
    let (rig, source) = Rig::following(&[("a", "1")]);
    drop(source);
    for (info, id, offset) in
        [("db0:keys=1", OTHER_ID, 5000), (&forked(START), OTHER_ID, 5000), ("", ID, START - 1)]
    {
        let _source = offer(&rig, info, id, offset);
        assert!(rig.until_stopped().error.contains("does not continue"));
        assert_eq!(rig.run("FERRICSTORE.FOLLOW RESUME, GET a"), "$1\r\n1\r\n");
    }
    offer(&rig, &forked(START + 1), OTHER_ID, 5000).commit("PING");
    assert_eq!(rig.run("GET a"), "$5\r\nother\r\n");
}

#[test]
fn resync_does_not_apply_to_a_source_that_has_restarted_again() {
    let (rig, source) = Rig::following(&[("a", "1")]);
    drop(source);
    for info in ["run_id:first", "run_id:second"] {
        let _source = offer(&rig, info, OTHER_ID, 0);
        rig.until_stopped();
        assert_eq!(rig.run("FERRICSTORE.FOLLOW RESUME RESYNC, GET a"), "$1\r\n1\r\n");
    }
    offer(&rig, "run_id:second", OTHER_ID, 0).commit("PING");
}

#[test]
fn start_replaces_data_only_with_replace() {
    let rig = Rig::new();
    let refused = rig.follow("SELECT 5, SET own 1, FERRICSTORE.FOLLOW START", "");
    assert!(refused.starts_with("-ERR the store is not empty"), "{refused}");
    assert_eq!(rig.follow("FERRICSTORE.FOLLOW START", "REPLACE"), OK);
    rig.full_sync(ID, &strings(&[("a", "1")])).commit("PING");
    assert_eq!(rig.run("SELECT 5, DBSIZE"), ":0\r\n");

    let rig = Rig { listener: TcpListener::bind("127.0.0.1:0").expect("a port"), ..rig };
    assert_eq!(rig.follow("FERRICSTORE.FOLLOW START", ""), OK);
    let _source = rig.full_sync(OTHER_ID, &many("1"));
    assert!(rig.until_stopped().error.contains("not from this source"));
    assert_eq!(rig.run("DBSIZE"), ":1\r\n");
}

#[test]
fn unsuitable_sources_are_named_before_anything_is_deleted() {
    for (info, why) in [("ferricstore_version:1", "FerricStore"), ("cluster_enabled:1", "Cluster")]
    {
        let rig = Rig::new();
        rig.follow("SET own 1, REPLICAOF", "");
        assert!(!rig.accept(info).1.concat().contains("PSYNC"));
        assert!(rig.until_stopped().error.contains(why));
        assert_eq!(rig.run("REPLICAOF NO ONE, INCR own"), ":2\r\n");
    }
}

#[test]
fn a_restored_backup_follows_again_only_after_resume() {
    let (rig, mut source) = Rig::following(&[]);
    let offset = source.commit("INCR n");
    let (sender, done) = mpsc::channel();
    let notify = Box::new(move |outcome: Result<_, _>| _ = sender.send(outcome.is_ok()));
    rig.server.engine().backup("/backup".as_ref(), Vec::new(), notify);
    assert_eq!(recv_timeout(&done, TIMEOUT), Ok(true));
    rig.server.engine().close().expect("it closes");
    let rig = Rig::open_at("/backup", rig.disk, rig.listener);
    assert!(rig.until_stopped().error.contains("restored"));
    assert_eq!(rig.run("INCR n"), READ_ONLY);
    rig.run("FERRICSTORE.FOLLOW RESUME");
    rig.continued(offset).commit("INCR n");
    assert_eq!(rig.run("GET n"), "$1\r\n2\r\n");
}

#[test]
fn the_login_is_never_shown_and_survives_a_restart() {
    let rig = Rig::new();
    rig.follow("CONFIG SET masteruser mover masterauth 1st-word, REPLICAOF", "");
    let (_source, seen) = rig.accept("");
    assert_eq!(seen[0], "AUTH mover 1st-word");
    assert!(!(rig.run("CONFIG GET master*") + &rig.run("INFO")).contains("1st-word"));
    rig.run("CONFIG SET masterauth second");
    assert_eq!(rig.restarted().accept("").1[0], "AUTH mover second");
}

#[test]
fn a_full_disk_delays_commands_and_loses_none() {
    let (rig, mut source) = Rig::following(&[]);
    rig.disk.set_quota(rig.disk.used());
    let command = format!("APPEND k {}", "x".repeat(1 << 20));
    (0..6).for_each(|_| _ = source.send(&command));
    rig.until(|it| it.link == Link::Waiting);
    rig.disk.set_quota(1 << 40);
    source.commit("PING");
    assert_eq!(rig.run("STRLEN k"), format!(":{}\r\n", 6 << 20));
    assert_eq!(rig.until(|_| true).link, Link::Streaming);
}

#[test]
fn a_takeover_does_not_silently_drop_writes_that_wait_for_disk_space() {
    let (rig, mut source) = Rig::following(&[]);
    rig.disk.set_quota(rig.disk.used());
    let command = format!("APPEND k {}", "x".repeat(1 << 20));
    (0..6).for_each(|_| _ = source.send(&command));
    rig.until(|it| it.link == Link::Waiting);
    let refused = rig.run("REPLICAOF NO ONE");
    assert!(refused.starts_with("-ERR not all") && refused.contains("disk is full"), "{refused}");
    rig.disk.set_quota(1 << 40);
    assert!(rig.server.engine().has_source());
    wait_until!(rig.run("FERRICSTORE.FOLLOW STOP FORCE") == OK);
    assert!(!rig.server.engine().has_source());
}

#[test]
fn a_retry_that_only_the_source_remembers_adds_no_entry() {
    let (rig, mut source) = Rig::following(&[]);
    rig.run("CONFIG SET stream-idmp-maxsize 1");
    source.commit("XADD s IDMP p a 1-0 f v, XADD s IDMP p b 2-0 f v, XADD s IDMP p a * f v");
    assert_eq!(rig.run("XLEN s"), ":2\r\n");
    source.commit("XADD s 3-0 f v");
    assert_eq!(rig.run("XLEN s"), ":3\r\n");
}

/// Redis 8 caps the count at the number of entries, but passes the command on as it was given.
#[test]
fn a_group_that_has_read_more_than_was_added_does_not_stop_the_migration() {
    let (rig, mut source) = Rig::following(&[]);
    source.commit("XADD s 1-0 f v, XGROUP CREATE s g 0 ENTRIESREAD 50, XSETID s 1-0");
    let claim = "XCLAIM s g c 0 1-0 TIME 5 RETRYCOUNT 1 FORCE JUSTID LASTID 0-0";
    source.commit(&format!("MULTI, {claim}, XGROUP SETID s g 1-0 ENTRIESREAD 1, EXEC"));
    assert!(rig.run("XINFO GROUPS s").ends_with("entries-read\r\n:1\r\n$3\r\nlag\r\n:0\r\n"));
}

/// A server with the stream `s`, which these commands have changed, and a snapshot in which it is
/// large enough to be loaded in chunks.
fn large_stream(commands: &str) -> (Rig, Vec<u8>) {
    let (rig, mut random) = (Rig::new(), fastrand::Rng::with_seed(1));
    let text: String = (0..4000).map(|_| random.alphanumeric()).collect();
    rig.run(&format!("XADD s 1-0 f {text}, XADD s 2-0 f v, XADD s 3-0 f v, {commands}"));
    let dump = rig.reply("DUMP s");
    let start = dump.iter().position(|byte| *byte == b'\n').expect("a length") + 1;
    let value = payload::verify(&dump[start..dump.len() - 2]).expect("a payload");
    let snapshot = snapshot([("s".to_owned(), value.to_vec())]);
    (rig, snapshot)
}

#[test]
fn a_chunked_stream_keeps_its_idempotence_and_its_groups() {
    let (original, snapshot) = large_stream(&format!(
        "XGROUP CREATE s ahead 0 ENTRIESREAD 50, XGROUP CREATE s g 0, \
         XREADGROUP GROUP g c STREAMS s >, XNACK s g FAIL IDS 1 2-0, \
         XCFGSET s IDMP-DURATION 500 IDMP-MAXSIZE 2, XADD s {FUTURE}-0 f v, \
         XADD s IDMP p a * f v, XADD s IDMP p b * f v, XADD s IDMP p c * f v, \
         XADD s IDMP q a * f v, XADD s IDMP p c * f v, XDEL s {FUTURE}-2"
    ));
    let rig = Rig::new();
    rig.follow("REPLICAOF", "");
    let mut source = rig.full_sync(ID, &snapshot);
    source.commit("PING");
    assert!(rig.run("INFO commandstats").contains("cmdstat_xcfgset"), "it was loaded whole");
    assert!(original.run("XINFO STREAM s").contains("iids-duplicates\r\n:1\r\n"));
    for read in ["XINFO STREAM s", "XINFO GROUPS s", "XPENDING s g"] {
        assert_eq!(rig.run(read), original.run(read), "{read}");
    }
    assert_eq!(rig.run("REPLICAOF NO ONE"), OK);
    for (token, seq) in [("p b", 2), ("p c", 3), ("q a", 4), ("p a", 5)] {
        let id = rig.run(&format!("XADD s IDMP {token} * f v"));
        assert!(id.ends_with(&format!("{FUTURE}-{seq}\r\n")), "{token}: {id}");
    }
}

#[test]
fn a_chunked_stream_may_consist_of_idempotence_records_alone() {
    let mut random = fastrand::Rng::with_seed(2);
    let name: String = (0..4000).map(|_| random.alphanumeric()).collect();
    let add = format!("XADD s IDMP p {name} * f v");
    let (original, snapshot) =
        large_stream(&format!("XADD s {FUTURE}-0 f v, {add}, XTRIM s MAXLEN 0"));
    let rig = Rig::new();
    rig.follow("REPLICAOF", "");
    let _source = rig.full_sync(ID, &snapshot);
    assert_eq!(rig.until(|it| matches!(it.link, Link::Stopped | Link::Streaming)).error, "");
    assert!(rig.run("INFO commandstats").contains("cmdstat_xcfgset"), "it was loaded whole");
    assert_eq!(rig.run("XINFO STREAM s"), original.run("XINFO STREAM s"));
    assert!(rig.run(&format!("REPLICAOF NO ONE, {add}")).ends_with(&format!("{FUTURE}-1\r\n")));
}

#[test]
fn a_chunked_stream_does_not_silently_lose_a_deleted_pending_entry() {
    for (change, name) in [("PING", "XCLAIM"), ("XNACK s g FAIL IDS 1 2-0", "XNACK")] {
        let (_, snapshot) = large_stream(&format!(
            "XGROUP CREATE s g 0, XREADGROUP GROUP g c STREAMS s >, {change}, XDEL s 2-0"
        ));
        let rig = Rig::new();
        rig.follow("REPLICAOF", "");
        let _source = rig.full_sync(ID, &snapshot);
        let ended = rig.until(|it| matches!(it.link, Link::Stopped | Link::Streaming));
        assert_eq!(ended.blocked_by, name, "{ended:?}");
    }
}

#[test]
fn a_merge_from_the_source_keeps_the_nulls_of_a_new_value() {
    let (rig, mut source) = Rig::following(&[]);
    source.commit(r#"JSON.MERGE d $ {"a":null}, JSON.MERGE d $.b {"c":null}"#);
    assert!(rig.run("JSON.GET d").contains(r#"{"a":null,"b":{"c":null}}"#));
    source.commit("JSON.DEL d $.*");
    assert_eq!(rig.run("JSON.GET d"), "$2\r\n{}\r\n");
}

#[test]
fn a_group_that_has_read_a_trimmed_stream_to_its_end_has_no_lag() {
    let mut fixture = crate::testing::Fixture::new();
    (0..20).for_each(|_| drop(fixture.run("XADD s * f v")));
    for command in ["XGROUP CREATE s g 0", "XREADGROUP GROUP g c COUNT 2 STREAMS s >"] {
        fixture.run(command);
    }
    fixture.run("XTRIM s MAXLEN 5");
    assert!(fixture.run("XINFO GROUPS s").ends_with("lag\r\n:5\r\n"));
    fixture.run("XREADGROUP GROUP g c STREAMS s >");
    assert!(fixture.run("XINFO GROUPS s").ends_with("read\r\n:20\r\n$3\r\nlag\r\n:0\r\n"));
}

/// The results are those of RedisJSON 2.8.3, except for the case of version 8.
#[test]
fn json_commands_have_the_effect_that_they_have_in_the_sources_version() {
    for (version, document, command, result) in [
        (20803, r#"{"a":1}"#, "DEL k $.a", "{}"),
        (80800, r#"{"a":1}"#, "DEL k $.a", "$-1"),
        (20803, r#"[{"c":1},{"a":1,"b":1}]"#, "DEL k $[?(@.a==@.b)]", r#"[{"c":1}]"#),
        (20803, r#"{"a":2,"b":1}"#, "DEL k $.a[?(@>1)]", r#"{"b":1}"#),
        (20803, "[1,2]", "DEL k $[-9]", "[2]"),
        (20803, r#"{"a":{}}"#, r#"MSET k $.a {"x":{}} k $.a.x.y 2"#, r#"{"a":{"x":{}}}"#),
        (20803, r#"{"b":0}"#, "MSET k $ {} k $.b 1", "{}"),
        (20803, r#"{"b":0}"#, "MSET k $.b 1 k $.c 2", r#"{"b":1,"c":2}"#),
        (20803, "9223372036854775807", "NUMINCRBY k $ 1", "-9223372036854775808"),
        (20803, "2", "NUMPOWBY k $ -1", "0"),
    ] {
        let mut fixture = crate::testing::Fixture::new();
        fixture.run("FERRICSTORE.REPLAY ON");
        let source = origin::Source { json_version: Some(version), sends_reserved_keys: false };
        fixture.session.origin = Origin::Source(source);
        fixture.run(&format!("JSON.SET k $ {document}"));
        assert!(!fixture.run(&format!("JSON.{command}")).starts_with('-'), "{command}");
        assert_eq!(fixture.run("JSON.GET k").lines().last(), Some(result), "{command}");
    }
}

#[test]
fn search_indexes_follow_those_of_redis_stack() {
    let snapshot = include_bytes!("../../../../../rdb/tests/redis-stack-search.rdb");
    let rig = Rig::new();
    rig.follow("REPLICAOF", "");
    let mut source = rig.full_sync(ID, snapshot);
    source.commit("FT._CREATEIFNX all SCHEMA role TAG, HSET user:2 role dev");
    source.commit("FT._ALIASADDIFNX staff users, FT._ALTERIFNX all SCHEMA ADD bio TEXT");
    let count = |query: &str| rig.run(&format!("FT.SEARCH {query} LIMIT 0 0"));
    assert_eq!(count("users @role:{dev}"), "*1\r\n:2\r\n");
    assert_eq!(count("people @role:{dev}"), "*1\r\n:2\r\n");
    assert_eq!(count("products Tisch"), "*1\r\n:1\r\n");
    assert_eq!(count("all @role:{dev}"), "*1\r\n:1\r\n");
    assert_eq!(rig.run("FT.DROPINDEX all"), READ_ONLY);
    source.commit("FT._DROPINDEXIFX users _FORCEKEEPDOCS");
    assert!(count("users *").contains("no such index"));
    // A second full sync brings one index back, and drops the other.
    let offset = source.offset;
    drop(source);
    rig.full_sync_at("", ID, offset, snapshot).commit("PING");
    assert_eq!(count("users *"), "*1\r\n:1\r\n");
    assert_eq!(count("people *"), "*1\r\n:1\r\n");
    assert!(["all *", "staff *"].iter().all(|query| count(query).contains("no such index")));
}

#[test]
fn filters_and_synonyms_follow_those_of_redis_stack() {
    // It has the index `i` with `FILTER @n>1`, and the groups `g1` (boy, kid) and `g2` (kid).
    let snapshot = include_bytes!("../../../../../rdb/tests/redis-stack-synonyms.rdb");
    let rig = Rig::new();
    rig.follow("REPLICAOF", "");
    let mut source = rig.full_sync(ID, snapshot);
    let count = |word: &str| rig.run(&format!("FT.SEARCH i {word} LIMIT 0 0"));
    source.commit("FT.SYNUPDATE i g2 child");
    assert_eq!([count("boy"), count("child")], ["*1\r\n:1\r\n"; 2]);
    // A second full sync takes back what the snapshot lacks.
    let offset = source.offset;
    drop(source);
    rig.full_sync_at("", ID, offset, snapshot).commit("PING");
    assert_eq!([count("boy"), count("child")], ["*1\r\n:1\r\n", "*1\r\n:0\r\n"]);
}

#[test]
#[ignore = "slow"]
fn a_stream_of_all_types_is_applied_under_a_budget_that_holds_nothing() {
    const COMMANDS: &[&str] = &[
        "ZADD z% # @#",
        "HSET h% # @",
        "SADD s% @#",
        "RPUSH l% @",
        "LPOP l%",
        "XADD x% * f @",
        "APPEND t% @",
        "ZADD z% # @# # @# # @#",
        "ZREMRANGEBYRANK z% 1 2",
        "ZPOPMAX z%",
        "ZRANGESTORE z3 z% 0 20",
        "HDEL h% #",
        "SUNIONSTORE s3 s% s%",
        "RPUSH l3 # @",
        "LREM l3 1 #",
        "XTRIM x% MAXLEN 15",
        "SETBIT t% # 1",
        "PFADD p% #",
        "BF.ADD b% #",
        "JSON.SET j% $ [#]",
        "COPY h% h3 REPLACE",
    ];
    let disk = SimIo::new();
    let mut options = Options::new("store", Arc::new(disk.clone()));
    (options.shards, options.segment_size, options.max_memory) = (3, 64 << 10, 4 << 20);
    let starved = Rig::open_with(options, disk, TcpListener::bind("127.0.0.1:0").expect("a port"));
    assert_eq!(starved.run("CONFIG SET page-size 3000"), OK);
    assert_eq!(starved.follow("REPLICAOF", ""), OK);
    let mut source = starved.full_sync(ID, &strings(&[]));
    starved.until(|it| it.link == Link::Streaming);
    let (model, text) = (Rig::new(), "x".repeat(1500));
    let mut rng = fastrand::Rng::with_seed(ferric_test_support::seeds(1).next().expect("a seed"));
    for batch in 0..12 {
        let commands = (1..=100).map(|n| {
            let command = COMMANDS[rng.usize(..COMMANDS.len())].replace('@', &text);
            let command = command.replace('*', &format!("{batch}-{n}"));
            command.replace('%', &rng.u8(..3).to_string()).replace('#', &rng.u16(..).to_string())
        });
        let commands = commands.collect::<Vec<_>>().join(", ");
        model.run(&commands);
        source.commit(&commands);
        starved.server.engine().sweep_now();
    }
    assert_eq!(starved.run("DEBUG DIGEST"), model.run("DEBUG DIGEST"));
    let stats = starved.server.engine().stats();
    assert!(stats.fetched > 0 && stats.pages_written > 0, "{stats:?}");
    assert!(stats.objects_evicted > 0, "{stats:?}");
    assert_eq!(stats.stalled_commands, 0);
}

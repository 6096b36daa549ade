//! Exports over a simulated disk. `scripts/check export` loads real ones into Redis and Valkey.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, mpsc};

use ferric_engine::Options;
use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};
use ferric_rdb::file::{ForeignKind, Item, Reader};
use ferric_rdb::payload;
use ferric_resp::Value;
use ferric_runtime::sync::Mutex;
use ferric_test_support::{Receive, wait_until};

use super::summary::Error;
use super::{Flavor, OutputFile, Request, Target, export_directory};
use crate::base::control::Control;
use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::node::session::Session;
use crate::testing::{Fixture, encode, local_peer};

const SYNC: &str = "REPLCONF capa eof rdb-only 1\r\nSYNC\r\n";

/// A connection that receives an export.
struct Download {
    session: Session,
    bytes: Vec<u8>,
}

impl Download {
    /// Returns once the first chunk of the file, or the end, has arrived.
    fn start(fixture: &Fixture, commands: &str) -> Download {
        let mut session = fixture.server.connect(local_peer(1)).expect("accepted");
        session.set_own_thread(true);
        let mut bytes = Vec::new();
        fixture.server.execute(&mut session, commands.as_bytes(), &mut bytes, true);
        let (replies, mut download) = (bytes.len(), Download { session, bytes });
        while download.bytes.len() == replies && download.step(fixture) {}
        download
    }

    fn step(&mut self, fixture: &Fixture) -> bool {
        match fixture.server.execute(&mut self.session, b"", &mut self.bytes, true).next {
            Next::Read | Next::Control(Control::Close) => return false,
            Next::Waiting => {
                let (sender, woken) = mpsc::channel();
                if self.session.wait_for_job(Box::new(move || _ = sender.send(()))).is_none() {
                    woken.receive("the job");
                }
            }
            _ => {}
        }
        true
    }

    fn finish(mut self, fixture: &Fixture) -> Vec<u8> {
        while self.step(fixture) {}
        self.bytes
    }
}

/// The file in the reply to [`SYNC`].
fn file_of_sync(bytes: &[u8]) -> &[u8] {
    let rest =
        bytes.strip_prefix(b"+OK\r\n$EOF:").unwrap_or_else(|| panic!("{}", bytes.escape_ascii()));
    rest[42..].strip_suffix(&rest[..40]).expect("the mark at the end")
}

/// The file that FERRICSTORE.EXPORT sends, and its last reply.
fn export(fixture: &Fixture, options: &str) -> (Vec<u8>, String) {
    let bytes =
        Download::start(fixture, &format!("FERRICSTORE.EXPORT {options}\r\n")).finish(fixture);
    let (mut rest, mut file) = (&bytes[..], Vec::new());
    while let Ok(Some((Value::Bulk(chunk), used))) = Value::parse(rest) {
        file.extend(chunk);
        rest = &rest[used..];
    }
    (file, String::from_utf8_lossy(rest).into_owned())
}

/// A server with the contents of a file, whose checksum must be right.
pub(super) fn load(file: &[u8]) -> Fixture {
    let (mut copy, mut reader) = (Fixture::asynchronous(), Reader::new(file).expect("a header"));
    while let Some(item) = reader.next_item().expect("a valid file") {
        let (name, expiry_ms, value) = match item {
            Item::Key(key) => {
                let value = reader.whole_value(usize::MAX).expect("a value").expect("whole");
                (key.name, key.expiry_ms, value)
            }
            Item::Foreign(key) => match key.kind {
                ForeignKind::Module(_, value) => (key.name, key.expiry_ms, value),
                other => panic!("{other:?}"),
            },
            Item::Database(db) => {
                copy.run(&format!("SELECT {db}"));
                continue;
            }
            Item::Function(text) => {
                copy.feed(&encode(&[b"FUNCTION", b"LOAD", &text]));
                continue;
            }
            Item::SearchIndexes(indexes) => {
                for index in indexes {
                    copy.run(&format!("SELECT {}", index.db));
                    for command in index.create_commands() {
                        copy.feed(&encode(&command));
                    }
                }
                continue;
            }
            _ => continue,
        };
        let (expiry, value) =
            (expiry_ms.unwrap_or(0).to_string(), payload::seal_as(value, reader.version()));
        let (reply, _) =
            copy.feed(&encode(&[b"RESTORE", &name, expiry.as_bytes(), &value, b"ABSTTL"]));
        assert_eq!(reply, b"+OK\r\n", "{}: {}", name.escape_ascii(), reply.escape_ascii());
    }
    copy.run("SELECT 0");
    copy
}

fn run_all(fixture: &mut Fixture, commands: &str) {
    for command in commands.split("; ") {
        let reply = fixture.run(command);
        assert!(!reply.starts_with('-'), "{command}: {reply}");
    }
}

/// Text that cannot be compressed.
fn noise(len: usize) -> String {
    std::iter::repeat_with(fastrand::alphanumeric).take(len).collect()
}

/// Every type, as an image and as an object, and collections with pages.
fn filled() -> Fixture {
    let parameters = vec![("page-size".to_owned(), "4096".to_owned())];
    let mut fixture = Fixture::with(ServerOptions { parameters, ..Default::default() }, |_| {});
    run_all(&mut fixture, "SET s v PXAT 4102444800000; RPUSH l 1 b; SADD ints 1 2; ZADD z -inf a");
    run_all(&mut fixture, "HSET h a 1 b 2; HPEXPIREAT h 4102444800001 FIELDS 1 a; BF.ADD bf a");
    run_all(&mut fixture, "JSON.SET j $ [1.5]; SETRANGE sparse 100000 x; SET gone v PXAT 1");
    run_all(&mut fixture, "ONCE id 3600 INCR counted; SELECT 15; SET last v; SELECT 0");
    for i in 0..400 {
        let text = noise(300);
        let large = format!("RPUSH L {text}; XADD X * f {text}; SADD S {text}; HSET H {i} {text}");
        run_all(&mut fixture, &format!("{large}; ZADD Z {i} {text}; SET k{i} {}", noise(6000)));
    }
    fixture.server.engine().tidy_pages();
    run_all(&mut fixture, "HPEXPIREAT H 4102444800002 FIELDS 1 7; ZINCRBY Z 0.5 new; SADD S new");
    run_all(&mut fixture, "XGROUP CREATE X g 0; XREADGROUP GROUP g c COUNT 7 STREAMS X >");
    let library = b"#!lua name=lib\nredis.register_function('f', function() return 7 end)";
    fixture.feed(&encode(&[b"FUNCTION", b"LOAD", library]));
    fixture
}

fn state(fixture: &mut Fixture) -> [String; 6] {
    let reads = ["DEBUG DIGEST", "PEXPIRETIME s", "HPEXPIRETIME h FIELDS 2 a b", "XPENDING X g"];
    let [a, b, c, d] = reads.map(|read| fixture.run(read));
    assert_eq!(a.len(), 43, "{a}");
    [a, b, c, d, fixture.run("DBSIZE"), fixture.run("FCALL f 0")]
}

fn has_copies(disk: &SimIo) -> bool {
    ["store/export-0", "store/export-1"].iter().any(|dir| disk.list(Path::new(dir)).is_ok())
}

#[test]
#[ignore = "slow"]
fn an_export_is_unaffected_by_concurrent_writes() {
    let mut fixture = filled();
    assert!(fixture.server.engine().stats().pages_written > 0);
    let before = state(&mut fixture);
    let download = Download::start(&fixture, SYNC);
    run_all(&mut fixture, "LTRIM L 0 0; SET k399 changed; FUNCTION FLUSH; FLUSHALL; SET new v");
    let (sender, compacted) = mpsc::channel();
    fixture.server.engine().compact_now(Box::new(move |outcome| _ = sender.send(outcome)));
    assert_eq!(compacted.receive("the compaction"), Ok(()));
    assert!(has_copies(&fixture.disk), "it must still be running");
    let mut copy = load(file_of_sync(&download.finish(&fixture)));
    assert_eq!(state(&mut copy), before);
    assert!(!has_copies(&fixture.disk));
}

#[test]
fn unsupported_data_is_reported_and_skipped_only_on_request() {
    let mut fixture = Fixture::new();
    run_all(&mut fixture, "SET s v; HSET h a 1; HEXPIRE h 9999 FIELDS 1 a; JSON.SET j\x01 $ 1");
    run_all(&mut fixture, "XADD x IDMP p i * f v; SELECT 3; CF.ADD cf a");
    let (expiry, json) = (
        "expiry times of hash fields (1 key: db 0 \"h\")",
        "JSON documents (1 key: db 0 \"j\\x01\")",
    );
    let (producers, cuckoo) = ("idempotent producers", "cuckoo filters (1 key: db 3 \"cf\")");
    for (target, named) in [
        ("redis7", &[expiry, json, producers, cuckoo][..]),
        ("redis7.4 MODULES", &[producers]),
        ("redis8", &[json, cuckoo]),
        ("valkey MODULES", &[producers, cuckoo]),
    ] {
        let (file, refusal) = export(&fixture, target);
        assert!(file.is_empty() && refusal.starts_with("-UNSUPPORTED"), "{refusal}");
        let (file, summary) = export(&fixture, &format!("{target} SKIP"));
        let mut copy = load(&file);
        for loss in [expiry, json, producers, cuckoo] {
            let is_lost = named.contains(&loss);
            assert_eq!([&refusal, &summary].map(|it| it.contains(loss)), [is_lost; 2], "{target}");
        }
        let never = copy.run("HTTL h FIELDS 1 a") == "*1\r\n:-1\r\n";
        assert_eq!(never, named.contains(&expiry), "{target}");
        assert_eq!(copy.run("EXISTS j\x01") == ":0\r\n", named.contains(&json), "{target}");
        assert_eq!(copy.run("XINFO STREAM x").contains("idmp"), !named.contains(&producers));
    }
    assert!(export(&fixture, "redis8 MODULES").1.ends_with("left-out\r\n*0\r\n"));
}

#[test]
fn a_replica_is_refused() {
    let mut fixture = Fixture::new();
    fixture.session.set_own_thread(true);
    run_all(&mut fixture, "REPLCONF listening-port 6380; REPLCONF capa eof capa psync2");
    let refusal = "-ERR FerricStore cannot be the master";
    assert!(fixture.run("PSYNC ? -1").starts_with(refusal));
    // Without a delay, it would reconnect in a tight loop.
    assert_eq!(fixture.feed(b"SYNC\r\n").1.next, Next::Control(Control::Sleep(1000)));
    assert!(fixture.feed(b"").0.starts_with(refusal.as_bytes()));
    assert!(fixture.run("FERRICSTORE.EXPORT redis7 FILE /x").starts_with("-ERR FILE is only"));
    assert_eq!(fixture.run("PING"), "+PONG\r\n");
}

#[test]
fn a_bare_sync_gets_a_snapshot_as_cluster_backup_expects() {
    let mut fixture = Fixture::new();
    fixture.run("SET k v");
    let bytes = Download::start(&fixture, "SYNC\r\n").finish(&fixture);
    let (head, file) = bytes.split_at(memchr::memchr(b'\n', &bytes).expect("a length") + 1);
    assert_eq!(head, format!("${}\r\n", file.len()).as_bytes());
    assert_eq!(load(file).run("GET k"), "$1\r\nv\r\n");
    assert!(fixture.run("PSYNC ? -1").starts_with("-ERR FerricStore cannot be the master"));
}

#[test]
fn a_client_that_reads_no_mark_gets_the_length_first() {
    let mut fixture = Fixture::new();
    fixture.run("SET k v");
    let bytes =
        Download::start(&fixture, "REPLCONF rdb-only 1\r\nPSYNC ? -1\r\nPING\r\n").finish(&fixture);
    let head = format!("+OK\r\n+FULLRESYNC {} 0\r\n$", fixture.server.run_id());
    let rest = bytes.strip_prefix(head.as_bytes()).expect("the head");
    let (length, file) =
        rest.split_at(rest.iter().position(|it| *it == b'\n').expect("a line") + 1);
    assert_eq!(length, format!("{}\r\n", file.len()).as_bytes());
    assert_eq!(load(file).run("GET k"), "$1\r\nv\r\n");
}

#[test]
#[ignore = "slow"]
fn copies_are_limited_and_removed_after_a_lost_client_or_a_crash() {
    let mut fixture = Fixture::new();
    fixture.run(&format!("SET long {}", noise(5 << 20)));
    let running = [Download::start(&fixture, SYNC), Download::start(&fixture, SYNC)];
    assert!(export(&fixture, "redis7").1.starts_with("-ERR 2 exports are running"));
    drop(running);
    wait_until!(!has_copies(&fixture.disk));
    std::mem::forget(fixture.server.engine().temporary_copy(Path::new("store/export-1")));
    assert!(has_copies(&fixture.disk));
    assert!(!has_copies(&fixture.reopened(ServerOptions::default()).disk));
}

#[test]
fn an_export_is_charged_until_it_ends() {
    let mut fixture = Fixture::new();
    fixture.run(&format!("SET long {}", noise(2 << 20)));
    let account = Arc::clone(fixture.server.engine().account());
    let download = Download::start(&fixture, SYNC);
    wait_until!(account.bytes(ferric_engine::account::Purpose::Exports) > 0);
    drop(download);
    wait_until!(account.bytes(ferric_engine::account::Purpose::Exports) == 0);
}

#[derive(Clone, Default)]
struct SharedBytes(Arc<Mutex<Vec<u8>>>);

impl Write for SharedBytes {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn export_store(disk: &SimIo) -> Result<Vec<u8>, Error> {
    let target = Target { flavor: Flavor::Redis8, has_modules: true, width: None };
    let request =
        Request { target, skips_unsupported: false, is_functions_only: false, is_keys_only: false };
    let (options, sink) = (Options::new("store", Arc::new(disk.clone())), SharedBytes::default());
    export_directory(options, request, Box::new(sink.clone())).map(|_| sink.0.lock().clone())
}

fn files(disk: &SimIo) -> BTreeMap<std::path::PathBuf, Vec<u8>> {
    let contents = |path: std::path::PathBuf| {
        let file = disk.open(&path, OpenMode::Read).expect("it opens");
        let mut bytes = vec![0; file.len().expect("a length") as usize];
        file.read_exact_at(&mut bytes, 0).expect("readable");
        (path, bytes)
    };
    disk.list(Path::new("store")).expect("a directory").into_iter().map(contents).collect()
}

#[test]
#[ignore = "slow"]
fn a_stopped_store_is_exported_without_being_changed() {
    let mut fixture = filled();
    let before = state(&mut fixture);
    assert!(export_store(&fixture.disk).is_err(), "the store is in use");
    fixture.server.engine().close().expect("it closes");
    let stored = files(&fixture.disk);
    let file = export_store(&fixture.disk).expect("an export");
    assert!(files(&fixture.disk) == stored);
    assert_eq!(state(&mut load(&file)), before);
    assert!(export_store(&SimIo::new()).is_err(), "there is no store");
}

#[test]
fn a_store_with_many_databases_is_exported_whole() {
    let mut fixture = Fixture::with(ServerOptions { databases: 300, ..Default::default() }, |_| {});
    run_all(&mut fixture, "SET a 1; SELECT 299; SET b 2");
    fixture.server.engine().close().expect("it closes");
    let file = export_store(&fixture.disk).expect("an export");
    let (mut reader, mut databases) = (Reader::new(&file[..]).expect("a header"), Vec::new());
    while let Some(item) = reader.next_item().expect("a valid file") {
        match item {
            Item::Database(db) => databases.push(db),
            Item::Key(_) => drop(reader.whole_value(usize::MAX)),
            _ => {}
        }
    }
    assert_eq!(databases, [0, 299]);
}

#[test]
fn a_file_gets_its_name_only_when_it_is_complete() {
    let dir = std::env::temp_dir().join(format!("ferric-export-{}", std::process::id()));
    std::fs::create_dir_all(&dir).expect("a directory");
    let path = dir.join("dump.rdb");
    let begin = |text: &str| {
        let file = OutputFile::create(&path).expect("created");
        file.writer().and_then(|mut out| out.write_all(text.as_bytes())).expect("written");
        file
    };
    std::fs::write(dir.join("dump.rdb.partial"), "left by a crash").expect("written");
    begin("first").commit().expect("committed");
    let unfinished = begin("second");
    assert!(OutputFile::create(&path).is_err());
    drop(unfinished);
    assert_eq!(std::fs::read(&path).expect("a file"), b"first");
    assert_eq!(std::fs::read_dir(&dir).expect("a directory").count(), 1);
    std::fs::remove_dir_all(&dir).expect("removed");
}

#[test]
fn definitions_of_search_indexes_are_exported() {
    let mut fixture = Fixture::new();
    fixture.run("SELECT 2");
    fixture.run("FT.CREATE index PREFIX 1 7 FILTER @tag!=@other SKIPINITIALSCAN SCHEMA tag TAG");
    fixture.run("FT.SYNUPDATE index g SKIPINITIALSCAN skipinitialscan kid");
    fixture.run("FT.SYNUPDATE index h kid");
    fixture.run("HSET 7:b tag x other x");
    fixture.run("FT.ALIASADD alias index");
    fixture.run("FT.DICTADD words one two");
    fixture.run("HSET 7:a tag x");
    fixture.run("HSET 8:a tag x");
    let mut copy = crate::testing::store::Store(load(&export(&fixture, "redis7").0));
    assert_eq!(copy.say("FT._LIST"), "");
    copy.say("SELECT 2");
    assert_eq!(copy.say("FT.SEARCH alias @tag:{x}"), "1 7:a tag x");
    assert_eq!(copy.say("FT.DICTDUMP words"), "one two");
    assert_eq!(copy.say("FT.SYNDUMP index"), "kid g h skipinitialscan g");
}

#[test]
fn an_export_leaves_out_the_keys_that_await_a_trim() {
    use ferric_sharding::{Record, Trim};

    let mut fixture = Fixture::new();
    fixture.run("MSET a 1 b 1");
    let (slots, trim) = ("0-8191".parse().expect("slots"), Some(Trim::default()));
    let record = Record { epoch: 1, slots, trim, ..Record::default() };
    crate::state::groups::stored::write(fixture.server.engine(), &record).expect("written");
    let (file, summary) = export(&fixture, "redis7");
    assert!(summary.contains("0-8191"), "{summary}");
    assert_eq!(load(&file).run("KEYS *"), "*1\r\n$1\r\nb\r\n");
}

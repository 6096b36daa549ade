//! One flipped bit anywhere in a store of all types: after reading, scrubbing, backing up and
//! salvaging, every key is right, or is named in an error or a report.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::channel;

use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::tools::{self, Settings};
use ferric_engine::{OpenError, Options};
use ferric_test_support::{Receive, eventually, seeds};

use crate::base::options::ServerOptions;
use crate::testing::Fixture;

const SEGMENT: u64 = 64 << 10;

/// For each kind of key, a command that adds `{}` to it, and one that reads all of it.
const KINDS: [(&str, &str, &str); 8] = [
    ("string", "APPEND KEY {}", "GET KEY"),
    ("hash", "HSET KEY {} v", "HGETALL KEY"),
    ("list", "RPUSH KEY {}", "LRANGE KEY 0 -1"),
    ("set", "SADD KEY {}", "SORT KEY ALPHA"),
    ("zset", "ZADD KEY 1 {}", "ZRANGE KEY 0 -1"),
    ("stream", "XADD KEY 1-* f {}", "XRANGE KEY - +"),
    ("json", "JSON.ARRAPPEND KEY $ \"{}\"", "JSON.GET KEY"),
    ("hll", "PFADD KEY {}", "GET KEY"),
];

/// By key: the command that reads it, and the reply.
type Contents = BTreeMap<String, (String, String)>;

fn configure(options: &mut Options, dir: &str) {
    (options.dir, options.segment_size, options.merge_rate) = (dir.into(), SEGMENT, 0);
}

/// Opens a server. `None` if it refuses with an error that names a file.
fn open(disk: &SimIo, dir: &str) -> Option<Fixture> {
    let mut options = Options::new(dir, Arc::new(disk.snapshot()));
    configure(&mut options, dir);
    match crate::open(options, ServerOptions::default()) {
        Ok(_) => {
            Some(Fixture::over_with(disk.clone(), Default::default(), |it| configure(it, dir)))
        }
        Err(error) => {
            assert!(!matches!(error, OpenError::Io { .. }) && error.to_string().contains(dir));
            None
        }
    }
}

/// Small and large values, with deltas and pages, in compacted segments and in the log.
fn filled() -> (SimIo, Contents) {
    let mut fixture = Fixture::with(ServerOptions::default(), |it| configure(it, "store"));
    fixture.run("CONFIG SET page-size 1024");
    for size in ["small", "large"] {
        fixture.run(&format!("JSON.SET json:{size} $ []"));
    }
    for n in 0..60 {
        let sizes = if n % 20 == 0 { &["small", "large"][..] } else { &["large"] };
        let commands = sizes.iter().flat_map(|size| {
            KINDS.map(|(kind, write, _)| {
                let command = write.replace("KEY", &format!("{kind}:{size}"));
                command.replace("{}", &format!("{n:0100}"))
            })
        });
        for command in ["MULTI".to_owned()].into_iter().chain(commands) {
            fixture.run(&command);
        }
        assert!(!fixture.run("EXEC").contains("\n-"));
        if n == 40 {
            fixture.server.engine().tidy_pages();
            let (sender, done) = channel();
            fixture.server.engine().compact_now(Box::new(move |it| drop(sender.send(it))));
            done.receive("the compaction").expect("compacted");
        }
    }
    let mut contents = Contents::new();
    for ((kind, _, read), size) in KINDS.iter().flat_map(|it| [(it, "small"), (it, "large")]) {
        let key = format!("{kind}:{size}");
        let read = read.replace("KEY", &key);
        let reply = fixture.run(&read);
        contents.insert(key, (read, reply));
    }
    fixture.server.engine().close().expect("closed");
    (fixture.disk, contents)
}

fn read(disk: &SimIo, path: &Path) -> Vec<u8> {
    let file = disk.open(path, OpenMode::Read).expect("it is there");
    let mut bytes = vec![0; file.len().expect("a length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("read");
    bytes
}

/// Most of a file is unused, so the bit is in a byte that is not zero.
fn flip_a_bit(disk: &SimIo, rng: &mut fastrand::Rng) -> (PathBuf, usize) {
    let mut places = Vec::new();
    for path in disk.file_names() {
        let bytes = read(disk, &path);
        // Otherwise the values' padding would get nearly all flips.
        let used = bytes.iter().enumerate().filter(|(at, byte)| match **byte {
            0 => false,
            b'0' => at % 16 == 0,
            _ => true,
        });
        places.extend(used.map(|(at, _)| (path.clone(), at)));
    }
    let (path, at) = places.swap_remove(rng.usize(..places.len()));
    disk.corrupt(&path, at as u64, 1 << rng.u8(..8)).expect("flipped");
    (path, at)
}

/// Returns whether reading any key fails.
fn check_reads(fixture: &mut Fixture, contents: &Contents) -> bool {
    let is_error = |(read, expected): &&(String, String)| {
        let reply = fixture.run(read);
        assert!(reply == *expected || reply.starts_with("-ERR "), "{read}: {reply}");
        reply != *expected
    };
    contents.values().filter(is_error).count() > 0
}

fn check_running_store(disk: &SimIo, contents: &Contents) {
    let Some(mut fixture) = open(disk, "store") else { return };
    check_reads(&mut fixture, contents);
    let engine = Arc::clone(fixture.server.engine());
    let ticket = engine.scrub_now();
    eventually("the scrub ends", || engine.scrub_status().finished >= ticket);
    let has_errors = check_reads(&mut fixture, contents);
    assert!(!has_errors || !engine.corruption().is_empty() || engine.stats().damaged_keys > 0);
    let (sender, done) = channel();
    engine.backup(Path::new("backup"), Vec::new(), Box::new(move |it| drop(sender.send(it))));
    if done.receive("the backup").is_ok() {
        // The statistics from which FERRICSTORE.BACKUP builds its reply.
        let is_reported = engine.stats().damaged_keys > 0 || engine.stats().corrupt_files > 0;
        let backup = open(&disk.snapshot(), "backup");
        let is_whole = backup.is_some_and(|mut backup| !check_reads(&mut backup, contents));
        assert!(is_whole || is_reported, "a backup lacks keys, and was a plain success");
    }
}

fn check_salvage(disk: &SimIo, contents: &Contents) {
    let codec = crate::base::codec::value_codec();
    let mut settings = Settings { codec, ..Settings::new(Arc::new(disk.clone())) };
    let report = tools::salvage(Path::new("store"), Path::new("new"), &mut settings).expect("done");
    let mut fixture = open(disk, "new").expect("a salvaged store opens");
    for (key, (read, expected)) in contents {
        let reply = fixture.run(read);
        let is_named = report.changed.iter().any(|changed| changed.key == key.as_bytes());
        assert!(!reply.starts_with('-'), "{read}: {reply}");
        assert!(reply == *expected || is_named, "{key} has changed: {report:?}");
    }
    for key in contents.keys() {
        let pop = key.starts_with("list").then(|| format!("LPOP {key} 100"));
        let commands = [format!("COPY {key} copy REPLACE")].into_iter().chain(pop);
        for command in commands.chain([format!("DEL {key} copy")]) {
            assert!(!fixture.run(&command).starts_with('-'), "{command}");
        }
    }
    assert_eq!(fixture.run("DBSIZE"), ":0\r\n");
}

#[test]
#[ignore = "slow"]
fn after_one_flipped_bit_every_key_is_intact_or_reported() {
    let (intact, contents) = filled();
    for seed in seeds(60) {
        let disk = intact.snapshot();
        let location = flip_a_bit(&disk, &mut fastrand::Rng::with_seed(seed));
        println!("seed {seed}: {location:?}");
        check_running_store(&disk.snapshot(), &contents);
        check_salvage(&disk, &contents);
    }
}

/// A compacted segment that is less than half full has no hint to name a record.
#[test]
fn corruption_without_a_hint_is_reported_until_its_keys_are_deleted() {
    let mut fixture = Fixture::with(ServerOptions::default(), |it| {
        configure(it, "store");
        it.compression = ferric_engine::Compression::None;
    });
    fixture.run("CONFIG SET page-size 1024");
    fixture.run("SET string MARKED");
    for n in 0..50 {
        fixture.run(&format!("RPUSH list {}{n:0100}", if n == 15 { "MARKED" } else { "" }));
    }
    let merge = |fixture: &Fixture| {
        let (sender, done) = channel();
        fixture.server.engine().compact_now(Box::new(move |it| drop(sender.send(it))));
        done.receive("the compaction")
    };
    let is_merged = |path: &PathBuf| path.to_string_lossy().contains("merged-");
    let marks = |disk: &SimIo| {
        let places = |path: PathBuf| {
            let bytes = read(disk, &path);
            let found = bytes.windows(6).enumerate().filter(|(_, it)| *it == b"MARKED");
            found.map(|(at, _)| (path.clone(), at as u64)).collect::<Vec<_>>()
        };
        disk.file_names().into_iter().filter(is_merged).flat_map(places).collect::<Vec<_>>()
    };
    eventually("the string and the page are compacted", || {
        (0..3).for_each(|_| drop(fixture.run(&format!("SET pad {}", "x".repeat(30_000)))));
        fixture.run("DEL pad");
        merge(&fixture).is_ok() && marks(&fixture.disk).len() >= 2
    });
    fixture.server.engine().close().expect("closed");
    let disk = fixture.disk;
    let mut fixture = Fixture::over_with(disk.clone(), ServerOptions::default(), |it| {
        configure(it, "store");
        // Prevents an in-memory copy of the segment from hiding the corruption.
        (it.max_memory, it.max_index_memory) = (1, Some(u64::MAX));
    });
    marks(&disk).iter().for_each(|(path, at)| disk.corrupt(path, *at, 1).expect("flipped"));
    assert!(fixture.run("GET string").starts_with("-ERR "));
    assert!(fixture.run("LINDEX list 15").starts_with("-ERR "));
    eventually("it is named", || fixture.run("FERRICSTORE.DAMAGED").contains("\r\nstring\r\n"));
    assert!(fixture.run("TYPE string").starts_with("-ERR "), "nothing vouches for its type");
    assert_eq!(fixture.run("DEL string list"), ":2\r\n");
    eventually("the damage is gone", || fixture.run("FERRICSTORE.DAMAGED") == "*0\r\n");
}

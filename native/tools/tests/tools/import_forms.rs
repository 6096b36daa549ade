//! Inputs other than a plain file of redis-server 7.0: compressed, piped, inline commands, a whole
//! directory, or written by a compatible server.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::support::common::redis::{Redis, bytes};
use crate::support::{Target, command, source, tool};
use ferric_resp::Value as Reply;

fn text(redis: &Redis, command: &str) -> String {
    String::from_utf8(bytes(redis.run(command))).expect("text")
}

/// A file in the target's folder.
fn write(target: &Target, name: &str, content: &[u8]) -> std::path::PathBuf {
    let path = target.redis.folder().join(name);
    fs::create_dir_all(path.parent().expect("a folder")).expect("made");
    fs::write(&path, content).expect("written");
    path
}

/// A snapshot of one key.
fn snapshot(value: &str) -> Vec<u8> {
    let redis = source(&[]);
    redis.call(&["SET", "after", value]);
    redis.run("SAVE");
    fs::read(redis.folder().join("dump.rdb")).expect("saved")
}

#[test]
fn compressed_and_piped_input_is_imported() {
    let (target, saved) = (Target::start(), snapshot("1"));
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&saved).expect("packed");
    let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
    lz4.write_all(&saved).expect("packed");
    let mut bzip2 = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
    bzip2.write_all(&saved).expect("packed");
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(saved.len() as u64);
    header.set_mode(0o644);
    tar.append_data(&mut header, "redis/dump.rdb", &saved[..]).expect("packed");
    for (name, content) in [
        ("one", gzip.finish().expect("packed")),
        ("two", zstd::encode_all(&saved[..], 1).expect("packed")),
        ("three", lz4.finish().expect("packed")),
        ("four", bzip2.finish().expect("packed")),
        ("five", zstd::encode_all(&tar.into_inner().expect("packed")[..], 1).expect("packed")),
    ] {
        target.redis.run("FLUSHALL");
        let (status, out, error) = target.import(&write(&target, name, &content), "");
        assert_eq!((status, error.as_str()), (0, ""), "{name}: {out}");
        assert_eq!(text(&target.redis, "GET after"), "1", "{name}");
    }

    for argument in ["-", "/dev/stdin"] {
        target.redis.run("FLUSHALL");
        let mut child = Command::new(env!("CARGO_BIN_EXE_ferricstore-tool"))
            .args(["import", "--port", &target.port.to_string(), argument])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .expect("the tool runs");
        child.stdin.take().expect("a pipe").write_all(&saved).expect("written");
        assert!(child.wait().expect("ended").success());
        assert_eq!(text(&target.redis, "GET after"), "1", "{argument}");
    }
}

#[test]
fn inline_commands_are_imported() {
    let target = Target::start();
    let typed =
        "# some\r\n\r\nSET a \"b c\"\r\nset 'd' e\r\nGET a\r\nRPUSH l 1 2\r\nSET x \"\r\nNOTHING y";
    let wide: Vec<u8> = typed.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [
        typed.as_bytes().to_vec(),
        [&[0xef, 0xbb, 0xbf], typed.as_bytes()].concat(),
        [&[0xff, 0xfe], &wide[..]].concat(),
    ] {
        target.redis.run("FLUSHALL");
        let (status, out, error) = target.import(&write(&target, "typed.txt", &content), "");
        assert_eq!((status, error.as_str()), (1, ""), "{out}");
        assert_eq!(text(&target.redis, "GET a"), "b c");
        assert_eq!(target.redis.run("DBSIZE"), Reply::Integer(3));
        for line in [
            "imported 0 keys, 3 commands",
            "1 commands skipped: read-only",
            "unbalanced quotes, 1 times (such as line 7)",
            "NOTHING (unknown command), 1 times",
        ] {
            assert!(out.contains(line), "{line}:\n{out}");
        }
    }
}

/// Redis's log also contains commands that are not flagged as writes.
#[test]
fn scripts_and_pfcount_in_a_log_are_replayed() {
    let target = Target::start();
    let set = "redis.call('set', KEYS[1], ARGV[1])";
    let mut log = command(&["SELECT", "0"]);
    (0..500).for_each(|n| log += &command(&["RPUSH", "list", &n.to_string()]));
    log += &command(&["EVAL", set, "1", "k", "x"]);
    log += &command(&["SCRIPT", "LOAD", set]);
    log += &command(&["PFADD", "pf", "a"]);
    log += &command(&["PFCOUNT", "pf"]);
    log += &command(&["RENAME", "list", "other"]);
    (0..500).for_each(|n| log += &command(&["RPUSH", "other", &n.to_string()]));
    log += &command(&[
        "FUNCTION",
        "LOAD",
        "LUA",
        "lib",
        "redis.register_function('f', function() return 7 end)",
    ]);
    let (status, out, error) = target.import(&write(&target, "a.aof", log.as_bytes()), "");
    assert_eq!((status, error.as_str()), (0, ""), "{out}");
    assert_eq!(text(&target.redis, "GET k"), "x");
    assert_eq!(target.redis.run("FCALL f 0"), Reply::Integer(7));
    let expected: Vec<_> =
        (0..500).chain(0..500).map(|n: u32| Reply::Bulk(n.to_string().into_bytes())).collect();
    assert_eq!(target.redis.run("LRANGE other 0 -1"), Reply::Array(expected));
}

#[test]
fn a_data_directory_is_imported_as_redis_would_load_it() {
    let (target, saved) = (Target::start(), snapshot("rdb"));
    let redis = target.redis.folder().join("redis");
    write(&target, "redis/dump.rdb", &saved);
    let get = |options: &str, status: i32| {
        target.redis.run("FLUSHALL");
        let (ended, out, error) = target.import(&redis, options);
        assert_eq!(ended, status, "{out}{error}");
        (text(&target.redis, "GET after"), out)
    };
    assert_eq!(get("", 0).0, "rdb");

    let log = "*3\r\n$3\r\nSET\r\n$5\r\nafter\r\n$3\r\naof\r\n";
    write(&target, "redis/appendonlydir/appendonly.aof.1.incr.aof", log.as_bytes());
    let manifest = "file appendonly.aof.1.incr.aof seq 1 type i startoffset 0\n";
    write(&target, "redis/appendonlydir/appendonly.aof.manifest", manifest.as_bytes());
    let (value, out) = get("", 0);
    assert_eq!(value, "aof");
    assert!(out.contains("dump.rdb was ignored"), "{out}");
    write(&target, "redis/appendonlydir/empty.aof", b"");
    let manifest = format!("file empty.aof seq 1 type b\n{manifest}");
    write(&target, "redis/appendonlydir/appendonly.aof.manifest", manifest.as_bytes());
    assert_eq!(get("", 0).0, "aof");
    assert!(target.import(&redis, "").2.contains("is not empty"));
    write(&target, "redis/valkey.conf", b"\xef\xbb\xbfappendonly no\r\n");
    assert_eq!(get("", 0).0, "rdb");
    write(&target, "redis/redis.conf", b"appendonly no\n");
    assert_eq!(get("", 0).0, "rdb");
    write(&target, "redis/redis.conf", b"appendonly yes\n");
    assert!(target.import(&redis, "").2.contains("disagree"));

    let (status, _, error) = tool(Path::new("/proc/self/task"), "--check");
    assert_eq!(status, 2);
    assert!(error.contains("neither") || error.contains("too many"), "{error}");
    File::create(redis.join("other.aof")).expect("made");
}

/// redis-server stands in for a server that has no replay mode, or denies it to the user.
#[test]
fn without_replay_mode_a_possible_loss_is_reported() {
    let target = Target::start();
    for (time, status) in [("4102444800000", 0), ("1000000000000", 1)] {
        let log = format!("*3\r\n$9\r\nPEXPIREAT\r\n$1\r\nk\r\n$13\r\n{time}\r\n");
        let (ended, out, _) = target.import(&write(&target, "a.aof", log.as_bytes()), "");
        assert_eq!((ended, out.contains("refused replay mode")), (status, status == 1), "{out}");
    }
}

/// A malformed value is skipped and named, and the rest is imported.
#[test]
fn one_value_does_not_end_an_import() {
    let target = Target::start();
    // A hash with an invalid listpack, a value of an unknown module, and a string.
    let module = [&b"\x07\x03mod\x81"[..], &[0; 8], b"\x02\x05\x00"].concat();
    let parts = [&b"REDIS0009\x10\x01h\x03abc"[..], &module, b"\0\x05after\x011\xff", &[0; 8]];
    let file = write(&target, "odd.rdb", &parts.concat());
    for options in ["", "--check"] {
        let (status, out, error) = target.import(&file, options);
        assert_eq!((status, error.as_str()), (1, ""), "{out}");
        assert!(out.contains("such as h)") && out.contains("such as mod)"), "{out}");
    }
    assert_eq!(text(&target.redis, "GET after"), "1");
}

#[test]
fn a_check_reports_what_the_server_would_refuse() {
    let folder = ferric_test_support::TempDir::new();
    let path = folder.path().join("input");
    let library =
        |global: &str| format!("#!lua name=l\n{global}.register_function('f', function() end)");
    let snapshot = |code: String| {
        [&b"REDIS0010\xf5\x40"[..], &[code.len() as u8], code.as_bytes(), b"\xff", &[0; 8]].concat()
    };
    for (content, status, text) in [
        (snapshot(library("server")), 0, "1 function libraries"),
        (snapshot(library("other")), 1, "NOT imported: FUNCTION LOAD: ERR Error registering"),
        (b"EVAL 'return (' 0\n".to_vec(), 1, "Error compiling"),
        (b"HSET key field\n".to_vec(), 1, "wrong number of arguments"),
        (b"RESTORE key 0 nonsense\n".to_vec(), 1, "checksum"),
        (b"FT.CREATE index SCHEMA field NONSENSE\n".to_vec(), 1, "NOT imported: ft.create"),
        (b"SELECT 20\nSET key value\n".to_vec(), 0, "--databases 21"),
    ] {
        fs::write(&path, content).expect("written");
        let (got, out, error) = tool(&path, "--check");
        assert!(got == status && out.contains(text), "{text}: {got} {out} {error}");
    }
}

//! `import` between two redis-servers: the target must end up with the data that was saved.

use std::path::{Path, PathBuf};

use crate::support::common::redis::{Redis, bytes};
use crate::support::common::{self, Rng, samples};
use crate::support::{Target, command, source, tool};
use ferric_resp::Value as Reply;
use ferric_test_support::eventually;

fn digest(redis: &Redis) -> String {
    String::from_utf8(bytes(redis.run("DEBUG DIGEST"))).expect("text")
}

fn saved(redis: &Redis) -> PathBuf {
    assert_eq!(redis.run("SAVE"), Reply::Simple(b"OK".to_vec()));
    redis.folder().join("dump.rdb")
}

/// Values of more than a megabyte of every type.
fn fill_large(redis: &Redis, rng: &mut Rng) -> Vec<&'static str> {
    let random =
        |rng: &mut Rng, len: usize| (0..len).map(|_| rng.next_u64() as u8).collect::<Vec<u8>>();
    redis.call(&[b"SET", &b"large:string"[..], &random(rng, 3_000_000)]);
    redis.call(&[b"SET", &b"large:zeros"[..], &vec![0; 5_000_000]]);
    for part in 0..100 {
        let texts: Vec<Vec<u8>> = (0..200).map(|_| random(rng, 100)).collect();
        for (command, key) in [("RPUSH", "large:list"), ("SADD", "large:set")] {
            let mut words = vec![command.as_bytes(), key.as_bytes()];
            words.extend(texts.iter().map(Vec::as_slice));
            redis.call(&words);
        }
        let (mut hash, mut zset) =
            (vec![&b"HSET"[..], b"large:hash"], vec![&b"ZADD"[..], b"large:zset"]);
        let scores: Vec<_> = (0..200).map(|_| (rng.next_u64() as f64 / 1e17).to_string()).collect();
        for (text, score) in texts.iter().zip(&scores) {
            hash.extend([&text[..20], text]);
            zset.extend([score.as_bytes(), text]);
        }
        redis.call(&hash);
        redis.call(&zset);
        for (at, text) in texts.iter().enumerate() {
            let id = format!("{}-{at}", part + 1);
            redis.call(&[b"XADD", &b"large:stream"[..], id.as_bytes(), b"field", text]);
        }
    }
    redis.run("XDEL large:stream 100-199 5-5 1-0");
    redis.run("XGROUP CREATE large:stream some 0 ENTRIESREAD 7");
    redis.run("XREADGROUP GROUP some one COUNT 1500 STREAMS large:stream >");
    redis.run("XREADGROUP GROUP some two COUNT 10 STREAMS large:stream >");
    vec![
        "large:string",
        "large:zeros",
        "large:list",
        "large:set",
        "large:hash",
        "large:zset",
        "large:stream",
    ]
}

/// The full state of a stream, because the digest omits groups. Without `seen` it omits the
/// consumers' times, which commands cannot set in Redis.
fn stream(redis: &Redis, key: &str, seen: bool) -> common::value::Value {
    let mut value = redis.value(key);
    if let common::value::Value::Stream(stream) = &mut value {
        let consumers = stream.groups.iter_mut().flat_map(|(_, consumers)| consumers);
        for (consumer, _) in consumers.filter(|_| !seen) {
            (consumer.seen_ms, consumer.active_ms) = (0, None);
        }
    }
    value
}

#[test]
#[ignore = "slow"]
fn a_snapshot_is_imported_completely() {
    let redis = source(&[]);
    let mut rng = Rng::new(21);
    let keys = samples::fill(&redis, &mut rng);
    let large = fill_large(&redis, &mut rng);
    redis.run("PEXPIREAT string:0 4102444800123");
    redis.run("PEXPIREAT large:hash 4102444800124");
    redis.run("SELECT 5");
    samples::fill(&redis, &mut rng);
    redis.run("SELECT 0");
    let file = saved(&redis);

    let target = Target::start();
    let (status, out, error) = target.import(&file, "");
    assert_eq!((status, error.as_str()), (0, ""), "{out}");
    assert!(!out.contains("large keys"), "{out}");
    assert_eq!(digest(&target.redis), digest(&redis));
    assert_eq!(stream(&target.redis, "large:stream", true), stream(&redis, "large:stream", true));

    target.redis.run("FLUSHALL");
    let (status, out, error) = target.import(&file, "--whole 1");
    assert_eq!((status, error.as_str()), (0, ""), "{out}");
    assert!(out.contains("6 large keys"), "{out}");
    assert_eq!(digest(&target.redis), digest(&redis));
    for key in keys.iter().filter(|key| key.starts_with("stream")) {
        assert_eq!(stream(&target.redis, key, true), stream(&redis, key, true), "{key}");
    }
    assert_eq!(stream(&target.redis, "large:stream", false), stream(&redis, "large:stream", false));
    for key in large.into_iter().chain(["string:0", "string:1"]) {
        let question = format!("PEXPIRETIME {key}");
        assert_eq!(target.redis.run(&question), redis.run(&question));
        let question = format!("OBJECT ENCODING {key}");
        assert_eq!(target.redis.run(&question), redis.run(&question));
    }

    // Existing keys are kept unless `--replace` is given.
    target.redis.run("RPUSH large:list more");
    target.redis.run("SET string:0 other");
    let changed = digest(&target.redis);
    let (status, out, _) = target.import(&file, "");
    assert_eq!(status, 1);
    assert!(out.contains("keys skipped: they already exist"), "{out}");
    assert_eq!(digest(&target.redis), changed);
    let (status, out, _) = target.import(&file, "--replace");
    assert_eq!(status, 0, "{out}");
    assert_eq!(digest(&target.redis), digest(&redis));
}

#[test]
fn keys_that_do_not_fit_in_maxmemory_are_reported() {
    let redis = source(&[]);
    let target = Target::start();
    redis.run("DEBUG POPULATE 400 key 50000");
    let file = saved(&redis);

    target.redis.run("CONFIG SET maxmemory 8mb maxmemory-policy allkeys-lru");
    let (_, out, _) = target.import(&file, "");
    assert!(out.contains("note: the server evicted"), "{out}");

    target.redis.run("FLUSHALL");
    target.redis.run("CONFIG SET maxmemory 1 maxmemory-policy noeviction");
    let (status, out, _) = target.import(&file, "");
    assert_eq!(status, 1, "{out}");
    assert!(out.starts_with("read 400 keys") && !out.contains("evicted"), "{out}");
}

#[test]
fn functions_are_imported_and_replaced_on_request() {
    let redis = source(&[]);
    let target = Target::start();
    for (number, options, status, result) in
        [(1, "", 0, 1), (2, "", 1, 1), (2, "--replace --db 0", 0, 1), (2, "--replace", 0, 2)]
    {
        let function = format!("redis.register_function('f', function() return {number} end)");
        let code = format!("#!lua name=mylib\n{function}");
        redis.call(&["FUNCTION", "LOAD", "REPLACE", &code]);
        let (ended, out, _) = target.import(&saved(&redis), options);
        assert_eq!(ended, status, "{options}: {out}");
        assert_eq!(target.redis.run("FCALL f 0"), Reply::Integer(result), "{options}: {out}");
    }
}

#[test]
fn check_reports_the_contents_and_db_selects_databases() {
    let redis = source(&[]);
    let code = "#!lua name=mylib\nredis.register_function('f', function() return 1 end)";
    redis.call(&["FUNCTION", "LOAD", code]);
    redis.run("SET a 1");
    redis.run("SET gone 1 PX 1");
    redis.run("SELECT 3");
    redis.run("SET b 1");
    let file = saved(&redis);
    std::thread::sleep(std::time::Duration::from_millis(5));
    // Port 1 shows that no server is contacted.
    let (status, out, error) = tool(&file, "--check --port 1");
    assert_eq!((status, error.as_str()), (0, ""), "{out}");
    assert!(out.starts_with("read 2 keys, 0 commands\n    2 strings\n"), "{out}");
    assert!(out.contains("1 function libraries"), "{out}");
    let (status, out, _) = tool(&file, "--check --json --db 3");
    assert_eq!(status, 0);
    let report: serde_json::Value = serde_json::from_str(&out).expect("JSON");
    assert!(report["whole"] == true && report["keys"] == 1 && report["strings"] == 1, "{out}");

    let target = Target::start();
    let (status, _, _) = target.import(&file, "--db 3:1");
    assert_eq!(status, 0);
    assert_eq!(target.redis.run("DBSIZE"), Reply::Integer(0));
    target.redis.run("SELECT 1");
    assert_eq!(target.redis.run("KEYS *"), Reply::Array(vec![Reply::Bulk(b"b".to_vec())]));
    let (status, out, _) = target.import(&file, "--db 3:99");
    assert_eq!(status, 1);
    assert!(out.contains("NOT imported: database 99, which the server does not have"), "{out}");
}

#[test]
#[ignore = "slow"]
fn append_only_files_are_imported_completely() {
    let options = ["--appendonly", "yes", "--appendfsync", "no"];
    let redis = source(&options);
    let mut rng = Rng::new(31);
    samples::fill(&redis, &mut rng);
    redis.run("BGREWRITEAOF");
    eventually("the rewrite has ended", || {
        let info = String::from_utf8(bytes(redis.run("INFO persistence"))).expect("text");
        info.contains("aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0")
    });
    redis.run("SELECT 2");
    samples::fill(&redis, &mut rng);
    redis.run("MULTI");
    redis.run("SET one 1");
    redis.run("RPUSH two 2");
    redis.run("EXEC");
    redis.run("EXPIRE one 100000");
    redis.run("SELECT 4");
    redis.run("SET flushed 1");
    redis.run("FLUSHDB");
    redis.run("SET kept 1");
    let folder = redis.folder().join("appendonlydir");

    let target = Target::start();
    let (status, out, error) = target.import(&folder, "");
    assert_eq!((status, error.as_str()), (0, ""), "{out}");
    assert_eq!(digest(&target.redis), digest(&redis));
    let (status, _, error) = target.import(&folder, "");
    assert_eq!(status, 2);
    assert!(error.contains("is not empty"), "{error}");

    // The format before Redis 7.0: a single file. The last command is truncated.
    let read = |name: &str| std::fs::read(folder.join(name)).expect("a file of the log");
    let mut whole = read("appendonly.aof.2.base.rdb");
    whole.extend(read("appendonly.aof.2.incr.aof"));
    whole.extend(b"*3\r\n$3\r\nSET\r\n$1\r\nx");
    let one = redis.folder().join("appendonly.aof");
    std::fs::write(&one, &whole).expect("written");
    target.redis.run("FLUSHALL");
    let (status, out, error) = target.import(&one, "");
    assert_eq!((status, error.as_str()), (0, ""), "{out}");
    assert!(out.contains("the last command is incomplete: 18 bytes skipped"), "{out}");
    assert_eq!(digest(&target.redis), digest(&redis));
    let (status, _, error) = target.import(&one, "");
    assert_eq!(status, 2);
    assert!(error.contains("is not empty"), "{error}");
    let (status, out, _) = target.import(&one, "--db 2:7 --db 4:8");
    assert_eq!(status, 0, "{out}");
}

#[test]
fn only_complete_transactions_are_imported() {
    let target = Target::start();
    let file = target.redis.folder().join("log.aof");
    let text = [
        command(&["SELECT", "0"]),
        command(&["MULTI"]),
        command(&["SET", "a", "1"]),
        command(&["EXEC"]),
        command(&["LPUSH", "a", "1"]),
        command(&["GRAPH.QUERY", "g", "x"]),
        command(&["CONFIG", "SET", "maxmemory", "1"]),
        command(&["MULTI"]),
        command(&["SET", "b", "1"]),
    ];
    std::fs::write(&file, text.concat()).expect("written");
    let (status, out, error) = target.import(&file, "");
    assert_eq!((status, error.as_str()), (1, ""), "{out}");
    for line in [
        "imported 0 keys, 2 commands",
        "NOT imported: CONFIG (administrative command), 1 times",
        "NOT imported: GRAPH.QUERY (unknown command), 1 times",
        "NOT imported: lpush: WRONGTYPE",
        "the last transaction is incomplete: 1 commands skipped",
    ] {
        assert!(out.contains(line), "{line}:\n{out}");
    }
    assert_eq!(target.redis.run("KEYS *"), Reply::Array(vec![Reply::Bulk(b"a".to_vec())]));
}

#[test]
fn damaged_files_are_refused() {
    let redis = source(&[]);
    redis.run("SET a 1");
    redis.run("RPUSH b 1 2 3");
    let file = saved(&redis);
    let intact = std::fs::read(&file).expect("the file");
    let damaged = redis.folder().join("damaged.rdb");
    for (bytes, text) in [
        (intact[..intact.len() - 20].to_vec(), "it is truncated"),
        ([&intact[..intact.len() - 1], b"x"].concat(), "the checksum does not match"),
        ([b"REDIS0099", &intact[9..]].concat(), "written by Redis 7.0"),
        (b"VALKEY".to_vec(), "it is truncated"),
        (b"MYSQL".to_vec(), "is not a snapshot"),
        (Vec::new(), "is empty"),
    ] {
        std::fs::write(&damaged, bytes).expect("written");
        let (status, _, error) = tool(&damaged, "--check");
        assert_eq!(status, 2);
        assert!(error.contains(text), "{error}");
    }
    let (status, _, error) = tool(Path::new("/nowhere/at/all"), "--check");
    assert_eq!((status, error.contains("No such file")), (2, true));
    let (status, _, error) = tool(&file, "--port 1");
    assert_eq!((status, error.contains("refused")), (2, true), "{error}");
}

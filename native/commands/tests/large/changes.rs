//! A small change to a large value costs in proportion to the change.

use crate::meter::{self, allocated};
use crate::store::Store;
use crate::{bulk, noise};

/// Shorter than a string that gets a mapping, whose copy the allocator would not see.
const LEN: usize = 900_000;
/// Bytes of log for a few commands, each of which may be in a frame of its own.
const MAX_LOGGED_BYTES: u64 = 48 << 10;
const MAX_ALLOCATED_BYTES: usize = 64 << 10;

fn with_string() -> (Store, Vec<u8>) {
    let (mut store, value) = (Store::new(), noise(LEN));
    store.call(&[b"SET", b"key", &value]);
    (store, value)
}

/// Runs the commands in a transaction; returns the reply to `EXEC`.
fn transaction(store: &mut Store, commands: &[&str]) -> String {
    store.run("MULTI");
    commands.iter().for_each(|command| assert_eq!(store.run(command), "+QUEUED"));
    store.run("EXEC")
}

#[test]
fn the_first_change_of_a_string_that_was_set_does_not_log_it_again() {
    let _shared = meter::shared();
    for commands in [&["SETRANGE key 5 ab"][..], &["SETRANGE key 5 a", "SETRANGE key 6 b"]] {
        let (mut store, mut value) = with_string();
        assert!(store.logged(|store| drop(transaction(store, commands))) < MAX_LOGGED_BYTES);
        value[5..7].copy_from_slice(b"ab");
        assert!(store.reopened().call(&[b"GET", b"key"]) == bulk(&value));
    }
}

#[test]
fn changes_and_reads_in_a_transaction_do_not_copy_a_string() {
    let _shared = meter::shared();
    let (mut store, _) = with_string();
    // Give the string spare capacity.
    store.run("APPEND key a");
    let commands = [
        "SETRANGE key 0 abc",
        "GETRANGE key 1 2",
        "SETBIT key 6 1",
        "GETBIT key 6",
        "APPEND key xy",
        "STRLEN key",
        "BITFIELD key SET u8 8 65 SET u8 #900002 66 GET u8 #900001",
        "EXPIRE key 1000",
        "GETRANGE key 0 2",
    ];
    let logged = store.logged(|store| {
        let reply = "*9 :900001 $2 bc :0 :1 :900003 :900003 *3 :98 :121 :120 :1 $3 cAc";
        let bytes = allocated(|| assert_eq!(transaction(store, &commands), reply));
        assert!(bytes < MAX_ALLOCATED_BYTES, "{bytes}");
    });
    assert!(logged < MAX_LOGGED_BYTES, "{logged}");
    assert_eq!(store.engine().stats().objects_loaded, 0, "the object was returned");
    assert_eq!(store.reopened().run("GETRANGE key -3 -1"), "$3 axB");
}

#[test]
fn a_string_changed_in_a_transaction_and_then_replaced_leaves_its_copy_right() {
    let _shared = meter::shared();
    for end in ["DEL key", "SET key short", "FLUSHDB", "RENAME key other"] {
        let (mut store, mut value) = with_string();
        store.run("APPEND key a");
        let commands = ["SETRANGE key 0 ab", "STRLEN key", "COPY key copy DB 1", end];
        transaction(&mut store, &commands);
        value[..2].copy_from_slice(b"ab");
        value.push(b'a');
        let mut store = store.reopened();
        assert_eq!(store.run("STRLEN key"), if end.starts_with("SET") { ":5" } else { ":0" });
        store.run("SELECT 1");
        assert!(store.call(&[b"GET", b"copy"]) == bulk(&value), "{end}");
    }
}

#[test]
fn a_script_that_is_run_again_changes_a_string_once() {
    let _shared = meter::shared();
    let (mut store, mut value) = with_string();
    store.run("APPEND key a");
    // Accessing undeclared keys of other shards restarts the script.
    let script = "redis.call('APPEND', KEYS[1], 'b') redis.call('SETRANGE', KEYS[1], 0, 'c')
                  local len = redis.call('STRLEN', KEYS[1])
                  for n = 1, 9 do redis.call('GET', 'other' .. n) end return len";
    assert_eq!(store.eval(script), ":900002");
    value[0] = b'c';
    value.extend(b"ab");
    assert!(store.call(&[b"GET", b"key"]) == bulk(&value));
    assert_eq!(store.engine().stats().objects_loaded, 0, "the object was returned");
}

#[test]
fn zeros_are_neither_logged_nor_kept_in_memory() {
    let _shared = meter::shared();
    let far = ["SETBIT key 4000000000 1", "BITFIELD key SET u8 #400000000 7 SET u8 #9000000 8"];
    for (start, in_transaction) in [(0, false), (0, true), (3, false), (9_000, true), (LEN, false)]
    {
        let mut store = Store::new();
        if start > 0 {
            store.call(&[b"SET", b"key", &vec![0xff; start]]);
        }
        let logged = store.logged(|store| match in_transaction {
            true => drop(transaction(store, &far)),
            false => far.iter().for_each(|command| drop(store.run(command))),
        });
        assert!(logged < MAX_LOGGED_BYTES, "{logged}");
        let check = |store: &mut Store, key: &str| {
            assert_eq!(store.run(&format!("STRLEN {key}")), ":500000001");
            let fields = "GET u8 #400000000 GET u8 #9000000 GET u2 4000000000 GET u8 #2";
            let expected = format!("*4 :7 :8 :2 :{}", if start > 0 { 255 } else { 0 });
            assert_eq!(store.run(&format!("BITFIELD {key} {fields}")), expected);
        };
        check(&mut store, "key");
        assert!(store.engine().stats().object_bytes < 3 << 20);
        store.run("EXPIRE key 1000");
        store.roll_segment();
        let logged = store.logged(|store| {
            store.compact();
            store.run("COPY key copy");
            transaction(store, &["RENAME key renamed"]);
        });
        assert!(logged < 4 * start as u64 + (1 << 20), "{logged}");
        let mut store = store.reopened();
        ["copy", "renamed"].iter().for_each(|key| check(&mut store, key));
    }
}

#[test]
fn a_sparse_string_is_dumped_with_its_zeros() {
    let _shared = meter::shared();
    let mut store = Store::new();
    store.run("SETRANGE key 20000 end");
    let script = "redis.call('RESTORE', 'restored', 0, redis.call('DUMP', KEYS[1])) return 1";
    assert_eq!(store.eval(script), ":1");
    assert!(store.call(&[b"GET", b"restored"]) == bulk(&[&[0; 20_000][..], b"end"].concat()));
}

#[test]
#[ignore = "slow"]
fn a_transaction_does_not_copy_a_large_collection() {
    let _shared = meter::shared();
    let mut store = Store::new();
    for (command, key) in [("HSET", "hash"), ("SADD", "set"), ("ZADD", "sorted")] {
        store.fill(command, key, 20_000, 200);
    }
    let members: Vec<String> = (0..20_000).map(|n| format!("\"m{n}\":{n}")).collect();
    let json = format!("{{\"list\":[{}0],{}}}", "0,".repeat(20_000), members.join(","));
    store.call(&[b"JSON.SET", b"json", b"$", json.as_bytes()]);
    store.run("BF.RESERVE bloom 0.001 5000000");
    store.run("CMS.INITBYDIM sketch 500000 4");
    store.run("BF.ADD bloom first");
    store.run("CMS.INCRBY sketch first 1");
    store.run("PFADD hll a");
    store.run("PFDEBUG TODENSE hll");
    for (commands, reply) in [
        (&["HSET hash a 1", "HINCRBY hash a 2", "HGET hash a"][..], "*3 :1 :3 $1 3"),
        (&["SADD set a", "SISMEMBER set a", "SREM set a"], "*3 :1 :1 :1"),
        (&["ZADD sorted 0 a", "ZRANK sorted a", "ZREM sorted a"], "*3 :1 :0 :1"),
        (&["JSON.DEL json .m7", "JSON.ARRPOP json .list", "JSON.OBJLEN json"], "*3 :1 $1 0 :20000"),
        (&["BF.ADD bloom a", "BF.EXISTS bloom a"], "*2 :1 :1"),
        (&["CMS.INCRBY sketch a 2", "CMS.QUERY sketch a"], "*2 *1 :2 *1 :2"),
        (&["PFADD hll b", "PFADD hll c", "PFCOUNT hll"], "*3 :1 :1 :3"),
    ] {
        // The first use of a value decodes it.
        store.run(&format!("MEMORY USAGE {}", commands[0].split(' ').nth(1).expect("a key")));
        let bytes = allocated(|| assert_eq!(transaction(&mut store, commands), reply));
        // A filter touches a chunk for each of its hashes.
        let limit = MAX_ALLOCATED_BYTES * if commands[0].starts_with("BF") { 8 } else { 3 };
        assert!(bytes < limit, "{commands:?}: {bytes}");
    }
}

#[test]
fn a_script_that_changes_a_string_between_reads_of_pages_takes_linear_work() {
    let _shared = meter::shared();
    let [short, long] = [200, 400].map(|rounds| {
        let mut store = Store::new();
        assert_eq!(store.run("CONFIG SET page-size 100"), "+OK");
        (0..4).for_each(|_| drop(store.run(&format!("RPUSH list{}", " element".repeat(50)))));
        assert!(store.engine().stats().page_records > 10);
        store.call(&[b"SET", b"key", &noise(5000)]);
        // Reading that many pages makes it a long command, which unlocks for each further read.
        let script = format!(
            "redis.call('LRANGE', 'list', 0, -1)
             local len
             for n = 1, {rounds} do
               redis.call('APPEND', KEYS[1], string.rep('x', 500))
               len = redis.call('STRLEN', KEYS[1])
               redis.call('LINDEX', 'list', 0)
             end
             return len"
        );
        let len = format!(":{}", 5000 + 500 * rounds);
        let bytes = allocated(|| assert_eq!(store.eval(&script), len));
        assert_eq!(store.run("STRLEN key"), len);
        bytes
    });
    assert!(long < 3 * short, "{short} and {long} bytes");
}

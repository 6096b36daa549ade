//! Libraries of functions as part of the store: what the comparison with redis-server does not
//! cover.

use ferric_commands::slot;
use ferric_engine::Op;
use ferric_values::string;

use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::testing::{Fixture, encode, local_peer};

/// A library with a function of its name, which sets a key and returns `value`.
fn library(name: &str, value: &str) -> String {
    let function = format!("function(keys) redis.call('SET', keys[1], {value}) return {value} end");
    format!("#!lua name={name}\nredis.register_function('{name}', {function})")
}

impl Fixture {
    /// Runs a command with these arguments, and waits until its reply may be sent.
    fn say(&mut self, args: &[&str]) -> String {
        let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
        let (out, progress) = self.feed(&encode(&args));
        assert_eq!(progress.next, Next::Read);
        self.wait_until_durable(progress.wait);
        String::from_utf8_lossy(&out).into_owned()
    }
}

#[test]
fn libraries_survive_restarts_flushes_and_swaps() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.say(&["FUNCTION", "LOAD", &library("f", "7")]), "$1\r\nf\r\n");
    assert_eq!(fixture.run("DBSIZE"), ":0\r\n");
    for command in ["SWAPDB 0 15", "FLUSHDB", "FLUSHALL"] {
        assert_eq!(fixture.run(command), "+OK\r\n");
    }
    assert_eq!(fixture.run("FCALL F 1 a"), ":7\r\n");
    // Added databases do not collide with the libraries' key space.
    let options = ServerOptions { databases: 40, ..ServerOptions::default() };
    let mut fixture = fixture.reopened(options.clone());
    assert_eq!(fixture.run("FCALL f 1 a"), ":7\r\n");
    for db in 1..40 {
        fixture.run(&format!("SELECT {db}"));
        assert_eq!(fixture.run("DBSIZE"), ":0\r\n");
    }
    // With scripting off, the libraries are inaccessible but preserved.
    let off = ServerOptions { scripting: false, ..options.clone() };
    let mut fixture = fixture.reopened(off);
    for command in ["FCALL f 1 a", "FUNCTION LIST", "FUNCTION FLUSH"] {
        assert!(fixture.run(command).starts_with("-ERR scripts are turned off"), "{command}");
    }
    let mut fixture = fixture.reopened(options);
    assert_eq!(fixture.run("FUNCTION DELETE f"), "+OK\r\n");
    assert_eq!(fixture.run("FCALL f 1 a"), "-ERR Function not found\r\n");
}

#[test]
fn libraries_of_a_transaction_are_private_until_it_commits() {
    let mut fixture = Fixture::new();
    let mut other = fixture.server.connect(local_peer(2)).expect("accepted");
    fixture.run("MULTI");
    fixture.say(&["FUNCTION", "LOAD", &library("f", "1")]);
    fixture.say(&["FUNCTION", "LOAD", "REPLACE", &library("f", "2")]);
    fixture.say(&["FUNCTION", "LOAD", &library("f", "3")]);
    fixture.run("FCALL f 1 a");
    let mut out = Vec::new();
    let call = encode(&[b"FCALL", b"f", b"1", b"a"]);
    fixture.server.execute(&mut other, &call, &mut out, true);
    assert_eq!(out, b"-ERR Function not found\r\n");
    let exists = "-ERR Library 'f' already exists\r\n";
    let replies = format!("*4\r\n$1\r\nf\r\n$1\r\nf\r\n{exists}:2\r\n");
    assert_eq!(fixture.run("EXEC"), replies);
    out.clear();
    fixture.server.execute(&mut other, &call, &mut out, true);
    assert_eq!(out, b":2\r\n");
    assert_eq!(fixture.run("FUNCTION FLUSH"), "+OK\r\n");
    assert_eq!(fixture.run("FUNCTION LIST"), "*0\r\n");
}

/// A library is loaded on a thread that may block; later calls stay on normal schedulers.
#[test]
fn a_short_function_is_called_on_a_normal_scheduler() {
    let mut fixture = Fixture::new();
    fixture.say(&["FUNCTION", "LOAD", &library("f", "7")]);
    // The flush gives the next caller a new interpreter.
    fixture.run("SCRIPT FLUSH");
    let call = encode(&[b"FCALL", b"f", b"1", b"a"]);
    let mut out = Vec::new();
    let progress = fixture.server.execute(&mut fixture.session, &call, &mut out, false);
    assert_eq!((progress.next, out.as_slice()), (Next::Long, &b""[..]));
    fixture.server.execute(&mut fixture.session, b"", &mut out, true);
    assert_eq!(out, b":7\r\n");
    // On a busy machine even this short call is sometimes too slow.
    assert!((0..1000).any(|_| {
        out.clear();
        let progress = fixture.server.execute(&mut fixture.session, &call, &mut out, false);
        fixture.server.execute(&mut fixture.session, b"", &mut out, true);
        assert_eq!(out, b":7\r\n");
        progress.next == Next::Read
    }));
}

#[test]
fn restoring_is_all_or_nothing() {
    let mut fixture = Fixture::new();
    fixture.say(&["FUNCTION", "LOAD", &library("a", "1")]);
    fixture.say(&["FUNCTION", "LOAD", &library("b", "2")]);
    let (dump, _) = fixture.feed(&encode(&[b"FUNCTION", b"DUMP"]));
    let start = dump.iter().position(|&byte| byte == b'\n').expect("a length") + 1;
    let dump = &dump[start..dump.len() - 2];
    let restore = |fixture: &mut Fixture, policy: &[u8]| {
        let (out, progress) = fixture.feed(&encode(&[b"FUNCTION", b"RESTORE", dump, policy]));
        fixture.wait_until_durable(progress.wait);
        String::from_utf8_lossy(&out).into_owned()
    };
    fixture.run("FUNCTION FLUSH");
    let other = library("other", "3").replace("'other'", "'B'");
    fixture.say(&["FUNCTION", "LOAD", &other]);
    for policy in [b"APPEND".as_slice(), b"REPLACE"] {
        assert_eq!(restore(&mut fixture, policy), "-ERR Function b already exists\r\n");
        assert_eq!(fixture.run("FCALL a 1 k"), "-ERR Function not found\r\n");
    }
    assert_eq!(restore(&mut fixture, b"FLUSH"), "+OK\r\n");
    assert_eq!(fixture.run("FCALL b 1 k"), ":2\r\n");
    assert_eq!(restore(&mut fixture, b"APPEND"), "-ERR Library a already exists\r\n");
}

/// Earlier releases kept the texts of all libraries in one value.
#[test]
fn libraries_of_earlier_releases_load_and_can_be_changed() {
    let fixture = Fixture::new();
    let texts = [library("a", "1"), library("b", "2")];
    let texts = ferric_rdb::functions::write(texts.iter().map(|text| text.as_bytes()));
    let value = [&2u64.to_le_bytes()[..], &texts].concat();
    let (name, shards) = (b"functions", fixture.server.shards());
    let engine = fixture.server.engine();
    let mut access = engine.enter(0);
    let key = access.key(engine.reserved_space(), slot::shard_of(name, shards), name);
    let put = Op::Put { key, meta: string::meta(0), value: &value };
    access.acquire(&key).expect("free").write(&[put]).expect("written");
    drop(access);
    let options = ServerOptions::default();
    let mut fixture = fixture.reopened(options.clone());
    assert_eq!(fixture.run("FCALL a 1 k"), ":1\r\n");
    assert_eq!(fixture.say(&["FUNCTION", "LOAD", &library("c", "3")]), "$1\r\nc\r\n");
    assert_eq!(fixture.run("FUNCTION DELETE a"), "+OK\r\n");
    let mut fixture = fixture.reopened(options.clone());
    let replies = ["-ERR Function not found\r\n", ":2\r\n", ":3\r\n"];
    assert_eq!(["a", "b", "c"].map(|name| fixture.run(&format!("FCALL {name} 1 k"))), replies);
    assert_eq!(fixture.run("FUNCTION FLUSH"), "+OK\r\n");
    assert_eq!(fixture.reopened(options).run("FUNCTION LIST"), "*0\r\n");
}

#[test]
fn libraries_may_use_the_names_of_valkey() {
    let mut fixture = Fixture::new();
    let code = b"#!lua name=shop\nlocal version = server.VALKEY_VERSION_NUM\n\
        server.register_function('f', function() return server.call('INCRBY', 'k', version) end)";
    let (reply, _) = fixture.feed(&crate::testing::encode(&[b"FUNCTION", b"LOAD", code]));
    assert_eq!(reply, b"$4\r\nshop\r\n");
    assert_eq!(fixture.run("FCALL f 0"), format!(":{}\r\n", 0x09_01_00));
    assert!(fixture.run("EVAL server.call=1 0").contains("readonly table"));
}

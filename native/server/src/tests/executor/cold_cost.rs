//! The cost of cold keys: commands that need only names read no values, and scripts and
//! transactions run a bounded number of times however many cold keys they access.

use super::cold::{KEYS, VALUE, finish, larger_than_memory, wait_until};
use crate::base::options::ServerOptions;
use crate::testing::{Fixture, encode};

/// Restarts of a script or transaction before it waits for the disk in place.
const MAX_STOPS: usize = 3;

fn fixture() -> Fixture {
    larger_than_memory(ServerOptions::default())
}

/// The reply, and how often the command stopped for the disk.
fn send(fixture: &mut Fixture, args: &[&str]) -> (String, usize) {
    let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
    let (reply, stops) = finish(fixture, &encode(&args));
    (String::from_utf8(reply).expect("text"), stops)
}

fn eval(fixture: &mut Fixture, script: &str) -> (String, usize) {
    send(fixture, &["EVAL", script, "0"])
}

/// Pushes earlier writes out of memory.
fn cool(fixture: &mut Fixture) {
    for n in 0..300 {
        send(fixture, &["SET", &format!("filler{n}"), &"f".repeat(VALUE)]);
    }
    fixture.server.engine().sync_soon();
    fixture.wait_until_durable(fixture.server.engine().written());
    wait_until(fixture, |stats| stats.warm_segments() <= 2);
}

/// Commands with `$` for the number of a key, and their replies.
const BY_NAME: [(&str, &str); 14] = [
    ("TYPE k$", "+string\r\n"),
    ("TYPE h$", "+hash\r\n"),
    ("EXISTS k$ h$ none", ":2\r\n"),
    ("TOUCH k$", ":1\r\n"),
    ("TTL k$", ":-1\r\n"),
    ("PEXPIRETIME h$", ":-1\r\n"),
    ("DEL k$", ":1\r\n"),
    ("UNLINK k$ h$", ":2\r\n"),
    ("SET k$ new", "+OK\r\n"),
    ("SET k$ new NX", "$-1\r\n"),
    ("SET h$ new XX KEEPTTL", "+OK\r\n"),
    ("SETNX k$ new", ":0\r\n"),
    ("MSET k$ a h$ b", "+OK\r\n"),
    ("SUNIONSTORE h$ none", ":0\r\n"),
];

#[test]
fn commands_that_need_only_names_read_no_values() {
    let mut fixture = fixture();
    for n in 0..3 * BY_NAME.len() {
        send(&mut fixture, &["HSET", &format!("h{n}"), "field", "value"]);
    }
    cool(&mut fixture);
    let mut numbers = 0..;
    let mut next = |command: &str| command.replace('$', &numbers.next().unwrap().to_string());
    for (command, expected) in BY_NAME {
        let alone = next(command);
        let (reply, stops) = send(&mut fixture, &alone.split(' ').collect::<Vec<_>>());
        assert!(reply == expected && stops > 0, "{alone}: {reply}");

        let input = format!("MULTI\r\n{}\r\nEXEC\r\n", next(command));
        let (reply, stops) = finish(&mut fixture, input.as_bytes());
        assert!(reply.ends_with(expected.as_bytes()) && stops > 0, "{input}");

        // All its arguments are declared as keys.
        let scripted = next(command);
        let count = scripted.split(' ').count().to_string();
        let head = ["EVAL", "return redis.call(unpack(KEYS))", &count];
        let args: Vec<&str> = head.into_iter().chain(scripted.split(' ')).collect();
        let (reply, stops) = send(&mut fixture, &args);
        assert!(reply == expected && stops > 0, "{scripted}: {reply}");
        assert_eq!(fixture.server.engine().stats().fetched, 0, "{command}");
    }
    for command in [
        "RANDOMKEY",
        "SCAN 0 COUNT 500 TYPE hash",
        "KEYS *",
        "OBJECT IDLETIME k100",
        "WATCH k101",
        "MULTI\r\nKEYS *\r\nEXEC",
        "CONFIG SET maxmemory-policy allkeys-random maxmemory 1500000",
    ] {
        let (reply, _) = finish(&mut fixture, format!("{command}\r\n").as_bytes());
        assert!(!reply.starts_with(b"-"), "{command}");
    }
    wait_until(&fixture, |stats| stats.data_bytes <= 1_500_000);
    assert_eq!(fixture.server.engine().stats().fetched, 0);
}

#[test]
fn a_script_follows_a_chain_of_cold_keys_in_a_few_runs() {
    let mut fixture = fixture();
    let link = "for n = 0, 999 do
        redis.call('SET', 'link' .. n, (n + 1) .. string.rep(' ', 500))
    end";
    eval(&mut fixture, link);
    cool(&mut fixture);
    fixture.run("CONFIG RESETSTAT");
    let follow = "local n = 0
        redis.call('INCR', 'runs')
        while n < 1000 do n = tonumber(redis.call('GET', 'link' .. n)) end
        return n";
    assert_eq!(eval(&mut fixture, follow), (":1000\r\n".into(), MAX_STOPS));
    assert!(fixture.run("INFO stats").contains("keyspace_hits:1000\r\n"));
    assert_eq!(fixture.run("GET runs"), "$1\r\n1\r\n");
    assert!(fixture.server.engine().stats().fetched <= 1_100);
}

#[test]
fn a_script_scans_and_deletes_cold_keys_in_a_few_runs() {
    let mut fixture = fixture();
    let clean = "local cursor, count = '0', 0
        repeat
            local page = redis.call('SCAN', cursor, 'COUNT', 100)
            cursor = page[1]
            if #page[2] > 0 then count = count + redis.call('UNLINK', unpack(page[2])) end
        until cursor == '0'
        return count";
    assert_eq!(eval(&mut fixture, clean), (format!(":{KEYS}\r\n"), MAX_STOPS));
    assert_eq!(fixture.run("DBSIZE"), ":0\r\n");
    assert_eq!(fixture.server.engine().stats().fetched, 0);
}

#[test]
#[ignore = "slow"]
fn a_script_changes_more_collections_than_fit_into_memory() {
    let mut fixture = fixture();
    for n in 0..200 {
        send(&mut fixture, &["RPUSH", &format!("list{n}"), &"e".repeat(10_000), "second"]);
    }
    cool(&mut fixture);
    let push = "for n = 0, 199 do redis.call('RPUSH', 'list' .. n, n) end";
    let (reply, stops) = eval(&mut fixture, push);
    assert!(reply == "$-1\r\n" && stops <= MAX_STOPS, "{reply} {stops}");
    for n in 0..200 {
        let (reply, _) = send(&mut fixture, &["LRANGE", &format!("list{n}"), "1", "-1"]);
        assert_eq!(reply, format!("*2\r\n$6\r\nsecond\r\n${}\r\n{n}\r\n", n.to_string().len()));
    }
}

#[test]
fn a_transaction_over_many_cold_keys_takes_a_few_runs() {
    let mut fixture = fixture();
    let appends: String = (0..KEYS).map(|n| format!("APPEND k{n} x\r\n")).collect();
    let (out, stops) = finish(&mut fixture, format!("MULTI\r\n{appends}EXEC\r\n").as_bytes());
    let expected = format!("*{KEYS}\r\n") + &format!(":{}\r\n", VALUE + 1).repeat(KEYS);
    assert!(out.ends_with(expected.as_bytes()));
    assert_eq!(stops, MAX_STOPS);
}

#[test]
#[ignore = "slow"]
fn cursors_survive_lua_numbers_with_many_shards() {
    let mut fixture = Fixture::with(ServerOptions::default(), |engine| engine.shards = 1024);
    let fill = "for n = 1, 2000 do
            redis.call('SET', n, n)
            redis.call('HSET', 'hash', n, n)
            redis.call('SADD', 'set', 'm' .. n)
            redis.call('ZADD', 'zset', n, n)
        end";
    eval(&mut fixture, fill);
    let scans = "local counts = {}
        for _, words in ipairs{{'SCAN'}, {'HSCAN', 'hash'}, {'SSCAN', 'set'}, {'ZSCAN', 'zset'}} do
            local at, cursor, count = #words + 1, 0, 0
            repeat
                words[at] = tostring(cursor)
                local page = redis.call(unpack(words))
                cursor, count = tonumber(page[1]), count + #page[2]
            until cursor == 0
            counts[#counts + 1] = count
        end
        return counts";
    assert_eq!(eval(&mut fixture, scans).0, "*4\r\n:2003\r\n:4000\r\n:2000\r\n:4000\r\n");
}

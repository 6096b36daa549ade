//! Pipelines that repeat a command.

use ferric_test_support::first_seed;

use super::cold::{finish, larger_than_memory};
use super::*;
use crate::base::options::ServerOptions;
use crate::testing::{Fixture, encode, lift_time_limits, local_peer};

fn pipeline(commands: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<u8> {
    let encoded =
        |command: &str| encode(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    commands.into_iter().flat_map(|command| encoded(command.as_ref())).collect()
}

/// The replies to commands that are sent together, as an event loop runs them.
fn replies(fixture: &mut Fixture, commands: &[&str]) -> String {
    lift_time_limits(&fixture.server);
    String::from_utf8_lossy(&finish(fixture, &pipeline(commands)).0).replace("\r\n", " ")
}

/// The counts of calls, failures and lookups, without any times.
fn counts(fixture: &Fixture) -> impl PartialEq + std::fmt::Debug + use<> {
    let (stats, totals) = (fixture.server.stats(), fixture.server.stats().totals());
    let commands = stats.commands().into_iter().map(|it| (it.name, it.calls, it.failed));
    (commands.collect::<Vec<_>>(), totals.commands, totals.hits, totals.misses, totals.errors)
}

#[test]
#[ignore = "slow"]
fn runs_give_the_replies_and_counts_of_single_commands() {
    const COMMANDS: [&str; 23] = [
        "GET K",
        "SET K V",
        "SET K V NX",
        "INCR K",
        "APPEND K V",
        "DEL K",
        "MGET K K",
        "HSET K F V",
        "HMSET K F V F V",
        "HSET K F V F",
        "RPUSHX K V V",
        "SREM K F F",
        "SADD K D",
        "HGET K F",
        "HDEL K F",
        "LPUSH K V",
        "RPOP K",
        "LRANGE K 0 -1",
        "SADD K F",
        "ZADD K 1 F",
        "RENAME K K",
        "SELECT D",
        "OBJECT S K",
    ];
    let mut random = fastrand::Rng::with_seed(first_seed());
    let (mut together, mut alone) = (Fixture::asynchronous(), Fixture::asynchronous());
    for _ in 0..300 {
        let mut commands = Vec::new();
        while commands.len() < 40 {
            let (pattern, keys) =
                (COMMANDS[random.usize(..COMMANDS.len())], [1, 2, 30][random.usize(..3)]);
            for _ in 0..random.usize(1..20) {
                let args = pattern.split(' ').map(|word| match word {
                    "K" => format!("k{}", random.usize(..keys)),
                    "F" => format!("f{}", random.usize(..40)),
                    "V" => "7".repeat([1, 2, 90][random.usize(..3)]),
                    "D" => random.usize(..2).to_string(),
                    "S" => ["ENCODING", "NOSUCH", "FREQ"][random.usize(..3)].into(),
                    word => word.into(),
                });
                commands.push(args.collect::<Vec<_>>().join(" "));
            }
        }
        let input = pipeline(&commands);
        let (first, second) = input.split_at(random.usize(..input.len()));
        let out = [finish(&mut together, first).0, finish(&mut together, second).0].concat();
        let expected = commands.iter().flat_map(|it| finish(&mut alone, &pipeline([it])).0);
        let expected: Vec<u8> = expected.collect();
        assert_eq!(String::from_utf8_lossy(&out), String::from_utf8_lossy(&expected));
    }
    assert_eq!(counts(&together), counts(&alone));
}

#[test]
fn a_run_that_stops_for_a_cold_key_repeats_only_that_command() {
    let mut fixture = larger_than_memory(ServerOptions::default());
    lift_time_limits(&fixture.server);
    let input = pipeline(["a", "a", "a", "k1", "a", "k2"].map(|key| format!("APPEND {key} x")));
    let (out, stops) = finish(&mut fixture, &input);
    assert_eq!(out, b":1\r\n:2\r\n:3\r\n:1001\r\n:4\r\n:1001\r\n");
    assert!(stops > 0);
    assert!(fixture.run("INFO commandstats").contains("cmdstat_append:calls=6,"));
}

#[test]
fn repeats_on_one_key_share_a_write() {
    let mut fixture = Fixture::asynchronous();
    let mut writes_of = |pattern: &str| {
        let commands: Vec<_> = (0..16).map(|n| pattern.replace('N', &n.to_string())).collect();
        let before = fixture.server.engine().stats().records_since_checkpoint;
        replies(&mut fixture, &commands.iter().map(String::as_str).collect::<Vec<_>>());
        fixture.server.engine().stats().records_since_checkpoint - before
    };
    let patterns = ["LPUSH l N", "HSET h N v", "SADD s N", "LPUSH lN v"];
    assert_eq!(patterns.map(&mut writes_of), [2, 2, 2, 16]);
}

#[test]
fn merged_calls_count_as_time_under_their_lock() {
    let (mut fixture, mut out) = (Fixture::asynchronous(), Vec::new());
    lift_time_limits(&fixture.server);
    let input = pipeline(["LPUSH l a"; 16]);
    let progress = fixture.server.execute(&mut fixture.session, &input, &mut out, false);
    assert_eq!((progress.next, progress.exclusive.time), (Next::Read, progress.took));
}

#[test]
fn a_fault_of_merged_calls_belongs_to_each_of_them() {
    let mut fixture = larger_than_memory(ServerOptions::default());
    let replies = replies(&mut fixture, &["LPUSH l a", "LPUSH k1 a", "LPUSH k1 b", "LPUSH l b"]);
    let wrong = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    assert_eq!(replies, format!(":1 {wrong} {wrong} :2 "));
    assert_eq!(fixture.server.stats().totals().errors, 2);
}

#[test]
#[ignore = "slow"]
fn each_command_of_a_run_has_its_own_random_seed() {
    let mut fixture = Fixture::asynchronous();
    let members: Vec<String> = (0..100_000).map(|n| format!("m{n}")).collect();
    fixture.run(&format!("SADD s {}", members.join(" ")));
    let replies = replies(&mut fixture, &["SRANDMEMBER s 3"; 32]);
    let samples: std::collections::BTreeSet<&str> = replies.split("*3").skip(1).collect();
    assert_eq!(samples.len(), 32);
}

#[test]
fn a_run_does_not_skip_the_key_patterns_of_a_user() {
    let mut fixture = Fixture::asynchronous();
    fixture.run("ACL SETUSER limited on nopass +@all ~a*");
    fixture.run("AUTH limited any");
    let replies = replies(&mut fixture, &["INCR a", "INCR a", "INCR a", "INCR b", "INCR a"]);
    assert!(replies.starts_with(":1 :2 :3 -NOPERM") && replies.ends_with(" :4 "), "{replies}");
}

#[test]
fn a_run_stops_at_the_memory_limit() {
    let mut fixture = Fixture::asynchronous();
    let padding = "x".repeat(2 << 20);
    fixture.run(&format!("SET padding {padding}"));
    fixture.run(&format!("CONFIG SET maxmemory {}", padding.len() + 10_000));
    let sets: Vec<String> = (0..16).map(|n| format!("SET k{n} {}", &padding[..3000])).collect();
    let replies = replies(&mut fixture, &sets.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!((replies.matches("+OK").count(), replies.matches("-OOM").count()), (4, 12));
}

#[test]
fn a_blocked_client_is_served_in_the_middle_of_a_run() {
    let mut fixture = Fixture::asynchronous();
    let mut waiter = fixture.server.connect(local_peer(1)).expect("accepted");
    fixture.server.execute(&mut waiter, b"BLPOP b 0\r\n", &mut Vec::new(), false);
    let pushes = ["LPUSH a 1", "LPUSH a 2", "LPUSH b first", "LPUSH b second", "LPUSH b third"];
    assert_eq!(replies(&mut fixture, &pushes), ":1 :2 :1 :1 :2 ");
    let mut out = Vec::new();
    fixture.server.execute(&mut waiter, b"", &mut out, false);
    assert_eq!(out, b"*2\r\n$1\r\nb\r\n$5\r\nfirst\r\n");
}

#[test]
fn monitors_and_subscribers_see_every_repeat() {
    for (request, mark) in [("MONITOR", "\"GET\""), ("PSUBSCRIBE *keymiss", "pmessage")] {
        let mut fixture = Fixture::asynchronous();
        if request != "MONITOR" {
            fixture.run("CONFIG SET notify-keyspace-events Em");
        }
        let mut watcher = fixture.server.connect(local_peer(1)).expect("accepted");
        let mut out = Vec::new();
        fixture.server.execute(&mut watcher, &pipeline([request]), &mut out, true);
        replies(&mut fixture, &["GET a"; 5]);
        fixture.server.execute(&mut watcher, b"", &mut out, true);
        assert_eq!(String::from_utf8_lossy(&out).matches(mark).count(), 5, "{request}");
    }
}

#[test]
fn a_tracking_client_is_registered_for_every_key_of_a_run() {
    let mut fixture = Fixture::asynchronous();
    fixture.run("HELLO 3");
    fixture.run("CLIENT TRACKING ON");
    replies(&mut fixture, &["GET a", "GET b", "GET c", "GET d"]);
    let replies = replies(&mut fixture, &["SET a 1", "SET b 1", "SET c 1", "SET d 1"]);
    assert_eq!(replies.matches("invalidate").count(), 4, "{replies}");
}

#[test]
fn repeats_are_queued_in_a_transaction_and_silent_after_reply_off() {
    let mut fixture = Fixture::asynchronous();
    let queued = replies(&mut fixture, &["INCR a", "MULTI", "INCR a", "INCR a", "DISCARD"]);
    assert_eq!(queued, ":1 +OK +QUEUED +QUEUED +OK ");
    let silent = ["CLIENT REPLY OFF", "INCR a", "INCR a", "INCR a", "CLIENT REPLY ON"];
    assert_eq!(replies(&mut fixture, &silent), "+OK ");
    let skipped = ["CLIENT REPLY SKIP", "INCR a", "INCR a", "INCR a"];
    assert_eq!(replies(&mut fixture, &skipped), ":6 :7 ");
}

#[test]
fn commands_after_a_logout_are_decoded_with_the_lower_limits() {
    let mut fixture = Fixture::asynchronous();
    fixture.run("CONFIG SET requirepass secret");
    let (out, progress) = fixture.feed(&pipeline(["RESET", "MGET a b c d e f g h i j k"]));
    assert_eq!(out, b"+RESET\r\n-ERR Protocol error: unauthenticated multibulk length\r\n");
    assert_eq!(progress.next, Next::Control(Control::Close));
}

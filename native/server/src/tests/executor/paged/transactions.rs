//! Transactions that change, rename and copy large values of every type have the replies and the
//! effect of their commands, also when they restart after a cold key, and after a crash.
//!
//! `FERRIC_TEST_SEED` changes the first seed, and `FERRIC_TEST_ROUNDS` multiplies their number.

use std::ops::Range;

use ferric_engine::Options;
use ferric_engine::io::sim::SimIo;
use ferric_test_support::seeds;

use super::store::Store;
use crate::testing::encode;

const ROUNDS: u64 = 20;
const KEYS: [&str; 4] = ["a", "b", "c", "d"];

/// Runs each argument as a command. It declares no keys, so a cold one restarts it.
const SCRIPT: &str = "local replies = {} \
    for i, command in ipairs(ARGV) do \
        local args = {} \
        for word in command:gmatch('%S+') do args[#args + 1] = word end \
        replies[i] = redis.pcall(unpack(args)) \
    end \
    return replies";

/// The commands of a type. `@` stands for the key, `#` for a small number, `%` for a new number
/// and `~` for a text of 100 bytes.
struct Type {
    create: &'static [&'static str],
    /// A command's beginning and what it repeats 120 times, which makes a value worth sharing.
    fill: (&'static str, &'static str),
    commands: &'static [&'static str],
}

const TYPES: [Type; 13] = [
    Type {
        create: &[],
        fill: ("RPUSH @", "%~"),
        commands: &["RPUSH @ %", "LPOP @", "LSET @ # %", "LINDEX @ #", "LLEN @", "LRANGE @ -2 -1"],
    },
    Type {
        create: &[],
        fill: ("SADD @", "%~"),
        commands: &["SADD @ #", "SREM @ #", "SISMEMBER @ #", "SCARD @"],
    },
    Type {
        create: &[],
        fill: ("HSET @", "% ~"),
        commands: &["HINCRBY @ # 1", "HDEL @ #", "HEXPIRE @ 1% FIELDS 1 #", "HTTL @ FIELDS 1 #"],
    },
    Type {
        create: &[],
        fill: ("ZADD @", "# %~"),
        commands: &["ZINCRBY @ 3 #", "ZREVRANK @ #", "ZPOPMIN @", "ZREMRANGEBYRANK @ # 9"],
    },
    Type {
        create: &["XGROUP CREATE @ g 0 MKSTREAM"],
        fill: ("XADD @ 0-1", "% ~"),
        commands: &[
            "XADD @ 0-* f %",
            "XREADGROUP GROUP g c# COUNT 1 STREAMS @ >",
            "XACK @ g 0-#",
            "XDEL @ 0-#",
            "XGROUP DELCONSUMER @ g c#",
            "XGROUP CREATE @ g# 0",
            "XPENDING @ g - + 9",
        ],
    },
    Type {
        create: &["BF.RESERVE @ 0.01 20000"],
        fill: ("BF.MADD @", "%"),
        commands: &["BF.ADD @ #", "BF.ADD @ %", "BF.EXISTS @ #", "BF.CARD @"],
    },
    Type {
        create: &["CF.RESERVE @ 20000"],
        fill: ("CF.INSERT @ ITEMS", "%"),
        commands: &["CF.ADD @ #", "CF.DEL @ #", "CF.COUNT @ #"],
    },
    Type {
        create: &["CMS.INITBYDIM @ 2000 3"],
        fill: ("CMS.INCRBY @", "% 1"),
        commands: &["CMS.INCRBY @ # 2", "CMS.QUERY @ #"],
    },
    Type {
        // With a decay of 1, nothing is random.
        create: &["TOPK.RESERVE @ 5 1000 3 1"],
        fill: ("TOPK.ADD @", "%"),
        commands: &["TOPK.INCRBY @ # 3", "TOPK.LIST @ WITHCOUNT"],
    },
    Type {
        create: &["TDIGEST.CREATE @ COMPRESSION 200"],
        fill: ("TDIGEST.ADD @", "% % % % %"),
        commands: &["TDIGEST.ADD @ %", "TDIGEST.MAX @"],
    },
    Type {
        create: &["TS.CREATE @ DUPLICATE_POLICY SUM"],
        fill: ("TS.MADD", "@ % % @ % #"),
        commands: &["TS.ADD @ % #", "TS.ADD @ # 1", "TS.DEL @ # #", "TS.REVRANGE @ - + COUNT 3"],
    },
    Type {
        create: &["SETBIT @ 100000 1"],
        fill: ("BITFIELD @", "SET u8 % 1"),
        commands: &["APPEND @ %", "SETBIT @ # 1", "GETRANGE @ -3 -1", "STRLEN @", "GETBIT @ #"],
    },
    Type {
        create: &["JSON.SET @ $ []"],
        fill: ("JSON.ARRAPPEND @ $", "\"~\""),
        commands: &["JSON.ARRAPPEND @ $ %", "JSON.DEL @ $[#]", "JSON.GET @ $[-1]"],
    },
];

/// `&` stands for another key.
const OF_ANY_TYPE: [&[&str]; 9] = [
    &["RENAME @ &"],
    &["RENAME @ &"],
    &["RENAME @ t", "RENAME & @", "RENAME t &"],
    &["COPY @ & REPLACE"],
    &["COPY @ & REPLACE"],
    &["MOVE @ 1", "SELECT 1", "RENAME @ &", "MOVE & 0 REPLACE", "SELECT 0"],
    &["EXPIRE @ 1%"],
    &["PERSIST @", "TTL &"],
    &["DEL @"],
];

const RARE: [&[&str]; 2] = [&["SWAPDB 2 3"], &["MOVE @ 2", "SELECT 3", "FLUSHDB", "SELECT 0"]];

struct Generator {
    random: fastrand::Rng,
    last_number: u64,
}

impl Generator {
    fn text(&mut self, pattern: &str, key: &str, other: &str) -> String {
        let part = |symbol| match symbol {
            '@' => key.to_owned(),
            '&' => other.to_owned(),
            '#' => self.random.u8(..8).to_string(),
            '~' => "x".repeat(100),
            '%' => {
                self.last_number += 1;
                self.last_number.to_string()
            }
            _ => symbol.to_string(),
        };
        pattern.chars().map(part).collect()
    }

    fn creation(&mut self, of: &Type, key: &str) -> Vec<String> {
        let (head, repeated) = of.fill;
        let fill = format!("{head}{}", format!(" {repeated}").repeat(120));
        of.create.iter().chain([&&*fill]).map(|pattern| self.text(pattern, key, "")).collect()
    }

    fn transaction(&mut self, of: &Type) -> Vec<String> {
        let mut commands = Vec::new();
        for _ in 0..self.random.usize(1..12) {
            let mut keys = KEYS;
            self.random.shuffle(&mut keys);
            let patterns = match self.random.u8(..100) {
                0..55 => std::slice::from_ref(&of.commands[self.random.usize(..of.commands.len())]),
                55..98 => OF_ANY_TYPE[self.random.usize(..OF_ANY_TYPE.len())],
                _ => RARE[self.random.usize(..RARE.len())],
            };
            commands.extend(patterns.iter().map(|pattern| self.text(pattern, keys[0], keys[1])));
        }
        commands
    }
}

fn in_multi(store: &mut Store, commands: &[String]) -> String {
    store.run("MULTI");
    commands.iter().for_each(|command| assert_eq!(store.run(command), "+QUEUED\r\n"));
    store.run("EXEC")
}

fn in_script(store: &mut Store, commands: &[String]) -> String {
    let args = ["EVAL", SCRIPT, "0"].into_iter().chain(commands.iter().map(String::as_str));
    let args: Vec<&[u8]> = args.map(str::as_bytes).collect();
    String::from_utf8_lossy(&store.send(&encode(&args))).into_owned()
}

/// Lua has one kind of null, and adds to the texts of some errors.
fn normalized(reply: &str) -> Vec<&str> {
    let lines = reply.lines().map(|line| if line == "*-1" { "$-1" } else { line });
    lines.map(|line| if line.starts_with('-') { "-" } else { line }).collect()
}

/// Returns how often the transactions have stopped for the disk.
fn compare(seed: u64, of: &Type, page_size: usize) -> usize {
    // With many shards, a renamed value is mostly stored in another shard than its key.
    let configure: fn(&mut Options) =
        if seed.is_multiple_of(2) { |_| {} } else { |options| options.shards = 32 };
    let open = |configure| {
        Store::open_with((SimIo::new(), "store"), page_size, u64::MAX, 1 << 40, configure)
    };
    let mut plain = open(|_| {});
    let mut store = open(configure);
    let mut generator = Generator { random: fastrand::Rng::with_seed(seed), last_number: 1000 };
    let mut cold_stops = 0;
    for round in 0..ROUNDS {
        for key in KEYS {
            if plain.number(&format!("EXISTS {key}")) == 0 {
                for command in generator.creation(of, key) {
                    assert_eq!(store.run(&command), plain.run(&command), "{command}");
                }
            }
        }
        let mut commands = generator.transaction(of);
        if round % 3 == 1 {
            // A value with deltas has to be loaded after a start.
            for cold in ["SETRANGE cold 5000 x", "APPEND cold y"] {
                assert_eq!(store.run(cold), plain.run(cold));
            }
            store = store.reopened();
            commands.push("GETRANGE cold -2 -1".into());
            commands.extend(generator.transaction(of));
        } else if generator.random.u8(..6) == 0 {
            store.compact();
        }
        let replies: String = commands.iter().map(|command| plain.run(command)).collect();
        let expected = format!("*{}\r\n{replies}", commands.len());
        let run = if round.is_multiple_of(2) { in_multi } else { in_script };
        let before = store.cold_stops;
        let reply = run(&mut store, &commands);
        cold_stops += store.cold_stops - before;
        let context = format!("seed {seed}, round {round}: {commands:?}");
        assert_eq!(normalized(&reply), normalized(&expected), "{context}");
        if round % 4 == 3 {
            let digest = plain.run("DEBUG DIGEST");
            assert_eq!(store.run("DEBUG DIGEST"), digest, "{context}");
            store = store.crashed(seed + round);
            assert_eq!(store.run("DEBUG DIGEST"), digest, "{context}");
        }
    }
    cold_stops
}

fn compare_types(types: Range<usize>, page_size: usize) {
    for seed in seeds(1) {
        for number in types.clone() {
            let stops = compare(seed + number as u64, &TYPES[number], page_size);
            assert!(stops > 0, "no transaction has restarted");
        }
    }
}

#[test]
#[ignore = "slow"]
fn transactions_on_lists_sets_and_hashes_equal_their_commands() {
    compare_types(0..3, 0);
}

#[test]
#[ignore = "slow"]
fn transactions_on_sorted_sets_and_streams_equal_their_commands() {
    compare_types(3..5, 0);
}

#[test]
#[ignore = "slow"]
fn transactions_on_filters_equal_their_commands() {
    compare_types(5..7, 0);
}

#[test]
#[ignore = "slow"]
fn transactions_on_sketches_equal_their_commands() {
    compare_types(7..10, 0);
}

#[test]
#[ignore = "slow"]
fn transactions_on_strings_and_documents_equal_their_commands() {
    compare_types(10..12, 0);
}

#[test]
#[ignore = "slow"]
fn transactions_on_lists_sets_and_hashes_with_pages_equal_their_commands() {
    compare_types(0..3, 1024);
}

#[test]
#[ignore = "slow"]
fn transactions_on_sorted_sets_and_streams_with_pages_equal_their_commands() {
    compare_types(3..5, 1024);
}

//! A command that writes does the same alone, in a transaction and in a script: it gives the same
//! reply and leaves the same data. That holds for small and large values, and for those that the
//! same transaction or script has written.

mod examples;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ferric_commands::table::{CommandEntry, Flag, entries, named_by};
use ferric_engine::{Durability, ManualClock};
use ferric_runtime::random::HashSet;

use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::testing::Fixture;
use examples::{DATA, EXAMPLES, LIBRARY, PAYLOADS, UNDUMPED, growth};

const NOW_MS: u64 = 1_700_000_000_000;

/// Lists all keys of the databases that the examples use, with their expiry and, of types that have
/// a dump, their values.
const KEYS: &str = "EVAL \"local keys = {} \
    for db = 0, 1 do \
        redis.call('SELECT', db) \
        for _, name in ipairs(redis.call('KEYS', '*')) do \
            local expiry, value = redis.call('PEXPIRETIME', name), redis.pcall('DUMP', name) \
            if value.err then value = '' end \
            table.insert(keys, db .. ' ' .. name .. ' ' .. expiry .. ' ' .. value) \
        end \
    end \
    return keys\" 0";

/// Runs the commands in its arguments, each terminated by a semicolon. Returns the reply, or all
/// replies if there are several.
const SCRIPT: &str = "local words, replies, reply = {}, {} \
    for _, word in ipairs(ARGV) do \
        if word == ';' then \
            reply, words = redis.pcall(unpack(words)), {} \
            table.insert(replies, reply) \
        else \
            table.insert(words, word) \
        end \
    end \
    return #replies > 1 and replies or reply";

/// The setup for an example.
struct Setup<'a> {
    data: &'a [&'a str],
    /// The data is written in the example's own transaction or script, instead of beforehand.
    together: bool,
    protocol: u8,
}

#[derive(Clone, Copy, Debug)]
enum Mode {
    Alone,
    Transaction,
    Script,
}

impl Mode {
    fn is_open_to(self, entry: &CommandEntry) -> bool {
        match self {
            Mode::Alone => true,
            // MIGRATE waits for another server, which is not allowed while locks are held. No Redis
            // flag expresses that.
            _ if entry.command.name == "migrate" => false,
            Mode::Transaction => !entry.has(Flag::NoMulti),
            Mode::Script => !entry.has(Flag::NoScript),
        }
    }

    /// The expected form of the replies to `commands` commands that run this way. Lua has one value
    /// for both nulls of RESP2, and returns it as a null string; all other replies of the examples
    /// are unchanged.
    fn wrapped(self, replies: &str, commands: usize) -> String {
        match self {
            Mode::Alone => replies.to_owned(),
            Mode::Transaction => format!("*{commands}\r\n{replies}"),
            Mode::Script if commands == 1 => replies.replace("*-1\r\n", "$-1\r\n"),
            Mode::Script => format!("*{commands}\r\n{}", replies.replace("*-1\r\n", "$-1\r\n")),
        }
    }
}

/// A store with a frozen clock.
struct Store(Fixture);

impl Store {
    fn new() -> Store {
        let durability = Durability::Async { interval: Duration::from_secs(3600) };
        let options = ServerOptions { durability, ..ServerOptions::default() };
        let clock = Arc::new(ManualClock::new(NOW_MS));
        Store(Fixture::with(options, |engine| engine.clock = clock))
    }

    /// Runs an inline command. The reply has one character for each byte.
    fn run(&mut self, line: &str) -> String {
        let (mut input, mut out) = ([line.as_bytes(), b"\r\n"].concat(), Vec::new());
        let Fixture { server, session, .. } = &mut self.0;
        loop {
            let progress = server.execute_at(session, &input, &mut out, true, NOW_MS * 1000);
            match progress.next {
                Next::Read => return out.into_iter().map(char::from).collect(),
                Next::Again | Next::Control(_) => input.clear(),
                next => panic!("{line}: {next:?}"),
            }
        }
    }

    /// Runs commands that must succeed, and returns their replies.
    fn prepare(&mut self, commands: &[&str]) -> String {
        let run = |command: &&str| {
            let reply = self.run(command);
            assert!(!reply.starts_with('-'), "{command}: {reply}");
            reply
        };
        commands.iter().map(run).collect()
    }

    fn run_together(&mut self, way: Mode, commands: &[&str], protocol: u8) -> String {
        match way {
            Mode::Alone => commands.iter().map(|command| self.run(command)).collect(),
            Mode::Transaction => {
                self.prepare(&["MULTI"]);
                self.prepare(commands);
                self.run("EXEC")
            }
            Mode::Script => {
                let commands = commands.join(" ; ");
                self.run(&format!("EVAL \"redis.setresp({protocol}) {SCRIPT}\" 0 {commands} ;"))
            }
        }
    }

    /// The replies to an example and to the commands run with it, and the lines that describe the
    /// data afterwards.
    fn outcome(
        &mut self,
        scene: &Setup<'_>,
        way: Mode,
        example: &str,
    ) -> (String, BTreeSet<String>) {
        self.prepare(&["HELLO 2", "FLUSHALL", "FUNCTION FLUSH", LIBRARY]);
        let (before, with) =
            if scene.together { (&[][..], scene.data) } else { (scene.data, &[][..]) };
        self.prepare(before);
        self.prepare(&[&format!("HELLO {}", scene.protocol)]);
        let replies = self.run_together(way, &[with, &[example]].concat(), scene.protocol);
        let state = self.prepare(&[KEYS, UNDUMPED, "FUNCTION DUMP"]);
        (replies, state.split("\r\n").map(str::to_owned).collect())
    }

    /// Runs an example in all ways. Returns the replies.
    fn compare(&mut self, scene: &Setup<'_>, example: &str) -> String {
        let (replies, state) = self.outcome(scene, Mode::Alone, example);
        let commands = if scene.together { scene.data.len() + 1 } else { 1 };
        for way in [Mode::Transaction, Mode::Script] {
            if way.is_open_to(entry_of(example)) {
                let (others, other_state) = self.outcome(scene, way, example);
                assert_eq!(others, way.wrapped(&replies, commands), "{example}, {way:?}");
                let differences: Vec<_> = state.symmetric_difference(&other_state).collect();
                assert!(differences.is_empty(), "{example}, {way:?}: {differences:?}");
            }
        }
        replies
    }

    /// Fills in an example's payload placeholders.
    fn fill(&mut self, example: &str) -> String {
        PAYLOADS.iter().fold(example.to_owned(), |filled, (name, command)| {
            let reply = self.run(command);
            let (_, payload) = reply.split_once("\r\n").expect("a string");
            let payload = payload.strip_suffix("\r\n").expect("its end");
            let typed: String = payload.chars().map(|c| format!("\\x{:02x}", c as u32)).collect();
            filled.replace(name, &format!("\"{typed}\""))
        })
    }
}

fn entry_of(example: &str) -> &'static CommandEntry {
    let args: Vec<&[u8]> = example.split(' ').map(str::as_bytes).collect();
    named_by(&args).expect("a command")
}

#[test]
#[ignore = "slow"]
fn writes_do_the_same_alone_in_a_transaction_and_in_a_script() {
    let mut store = Store::new();
    store.prepare(DATA);
    store.prepare(&[LIBRARY]);
    let examples: Vec<String> = EXAMPLES.iter().map(|example| store.fill(example)).collect();
    let growth = growth();
    let large: Vec<&str> = DATA.iter().copied().chain(growth.iter().map(String::as_str)).collect();
    let mut succeeded = HashSet::default();
    for example in &examples {
        let reply = store.compare(&Setup { data: DATA, together: false, protocol: 3 }, example);
        if !reply.starts_with('-') {
            succeeded.insert(entry_of(example).index);
        }
        store.compare(&Setup { data: &large, together: true, protocol: 2 }, example);
    }
    let without: Vec<&str> = entries()
        .iter()
        .filter(|entry| entry.has(Flag::Write) && !succeeded.contains(&entry.index))
        .map(|entry| &*entry.full_name)
        .filter(|name| !matches!(*name, "once" | "ferricstore.once|flush"))
        .filter(|name| !name.starts_with("ferricstore.consumer|"))
        .collect();
    assert!(without.is_empty(), "commands without an example that succeeds: {without:?}");
}

/// Commands that only read, or that run others, and whose replies differ between the protocols.
const TYPED_REPLIES: &[&str] = &[
    "HGETALL hash",
    "HRANDFIELD hash -0 WITHVALUES",
    "SMEMBERS set",
    "GET missing",
    "LPOP missing 2",
    "GEOPOS places Palermo missing",
    "ZSCORE sorted a",
    "ZRANGE sorted 0 -1",
    "ZRANGE sorted 0 -1 WITHSCORES",
    "ZREVRANGE sorted 0 -1 WITHSCORES",
    "ZRANGEBYSCORE sorted 1 2 WITHSCORES",
    "ZREVRANGEBYSCORE sorted 2 1 WITHSCORES",
    "ZRANDMEMBER sorted 9 WITHSCORES",
    "ZUNION 2 sorted equal WITHSCORES",
    "ZINTER 2 sorted equal WITHSCORES",
    "ZDIFF 1 sorted WITHSCORES",
    "XREAD STREAMS stream stream 0 1",
    "XREAD STREAMS missing 0",
    "XPENDING stream group",
    "XINFO STREAM stream FULL",
    "EVAL \"return {true, {double=1.5}, {map={a=1}}, {set={b=true}}, {big_number='7'}}\" 0",
    "EVAL \"return {{verbatim_string={format='txt', string='a'}}, false, {err='E x'}}\" 0",
    "EVAL \"redis.setresp(3) return {true, false}\" 0",
];

#[test]
#[ignore = "slow"]
fn once_does_what_its_command_does_and_answers_retries_in_either_protocol() {
    let mut store = Store::new();
    store.prepare(DATA);
    store.prepare(&[LIBRARY]);
    let is_supported = |it: &&&str| !it.starts_with("MIGRATE") && !it.starts_with("PFDEBUG");
    let examples = EXAMPLES.iter().chain(TYPED_REPLIES).filter(is_supported);
    let examples: Vec<String> = examples.map(|example| store.fill(example)).collect();
    for (id, example) in examples.iter().enumerate() {
        let scene = |protocol| Setup { data: DATA, together: false, protocol };
        let once = format!("ONCE {id} 60 {example}");
        let (resp3, _) = store.outcome(&scene(3), Mode::Alone, example);
        let resp2 = store.outcome(&scene(2), Mode::Alone, example);
        let (first, state) = store.outcome(&scene(2), Mode::Alone, &once);
        assert_eq!(first, resp2.0, "{example}");
        assert!(state == resp2.1, "{example} leaves other data");
        assert_eq!(store.run(&once), resp2.0, "{example}");
        store.prepare(&["HELLO 3"]);
        // These reply with other values in RESP3, and a retry gets the first ones.
        if !example.starts_with("JSON.") && !example.starts_with("CF.INSERT ") {
            assert_eq!(store.run(&once), resp3, "{example}");
        }
    }
}

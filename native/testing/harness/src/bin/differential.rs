//! Compares FerricStore with the local redis-server: the same random commands, sent in the same
//! packets, must give the same bytes.
//!
//! ```text
//! differential [--seed N] [--count N | --seconds N | --forever] [--server PATH|redis]
//!              [--follower] [--keep-going] [--report FILE] [--redis-8 PATH | --valkey PATH]
//! ```
//!
//! With `--redis-8` or `--valkey`, that program is the reference for the features it added after
//! Redis 7.0.
//!
//! Sessions have consecutive seeds, so rerunning with the seed of a difference runs that session
//! first.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use ferric_harness::differential::generate::newer::{self, Peer};
use ferric_harness::differential::{Pair, generate, minimise, protocol};
use ferric_harness::options::Options;
use ferric_harness::rng::{Rng, fresh_seed};
use ferric_harness::server::{Durability, Product, Scratch, Server, Settings};

/// Default number of sessions.
const DEFAULT_COUNT: u64 = 200;

/// Sessions between two kills and restarts of the server under test.
const REOPENED_EVERY: u64 = 200;

/// Sessions between two progress reports.
const REPORT_EVERY: u64 = 1000;

/// Random byte streams per session.
const CASES_PER_SESSION: u64 = 1;

type Failure = Box<dyn std::error::Error>;

fn main() -> ExitCode {
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("differential: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether the servers' replies matched.
fn run() -> Result<bool, Failure> {
    let options = Options::from_process(
        &["seed", "count", "seconds", "server", "report", "redis-8", "valkey"],
        &["forever", "keep-going", "follower"],
    )?;
    let scratch = Scratch::new("differential")?;
    let ours =
        Settings::new(options.product("server"), Durability::Soon, scratch.path().join("ours"));
    let ours =
        if options.has("follower") { Server::start_follower(&ours)? } else { Server::start(ours)? };
    let mut settings =
        Settings::new(Product::Redis, Durability::Never, scratch.path().join("redis"));
    let mut peer = None;
    for (option, kind) in [("redis-8", Peer::Redis), ("valkey", Peer::Valkey)] {
        if let Some(program) = options.text(option) {
            (settings.redis_program, peer) = (program.into(), Some(kind));
        }
    }
    let version = if peer.is_some() { "7.4.0" } else { "7.0.0" };
    let pair = Pair::new(ours, Server::start(settings)?, version)?;
    let seed = options.number("seed")?.unwrap_or_else(fresh_seed);
    let mut test =
        Test { pair, peer, found: BTreeMap::new(), counters: Counters::default(), options };
    println!("seed {seed}");
    let result = test.run(seed);
    if result.is_err() {
        eprintln!("{}", test.pair.output());
    }
    result
}

#[derive(Default)]
struct Counters {
    sessions: u64,
    commands: u64,
    streams: u64,
    failed: u64,
}

impl Counters {
    fn show(&self) {
        let Counters { sessions, commands, streams, failed } = self;
        println!("{commands} commands in {sessions} sessions, {streams} streams of bytes");
        println!("{} passed, {failed} failed", sessions + streams - failed);
    }
}

struct Test {
    pair: Pair,
    /// `None`: Redis 7.0, the only one that also gets malformed input.
    peer: Option<Peer>,
    /// A description of each kind of difference found.
    found: BTreeMap<String, String>,
    counters: Counters,
    options: Options,
}

impl Test {
    fn run(&mut self, seed: u64) -> Result<bool, Failure> {
        let seconds = self.options.number("seconds")?;
        let deadline = seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds));
        let count = match (self.options.number("count")?, deadline) {
            (Some(count), _) => count,
            (None, None) if !self.options.has("forever") => DEFAULT_COUNT,
            _ => u64::MAX,
        };
        self.fixed_streams(seed)?;
        while self.counters.sessions < count
            && deadline.is_none_or(|deadline| Instant::now() < deadline)
            && self.should_continue()
        {
            self.session(seed.wrapping_add(self.counters.sessions))?;
            if self.counters.sessions.is_multiple_of(REPORT_EVERY) {
                self.counters.show();
            }
        }
        self.finish()
    }

    fn should_continue(&self) -> bool {
        self.found.is_empty() || self.options.has("keep-going")
    }

    fn session(&mut self, seed: u64) -> Result<(), Failure> {
        let session =
            self.peer.map_or_else(|| generate::session(seed), |it| newer::session(seed, it));
        self.counters.sessions += 1;
        self.counters.commands += session.commands() as u64;
        let found = self.pair.run(&session);
        let found = found.map_err(|error| format!("seed {seed}: {error}\n{session}"))?;
        if let Some(mismatch) = found {
            self.counters.failed += 1;
            let kind = mismatch.kind();
            if !self.found.contains_key(&kind) {
                let (session, mismatch) = minimise(&mut self.pair, session, mismatch)?;
                self.report(kind, format!("seed {seed}\n{session}{mismatch}"))?;
            }
        } else if self.counters.sessions.is_multiple_of(REOPENED_EVERY)
            && let Some(mismatch) = self.pair.reopen()?
        {
            self.counters.failed += 1;
            self.report(
                "reopened".to_owned(),
                format!("after kill -9, seed {seed}\n{session}{mismatch}"),
            )?;
        }
        let mut rng = Rng::new(seed ^ 0x7072_6f74_6f63_6f6c);
        for _ in 0..CASES_PER_SESSION {
            self.stream(seed, &protocol::random_case(&mut rng))?;
        }
        Ok(())
    }

    fn fixed_streams(&mut self, seed: u64) -> Result<(), Failure> {
        for case in protocol::fixed_cases(&mut Rng::new(seed)) {
            self.stream(seed, &case)?;
            if !self.should_continue() {
                break;
            }
        }
        Ok(())
    }

    fn stream(&mut self, seed: u64, case: &protocol::Case) -> Result<(), Failure> {
        if self.peer.is_some() {
            return Ok(());
        }
        self.counters.streams += 1;
        let found = self.pair.run_case(case).map_err(|error| format!("seed {seed}: {error}"))?;
        let Some(found) = found else { return Ok(()) };
        self.counters.failed += 1;
        let text = format!(
            "seed {seed}\n  bytes: {}\n  ours:    {}\n  redis:   {}",
            found.sent, found.ours, found.theirs
        );
        let kind = format!("{} | {}", found.ours, found.theirs);
        if self.found.contains_key(&kind) { Ok(()) } else { self.report(kind, text) }
    }

    fn report(&mut self, kind: String, text: String) -> Result<(), Failure> {
        println!("\ndifference, {text}");
        self.found.insert(kind, text);
        if let Some(path) = self.options.text("report") {
            let mut all = String::new();
            for text in self.found.values() {
                writeln!(all, "{text}\n")?;
            }
            fs::write(path, all)?;
        }
        Ok(())
    }

    fn finish(&self) -> Result<bool, Failure> {
        self.counters.show();
        Ok(self.counters.failed == 0)
    }
}

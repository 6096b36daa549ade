//! Tests of search indexes, through their commands. The crate `ferric-search` tests the queries.

mod commands;
mod consistency;
mod eviction;
mod limits;
mod names;
mod options;
mod restarts;
mod seeded;
mod streaming;

use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_resp::Value;
use ferric_runtime::sim::Simulation;
use ferric_runtime::thread;

use super::Search;
use crate::base::clock::wall_clock_us;
use crate::testing::group::Group;
use crate::testing::store::*;
use crate::testing::{encode, local_peer};

const CREATE: &str = "FT.CREATE i PREFIX 1 d: SCHEMA tag TAG n NUMERIC";

/// Runs the rest of the test on a virtual clock.
fn simulated() -> Simulation {
    Simulation::start(ferric_test_support::first_seed())
}

fn now_ms() -> u64 {
    wall_clock_us() / 1000
}

/// A store with the index `i` and the documents `d:1` and `d:2`.
fn with_index() -> Store {
    let mut store = open(SimIo::new());
    store.write(&format!("HSET d:1 tag a n 1; {CREATE}; HSET d:2 tag b n 2"));
    assert_eq!(store.found("*"), "d:1 d:2");
    store
}

impl Store {
    /// The sorted keys that a query of the index `i` finds, or its error.
    fn found(&mut self, query: &str) -> String {
        let args = ["FT.SEARCH", "i", query, "NOCONTENT", "LIMIT", "0", "10000"];
        let reply = self.ask_with(&args.map(str::as_bytes));
        let Value::Array(reply) = reply else { return text(&reply) };
        let mut keys: Vec<String> = reply[1..].iter().map(text).collect();
        assert_eq!(text(&reply[0]), keys.len().to_string());
        keys.sort();
        keys.join(" ")
    }

    fn ask_with(&mut self, args: &[&[u8]]) -> Value {
        let spare = self.server.connect(local_peer(1)).expect("accepted");
        let mut session = std::mem::replace(&mut self.session, spare);
        let reply = proceed(self, &mut session, &encode(args));
        self.session = session;
        reply.expect("it does not block")
    }

    /// The reply of EXEC to commands that are separated by semicolons.
    fn exec(&mut self, lines: &str) -> String {
        self.say("MULTI");
        lines.split("; ").for_each(|line| assert_eq!(self.say(line), "QUEUED", "{line}"));
        self.say("EXEC")
    }

    fn eval(&mut self, script: &str) -> String {
        text(&self.ask_with(&[b"EVAL", script.as_bytes(), b"0"]))
    }

    /// A field of FT.INFO.
    fn info(&mut self, field: &str) -> String {
        let info = self.ask("FT.INFO i");
        let mut pairs = items(&info).chunks(2);
        text(&pairs.find(|pair| text(&pair[0]) == field).expect("a field")[1])
    }

    fn scans(&self) -> u64 {
        Search::of(&self.server).scans()
    }

    fn restarted(self) -> Store {
        self.server.engine().close().expect("it closes");
        open(self.disk.clone())
    }
}

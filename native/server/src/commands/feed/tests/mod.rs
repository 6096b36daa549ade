//! Tests of the feed, through its commands.

mod archive;
mod commands;
mod cursors;
mod replicas;
mod retention;
mod seeded;

use std::ops::{Deref, DerefMut};
use std::sync::mpsc;
use std::time::Duration;

use ferric_engine::Options;
use ferric_engine::io::sim::SimIo;
use ferric_resp::Value;
use ferric_runtime::random::HashMap;
use ferric_test_support::Receive;

use crate::base::control::Control;
use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::node::session::Session;
use crate::testing::{Fixture, encode};

const SEGMENT: usize = 64 << 10;

/// An event's or a consumer's fields.
type Fields = HashMap<String, String>;

/// A server with a client that consumes its feed.
struct Store(Fixture);

impl Deref for Store {
    type Target = Fixture;

    fn deref(&self) -> &Fixture {
        &self.0
    }
}

impl DerefMut for Store {
    fn deref_mut(&mut self) -> &mut Fixture {
        &mut self.0
    }
}

/// Small segments, which are compacted only on request.
fn manual(options: &mut Options) {
    (options.segment_size, options.merge_rate) = (SEGMENT as u64, 0);
    (options.maintenance, options.spare_segments) = (false, false);
}

fn open(disk: SimIo) -> Store {
    open_with(disk, manual)
}

fn open_with(disk: SimIo, change: impl FnOnce(&mut Options)) -> Store {
    Store(Fixture::over_with(disk, ServerOptions::default(), change))
}

/// The store as a power cut leaves it.
fn crash_image(store: &Store, seed: u64) -> SimIo {
    store.disk.crash_images(seed, 3).pop().expect("an image")
}

fn text(value: &Value) -> String {
    match value {
        Value::Simple(text) | Value::Bulk(text) | Value::Error(text) => {
            String::from_utf8_lossy(text).into_owned()
        }
        Value::Integer(number) => number.to_string(),
        Value::Null => "nil".into(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
        other => panic!("unexpected: {other:?}"),
    }
}

fn items(value: &Value) -> &[Value] {
    let Value::Array(items) = value else { panic!("not an array: {}", text(value)) };
    items
}

fn fields(value: &Value) -> Fields {
    items(value).chunks(2).map(|pair| (text(&pair[0]), text(&pair[1]))).collect()
}

/// Drives a session as an event loop does, until it has replied or is blocked.
fn proceed(store: &Store, session: &mut Session, mut input: &[u8]) -> Option<Value> {
    let (mut out, mut long) = (Vec::new(), false);
    loop {
        let progress = store.server.execute(session, std::mem::take(&mut input), &mut out, long);
        long = progress.next == Next::Long;
        match progress.next {
            Next::Read => return Some(Value::parse(&out).expect("RESP").expect("a reply").0),
            Next::Control(Control::Block(_)) => return None,
            Next::Cold => store.fetch(progress.missing),
            Next::Busy => store.wait_until_writable(),
            Next::Waiting => wait(|wake| session.wait_for_job(wake).is_none()),
            Next::Again | Next::Long => {}
            Next::Control(other) => panic!("unexpected: {other:?}"),
        }
    }
}

/// Waits for the callback if `register` returns true.
fn wait(register: impl FnOnce(crate::base::job::Waker) -> bool) {
    let (sender, woken) = mpsc::channel();
    if register(Box::new(move || _ = sender.send(()))) {
        woken.receive("the wake-up");
    }
}

fn command(line: &str) -> Vec<u8> {
    encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

impl Store {
    /// Runs a command without waiting for its effects to be committed.
    fn ask(&mut self, line: &str) -> Value {
        let spare = self.server.connect(crate::testing::local_peer(1)).expect("accepted");
        let mut session = std::mem::replace(&mut self.session, spare);
        let reply = proceed(self, &mut session, &command(line));
        self.session = session;
        reply.expect("it does not block")
    }

    fn say(&mut self, line: &str) -> String {
        text(&self.ask(line))
    }

    /// Runs commands that are separated by semicolons, each in a frame of its own.
    fn write(&mut self, lines: &str) {
        for line in lines.split("; ") {
            assert!(!matches!(self.ask(line), Value::Error(_)), "{line:.60}");
            self.wait_until_durable(self.server.engine().written());
        }
    }

    fn cursor(&mut self) -> String {
        text(&items(&self.ask("FERRICSTORE.CHANGES $"))[0])
    }

    /// Reads one page, and advances the cursor.
    fn page(&mut self, cursor: &mut String, options: &str) -> Vec<Fields> {
        let reply = self.ask(format!("FERRICSTORE.CHANGES {cursor} {options}").trim_end());
        *cursor = text(&items(&reply)[0]);
        items(&items(&reply)[1]).iter().map(fields).collect()
    }

    /// Reads to the end of the log, and shows the events.
    fn events(&mut self, cursor: &mut String, options: &str) -> String {
        let mut events = Vec::new();
        loop {
            let before = cursor.clone();
            events.extend(self.page(cursor, options));
            if *cursor == before {
                return show(&events);
            }
        }
    }

    /// Writes about this many segments of garbage to the key `filler`.
    fn fill(&mut self, segments: usize) {
        for _ in 0..segments * 4 {
            self.write(&format!("SET filler {}", "x".repeat(SEGMENT / 4 - 5000)));
        }
    }

    fn compact(&self) {
        let engine = self.server.engine();
        // A checkpoint seals the full segments.
        wait(|wake| (engine.checkpoint(Box::new(|it| it.map(|()| wake()).expect("done"))), true).1);
        wait(|wake| {
            (engine.compact_now(Box::new(|it| it.map(|()| wake()).expect("done"))), true).1
        });
    }

    fn end_leases(&self) {
        self.server.feed().leases.lock().ends_ms.clear();
    }

    fn has_first_segment(&self) -> bool {
        self.server.engine().enter(0).segment_start(0).is_some()
    }
}

/// The values of events, with `|` for the end of a frame.
fn show(events: &[Fields]) -> String {
    let one = |event: &Fields| {
        let names = ["event", "db", "other_db", "key", "type", "expires_at", "value"];
        let values: Vec<_> = names.iter().filter_map(|name| event.get(*name).cloned()).collect();
        if event["event"] == "commit" { "|".into() } else { values.join(" ") }
    };
    events.iter().map(one).collect::<Vec<_>>().join(", ")
}

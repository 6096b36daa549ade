//! A server whose client handles every reason to wait, and parses the replies.

use std::ops::{Deref, DerefMut};
use std::sync::mpsc;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Engine, Options};
use ferric_resp::Value;
use ferric_test_support::Receive;

use super::{Fixture, encode, local_peer};
use crate::base::control::Control;
use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::node::session::Session;

pub(crate) const SEGMENT: usize = 64 << 10;

/// A server with a client.
pub(crate) struct Store(pub(crate) Fixture);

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
pub(crate) fn manual(options: &mut Options) {
    (options.segment_size, options.merge_rate) = (SEGMENT as u64, 0);
    (options.maintenance, options.writes_zeros) = (false, false);
}

pub(crate) fn open(disk: SimIo) -> Store {
    open_with(disk, manual)
}

pub(crate) fn open_with(disk: SimIo, change: impl FnOnce(&mut Options)) -> Store {
    Store(Fixture::over_with(disk, ServerOptions::default(), change))
}

/// The store as a power cut leaves it.
pub(crate) fn crash_image(store: &Store, seed: u64) -> SimIo {
    store.disk.crash_images(seed, 3).pop().expect("an image")
}

pub(crate) fn text(value: &Value) -> String {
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

pub(crate) fn items(value: &Value) -> &[Value] {
    let Value::Array(items) = value else { panic!("not an array: {}", text(value)) };
    items
}

/// Drives a session as an event loop does, until it has replied or is blocked.
pub(crate) fn proceed(store: &Store, session: &mut Session, mut input: &[u8]) -> Option<Value> {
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
            Next::Control(Control::Sleep(ms)) => {
                ferric_runtime::thread::sleep(std::time::Duration::from_millis(ms));
            }
            Next::Control(other) => panic!("unexpected: {other:?}"),
        }
    }
}

/// Waits for the callback if `register` returns true.
pub(crate) fn wait(register: impl FnOnce(crate::base::job::Waker) -> bool) {
    let (sender, woken) = mpsc::channel();
    if register(Box::new(move || _ = sender.send(()))) {
        woken.receive("the wake-up");
    }
}

pub(crate) fn command(line: &str) -> Vec<u8> {
    encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

impl Store {
    /// Runs a command without waiting for its effects to be committed.
    pub(crate) fn ask(&mut self, line: &str) -> Value {
        let spare = self.server.connect(local_peer(1)).expect("accepted");
        let mut session = std::mem::replace(&mut self.session, spare);
        let reply = proceed(self, &mut session, &command(line));
        self.session = session;
        reply.expect("it does not block")
    }

    pub(crate) fn say(&mut self, line: &str) -> String {
        text(&self.ask(line))
    }

    /// Runs commands that are separated by semicolons, each in a frame of its own.
    pub(crate) fn write(&mut self, lines: &str) {
        for line in lines.split("; ") {
            assert!(!matches!(self.ask(line), Value::Error(_)), "{line:.60}");
            self.wait_until_durable(self.server.engine().written());
        }
    }

    /// Writes about this many segments of garbage to the key `filler`.
    pub(crate) fn fill(&mut self, segments: usize) {
        for _ in 0..segments * 4 {
            self.write(&format!("SET filler {}", "x".repeat(SEGMENT / 4 - 5000)));
        }
    }

    pub(crate) fn compact(&self) {
        compact(self.server.engine());
    }
}

pub(crate) fn compact(engine: &Engine) {
    // A checkpoint seals the full segments.
    wait(|wake| (engine.checkpoint(Box::new(|it| it.map(|()| wake()).expect("done"))), true).1);
    wait(|wake| (engine.compact_now(Box::new(|it| it.map(|()| wake()).expect("done"))), true).1);
}

//! A simulated connection with an event loop of its own, which records all that it receives.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use fastrand::Rng;
use ferric_resp::Value;
use ferric_runtime::channel::recv_timeout;
use ferric_runtime::thread;

use super::plan::{Form, Kind, Request};
use crate::base::clock::wall_clock_us;
use crate::base::control::Control;
use crate::base::progress::Next;
use crate::node::session::Session;
use crate::state::clients::orphans::Orphan;
use crate::testing::store::{Store, command, items, proceed, text};
use crate::testing::{encode, local_peer};

/// Many events share a millisecond, so they are also numbered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub number: u64,
    pub ms: u64,
}

#[derive(Debug)]
pub(super) struct Call {
    pub request: Request,
    /// One for each step, unless the client was disconnected.
    pub replies: Option<Vec<String>>,
    pub sent: Moment,
    pub answered: Moment,
    /// The number of the moment at which the client closed its connection.
    pub abandoned: Option<u64>,
}

/// What one connection has seen. Each push comes with the number of calls answered before it.
#[derive(Debug)]
pub(super) struct History {
    pub kind: Kind,
    pub calls: Vec<Call>,
    pub messages: Vec<(usize, String)>,
    pub invalidations: Vec<(usize, String)>,
}

pub(super) struct Client<'s> {
    store: &'s Store,
    moments: &'s AtomicU64,
    session: Session,
    rng: Rng,
    history: History,
    answered: usize,
    /// The replies so far to the commands of the next call.
    replies: usize,
}

impl<'s> Client<'s> {
    pub(super) fn new(store: &'s Store, moments: &'s AtomicU64, kind: Kind, rng: Rng) -> Self {
        let mut session = store.server.connect(local_peer(2)).expect("accepted");
        session.set_own_thread(true);
        let setup: &[&str] = match kind {
            Kind::Receiver => &["HELLO 3", "CLIENT TRACKING ON"],
            Kind::Victim => &["CLIENT SETNAME victim"],
            _ => &[],
        };
        setup.iter().for_each(|line| drop(proceed(store, &mut session, &command(line))));
        let history = History { kind, calls: vec![], messages: vec![], invalidations: vec![] };
        Client { store, moments, session, rng, history, answered: 0, replies: 0 }
    }

    pub(super) fn run(mut self, mut requests: &[Request]) -> History {
        while !requests.is_empty() && !self.session.is_closing() {
            thread::sleep(Duration::from_micros(self.rng.u64(..4000)));
            let depth = if self.rng.bool() { 1 } else { self.rng.usize(1..4) };
            self.send(requests.split_off(..depth.min(requests.len())).expect("in range"));
        }
        self.history
    }

    fn now(&self) -> Moment {
        Moment { number: self.moments.fetch_add(1, SeqCst), ms: wall_clock_us() / 1000 }
    }

    fn send(&mut self, pipeline: &[Request]) {
        let mut input = Vec::new();
        for request in pipeline.iter().cloned() {
            for args in request.commands() {
                input.extend(encode(&args.iter().map(String::as_bytes).collect::<Vec<_>>()));
            }
            let answered = Moment { number: u64::MAX, ms: u64::MAX };
            let call = Call { request, replies: None, sent: self.now(), answered, abandoned: None };
            self.history.calls.push(call);
        }
        let mut orphan = None;
        let mut long = false;
        loop {
            let mut out = Vec::new();
            let input = std::mem::take(&mut input);
            let progress = self.store.server.execute(&mut self.session, &input, &mut out, long);
            self.store.wait_until_durable(progress.wait);
            self.receive(&out);
            if self.history.kind == Kind::Impatient && orphan.is_none() {
                orphan = self.abandon();
            }
            long = progress.next == Next::Long;
            match progress.next {
                Next::Read | Next::Control(Control::Close) => return,
                Next::Again | Next::Long => {
                    thread::sleep(Duration::from_micros(self.rng.u64(..900)))
                }
                Next::Cold => self.store.fetch(progress.missing),
                Next::Busy => self.store.wait_until_writable(),
                Next::Control(Control::Sleep(ms)) => thread::sleep(Duration::from_millis(ms)),
                // An event loop drops a closed connection that is paused.
                Next::Control(Control::Block(_)) if orphan.is_some() => {
                    return self.session.close();
                }
                Next::Control(Control::Block(ms)) => self.block(ms.expect("a timeout")),
                other => panic!("unexpected: {other:?}"),
            }
        }
    }

    fn abandon(&mut self) -> Option<Arc<Orphan>> {
        let number = self.now().number;
        self.history.calls[self.answered..].iter_mut().for_each(|it| it.abandoned = Some(number));
        Orphan::new(self.store.server.clients(), self.session.client(), &self.session.footprint()?)
    }

    fn block(&mut self, ms: u64) {
        let (sender, woken) = mpsc::channel();
        if self.session.on_unblocked(Box::new(move || _ = sender.send(()))).is_none()
            && recv_timeout(&woken, Duration::from_millis(ms + 1)).is_err()
        {
            self.session.end_wait();
        }
        thread::sleep(Duration::from_micros(self.rng.u64(..900)));
    }

    fn receive(&mut self, mut bytes: &[u8]) {
        while let Some((value, len)) = Value::parse(bytes).expect("RESP") {
            bytes = &bytes[len..];
            let Value::Push(parts) = value else {
                self.note_reply(&value);
                continue;
            };
            let line = text(&Value::Array(parts));
            if let Some(message) = line.strip_prefix("pmessage * ") {
                self.history.messages.push((self.answered, message.into()));
            } else if let Some(key) = line.strip_prefix("invalidate ") {
                self.history.invalidations.push((self.answered, key.into()));
            } else {
                self.note_reply(&Value::Null);
            }
        }
    }

    fn note_reply(&mut self, reply: &Value) {
        let now = self.now();
        let call = &mut self.history.calls[self.answered];
        self.replies += 1;
        if self.replies < call.request.commands().len() {
            return;
        }
        let is_plain = call.request.form == Form::Plain;
        let mut all = if is_plain { std::slice::from_ref(reply) } else { items(reply) }.iter();
        let last = call.request.steps.iter().map(|step| all.nth(step.commands().len() - 1));
        call.replies = Some(last.map(|reply| text(reply.expect("a reply"))).collect());
        call.answered = now;
        self.answered += 1;
        self.replies = 0;
    }
}

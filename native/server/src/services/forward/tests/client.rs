//! Drives a session as an event loop or the embedded API does, and only when it has been woken.

use std::collections::VecDeque;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, mpsc};

use ferric_resp::Value;
use ferric_test_support::Receive;

use super::world::{CLUSTER_PORT, World};
use crate::base::control::Control;
use crate::base::errors::OwnError;
use crate::base::progress::{Next, Progress};
use crate::node::session::Session;
use crate::state::clients::{Peer, Transport};
use crate::testing::{encode, local_peer};

/// Exchanges after which a missing reply counts as lost.
const MAX_EXCHANGES: usize = 100;

pub(super) struct Client {
    pub node: usize,
    pub session: Session,
    is_embedded: bool,
    /// Commands not yet passed to the session or, for an embedded client, not yet finished.
    unsent: VecDeque<Vec<Vec<u8>>>,
    /// Replies that wait for the log of this generation.
    held: Option<(u64, Progress, Vec<u8>)>,
    is_ready: Arc<AtomicBool>,
    is_idle: bool,
    received: Vec<u8>,
    pub is_closed: bool,
}

impl Client {
    pub(super) fn socket(world: &World, node: usize) -> Client {
        Client::new(world, node, Transport::Tcp)
    }

    pub(super) fn new(world: &World, node: usize, transport: Transport) -> Client {
        Client::of(world, node, Peer { transport, ..local_peer(7000 + node as u16) })
    }

    /// A client of the Redis Cluster port.
    pub(super) fn in_cluster_mode(world: &World, node: usize) -> Client {
        Client::of(
            world,
            node,
            Peer { local: format!("127.0.0.1:{CLUSTER_PORT}"), ..local_peer(1) },
        )
    }

    fn of(world: &World, node: usize, peer: Peer) -> Client {
        let transport = peer.transport;
        let mut session = world.servers[node].connect(peer).expect("accepted");
        let is_ready = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_ready);
        session.on_mail(Box::new(move |_| flag.store(true, SeqCst)));
        session.set_own_thread(true);
        Client {
            node,
            session,
            is_embedded: transport == Transport::Embedded,
            unsent: VecDeque::new(),
            held: None,
            is_ready,
            is_idle: true,
            received: Vec::new(),
            is_closed: false,
        }
    }

    /// Commands are separated by semicolons, and their arguments by spaces.
    pub(super) fn send(&mut self, commands: &str) {
        let argv = |command: &str| command.trim().split(' ').map(Vec::from).collect();
        self.unsent.extend(commands.split(';').map(argv));
    }

    /// Makes one call, or releases its replies, if either is due.
    pub(super) fn step(&mut self, world: &World) {
        let server = &world.servers[self.node];
        if let Some((generation, progress, replies)) = self.held.take() {
            world.commit();
            if server.rebase(generation, progress.wait).is_some() {
                return self.proceed(&progress.next, &replies);
            } else if self.is_embedded {
                return self.proceed(&Next::Read, OwnError::LeaderChanged.reply().as_bytes());
            }
            let next = if server.retry_reads(&mut self.session) {
                Next::Again
            } else {
                Next::Control(Control::Close)
            };
            return self.proceed(&next, b"");
        }
        let has_input = self.is_idle && !self.unsent.is_empty();
        if self.is_closed || !self.is_ready.swap(false, SeqCst) && !has_input {
            return;
        }
        let mut replies = Vec::new();
        let commands: Vec<Vec<&[u8]>> =
            self.unsent.iter().map(|argv| argv.iter().map(Vec::as_slice).collect()).collect();
        let mut progress = match commands.first() {
            Some(args) if self.is_embedded => {
                server.call(&mut self.session, args, &mut replies, true)
            }
            None if self.is_embedded => return,
            _ if has_input => {
                let input: Vec<u8> = commands.iter().flat_map(|args| encode(args)).collect();
                self.unsent.clear();
                server.execute(&mut self.session, &input, &mut replies, true)
            }
            _ => server.execute(&mut self.session, b"", &mut replies, true),
        };
        if progress.next == Next::Cold {
            let (sender, fetched) = mpsc::channel();
            let missing = std::mem::take(&mut progress.missing);
            server.engine().fetch(missing, Box::new(move || _ = sender.send(())));
            fetched.receive("the fetch");
            progress.next = Next::Again;
        }
        if server.engine().is_durable(progress.wait) {
            self.proceed(&progress.next, &replies);
        } else {
            self.held = Some((server.generation(), progress, replies));
        }
    }

    pub(super) fn proceed(&mut self, next: &Next, replies: &[u8]) {
        self.received.extend_from_slice(replies);
        self.is_idle = *next == Next::Read;
        let flag = Arc::clone(&self.is_ready);
        let wake = Box::new(move || flag.store(true, SeqCst));
        let uncalled = match next {
            Next::Read if self.is_embedded => return drop(self.unsent.pop_front()),
            Next::Read => None,
            Next::Again | Next::Control(Control::Sleep(_)) => Some(wake as _),
            Next::Waiting => self.session.wait_for_job(wake),
            Next::Control(Control::Block(_)) => self.session.on_unblocked(wake),
            Next::Control(Control::Close) => return self.is_closed = true,
            other => panic!("unexpected: {other:?}"),
        };
        uncalled.into_iter().for_each(|wake| wake());
    }

    /// Bytes that have arrived and have not been taken.
    pub(super) fn unread(&self) -> usize {
        self.received.len()
    }

    /// The next reply that has arrived, as one line.
    pub(super) fn take(&mut self) -> Option<String> {
        let (value, len) = Value::borrow(&self.received).expect("valid RESP")?;
        let shown = show(&value);
        self.received.drain(..len);
        Some(shown)
    }

    /// Lets the nodes work until `count` replies have arrived, or the connection is closed.
    pub(super) fn receive(&mut self, world: &mut World, count: usize) -> String {
        let mut replies = Vec::new();
        for _ in 0..MAX_EXCHANGES {
            self.step(world);
            replies.extend(std::iter::from_fn(|| self.take()).take(count - replies.len()));
            if self.is_closed || replies.len() == count {
                replies.extend(self.is_closed.then(|| "(closed)".to_owned()));
                return replies.join("; ");
            }
            world.exchange();
        }
        replies.push("(waiting)".to_owned());
        replies.join("; ")
    }

    pub(super) fn run(&mut self, world: &mut World, commands: &str) -> String {
        self.send(commands);
        self.receive(world, commands.split(';').count())
    }
}

fn show(value: &Value<&[u8]>) -> String {
    match value {
        Value::Simple(text) | Value::Bulk(text) | Value::Error(text) => {
            String::from_utf8_lossy(text).into_owned()
        }
        Value::Verbatim { text, .. } => String::from_utf8_lossy(text).into_owned(),
        Value::Integer(number) => number.to_string(),
        Value::Null => "nil".to_owned(),
        Value::Array(items) | Value::Push(items) => {
            format!("[{}]", items.iter().map(show).collect::<Vec<_>>().join(" "))
        }
        Value::Map(pairs) => pairs.iter().map(|(key, it)| show(key) + "=" + &show(it)).collect(),
        other => format!("{other:?}"),
    }
}

//! A client that moves between nodes and classifies each request as executed, refused or unknown.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use ferric_resp::Value;

use crate::client::{Client, encode};
use crate::rng::Rng;

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// Range of reply timeouts: both shorter and longer than a leader election.
const REPLY_MS: (u64, u64) = (500, 4000);
/// How long a cluster without faults may take to answer.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Range of the pause after a failed request, in milliseconds.
const PAUSE_MS: (u64, u64) = (5, 50);
/// One in this many requests switches to another node even though the last one succeeded.
const SWITCH_NODE_ONE_IN: u64 = 50;

/// The outcome of a request.
#[derive(Debug, PartialEq)]
pub(super) enum Answer {
    /// Executed; holds the replies to its commands.
    Done(Vec<Value>),
    /// Not executed, and never will be.
    Refused,
    /// May have been executed, or may still be.
    Unknown,
}

/// A cluster client with one connection at a time.
pub(super) struct Caller {
    nodes: Vec<SocketAddr>,
    at: usize,
    client: Option<Client>,
    rng: Rng,
    /// Ranges of the reply timeout and of the pause after a failed request, in milliseconds.
    reply_ms: (u64, u64),
    pause_ms: (u64, u64),
    /// Number of successful requests.
    pub(super) answered: u64,
    /// Error replies from the nodes, with their counts.
    pub(super) refusals: BTreeMap<String, u64>,
}

impl Caller {
    pub(super) fn new(nodes: &[SocketAddr], mut rng: Rng) -> Caller {
        let at = rng.below(nodes.len() as u64) as usize;
        Caller {
            nodes: nodes.to_vec(),
            at,
            client: None,
            rng,
            reply_ms: REPLY_MS,
            pause_ms: PAUSE_MS,
            answered: 0,
            refusals: BTreeMap::new(),
        }
    }

    /// A caller with short timeouts, so that it finds a new leader as soon as there is one.
    pub(super) fn with_short_timeouts(nodes: &[SocketAddr], rng: Rng) -> Caller {
        Caller { reply_ms: (100, 200), pause_ms: (1, 3), ..Caller::new(nodes, rng) }
    }

    /// Uses these nodes from now on.
    pub(super) fn use_nodes(&mut self, nodes: &[SocketAddr]) {
        (self.nodes, self.client) = (nodes.to_vec(), None);
        self.at = self.rng.below(nodes.len() as u64) as usize;
    }

    /// Sends commands at once, and waits for the replies to all of them. Nothing is sent twice.
    pub(super) fn ask<W: AsRef<[u8]>>(&mut self, commands: &[Vec<W>]) -> Answer {
        if self.rng.below(SWITCH_NODE_ONE_IN) == 0 {
            self.switch_node();
        }
        let answer = self.try_to_ask(commands);
        if matches!(answer, Answer::Done(_)) {
            self.answered += 1;
        } else {
            self.switch_node();
            thread::sleep(Duration::from_millis(
                self.rng.between(self.pause_ms.0, self.pause_ms.1),
            ));
        }
        answer
    }

    /// Sends a read to a cluster without faults, retrying if a connection is lost.
    ///
    /// # Errors
    /// No node answered within `READ_TIMEOUT`.
    pub(super) fn read<W: AsRef<[u8]>>(&mut self, words: Vec<W>) -> Result<Value, String> {
        let (began, commands) = (Instant::now(), [words]);
        while began.elapsed() < READ_TIMEOUT {
            if let Answer::Done(mut values) = self.ask(&commands) {
                return values.pop().ok_or_else(|| "no reply".into());
            }
        }
        let command = String::from_utf8_lossy(commands[0][0].as_ref()).into_owned();
        Err(format!("{command} was not answered for {READ_TIMEOUT:?}, without any fault"))
    }

    fn switch_node(&mut self) {
        self.client = None;
        self.at = (self.at + 1) % self.nodes.len();
    }

    fn try_to_ask<W: AsRef<[u8]>>(&mut self, commands: &[Vec<W>]) -> Answer {
        let client = match &mut self.client {
            Some(client) => client,
            None => match Client::connect_to(self.nodes[self.at], CONNECT_TIMEOUT) {
                Ok(client) => self.client.insert(client),
                Err(_) => return Answer::Refused,
            },
        };
        let mut request = Vec::new();
        commands.iter().for_each(|words| encode(&mut request, words));
        // Part of the request may have been sent when this fails.
        if client.send(&request).is_err() {
            return Answer::Unknown;
        }
        let timeout = Duration::from_millis(self.rng.between(self.reply_ms.0, self.reply_ms.1));
        let mut values = Vec::new();
        for _ in commands {
            match client.reply_within(timeout) {
                Ok(reply) => values.push(reply.value),
                Err(_) => return Answer::Unknown,
            }
            if let Some(Value::Error(text)) = values.last() {
                let text = String::from_utf8_lossy(text).into_owned();
                *self.refusals.entry(text).or_default() += 1;
                return Answer::Refused;
            }
        }
        Answer::Done(values)
    }
}

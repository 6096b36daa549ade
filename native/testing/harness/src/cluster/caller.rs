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
    /// Whether it waits `READ_TIMEOUT` instead, so that a slow machine causes no failure.
    pub(super) is_patient: bool,
    /// Whether its connections begin with READONLY.
    pub(super) reads_followers: bool,
    /// Numbers of successful and of failed requests.
    pub(super) answered: u64,
    pub(super) failed: u64,
    /// The duration of its slowest request.
    pub(super) longest: Duration,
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
            is_patient: false,
            reads_followers: false,
            answered: 0,
            failed: 0,
            longest: Duration::ZERO,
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
        let answer = match self.exchange(commands, true) {
            None => Answer::Refused,
            Some(values) if matches!(values.last(), Some(Value::Error(_))) => Answer::Refused,
            Some(values) if values.len() < commands.len() => Answer::Unknown,
            Some(values) => Answer::Done(values),
        };
        self.conclude(matches!(answer, Answer::Done(_)));
        answer
    }

    /// Sends a pipeline of independent commands, and returns the outcome of each.
    pub(super) fn ask_each<W: AsRef<[u8]>>(&mut self, commands: &[Vec<W>]) -> Vec<Answer> {
        let mut values = self.exchange(commands, false).map(Vec::into_iter);
        let answer = |_| match values.as_mut().map(Iterator::next) {
            None | Some(Some(Value::Error(_))) => Answer::Refused,
            Some(None) => Answer::Unknown,
            Some(Some(value)) => Answer::Done(vec![value]),
        };
        let answers: Vec<Answer> = commands.iter().map(answer).collect();
        self.conclude(answers.iter().all(|answer| matches!(answer, Answer::Done(_))));
        answers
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

    fn connect(&self) -> Option<Client> {
        let timeout = if self.is_patient { READ_TIMEOUT } else { CONNECT_TIMEOUT };
        let mut client = Client::connect_to(self.nodes[self.at], timeout).ok()?;
        if self.reads_followers {
            client.send(b"READONLY\r\n").ok()?;
            matches!(client.reply_within(timeout).ok()?.value, Value::Simple(_)).then_some(())?;
        }
        Some(client)
    }

    /// Returns the replies that arrived, up to the first error if `stops_at_error`. `None` if
    /// nothing was sent.
    fn exchange<W: AsRef<[u8]>>(
        &mut self,
        commands: &[Vec<W>],
        stops_at_error: bool,
    ) -> Option<Vec<Value>> {
        if self.rng.below(SWITCH_NODE_ONE_IN) == 0 {
            self.switch_node();
        }
        let began = Instant::now();
        self.client = self.client.take().or_else(|| self.connect());
        let client = self.client.as_mut()?;
        let (mut request, mut values) = (Vec::new(), Vec::new());
        commands.iter().for_each(|words| encode(&mut request, words));
        // Part of the request may have been sent when this fails.
        if client.send(&request).is_err() {
            return Some(values);
        }
        let timeout = Duration::from_millis(self.rng.between(self.reply_ms.0, self.reply_ms.1));
        let timeout = if self.is_patient { READ_TIMEOUT } else { timeout };
        for _ in commands {
            let Ok(reply) = client.reply_within(timeout) else { break };
            values.push(reply.value);
            if let Some(Value::Error(text)) = values.last() {
                let text = String::from_utf8_lossy(text).into_owned();
                *self.refusals.entry(text).or_default() += 1;
                if stops_at_error {
                    break;
                }
            }
        }
        self.longest = self.longest.max(began.elapsed());
        Some(values)
    }

    /// Counts a request. After a failed one, the caller pauses and moves to the next node.
    fn conclude(&mut self, has_succeeded: bool) {
        if has_succeeded {
            self.answered += 1;
            return;
        }
        self.failed += 1;
        self.switch_node();
        thread::sleep(Duration::from_millis(self.rng.between(self.pause_ms.0, self.pause_ms.1)));
    }
}

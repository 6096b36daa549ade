//! Running a session's steps against one server.

use std::collections::BTreeSet;
use std::io::Write;
use std::thread::sleep;
use std::time::{Duration, Instant};

use ferric_resp::Value;

use super::Command;
use super::session::CONNECTIONS;
use crate::client::{Client, ClientError, REPLY_TIMEOUT, Reply, encode};

/// An invalid HELLO option, whose error reply marks the end of a pipeline's replies. HELLO is
/// allowed on unauthenticated connections, and an error changes nothing.
const SENTINEL: &str = "end-of-the-pipeline";

/// Time between packets, so that the server sees them one by one.
const PACKET_GAP: Duration = Duration::from_micros(300);

/// Rounds after which an iteration counts as endless.
const MAX_SCAN_ROUNDS: usize = 10_000;

/// The result of a step.
#[derive(Debug, Clone, PartialEq)]
pub struct Outcome {
    /// The replies, without the sentinel's.
    pub replies: Vec<Reply>,
    /// Whether the server closed the connection.
    pub closed: bool,
}

/// The connections of a session to one server.
pub struct Runner {
    port: u16,
    clients: Vec<Option<Client>>,
}

impl Runner {
    /// Fresh connections to the server on `port`.
    pub fn new(port: u16) -> Runner {
        Runner { port, clients: (0..CONNECTIONS).map(|_| None).collect() }
    }

    /// Sends a pipeline in packets cut at `cuts`.
    ///
    /// # Errors
    /// The connection fails other than by being closed.
    pub fn send(
        &mut self,
        connection: usize,
        commands: &[Command],
        cuts: &[u16],
    ) -> Result<(), ClientError> {
        let bytes = request(commands);
        let client = self.client(connection)?;
        let mut stream = client.sender().map_err(ClientError::Io)?;
        let mut at = 0;
        for cut in cuts {
            let cut = bytes.len() * usize::from(*cut) / 1000;
            if cut > at {
                // A closed connection is detected when the replies are read.
                let _ = stream.write_all(&bytes[at..cut]);
                at = cut;
                sleep(PACKET_GAP);
            }
        }
        let _ = stream.write_all(&bytes[at..]);
        Ok(())
    }

    /// Receives the replies to a pipeline.
    ///
    /// # Errors
    /// No reply arrives, or an invalid one.
    pub fn receive(&mut self, connection: usize) -> Result<Outcome, ClientError> {
        let client = self.client(connection)?;
        let mut replies = Vec::new();
        loop {
            match client.reply() {
                Ok(reply) if is_sentinel(&reply.value) => {
                    return Ok(Outcome { replies, closed: false });
                }
                Ok(reply) => replies.push(reply),
                Err(ClientError::Closed) => {
                    self.clients[connection] = None;
                    return Ok(Outcome { replies, closed: true });
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends a pipeline and receives its replies.
    ///
    /// # Errors
    /// See [`Runner::send`] and [`Runner::receive`].
    pub fn run(&mut self, connection: usize, commands: &[Command]) -> Result<Outcome, ClientError> {
        self.send(connection, commands, &[])?;
        self.receive(connection)
    }

    /// The DUMP of a key; empty if there is no value.
    ///
    /// # Errors
    /// The connection fails.
    pub fn dump(&mut self, connection: usize, key: &[u8]) -> Result<Vec<u8>, ClientError> {
        match self.client(connection)?.call(&[b"DUMP", key])? {
            Value::Bulk(dump) => Ok(dump),
            _ => Ok(Vec::new()),
        }
    }

    /// Sends blocking commands, one on each of the first connections, and `meanwhile` on the last
    /// one; then unblocks the clients that still wait. All start in database 0. Returns the outcome
    /// of each blocking command, followed by that of `meanwhile`.
    ///
    /// # Errors
    /// A connection fails.
    pub fn waits(
        &mut self,
        waiting: &[Command],
        meanwhile: &[Command],
    ) -> Result<Vec<Outcome>, ClientError> {
        let last = CONNECTIONS - 1;
        self.client(last)?.call(&["SELECT", "0"])?;
        let mut sent = Vec::with_capacity(waiting.len());
        for (connection, command) in waiting.iter().enumerate() {
            let client = self.client(connection)?;
            client.call(&["SELECT", "0"])?;
            let Value::Integer(id) = client.call(&["CLIENT", "ID"])? else {
                return Err(ClientError::Io(std::io::Error::other("CLIENT ID is no number")));
            };
            let mut bytes = Vec::new();
            encode(&mut bytes, command);
            client.send(&bytes)?;
            let id = id.to_string();
            let reply = self.until_settled(connection, last, &id)?;
            sent.push((id, reply));
        }
        let others = self.run(last, meanwhile)?;
        let mut outcomes = Vec::with_capacity(sent.len() + 1);
        for (connection, (id, reply)) in sent.into_iter().enumerate() {
            self.client(last)?.call(&["CLIENT", "UNBLOCK", &id])?;
            let mut outcome = self.run(connection, &[])?;
            outcome.replies.splice(0..0, reply);
            outcomes.push(outcome);
        }
        outcomes.push(others);
        Ok(outcomes)
    }

    /// Waits until client `id` gets its reply, which is returned, or `observer` sees it blocked.
    fn until_settled(
        &mut self,
        connection: usize,
        observer: usize,
        id: &str,
    ) -> Result<Option<Reply>, ClientError> {
        let mut request = Vec::new();
        encode(&mut request, &["CLIENT", "LIST", "ID", id]);
        let deadline = Instant::now() + REPLY_TIMEOUT;
        while Instant::now() < deadline {
            let observer = self.client(observer)?;
            observer.send(&request)?;
            if is_blocked(&observer.reply()?.bytes) {
                return Ok(None);
            }
            match self.client(connection)?.reply_within(PACKET_GAP) {
                Err(ClientError::Timeout(_)) => {}
                reply => return reply.map(Some),
            }
        }
        Err(ClientError::Timeout(REPLY_TIMEOUT))
    }

    /// Runs a full SCAN. Returns the keys sorted and without duplicates, as one reply.
    ///
    /// # Errors
    /// The connection fails.
    pub fn scan_all(
        &mut self,
        connection: usize,
        options: &Command,
    ) -> Result<Outcome, ClientError> {
        let client = self.client(connection)?;
        let mut cursor = b"0".to_vec();
        let mut found = BTreeSet::new();
        for _ in 0..MAX_SCAN_ROUNDS {
            let mut command = vec![b"SCAN".to_vec(), cursor];
            command.extend_from_slice(options);
            let value = client.call(&command)?;
            let Some((next, keys)) = scan_reply(&value) else {
                let reply = Reply { bytes: format!("{value:?}").into_bytes(), value };
                return Ok(Outcome { replies: vec![reply], closed: false });
            };
            found.extend(keys);
            cursor = next;
            if cursor == b"0" {
                return Ok(Outcome { replies: vec![set_reply(found)], closed: false });
            }
        }
        Err(ClientError::Io(std::io::Error::other("SCAN did not come to an end")))
    }

    fn client(&mut self, connection: usize) -> Result<&mut Client, ClientError> {
        let slot = &mut self.clients[connection];
        if slot.is_none() {
            *slot = Some(Client::connect(self.port).map_err(ClientError::Io)?);
        }
        slot.as_mut().ok_or(ClientError::Closed)
    }
}

/// A pipeline's bytes: the commands, CLIENT REPLY ON if replies may be off, DISCARD if a
/// transaction may be open, and the sentinel.
fn request(commands: &[Command]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for command in commands {
        encode(&mut bytes, command);
    }
    if commands.iter().any(|command| changes_reply_mode(command)) {
        encode(&mut bytes, &["CLIENT", "REPLY", "ON"]);
    }
    // The sentinel must not wait for an EXEC that has been left out.
    if commands.iter().any(|command| command[0].eq_ignore_ascii_case(b"multi")) {
        encode(&mut bytes, &["DISCARD"]);
    }
    encode(&mut bytes, &["HELLO", "2", SENTINEL]);
    bytes
}

/// Whether a line of CLIENT LIST shows a blocked client.
fn is_blocked(line: &[u8]) -> bool {
    const FLAGS: &[u8] = b" flags=";
    let at = line.windows(FLAGS.len()).position(|part| part == FLAGS);
    let flags = at.map_or(&[][..], |at| &line[at + FLAGS.len()..]);
    flags.iter().take_while(|&&byte| byte != b' ').any(|&byte| byte == b'b')
}

/// Whether `command` is a CLIENT REPLY, valid or not.
pub fn changes_reply_mode(command: &[Vec<u8>]) -> bool {
    matches!(command, [name, sub, ..]
        if name.eq_ignore_ascii_case(b"client") && sub.eq_ignore_ascii_case(b"reply"))
}

/// Whether this ends a pipeline's replies.
fn is_sentinel(value: &Value) -> bool {
    let quoted = |text: &[u8]| text.windows(SENTINEL.len()).any(|part| part == SENTINEL.as_bytes());
    matches!(value, Value::Error(text) if quoted(text))
}

fn scan_reply(value: &Value) -> Option<(Vec<u8>, Vec<Vec<u8>>)> {
    let Value::Array(parts) = value else { return None };
    let [Value::Bulk(cursor), Value::Array(keys)] = parts.as_slice() else { return None };
    let key = |key: &Value| match key {
        Value::Bulk(bytes) => Some(bytes.clone()),
        _ => None,
    };
    Some((cursor.clone(), keys.iter().map(key).collect::<Option<_>>()?))
}

fn set_reply(found: BTreeSet<Vec<u8>>) -> Reply {
    let value = Value::Set(found.into_iter().map(Value::Bulk).collect());
    Reply { bytes: format!("{value:?}").into_bytes(), value }
}

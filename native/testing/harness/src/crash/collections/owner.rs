//! A writer: its collections, and the commands that it has sent since the last check.

use super::model::{Answer, Model};
use super::op::{self, Op};
use crate::client::{Client, ClientError};
use crate::crash::load::Load;
use crate::crash::together;
use crate::rng::Rng;
use crate::text::quote;

/// Longest pipeline under load, and while the collections are filled.
const MAX_DEPTH: u64 = 24;
const FILL_DEPTH: usize = 32;

/// A writer.
pub(super) struct Owner {
    pub(super) writer: usize,
    /// The collections before the first of `sent`.
    pub(super) base: Model,
    /// The commands in order, with their numbers. Replies arrive in the same order.
    pub(super) sent: Vec<(u64, Op)>,
    /// How many of them are acknowledged.
    pub(super) acknowledged: usize,
    /// The number of the next command.
    next: u64,
    /// The collections after all commands in `sent`.
    live: Model,
    /// The expected replies that are still outstanding.
    answers: Vec<Answer>,
}

impl Owner {
    /// A writer that has not written yet.
    pub(super) fn new(writer: usize) -> Owner {
        let (base, live) = (Model::default(), Model::default());
        let (sent, answers) = (Vec::new(), Vec::new());
        Owner { writer, base, sent, acknowledged: 0, next: 1, live, answers }
    }

    /// Resets the history, with the server's current data as the base.
    pub(super) fn restart(&mut self, found: Model) {
        self.live.clone_from(&found);
        self.base = found;
        self.sent.clear();
        self.answers.clear();
        self.acknowledged = 0;
    }

    pub(super) fn add(&mut self, op: Op, request: &mut Vec<u8>) {
        let sequence = self.next;
        self.next += 1;
        together::encode_all(request, &op.requests(self.writer, sequence));
        self.answers.push(self.live.apply(&op, sequence));
        self.sent.push((sequence, op));
    }

    /// Fills the collections.
    ///
    /// # Errors
    /// The server refuses a command or closes the connection.
    pub(super) fn fill(&mut self, port: u16) -> Result<(), String> {
        let failed = |error: ClientError| format!("filling: {error}");
        let mut client = Client::connect(port).map_err(|error| failed(ClientError::Io(error)))?;
        let ops: Vec<Op> = op::filling().collect();
        for part in ops.chunks(FILL_DEPTH) {
            let mut request = Vec::new();
            part.iter().for_each(|op| self.add(op.clone(), &mut request));
            client.send(&request).map_err(failed)?;
            if let Some(wrong) = self.receive(&mut client).map_err(failed)? {
                return Err(wrong);
            }
        }
        Ok(())
    }

    /// Writes until the server is gone or the load is stopped.
    ///
    /// # Errors
    /// A wrong reply, or a closed connection before the load was stopped.
    pub(super) fn write(&mut self, load: &Load, mut rng: Rng) -> Result<(), String> {
        let writer = self.writer;
        let client = Client::connect(load.port).map_err(ClientError::Io);
        let mut client = match client.and_then(together::prepare) {
            Ok(client) => client,
            Err(_) if load.is_stopped() => return Ok(()),
            Err(error) => return Err(format!("writer {writer}: no connection: {error}")),
        };
        while !load.is_stopped() {
            let depth = if rng.chance(30) { 1 } else { rng.between(2, MAX_DEPTH) };
            let mut request = Vec::new();
            for _ in 0..depth {
                let op = op::random(&mut rng, &self.live);
                self.add(op, &mut request);
            }
            match client.send(&request).and_then(|()| self.receive(&mut client)) {
                Ok(None) => {}
                Ok(Some(_)) | Err(ClientError::Closed) if load.is_stopped() => return Ok(()),
                Ok(Some(wrong)) => return Err(wrong),
                Err(error) => return Err(format!("writer {writer}: {error}")),
            }
        }
        Ok(())
    }

    /// Receives all outstanding replies. Returns a description of the first wrong one.
    fn receive(&mut self, client: &mut Client) -> Result<Option<String>, ClientError> {
        for expected in std::mem::take(&mut self.answers) {
            let (sequence, op) = &self.sent[self.acknowledged];
            let reply = together::receive(client, op.replies())?;
            if !expected.accepts(self.writer, &reply) {
                return Ok(Some(format!(
                    "writer {}: the reply to {} was {} instead of {expected:?}",
                    self.writer,
                    together::line(&op.requests(self.writer, *sequence)),
                    quote(format!("{reply:?}").as_bytes()),
                )));
            }
            self.acknowledged += 1;
        }
        Ok(None)
    }
}

//! The commands whose replies a client has seen ahead of its transaction.

use std::collections::BTreeSet;

use ferric_commands::{Args, Outcome};
use ferric_engine::Suspended;
use xxhash_rust::xxh3::xxh3_128;

use super::{Queued, TOO_LARGE};
use crate::base::seeds::Seeds;

/// The memory of a command beside its arguments.
const COMMAND_BYTES: usize = size_of::<Previewed>() + 64;

/// The ID of an index, and the number of writes that it has had.
pub type IndexVersion = (u64, u64);

/// What makes a command choose as it did before.
#[derive(Clone, Copy)]
pub struct Choices {
    pub seeds: Seeds,
    /// The time for TTLs and stream IDs, and the one that TIME shows.
    pub now_ms: u64,
    pub now_us: u64,
}

/// A command that has to give the same reply each time that it runs.
pub struct Previewed {
    pub command: Queued,
    pub choices: Choices,
    digest: u128,
    /// The reads between this write and the next, if watches cannot tell whether they still hold.
    pub reads: Vec<Previewed>,
    /// Set for a search.
    pub index_version: Option<IndexVersion>,
}

impl Previewed {
    pub fn new(command: Queued, choices: Choices, reply: &[u8]) -> Previewed {
        let digest = xxh3_128(reply);
        Previewed { command, choices, digest, reads: Vec::new(), index_version: None }
    }

    pub fn has_replied(&self, reply: &[u8]) -> bool {
        self.digest == xxh3_128(reply)
    }

    fn bytes(&self) -> usize {
        let of_reads: usize = self.reads.iter().map(Previewed::bytes).sum();
        COMMAND_BYTES + self.command.text.len() + size_of_val(&*self.command.ends) + of_reads
    }
}

/// A client's previewed writes, in order, and the reads that its commit has to repeat.
#[derive(Default)]
pub struct Previews {
    pub writes: Vec<Previewed>,
    /// Those reads, with their replies without the client's writes. They outlast the rollback of
    /// writes, because the client may still act on what it has read.
    pub reads: Vec<Previewed>,
    /// One of its reads depends on all keys of the database.
    pub needs_all_shards: bool,
    /// The commit writes nothing if a command fails, also one that has had no preview.
    pub is_strict: bool,
    /// The effects of this many writes. Without it, each preview would repeat all earlier ones.
    pub effects: Option<(Suspended, usize)>,
    /// How many searches have seen its writes.
    pub searches_after_writes: usize,
    /// The client has rolled writes back, so it is worth preparing for that.
    pub has_rolled_back: bool,
    written_keys: BTreeSet<Box<[u8]>>,
    has_unnamed_keys: bool,
    bytes: usize,
}

impl Previews {
    /// Adds a write of these `keys`, or with `None` of any, unless all would exceed `limit` bytes.
    pub fn add(&mut self, write: Previewed, keys: Option<Args<'_>>, limit: usize) -> Outcome {
        self.count(write.bytes(), limit)?;
        self.has_unnamed_keys |= keys.is_none();
        self.written_keys.extend(keys.unwrap_or_default().iter().map(|key| Box::from(*key)));
        self.writes.push(write);
        Ok(())
    }

    /// Adds a read as the client has `seen` it, and with its reply `alone` if that could differ.
    pub fn add_read(&mut self, seen: Previewed, alone: Option<Previewed>, limit: usize) -> Outcome {
        self.count(seen.bytes() + alone.as_ref().map_or(0, Previewed::bytes), limit)?;
        match self.writes.last_mut().zip(alone) {
            Some((write, alone)) => {
                self.searches_after_writes += usize::from(seen.index_version.is_some());
                write.reads.push(seen);
                self.reads.push(alone);
            }
            None => self.reads.push(seen),
        }
        Ok(())
    }

    fn count(&mut self, bytes: usize, limit: usize) -> Outcome {
        if self.bytes + bytes > limit {
            return Err(TOO_LARGE);
        }
        self.bytes += bytes;
        Ok(())
    }

    /// Forgets all but the first `count` writes.
    pub fn truncate(&mut self, count: usize) {
        if count >= self.writes.len() {
            return;
        }
        self.bytes -= self.writes.drain(count..).map(|write| write.bytes()).sum::<usize>();
        if let Some((effects, _)) = self.effects.take_if(|(_, applied)| *applied > count) {
            self.effects = effects.before_step(count).map(|effects| (effects, count));
            self.has_rolled_back = true;
        }
    }

    /// Whether a command on these `keys`, or with `None` on any, could see one of the writes.
    pub fn affect(&self, keys: Option<Args<'_>>) -> bool {
        let is_written = |key: &&[u8]| self.written_keys.contains(*key);
        !self.writes.is_empty()
            && (self.has_unnamed_keys || keys.is_none_or(|keys| keys.iter().any(is_written)))
    }
}

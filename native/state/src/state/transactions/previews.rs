//! The writes whose replies a client has seen ahead of its transaction.

use std::collections::BTreeSet;

use ferric_commands::{Args, Outcome};
use ferric_engine::Suspended;
use xxhash_rust::xxh3::xxh3_128;

use super::{Queued, TOO_LARGE};
use crate::base::seeds::Seeds;

/// The memory of a write beside its arguments.
const WRITE_BYTES: usize = size_of::<Previewed>() + 64;

/// What makes a command choose as it did before.
#[derive(Clone, Copy)]
pub struct Choices {
    pub seeds: Seeds,
    /// The time for TTLs and stream IDs, and the one that TIME shows.
    pub now_ms: u64,
    pub now_us: u64,
}

/// A write that has to give the same reply each time that it runs.
pub struct Previewed {
    pub command: Queued,
    pub choices: Choices,
    digest: u128,
}

impl Previewed {
    pub fn new(command: Queued, choices: Choices, reply: &[u8]) -> Previewed {
        Previewed { command, choices, digest: xxh3_128(reply) }
    }

    pub fn has_replied(&self, reply: &[u8]) -> bool {
        self.digest == xxh3_128(reply)
    }
}

/// A client's previewed writes, in order.
#[derive(Default)]
pub struct Previews {
    pub writes: Vec<Previewed>,
    /// The effects of this many of them. Without it, each preview would repeat all earlier ones.
    pub effects: Option<(Suspended, usize)>,
    written_keys: BTreeSet<Box<[u8]>>,
    has_unnamed_keys: bool,
    bytes: usize,
}

impl Previews {
    /// Adds a write of these `keys`, or with `None` of any, unless all would exceed `limit` bytes.
    pub fn add(&mut self, write: Previewed, keys: Option<Args<'_>>, limit: usize) -> Outcome {
        self.bytes += WRITE_BYTES + write.command.text.len() + size_of_val(&*write.command.ends);
        if self.bytes > limit {
            return Err(TOO_LARGE);
        }
        self.has_unnamed_keys |= keys.is_none();
        self.written_keys.extend(keys.unwrap_or_default().iter().map(|key| Box::from(*key)));
        self.writes.push(write);
        Ok(())
    }

    /// Forgets all but the first `count` writes.
    pub fn truncate(&mut self, count: usize) {
        self.writes.truncate(count);
        self.effects.take_if(|(_, applied)| *applied > count);
    }

    /// Whether a command on these `keys`, or with `None` on any, could see one of the writes.
    pub fn affect(&self, keys: Option<Args<'_>>) -> bool {
        let is_written = |key: &&[u8]| self.written_keys.contains(*key);
        !self.writes.is_empty()
            && (self.has_unnamed_keys || keys.is_none_or(|keys| keys.iter().any(is_written)))
    }
}

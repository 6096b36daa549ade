//! The state that a server and a session keep for exports.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use ferric_rdb::encode::NodeSize;
use ferric_resp::{Encoder, Protocol};
use ferric_runtime::sync::Mutex;

use super::queue::{Event, Transfer};
use super::summary::{Error, Summary};
use crate::features::replication::replicas::link::Attachment;
use crate::features::replication::replicas::registry::Introduction;
use crate::node::session::Session;

/// Each export has a copy of the index in memory.
pub const MAX_EXPORTS: usize = 2;

/// Redis's default for `list-max-listpack-size`.
pub const LIST_NODE: NodeSize = NodeSize::Bytes(8 << 10);

/// An export's memory for reading, besides the index and the largest value.
const MIN_READING_BYTES: u64 = 8 << 20;
pub const MAX_READING_BYTES: u64 = 64 << 20;

/// That memory in a server with this budget.
pub fn reading_bytes(budget: u64) -> u64 {
    (budget / 8).clamp(MIN_READING_BYTES, MAX_READING_BYTES)
}

/// Which directories are in use.
#[derive(Default)]
pub struct Slots(pub [Arc<AtomicBool>; MAX_EXPORTS]);

/// The saves that write an RDB file.
#[derive(Default)]
pub struct Saving {
    /// The lock beside the file, once this server has taken it.
    pub lock: Arc<Mutex<Option<std::fs::File>>>,
    /// The latest save, which is cancelled when the server closes.
    pub transfer: Mutex<Option<Transfer>>,
    pub history: Arc<Mutex<SaveHistory>>,
    /// The name of the latest erasure that this node's store has committed.
    pub latest_erasure: Mutex<Option<String>>,
}

#[derive(Clone, Copy, Default)]
pub struct SaveHistory {
    /// When the last save ended, even if it failed.
    pub ended: Option<Instant>,
    pub last_good: Option<Saved>,
}

#[derive(Clone, Copy)]
pub struct Saved {
    /// When the file was complete.
    pub unix_s: u64,
    /// The log's position and the engine's count of writes when the save began.
    pub position: u64,
    pub writes: u64,
}

/// The export state of a session.
#[derive(Default)]
pub struct ExportState {
    /// The options received through REPLCONF.
    pub is_replica: bool,
    pub reads_eof_mark: bool,
    pub is_rdb_only: bool,
    pub is_functions_only: bool,
    pub introduction: Introduction,
    pub stream: Option<Box<Stream>>,
    pub replica: Option<Box<Attachment>>,
}

impl ExportState {
    pub fn of(session: &mut Session) -> &mut ExportState {
        session.extensions.get_or_default()
    }
}

pub struct Stream {
    pub transfer: Transfer,
    pub framing: Framing,
}

pub enum Framing {
    /// Bulk strings, then the summary or an error.
    Replies,
    /// The framing of a Redis master. `head` is taken when the first byte is ready.
    Sync { head: Option<String>, tail: String },
}

pub fn put_summary(reply: &mut Encoder, summary: &Summary) {
    let has_warnings = !summary.warnings.is_empty();
    reply.map(3 + 2 * usize::from(summary.slots.is_some()) + usize::from(has_warnings));
    if has_warnings {
        reply.bulk_str("warnings");
        reply.array(summary.warnings.len());
        summary.warnings.iter().for_each(|line| reply.bulk_str(line));
    }
    if let Some(slots) = &summary.slots {
        reply.bulk_str("group");
        reply.integer(summary.group.into());
        reply.bulk_str("slots");
        reply.bulk_str(&slots.to_string());
    }
    for (name, count) in [("keys", summary.keys), ("libraries", summary.libraries)] {
        reply.bulk_str(name);
        reply.integer(count as i64);
    }
    reply.bulk_str("left-out");
    reply.array(summary.left_out.len());
    summary.left_out.iter().for_each(|line| reply.bulk_str(line));
}

impl Framing {
    pub fn put(&mut self, event: &Event, out: &mut Vec<u8>, protocol: Protocol) {
        let mut reply = Encoder::with_buffer(std::mem::take(out), protocol);
        match (self, event) {
            (Framing::Replies, Event::Length(_)) | (_, Event::Start { .. }) => {}
            (Framing::Replies, Event::Chunk(chunk)) => reply.bulk(chunk),
            (Framing::Replies, Event::End(Ok(summary))) => put_summary(&mut reply, summary),
            (Framing::Replies | Framing::Sync { head: Some(_), .. }, Event::End(Err(error))) => {
                reply.error(&Error::reply(error));
            }
            // The client detects the truncated file.
            (Framing::Sync { head: None, .. }, Event::End(Err(_))) => {}
            (Framing::Sync { head, .. }, Event::Length(length)) => {
                let mut line = head.take().unwrap_or_default().into_bytes();
                // Writing to a vector does not fail.
                let _ = write!(line, "${length}\r\n");
                reply.raw(&line);
            }
            (Framing::Sync { head, .. }, Event::Chunk(chunk)) => {
                reply.raw(head.take().unwrap_or_default().as_bytes());
                reply.raw(chunk);
            }
            (Framing::Sync { tail, .. }, Event::End(Ok(_))) => reply.raw(tail.as_bytes()),
        }
        *out = reply.into_inner();
    }
}

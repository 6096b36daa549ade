//! The bounded queue between an export's thread and its client.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use ferric_engine::feed::Position;
use ferric_runtime::sync::{Condvar, Mutex};

use super::summary::{Error, Summary};
use crate::base::job::{Done, Job};

/// Maximum bytes in a chunk, and maximum chunks in the queue.
pub const MAX_CHUNK_BYTES: usize = 256 << 10;
const MAX_CHUNKS: usize = 4;
/// An export fails if its client reads nothing for this long, because it pins disk space.
const SEND_TIMEOUT: Duration = Duration::from_secs(300);

/// How long to wait for a client to read, if its connection does not do the waiting.
pub const POLL_MS: u64 = 2;

/// The next item for the client.
pub enum Event {
    Length(u64),
    /// For a replica: where in the log the file ends, and its length, or 0 if that is unknown.
    Start {
        position: Position,
        length: u64,
    },
    Chunk(Vec<u8>),
    End(Result<Summary, Error>),
}

#[derive(Default)]
struct Queue {
    events: VecDeque<Event>,
    /// Wakes the connection.
    waiting: Option<Done>,
}

#[derive(Default)]
pub struct Shared {
    queue: Mutex<Queue>,
    taken: Condvar,
    pub cancelled: Arc<AtomicBool>,
}

/// The client's end. Dropping it cancels the export.
pub struct Transfer(pub Arc<Shared>);

impl Transfer {
    /// Returns the next event, or else a job that completes when one is queued.
    pub fn poll(&self) -> Result<Event, Job> {
        let mut queue = self.0.queue.lock();
        if let Some(event) = queue.events.pop_front() {
            self.0.taken.notify_one();
            return Ok(event);
        }
        let (job, done) = Job::new();
        let earlier = queue.waiting.replace(done);
        drop(queue);
        drop(earlier);
        Err(job)
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        let _queue = self.0.queue.lock();
        self.0.cancelled.store(true, Relaxed);
        self.0.taken.notify_one();
    }
}

impl Shared {
    pub fn push(&self, event: Event) {
        let mut queue = self.queue.lock();
        queue.events.push_back(event);
        let waiting = queue.waiting.take();
        drop(queue);
        if let Some(wake) = waiting {
            wake(Ok(()));
        }
    }
}

pub struct ClientSink(pub Arc<Shared>);

impl Write for ClientSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let shared = &*self.0;
        let mut queue = shared.queue.lock();
        while queue.events.len() >= MAX_CHUNKS && !shared.cancelled.load(Relaxed) {
            if shared.taken.wait_for(&mut queue, SEND_TIMEOUT).timed_out() {
                return Err(io::Error::other("the client has stopped reading"));
            }
        }
        drop(queue);
        if shared.cancelled.load(Relaxed) {
            return Err(io::Error::other("the client has disconnected"));
        }
        let chunk = &bytes[..bytes.len().min(MAX_CHUNK_BYTES)];
        shared.push(Event::Chunk(chunk.to_vec()));
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub struct CountingSink(pub Arc<AtomicU64>);

impl Write for CountingSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.fetch_add(bytes.len() as u64, Relaxed);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

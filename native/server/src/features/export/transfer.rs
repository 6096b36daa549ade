//! An export of the running store: a thread that encodes it, and a short queue to its client.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_engine::Engine;
use parking_lot::{Condvar, Mutex};

use super::slots::Slot;
use super::walk::Source;
use super::{Error, MAX_MEMORY, OutputFile, Request, Summary};
use crate::job::{Done, Job};
use crate::server::Server;

/// Maximum bytes in a chunk, and maximum chunks in the queue.
pub(super) const CHUNK: usize = 256 << 10;
const MAX_CHUNKS: usize = 4;
/// An export fails if its client reads nothing for this long, because it pins disk space.
const SEND_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a follower may take to catch up with its leader.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(30);
const MIN_MEMORY: u64 = 16 << 20;

/// Where the file goes.
pub(super) enum Destination {
    /// Streamed to the client.
    Client,
    /// Streamed to the client after its length, which takes an extra pass to compute.
    ClientWithLength,
    File(PathBuf),
}

/// The next item for the client.
pub(super) enum Event {
    Length(u64),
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
struct Shared {
    queue: Mutex<Queue>,
    taken: Condvar,
    cancelled: Arc<AtomicBool>,
}

/// The client's end. Dropping it cancels the export.
pub(crate) struct Transfer(Arc<Shared>);

/// The inputs of the export thread.
struct Task {
    engine: Arc<Engine>,
    needs_barrier: bool,
    databases: u16,
    slot: Slot,
    request: Request,
    destination: Destination,
}

impl Transfer {
    pub(super) fn start(
        server: &Server,
        request: Request,
        destination: Destination,
    ) -> Result<Transfer, Error> {
        let (engine, slot) = (Arc::clone(server.engine()), server.take_export_slot()?);
        let needs_barrier = !server.is_sole_leader();
        let databases = server.databases();
        let task = Task { engine, needs_barrier, databases, slot, request, destination };
        let transfer = Transfer(Arc::default());
        let shared = Arc::clone(&transfer.0);
        let run = move || {
            let outcome = catch_unwind(AssertUnwindSafe(|| task.run(&shared)));
            let outcome = outcome.unwrap_or_else(|_| Err(Error::failed("internal error")));
            match &outcome {
                Ok(summary) => log::info!("exported {} keys", summary.keys),
                Err(error) => log::warn!("an export has failed: {error}"),
            }
            shared.push(Event::End(outcome));
        };
        let started = std::thread::Builder::new().name("ferric-export".into()).spawn(run);
        started.map_err(|error| Error::Failed(format!("cannot start a thread: {error}")))?;
        Ok(transfer)
    }

    /// Returns the next event, or else a job that completes when one is queued.
    pub(super) fn poll(&self) -> Result<Event, Job> {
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
    fn push(&self, event: Event) {
        let mut queue = self.queue.lock();
        queue.events.push_back(event);
        let waiting = queue.waiting.take();
        drop(queue);
        if let Some(wake) = waiting {
            wake(Ok(()));
        }
    }
}

struct ClientSink(Arc<Shared>);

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
            return Err(io::Error::other("the client has gone"));
        }
        let chunk = &bytes[..bytes.len().min(CHUNK)];
        shared.push(Event::Chunk(chunk.to_vec()));
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct CountingSink(Arc<AtomicU64>);

impl Write for CountingSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.fetch_add(bytes.len() as u64, Relaxed);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Task {
    /// Runs the export. On return, the temporary copy is removed and the slot is free.
    fn run(self, shared: &Arc<Shared>) -> Result<Summary, Error> {
        let Task { engine, needs_barrier, databases, slot, request, destination } = self;
        if needs_barrier {
            catch_up(&engine)?;
        }
        let copy = engine.temporary_copy(&slot.dir).map_err(Error::Failed)?;
        let mut options = copy.options();
        options.max_memory = (engine.max_memory() / 4).clamp(MIN_MEMORY, MAX_MEMORY);
        options.cancelled = Arc::clone(&shared.cancelled);
        // A cluster node may reopen its store meanwhile, and needs the old engine's memory then.
        drop(engine);
        let source = super::open(&options, databases).map_err(Error::failed)?;
        write(&source, request, destination, shared)
    }
}

fn write(
    source: &Source,
    request: Request,
    destination: Destination,
    shared: &Arc<Shared>,
) -> Result<Summary, Error> {
    match destination {
        Destination::File(path) => {
            let file = OutputFile::create(&path).map_err(Error::failed)?;
            let summary = source.write(request, file.writer().map_err(Error::failed)?)?;
            return file.commit().map(|()| summary).map_err(Error::failed);
        }
        Destination::ClientWithLength => {
            let length = Arc::new(AtomicU64::new(0));
            source.write(request, Box::new(CountingSink(Arc::clone(&length))))?;
            shared.push(Event::Length(length.load(Relaxed)));
        }
        Destination::Client => {}
    }
    source.write(request, Box::new(ClientSink(Arc::clone(shared))))
}

/// Waits until this node has every write that the cluster has committed.
fn catch_up(engine: &Engine) -> Result<(), Error> {
    let (sender, passed) = mpsc::channel();
    engine.read_barrier(Some(Box::new(move |outcome| _ = sender.send(outcome))));
    match passed.recv_timeout(BARRIER_TIMEOUT) {
        Ok(Ok(_)) => Ok(()),
        _ => Err(Error::failed(
            "this node is not up to date with a leader; export from another node, or stop this one \
             and export its data directory",
        )),
    }
}

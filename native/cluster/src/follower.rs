//! The thread that appends the leader's frames to the store, and promotes the store when the node
//! becomes leader. Both block on the disk.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use ferric_engine::replica::{LogEnd, ReceiveError};
use ferric_engine::{Engine, ExpiryHold};
use ferric_runtime::watchdog;

use crate::backlog::BacklogCharge;
use crate::event::Event;
use crate::machine::Store;
use crate::shared::Shared;

/// Interval between retries while the disk is full.
const FULL_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Queued frames are added to one write until it has this many bytes.
const BATCH_BYTES: usize = 4 << 20;

enum Job {
    /// Concatenated frames that continue the store's log.
    Receive(Vec<u8>, BacklogCharge),
    /// Promotes the store to leader in this term.
    Lead(u32),
    ForceFrame,
}

/// An open store with its thread.
pub(crate) struct Follower {
    engine: Arc<Engine>,
    shared: Arc<Shared>,
    jobs: Sender<Job>,
    thread: Option<JoinHandle<()>>,
    expiry_hold: Option<ExpiryHold>,
}

impl Follower {
    pub(crate) fn start(engine: Arc<Engine>, shared: &Arc<Shared>) -> std::io::Result<Follower> {
        let (jobs, queue) = channel();
        let (store, node) = (Arc::clone(&engine), Arc::clone(shared));
        let thread = std::thread::Builder::new().name("ferric-follow".into());
        let thread = thread.spawn(move || work(&store, &node, &queue))?;
        *shared.engine.write() = Some(Arc::clone(&engine));
        Ok(Follower {
            engine,
            shared: Arc::clone(shared),
            jobs,
            thread: Some(thread),
            expiry_hold: None,
        })
    }

    fn push(&self, job: Job) {
        // Fails only if the thread has exited on an error, which it has reported to the node.
        let _ = self.jobs.send(job);
    }
}

impl Store for Follower {
    fn log_end(&self) -> LogEnd {
        self.engine.log_end()
    }

    fn append(&mut self, frames: Vec<u8>, charge: BacklogCharge) {
        self.push(Job::Receive(frames, charge));
    }

    fn lead(&mut self, term: u32) {
        self.push(Job::Lead(term));
    }

    fn hold_expiry(&mut self) {
        self.expiry_hold = Some(self.engine.hold_expiry());
    }

    fn resume_expiry(&mut self) {
        self.expiry_hold = None;
    }

    fn force_frame(&mut self) {
        self.push(Job::ForceFrame);
    }

    fn commit(&mut self, number: u64) {
        self.engine.commit(number);
    }

    fn abandon(&mut self, reason: &str) {
        self.engine.abandon(reason);
    }

    fn failure(&self) -> Option<String> {
        self.engine.failure()
    }

    fn corruption(&self) -> Option<String> {
        self.engine.corruption().first().map(ToString::to_string)
    }

    fn is_full(&self) -> bool {
        self.engine.paused().is_some()
    }

    fn has_uncommitted_writes(&self) -> bool {
        !self.engine.is_durable(self.engine.written())
    }

    fn committed_position(&self) -> u64 {
        self.engine.durable()
    }

    fn keepable_from(&self) -> u64 {
        self.engine.keepable_from()
    }

    fn keepable_log(&self) -> u64 {
        self.engine.keepable_log()
    }

    fn read_from(&self) -> u64 {
        self.engine.read_from()
    }

    fn keep_from(&mut self, position: u64) {
        self.engine.keep_from(position);
    }

    fn take_unconfirmed(&mut self) -> Option<u64> {
        self.engine.take_unconfirmed()
    }

    fn confirm(&mut self, ticket: u64) {
        self.engine.confirm(ticket);
    }

    fn take_barrier(&mut self) -> Option<u64> {
        self.engine.take_barrier()
    }

    fn grant_barrier(&mut self, number: u64) {
        self.engine.grant_barrier(number);
    }

    fn refuse_barrier(&mut self, round: u64) {
        self.engine.refuse_barrier(round);
    }
}

impl Drop for Follower {
    /// Returns when the thread no longer uses the store.
    fn drop(&mut self) {
        *self.shared.engine.write() = None;
        self.jobs = channel().0;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Frames that are written together. They count as backlog until they are readable.
#[derive(Default)]
struct Batch {
    frames: Vec<u8>,
    charges: Vec<BacklogCharge>,
}

impl AsRef<[u8]> for Batch {
    fn as_ref(&self) -> &[u8] {
        &self.frames
    }
}

/// The frames that have arrived before the `next` job of another kind.
fn next_batch(queue: &Receiver<Job>, next: &mut Option<Job>) -> Option<Batch> {
    let mut batch = Batch::default();
    while batch.frames.len() < BATCH_BYTES {
        match next.take().or_else(|| queue.try_recv().ok()) {
            Some(Job::Receive(frames, charge)) => {
                batch.charges.push(charge);
                if batch.frames.is_empty() {
                    batch.frames = frames;
                } else {
                    batch.frames.extend_from_slice(&frames);
                }
            }
            other => {
                *next = other;
                break;
            }
        }
    }
    (!batch.frames.is_empty()).then_some(batch)
}

fn work(engine: &Engine, shared: &Shared, queue: &Receiver<Job>) {
    watchdog::watch_thread();
    while let Ok(job) = queue.recv() {
        watchdog::progress();
        let mut next = Some(job);
        let outcome = receive(engine, || next_batch(queue, &mut next));
        let outcome = outcome.and_then(|()| match next {
            Some(Job::Lead(term)) => {
                let begun = engine.lead(term);
                begun.map_err(|error| ReceiveError::Damaged(error.to_string()))?;
                shared.host.prepare();
                shared.notify(Event::Prepared(term));
                Ok(())
            }
            Some(Job::ForceFrame) => {
                // The node asks again for as long as it needs a frame.
                engine.force_frame();
                Ok(())
            }
            _ => Ok(()),
        });
        if let Err(error) = outcome {
            return shared.notify(Event::AppendFailed(error.to_string()));
        }
    }
}

/// Blocks while the disk is full. The node still votes, and the others continue without it.
fn receive(engine: &Engine, mut more: impl FnMut() -> Option<Batch>) -> Result<(), ReceiveError> {
    let Some(mut batch) = more() else { return Ok(()) };
    loop {
        match engine.receive_batches(batch, &mut more) {
            Err((ReceiveError::Full { taken }, refused)) => {
                batch = refused;
                batch.frames.drain(..taken);
                std::thread::sleep(FULL_RETRY_INTERVAL);
            }
            outcome => return outcome.map_err(|(error, _)| error),
        }
    }
}

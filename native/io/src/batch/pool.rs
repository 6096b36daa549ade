//! Reads by ordinary system calls, on a few threads.

use std::collections::VecDeque;
use std::io::Result;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

use ferric_runtime::channel::recv;
use ferric_runtime::sync::{Condvar, Mutex};
use ferric_runtime::thread::{self, JoinHandle};

use super::{BatchReader, MAX_DEPTH, MAX_SPARE_BYTES, Read, Waker, spare_bytes_for_one_of};

/// Maximum threads per reader. Each has one read in flight. A device is saturated by fewer reads
/// than it can queue, and every thread costs a stack.
const MAX_THREADS: usize = 16;

/// Stack size of a pool thread, which makes no deep calls.
const STACK_BYTES: usize = 128 << 10;

/// Buffers up to this size, in bytes, are kept for the next read.
const MAX_SPARE: usize = 256 << 10;

/// A pool of threads that call `pread`. They end when the reader is dropped.
pub(crate) struct PoolReader {
    depth: usize,
    in_flight: usize,
    shared: Arc<Shared>,
    events: Receiver<Event>,
    /// The other end of `events`, for wakers.
    sender: Sender<Event>,
    /// True while an [`Event::Woken`] is queued, so that there is at most one.
    woken: Arc<AtomicBool>,
    spare: Vec<Vec<u8>>,
    spare_bytes: usize,
    max_spare_bytes: usize,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    /// Reads that no thread has taken, each with the memory for its bytes.
    jobs: VecDeque<(Read, Vec<u8>)>,
    stopped: bool,
}

enum Event {
    Finished { token: u64, bytes: Vec<u8>, outcome: Result<()> },
    Woken,
}

impl PoolReader {
    /// Starts one thread. Others follow when reads overlap.
    ///
    /// # Errors
    /// The system refuses a thread.
    pub(crate) fn open(depth: usize) -> Result<Self> {
        let depth = depth.clamp(1, MAX_DEPTH);
        let (sender, events) = channel();
        let mut reader = Self {
            depth,
            in_flight: 0,
            shared: Arc::default(),
            events,
            sender,
            woken: Arc::default(),
            spare: Vec::new(),
            spare_bytes: 0,
            max_spare_bytes: MAX_SPARE_BYTES,
            threads: Vec::new(),
        };
        reader.start_thread()?;
        Ok(reader)
    }

    fn start_thread(&mut self) -> Result<()> {
        let shared = Arc::clone(&self.shared);
        let sender = self.sender.clone();
        let thread = thread::Builder::named("ferric-read").stack_size(STACK_BYTES);
        self.threads.push(thread.spawn(move || work(&shared, &sender))?);
        Ok(())
    }

    fn handle(&mut self, event: Event, done: &mut dyn FnMut(u64, Result<&[u8]>)) -> usize {
        let Event::Finished { token, bytes, outcome } = event else {
            self.woken.store(false, Ordering::Release);
            return 0;
        };
        self.in_flight -= 1;
        done(token, outcome.map(|()| bytes.as_slice()));
        if bytes.capacity() <= MAX_SPARE
            && self.spare_bytes + bytes.capacity() <= self.max_spare_bytes
        {
            self.spare_bytes += bytes.capacity();
            self.spare.push(bytes);
        }
        1
    }
}

impl BatchReader for PoolReader {
    fn submit(&mut self, read: Read) -> std::result::Result<(), Read> {
        if self.in_flight == self.depth {
            return Err(read);
        }
        self.in_flight += 1;
        if self.threads.len() < self.in_flight.min(MAX_THREADS) {
            // If the system refuses it, the read waits for one of the others.
            drop(self.start_thread());
        }
        let mut bytes = self.spare.pop().unwrap_or_default();
        self.spare_bytes -= bytes.capacity();
        bytes.resize(read.len, 0);
        self.shared.queue.lock().jobs.push_back((read, bytes));
        self.shared.changed.notify_one();
        Ok(())
    }

    fn depth(&self) -> usize {
        self.depth
    }

    fn in_flight(&self) -> usize {
        self.in_flight
    }

    fn wait(&mut self, done: &mut dyn FnMut(u64, Result<&[u8]>)) -> usize {
        let first = recv(&self.events).expect("this reader holds a sender itself");
        let mut count = self.handle(first, done);
        while let Ok(event) = self.events.try_recv() {
            count += self.handle(event, done);
        }
        count
    }

    fn share_buffer_limit(&mut self, readers: usize) {
        self.max_spare_bytes = spare_bytes_for_one_of(readers);
    }

    fn waker(&self) -> Waker {
        let (sender, woken) = (self.sender.clone(), Arc::clone(&self.woken));
        Arc::new(move || {
            if !woken.swap(true, Ordering::AcqRel) {
                // A reader that is gone needs no waking.
                drop(sender.send(Event::Woken));
            }
        })
    }
}

impl Drop for PoolReader {
    fn drop(&mut self) {
        {
            let mut queue = self.shared.queue.lock();
            queue.stopped = true;
            queue.jobs.clear();
        }
        self.shared.changed.notify_all();
        for thread in self.threads.drain(..) {
            // A thread that panicked has reported it and holds nothing.
            drop(thread.join());
        }
    }
}

/// The loop of a pool thread, until the reader is dropped.
fn work(shared: &Shared, events: &Sender<Event>) {
    while let Some((read, mut bytes)) = next_job(shared) {
        let outcome = read.file.read_exact_at(&mut bytes, read.offset);
        if events.send(Event::Finished { token: read.token, bytes, outcome }).is_err() {
            return;
        }
    }
}

/// The next read, once there is one; `None` when the reader is being dropped.
fn next_job(shared: &Shared) -> Option<(Read, Vec<u8>)> {
    let mut queue = shared.queue.lock();
    loop {
        if queue.stopped {
            return None;
        }
        if let Some(job) = queue.jobs.pop_front() {
            return Some(job);
        }
        shared.changed.wait(&mut queue);
    }
}

//! Reads from remote segments on behalf of commands.
//!
//! They have a queue and threads of their own, so that local reads never wait behind them. Each
//! ends within the tier's timeout. A failure is recorded, so that the command finds the value
//! unavailable when it runs again.

use std::collections::{HashMap, VecDeque};
use std::io::Result;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::Cloud;
use super::client::unavailable;
use super::remote_file::RemoteFile;
use crate::keyspace::chains::Chain;
use crate::keyspace::fetch::Job;
use crate::keyspace::missing::Part;
use crate::store::core::Core;

/// Maximum concurrent reads. A thread ends when the queue is empty.
const MAX_THREADS: usize = 32;
/// Longer reads run one at a time, which bounds their memory.
const LARGE_READ: u64 = 2 << 20;
/// A read larger than this fraction (1/n) of the disk cache bypasses it.
const CACHE_PART: u64 = 8;
/// How long a failure is remembered, and for how many records.
const FAILURE_MEMORY: Duration = Duration::from_secs(1);
const MAX_FAILURES: usize = 1 << 16;

#[derive(Default)]
struct Queue {
    /// The reads, each with the time when it was queued. Bounded like the fetcher's queue.
    jobs: VecDeque<(Job, Instant)>,
    threads: usize,
}

#[derive(Default)]
pub(super) struct Downloads {
    queue: Mutex<Queue>,
    large: Mutex<()>,
    /// When reading a record last failed, by its address and whether only its name was wanted.
    failures: Mutex<HashMap<(u64, bool), Instant>>,
    has_failures: AtomicBool,
}

impl Downloads {
    pub(super) fn forget_failures(&self) {
        let mut failures = self.failures.lock();
        *failures = HashMap::new();
        self.has_failures.store(false, Ordering::Release);
    }
}

impl Cloud {
    /// Takes over a read from the fetcher.
    pub(crate) fn download(&self, core: &Core, job: Job) {
        let mut queue = self.downloads.queue.lock();
        queue.jobs.push_back((job, Instant::now()));
        if queue.threads >= MAX_THREADS {
            return;
        }
        let shared = self.core.get().and_then(Weak::upgrade);
        let work = move || shared.iter().for_each(|core| work(core));
        match std::thread::Builder::new().name("ferric-download".into()).spawn(work) {
            Ok(_) => queue.threads += 1,
            Err(_) if queue.threads > 0 => {}
            Err(error) => {
                let jobs = std::mem::take(&mut queue.jobs);
                drop(queue);
                let error = Err(unavailable(format!("starting a thread: {error}")));
                jobs.into_iter().for_each(|(job, _)| core.fetcher.finish(&job, core, &error));
            }
        }
    }

    /// Reads a range of a remote segment's frames through the disk cache.
    pub(crate) fn read(
        &self,
        core: &Core,
        remote: &RemoteFile,
        buf: &mut [u8],
        (offset, since): (u64, Instant),
    ) -> Result<()> {
        remote.read_with(buf, offset, |part, from| {
            let range = from..from + part.len() as u64;
            let (start, bytes) = self.read_blocks(core, remote, range, since)?;
            part.copy_from_slice(&bytes[(from - start) as usize..][..part.len()]);
            Ok(())
        })
    }

    /// Bytes that include the range, and the offset at which they begin.
    fn read_blocks(
        &self,
        core: &Core,
        remote: &RemoteFile,
        range: Range<u64>,
        since: Instant,
    ) -> Result<(u64, Vec<u8>)> {
        let (counters, block_len) = (&self.tier.counters, self.cache.block_len);
        let is_closed = || core.stopped.load(Ordering::Relaxed);
        if range.end - range.start > self.cache.capacity() / CACHE_PART {
            counters.misses.fetch_add(1, Ordering::Relaxed);
            return Ok((range.start, remote.download(range, since, &is_closed)?));
        }
        let start = range.start / block_len * block_len;
        let end = range.end.next_multiple_of(block_len).min(remote.object_len());
        let key = remote.cache_key.load(Ordering::Relaxed);
        let blocks = || (start / block_len..).map(|number| (key, number));
        let mut bytes = vec![0; (end - start) as usize];
        let mut parts = blocks().zip(bytes.chunks_mut(block_len as usize));
        if parts.all(|(block, part)| self.cache.read(block, part)) {
            counters.cache_hits.fetch_add(1, Ordering::Relaxed);
            return Ok((start, bytes));
        }
        counters.misses.fetch_add(1, Ordering::Relaxed);
        let bytes = remote.download(start..end, since, &is_closed)?;
        if let Some(files) = self.files.get() {
            let mut parts = blocks().zip(bytes.chunks(block_len as usize));
            // A block that cannot be written is a miss the next time.
            drop(parts.try_for_each(|(block, part)| self.cache.insert(files, block, part)));
        }
        Ok((start, bytes))
    }

    fn read_job(&self, core: &Core, job: &Job, since: Instant) -> Result<Vec<u8>> {
        let remote = RemoteFile::of(&*job.file).ok_or_else(|| unavailable("not remote"))?;
        let deadline = since + self.tier.client.timeout;
        let turn = (job.len() > LARGE_READ).then(|| self.downloads.large.try_lock_until(deadline));
        if turn.as_ref().is_some_and(Option::is_none) {
            return Err(unavailable("another large value is being downloaded"));
        }
        let mut bytes = vec![0; job.len() as usize];
        self.read(core, remote, &mut bytes, (job.start, since))?;
        Ok(bytes)
    }

    /// Notes that the record at `address` could not be downloaded. `for_name` is true only if the
    /// stub's hint is corrupt.
    pub(crate) fn note_unavailable(&self, address: u64, for_name: bool) {
        let mut failures = self.downloads.failures.lock();
        if failures.len() >= MAX_FAILURES {
            // A command whose failure is forgotten retries the download.
            failures.clear();
        }
        failures.insert((address, for_name), Instant::now());
        self.downloads.has_failures.store(true, Ordering::Release);
    }
}

/// Serves the queue until it is empty.
fn work(core: &Core) {
    let Some(cloud) = &core.cloud else { return };
    loop {
        let mut queue = cloud.downloads.queue.lock();
        let Some((job, since)) = queue.jobs.pop_front() else {
            queue.threads -= 1;
            return;
        };
        drop(queue);
        let read = catch_unwind(AssertUnwindSafe(|| cloud.read_job(core, &job, since)));
        let outcome = read.unwrap_or_else(|_| Err(unavailable("the download panicked")));
        // A panic has been reported, and the queue still needs this thread.
        drop(catch_unwind(AssertUnwindSafe(|| core.fetcher.finish(&job, core, &outcome))));
    }
}

impl Core {
    /// Whether downloading this part of the record at `address` has just failed.
    #[inline]
    pub(crate) fn is_unavailable(&self, address: u64, part: Part) -> bool {
        self.cloud.as_ref().is_some_and(|Cloud { downloads, .. }| {
            downloads.has_failures.load(Ordering::Acquire)
                && downloads
                    .failures
                    .lock()
                    .get(&(address, part == Part::Name))
                    .is_some_and(is_recent)
        })
    }

    /// Whether a chain has no object, and its base has just failed to download. A base of several
    /// parts is in the log.
    pub(crate) fn is_base_unavailable(&self, chain: &Chain) -> bool {
        let base = chain.records.parts().first().filter(|_| chain.object.is_none());
        base.is_some_and(|base| self.is_unavailable(base.address(), Part::Value))
    }

    /// Whether the record at `address` is in a remote segment.
    pub(crate) fn is_remote(&self, address: u64) -> bool {
        let place = self.cloud.as_ref().and_then(|_| self.log.segments.on_disk(address));
        place.is_some_and(|place| RemoteFile::of(&*place.file).is_some())
    }
}

fn is_recent(at: &Instant) -> bool {
    at.elapsed() < FAILURE_MEMORY
}

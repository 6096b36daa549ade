//! Reads from remote segments on behalf of commands.
//!
//! They have a queue and threads of their own, so that local reads never wait behind them. Each
//! ends within the tier's timeout. A failure is recorded, so that the command finds the value
//! unavailable when it runs again.

use std::collections::VecDeque;
use std::io::Result;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::time::Instant;

use ferric_runtime::sync::Mutex;
use ferric_runtime::{thread, time};

use super::Cloud;
use super::object::download_memory;
use crate::base::account::{Charge, Purpose};
use crate::keyspace::fetch::Job;
use crate::log::remote_file::{RemoteFile, unavailable};
use crate::store::core::Core;

/// Maximum concurrent reads. A thread ends when the queue is empty.
const MAX_THREADS: usize = 32;
/// Longer reads run one at a time, which bounds their memory.
const LARGE_READ: u64 = 2 << 20;
/// A read larger than this fraction (1/n) of the disk cache bypasses it.
const CACHE_PART: u64 = 8;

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
}

impl Cloud {
    /// Takes over a read from the fetcher.
    pub(crate) fn download(&self, core: &Core, job: Job) {
        let mut queue = self.downloads.queue.lock();
        queue.jobs.push_back((job, time::now()));
        if queue.threads >= MAX_THREADS {
            return;
        }
        let shared = self.core.upgrade();
        let work = move || shared.iter().for_each(|core| work(core));
        match thread::Builder::named("ferric-download").spawn(work) {
            Ok(_) => queue.threads += 1,
            Err(_) if queue.threads > 0 => {}
            Err(error) => {
                let jobs = std::mem::take(&mut queue.jobs);
                drop(queue);
                let error = Err(unavailable(format!("starting a thread: {error}")));
                jobs.into_iter()
                    .for_each(|(job, _)| core.residency.fetcher().finish(&job, core, &error));
            }
        }
    }

    /// Reads a range of a remote segment's frames through the disk cache.
    pub(crate) fn read_cached(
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
        let is_closed = || core.is_closed();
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
        let mut parts = blocks().zip(bytes.chunks(block_len as usize));
        // A block that cannot be written is a miss the next time.
        drop(parts.try_for_each(|(block, part)| self.cache.insert(&self.files, block, part)));
        Ok((start, bytes))
    }

    fn read_job(&self, core: &Core, job: &Job, since: Instant) -> Result<Vec<u8>> {
        let remote = RemoteFile::of(&*job.file).ok_or_else(|| unavailable("not remote"))?;
        let deadline = since + self.tier.client.timeout;
        let turn = (job.len() > LARGE_READ).then(|| self.downloads.large.try_lock_until(deadline));
        if turn.as_ref().is_some_and(Option::is_none) {
            return Err(unavailable("another large value is being downloaded"));
        }
        let mut memory = Charge::new(Purpose::Transfers);
        let needed = job.len() + download_memory(job.len());
        let is_over = || core.is_closed() || time::now() >= deadline;
        memory.reserve(core.residency.account(), needed, &is_over).map_err(unavailable)?;
        let mut bytes = vec![0; job.len() as usize];
        self.read_cached(core, remote, &mut bytes, (job.start, since))?;
        Ok(bytes)
    }
}

/// Serves the queue until it is empty.
fn work(core: &Core) {
    let Some(cloud) = Cloud::of(core) else { return };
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
        drop(catch_unwind(AssertUnwindSafe(|| {
            core.residency.fetcher().finish(&job, core, &outcome)
        })));
    }
}

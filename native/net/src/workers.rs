//! Worker threads for long commands, so that these do not delay the other clients of an event loop.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::thread::Builder;
use std::time::{Duration, Instant};

use ferric_runtime::sync::{Condvar, Mutex, MutexGuard};
use ferric_runtime::watchdog;

type Job = Box<dyn FnOnce() + Send>;

/// A job that has run this long no longer keeps the next one from starting. Otherwise one endless
/// script per processor would stall every long command, without a `BUSY` reply.
const STALL_TIME: Duration = Duration::from_secs(1);
/// Threads that take the place of stalled ones. Each may run a script, so this bounds memory too.
const SPARE_THREADS: usize = 4;

/// A fixed pool of threads that run jobs in order. A client has one job at a time, so the number of
/// clients bounds the queue.
pub struct Workers {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// Maximum number of jobs that run at once, apart from stalled ones.
    max_running: usize,
    queue: Mutex<Queue>,
    added: Condvar,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    /// When each running job began, oldest first.
    running: Vec<Instant>,
    ended: bool,
}

impl Workers {
    /// Starts the threads for `count` jobs at a time.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn start(count: usize) -> io::Result<Workers> {
        let shared = Arc::new(Shared { max_running: count, ..Shared::default() });
        let workers = Workers { shared };
        for _ in 0..count + SPARE_THREADS {
            let shared = Arc::clone(&workers.shared);
            Builder::new().name("ferric-long".into()).spawn(move || shared.work())?;
        }
        Ok(workers)
    }

    /// Queues a job.
    pub fn run(&self, job: impl FnOnce() + Send + 'static) {
        self.shared.queue.lock().jobs.push_back(Box::new(job));
        self.shared.added.notify_one();
    }
}

impl Drop for Workers {
    /// Lets the threads exit after the queued jobs. It does not wait for them, because a script may
    /// never end.
    fn drop(&mut self) {
        self.shared.queue.lock().ended = true;
        self.shared.added.notify_all();
    }
}

impl Shared {
    fn work(&self) {
        watchdog::watch_thread();
        let mut queue = self.queue.lock();
        loop {
            let now = Instant::now();
            if queue.jobs.is_empty() {
                if queue.ended {
                    return;
                }
                self.added.wait(&mut queue);
            } else if let Some(at) = self.next_start(&queue).filter(|at| *at > now) {
                self.added.wait_until(&mut queue, at);
            } else if let Some(job) = queue.jobs.pop_front() {
                queue.running.push(now);
                if !queue.jobs.is_empty() {
                    // This thread may have been the only one that waited for a job to stall.
                    self.added.notify_one();
                }
                watchdog::progress();
                MutexGuard::unlocked(&mut queue, job);
                if let Some(own) = queue.running.iter().position(|began| *began == now) {
                    queue.running.remove(own);
                }
            }
        }
    }

    /// When enough running jobs will count as stalled for another to start. `None` if a slot is
    /// free.
    fn next_start(&self, queue: &Queue) -> Option<Instant> {
        let index = queue.running.len().checked_sub(self.max_running)?;
        queue.running.get(index).map(|began| *began + STALL_TIME)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use ferric_test_support::Receive;

    use super::*;

    #[test]
    #[ignore = "slow"]
    fn a_job_runs_although_endless_ones_occupy_all_workers() {
        let workers = Workers::start(2).expect("threads");
        let endless = [(); 3].map(|()| {
            let (end, ended) = channel::<()>();
            workers.run(move || _ = ended.recv());
            end
        });
        let (tell, told) = channel();
        workers.run(move || _ = tell.send(()));
        told.receive("the job");
        drop(endless);
    }
}

//! What the operating system knows of a thread.

use std::time::Duration;

/// Tells the calling thread from all others that are running. It is even, and never 0.
#[inline(always)]
pub(super) fn thread_tag() -> usize {
    // SAFETY: the function has no preconditions.
    unsafe { libc::pthread_self() as usize }
}

/// A thread as the operating system knows it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SystemThread {
    /// The number that debuggers and `/proc` show.
    pub id: Option<u32>,
    #[cfg(target_os = "linux")]
    clock: Option<libc::clockid_t>,
}

#[cfg(target_os = "linux")]
impl SystemThread {
    pub fn current() -> SystemThread {
        let mut clock = 0;
        // SAFETY: the calling thread is alive, and `clock` is a place for the result.
        let (id, status) = unsafe {
            (libc::gettid(), libc::pthread_getcpuclockid(libc::pthread_self(), &raw mut clock))
        };
        SystemThread { id: id.try_into().ok(), clock: (status == 0).then_some(clock) }
    }

    /// The processor time that the thread has used; `None` once it has ended.
    pub fn processor_time(&self) -> Option<Duration> {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: `time` is a place for the result. The kernel refuses the clock of a thread that
        // has ended.
        let status = unsafe { libc::clock_gettime(self.clock?, &raw mut time) };
        (status == 0).then(|| Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
    }

    /// How often the thread has slept in the kernel, for example in a read from a socket.
    pub fn sleeps(&self) -> Option<u64> {
        let status =
            std::fs::read_to_string(format!("/proc/self/task/{}/status", self.id?)).ok()?;
        let count =
            status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?;
        count.trim().parse().ok()
    }
}

/// Without a thread's processor time, an endless loop is not noticed.
#[cfg(not(target_os = "linux"))]
impl SystemThread {
    pub fn current() -> SystemThread {
        SystemThread::default()
    }

    pub fn processor_time(&self) -> Option<Duration> {
        None
    }

    pub fn sleeps(&self) -> Option<u64> {
        None
    }
}

//! Confines threads that mostly wait for each other to one processor. Waking a thread on another
//! one takes an interrupt, and so does unmapping its memory. In a virtual machine, that doubles the
//! cost of opening and closing a store.

use ferric_runtime::thread;

/// Restores the thread's processors when it is dropped.
#[must_use = "the thread is confined until this is dropped"]
pub struct OneProcessor(Option<os::Processors>);

/// Confines the calling thread, and the threads that it starts, to its current processor. Tests of
/// races do not call this, and `FERRIC_TEST_THREADS=real` turns it off.
pub fn one_processor() -> OneProcessor {
    // The first call counts the processors, and recovery should use as many threads as usual.
    thread::parallelism();
    OneProcessor((!super::wants_real_threads()).then(os::confine).flatten())
}

impl Drop for OneProcessor {
    fn drop(&mut self) {
        self.0.iter().for_each(os::allow);
    }
}

#[cfg(target_os = "linux")]
mod os {
    pub type Processors = libc::cpu_set_t;

    /// Returns the processors that the thread had before.
    pub fn confine() -> Option<Processors> {
        // SAFETY: zeros are an empty set, the size is that of a set, and the index is within one.
        let (before, only) = unsafe {
            let (mut before, mut only): (Processors, Processors) = std::mem::zeroed();
            let current = usize::try_from(libc::sched_getcpu()).ok()?;
            let is_known = libc::sched_getaffinity(0, size_of::<Processors>(), &mut before) == 0;
            if !is_known || current >= 8 * size_of::<Processors>() {
                return None;
            }
            libc::CPU_SET(current, &mut only);
            (before, only)
        };
        allow(&only);
        Some(before)
    }

    /// A failure only costs time.
    pub fn allow(processors: &Processors) {
        // SAFETY: the pointer and the size are those of one set.
        unsafe { libc::sched_setaffinity(0, size_of::<Processors>(), processors) };
    }
}

#[cfg(not(target_os = "linux"))]
mod os {
    pub struct Processors;

    pub fn confine() -> Option<Processors> {
        None
    }

    pub fn allow(_: &Processors) {}
}

//! Direct writes with `RWF_DSYNC`, several at a time, on a ring of their own.

use std::any::Any;
use std::collections::VecDeque;
use std::io::{Error, Result};
use std::os::fd::{AsRawFd, RawFd};
use std::sync::atomic::Ordering;
use std::time::Duration;

use io_uring::{IoUring, opcode, types};

use super::ring::MAX_TRANSFER;
use super::{InFlight, UringFile};
use crate::{File, MAX_QUEUED_WRITES, QueuedWrite, Submission, WriteQueue};

pub(super) struct UringWrites {
    ring: IoUring,
    /// The writes that the kernel has taken.
    running: Vec<QueuedWrite>,
    /// Those that were made with system calls instead.
    finished: VecDeque<(u64, Result<()>)>,
    /// The kernel has refused an entry, which is still queued: nothing may be submitted again.
    is_retired: bool,
}

fn uring_file(file: &dyn File) -> Option<&UringFile> {
    (file as &dyn Any).downcast_ref()
}

/// The descriptor through which one write alone is durable.
fn direct_descriptor(file: &dyn File) -> Option<RawFd> {
    let file = uring_file(file)?;
    let is_enough = file.trusts_dsync
        && file.dsync.load(Ordering::Relaxed)
        && !file.shared.unsynced.contains(file.id);
    file.direct.get()?.as_ref().filter(|_| is_enough).map(AsRawFd::as_raw_fd)
}

/// The direct file of a write, and the count of its writes.
fn in_flight(write: &QueuedWrite) -> Option<(&InFlight, &std::fs::File)> {
    let file = uring_file(&*write.file)?;
    Some((&file.in_flight, file.direct.get()?.as_ref()?))
}

fn end_flight(write: &QueuedWrite) {
    if let Some((count, file)) = in_flight(write) {
        count.end(file);
    }
}

fn write_now(write: &QueuedWrite, skipped: usize) -> Result<()> {
    let offset = write.offset + skipped as u64;
    write.file.write_frames(&write.bytes()[skipped..], offset, Submission::Inline)
}

/// The outcome of a write for which the kernel has reported `result`.
fn conclude(write: &QueuedWrite, result: i32) -> Result<()> {
    use libc::{EAGAIN, ECANCELED, EINTR, EINVAL, EOPNOTSUPP};
    match usize::try_from(result).map_err(|_| result.wrapping_neg()) {
        Ok(written) if written >= write.bytes().len() => Ok(()),
        Ok(written) => write_now(write, written),
        // The write was not carried out.
        Err(EAGAIN | EINTR | ECANCELED | EINVAL | EOPNOTSUPP) => write_now(write, 0),
        Err(errno) => {
            uring_file(&*write.file).inspect(|file| file.mark_unsynced());
            Err(Error::from_raw_os_error(errno))
        }
    }
}

impl UringWrites {
    pub(super) fn open() -> Result<UringWrites> {
        let ring = IoUring::new(MAX_QUEUED_WRITES as u32)?;
        Ok(UringWrites { ring, running: Vec::new(), finished: VecDeque::new(), is_retired: false })
    }

    /// Gives a write to the kernel, or returns it.
    fn start(&mut self, write: QueuedWrite) -> Option<QueuedWrite> {
        let has_room = !self.is_retired && self.running.len() < MAX_QUEUED_WRITES;
        let Some(descriptor) = direct_descriptor(&*write.file).filter(|_| has_room) else {
            return Some(write);
        };
        if !in_flight(&write).is_some_and(|(count, file)| count.begin(file)) {
            return Some(write);
        }
        let len = write.bytes().len().min(MAX_TRANSFER) as u32;
        let entry = opcode::Write::new(types::Fd(descriptor), write.bytes().as_ptr(), len)
            .offset(write.offset)
            .rw_flags(libc::RWF_DSYNC)
            .build()
            .user_data(write.tag);
        // SAFETY: `write` owns the descriptor and the boxed bytes. It stays in `running` until its
        // completion, for which `drop` waits too. If the kernel does not take the entry, the ring
        // is retired and never submits it.
        let is_queued = unsafe { self.ring.submission().push(&entry) }.is_ok();
        // Whatever the call returns, the queue shows whether the entry was taken.
        drop(self.ring.submit());
        self.is_retired = !is_queued || !self.ring.submission().is_empty();
        if self.is_retired {
            end_flight(&write);
            return Some(write);
        }
        self.running.push(write);
        None
    }

    fn reap(&mut self) -> Option<(u64, Result<()>)> {
        let completion = self.ring.completion().next()?;
        let at = self.running.iter().position(|write| write.tag == completion.user_data())?;
        let write = self.running.swap_remove(at);
        end_flight(&write);
        Some((write.tag, conclude(&write, completion.result())))
    }

    /// Sleeps until a completion may have arrived. Unlike `io_uring_enter`, `ppoll` has a timeout on
    /// every kernel, and submits nothing.
    fn wait(&self, timeout: Duration) {
        let mut ring = libc::pollfd { fd: self.ring.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        let timeout =
            libc::timespec { tv_sec: timeout.as_secs() as _, tv_nsec: timeout.subsec_nanos() as _ };
        // SAFETY: both structures live during the call, and a null mask changes no signal.
        unsafe { libc::ppoll(&raw mut ring, 1, &raw const timeout, std::ptr::null()) };
    }
}

impl WriteQueue for UringWrites {
    fn accepts(&self, file: &dyn File) -> bool {
        !self.is_retired && direct_descriptor(file).is_some()
    }

    fn submit(&mut self, write: QueuedWrite) {
        if let Some(write) = self.start(write) {
            self.finished.push_back((write.tag, write_now(&write, 0)));
        }
    }

    fn complete(&mut self, timeout: Option<Duration>) -> Option<(u64, Result<()>)> {
        let mut finished = self.finished.pop_front().or_else(|| self.reap());
        while finished.is_none() && !self.running.is_empty() && timeout != Some(Duration::ZERO) {
            self.wait(timeout.unwrap_or(Duration::from_secs(1)));
            finished = self.reap();
            if timeout.is_some() {
                break;
            }
        }
        finished
    }
}

impl Drop for UringWrites {
    fn drop(&mut self) {
        while self.complete(None).is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use memmap2::MmapMut;

    use super::*;
    use crate::uring::UringIo;
    use crate::{OpenMode, TempDir};

    fn block(file: &Arc<dyn File>, number: u8) -> QueuedWrite {
        let mut bytes = MmapMut::map_anon(4096).unwrap();
        bytes.fill(number);
        let tag = number.into();
        QueuedWrite { tag, file: Arc::clone(file), offset: tag * 4096, bytes: Box::new(bytes) }
    }

    #[test]
    fn queued_writes_arrive_also_if_they_are_cut_short_cancelled_or_refused() {
        let (Ok(io), Ok(mut queue)) = (UringIo::new(Submission::Inline), UringWrites::open())
        else {
            return ferric_test_support::skip("io-uring", "no io_uring");
        };
        let dir = TempDir::new();
        let file = io.open_file(&dir.path().join("f"), OpenMode::Create).unwrap();
        let is_direct = file.direct().is_some();
        let file: Arc<dyn File> = Arc::new(UringFile { trusts_dsync: true, ..file });
        file.write_all_at(&[5; 512], 5 * 4096).unwrap();
        assert!(!queue.accepts(&*file), "an earlier write needs a sync");
        file.sync_data().unwrap();
        assert_eq!(queue.accepts(&*file), is_direct);

        (0..3).for_each(|number| queue.submit(block(&file, number)));
        assert_eq!(queue.running.len(), if is_direct { 3 } else { 0 });
        let is_locked = || std::fs::File::open(dir.path().join("f")).unwrap().try_lock().is_err();
        assert_eq!(is_locked(), is_direct);
        queue.is_retired = true;
        queue.submit(block(&file, 3));
        let finished = std::iter::from_fn(|| queue.complete(None));
        let mut tags: Vec<u64> = finished.map(|(tag, it)| it.map(|()| tag).unwrap()).collect();
        tags.sort_unstable();
        assert_eq!(tags, [0, 1, 2, 3]);
        assert!(!is_locked());

        conclude(&block(&file, 4), -libc::ECANCELED).unwrap();
        conclude(&block(&file, 5), 512).unwrap();
        assert!(conclude(&block(&file, 6), -libc::EIO).is_err() && !queue.accepts(&*file));
        let mut found = vec![0; 6 * 4096];
        file.read_exact_at(&mut found, 0).unwrap();
        assert!(found.iter().enumerate().all(|(at, byte)| usize::from(*byte) == at / 4096));
    }
}

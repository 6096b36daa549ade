//! What both queues do before and after the kernel's part of a write.

use std::any::Any;
use std::fs;
use std::io::Result;
use std::sync::atomic::Ordering;

use super::{DirectFile, write_dsync};
use crate::uring::InFlight;
use crate::write_queue::BlockingWrites;
use crate::{File, QueuedWrite, Submission};

fn direct_file(file: &dyn File) -> Option<&DirectFile> {
    (file as &dyn Any).downcast_ref()
}

/// The descriptor through which one write alone is durable, and reports its own failure.
pub(crate) fn durable_descriptor(file: &dyn File) -> Option<&fs::File> {
    let file = direct_file(file)?;
    let is_enough = file.trusts_dsync
        && file.bypasses_cache
        && file.dsync.load(Ordering::Relaxed)
        && !file.shared.unsynced.contains(file.id);
    file.direct.get()?.as_ref().filter(|_| is_enough)
}

/// The count of a file's asynchronous writes, and the descriptor that they use.
pub(crate) fn in_flight(write: &QueuedWrite) -> Option<(&InFlight, &fs::File)> {
    let file = direct_file(&*write.file)?;
    Some((&file.in_flight, file.direct.get()?.as_ref()?))
}

/// Writes what follows the first `skipped` bytes on the calling thread.
pub(crate) fn write_now(write: &QueuedWrite, skipped: usize) -> Result<()> {
    let offset = write.offset + skipped as u64;
    write.file.write_frames(&write.bytes()[skipped..], offset, Submission::Inline)
}

/// The outcome of a write for which the kernel has reported `result`.
pub(crate) fn conclude(write: &QueuedWrite, result: Result<usize>) -> Result<()> {
    use libc::{EAGAIN, ECANCELED, EINTR, EINVAL, EOPNOTSUPP};
    match result {
        Ok(written) if written >= write.bytes().len() => Ok(()),
        Ok(written) => write_now(write, written),
        Err(error) => match error.raw_os_error() {
            // The write was not carried out.
            Some(EAGAIN | EINTR | ECANCELED | EINVAL | EOPNOTSUPP) => write_now(write, 0),
            _ => {
                direct_file(&*write.file).inspect(|file| file.mark_unsynced());
                Err(error)
            }
        },
    }
}

/// Queued writes without a ring. A thread makes only one `pwritev2`. Whatever needs a sync of the
/// whole file is left to the queue's owner, because concurrent syncs report an error to only one of
/// their callers.
pub(crate) struct DsyncWrites;

impl BlockingWrites for DsyncWrites {
    fn accepts(&self, file: &dyn File) -> bool {
        durable_descriptor(file).is_some()
    }

    fn write(write: &QueuedWrite) -> Result<usize> {
        let file = durable_descriptor(&*write.file);
        file.and_then(|file| write_dsync(file, write.bytes(), write.offset)).unwrap_or(Ok(0))
    }

    fn conclude(write: &QueuedWrite, result: Result<usize>) -> Result<()> {
        conclude(write, result)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::io::Error;
    use std::sync::Arc;

    use memmap2::MmapMut;

    use super::*;
    use crate::direct::DirectIo;
    use crate::{OpenMode, TempDir, WriteQueue};

    /// The synced file `f`, which trusts RWF_DSYNC regardless of the test's file system.
    pub(crate) fn trusting_file(io: &DirectIo, dir: &TempDir) -> Arc<dyn File> {
        let file = io.open_file(&dir.path().join("f"), OpenMode::Create).unwrap();
        file.sync_data().unwrap();
        Arc::new(DirectFile { trusts_dsync: true, bypasses_cache: true, ..file })
    }

    pub(crate) fn block(file: &Arc<dyn File>, number: u8) -> QueuedWrite {
        let mut bytes = MmapMut::map_anon(4096).unwrap();
        bytes.fill(number + 1);
        let tag = number.into();
        QueuedWrite { tag, file: Arc::clone(file), offset: tag * 4096, bytes: Box::new(bytes) }
    }

    pub(crate) fn has_blocks(file: &dyn File, count: usize) -> bool {
        let mut found = vec![0; count * 4096];
        file.read_exact_at(&mut found, 0).unwrap();
        found.iter().enumerate().all(|(at, byte)| usize::from(*byte) == at / 4096 + 1)
    }

    pub(crate) fn completed_tags(queue: &mut dyn WriteQueue) -> Vec<u64> {
        let finished = std::iter::from_fn(|| queue.complete(None));
        let mut tags: Vec<u64> = finished.map(|(tag, it)| it.map(|()| tag).unwrap()).collect();
        tags.sort_unstable();
        tags
    }

    #[test]
    fn writes_that_the_file_system_buffers_do_not_overlap() {
        let dir = TempDir::new();
        let io = DirectIo::without_ring();
        let file = io.open_file(&dir.path().join("f"), OpenMode::Create).unwrap();
        file.sync_data().unwrap();
        let file = DirectFile { trusts_dsync: true, bypasses_cache: false, ..file };
        assert!(!DsyncWrites.accepts(&file));
    }

    #[test]
    fn a_short_or_cancelled_write_is_completed_and_a_failed_one_ends_the_overlap() {
        let dir = TempDir::new();
        let file = trusting_file(&DirectIo::without_ring(), &dir);
        let is_direct = file.descriptors().unwrap().direct.is_some();
        file.write_all_at(&[2; 512], 4096).unwrap();
        assert!(durable_descriptor(&*file).is_none(), "an earlier write needs a sync");
        file.sync_data().unwrap();
        assert_eq!(durable_descriptor(&*file).is_some(), is_direct);

        let failure = |errno| Err(Error::from_raw_os_error(errno));
        conclude(&block(&file, 0), failure(libc::ECANCELED)).unwrap();
        conclude(&block(&file, 1), Ok(512)).unwrap();
        assert!(has_blocks(&*file, 2));
        assert!(conclude(&block(&file, 2), failure(libc::EIO)).is_err());
        assert!(durable_descriptor(&*file).is_none());
    }
}

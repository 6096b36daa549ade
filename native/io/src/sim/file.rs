//! An open file of the simulated disk.

use std::io::{Error, ErrorKind, Result};

use ferric_runtime::sim;
use xxhash_rust::xxh3::xxh3_64;

use super::super::{Descriptors, Mapping, Submission};
use super::disk::Disk;
use super::fault::Fault;
use super::inode::Inode;
use super::names::InodeId;
use super::{CallKind, File, SimIo};

/// A handle of a file, which lives on without a name until the handle drops.
pub(super) struct SimFile {
    io: SimIo,
    inode: InodeId,
    writable: bool,
}

impl SimFile {
    /// A handle that [`Disk::opened`] has counted already.
    pub(super) fn new(io: SimIo, inode: InodeId, writable: bool) -> Self {
        Self { io, inode, writable }
    }

    fn query<T>(&self, ask: impl FnOnce(&Inode) -> Result<T>) -> Result<T> {
        self.io.call(CallKind::Query, |disk, _| ask(disk.inode(self.inode)))
    }

    fn change(
        &self,
        change: impl FnOnce(&mut Disk, InodeId, Option<Fault>) -> Result<()>,
    ) -> Result<()> {
        self.io.call(CallKind::Write, |disk, fault| {
            if !self.writable {
                return Err(Error::from_raw_os_error(libc::EBADF));
            }
            change(disk, self.inode, fault)
        })
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        self.io.0.disk.lock().closed(self.inode);
    }
}

impl File for SimFile {
    fn len(&self) -> Result<u64> {
        self.query(|inode| Ok(inode.current().len()))
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        sim::record((self.inode, offset, buf.len()));
        self.io.call(CallKind::Query, |disk, _| disk.read(self.inode, buf, offset))
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> Result<()> {
        sim::record((self.inode, offset, xxh3_64(buf)));
        self.change(|disk, inode, fault| disk.write(inode, buf, offset, fault))
    }

    fn write_durable(&self, buf: &[u8], offset: u64) -> Result<()> {
        self.write_all_at(buf, offset)?;
        self.sync_data()
    }

    fn write_frames(&self, buf: &[u8], offset: u64, _: Submission) -> Result<()> {
        if let Some(latency) = self.io.latency(offset) {
            ferric_runtime::thread::sleep(latency);
        }
        self.write_durable(buf, offset)
    }

    fn sync_data(&self) -> Result<()> {
        self.io.call(CallKind::Sync, |disk, fault| disk.sync(self.inode, fault))
    }

    fn fill_zero(&self, len: u64) -> Result<()> {
        self.change(|disk, inode, fault| disk.fill_zero(inode, len, fault))?;
        self.sync_data()
    }

    fn allocate(&self, len: u64) -> Result<()> {
        self.change(|disk, inode, fault| disk.allocate(inode, len, fault))
    }

    /// A real mapping fails when a bad block is touched. This one panics at once.
    fn map(&self, len: u64) -> Result<Mapping> {
        self.io.call(CallKind::Query, |disk, _| {
            if disk.limits.unmapped {
                return Err(Error::from_raw_os_error(libc::ENODEV));
            }
            if disk.inode(self.inode).current().len() < len {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            let mut bytes = vec![0; len as usize];
            let outcome = disk.read(self.inode, &mut bytes, 0);
            assert!(outcome.is_ok(), "a process that touches a lost block is killed");
            Ok(Mapping::from_heap(bytes.into_boxed_slice()))
        })
    }

    fn descriptors(&self) -> Option<Descriptors<'_>> {
        None
    }
}

//! Read-only bytes of a file, memory-mapped or copied to the heap.

use std::fmt;
use std::fs::File as StdFile;
use std::io::{Error, ErrorKind, Result};
use std::ops::Deref;
use std::os::unix::fs::{FileExt, MetadataExt};

use memmap2::{Mmap, MmapOptions};

use super::File;
use super::errors::{Unreadable, is_unreadable};
use crate::platform::{Os, Platform, is_unsupported};

/// Buffer size for the reads that check a file before it is mapped.
const CHUNK_BYTES: usize = 1 << 20;
/// The granularity, in bytes, of the search for an unreadable block.
const BLOCK: usize = 4096;

/// The first bytes of a file as one slice, valid until dropped, even if the file is renamed or
/// removed.
///
/// A kernel mapping shares the page cache, while a heap mapping is a copy. So bytes written after
/// the mapping was made may appear in either state.
pub struct Mapping(Source);

enum Source {
    Kernel(Mmap),
    Heap(Box<[u8]>),
}

impl Mapping {
    /// Maps the first `len` bytes of `file` after checking that all of them can be read. A page
    /// fault cannot report a bad block: the kernel kills the process or retries forever. The bytes
    /// are copied instead where the file system has no mappings, like some user-space and network
    /// file systems.
    ///
    /// # Errors
    /// [`Unreadable`] for the first block that cannot be read. `UnexpectedEof` when the file is
    /// shorter.
    pub fn read(file: &dyn File, len: u64) -> Result<Mapping> {
        let mut chunk = vec![0; CHUNK_BYTES.min(usize::try_from(len).unwrap_or(CHUNK_BYTES))];
        for offset in (0..len).step_by(CHUNK_BYTES) {
            let chunk = &mut chunk[..CHUNK_BYTES.min((len - offset) as usize)];
            file.read_exact_at(chunk, offset)
                .or_else(|error| locate(file, chunk, offset, error))?;
        }
        match file.map(len) {
            Err(error) if has_no_mappings(&error) => {
                let mut bytes = vec![0; len as usize].into_boxed_slice();
                file.read_exact_at(&mut bytes, 0)?;
                Ok(Self::from_heap(bytes))
            }
            outcome => outcome,
        }
    }

    /// Maps the first `len` bytes of `file` and brings them in (`MAP_POPULATE`).
    ///
    /// # Errors
    /// `UnexpectedEof` when the file is shorter: a page past the end of a file cannot be touched.
    pub(super) fn of_file(file: &StdFile, len: u64) -> Result<Self> {
        let metadata = file.metadata()?;
        if metadata.len() < len {
            return Err(Error::new(ErrorKind::UnexpectedEof, "mapping past the end of the file"));
        }
        if len == 0 {
            return Ok(Self::from_heap(Box::default()));
        }
        let len = usize::try_from(len)
            .map_err(|_| Error::new(ErrorKind::InvalidInput, "mapping exceeds address space"))?;
        if metadata.blocks() * 512 < metadata.len() && Os::fills_mapped_holes(file) {
            let mut bytes = vec![0; len].into_boxed_slice();
            file.read_exact_at(&mut bytes, 0)?;
            return Ok(Self::from_heap(bytes));
        }
        let mut options = MmapOptions::new();
        options.len(len).populate();
        // SAFETY: a map of a file is sound while the bytes read through it do not change and the
        // file is not shortened. The caller of `File::map` guarantees both, the lock on the data
        // directory keeps other processes out, and `len` was checked above.
        let map = unsafe { options.map(file)? };
        Os::populate(&map);
        Ok(Self(Source::Kernel(map)))
    }

    /// Wraps bytes that are in memory already.
    pub(super) fn from_heap(bytes: Box<[u8]>) -> Self {
        Self(Source::Heap(bytes))
    }

    /// The mapped bytes.
    #[must_use]
    pub fn as_slice(&self) -> &[u8] {
        match &self.0 {
            Source::Kernel(map) => map,
            Source::Heap(bytes) => bytes,
        }
    }
}

impl Deref for Mapping {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.as_slice()
    }
}

impl AsRef<[u8]> for Mapping {
    fn as_ref(&self) -> &[u8] {
        self.as_slice()
    }
}

impl fmt::Debug for Mapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match &self.0 {
            Source::Kernel(_) => "kernel",
            Source::Heap(_) => "heap",
        };
        f.debug_struct("Mapping").field("kind", &kind).field("len", &self.len()).finish()
    }
}

/// Finds the block that made the read of `chunk` at `offset` fail. An error that does not recur is
/// ignored.
fn locate(file: &dyn File, chunk: &mut [u8], offset: u64, error: Error) -> Result<()> {
    if !is_unreadable(&error) {
        return Err(error);
    }
    for (number, block) in chunk.chunks_mut(BLOCK).enumerate() {
        let offset = offset + (number * BLOCK) as u64;
        file.read_exact_at(block, offset).map_err(|source| Unreadable { offset, source })?;
    }
    Ok(())
}

/// Whether the error means that this file system cannot map files at all.
fn has_no_mappings(error: &Error) -> bool {
    let refusals = [libc::ENODEV, libc::EACCES, libc::EPERM, libc::EINVAL];
    is_unsupported(error) || error.raw_os_error().is_some_and(|errno| refusals.contains(&errno))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::sim::SimIo;
    use super::super::{Io, OpenMode};
    use super::*;

    #[test]
    fn mapping_crosses_threads() {
        fn assert_send_sync<T: Send + Sync>() {}
        assert_send_sync::<Mapping>();
    }

    #[test]
    fn heap_mapping_is_its_bytes() {
        let mapping = Mapping::from_heap(Box::from(&b"abc"[..]));
        assert_eq!(&*mapping, b"abc");
        assert_eq!(mapping.len(), 3);
        assert!(format!("{mapping:?}").contains("heap"));
    }

    #[test]
    fn a_block_that_cannot_be_read_is_named_and_not_touched() {
        let (io, path) = (SimIo::new(), Path::new("/f"));
        let file = io.open(path, OpenMode::Create).unwrap();
        file.write_all_at(&vec![7; CHUNK_BYTES + 9 * BLOCK], 0).unwrap();
        let bad = (CHUNK_BYTES + 3 * BLOCK) as u64;
        io.lose_block(path, bad + 5).unwrap();
        let error = Mapping::read(&*file, (CHUNK_BYTES + 9 * BLOCK) as u64).unwrap_err();
        assert_eq!(Unreadable::of(&error).map(|found| found.offset), Some(bad));
        assert!(error.to_string().contains(&bad.to_string()), "{error}");
        assert!(Mapping::read(&*file, bad).unwrap().iter().all(|byte| *byte == 7));
    }

    /// Allocating the hole would kill the process on a full tmpfs.
    #[test]
    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    fn mapping_a_hole_takes_no_space_on_a_tmpfs() {
        let path = format!("/dev/shm/ferric-mapping-{}", std::process::id());
        let file = StdFile::create_new(&path).unwrap();
        std::fs::remove_file(path).unwrap();
        file.write_all_at(b"end", CHUNK_BYTES as u64).unwrap();
        let blocks = file.metadata().unwrap().blocks();
        let mapping = Mapping::of_file(&file, CHUNK_BYTES as u64 + 3).unwrap();
        assert!(mapping[..CHUNK_BYTES].iter().all(|byte| *byte == 0) && mapping.ends_with(b"end"));
        assert_eq!(file.metadata().unwrap().blocks(), blocks);
    }

    #[test]
    fn a_file_is_copied_where_none_can_be_mapped() {
        let io = SimIo::new();
        let file = io.open(Path::new("/f"), OpenMode::Create).unwrap();
        file.write_all_at(b"abc", 0).unwrap();
        io.refuse_mappings();
        assert_eq!(file.map(3).unwrap_err().raw_os_error(), Some(libc::ENODEV));
        assert_eq!(&*Mapping::read(&*file, 3).unwrap(), b"abc");
        assert_eq!(Mapping::read(&*file, 4).unwrap_err().kind(), ErrorKind::UnexpectedEof);
    }
}

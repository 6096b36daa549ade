//! A file read through a small buffer.

use std::io::{Error, ErrorKind};
use std::ops::Range;

use ferric_io::File;

/// Bytes per read, and the smaller size used after a failed read so that one bad sector does not
/// hide its neighbors.
const CHUNK_BYTES: u64 = 1 << 20;
const RETRY_BYTES: u64 = 4096;

/// A failed read.
#[derive(Debug)]
pub(crate) struct Unreadable {
    /// Byte offset in the file.
    pub offset: u64,
    pub error: Error,
}

impl Unreadable {
    /// A short description.
    pub(crate) fn what(&self) -> String {
        if self.error.kind() == ErrorKind::UnexpectedEof {
            "the file ends here".into()
        } else {
            format!("it cannot be read: {}", self.error)
        }
    }
}

/// Reads a file in chunks, mostly sequentially.
pub(crate) struct Window<'f> {
    file: &'f dyn File,
    len: u64,
    buffer: Vec<u8>,
    at: u64,
    /// The last small chunk that could not be read.
    failed: Range<u64>,
}

impl<'f> Window<'f> {
    /// The first `len` bytes of `file`.
    pub(crate) fn new(file: &'f dyn File, len: u64) -> Window<'f> {
        Window { file, len, buffer: Vec::new(), at: 0, failed: 0..0 }
    }

    /// `offset`, or the end of its chunk if reading that has just failed.
    pub(crate) fn skip_failed(&self, offset: u64) -> u64 {
        if self.failed.contains(&offset) { self.failed.end } else { offset }
    }

    /// Where the readable part ends.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Between 1 and `max_len` bytes at `offset`.
    ///
    /// # Errors
    /// There are none, or the device says so.
    pub(crate) fn chunk(&mut self, offset: u64, max_len: u64) -> Result<&[u8], Unreadable> {
        let held = self.at..self.at + self.buffer.len() as u64;
        if !held.contains(&offset) {
            self.fill(offset)?;
        }
        let from = (offset - self.at) as usize;
        let to = self.buffer.len().min(from.saturating_add(max_len as usize));
        Ok(&self.buffer[from..to])
    }

    /// The `N` bytes at `offset`.
    ///
    /// # Errors
    /// As [`Window::chunk`].
    pub(crate) fn array<const N: usize>(&mut self, offset: u64) -> Result<[u8; N], Unreadable> {
        let mut out = [0; N];
        let mut filled = 0;
        while filled < N {
            let chunk = self.chunk(offset + filled as u64, (N - filled) as u64)?;
            out[filled..filled + chunk.len()].copy_from_slice(chunk);
            filled += chunk.len();
        }
        Ok(out)
    }

    /// Passes the bytes from `from` to `to` to `visit`, in chunks.
    ///
    /// # Errors
    /// As [`Window::chunk`].
    pub(crate) fn each_chunk(
        &mut self,
        from: u64,
        to: u64,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<(), Unreadable> {
        let mut at = from;
        while at < to {
            let chunk = self.chunk(at, to - at)?;
            visit(chunk);
            at += chunk.len() as u64;
        }
        Ok(())
    }

    fn fill(&mut self, offset: u64) -> Result<(), Unreadable> {
        let left = self.len.saturating_sub(offset);
        if left == 0 {
            return Err(Unreadable { offset, error: ErrorKind::UnexpectedEof.into() });
        }
        let small = left.min(RETRY_BYTES - offset % RETRY_BYTES);
        self.load(offset, left.min(CHUNK_BYTES))
            .or_else(|_| self.load(offset, small))
            .inspect_err(|_| self.failed = offset..offset + small)
            .map_err(|error| Unreadable { offset, error })
    }

    fn load(&mut self, offset: u64, len: u64) -> Result<(), Error> {
        self.at = offset;
        self.buffer.resize(len as usize, 0);
        let outcome = self.file.read_exact_at(&mut self.buffer, offset);
        if outcome.is_err() {
            self.buffer.clear();
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ferric_io::sim::{Fault, SimIo};
    use ferric_io::{Io, OpenMode};
    use std::path::Path;

    #[test]
    fn bytes_around_an_unreadable_range_are_read() {
        let io = SimIo::new();
        let file = io.open(Path::new("/f"), OpenMode::Create).unwrap();
        let bytes: Vec<u8> = (0..20_000u32).map(|n| n as u8).collect();
        file.write_all_at(&bytes, 0).unwrap();
        let mut window = Window::new(&*file, 20_000);
        io.fail_at(io.calls() + 1, Fault::Eio);
        assert_eq!(window.array(4095).unwrap(), [bytes[4095], bytes[4096], bytes[4097]]);
        io.fail_at(io.calls() + 1, Fault::Eio);
        io.fail_at(io.calls() + 2, Fault::Eio);
        window = Window::new(&*file, 20_000);
        assert_eq!(window.chunk(100, 5).unwrap_err().offset, 100);
        assert_eq!(window.chunk(100, 5).unwrap(), &bytes[100..105]);
        assert!(window.chunk(20_000, 1).unwrap_err().what().contains("ends here"));
        assert!(window.array::<8>(19_995).is_err());
        let mut all = Vec::new();
        window.each_chunk(0, 20_000, |chunk| all.extend_from_slice(chunk)).unwrap();
        assert_eq!(all, bytes);
    }
}

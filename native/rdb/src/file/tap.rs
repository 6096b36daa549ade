//! The byte source of a file reader.

use std::io::{self, BufRead, BufReader, Read};

use crate::CRC;

/// Bytes of a compressed part that are decompressed at a time.
const PART_BUFFER_BYTES: usize = 64 << 10;

/// An input that counts and checksums the bytes read from it.
pub(super) struct Tap<R> {
    file: R,
    /// Bytes read from the file's buffer. They are checksummed and consumed in one batch, because
    /// doing that for each string would take longer than reading it.
    taken: usize,
    digest: crc::Digest<'static, u64, crc::Table<16>>,
    /// The file offset of the start of the buffer.
    start: u64,
    /// The decompressed stream of the current compressed part (Dragonfly).
    part: Option<BufReader<Box<dyn Read + Send>>>,
    /// Bytes that were pushed back to be read again, and how many of them have been.
    unread: (Vec<u8>, usize),
}

impl<R: BufRead> Tap<R> {
    pub(super) fn new(file: R) -> Tap<R> {
        let unread = (Vec::new(), 0);
        Tap { file, taken: 0, digest: CRC.digest(), start: 0, part: None, unread }
    }

    /// Bytes of the file read so far.
    pub(super) fn position(&self) -> u64 {
        self.start + self.taken as u64
    }

    /// The checksum of the bytes read so far.
    pub(super) fn sum(&mut self) -> io::Result<u64> {
        self.consume_taken()?;
        Ok(self.digest.clone().finalize())
    }

    /// The underlying input, positioned after the bytes that were read.
    pub(super) fn into_inner(mut self) -> R {
        // This only touches buffered bytes, so it cannot fail.
        let _ = self.consume_taken();
        self.file
    }

    /// Reads from `part` until `leave` is called.
    pub(super) fn enter(&mut self, part: Box<dyn Read + Send>) {
        self.part = Some(BufReader::with_capacity(PART_BUFFER_BYTES, part));
    }

    /// Returns to the file. False if no compressed part was being read.
    pub(super) fn leave(&mut self) -> bool {
        self.part.take().is_some()
    }

    /// Pushes back bytes that were read, so that they are read next.
    pub(super) fn unread(&mut self, bytes: Vec<u8>) {
        self.unread = (bytes, 0);
    }

    fn consume_taken(&mut self) -> io::Result<()> {
        if self.taken > 0 {
            self.digest.update(&self.file.fill_buf()?[..self.taken]);
            self.file.consume(self.taken);
            self.start += self.taken as u64;
            self.taken = 0;
        }
        Ok(())
    }
}

impl<R: BufRead> BufRead for Tap<R> {
    #[inline]
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.taken > 0 && self.taken == self.file.fill_buf()?.len() {
            self.consume_taken()?;
        }
        let (unread, used) = &self.unread;
        if *used < unread.len() {
            return Ok(&unread[*used..]);
        }
        if let Some(part) = &mut self.part {
            return part.fill_buf();
        }
        Ok(&self.file.fill_buf()?[self.taken..])
    }

    #[inline]
    fn consume(&mut self, count: usize) {
        let (unread, used) = &mut self.unread;
        if *used < unread.len() {
            *used += count;
            if *used == unread.len() {
                self.unread = (Vec::new(), 0);
            }
        } else if let Some(part) = &mut self.part {
            part.consume(count);
        } else {
            self.taken += count;
        }
    }
}

impl<R: BufRead> Read for Tap<R> {
    #[inline]
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}

impl<R> std::fmt::Debug for Tap<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tap").field("start", &self.start).finish_non_exhaustive()
    }
}

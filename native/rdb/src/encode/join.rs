//! Joins RDB files of one version into one file, as they are being written.

use std::io::{self, Write};

use crate::CRC;
use crate::file::END;

/// The magic and the version, and the end mark with the checksum.
const HEAD_BYTES: usize = 9;
const TAIL_BYTES: usize = 9;

/// Passes on the files that are written to it, without the tails and heads between them. The files
/// must not have a key or a function library in common.
pub struct Joiner<W> {
    sink: W,
    checksum: crc::Digest<'static, u64, crc::Table<16>>,
    /// Bytes of the current file's head that have yet to be skipped.
    skipped: usize,
    /// The last bytes, which may be the current file's tail.
    held: Vec<u8>,
}

impl<W: Write> Joiner<W> {
    /// Writes nothing yet.
    pub fn new(sink: W) -> Joiner<W> {
        Joiner { sink, checksum: CRC.digest(), skipped: 0, held: Vec::new() }
    }

    /// Call it after each file.
    ///
    /// # Errors
    /// The file is incomplete.
    pub fn end_part(&mut self) -> io::Result<()> {
        let tail = std::mem::take(&mut self.held);
        self.skipped = HEAD_BYTES;
        match tail.len() == TAIL_BYTES && tail[0] == END {
            true => Ok(()),
            false => Err(io::Error::other("a part of the file is incomplete")),
        }
    }

    /// Ends the joined file.
    ///
    /// # Errors
    /// Any error of the sink.
    pub fn finish(&mut self) -> io::Result<()> {
        self.pass(&[END])?;
        self.sink.write_all(&self.checksum.clone().finalize().to_le_bytes())?;
        self.sink.flush()
    }

    fn pass(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.checksum.update(bytes);
        self.sink.write_all(bytes)
    }
}

impl<W: Write> Write for Joiner<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (head, rest) = bytes.split_at(self.skipped.min(bytes.len()));
        self.skipped -= head.len();
        let (body, last) = rest.split_at(rest.len().saturating_sub(TAIL_BYTES));
        let excess = (self.held.len() + last.len()).saturating_sub(TAIL_BYTES);
        let earlier: Vec<u8> = self.held.drain(..excess).collect();
        self.pass(&earlier)?;
        self.pass(body)?;
        self.held.extend_from_slice(last);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(body: &[u8]) -> Vec<u8> {
        let bytes = [b"REDIS0011", body, &[END]].concat();
        [&bytes[..], &CRC.checksum(&bytes).to_le_bytes()].concat()
    }

    #[test]
    fn files_are_joined_however_their_writes_are_divided() {
        for size in 1..40 {
            let mut joiner = Joiner::new(Vec::new());
            for body in [&b"the first body"[..], b"", b"!"] {
                file(body).chunks(size).for_each(|it| joiner.write_all(it).expect("written"));
                joiner.end_part().expect("complete");
            }
            joiner.finish().expect("written");
            assert_eq!(joiner.sink, file(b"the first body!"));
            joiner.write_all(&file(b"cut")[..15]).expect("written");
            assert!(joiner.end_part().is_err());
        }
    }
}

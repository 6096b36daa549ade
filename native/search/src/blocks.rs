//! A byte stream in checksummed blocks, for saved indexes and partial results.
//!
//! A block is its length (4 bytes), the XXH3 of its contents seeded with its number (8 bytes) and
//! the contents. An empty block ends the stream. Integers are little-endian. A reader verifies each
//! block before it returns any of its bytes.

use std::io::{self, Read, Write};

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Small enough to stay in the processor's cache between the checksum and the copy.
const MAX_BLOCK_BYTES: usize = 256 << 10;

/// The error for bytes that no writer has produced.
pub(crate) fn corrupt(cause: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid search data: {cause}"))
}

/// Fails as [`corrupt`] unless `condition` holds.
pub(crate) fn ensure(condition: bool, cause: &str) -> io::Result<()> {
    if condition { Ok(()) } else { Err(corrupt(cause)) }
}

pub(crate) struct BlockWriter<'w> {
    out: &'w mut dyn Write,
    block: Vec<u8>,
    number: u64,
}

impl<'w> BlockWriter<'w> {
    pub fn new(out: &'w mut dyn Write) -> BlockWriter<'w> {
        BlockWriter { out, block: Vec::new(), number: 0 }
    }

    pub fn u32(&mut self, number: u32) -> io::Result<()> {
        self.write_all(&number.to_le_bytes())
    }

    pub fn u64(&mut self, number: u64) -> io::Result<()> {
        self.write_all(&number.to_le_bytes())
    }

    pub fn count(&mut self, count: usize) -> io::Result<()> {
        self.u32(u32::try_from(count).map_err(io::Error::other)?)
    }

    pub fn string(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.count(bytes.len())?;
        self.write_all(bytes)
    }

    pub fn list<T>(
        &mut self,
        items: &[T],
        mut item: impl FnMut(&mut Self, &T) -> io::Result<()>,
    ) -> io::Result<()> {
        self.count(items.len())?;
        items.iter().try_for_each(|each| item(self, each))
    }

    pub fn finish(mut self) -> io::Result<()> {
        if !self.block.is_empty() {
            self.write_block()?;
        }
        self.write_block()
    }

    fn write_block(&mut self) -> io::Result<()> {
        self.out.write_all(&(self.block.len() as u32).to_le_bytes())?;
        self.out.write_all(&xxh3_64_with_seed(&self.block, self.number).to_le_bytes())?;
        self.out.write_all(&self.block)?;
        self.block.clear();
        self.number += 1;
        Ok(())
    }
}

impl Write for BlockWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.block.len() == MAX_BLOCK_BYTES {
            self.write_block()?;
        }
        let taken = bytes.len().min(MAX_BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    /// Does nothing: only [`BlockWriter::finish`] makes the stream readable.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) struct BlockReader<'r> {
    input: &'r mut dyn Read,
    block: Vec<u8>,
    position: usize,
    number: u64,
}

impl<'r> BlockReader<'r> {
    pub fn new(input: &'r mut dyn Read) -> BlockReader<'r> {
        BlockReader { input, block: Vec::new(), position: 0, number: 0 }
    }

    #[inline]
    pub fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        if let Some(array) = self.block[self.position..].first_chunk() {
            self.position += N;
            return Ok(*array);
        }
        let mut array = [0; N];
        self.read_exact(&mut array)?;
        Ok(array)
    }

    pub fn u32(&mut self) -> io::Result<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub fn u64(&mut self) -> io::Result<u64> {
        self.array().map(u64::from_le_bytes)
    }

    pub fn string(&mut self) -> io::Result<Vec<u8>> {
        let len = self.u32()? as usize;
        let mut bytes = Vec::with_capacity(len.min(MAX_BLOCK_BYTES));
        self.take(len as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// A count and that many items. Memory grows only with the items that are really there.
    pub fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> io::Result<T>,
    ) -> io::Result<Vec<T>> {
        let count = self.u32()? as usize;
        let mut items = Vec::with_capacity(count.min(MAX_BLOCK_BYTES));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    pub fn finish(mut self) -> io::Result<()> {
        ensure(self.position == self.block.len(), "excess data")?;
        self.read_block()?;
        ensure(self.block.is_empty(), "excess data")
    }

    fn read_block(&mut self) -> io::Result<()> {
        let mut fill = |buffer: &mut [u8]| match self.input.read_exact(buffer) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(corrupt("truncated")),
            result => result,
        };
        let (mut len, mut checksum) = ([0; 4], [0; 8]);
        fill(&mut len)?;
        fill(&mut checksum)?;
        let len = u32::from_le_bytes(len) as usize;
        ensure(len <= MAX_BLOCK_BYTES, "oversized block")?;
        self.block.resize(len, 0);
        self.position = 0;
        fill(&mut self.block)?;
        let expected = xxh3_64_with_seed(&self.block, self.number);
        self.number += 1;
        ensure(u64::from_le_bytes(checksum) == expected, "checksum mismatch")
    }
}

impl Read for BlockReader<'_> {
    /// The contents state their own lengths, so reaching the end is an error.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position == self.block.len() && !buffer.is_empty() {
            self.read_block()?;
            ensure(!self.block.is_empty(), "truncated")?;
        }
        let count = (&self.block[self.position..]).read(buffer)?;
        self.position += count;
        Ok(count)
    }
}

//! Sequences of bits. The first bit is the lowest of the first byte.

/// The most bits that one call writes or reads in a single step.
const MAX_STEP_BITS: u32 = 56;
/// A writer's memory grows by this many bytes, because very many of them stay open.
const GROWTH_BYTES: usize = 64;

/// The lowest `len` bits of a word, for a `len` below 64.
#[inline(always)]
fn low_bits(word: u64, len: u32) -> u64 {
    word & ((1 << len) - 1)
}

/// Bits that are being written.
#[derive(Clone, Default)]
pub struct BitWriter {
    bytes: Vec<u8>,
    len: usize,
}

impl BitWriter {
    /// With memory for about this many bytes.
    pub fn with_capacity(bytes: usize) -> BitWriter {
        BitWriter { bytes: Vec::with_capacity(bytes + size_of::<u64>()), len: 0 }
    }

    /// Appends the lowest `len` bits of `bits`, for a `len` of up to 64.
    #[inline]
    pub fn put(&mut self, bits: u64, len: u32) {
        if len > MAX_STEP_BITS {
            self.put_short(bits, 32);
            self.put_short(bits >> 32, len - 32);
        } else {
            self.put_short(bits, len);
        }
    }

    #[inline]
    fn put_short(&mut self, bits: u64, len: u32) {
        let used = self.len % 8;
        let partial = if used == 0 { None } else { self.bytes.pop() };
        let word = u64::from(partial.unwrap_or(0)) | low_bits(bits, len) << used;
        if self.bytes.capacity() - self.bytes.len() < size_of::<u64>() {
            self.bytes.reserve_exact(GROWTH_BYTES.max(self.bytes.len() / 4));
        }
        self.bytes.extend_from_slice(&word.to_le_bytes());
        self.len += len as usize;
        self.bytes.truncate(self.len.div_ceil(8));
    }

    /// The number of bits.
    pub fn bit_len(&self) -> usize {
        self.len
    }

    /// The bits, padded with zeros.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.capacity()
    }
}

/// Bits that are being read. Zeros follow the last one.
pub struct BitReader<'b> {
    bytes: &'b [u8],
    position: usize,
}

impl<'b> BitReader<'b> {
    /// Starts at the first bit.
    pub fn new(bytes: &'b [u8]) -> BitReader<'b> {
        BitReader { bytes, position: 0 }
    }

    /// A word that begins with at least the next 56 bits.
    #[inline(always)]
    pub fn peek(&self) -> u64 {
        let rest = self.bytes.get(self.position / 8..).unwrap_or_default();
        let word = match rest.first_chunk() {
            Some(word) => u64::from_le_bytes(*word),
            None => rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
        };
        word >> (self.position % 8)
    }

    /// Passes over some bits.
    #[inline(always)]
    pub fn skip(&mut self, len: u32) {
        self.position += len as usize;
    }

    /// The next `len` bits, for a `len` of up to 64.
    #[inline(always)]
    pub fn take(&mut self, len: u32) -> u64 {
        if len > MAX_STEP_BITS {
            return self.take_short(32) | self.take_short(len - 32) << 32;
        }
        self.take_short(len)
    }

    #[inline(always)]
    fn take_short(&mut self, len: u32) -> u64 {
        let bits = low_bits(self.peek(), len);
        self.skip(len);
        bits
    }

    /// Whether more bits have been read than there are.
    pub fn has_overrun(&self) -> bool {
        self.position > 8 * self.bytes.len()
    }
}

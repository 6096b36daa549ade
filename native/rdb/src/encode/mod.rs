//! Writes values as redis-server 7.0 does.
//!
//! The bytes are identical to Redis's wherever the order of the elements is: for strings,
//! append-only lists, sets of integers, small hashes and sorted sets, and append-only streams. Hash
//! tables are written in the order given.

mod file;
mod group;
mod hash;
mod join;
mod list;
mod module;
mod set;
mod sorted_set;
mod stream;

pub use group::{GroupContents, GroupSource, GroupWriter};
pub use join::Joiner;
pub use list::NodeSize;
pub use module::ModuleWriter;
pub use stream::{NodeLimits, StreamWriter};

use crate::ValueType;
use crate::functions::FUNCTION;
use crate::input::{INT8, INT16, INT32, LZF};
use crate::lzf;
use crate::module::ModuleType;
use crate::packed::canonical_integer;

/// Shorter strings are not worth compressing; in bytes.
const MIN_COMPRESSED: usize = 21;

/// Minimum number of bytes that compression must save.
const MIN_SAVED: usize = 4;

/// Longest string that can be stored as an integer, in bytes.
const MAX_INTEGER: usize = 11;

/// Writes one value, or a [file](Writer::file) of them.
#[derive(Debug, Default)]
pub struct Writer {
    pub(crate) out: Vec<u8>,
    is_uncompressed: bool,
    /// See [`Writer::take_is_unportable`].
    pub(crate) is_unportable: bool,
    file: Option<Box<file::Output>>,
}

impl Writer {
    /// A writer of one value that spends no time on compression.
    pub fn uncompressed(capacity: usize) -> Writer {
        Writer { out: Vec::with_capacity(capacity), is_uncompressed: true, ..Writer::default() }
    }

    /// Whether a stream since the last call has a length that a server of the other
    /// [width](crate::packed::listpack::Width) would misread.
    pub fn take_is_unportable(&mut self) -> bool {
        std::mem::take(&mut self.is_unportable)
    }

    /// A string.
    pub fn string(&mut self, value: &[u8]) {
        self.begin(ValueType::String);
        self.put_string(value);
    }

    /// The text of a library of functions.
    pub fn library(&mut self, text: &[u8]) {
        self.out.push(FUNCTION);
        self.put_string(text);
    }

    /// A value of a module that is one string.
    pub(crate) fn module_string(mut self, module_type: &ModuleType, value: &[u8]) -> Vec<u8> {
        let mut module = self.module(module_type);
        module.string(value);
        module.end();
        self.out
    }

    /// Writes the next element of a value whose header gave the element count.
    pub fn element(&mut self, element: &[u8]) {
        self.put_string(element);
    }

    /// The encoded value, prefixed with its type byte.
    pub fn finish(self) -> Vec<u8> {
        self.out
    }

    fn begin(&mut self, value_type: ValueType) {
        self.put_type(value_type.byte());
    }

    /// Writes a number in RDB's length encoding.
    pub(crate) fn put_count(&mut self, count: u64) {
        match count {
            0..=0x3f => self.out.push(count as u8),
            0x40..=0x3fff => self.out.extend([0x40 | (count >> 8) as u8, count as u8]),
            0x4000..=0xffff_ffff => {
                self.out.push(0x80);
                self.out.extend_from_slice(&(count as u32).to_be_bytes());
            }
            _ => {
                self.out.push(0x81);
                self.out.extend_from_slice(&count.to_be_bytes());
            }
        }
    }

    /// A string: as an integer, compressed, or as it is.
    pub(crate) fn put_string(&mut self, value: &[u8]) {
        let integer = Some(value).filter(|value| value.len() <= MAX_INTEGER);
        if let Some(number) = integer.and_then(canonical_integer)
            && self.put_integer(number)
        {
            return;
        }
        let longest = if self.file.is_some() { file::MAX_COMPRESSED } else { usize::MAX };
        if (MIN_COMPRESSED..=longest).contains(&value.len()) && self.put_compressed(value) {
            return;
        }
        self.put_count(value.len() as u64);
        self.put_raw(value);
    }

    /// Returns false if the number does not fit in 32 bits.
    fn put_integer(&mut self, number: i64) -> bool {
        const SPECIAL: u8 = 0xc0;
        let wide = number.to_le_bytes();
        let (form, used) = match number {
            -0x80..=0x7f => (INT8, 1),
            -0x8000..=0x7fff => (INT16, 2),
            -0x8000_0000..=0x7fff_ffff => (INT32, 4),
            _ => return false,
        };
        self.out.push(SPECIAL | form);
        self.put_raw(&wide[..used]);
        true
    }

    /// Returns false if compression saves too little.
    fn put_compressed(&mut self, value: &[u8]) -> bool {
        let mut compressed = Vec::new();
        if self.is_uncompressed || !lzf::compress(value, value.len() - MIN_SAVED, &mut compressed) {
            return false;
        }
        self.out.push(0xc0 | LZF);
        self.put_count(compressed.len() as u64);
        self.put_count(value.len() as u64);
        self.put_raw(&compressed);
        true
    }

    /// A time or another number of 8 bytes.
    fn put_u64_le(&mut self, number: u64) {
        self.out.extend_from_slice(&number.to_le_bytes());
    }
}

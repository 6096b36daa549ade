//! The envelope of every structured object: a magic number, a version, fields and a checksum.

use ferric_engine::Format;
use ferric_engine::history::LogPosition;

use crate::{Error, Result};

const VERSION: u64 = 1;
/// The version of a chunk that has frames of format 6. Its fields are the same, but release
/// 8adf7f8a refuses it, which would otherwise append those frames to a snapshot of format 5.
const FORMAT_6_VERSION: u64 = 2;
/// The same for format 7, which release 0.5.0 refuses.
const FORMAT_7_VERSION: u64 = 3;
/// Length of the magic number, the version and the checksum.
pub(super) const ENVELOPE_BYTES: usize = 20;

pub(super) struct Encoder(Vec<u8>);

impl Encoder {
    pub(super) fn new(magic: &[u8; 8]) -> Encoder {
        Encoder::with_version(magic, VERSION)
    }

    /// For an object that only programs which know `format` may read.
    pub(super) fn for_format(magic: &[u8; 8], format: Format) -> Encoder {
        let version = match format {
            Format::V4 | Format::V5 => VERSION,
            Format::V6 => FORMAT_6_VERSION,
            Format::V7 => FORMAT_7_VERSION,
        };
        Encoder::with_version(magic, version)
    }

    fn with_version(magic: &[u8; 8], version: u64) -> Encoder {
        let mut encoder = Encoder(magic.to_vec());
        encoder.numbers([version]);
        encoder
    }

    pub(super) fn numbers(&mut self, numbers: impl IntoIterator<Item = u64>) -> &mut Encoder {
        self.0.extend(numbers.into_iter().flat_map(u64::to_le_bytes));
        self
    }

    pub(super) fn position(&mut self, position: LogPosition) -> &mut Encoder {
        self.numbers([position.frame, position.address])
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) -> &mut Encoder {
        self.numbers([bytes.len() as u64]).0.extend_from_slice(bytes);
        self
    }

    pub(super) fn finish(&mut self) -> Vec<u8> {
        let mut bytes = std::mem::take(&mut self.0);
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }
}

pub(super) struct Decoder<'a> {
    name: &'a str,
    rest: &'a [u8],
}

impl<'a> Decoder<'a> {
    /// Verifies the envelope of the object `name`.
    pub(super) fn new(name: &'a str, magic: &[u8; 8], bytes: &'a [u8]) -> Result<Decoder<'a>> {
        let Some((fields, crc)) = bytes.split_last_chunk().filter(|_| bytes.starts_with(magic))
        else {
            return Err(Error::damaged(name, "it has the wrong magic number"));
        };
        if crc32c::crc32c(fields) != u32::from_le_bytes(*crc) {
            return Err(Error::damaged(name, "checksum mismatch"));
        }
        let mut decoder = Decoder { name, rest: fields };
        decoder.take(magic.len() as u64)?;
        match decoder.number()? {
            VERSION | FORMAT_6_VERSION | FORMAT_7_VERSION => Ok(decoder),
            _ => Err(Error::TooNew(name.to_owned())),
        }
    }

    fn take(&mut self, len: u64) -> Result<&'a [u8]> {
        let split = usize::try_from(len).ok().and_then(|len| self.rest.split_at_checked(len));
        let (taken, rest) = split.ok_or_else(|| Error::damaged(self.name, "it is truncated"))?;
        self.rest = rest;
        Ok(taken)
    }

    pub(super) fn number(&mut self) -> Result<u64> {
        Ok(self.take(8)?.first_chunk().copied().map_or(0, u64::from_le_bytes))
    }

    pub(super) fn position(&mut self) -> Result<LogPosition> {
        Ok(LogPosition { frame: self.number()?, address: self.number()? })
    }

    pub(super) fn bytes(&mut self) -> Result<&'a [u8]> {
        let len = self.number()?;
        self.take(len)
    }
}

/// A fast level, because the archiver shares its processors with the clients' commands.
const ZSTD_LEVEL: i32 = 1;

pub(crate) fn compress(bytes: &[u8]) -> Result<Vec<u8>> {
    Ok(zstd::bulk::compress(bytes, ZSTD_LEVEL)?)
}

/// Verifies the checksum of `packed`, and decompresses it to exactly `len` bytes.
pub(super) fn decompress(name: &str, packed: &[u8], crc: u64, len: u64) -> Result<Vec<u8>> {
    if u64::from(crc32c::crc32c(packed)) != crc {
        return Err(Error::damaged(name, "checksum mismatch"));
    }
    let mut bytes = Vec::new();
    bytes.try_reserve_exact(len as usize).map_err(std::io::Error::other)?;
    let unpacked = zstd::bulk::Decompressor::new()?.decompress_to_buffer(packed, &mut bytes);
    match unpacked.map_err(|error| Error::damaged(name, error))? as u64 == len {
        true => Ok(bytes),
        false => Err(Error::damaged(name, "it has the wrong length")),
    }
}

//! The payloads of DUMP and RESTORE: a value, the version of the format, a checksum.

use crate::encode::Writer;
use crate::is_known;
use crate::kind::MODULE_2;
use crate::{CRC, Error, NEWEST_VERSION, Sink, ValueType, decode};

/// Bytes after the value: a 16-bit version and a 64-bit checksum, both little-endian.
const FOOTER: usize = 10;

/// The contents of a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Value<'p> {
    /// The value, prefixed with its type byte.
    pub bytes: &'p [u8],
    /// The version of the format: some types mean something else in Valkey's.
    pub version: u16,
}

impl Value<'_> {
    /// The value's encoding.
    ///
    /// # Errors
    /// The type is unknown, or denotes a module value.
    pub fn value_type(&self) -> Result<ValueType, Error> {
        ValueType::of_version(*self.bytes.first().ok_or(Error::Truncated)?, self.version)
    }

    /// Whether this is a module value.
    pub fn is_module_value(&self) -> bool {
        self.bytes.first() == Some(&MODULE_2)
    }

    /// Reads the whole value into a sink.
    ///
    /// # Errors
    /// The value is malformed or has trailing bytes, or the sink fails.
    pub fn read<S: Sink>(&self, sink: &mut S) -> Result<(), S::Error> {
        let value_type = self.value_type()?;
        let mut rest = &self.bytes[1..];
        decode::value(value_type, &mut rest, sink)?;
        if rest.is_empty() {
            Ok(())
        } else {
            Err(Error::Malformed("trailing bytes after the value").into())
        }
    }
}

/// The contents of a payload, or `None` if its version is unknown or its checksum does not match.
pub fn open(payload: &[u8]) -> Option<Value<'_>> {
    let (bytes, footer) = payload.split_at_checked(payload.len().checked_sub(FOOTER)?)?;
    let (version, sum) = footer.split_first_chunk::<2>()?;
    let version = u16::from_le_bytes(*version);
    let intact = *sum == CRC.checksum(&payload[..payload.len() - sum.len()]).to_le_bytes();
    // Version 0 was never written, but Redis accepts it.
    ((version == 0 || is_known(version)) && intact).then_some(Value { bytes, version })
}

/// The value in a payload, prefixed with its type byte. `None` as for [`open`].
pub fn verify(payload: &[u8]) -> Option<&[u8]> {
    open(payload).map(|value| value.bytes)
}

/// Reads a whole value in Redis's format, prefixed with its type byte, into a sink.
///
/// # Errors
/// As for [`Value::read`].
pub fn read<S: Sink>(value: &[u8], sink: &mut S) -> Result<(), S::Error> {
    Value { bytes: value, version: NEWEST_VERSION }.read(sink)
}

/// The payload of the value that was written.
pub fn seal(writer: Writer) -> Vec<u8> {
    let value = writer.finish();
    // A module value carries its own version, so every server that has the module should accept it.
    match value.first() {
        Some(&MODULE_2) => seal_as(value, ValueType::String.version()),
        _ => seal_bytes(value),
    }
}

/// The payload for a value in Redis's format, prefixed with its type byte.
pub fn seal_bytes(value: Vec<u8>) -> Vec<u8> {
    let value_type = value.first().and_then(|byte| ValueType::of(*byte).ok());
    let version = value_type.map_or(NEWEST_VERSION, ValueType::version);
    seal_as(value, version)
}

/// The payload for a value prefixed with its type byte, marked with this format version.
pub fn seal_as(mut value: Vec<u8>, version: u16) -> Vec<u8> {
    value.extend_from_slice(&version.to_le_bytes());
    let sum = CRC.checksum(&value);
    value.extend_from_slice(&sum.to_le_bytes());
    value
}

//! The payloads of DUMP and RESTORE: a value, the version of the format, a checksum.

use crate::encode::Writer;
use crate::is_known;
use crate::kind::MODULE_2;
use crate::{CRC, Error, NEWEST_VERSION, Sink, ValueType, decode};

/// Bytes behind the value: version, 16 bits, and checksum, 64 bits, both lowest byte first.
const FOOTER: usize = 10;

/// What is in a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Value<'p> {
    /// The value, its type in front.
    pub bytes: &'p [u8],
    /// The version of the format: some types mean something else in Valkey's.
    pub version: u16,
}

impl Value<'_> {
    /// How the value is stored.
    ///
    /// # Errors
    /// The type is not known, or that of a module's values.
    pub fn value_type(&self) -> Result<ValueType, Error> {
        ValueType::of_version(*self.bytes.first().ok_or(Error::Truncated)?, self.version)
    }

    /// Whether a module has written it.
    pub fn is_modules(&self) -> bool {
        self.bytes.first() == Some(&MODULE_2)
    }

    /// Reads it to its last byte, and hands it to a sink.
    ///
    /// # Errors
    /// It is malformed, or something is behind it; or what the sink returns.
    pub fn read<S: Sink>(&self, sink: &mut S) -> Result<(), S::Error> {
        let value_type = self.value_type()?;
        let mut rest = &self.bytes[1..];
        decode::value(value_type, &mut rest, sink)?;
        if rest.is_empty() {
            Ok(())
        } else {
            Err(Error::Malformed("there is something behind the value").into())
        }
    }
}

/// What is in a payload; `None` if its version is none that is known or the checksum does not match.
pub fn open(payload: &[u8]) -> Option<Value<'_>> {
    let (bytes, footer) = payload.split_at_checked(payload.len().checked_sub(FOOTER)?)?;
    let (version, sum) = footer.split_first_chunk::<2>()?;
    let version = u16::from_le_bytes(*version);
    let intact = *sum == CRC.checksum(&payload[..payload.len() - sum.len()]).to_le_bytes();
    // Nobody has ever written version 0, but Redis takes it.
    ((version == 0 || is_known(version)) && intact).then_some(Value { bytes, version })
}

/// The value in a payload, its type in front; `None` as for [`open`].
pub fn verify(payload: &[u8]) -> Option<&[u8]> {
    open(payload).map(|value| value.bytes)
}

/// Reads a value of Redis's with its type in front, to its last byte, and hands it to a sink.
///
/// # Errors
/// As for [`Value::read`].
pub fn read<S: Sink>(value: &[u8], sink: &mut S) -> Result<(), S::Error> {
    Value { bytes: value, version: NEWEST_VERSION }.read(sink)
}

/// The payload of the value that was written.
pub fn seal(writer: Writer) -> Vec<u8> {
    let value = writer.finish();
    // A module's value has a version of its own, so every server that has the module takes it.
    match value.first() {
        Some(&MODULE_2) => seal_as(value, ValueType::String.version()),
        _ => seal_bytes(value),
    }
}

/// The payload of a value of Redis's with its type in front.
pub fn seal_bytes(value: Vec<u8>) -> Vec<u8> {
    let value_type = value.first().and_then(|byte| ValueType::of(*byte).ok());
    let version = value_type.map_or(NEWEST_VERSION, ValueType::version);
    seal_as(value, version)
}

/// The payload of a value with its type in front, as this version of the format has it.
pub fn seal_as(mut value: Vec<u8>, version: u16) -> Vec<u8> {
    value.extend_from_slice(&version.to_le_bytes());
    let sum = CRC.checksum(&value);
    value.extend_from_slice(&sum.to_le_bytes());
    value
}

//! The file `STORE`, which identifies a data directory. It is written when the store is created,
//! and when a store of an older version is opened.

use super::{u32_at, u64_at};
use crate::format::version::Format;

const MAGIC: u64 = 0x3152_4f54_5343_5246; // "FRCSTOR1"
/// The newest version of the directory's format.
const VERSION: u32 = Format::NEWEST as u32;
/// The oldest readable version. Later versions added multi-record values (2), values in records of
/// other keys (3), and frames that mark the start of a term and carry the time (4).
const MIN_VERSION: u32 = 1;
/// Length of the file.
pub(crate) const LEN: usize = 48;

/// Offset of the flags, and the flag that a backup has until a server opens it.
const FLAGS_AT: usize = 36;
const FLAG_BACKUP: u8 = 1;

/// Identity and fixed settings of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Manifest {
    /// Random identity. Every frame carries it, so that another store's bytes are never accepted.
    pub log_id: u64,
    /// Seed of the key hash: keyed, so that clients cannot choose colliding keys.
    pub hash_seed: u64,
    /// log2 of the segment size.
    pub shift: u32,
}

/// The identity and fixed settings that all stores with a shared log have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity(pub(crate) Manifest);

impl Identity {
    /// The identity of a store whose segments have `2^shift` bytes. No unrelated store may have the
    /// same `log_id`.
    pub fn new(log_id: u64, hash_seed: u64, shift: u32) -> Identity {
        Identity(Manifest { log_id, hash_seed, shift })
    }

    /// Tells this log from all others.
    pub fn log_id(self) -> u64 {
        self.0.log_id
    }

    /// Encodes the identity for another store, always as format 4, which every node can read.
    pub fn to_bytes(self) -> [u8; LEN] {
        self.0.encode(Format::V4)
    }

    /// Decodes an identity.
    ///
    /// # Errors
    /// Says what is wrong with the bytes.
    pub fn from_bytes(bytes: &[u8]) -> Result<Identity, String> {
        Manifest::decode(bytes).map(|(manifest, _)| Identity(manifest))
    }
}

impl Manifest {
    pub(crate) fn encode(&self, format: Format) -> [u8; LEN] {
        self.encode_with(format, 0)
    }

    /// The manifest of a backup, which must have an [extent](crate::log::extent).
    pub(crate) fn encode_for_backup(&self, format: Format) -> [u8; LEN] {
        self.encode_with(format, FLAG_BACKUP)
    }

    /// Whether these bytes are the manifest of a backup.
    pub(crate) fn is_backup(bytes: &[u8]) -> bool {
        Manifest::decode(bytes).is_ok() && bytes[FLAGS_AT] & FLAG_BACKUP != 0
    }

    fn encode_with(&self, format: Format, flags: u8) -> [u8; LEN] {
        let mut out = [0u8; LEN];
        out[FLAGS_AT] = flags;
        out[0..8].copy_from_slice(&MAGIC.to_le_bytes());
        out[12..16].copy_from_slice(&(format as u32).to_le_bytes());
        out[16..24].copy_from_slice(&self.log_id.to_le_bytes());
        out[24..32].copy_from_slice(&self.hash_seed.to_le_bytes());
        out[32..36].copy_from_slice(&self.shift.to_le_bytes());
        let crc = crc32c::crc32c(&out[12..]);
        out[8..12].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Reads the file's bytes; also returns their version.
    ///
    /// # Errors
    /// Says what is wrong with them.
    pub(crate) fn decode(bytes: &[u8]) -> Result<(Manifest, u32), String> {
        if bytes.len() != LEN || u64_at(bytes, 0) != MAGIC {
            return Err("not a store manifest".into());
        }
        if crc32c::crc32c(&bytes[12..]) != u32_at(bytes, 8) {
            return Err("manifest checksum mismatch".into());
        }
        let version = u32_at(bytes, 12);
        if !(MIN_VERSION..=VERSION).contains(&version) {
            return Err(format!("format version {version}; this version reads up to {VERSION}"));
        }
        let shift = u32_at(bytes, 32);
        if !(16..=32).contains(&shift) {
            return Err(format!("segment size 2^{shift} out of range"));
        }
        let (log_id, hash_seed) = (u64_at(bytes, 16), u64_at(bytes, 24));
        Ok((Manifest { log_id, hash_seed, shift }, version))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn round_trip_and_every_flipped_bit(log_id: u64, hash_seed: u64, shift in 16u32..=32, bit in 0usize..LEN * 8) {
            let manifest = Manifest { log_id, hash_seed, shift };
            let mut bytes = manifest.encode(Format::NEWEST);
            prop_assert_eq!(Manifest::decode(&bytes), Ok((manifest, VERSION)));
            bytes[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(Manifest::decode(&bytes).is_err());
        }
    }
}

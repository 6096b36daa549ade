//! A hasher for tables whose keys are already hashes.

use std::hash::{BuildHasherDefault, Hasher};

/// Builds hashers that use the last number written as the hash.
pub(crate) type Prehashed = BuildHasherDefault<Identity>;

/// Returns its input as the hash.
#[derive(Default)]
pub(crate) struct Identity(u64);

impl Hasher for Identity {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|&byte| self.0 = self.0.rotate_left(8) ^ u64::from(byte));
    }

    fn write_u64(&mut self, n: u64) {
        self.0 = n;
    }
}

//! SHA-1 digests, which identify scripts.

use std::fmt;
use std::hash::{BuildHasherDefault, Hash, Hasher};

use sha1::{Digest as _, Sha1};

/// The SHA-1 of a script, by which clients call it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Digest([u8; 20]);

/// The hasher for maps keyed by digest. Digests are already uniformly distributed.
pub type DigestBuildHasher = BuildHasherDefault<DigestHasher>;

/// A hasher that uses the first eight bytes of a digest.
#[derive(Default)]
pub struct DigestHasher(u64);

impl Hash for Digest {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(self.0.iter().take(8).fold(0, |all, &byte| all << 8 | u64::from(byte)));
    }
}

impl Hasher for DigestHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|&byte| self.0 = self.0.rotate_left(8) ^ u64::from(byte));
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = number;
    }
}

impl Digest {
    /// Computes the digest of `bytes`.
    pub fn of(bytes: &[u8]) -> Digest {
        Digest(Sha1::digest(bytes).into())
    }

    /// Parses 40 hexadecimal digits.
    pub fn parse(text: &[u8]) -> Option<Digest> {
        let text: &[u8; 40] = text.try_into().ok()?;
        let mut bytes = [0; 20];
        // One check at the end, because branches on random digits are mispredicted.
        let mut all_bits = 0;
        for (byte, pair) in bytes.iter_mut().zip(text.as_chunks::<2>().0) {
            let high = DIGITS[usize::from(pair[0])];
            let low = DIGITS[usize::from(pair[1])];
            all_bits |= high | low;
            *byte = high << 4 | low;
        }
        (all_bits != NO_DIGIT).then_some(Digest(bytes))
    }
}

const NO_DIGIT: u8 = u8::MAX;

/// The value of each byte as a hexadecimal digit.
static DIGITS: [u8; 256] = {
    let mut digits = [NO_DIGIT; 256];
    let mut byte = 0;
    while byte < digits.len() {
        if let Some(value) = (byte as u8 as char).to_digit(16) {
            digits[byte] = value as u8;
        }
        byte += 1;
    }
    digits
};

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_round_trip() {
        let digest = Digest::of(b"");
        assert_eq!(digest.to_string(), "da39a3ee5e6b4b0d3255bfef95601890afd80709");
        assert_eq!(Digest::parse(digest.to_string().to_uppercase().as_bytes()), Some(digest));
        assert_eq!(Digest::parse(b"da39"), None);
        for at in 0..40 {
            let mut text = [b'f'; 40];
            assert!(Digest::parse(&text).is_some());
            text[at] = b'g';
            assert_eq!(Digest::parse(&text), None);
        }
    }
}

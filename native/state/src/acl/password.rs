//! Password hashes: SHA-256, as in Redis, or Argon2id (RFC 9106), which makes offline guessing far
//! slower.

use std::fmt;
use std::sync::{Arc, OnceLock};

use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use argon2::{Argon2, Params};
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq;

/// Length of a digest in hexadecimal digits.
const DIGITS: usize = 64;
/// Maximum memory (KiB) and passes of an Argon2id hash, so that a login cannot stall the server.
const MAX_MEMORY_KIB: u32 = 256 << 10;
const MAX_PASSES: u32 = 16;

/// A SHA-256 digest.
type Digest = [u8; 32];

/// A stored password hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Password {
    /// A SHA-256 digest.
    Digest(Digest),
    /// An Argon2id hash.
    Argon2Hash(Arc<Argon2Hash>),
}

/// An Argon2id hash.
#[derive(Debug)]
pub struct Argon2Hash {
    hash: PasswordHash,
    /// The password's SHA-256, cached after a successful check so that later logins are fast. It is
    /// only kept in memory.
    proven: OnceLock<Digest>,
}

impl PartialEq for Argon2Hash {
    fn eq(&self, other: &Argon2Hash) -> bool {
        self.hash == other.hash
    }
}

impl Eq for Argon2Hash {}

/// A password supplied by a client.
pub struct Candidate<'w> {
    plaintext: &'w [u8],
    digest: Digest,
}

impl Candidate<'_> {
    pub fn new(plaintext: &[u8]) -> Candidate<'_> {
        Candidate { plaintext, digest: Sha256::digest(plaintext).into() }
    }

    /// Computes and discards a hash, to take as long as an Argon2id verification.
    pub(crate) fn dummy_hash(&self) {
        let _ = Password::slow_of(self.plaintext);
    }
}

impl Password {
    /// Hashes a password with SHA-256.
    pub fn of(plaintext: &[u8]) -> Password {
        Password::Digest(Sha256::digest(plaintext).into())
    }

    /// Hashes a password with Argon2id. Takes tens of milliseconds and 19 MiB of memory. `None` if
    /// the system cannot supply random numbers.
    pub(crate) fn slow_of(plaintext: &[u8]) -> Option<Password> {
        let hash = Argon2::default().hash_password(plaintext).ok()?;
        Some(Password::Argon2Hash(Arc::new(Argon2Hash { hash, proven: OnceLock::new() })))
    }

    /// Parses a hash: 64 lower-case hexadecimal digits or, for Argon2id, a string in the [PHC
    /// format](https://github.com/P-H-C/phc-string-format), which begins with `$argon2id$`.
    pub fn parse(text: &[u8]) -> Option<Password> {
        if text.starts_with(b"$argon2id$") {
            let hash = PasswordHash::new(std::str::from_utf8(text).ok()?).ok()?;
            let params = Params::try_from(&hash).ok()?;
            let is_complete = hash.hash.is_some() && hash.salt.is_some();
            let is_bounded = params.m_cost() <= MAX_MEMORY_KIB && params.t_cost() <= MAX_PASSES;
            let slow = Argon2Hash { hash, proven: OnceLock::new() };
            return (is_complete && is_bounded).then(|| Password::Argon2Hash(Arc::new(slow)));
        }
        let value = |digit: u8| match digit {
            b'0'..=b'9' => Some(digit - b'0'),
            b'a'..=b'f' => Some(digit - b'a' + 10),
            _ => None,
        };
        let mut bytes = [0; DIGITS / 2];
        if text.len() != DIGITS {
            return None;
        }
        for (byte, pair) in bytes.iter_mut().zip(text.as_chunks::<2>().0) {
            *byte = value(pair[0])? << 4 | value(pair[1])?;
        }
        Some(Password::Digest(bytes))
    }

    /// The ACL rule that adds this hash to a user.
    pub(crate) fn rule(&self) -> String {
        format!("{}{self}", if self.is_slow() { "" } else { "#" })
    }

    /// Whether this is an Argon2id hash, for which only [`Password::is`] can rule out a match.
    pub(crate) fn is_slow(&self) -> bool {
        matches!(self, Password::Argon2Hash(_))
    }

    /// Whether `given` is known to match without a slow hash. Compares in constant time.
    pub(crate) fn is_known(&self, given: &Candidate<'_>) -> bool {
        let digest = match self {
            Password::Digest(digest) => Some(digest),
            Password::Argon2Hash(slow) => slow.proven.get(),
        };
        digest.is_some_and(|digest| digest.ct_eq(&given.digest).into())
    }

    /// Whether `given` matches. Slow for Argon2id, unless the match is cached.
    pub fn is(&self, given: &Candidate<'_>) -> bool {
        let Password::Argon2Hash(slow) = self else { return self.is_known(given) };
        let is_right = self.is_known(given)
            || Argon2::default().verify_password(given.plaintext, &slow.hash).is_ok();
        if is_right {
            slow.proven.get_or_init(|| given.digest);
        }
        is_right
    }
}

impl fmt::Display for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Password::Digest(digest) => digest.iter().try_for_each(|byte| write!(f, "{byte:02x}")),
            Password::Argon2Hash(slow) => write!(f, "{}", slow.hash),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Candidate, Password};

    #[test]
    fn digests_are_written_and_read() {
        // The example of FIPS 180-2.
        let digits = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(Password::of(b"abc").to_string(), digits);
        let parsed = Password::parse(digits.as_bytes()).expect("a digest");
        let is = |plaintext: &[u8]| parsed.is_known(&Candidate::new(plaintext));
        assert_eq!((is(b"abc"), is(b"abd")), (true, false));
        for wrong in [&digits[1..], &digits.to_uppercase(), &digits.replace('b', "g"), ""] {
            assert_eq!(Password::parse(wrong.as_bytes()), None, "{wrong}");
        }
    }

    #[test]
    fn a_verified_argon2_password_is_cached() {
        let made = Password::slow_of(b"abc").expect("random numbers");
        let slow = Password::parse(made.to_string().as_bytes()).expect("one of ours");
        assert_eq!(slow, made);
        let is_known = |plaintext: &[u8]| slow.is_known(&Candidate::new(plaintext));
        let is = |plaintext: &[u8]| slow.is(&Candidate::new(plaintext));
        assert_eq!((is_known(b"abc"), is(b"abd"), is(b"abc")), (false, false, true));
        assert_eq!((is_known(b"abc"), is_known(b"abd")), (true, false));
        let text = made.to_string();
        for wrong in [text.replace("m=19456", "m=4000000"), text.replace("$argon2id", "$argon2x")] {
            assert_eq!(Password::parse(wrong.as_bytes()), None, "{wrong}");
        }
    }
}

//! The format of login tokens.

use sha2::{Digest, Sha256};

/// Makes tokens recognizable to people and secret scanners.
pub const PREFIX: &str = "fst_";
pub const RANDOM_BYTES: usize = 24;
/// Begins the reserved key of a token.
pub const KEY_PREFIX: &[u8] = b"tokens/";
/// How many bytes of its hash identify a token.
const ID_BYTES: usize = 8;

/// Whether an argument has the form of a token.
pub fn is_token(arg: &[u8]) -> bool {
    arg.len() == PREFIX.len() + 2 * RANDOM_BYTES && arg.starts_with(PREFIX.as_bytes())
}

/// The reserved key of a token.
pub fn key_of(token: &[u8]) -> Vec<u8> {
    [KEY_PREFIX, &Sha256::digest(token)[..]].concat()
}

/// The ID of the token with this key. It names the token in lists and logs, and is no secret.
pub fn id_of_key(key: &[u8]) -> String {
    key.iter().skip(KEY_PREFIX.len()).take(ID_BYTES).map(|byte| format!("{byte:02x}")).collect()
}

/// Whether an argument has the form of a token's ID.
pub fn is_id(arg: &[u8]) -> bool {
    arg.len() == 2 * ID_BYTES && arg.iter().all(u8::is_ascii_hexdigit)
}

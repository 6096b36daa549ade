//! The format of login tokens.

/// Makes tokens recognizable to people and secret scanners.
pub const PREFIX: &str = "fst_";
pub const RANDOM_BYTES: usize = 24;
/// Begins the reserved key of a token.
pub const KEY_PREFIX: &[u8] = b"tokens/";

/// Whether an argument has the form of a token.
pub fn is_token(arg: &[u8]) -> bool {
    arg.len() == PREFIX.len() + 2 * RANDOM_BYTES && arg.starts_with(PREFIX.as_bytes())
}

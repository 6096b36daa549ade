//! The format of login tokens.

/// Makes tokens recognizable to people and secret scanners.
pub(crate) const PREFIX: &str = "fst_";
pub(crate) const RANDOM_BYTES: usize = 24;
/// Begins the reserved key of a token.
pub(crate) const KEY_PREFIX: &[u8] = b"tokens/";

/// Whether an argument has the form of a token.
pub(crate) fn is_token(arg: &[u8]) -> bool {
    arg.len() == PREFIX.len() + 2 * RANDOM_BYTES && arg.starts_with(PREFIX.as_bytes())
}

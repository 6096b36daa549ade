//! Errors, and the texts that client libraries match.

use std::fmt;

/// Bytes of a client's input that an error quotes.
const MAX_QUOTED_BYTES: usize = 128;

/// Error reply for a missing index. Libraries match this text.
pub const UNKNOWN_INDEX: &str = "Unknown index name";

/// The same as `FT.DROPINDEX` and some other commands spell it.
pub const UNKNOWN_INDEX_CAPITALIZED: &str = "Unknown Index name";

/// Error reply for a second `FT.ALIASADD`.
pub const ALIAS_EXISTS: &str = "Alias already exists";

/// Error reply of `FT.ALIASDEL` for a missing alias.
pub const UNKNOWN_ALIAS: &str = "Alias does not exist";

/// The error for a field whose name is taken begins with this.
pub const DUPLICATE_FIELD: &str = "Duplicate field in schema - ";

/// Error reply for a second `FT.CREATE`. Libraries match this text.
pub const INDEX_EXISTS: &str = "Index already exists";

/// Error reply of `FT.SEARCH` and `FT.AGGREGATE` for a missing index. Libraries match this text.
pub fn no_such_index(name: &[u8]) -> String {
    format!("{}: no such index", excerpt(name))
}

/// Why an operation failed. `Display` gives the complete text of the error reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// A request, definition or document is invalid, unsupported or exceeds a limit.
    Invalid(String),
    /// [`Context::interrupted`](crate::Context::interrupted) returned `true`.
    Interrupted,
    /// [`Context::grant_memory`](crate::Context::grant_memory) returned `false`.
    OutOfMemory,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Invalid(text) => f.write_str(text),
            Error::Interrupted => f.write_str("Timeout limit was reached"),
            Error::OutOfMemory => f.write_str(
                "OOM the query needs more memory than is left for queries: ask for fewer rows or \
                 groups, use WITHCURSOR, or raise FERRICSTORE_MAX_MEMORY",
            ),
        }
    }
}

impl std::error::Error for Error {}

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// An [`Error::Invalid`] with a formatted text.
macro_rules! invalid {
    ($($text:tt)*) => { $crate::error::Error::Invalid(format!($($text)*)) };
}
pub(crate) use invalid;

/// The beginning of a client's input, for an error text.
pub(crate) fn excerpt(input: &[u8]) -> String {
    String::from_utf8_lossy(&input[..input.len().min(MAX_QUOTED_BYTES)]).into_owned()
}

/// The error for a feature that is not implemented, such as the `kind` "Option".
pub(crate) fn unsupported(kind: &str, name: &[u8]) -> Error {
    invalid!("{kind} `{}` is not supported", excerpt(name))
}

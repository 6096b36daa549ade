//! Errors of reading and writing an archive.

/// The result of an operation on an archive.
pub type Result<T> = std::result::Result<T, Error>;

/// An archive error. No message contains credentials.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the bucket failed.
    #[error(transparent)]
    Bucket(#[from] ferric_bucket::Error),
    /// An object is corrupt.
    #[error("object {name} is damaged: {what}")]
    Damaged {
        /// The object's name.
        name: String,
        /// A description of the corruption.
        what: String,
    },
    /// An object was written by a later version.
    #[error("object {0} was written by a newer version of FerricStore")]
    TooNew(String),
    /// The archive belongs to another store, so nothing may be added to it.
    #[error("{0}")]
    Foreign(String),
    /// The timeline has frames that this store has not written.
    #[error("this store does not continue its timeline")]
    Diverged,
    /// Another writer has taken over.
    #[error("another server has taken over the archive")]
    Superseded,
    /// The archive does not have the requested state. The text describes the available states.
    #[error("{0}")]
    NotRestorable(String),
    /// The store or its disk failed.
    #[error("{0}")]
    Local(#[from] std::io::Error),
}

impl Error {
    pub(crate) fn damaged(name: &str, what: impl ToString) -> Error {
        Error::Damaged { name: name.to_owned(), what: what.to_string() }
    }

    /// Whether an object is missing or corrupt, so that a retry would not help.
    pub fn is_loss(&self) -> bool {
        use ferric_bucket::Error::{NotFound, Truncated};
        matches!(self, Error::Damaged { .. } | Error::Bucket(NotFound(_) | Truncated(_)))
    }
}

/// Maps a `NotFound` error to `None`.
pub(crate) fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::Bucket(ferric_bucket::Error::NotFound(_))) => Ok(None),
        result => result.map(Some),
    }
}

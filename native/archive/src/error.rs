//! Why the archive could not be written or read.

/// The result of an operation on an archive.
pub type Result<T> = std::result::Result<T, Error>;

/// What went wrong. No message contains credentials.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the bucket failed.
    #[error(transparent)]
    Bucket(#[from] ferric_bucket::Error),
    /// An object is not what was written.
    #[error("object {name} is damaged: {what}")]
    Damaged {
        /// The object.
        name: String,
        /// What is wrong with it.
        what: String,
    },
    /// An object was written by a later version.
    #[error("object {0} was written by a newer version of FerricStore")]
    TooNew(String),
    /// The archive is another store's, so nothing may be added to it.
    #[error("{0}")]
    Foreign(String),
    /// The timeline has frames that this store has not written.
    #[error("this store does not continue its timeline")]
    Diverged,
    /// Another writer has taken over.
    #[error("another server has taken over the archive")]
    Superseded,
    /// The archive does not have the requested state. The text says what it has.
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

    /// Whether an object is missing or damaged, so that asking again would not help.
    pub fn is_loss(&self) -> bool {
        use ferric_bucket::Error::{NotFound, Truncated};
        matches!(self, Error::Damaged { .. } | Error::Bucket(NotFound(_) | Truncated(_)))
    }
}

/// `None` in place of the error that the object does not exist.
pub(crate) fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::Bucket(ferric_bucket::Error::NotFound(_))) => Ok(None),
        result => result.map(Some),
    }
}

//! Classifies I/O errors, which file systems report in different ways.

use std::fmt;
use std::io::{Error, ErrorKind};

use crate::platform::{Os, Platform};

/// Whether a write failed for lack of space: on the device, in the quota of the user, group or
/// project, or under the maximum file size (RLIMIT_FSIZE, or the file system's own). All of these
/// can change while the store is open.
#[must_use]
pub fn is_full(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge
    )
}

/// Whether the process or the machine has reached its limit of open files. The call had no effect,
/// and can succeed once files are closed.
#[must_use]
pub fn lacks_descriptors(error: &Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}

/// Whether the device or the file system reports lost data: a bad block, or a checksum mismatch
/// below the store.
#[must_use]
pub fn is_unreadable(error: &Error) -> bool {
    error.raw_os_error().is_some_and(|errno| Os::LOST_DATA.contains(&errno))
        || Unreadable::of(error).is_some()
}

/// The first block of a file that cannot be read, as an [`Error`] carries it.
#[derive(Debug)]
pub struct Unreadable {
    /// The file offset in bytes.
    pub offset: u64,
    /// The underlying error.
    pub source: Error,
}

impl Unreadable {
    /// Extracts the `Unreadable` from an error, if it has one.
    #[must_use]
    pub fn of(error: &Error) -> Option<&Unreadable> {
        error.get_ref()?.downcast_ref()
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the block at offset {} cannot be read: {}", self.offset, self.source)
    }
}

impl std::error::Error for Unreadable {}

impl From<Unreadable> for Error {
    fn from(unreadable: Unreadable) -> Error {
        Error::new(unreadable.source.kind(), unreadable)
    }
}

/// Whether a failed read means that the bytes are gone.
pub fn is_loss(error: &Error) -> bool {
    is_unreadable(error) || error.kind() == ErrorKind::UnexpectedEof
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_classified() {
        let classify = |errno| {
            let error = Error::from_raw_os_error(errno);
            (is_full(&error), lacks_descriptors(&error), is_unreadable(&error))
        };
        for errno in [libc::ENOSPC, libc::EDQUOT, libc::EFBIG] {
            assert_eq!(classify(errno), (true, false, false), "{errno}");
        }
        for errno in [libc::EMFILE, libc::ENFILE] {
            assert_eq!(classify(errno), (false, true, false), "{errno}");
        }
        for errno in [libc::EIO, libc::EILSEQ, libc::EBADMSG] {
            assert_eq!(classify(errno), (false, false, true), "{errno}");
        }
        assert_eq!(classify(libc::EACCES), (false, false, false));
    }
}

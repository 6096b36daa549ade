//! What the system's answers mean for a store, whatever the file system words them like.

use std::fmt;
use std::io::{Error, ErrorKind};

use crate::platform::{Os, Platform};

/// Whether there is no room for what was to be written: on the device, in the quota of the user, group or project, or
/// within the largest length that a file may have here (RLIMIT_FSIZE, or the file system's own). All of these can change
/// while the store is open.
#[must_use]
pub fn is_full(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge
    )
}

/// Whether the process, or the machine, has as many files open as it may. Nothing has happened, and it passes when some
/// are closed.
#[must_use]
pub fn lacks_descriptors(error: &Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}

/// Whether bytes of a file are lost, as far as the device or the file system can tell: a bad block, or one whose checksum
/// below the store is wrong.
#[must_use]
pub fn is_unreadable(error: &Error) -> bool {
    error.raw_os_error().is_some_and(|errno| Os::LOST_DATA.contains(&errno))
        || Unreadable::of(error).is_some()
}

/// The first block of a file that cannot be read, as an [`Error`] carries it.
#[derive(Debug)]
pub struct Unreadable {
    /// Where in the file, in bytes.
    pub offset: u64,
    /// The system's answer.
    pub source: Error,
}

impl Unreadable {
    /// What the error says, if it is one of this kind.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_told_apart() {
        let told = |errno| {
            let error = Error::from_raw_os_error(errno);
            (is_full(&error), lacks_descriptors(&error), is_unreadable(&error))
        };
        for errno in [libc::ENOSPC, libc::EDQUOT, libc::EFBIG] {
            assert_eq!(told(errno), (true, false, false), "{errno}");
        }
        for errno in [libc::EMFILE, libc::ENFILE] {
            assert_eq!(told(errno), (false, true, false), "{errno}");
        }
        for errno in [libc::EIO, libc::EILSEQ, libc::EBADMSG] {
            assert_eq!(told(errno), (false, false, true), "{errno}");
        }
        assert_eq!(told(libc::EACCES), (false, false, false));
    }
}

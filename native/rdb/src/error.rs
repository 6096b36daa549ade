//! Errors from reading an input.

use std::io;

/// Why an input could not be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The input ends before the value does.
    #[error("it is truncated")]
    Truncated,
    /// The bytes are not valid in Redis's format.
    #[error("{0}")]
    Malformed(&'static str),
    /// The input is valid, but only another program can read it.
    #[error("{0} cannot be read")]
    Unsupported(String),
    /// The format version is not supported.
    #[error("RDB version {version}{} is not supported", written(.writer))]
    Version {
        /// The version.
        version: u32,
        /// The program that wrote the input, or empty if unknown.
        writer: String,
    },
    /// The checksum does not match.
    #[error("the checksum does not match")]
    Checksum,
    /// The input could not be read.
    #[error("{0}")]
    Io(io::Error),
}

fn written(writer: &str) -> String {
    if writer.is_empty() { String::new() } else { format!(", written by {writer},") }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Error::Truncated,
            _ => Error::Io(error),
        }
    }
}

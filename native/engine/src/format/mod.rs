//! Layer 2: encodings, addresses, file names and errors. FORMAT.md draws the files.

pub(crate) mod address;
pub(crate) mod error;
pub(crate) mod meta;
pub mod origin;
pub(crate) mod record;
pub(crate) mod spaces;
pub(crate) mod version;

//! Layer 2: encodings, addresses, file names and errors. FORMAT.md draws the files.

pub(crate) mod address;
pub(crate) mod error;
pub(crate) mod meta;
pub(crate) mod names;
pub mod origin;
pub(crate) mod record;
pub(crate) mod segment_reader;
pub(crate) mod spaces;
pub(crate) mod stub;
pub(crate) mod timeline;
pub(crate) mod version;
pub(crate) mod window;

//! Tests of a server's data after a power cut, and on a full disk.
//!
//! - [`cut`]: the server is paused under load, its disk is copied, and another server opens the
//!   copy, while the first resumes.
//! - [`full`]: the server writes until the disk is full, and must continue once space is freed.

pub mod cut;
pub mod full;

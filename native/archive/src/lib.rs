//! Continuous backup of a store to a bucket, and restore to a point in time.
//!
//! The archive holds the log's committed frames and, from time to time, a snapshot of the store's
//! files. An [`Archiver`] writes it. [`restore`] copies a snapshot and appends later frames to it.
//! FORMAT.md specifies the objects, and the rules that keep several writers apart.

mod error;
mod groups;
mod marker;
mod objects;
pub mod restore;
pub mod time;
mod writer;

pub use error::{Error, Result};
pub use groups::group_location;
pub use marker::{marked_group, marked_timeline};
pub use objects::{Archive, FlushMark, Frames, Report};
pub use writer::{
    Archiver, Coordinator, Done, Phase, Role, Settings, Snapshotter, Status, Uploader, Verifier,
    Workers,
};

//! Restores a store from an archive, and lists the states that an archive can restore.

mod choice;
mod cut;
mod download;
mod overview;
mod plan;
mod retry;
mod stream;
mod tiering;
mod verify;

pub use choice::check_owner_records;
pub use download::{Request, Restored, StoreOptions, download, is_store, remove_store};
pub use overview::{History, Ownership, Window, histories};
pub(crate) use plan::latest_timeline;
pub use verify::{Verification, verify};

/// The state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The last archived state.
    Latest,
    /// The state at this time, in Unix milliseconds. Frames are dated to the second, so the writes
    /// of this second are left out.
    Time(u64),
    /// The state after this frame.
    Frame(u64),
    /// The state just before the last FLUSHALL or FLUSHDB that has deleted keys.
    BeforeFlush,
}

/// A progress callback. Returning an error aborts the operation.
pub type OnProgress<'a> = dyn FnMut(ferric_engine::tools::Progress) -> std::io::Result<()> + 'a;

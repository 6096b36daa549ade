//! Reading and changing stored values on behalf of commands.

mod commit;
mod lookup;
mod paged;
mod snapshot;
mod string;

pub use commit::{clear, commit, commit_as, tend, tend_as};
pub use lookup::{Lookup, MAX_COPY, MAX_KEYS};
pub(crate) use paged::has_pages;
pub use paged::paged_bytes;
pub use snapshot::{Snapshot, Values};
pub use string::{overwritten, overwritten_at, replaced};

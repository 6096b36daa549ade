//! Reading and changing stored values on behalf of commands.

mod commit;
mod keyed;
mod lookup;
mod paged;
mod reply_limit;
mod snapshot;
mod string;

pub use commit::{clear, commit, commit_as, tend, tend_as};
pub(crate) use keyed::{edit_draft, prepare_removal, put_draft};
pub use keyed::{with_elements, with_reader};
pub(crate) use lookup::bound_work;
pub use lookup::{Lookup, MAX_COPY, MAX_KEYS};
pub(crate) use paged::has_pages;
pub use paged::paged_bytes;
pub use reply_limit::RESULT_TOO_LARGE;
pub(crate) use reply_limit::{charge_copies, max_result_bytes};
pub use snapshot::{Snapshot, Values};
pub use string::{overwritten, overwritten_at, replaced};

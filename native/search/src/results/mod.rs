//! From the matches in an index to the reply.

mod hits;
mod merged;
mod part;
mod pass;
mod reply;
mod run;

pub use merged::MergedRun;
pub(crate) use part::merged_hits;
pub use reply::Reply;
pub(crate) use reply::write_fields;
pub use run::{Need, Run};

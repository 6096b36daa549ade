//! From the matches in an index to the reply.

mod cell;
mod hits;
mod merged;
mod part;
mod pass;
mod rank;
mod reply;
mod run;

pub(crate) use cell::{Cell, DistinctCell, Row, too_large};
pub use hits::Hit;
pub use merged::MergedRun;
pub(crate) use part::{decode_parts, encode_part, merged_hits};
pub use rank::SortKey;
pub(crate) use rank::{Order, Rank, SortValue};
pub use reply::Reply;
pub(crate) use reply::write_fields;
pub use run::{Delivery, Need, Run};

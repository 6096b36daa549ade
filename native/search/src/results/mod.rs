//! From the hits in an index to the reply.

mod cell;
mod hits;
mod page;
mod part;
mod rank;
mod reply;

pub(crate) use cell::{Cell, ResultSize, Row, too_large};
pub(crate) use hits::keep_range;
pub use hits::{Hit, Hits};
pub use page::Page;
pub(crate) use part::{decode_parts, encode_part};
pub use rank::SortKey;
pub(crate) use rank::{Order, Rank, SortValue};
pub use reply::Reply;

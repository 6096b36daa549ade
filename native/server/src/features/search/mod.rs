//! Keeps the [search indexes](crate::state::search) current, limits the writes that grow them, and
//! merges the results of several groups. The server calls all of it through its
//! [seams](crate::node::seams).

mod build;
pub(crate) mod indexer;
pub(crate) mod merge;
pub(crate) mod relay;
mod room;
pub(crate) mod writes;

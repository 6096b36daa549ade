//! Keeps the [search indexes](crate::state::search) current, limits the writes that grow them, and
//! merges the results of several groups. The server calls all of it through its
//! [seams](crate::node::seams).

mod build;
pub(crate) mod indexer;
pub(crate) mod merge;
pub(crate) mod relay;
mod room;
pub(crate) mod writes;

use std::sync::atomic::Ordering::Relaxed;

use crate::node::context::{Context, Fault};
use crate::state::transactions::previews::IndexVersion;

/// See [`Seams::index_version`](crate::node::seams::Seams::index_version).
pub(crate) fn index_version(
    ctx: &mut Context<'_, '_>,
    name: &[u8],
) -> Result<Option<IndexVersion>, Fault> {
    let live = ctx.caller.server.search().find(ctx.access, ctx.db, name)?;
    Ok(live.map(|live| (live.id, live.writes.load(Relaxed))))
}

//! The function libraries as commands see and change them.
//!
//! They are stored in the reserved key space, which no client can select; see [`stored`]. Calls use
//! a copy in memory. Both have a version: if the versions differ, a change is in progress, and the
//! next one has to wait.

use std::sync::Arc;

use crate::node::context::{Context, Fault, Outcome};
use crate::state::scripts::libraries::{Libraries, LibraryChange};
use crate::state::scripts::limits::MAX_LIBRARY_BYTES;
use crate::state::scripts::stored;

/// The libraries as the running command sees them.
///
/// # Errors
/// Scripts are turned off.
pub fn libraries(ctx: &mut Context<'_, '_>) -> Result<Arc<Libraries>, Fault> {
    let scripts = &ctx.caller.server.node.scripts;
    scripts.pool.check_enabled()?;
    if let Some(libraries) = ctx.caller.session.changed_libraries() {
        return Ok(Arc::clone(libraries));
    }
    let (libraries, position) = scripts.libraries();
    ctx.access.depend_on_position(position);
    Ok(libraries)
}

/// Whether the client may send its change to every group, as Redis Cluster clients do. Each of those
/// commands reaches all groups, so the later ones must succeed although nothing is left to do.
pub fn may_be_repeated(ctx: &Context<'_, '_>) -> bool {
    ctx.caller.session.is_per_group() && ctx.caller.server.groups().is_sharded()
}

/// The size up to which the command may make the libraries grow. A replayed one has succeeded on
/// its source, whose client could do nothing about a refusal.
pub fn max_bytes(ctx: &Context<'_, '_>) -> usize {
    match ctx.caller.session.is_replaying() {
        true => MAX_LIBRARY_BYTES,
        false => ctx.caller.server.node.scripts.shares().libraries(),
    }
}

/// Changes the libraries in the store and for all clients, or only for the open transaction.
///
/// # Errors
/// The change is invalid, or the store refuses the write.
pub fn change(ctx: &mut Context<'_, '_>, change: LibraryChange<'_>) -> Outcome {
    let before = libraries(ctx)?;
    if may_be_repeated(ctx) && before.reflects(&change) {
        return Ok(());
    }
    let space = ctx.caller.server.engine().reserved_space();
    let shards = ctx.caller.server.shards();
    let max_bytes = max_bytes(ctx);
    stored::write(ctx.access, space, shards, &before, &change, max_bytes)?;
    if ctx.access.is_in_transaction() {
        let mut after = (*before).clone();
        after.apply(change, ctx.caller.server.node.scripts.shares().libraries());
        ctx.caller.session.change_libraries(Arc::new(after));
    } else {
        drop(before);
        ctx.caller.server.node.scripts.apply(change, ctx.access.depends_on());
    }
    Ok(())
}

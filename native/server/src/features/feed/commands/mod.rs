//! The commands of the [change feed](super).

mod archive;
pub(crate) mod changes;
pub(crate) mod consumers;
mod events;

use ferric_engine::Format;

use super::cursor::{Cursor, Signer, fault_of};
use crate::node::context::{Context, Fault, Handlers, Outcome};
use crate::node::server::Server;

pub(crate) const ALL: &[Handlers] = &[changes::HANDLERS, consumers::HANDLERS];

/// Stands for the end of the committed log.
const NOW: &[u8] = b"$";

/// Requires format 5: a node of an earlier release would neither serve a cursor nor keep its log.
fn check_available(server: &Server) -> Outcome {
    if server.engine().format() >= Format::V5 {
        return Ok(());
    }
    Err(Fault::error(
        "ERR the change feed needs a finalized cluster; run 'ferricstore cluster finalize'",
    ))
}

/// Parses and verifies a cursor argument.
///
/// # Errors
/// The cursor is not from this store's history, or finding the end of the log would block.
pub(super) fn parse_cursor(ctx: &Context<'_, '_>, text: &[u8]) -> Result<Cursor, Fault> {
    let server = ctx.caller.server;
    let (signer, engine) = (Signer::of(server.engine()), server.engine());
    if text == NOW {
        // Writes that have been acknowledged are before the cursor, even if not yet synced.
        let is_async = server.config().is_async() || !server.config().async_databases().is_empty();
        let after = if is_async { engine.written() } else { 0 };
        let position = engine.feed_position(after, ctx.long).map_err(fault_of)?;
        return Ok(Cursor { timeline: signer.timeline, owes_sync: false, position });
    }
    ctx.bound(text.len(), 16 << 10)?;
    signer.verify(text)
}

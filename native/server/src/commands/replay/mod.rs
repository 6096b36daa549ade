//! Replay mode: a session runs commands from another server's log, as that server would.
//!
//! The log's writer decided when keys expired and logged their deletion, so the session sees
//! expired keys and fields as live, and the engine keeps them meanwhile. Other clients never see
//! them. The mode belongs to the session: it ends with `FERRICSTORE.REPLAY OFF`, `RESET`, another
//! login or the connection, so an importer that dies cannot leave expiry suspended.

#[cfg(test)]
mod tests;

use ferric_values::pattern::is_option;

use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::state::clients::Transport;

pub(crate) const HANDLERS: Handlers = &[("ferricstore.replay", replay)];

/// `FERRICSTORE.REPLAY ON|OFF`
fn replay(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    // Embedded callers share sessions, and no connection ends theirs.
    if ctx.caller.session.peer().transport == Transport::Embedded {
        return Err(Fault::error("ERR FERRICSTORE.REPLAY needs a client connection"));
    }
    let hold = match args[1] {
        mode if is_option(mode, "ON") => Some(ctx.caller.server.engine().hold_expiry()),
        mode if is_option(mode, "OFF") => None,
        _ => return Err(Fault::error("ERR syntax error")),
    };
    ctx.caller.session.set_replay(hold);
    ctx.reply.ok();
    Ok(())
}

//! READONLY and READWRITE. [`crate::node::discovery`] has the other cluster commands.

use crate::commands::discovery::cluster::DISABLED;
use crate::node::context::{Context, Handlers, Outcome};
use crate::node::discovery::Service;

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[
    ("readonly", |ctx, _| set_readonly(ctx, true)),
    ("readwrite", |ctx, _| set_readonly(ctx, false)),
];

fn set_readonly(ctx: &mut Context<'_, '_>, on: bool) -> Outcome {
    if !ctx.caller.server.is_clustered() && ctx.caller.session.service != Service::Cluster {
        return Err(DISABLED);
    }
    ctx.caller.session.set_readonly(on);
    ctx.reply.ok();
    Ok(())
}

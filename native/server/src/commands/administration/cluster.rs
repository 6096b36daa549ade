//! READONLY and READWRITE. [`crate::discovery`] has the other cluster commands.

use crate::context::{Context, Functions, Outcome};
use crate::discovery::Service;
use crate::discovery::cluster::DISABLED;

/// The command handlers.
pub(crate) const FUNCTIONS: Functions = &[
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

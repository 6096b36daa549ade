//! Commands about the cluster, on a server that belongs to none.

use crate::context::Functions;
use crate::context::{Args, Context, Fault, Outcome};

/// What runs the commands.
pub(crate) const FUNCTIONS: Functions = &[
    ("asking", refuse),
    ("cluster|addslots", refuse),
    ("cluster|addslotsrange", refuse),
    ("cluster|bumpepoch", refuse),
    ("cluster|count-failure-reports", refuse),
    ("cluster|countkeysinslot", refuse),
    ("cluster|delslots", refuse),
    ("cluster|delslotsrange", refuse),
    ("cluster|failover", refuse),
    ("cluster|flushslots", refuse),
    ("cluster|forget", refuse),
    ("cluster|getkeysinslot", refuse),
    ("cluster|help", refuse),
    ("cluster|info", refuse),
    ("cluster|keyslot", refuse),
    ("cluster|links", refuse),
    ("cluster|meet", refuse),
    ("cluster|myid", refuse),
    ("cluster|nodes", refuse),
    ("cluster|replicas", refuse),
    ("cluster|replicate", refuse),
    ("cluster|reset", refuse),
    ("cluster|saveconfig", refuse),
    ("cluster|set-config-epoch", refuse),
    ("cluster|setslot", refuse),
    ("cluster|shards", refuse),
    ("cluster|slaves", refuse),
    ("cluster|slots", refuse),
    ("readonly", |ctx, _| set_readonly(ctx, true)),
    ("readwrite", |ctx, _| set_readonly(ctx, false)),
];

/// How a client finds out that it need not look for other nodes.
const NO_CLUSTER: Fault = Fault::error("ERR This instance has cluster support disabled");

fn refuse(_: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    Err(NO_CLUSTER)
}

fn set_readonly(ctx: &mut Context<'_, '_>, on: bool) -> Outcome {
    if !ctx.caller.server.is_clustered() {
        return Err(NO_CLUSTER);
    }
    ctx.caller.session.set_readonly(on);
    ctx.reply.ok();
    Ok(())
}

//! Pub/Sub: SUBSCRIBE, PUBLISH, PUBSUB and related commands.

pub(crate) mod inspect;
pub(crate) mod subscribe;
#[cfg(test)]
mod tests;

use ferric_commands::RedisVersion;
use ferric_commands::notifications::Post;

use crate::base::clock::steady_ms;
use crate::execution::order::take_all_mail;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::node::server::permit::READ_ONLY;
use crate::node::session::ReplyMode;

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[("publish", publish), ("spublish", publish)];

/// Maximum subscribers and patterns that are processed on a normal scheduler.
const MAX_QUICK_ITEMS: usize = 1000;

/// `PUBLISH channel message` and `SPUBLISH channel message`
///
/// Within a transaction the message is sent at the commit, because the transaction may be rerun.
fn publish(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if ctx.caller.server.turns_away_publisher(ctx.caller.session) {
        return Err(Fault::error(READ_ONLY));
    }
    let shard = ctx.name == "spublish";
    let post = Post { shard, is_event: false, channel: args[1], message: args[2] };
    let registry = ctx.caller.server.pubsub();
    ctx.bound(registry.work(post, MAX_QUICK_ITEMS), MAX_QUICK_ITEMS)?;
    let receivers = if ctx.access.is_in_transaction() {
        let receivers = registry.receivers(post);
        ctx.events.publish_later(post, receivers);
        receivers
    } else {
        ctx.access.pass_gate()?;
        let (server, position) = (ctx.caller.server, ctx.access.depends_on());
        let (hold, limit) = (server.hold_until(position), server.config().output_limits().pubsub());
        let receivers = registry.publish_after(post, hold, limit, steady_ms);
        ctx.caller.session.running.has_held_messages = hold.is_some() && receivers > 0;
        // Redis 7.0 delivers the message to the publishing client ahead of the reply.
        if receivers > 0
            && ctx.caller.session.reply_mode == ReplyMode::On
            && ctx.limits.redis_version() == RedisVersion::V7_0
        {
            take_all_mail(ctx);
        }
        receivers
    };
    ctx.reply.integer(i64::try_from(receivers).unwrap_or(i64::MAX));
    Ok(())
}

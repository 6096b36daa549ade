//! The commands behind the embedded API's transactions. They are not for connections, which could
//! otherwise make the application wait, and whose memory limits they ignore.

use ferric_commands::stored::MAX_KEYS;
use ferric_values::numbers::parse_i64;

use super::watch_keys;
use crate::execution::memory::MAX_UNCHARGED_ARG_BYTES;
use crate::execution::preview::{self, Step};
use crate::node::context::{Args, Context, Fault, Outcome, Rerun};
use crate::state::clients::Transport;
use crate::state::transactions::turns::Request;

/// `FERRICSTORE.WATCH key [key ...] milliseconds exclusive`; see [`Request`]. The last is 1 for an
/// exclusive turn on these keys, and 2 for one on the database.
pub(super) fn watch(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    check_caller(ctx)?;
    let (keys, options) = args[1..].split_at(args.len() - 3);
    let (length_ms, exclusive) = (number(options[0])?, number(options[1])?);
    let request =
        Request { length_ms, is_exclusive: exclusive > 0, covers_database: exclusive > 1 };
    watch_in_turn(ctx, keys, request)?;
    ctx.reply.ok();
    Ok(())
}

/// `FERRICSTORE.PREVIEW key writes command [arg ...]`. The key only chooses the group. `STRICT`
/// in place of a command sets [`is_strict`](crate::state::transactions::previews::Previews).
pub(super) fn preview(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    check_caller(ctx)?;
    ctx.bound(args.iter().map(|arg| arg.len()).sum(), MAX_UNCHARGED_ARG_BYTES)?;
    if matches!(args[3..], [b"STRICT"]) {
        ctx.caller.session.previews.get_or_insert_default().is_strict = true;
        ctx.reply.ok();
        return Ok(());
    }
    let kept = number(args[2])? as usize;
    let step = Step::admit(ctx, &args[3..])?;
    if step.is_write() {
        watch_in_turn(ctx, &step.keys, Request::default())?;
    } else {
        // A read cannot beat a turn's holder, who may be waiting for it.
        ctx.bound(step.keys.len(), MAX_KEYS)?;
        watch_keys(ctx, &step.keys)?;
    }
    preview::preview(ctx, &step, kept)
}

fn watch_in_turn(ctx: &mut Context<'_, '_>, names: Args<'_>, request: Request) -> Outcome {
    ctx.bound(names.len(), MAX_KEYS)?;
    let watch = ctx.caller.session.watch(&ctx.caller.server.node.watches);
    if let Some(job) = watch.take_turn(ctx.db, names, request) {
        ctx.caller.session.set_job(job);
        return Err(Fault::Rerun(Rerun::Waiting));
    }
    watch_keys(ctx, names)
}

fn check_caller(ctx: &Context<'_, '_>) -> Outcome {
    match ctx.caller.session.peer().transport {
        Transport::Embedded => Ok(()),
        _ => {
            Err(Fault::error("ERR this command is only for the embedded API; use WATCH and MULTI"))
        }
    }
}

fn number(arg: &[u8]) -> Result<u64, Fault> {
    parse_i64(arg).and_then(|it| u64::try_from(it).ok()).ok_or(Fault::error("ERR syntax error"))
}

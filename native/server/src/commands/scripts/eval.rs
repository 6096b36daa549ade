//! EVAL, EVALSHA, EVAL_RO, EVALSHA_RO.

use ferric_commands::arguments::parse_i64_or_fault;
use ferric_engine::account::Refusable;
use ferric_lua::Digest;

use crate::execution::memory::limited;
use crate::execution::scripts::run::run;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::state::scripts::{Call, Code, ScriptRef};

pub(crate) const HANDLERS: Handlers =
    &[("eval", eval), ("evalsha", evalsha), ("eval_ro", eval_ro), ("evalsha_ro", evalsha_ro)];

/// Maximum bytes of a script that is compiled on a normal scheduler.
const MAX_QUICK_SCRIPT_BYTES: usize = 16 << 10;

pub(super) const UNKNOWN: Fault = Fault::error("NOSCRIPT No matching script. Please use EVAL.");

fn eval(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    evaluate(ctx, args, false)
}

fn eval_ro(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    evaluate(ctx, args, true)
}

fn evalsha(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    evaluate_known(ctx, args, false)
}

fn evalsha_ro(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    evaluate_known(ctx, args, true)
}

fn evaluate(ctx: &mut Context<'_, '_>, args: Args<'_>, read_only: bool) -> Outcome {
    refuse_if_debugging(ctx)?;
    let (keys, arguments) = keys_and_arguments(args, parse_i64_or_fault(args[2])?)?;
    let script = learn(ctx, args[1], false)?;
    run(ctx, &Call { code: Code::Script(&script), keys, arguments, read_only })
}

fn evaluate_known(ctx: &mut Context<'_, '_>, args: Args<'_>, read_only: bool) -> Outcome {
    refuse_if_debugging(ctx)?;
    let digest = Digest::parse(args[1]);
    if args[1].len() != 40 {
        return Err(UNKNOWN);
    }
    let (keys, arguments) = keys_and_arguments(args, parse_i64_or_fault(args[2])?)?;
    let script =
        digest.and_then(|digest| ctx.caller.server.node.scripts.find(&digest)).ok_or(UNKNOWN)?;
    run(ctx, &Call { code: Code::Script(&script), keys, arguments, read_only })
}

fn refuse_if_debugging(ctx: &Context<'_, '_>) -> Outcome {
    if !ctx.caller.session.debugs_scripts {
        return Ok(());
    }
    Err(Fault::error(
        "ERR the script was not run: this connection asked for the script debugger, which is not \
         supported. Send SCRIPT DEBUG NO, or run it without --ldb",
    ))
}

/// Returns the script with this text, and adds it to the cache.
pub(super) fn learn(
    ctx: &mut Context<'_, '_>,
    source: &[u8],
    keep: bool,
) -> Result<ScriptRef, Fault> {
    ctx.bound(source.len(), MAX_QUICK_SCRIPT_BYTES)?;
    let learn = || Ok(ctx.caller.server.node.scripts.learn(source, keep)?);
    if ctx.long { limited(Refusable::Everything, learn) } else { learn() }
}

/// Splits the arguments after the key count into keys and other arguments.
pub(super) fn keys_and_arguments(
    args: Args<'_>,
    count: i64,
) -> Result<(Args<'_>, Args<'_>), Fault> {
    let rest = &args[3..];
    match usize::try_from(count) {
        Ok(count) if count <= rest.len() => Ok(rest.split_at(count)),
        Ok(_) => Err(Fault::error("ERR Number of keys can't be greater than number of args")),
        Err(_) => Err(Fault::error("ERR Number of keys can't be negative")),
    }
}

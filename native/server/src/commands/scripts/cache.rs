//! SCRIPT.

use ferric_commands::stored::MAX_COPY;
use ferric_lua::Digest;
use ferric_values::pattern::is_option;

use super::eval::learn;
use crate::execution::scripts::{note_refused, starts_debugger};
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::state::scripts::{Kill, Kind};

pub(crate) const HANDLERS: Handlers = &[
    ("script|debug", debug),
    ("script|exists", exists),
    ("script|flush", flush),
    ("script|help", help),
    ("script|kill", kill),
    ("script|load", load),
    ("script|show", show),
];

fn load(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let script = learn(ctx, args[2], true)?;
    ctx.reply.bulk_str(&script.digest.to_string());
    Ok(())
}

fn exists(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let scripts = &ctx.caller.server.node.scripts;
    ctx.reply.array(args.len() - 2);
    for name in &args[2..] {
        let known = Digest::parse(name).is_some_and(|digest| scripts.knows(&digest));
        ctx.reply.integer(known.into());
    }
    Ok(())
}

fn show(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let script = Digest::parse(args[2]).and_then(|it| ctx.caller.server.node.scripts.find(&it));
    let script = script.ok_or(Fault::error("NOSCRIPT No matching script."))?;
    ctx.bound(script.source.len(), MAX_COPY)?;
    ctx.reply.bulk(&script.source);
    Ok(())
}

fn flush(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match args[2..] {
        [] => {}
        [mode] if is_option(mode, "SYNC") || is_option(mode, "ASYNC") => {}
        _ => return Err(Fault::error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")),
    }
    ctx.caller.server.node.scripts.flush();
    ctx.reply.ok();
    Ok(())
}

fn kill(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    end(ctx, Kind::Script)
}

/// Kills the longest-running script or function, if it is of this kind.
pub(super) fn end(ctx: &mut Context<'_, '_>, kind: Kind) -> Outcome {
    match ctx.caller.server.node.scripts.kill(kind) {
        Kill::Done => ctx.reply.ok(),
        Kill::Idle => {
            return Err(Fault::error("NOTBUSY No scripts in execution right now."));
        }
        Kill::Other(other) => return Err(Fault::error(other.busy())),
    }
    Ok(())
}

/// There is no debugger. redis-cli ignores that error and sends its script anyway, so the
/// connection runs no scripts until `SCRIPT DEBUG NO`.
pub(crate) fn debug(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if is_option(args[2], "NO") {
        ctx.caller.session.debugs_scripts = false;
        ctx.reply.ok();
        return Ok(());
    }
    if starts_debugger(args) {
        note_refused(ctx.caller.session, args);
        return Err(Fault::error("ERR the script debugger is not supported"));
    }
    Err(Fault::error("ERR Use SCRIPT DEBUG YES/SYNC/NO"))
}

fn help(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    ferric_commands::families::help(
        ctx.reply,
        "SCRIPT",
        &[
            "DEBUG NO",
            "    Confirms that scripts are not debugged.",
            "EXISTS <sha1> [<sha1> ...]",
            "    Check which scripts are cached.",
            "FLUSH [ASYNC|SYNC]",
            "    Clear the script cache.",
            "KILL",
            "    Stop the running script.",
            "LOAD <script>",
            "    Add a script to the cache.",
            "SHOW <sha1>",
            "    Show the text of a cached script.",
        ],
    )
}

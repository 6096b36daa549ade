//! SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE, SHUTDOWN. The log is always the store, so saving means
//! syncing it.

use ferric_values::pattern::is_option;

use crate::base::control::Control;
use crate::features::archive::request_archive_snapshot;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, engine_stats};

pub(crate) const HANDLERS: Handlers = &[
    ("bgrewriteaof", bgrewriteaof),
    ("bgsave", bgsave),
    ("lastsave", lastsave),
    ("save", save),
    ("shutdown", shutdown),
];

const SYNTAX: Fault = Fault::error("ERR syntax error");
const SAVING: Fault = Fault::error("ERR Background save already in progress");

fn save(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    start_sync(ctx)?;
    if ctx.caller.server.node.saves.runs().is_running() {
        return Err(SAVING);
    }
    ctx.access.depend_on_tail();
    ctx.caller.session.running.sync = true;
    ctx.reply.ok();
    Ok(())
}

/// A checkpoint is the equivalent of a Redis snapshot: recovery starts from it.
fn bgsave(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match args[1..] {
        [] => {}
        [option] if is_option(option, "schedule") => {}
        _ => return Err(SYNTAX),
    }
    start_sync(ctx)?;
    let finish = ctx.caller.server.node.saves.start_alone().ok_or(SAVING)?;
    ctx.caller.server.engine().checkpoint(finish);
    request_archive_snapshot(ctx.caller.server);
    ctx.reply.simple(if ctx.access.is_in_transaction() {
        "Background saving scheduled"
    } else {
        "Background saving started"
    });
    Ok(())
}

/// Compaction is the equivalent of rewriting Redis's append-only file.
fn bgrewriteaof(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.caller.server.engine().compact_now(ctx.caller.server.node.rewrites.start());
    ctx.reply.simple(if ctx.access.is_in_transaction() {
        "Background append only file rewriting scheduled"
    } else {
        "Background append only file rewriting started"
    });
    Ok(())
}

fn start_sync(ctx: &Context<'_, '_>) -> Outcome {
    if ctx.caller.server.engine().failure().is_some() {
        return Err(Fault::Failed);
    }
    ctx.caller.server.engine().sync_soon();
    Ok(())
}

fn lastsave(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.reply.integer(i64::try_from(last_sync_s(ctx)).unwrap_or(i64::MAX));
    Ok(())
}

/// Unix time of the last sync, or the start time if there has been none yet: recovery keeps only
/// durable data.
pub(super) fn last_sync_s(ctx: &Context<'_, '_>) -> u64 {
    match engine_stats(ctx).last_sync_s {
        0 => ctx.caller.server.started_us() / 1_000_000,
        seconds => seconds,
    }
}

/// The options of SHUTDOWN. NOW skips waiting for replicas, of which there are none.
#[derive(Default)]
struct Options {
    save: bool,
    nosave: bool,
    now: bool,
    force: bool,
    abort: bool,
}

fn parse(args: &[&[u8]]) -> Result<Options, Fault> {
    let mut options = Options::default();
    for arg in args {
        let known: [(&str, &mut bool); 5] = [
            ("save", &mut options.save),
            ("nosave", &mut options.nosave),
            ("now", &mut options.now),
            ("force", &mut options.force),
            ("abort", &mut options.abort),
        ];
        match known.into_iter().find(|(name, _)| is_option(arg, name)) {
            Some((_, given)) => *given = true,
            None => return Err(SYNTAX),
        }
    }
    let others = options.save || options.nosave || options.now || options.force;
    if (options.save && options.nosave) || (options.abort && others) {
        return Err(SYNTAX);
    }
    Ok(options)
}

fn shutdown(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let options = parse(&args[1..])?;
    if options.abort {
        return Err(Fault::error("ERR No shutdown in progress."));
    }
    if ctx.caller.server.engine().failure().is_some() && !options.nosave && !options.force {
        return Err(Fault::error("ERR Errors trying to SHUTDOWN. Check logs."));
    }
    ctx.caller.session.running.control = Some(Control::Shutdown { save: !options.nosave });
    Ok(())
}

//! SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE, SHUTDOWN. The log is always the store, so saving means
//! syncing it. Only `save-rdb` adds the file that backup jobs expect.

use std::path::Path;
use std::time::UNIX_EPOCH;

use ferric_values::pattern::is_option;

use crate::base::control::Control;
use crate::features::archive::request_archive_snapshot;
use crate::features::erasure::Requests;
use crate::features::replication::Replication;
use crate::features::replication::export::save::{start_save, unsaved_changes};
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};

pub(crate) const HANDLERS: Handlers = &[
    ("bgrewriteaof", bgrewriteaof),
    ("bgsave", bgsave),
    ("lastsave", lastsave),
    ("save", save),
    ("shutdown", shutdown),
];

/// Calls of BGREWRITEAOF that may wait for the one in progress. They share the next erasure.
const MAX_QUEUED_REWRITES: usize = 100_000;

const SYNTAX: Fault = Fault::error("ERR syntax error");
const SAVING: Fault = Fault::error("ERR Background save already in progress");

fn save(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    start_sync(ctx)?;
    let files = ctx.caller.server.config().redis_files();
    if let Some(path) = files.written() {
        require_whole_snapshot(ctx)?;
        save_and_wait(ctx, path)?;
        ctx.reply.ok();
        return Ok(());
    }
    refuse_stale(files.snapshot_warning())?;
    if !ctx.caller.server.serves() {
        // It was kept from the leader for the sake of a stale file, which has gone since.
        return Err(Fault::error("ERR this node does not lead; send SAVE again"));
    }
    if ctx.caller.server.node.saves.runs().is_running() {
        return Err(SAVING);
    }
    ctx.access.depend_on_tail();
    ctx.caller.session.running.sync = true;
    ctx.reply.ok();
    Ok(())
}

fn save_and_wait(ctx: &mut Context<'_, '_>, path: &Path) -> Outcome {
    let server = ctx.caller.server;
    ctx.caller.job(|_, done| match server.node.saves.start_alone() {
        Some(finish) => {
            let both = move |outcome: Result<(), String>| {
                finish(outcome.clone());
                done(outcome);
            };
            start_save(server, path, Box::new(both));
        }
        None => done(Err("Background save already in progress".into())),
    })
}

/// The file has one group's keys, which a client that sees all groups would take for all data.
fn require_whole_snapshot(ctx: &Context<'_, '_>) -> Outcome {
    const WHY: &str = "ERR the RDB file would have only this group's keys: send the command to \
        the Redis Cluster port of a node in each group, or use ferricstore export";
    let server = ctx.caller.server;
    if server.groups().routes.load().is_sharded && !ctx.caller.session.is_per_group() {
        server.node.saves.start()(Err(WHY.into()));
        return Err(Fault::error(WHY));
    }
    Ok(())
}

fn refuse_stale(warning: Option<String>) -> Outcome {
    let Some(warning) = warning else { return Ok(()) };
    log::warn!("{warning}");
    Err(format!("ERR {warning}").into())
}

/// A checkpoint is the equivalent of a Redis snapshot: recovery starts from it.
fn bgsave(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match args[1..] {
        [] => {}
        [option] if is_option(option, "schedule") => {}
        _ => return Err(SYNTAX),
    }
    start_sync(ctx)?;
    let server = ctx.caller.server;
    let files = server.config().redis_files();
    if files.written().is_some() {
        require_whole_snapshot(ctx)?;
    }
    let finish = server.node.saves.start_alone().ok_or(SAVING)?;
    match files.written() {
        Some(path) => start_save(server, path, finish),
        None => server.engine().checkpoint(finish),
    }
    request_archive_snapshot(server);
    refuse_stale(files.snapshot_warning())?;
    ctx.reply.simple(if ctx.access.is_in_transaction() {
        "Background saving scheduled"
    } else {
        "Background saving started"
    });
    Ok(())
}

/// A rewrite of Redis's append-only file leaves no deleted data, so its equivalent is an erasure.
fn bgrewriteaof(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let erasures = Requests::of(ctx.caller.server);
    let mut queued = erasures.rewrites.lock();
    if queued.len() >= MAX_QUEUED_REWRITES {
        return Err(Fault::error("ERR Background append only file rewriting already in progress"));
    }
    queued.push(ctx.caller.server.node.rewrites.start());
    drop(queued);
    erasures.wake();
    refuse_stale(ctx.caller.server.config().redis_files().append_only_warning())?;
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
    ctx.reply.integer(i64::try_from(last_save_s(ctx)).unwrap_or(i64::MAX));
    Ok(())
}

/// Unix time of the last save. Where there is a file, it advances only with that file.
pub(super) fn last_save_s(ctx: &Context<'_, '_>) -> u64 {
    let server = ctx.caller.server;
    let files = server.config().redis_files();
    let known = if files.written().is_some() {
        Replication::of(server).saving.history.lock().last_good.map(|it| it.unix_s)
    } else if let Some(path) = files.stale_snapshot() {
        let modified = path.metadata().and_then(|it| it.modified()).ok();
        modified.and_then(|it| it.duration_since(UNIX_EPOCH).ok()).map(|it| it.as_secs())
    } else {
        return last_sync_s(ctx);
    };
    known.unwrap_or(server.started_us() / 1_000_000)
}

/// Jobs skip their BGSAVE when this is 0.
pub(super) fn changes_since_save(ctx: &Context<'_, '_>, since_checkpoint: u64) -> u64 {
    let files = ctx.caller.server.config().redis_files();
    match files.written().or_else(|| files.stale_snapshot()) {
        Some(_) => unsaved_changes(ctx.caller.server),
        None => since_checkpoint,
    }
}

/// Unix time of the last sync, or the start time if there has been none yet: recovery keeps only
/// durable data.
fn last_sync_s(ctx: &Context<'_, '_>) -> u64 {
    match ctx.caller.server.engine().last_sync_s() {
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
    if let Some(path) = ctx.caller.server.config().redis_files().written().filter(|_| options.save)
    {
        // The placeholder of a node that is reopening its store would give an empty file.
        let saved = match ctx.caller.server.is_open() {
            true => save_and_wait(ctx, path),
            false => Err(Fault::error("LOADING this node is reopening its store")),
        };
        if !options.force || matches!(saved, Err(Fault::Rerun(_))) {
            saved?;
        }
    }
    ctx.caller.session.running.control = Some(Control::Shutdown { save: !options.nosave });
    Ok(())
}

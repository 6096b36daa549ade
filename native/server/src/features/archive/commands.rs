//! FERRICSTORE.ARCHIVE and FERRICSTORE.TAKEOVER.

use ferric_archive::Archiver;
use ferric_commands::families::help;
use ferric_runtime::thread;

use super::Archiving;
use crate::base::job::Done;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::node::server::Server;

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[
    ("ferricstore.archive|help", print_help),
    ("ferricstore.archive|snapshot", snapshot),
    ("ferricstore.archive|verify", verify),
    ("ferricstore.takeover", take_over),
];

const HELP: &[&str] = &[
    "SNAPSHOT",
    "    Upload a snapshot of all earlier writes, and reply when it is complete.",
    "VERIFY",
    "    Read back what a restore of the latest state needs, and reply when done.",
];

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "FERRICSTORE.ARCHIVE", HELP)
}

fn snapshot(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    run(ctx, |archiver, done| archiver.snapshot(Some(done)))
}

fn verify(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    run(ctx, Archiver::verify)
}

fn run(ctx: &mut Context<'_, '_>, start: impl FnOnce(&Archiver, Done)) -> Outcome {
    let archiving = Archiving::of(ctx.caller.server);
    let archiving =
        archiving.ok_or(Fault::error("ERR no archive is set: see FERRICSTORE_ARCHIVE"))?;
    check_attached(ctx.caller.server)?;
    ctx.caller.job(|_, done| start(&archiving.archiver(), done))?;
    ctx.reply.ok();
    Ok(())
}

/// Until a node knows its group, its archiver may be another group's.
fn check_attached(server: &Server) -> Outcome {
    match Archiving::of(server) {
        Some(archiving) if !archiving.is_attached() => {
            Err(Fault::error("TRYAGAIN this node has not caught up with its leader yet"))
        }
        _ => Ok(()),
    }
}

/// Takes the archive first, and then the cloud tier, which may delete the original's objects.
fn take_over(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let server = ctx.caller.server;
    let tier = server.engine().cloud();
    if Archiving::of(server).is_none() && tier.is_none() {
        return Err(Fault::error("ERR this server has neither an archive nor a cloud tier"));
    }
    check_attached(server)?;
    ctx.caller.job(|_, done| {
        let take_tier: Done = Box::new(move |outcome| match tier.filter(|_| outcome.is_ok()) {
            Some(tier) => {
                let thread = thread::Builder::named("ferric-takeover");
                // Without a thread, dropping `done` fails the command.
                drop(thread.spawn(move || done(tier.take_over())));
            }
            None => done(outcome),
        });
        match Archiving::of(server) {
            Some(archiving) => archiving.archiver().take_over(take_tier),
            None => take_tier(Ok(())),
        }
    })?;
    ctx.reply.ok();
    Ok(())
}

//! Commands that run within another one: in a transaction, in a script, or on behalf of a blocked
//! client.

use std::time::Duration;

use ferric_commands::table::{CommandEntry, Trait};
use ferric_engine::account::{Purpose, SMALL_WORK_BYTES};
use ferric_runtime::time;

use crate::execution::cold::{self, Keyspace};
use crate::execution::run::{ExecutionEnv, run};
use crate::execution::{audit, memory};
use crate::node::context::{Args, Context, Fault, Invocation, Outcome, Rerun};
use crate::state::audit::CommandOutcome;
use crate::state::statistics::key_profile::Cost;
use crate::state::statistics::monitors::{self, Origin};
use crate::state::statistics::observation::request_len;

/// Runs a command that has been admitted. As for every command, its error becomes its reply.
///
/// # Errors
/// The command has to be run again, together with the outer command. Its reply may be partly
/// written.
pub fn nested(ctx: &mut Context<'_, '_>, entry: &'static CommandEntry, args: Args<'_>) -> Outcome {
    let Invocation { server, session, entry: outer } = &mut *ctx.caller;
    if !ctx.long && server.may_take_long(entry, args) {
        return Err(Fault::Rerun(Rerun::Long));
    }
    let is_charged = ctx.long && ctx.access.is_in_transaction();
    if is_charged {
        memory::charge_writes(ctx.access, ctx.events, args)?;
    } else if ctx.access.pending_bytes() + ctx.reply.len() + ctx.events.bytes()
        > SMALL_WORK_BYTES as usize
        && ctx.access.is_in_transaction()
    {
        return Err(Fault::Rerun(Rerun::Long));
    }
    if ctx.long && entry.is(Trait::DependsOnAllKeys) {
        ctx.access.depend_on_all_keys();
    }
    let of_script = outer.is(Trait::RunsScript);
    // The script host tracks the keys of a script's commands.
    if session.client().tracking().is_on() && !of_script {
        let transaction = ctx.access.is_in_transaction().then_some(ctx.events);
        server.track(session.client(), entry, args, transaction);
    }
    let (mark, position) = (ctx.reply.len(), session.monitor_position());
    let started = time::tick();
    let (events, lookup_mark) = (ctx.events.len(), ctx.lookups.mark());
    let mut fetched = ferric_engine::WorkingSet::default();
    let outcome = loop {
        let mut attempt = || {
            run(
                ExecutionEnv {
                    access: &mut *ctx.access,
                    reply: &mut *ctx.reply,
                    lookups: ctx.lookups,
                    events: ctx.events,
                    now_us: ctx.now_us,
                    long: ctx.long,
                    in_script: ctx.in_script || of_script,
                    prepared: Default::default(),
                },
                &mut Invocation { server, session, entry },
                args,
            )
        };
        let outcome = match is_charged {
            true => memory::limited(memory::refusable(entry, true), attempt),
            false => attempt(),
        };
        if outcome != Err(Fault::Rerun(Rerun::Cold)) || !ctx.access.is_in_transaction() {
            break outcome;
        }
        let keyspace = Keyspace { db: session.db(), shards: ctx.shards };
        cold::note_command(ctx.access, keyspace, entry, args, usize::MAX);
        // A script or ONCE may have written before it stopped; any other command has done nothing.
        let may_have_written = entry.is(Trait::RunsScript) || entry.is(Trait::Wraps);
        if may_have_written || !ctx.access.may_block() || !ctx.access.has_missing() {
            break outcome;
        }
        ctx.reply.truncate(mark);
        ctx.events.rewind(events);
        ctx.lookups.rewind(lookup_mark);
        ctx.access.check_before_wait().inspect_err(|_| cold::note_failure(ctx.access, session))?;
        ctx.access.wait_keeping(&mut fetched);
        memory::charge(Purpose::Fetched, fetched.charged_bytes())?;
    };
    ferric_runtime::sim::probe::delay("within a transaction");
    session.skip_seeds(1);
    let (text, counted) = match outcome {
        Ok(()) => (None, false),
        Err(Fault::Error(text)) => (Some(text.into_owned().into_bytes()), false),
        Err(Fault::Bytes(text)) => (Some(text), false),
        Err(Fault::Counted(text)) => (Some(text), true),
        Err(fault) => return Err(fault),
    };
    if entry.is(Trait::Audited) && server.audit().is_on() {
        let reply = ctx.reply.as_slice().get(mark..).unwrap_or_default();
        let outcome =
            text.as_deref().map_or(CommandOutcome::Succeeded(reply), CommandOutcome::Failed);
        audit::nested(server, session, entry, args, outcome, ctx.in_script || of_script);
    }
    if is_charged {
        memory::charge_writes(ctx.access, ctx.events, &[])?;
    }
    if let Some(text) = &text {
        ctx.reply.truncate(mark);
        ctx.reply.error_bytes(text);
        if !counted {
            server.stats().error(text);
        }
    }
    // A blocked command was counted when it blocked.
    let calls = u64::from(!session.acts_for_waiter());
    let (failed, run) = (u64::from(text.is_some()), time::tick() - started);
    server.stats().executed(entry.index, calls, failed, run);
    report(ctx, entry, args, run, position);
    Ok(())
}

/// Replies with an error instead of running a command.
pub fn refuse(ctx: &mut Context<'_, '_>, entry: &CommandEntry, text: &[u8]) {
    ctx.caller.server.stats().rejected(entry.index);
    ctx.caller.server.stats().error(text);
    ctx.reply.error_bytes(text);
}

/// Reports a finished command to the slow log, the latency monitor, HOTKEYS and MONITOR. Monitors
/// see it once the outer command is done, before the commands that it ran itself.
fn report(
    ctx: &mut Context<'_, '_>,
    entry: &CommandEntry,
    args: Args<'_>,
    run: Duration,
    position: usize,
) {
    let Invocation { server, session, entry: outer, .. } = &mut *ctx.caller;
    let (observation, tunables) = (&server.node.observation, server.config().tunables());
    let took = run + session.take_slept();
    observation.took(session.client(), entry, args, took, ctx.now_us, tunables);
    // A script is counted for its own keys.
    if observation.key_profile.is_on() && outer.is(Trait::RunsTransaction) {
        let cost = Cost { time: run, bytes: request_len(args) };
        observation.key_profile.count(entry, args, cost, true, ctx.now_us / 1000);
    }
    if observation.monitors.any() {
        let (client, db) = (session.client(), session.db());
        let in_script = !outer.is(Trait::RunsTransaction) && !outer.is(Trait::Wraps);
        let origin = if in_script { Origin::Script } else { Origin::Client(client) };
        let line = monitors::line(origin, db, entry, args, ctx.now_us);
        session.buffer_monitor_line(line, position);
    }
}

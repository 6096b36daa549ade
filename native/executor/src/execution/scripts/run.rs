//! Running a script, or a function, as a transaction.

use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::account::{Refusable, SMALL_WORK_BYTES};
use ferric_engine::{MAX_HELD_KEYS, UsedKeys};
use ferric_lua::{End, Failure, Run, Stop};
use ferric_runtime::time;

use super::host::Commands;
use crate::execution::{memory, order};
use crate::node::context::{Context, Fault, Outcome, Rerun};
use crate::state::scripts::limits::{LONG_LIMITS, SCHEDULER_LIMITS, client_thread_limits};
use crate::state::scripts::pool::{Worker, grant_interpreter};
use crate::state::scripts::{Call, Code};
use crate::state::transactions::Shards;

/// A short script that needs more shards than this holds keys instead, which costs a little more.
const MAX_LOCKED_SHARDS: usize = 2;

/// The replies for a killed script. None of its writes take effect.
const KILLED: Fault = Fault::Ended("ERR Script killed by user with SCRIPT KILL.");
const TOO_LONG: Fault = Fault::Ended("ERR Script killed, since it has been running for too long.");

const WITH_WRITES: Fault =
    Fault::error("ERR Can not execute a script with write flag using *_ro command.");

/// Runs a script or a function and replies with its result.
///
/// # Errors
/// The script's error, or a request to rerun it.
pub fn run(ctx: &mut Context<'_, '_>, call: &Call<'_>) -> Outcome {
    let (flags, hints) = (call.code.flags(), call.code.hints());
    let declares_writes = !flags.compatible && !flags.no_writes;
    if declares_writes
        && !flags.allow_oom
        && let Some(text) = ctx.caller.server.growth_refusal(ctx.caller.session)
    {
        return Err(Fault::error(text));
    }
    if declares_writes && !flags.allow_oom {
        ctx.access.set_adds_data(true);
    }
    if call.read_only && declares_writes {
        return Err(WITH_WRITES);
    }
    if !ctx.long && hints.long.load(Relaxed) {
        return Err(Fault::Rerun(Rerun::Long));
    }
    if ctx.access.is_in_transaction() {
        return run_once(ctx, call)?;
    }
    let mut locking = Locking::choose(ctx, call, hints.wide.load(Relaxed));
    let mark = ctx.reply.len();
    loop {
        let before = ctx.caller.session.checkpoint();
        let is_declared = matches!(locking, Locking::Declared(_));
        let is_last = matches!(locking, Locking::Everything);
        let outcome = locking.begin(ctx, call).and_then(|()| finish(ctx, call));
        match outcome {
            Ok(outcome) => {
                ctx.caller.session.commit(&ctx.caller.server.node.scripts, ctx.access);
                return outcome;
            }
            Err(fault) => {
                let is_temporary = ctx.access.has_met_reserved_key();
                let used_keys = ctx.access.keys_for_rerun();
                let too_narrow = ctx.access.roll_back();
                ctx.events.truncate(0);
                ctx.caller.session.restore_checkpoint(before);
                ctx.caller.session.running.control = None;
                // The script may have replied before its locks turned out to be too narrow.
                ctx.reply.truncate(mark);
                if !too_narrow || is_last {
                    return Err(fault);
                }
                hints.wide.fetch_or(!is_temporary, Relaxed);
                if is_declared {
                    locking = Locking::choose(ctx, call, true);
                    continue;
                }
                let running = &mut ctx.caller.session.running;
                running.thaw_subscriptions();
                let is_first = !std::mem::replace(&mut running.needs_all_shards, true);
                match used_keys {
                    Some(keys) if is_first && ctx.long => locking = Locking::Used(keys),
                    // In a new batch, because keys may have expired since this one read the clock.
                    _ => return Err(Fault::Rerun(Rerun::Paused)),
                }
            }
        }
    }
}

/// What a run of a script keeps other clients from.
enum Locking {
    /// The shards of its declared keys.
    Declared(Shards),
    /// Its declared keys, and each other key from its first use.
    Keys,
    /// The same, but all keys of its previous run count as declared.
    Used(UsedKeys),
    /// All shards. Such a run is repeated for a lock only after it has waited for the disk.
    Everything,
}

impl Locking {
    /// The cheapest that leaves most keys to others. `is_wide` if the script uses undeclared shards.
    #[inline]
    fn choose(ctx: &Context<'_, '_>, call: &Call<'_>, is_wide: bool) -> Locking {
        if ctx.caller.session.running.needs_all_shards {
            return Locking::Everything;
        }
        let mut shards = Shards::of(ctx.shards);
        if !is_wide {
            shards.add_all(call.keys.iter().copied());
        }
        let needed = if is_wide { usize::from(ctx.shards) } else { shards.len() };
        if needed > if ctx.long { 1 } else { MAX_LOCKED_SHARDS }
            && call.keys.len() <= MAX_HELD_KEYS
            // A follower applies frames by whole shards, so held keys would delay it for longer.
            && !ctx.caller.server.engine().follows()
            // Its reply has to follow the messages about all that it reads.
            && !ctx.caller.session.takes_pushes()
        {
            return Locking::Keys;
        }
        if is_wide { Locking::Everything } else { Locking::Declared(shards) }
    }

    #[inline]
    fn begin(self, ctx: &mut Context<'_, '_>, call: &Call<'_>) -> Outcome {
        match self {
            Locking::Declared(shards) => shards.begin(ctx.access),
            Locking::Keys => Ok(ctx.access.begin_with_keys(call.keys)?),
            Locking::Used(keys) => Ok(ctx.access.begin_again(&keys)?),
            Locking::Everything => Ok(ctx.access.begin(None)?),
        }
    }
}

/// Runs the script to its end and commits its writes. Returns the script's outcome.
fn finish(ctx: &mut Context<'_, '_>, call: &Call<'_>) -> Result<Outcome, Fault> {
    if ctx.long && !call.read_only {
        let keys: Vec<_> = call.keys.iter().map(|name| ctx.key(name)).collect();
        ctx.access.make_readers_wait(&keys);
    }
    order::opened(ctx)?;
    let outcome = run_once(ctx, call)?;
    if ctx.access.needs_more_shards() {
        return Err(Fault::Rerun(Rerun::Contended));
    }
    order::commit(ctx)?;
    Ok(outcome)
}

/// Runs the script in the open transaction. Returns its outcome, or the reason for a rerun.
fn run_once(ctx: &mut Context<'_, '_>, call: &Call<'_>) -> Result<Outcome, Fault> {
    match ctx.long {
        true => memory::limited(Refusable::Everything, || interpret(ctx, call)),
        false => interpret(ctx, call),
    }
}

fn interpret(ctx: &mut Context<'_, '_>, call: &Call<'_>) -> Result<Outcome, Fault> {
    let (code, server, long) = (call.code, ctx.caller.server, ctx.long);
    let scripts = &server.node.scripts;
    let unprepared = &mut ctx.caller.session.unprepared_thread;
    let Some(mut worker) = scripts.pool.take_for(code, long, unprepared)? else {
        return Err(Fault::Rerun(Rerun::Long));
    };
    let chunk = match code {
        Code::Script(script) => worker.chunk(script)?,
        Code::Function(member, text) => {
            worker.function(&member.library, text, &member.function().name)?
        }
    };
    let short =
        if ctx.caller.session.own_thread { client_thread_limits() } else { SCHEDULER_LIMITS };
    let run = Run {
        keys: call.keys,
        arguments: call.arguments,
        seed: ctx.seed as u32,
        allowance: if long { LONG_LIMITS } else { short },
    };
    let Worker { interpreter, replies: [reply, inner], .. } = &mut *worker;
    let _cold = (long && ctx.access.may_block()).then(|| scripts.begin_cold_run());
    let running =
        long.then(|| scripts.running.begin(interpreter.watch(), call, ctx.caller.session.client()));
    let (db, now_us, started) = (ctx.caller.session.db(), ctx.now_us, long.then(time::now));
    ctx.now_us = ctx.caller.session.first_run_at(now_us);
    reply.set_protocol(ctx.reply.protocol());
    reply.set_double_format(ctx.reply.double_format());
    inner.set_double_format(ctx.reply.double_format());
    let bytes_before = interpreter.memory();
    if long {
        interpreter.set_meter(Some(grant_interpreter));
        reply.set_meter(Some(memory::grant_result));
        inner.set_meter(Some(memory::grant_reply::<1>));
    }
    let mut commands = Commands::new(ctx, call.keys, code.flags(), call.read_only, inner);
    let end = interpreter.run(&chunk, &run, &mut commands, reply);
    let Commands { fault, log, .. } = commands;
    if long {
        interpreter.set_meter(None);
        reply.set_meter(None);
        inner.set_meter(None);
        // The copy below takes over the charge of the commands' replies, so their buffer must go.
        inner.truncate(0);
        inner.shrink();
    }
    ctx.reply.raw(reply.as_slice());
    ctx.now_us = now_us;
    ctx.caller.session.select(db);
    let is_killed = matches!(end, End::Stopped(Stop::Killed));
    let cancelled = running.filter(|_| is_killed).and_then(|it| it.cancelled());
    // The charge for the run's garbage ends here, and that for idle interpreters lags by a second.
    if !long || interpreter.memory() <= bytes_before + SMALL_WORK_BYTES as usize {
        scripts.pool.put(worker);
    }
    if let Some(started) = started {
        code.hints().long.store(time::since(started) > short.time, Relaxed);
    } else if matches!(end, End::Stopped(Stop::Long)) {
        // Otherwise the worker would begin with another short run.
        code.hints().long.store(true, Relaxed);
    }
    if matches!(end, End::Done | End::Failed(_)) {
        super::host::write_log(log);
    }
    match end {
        End::Done => Ok(Ok(())),
        End::Failed(failure) => Ok(Err(error_of(code, failure))),
        End::Stopped(Stop::Killed) => Err(cancelled.map_or(KILLED, |it| Fault::Ended(it.text()))),
        End::Stopped(Stop::Long) => Err(if long { TOO_LONG } else { Fault::Rerun(Rerun::Long) }),
        End::Stopped(Stop::Host) => Err(fault.unwrap_or(TOO_LONG)),
    }
}

/// The error reply of a failed script, with the cause and the source location.
fn error_of(code: Code<'_>, failure: Failure) -> Fault {
    let Failure { mut text, location, counted } = failure;
    if let Some((source, line)) = location {
        let location = format!(" script: {}, on {source}:{line}.", code.name());
        text.extend_from_slice(location.as_bytes());
    }
    if counted { Fault::Counted(text) } else { Fault::Bytes(text) }
}

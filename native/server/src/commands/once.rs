//! ONCE and FERRICSTORE.ONCE. [`crate::execution::once`] describes the design.

use std::collections::BTreeSet;

use ferric_commands::families::help;
use ferric_commands::table::{CommandEntry, Flag, keys_of};
use ferric_engine::Op;
use ferric_values::pattern::is_option;

use crate::execution::nested::nested;
use crate::execution::once::attempt;
use crate::execution::once::call::{self, Call, Subject};
use crate::execution::once::{Attempt, prepare_reply};
use crate::execution::order;
use crate::features::replication::source::source_status;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, Rerun};
use crate::node::once::count;
use crate::node::server::permit::READ_ONLY;
use crate::state::acl::CallOrigin;
use crate::state::clients::Transport;
use crate::state::transactions::{Queued, Shards};

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[
    ("once", once),
    ("ferricstore.once|flush", flush),
    ("ferricstore.once|get", get),
    ("ferricstore.once|help", print_help),
];

/// Records that FLUSH deletes at a time.
const FLUSH_BATCH: usize = 1000;

/// `ONCE id seconds command [arg ...]`, and `ONCE id seconds [FOR request]` in a transaction.
fn once(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let call = Call::parse(ctx.caller.server, ctx.caller.session, args)?;
    let is_queued = ctx.access.is_in_transaction();
    let (entry, inner) = match call.subject {
        Subject::Command(entry, inner) => (entry, inner),
        _ if !is_queued => return Err(Fault::error(call::NOT_FIRST)),
        Subject::Part { request, result } => return record_part(ctx, &call, request, result),
        Subject::Transaction(_) => {
            // EXEC has done the work.
            ctx.reply.ok();
            return Ok(());
        }
    };
    let origin = if is_queued { CallOrigin::Exec } else { CallOrigin::Top };
    ctx.caller.server.permit(ctx.caller.session, entry, inner, origin)?;
    ctx.bound(args.iter().map(|arg| arg.len()).sum(), attempt::MAX_HASHED_BYTES)?;
    let attempt = Attempt::of_commands(ctx, &call, [(entry, inner)]);
    if is_queued {
        return run(ctx, &attempt, entry, inner);
    }
    call::refuse_blocking_read(entry, inner)?;
    count::refresh(ctx);
    let (before, mark, events) =
        (ctx.caller.session.checkpoint(), ctx.reply.len(), ctx.events.len());
    let mut is_wide = false;
    loop {
        if entry.has(Flag::Blocking) && !ctx.caller.session.running.once.has_timed_out {
            ctx.caller.session.running.once.call = Some(Queued::new(ctx.caller.entry, args));
        }
        let outcome = transact(ctx, &attempt, entry, inner, is_wide);
        ctx.caller.session.running.once.call = None;
        let Err(fault) = outcome else {
            ctx.caller.session.commit(&ctx.caller.server.node.scripts, ctx.access);
            return Ok(());
        };
        let was_too_narrow = ctx.access.roll_back();
        ctx.events.truncate(events);
        ctx.reply.truncate(mark);
        ctx.caller.session.restore_checkpoint(before);
        if is_wide || !was_too_narrow {
            return Err(fault);
        }
        ctx.caller.session.running.control = None;
        is_wide = true;
    }
}

/// Runs the attempt as a transaction over the shards that it names, or over all if `is_wide`.
fn transact(
    ctx: &mut Context<'_, '_>,
    attempt: &Attempt,
    entry: &'static CommandEntry,
    args: Args<'_>,
    is_wide: bool,
) -> Outcome {
    if is_wide {
        ctx.access.begin(None)?;
    } else {
        let mut shards = Shards::of(ctx.shards);
        shards.add(attempt.key());
        let keys = keys_of(entry, args).unwrap_or_default();
        shards.add_all(keys.iter().map(|key| args[key.position]));
        shards.begin(ctx.access)?;
    }
    order::opened(ctx)?;
    run(ctx, attempt, entry, args)?;
    if ctx.access.needs_more_shards() {
        return Err(Fault::Rerun(Rerun::Contended));
    }
    order::commit(ctx)
}

/// Replies from the record, or runs the command and writes one, in the open transaction.
fn run(
    ctx: &mut Context<'_, '_>,
    attempt: &Attempt,
    entry: &'static CommandEntry,
    args: Args<'_>,
) -> Outcome {
    if attempt.replay(ctx)? {
        return Ok(());
    }
    attempt.record(ctx, entry.has(Flag::DenyOom), |ctx| {
        prepare_reply(ctx, entry);
        nested(ctx, entry, args)
    })
}

/// See [`Subject::Part`]. Its record is like that of a transaction whose last reply is the result.
fn record_part(
    ctx: &mut Context<'_, '_>,
    call: &Call<'_>,
    request: &[u8],
    result: Option<&[u8]>,
) -> Outcome {
    ctx.bound(request.len() + result.map_or(0, <[u8]>::len), attempt::MAX_HASHED_BYTES)?;
    let attempt = Attempt::of_request(ctx, call, request);
    if attempt.replay(ctx)? {
        return Ok(());
    }
    let Some(result) = result else {
        ctx.reply.null_array();
        return Ok(());
    };
    attempt.record(ctx, false, |ctx| {
        ctx.reply.array(1);
        ctx.reply.bulk(result);
        Ok(())
    })
}

/// `FERRICSTORE.ONCE GET id request [KEY key]`, to which the embedded API may add a qualifier.
fn get(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let is_embedded = ctx.caller.session.peer().transport == Transport::Embedded;
    let (args, qualifier) = match args {
        [rest @ .., last] if is_embedded && rest.len() % 2 == 0 && call::is_qualifier(last) => {
            (rest, *last)
        }
        _ => (args, &b""[..]),
    };
    if args.len() > 4 && !matches!(args[4..], [option, _] if is_option(option, "key")) {
        return Err(Fault::error("ERR syntax error"));
    }
    call::check_id(args[2])?;
    ctx.bound(args[3].len(), attempt::MAX_HASHED_BYTES)?;
    let subject = Subject::Transaction(Some(args[3]));
    let call = Call { id: args[2], seconds: 0, qualifier, subject };
    if !Attempt::of_request(ctx, &call, args[3]).replay(ctx)? {
        ctx.reply.null_array();
    }
    Ok(())
}

/// `FERRICSTORE.ONCE FLUSH`. It is not atomic; if it is run again, it deletes what is left.
fn flush(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    // A standby's records are its source's.
    if source_status(ctx.caller.server).is_some_and(|it| it.position.is_standby) {
        return Err(Fault::error(READ_ONLY));
    }
    let (space, mut cursor) = (ctx.caller.server.engine().reserved_space(), 0);
    loop {
        let mut names = BTreeSet::new();
        cursor = ctx.access.scan_names(space, cursor, FLUSH_BATCH, &mut |name, _| {
            if name.starts_with(attempt::PREFIX) {
                names.insert(name.to_vec());
            }
        })?;
        if !names.is_empty() {
            let keys: Vec<_> = names.iter().map(|name| ctx.key_in(space, name)).collect();
            let deletions: Vec<_> = keys.iter().map(|&key| Op::Delete { key }).collect();
            ctx.access.acquire_all(&keys)?.write(&deletions)?;
        }
        if cursor == 0 {
            ctx.reply.ok();
            return Ok(());
        }
    }
}

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let lines = [
        "FLUSH",
        "    Forget the ids of all users. Retries then run again.",
        "GET <id> <request> [KEY <key>]",
        "    Return the reply of the transaction that began with ONCE <id> ... FOR <request>.",
    ];
    help(ctx.reply, "FERRICSTORE.ONCE", &lines)
}

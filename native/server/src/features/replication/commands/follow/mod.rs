//! REPLICAOF and FERRICSTORE.FOLLOW. They change the records, and the leader's thread acts on them.

mod rollback;
mod switch;

use ferric_commands::families::help;
use ferric_engine::{Format, Locked};
use ferric_values::pattern::is_option;

use crate::features::replication::Replication;
use crate::features::replication::source::records::{
    Consent, Data, Keys, Link, MAX_CLOCK_DIFFERENCE_MS, NO_ID, Position, Records, SYNTAX, Source,
};
use crate::features::replication::source::status::source_status;
use crate::features::replication::source::{Field, Status};
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::node::fence;
use crate::node::server::Server;

pub(crate) const HANDLERS: Handlers = &[
    ("ferricstore.follow|help", print_help),
    ("ferricstore.follow|resume", resume),
    ("ferricstore.follow|rollback", rollback::run),
    ("ferricstore.follow|start", start),
    ("ferricstore.follow|status", status),
    ("ferricstore.follow|stop", stop),
    ("ferricstore.follow|switch", switch::run),
    ("replicaof", replicaof),
    ("slaveof", replicaof),
];

const IN_TRANSACTION: Fault = Fault::error("ERR Command not allowed inside a transaction");
const NOT_FINALIZED: Fault =
    Fault::error("ERR a migration needs a finalized cluster; run bin/ferricstore cluster finalize");
const NOT_EMPTY: Fault = Fault::error("ERR the store is not empty; REPLACE deletes its data");
const NOT_FOLLOWING: Fault = Fault::error("ERR the store does not follow a source");
const INCOMPLETE: Fault = Fault::error(
    "ERR the full sync is incomplete; wait for it, or keep the incomplete data with \
     FERRICSTORE.FOLLOW STOP FORCE",
);
const INCOMPLETE_WITH_WAY_BACK: Fault = Fault::error(
    "ERR the full sync is incomplete; wait for it, or bring the earlier data back with \
     FERRICSTORE.FOLLOW ROLLBACK. STOP FORCE keeps the incomplete data, and deletes the earlier",
);
const FENCED: Fault = Fault::error(
    "ERR the store is fenced for a switchover, and its successor may accept writes; run `ferricstore \
     switchover` again, or stop the successor and run FERRICSTORE.FOLLOW STOP FORCE",
);
const WOULD_EVICT: Fault = Fault::error(
    "ERR the standby's data exceeds maxmemory, and keys would be evicted; raise that, or accept it \
     with FERRICSTORE.FOLLOW STOP FORCE",
);
const WOULD_EXPIRE: Fault = Fault::error(
    "ERR the standby's clock was over a minute ahead of its source's, and keys would expire early; \
     check the clock, and then run FERRICSTORE.FOLLOW STOP FORCE",
);

/// `REPLICAOF host port` and `REPLICAOF NO ONE`
fn replicaof(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if is_option(args[1], "no") && is_option(args[2], "one") {
        return take_over(ctx, false);
    }
    let (named, _) = Source::parse(&args[1..])?;
    let (login, mut is_known) = (ctx.caller.server.config().changed_source_login(), false);
    change(ctx, |records| {
        let Records { mut source, mut position } = records.unwrap_or_else(|| fresh(named.clone()));
        let is_same = position.id != 0 && has_address_of(&source, &named);
        is_known = is_same && position.link != Link::Stopped;
        if !is_same {
            position.consent = Consent::Anything;
            position.may_copy = false;
            position.offered.clear();
        }
        (source.host, source.port) = (named.host, named.port);
        add_login(&mut source, login);
        Ok((!is_known).then_some(Records { source, position }))
    })?;
    ctx.reply.simple(if is_known { "OK Already connected to specified master" } else { "OK" });
    Ok(())
}

/// `FERRICSTORE.FOLLOW START host port [option ...]`
fn start(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (mut source, replace) = Source::parse(&args[2..])?;
    add_login(&mut source, ctx.caller.server.config().changed_source_login());
    ctx.move_to_worker()?;
    let is_empty = crate::features::replication::source::snapshot::content_counts(
        ctx.caller.server,
        ctx.access,
    )? == (0, 0);
    change(ctx, |records| {
        let Records { source: old, mut position } = match records {
            None if !is_empty && !replace => return Err(NOT_EMPTY),
            records => records.unwrap_or_else(|| fresh(source.clone())),
        };
        let is_same = position.id != 0 && has_address_of(&old, &source);
        if replace || !is_same {
            position.consent = if replace { Consent::Anything } else { Consent::Nothing };
        }
        if !is_same {
            position.offered.clear();
            position.is_ahead = false;
        }
        // A script that repeats START during an outage must not allow a copy of whatever returns.
        if !is_same || !position.is_standby || position.link == Link::Stopped {
            position.may_copy = replace;
        }
        let skips = std::mem::replace(&mut source.skips, old.skips.clone());
        skips.into_iter().for_each(|name| source.skip(name));
        // Repeating START to watch a migration must not cause a full sync.
        let is_connected = !matches!(position.link, Link::Connecting | Link::Stopped);
        let is_known = is_same && old == source && is_connected;
        Ok((!is_known).then_some(Records { source, position }))
    })?;
    ctx.reply.ok();
    Ok(())
}

/// `FERRICSTORE.FOLLOW RESUME [RESYNC] [DISCARD] [SKIP name ...]`
fn resume(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    change(ctx, |records| {
        let Records { mut source, mut position } = records.ok_or(NOT_FOLLOWING)?;
        let mut options = args[2..].iter();
        let has_consent = position.may_copy_any();
        // Without RESYNC, a standby withdraws a request for a copy that has not begun.
        position.may_copy &= !position.is_standby;
        position.may_discard &= position.data.is_partial();
        while let Some(option) = options.next() {
            if is_option(option, "SKIP") {
                source.skip(options.next().ok_or(SYNTAX)?.to_vec());
            } else if is_option(option, "RESYNC") || is_option(option, "DISCARD") {
                position.may_discard |= is_option(option, "DISCARD");
                // Unless a standby has stopped, its operator cannot know what store will answer.
                let is_blind =
                    position.is_standby && position.link != Link::Stopped && !has_consent;
                position.consent = if is_blind { Consent::Similar } else { Consent::Anything };
                position.may_copy = true;
                // The store can still take over until the snapshot arrives.
                if position.data == Data::Copy && !position.is_standby {
                    position.replication_id = NO_ID.into();
                }
            } else {
                return Err(SYNTAX);
            }
        }
        Ok(Some(Records { source, position }))
    })?;
    ctx.reply.ok();
    Ok(())
}

/// `FERRICSTORE.FOLLOW STOP [FORCE]`
fn stop(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match args[2..] {
        [] => take_over(ctx, false),
        [option] if is_option(option, "FORCE") => take_over(ctx, true),
        _ => Err(SYNTAX),
    }
}

/// Applies what has been received, ends the migration and accepts writes.
fn take_over(ctx: &mut Context<'_, '_>, is_forced: bool) -> Outcome {
    let server = ctx.caller.server;
    if !server.engine().has_source() {
        // Another client's takeover may not be committed yet.
        ctx.access.depend_on_tail();
        ctx.reply.ok();
        return Ok(());
    }
    if ctx.access.is_in_transaction() {
        return Err(IN_TRANSACTION);
    }
    let status = source_status(server);
    let awaits_snapshot = status.as_ref().is_some_and(Status::awaits_first_snapshot);
    let position = status.map(|it| it.position).unwrap_or_default();
    // A store with its own data must be able to cancel before the snapshot replaces that data.
    let has_nothing = awaits_snapshot && {
        ctx.move_to_worker()?;
        crate::features::replication::source::snapshot::content_counts(server, ctx.access)?
            == (0, 0)
    };
    let is_complete = !position.data.is_partial() && !has_nothing;
    if !is_complete && !is_forced {
        check_incomplete(&position)?;
    }
    // The migration may have stopped while this command was waiting, which the job then reports.
    let is_running = position.link != Link::Stopped || ctx.caller.session.job().is_some();
    // Applying the beginning of a snapshot would spoil a complete copy.
    if position.data == Data::Copy && is_running && !is_forced && !position.awaits_copy() {
        ctx.caller.job(|_, done| Replication::of(server).source.drain(done))?;
    }
    let is_too_large = exceeds_maxmemory(ctx);
    let keys = Keys::new(ctx.access);
    ctx.access.set_adds_data(false);
    let mut locked = keys.lock(ctx.access)?;
    // Unreadable records have no ID, and must be removable.
    if !is_forced && (position.id != 0 || position.link != Link::Stopped) {
        // The stored position, because a snapshot may have begun to arrive since the check above.
        let stored = keys.read_position(&mut locked)?.unwrap_or_default();
        if stored.handover.is_some() && !position.is_restored() {
            return Err(FENCED);
        } else if stored.data.is_partial() && !position.data.is_partial() {
            check_incomplete(&stored)?;
        } else if stored.is_standby {
            check_promotion(server, &stored, is_too_large)?;
        }
    }
    accept_writes(server, &keys, &mut locked)?;
    drop(locked);
    log::info!("migration: taking over at the source's offset {}", position.offset);
    if !is_complete {
        log::warn!("migration: the full sync was incomplete, so keys are missing or outdated");
    } else if position.data == Data::Own {
        log::warn!("migration: nothing was copied, so the store has only its own earlier data");
    } else if position.data == Data::Copy && position.link != Link::Streaming {
        log::warn!("migration: the source's later writes may be missing: {}", position.error);
    }
    if is_too_large {
        log::warn!("migration: the data exceeds maxmemory, which applies from now on");
    }
    await_sync(ctx);
    ctx.reply.ok();
    Ok(())
}

fn accept_writes(server: &Server, keys: &Keys, locked: &mut Locked<'_, '_>) -> Outcome {
    keys.write(locked, None)?;
    server.node.idle_times.begin_serving(server.engine().clock_ms());
    server.engine().set_has_source(false);
    Replication::of(server).source.publish(None);
    Ok(())
}

fn exceeds_maxmemory(ctx: &mut Context<'_, '_>) -> bool {
    let limit = ctx.caller.server.config().eviction().limit();
    limit != 0 && ctx.access.exceeds(limit)
}

/// Decides on a takeover with incomplete data. A stopped migration has already reported what is
/// missing, so it needs no FORCE. A standby promises a state that its source had.
fn check_incomplete(position: &Position) -> Outcome {
    if position.is_restored() {
        Err(INCOMPLETE)
    } else if position.kept != 0 && !position.may_discard {
        Err(INCOMPLETE_WITH_WAY_BACK)
    } else if position.link != Link::Stopped || position.is_standby {
        Err(INCOMPLETE)
    } else {
        Ok(())
    }
}

/// Refuses a promotion after which a complete copy would not stay what the source had.
fn check_promotion(server: &Server, position: &Position, is_too_large: bool) -> Outcome {
    if is_too_large && server.config().eviction().has_policy() {
        Err(WOULD_EVICT)
    } else if position.marked.clock_ahead_ms > MAX_CLOCK_DIFFERENCE_MS {
        Err(WOULD_EXPIRE)
    } else {
        Ok(())
    }
}

/// Stores the records that `edit` returns, if any, and makes the leader reconnect.
fn change(
    ctx: &mut Context<'_, '_>,
    edit: impl FnOnce(Option<Records>) -> Result<Option<Records>, Fault>,
) -> Outcome {
    let stored = store(ctx, |records| {
        Ok(edit(records)?.map(|Records { source, mut position }| {
            // A full copy takes the place of a switchover that cannot be finished.
            position.handover.take_if(|_| position.may_copy);
            Records { source, position: position.with_link(Link::Connecting) }
        }))
    })?;
    if let Some(address) = stored.map(|it| it.source.address()) {
        log::info!("migration: following {address}; clients cannot write until REPLICAOF NO ONE");
    }
    Ok(())
}

/// Stores and returns the records that `edit` returns, if any, under a new ID. The reply waits
/// until no client's write can still take effect.
fn store(
    ctx: &mut Context<'_, '_>,
    edit: impl FnOnce(Option<Records>) -> Result<Option<Records>, Fault>,
) -> Result<Option<Records>, Fault> {
    let server = ctx.caller.server;
    if ctx.access.is_in_transaction() {
        return Err(IN_TRANSACTION);
    }
    if server.is_clustered() && ctx.access.format() < Format::V5 {
        return Err(NOT_FINALIZED);
    }
    fence::request(ctx)?;
    let keys = Keys::new(ctx.access);
    ctx.access.set_adds_data(false);
    let mut locked = keys.lock(ctx.access)?;
    let mut records = keys.read(&mut locked)?;
    // The operator reacts to the status, which shows a stop before it is stored.
    if let Some(Records { position, .. }) = &mut records
        && let Some(shown) = Replication::of(server).source.shown_stop(position.id)
    {
        position.link = Link::Stopped;
        position.offered = shown.offered;
        position.is_ahead = shown.is_ahead;
        position.may_copy = shown.may_copy;
    }
    let earlier_id = records.as_ref().map_or(0, |it| it.position.id);
    let Some(Records { source, position }) = edit(records)? else { return Ok(None) };
    // SWITCH CLAIM chooses its own ID. Every other change keeps the claim, and draws the rest.
    let id = match position.id {
        claimed if claimed != 0 && claimed != earlier_id => claimed,
        id => id & switch::CLAIM_MASK | fastrand::u64(1..=!switch::CLAIM_MASK),
    };
    let timeline = server.engine().timeline().0;
    let records = Records { source, position: Position { id, timeline, ..position } };
    keys.write(&mut locked, Some(records.clone()))?;
    server.engine().set_has_source(true);
    Replication::of(server).source.publish(Some(records.clone()));
    drop(locked);
    // Clients blocked in a pop get READONLY.
    server.node.blocked.wake_all();
    await_sync(ctx);
    Ok(Some(records))
}

/// Delays the reply until the change is synced. A takeover that a crash undid would let the source
/// overwrite later client writes.
fn await_sync(ctx: &mut Context<'_, '_>) {
    ctx.caller.session.running.sync = true;
    ctx.caller.server.engine().sync_soon();
}

fn fresh(source: Source) -> Records {
    Records { source, position: Position::default() }
}

fn has_address_of(one: &Source, other: &Source) -> bool {
    one.host.eq_ignore_ascii_case(&other.host) && one.port == other.port
}

/// A login from CONFIG SET would be lost in a restart or a failover, so the record keeps it.
fn add_login(source: &mut Source, [user, password]: [Option<Vec<u8>>; 2]) {
    if source.password.is_none() {
        (source.user, source.password) = (source.user.take().or(user), password);
    }
}

/// Passes `masteruser` and `masterauth` of a CONFIG SET on to a running migration. They apply to
/// its next connection.
///
/// # Errors
/// The record cannot be written now.
pub(crate) fn store_login(ctx: &mut Context<'_, '_>, pairs: &[(&[u8], &[u8])]) -> Outcome {
    let server = ctx.caller.server;
    let setting = |name| ferric_config::table::parameter(name).map(|(_, setting)| setting.name);
    let value = |name| pairs.iter().rfind(|it| setting(it.0) == Some(name)).map(|it| it.1.to_vec());
    let (user, password) = (value("masteruser"), value("masterauth"));
    if user.is_none() && password.is_none() || !server.is_read_only() {
        return Ok(());
    }
    let keys = Keys::new(ctx.access);
    let mut locked = keys.lock(ctx.access)?;
    let Some(mut records) = keys.read(&mut locked)? else { return Ok(()) };
    let source = &mut records.source;
    (source.user, source.password) =
        (user.or(source.user.take()), password.or(source.password.take()));
    keys.write(&mut locked, Some(records))
}

/// `FERRICSTORE.FOLLOW STATUS`
fn status(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let Some(status) = source_status(ctx.caller.server) else {
        ctx.reply.null();
        return Ok(());
    };
    let fields = status.fields();
    ctx.reply.map(fields.len());
    for (name, value) in fields {
        ctx.reply.bulk_str(name);
        match value {
            Field::Text(text) => ctx.reply.bulk_str(&text),
            Field::Number(number) => ctx.reply.integer(number as i64),
        }
    }
    Ok(())
}

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let lines = [
        "START <host> <port> [USER <name>] [PASSWORD <password>] [TLS] [CACERT <pem>]",
        "      [CERT <pem>] [KEY <pem>] [SNI <name>] [SKIP <name> ...] [REPLACE]",
        "    Follow Redis, Valkey or FerricStore. Without REPLACE, the store must be empty.",
        "STATUS",
        "    Return the state, progress and lag, or nil if the store follows no server.",
        "RESUME [RESYNC] [DISCARD] [SKIP <name> ...]",
        "    Continue a stopped migration. RESYNC copies the source again, whatever it contains.",
        "    DISCARD is RESYNC without keeping the replaced data until the copy is complete.",
        "    SKIP leaves out the types and commands of that name that cannot be applied.",
        "ROLLBACK",
        "    End an incomplete full sync, and bring back the data that it has replaced.",
        "STOP [FORCE]",
        "    Take over, as REPLICAOF NO ONE does. FORCE does so at once, even during a full sync.",
        "SWITCH <step> [<argument> ...]",
        "    Internal: one step of `ferricstore switchover`.",
    ];
    help(ctx.reply, "FERRICSTORE.FOLLOW", &lines)
}

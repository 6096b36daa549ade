//! FERRICSTORE.FOLLOW SWITCH: the steps of `ferricstore switchover`.
//!
//! ```text
//!  standby  CLAIM   takes a name that no earlier copy of its directory has
//!  source   FENCE   refuses writes from now on, also after a restart
//!  source   SEAL    logs a ticket, which reaches the followers after the last write
//!  standby  ACCEPT  takes over if it has that ticket, and stores it with its own position
//!  source           sees its ticket in the successor's greeting, and follows from that position
//!  source   RELEASE closes its clients on all nodes, so that they move to the successor
//! ```
//!
//! Each step is stored before its reply, and can be repeated. A ticket is valid only under the
//! standby's current [`Position::id`]. So once RESUME has succeeded there, no ACCEPT that is still
//! on its way can, and the source may CANCEL.

use std::hash::{DefaultHasher, Hash, Hasher};

use ferric_runtime::random::random_u64;

use super::{
    accept_writes, add_login, await_sync, change, check_promotion, exceeds_maxmemory, store,
};
use crate::base::clock::steady_ms;
use crate::features::archive::Archiving;
use crate::features::feed::consumers;
use crate::features::feed::consumers::Consumer;
use crate::features::feed::cursor::{Signer, fault_of};
use crate::features::replication::replicas::history;
use crate::features::replication::replicas::history::Succession;
use crate::features::replication::replicas::registry::CONSUMER_PREFIX;
use crate::features::replication::replicas::standby::history_name;
use crate::features::replication::source::CUT_BACK;
use crate::features::replication::source::records::{
    Data, Handover, Keys, Link, Position, Records, SYNTAX, Source,
};
use crate::node::catalog::explain;
use crate::node::context::{Args, Context, Fault, Outcome, engine_stats};
use crate::node::min_replicas::is_short_of_replicas;

/// The start of a successor's name if that is a Redis replica.
const REDIS: &str = "redis:";
const MAX_NAME_BYTES: usize = 1024;
/// A successor needs this much free space, or else this much that compaction can free.
const MIN_FREE_BYTES: u64 = 1 << 20;
const MIN_USABLE_BYTES: u64 = 64 << 20;
/// The bits of a [`Position::id`] that only CLAIM changes.
pub(super) const CLAIM_MASK: u64 = u64::MAX << 32;

const CONFLICT: Fault = Fault::error(
    "ERR the switchover does not fit this store's state, which another command has changed",
);
const NO_TICKET: Fault =
    Fault::error("TRYAGAIN the switchover waits for the source's last write to arrive");
const NOT_READY: Fault = Fault::error(
    "ERR the switchover needs a standby with a complete copy, and with serve-replicas on",
);

pub(super) fn run(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match (&args[2].to_ascii_uppercase()[..], &args[3..]) {
        (b"STATUS", []) => status(ctx),
        (b"CLAIM", []) => claim(ctx),
        (b"FENCE", [successor, source @ ..]) => fence(ctx, name(successor)?, source),
        (b"SEAL", [successor, id]) => seal(ctx, name(successor)?, name(id)?),
        (b"ACCEPT", [ticket, predecessor]) => accept(ctx, name(ticket)?, name(predecessor)?),
        (b"CANCEL", [ticket]) => cancel(ctx, name(ticket)?),
        (b"RELEASE", []) => release(ctx),
        _ => Err(SYNTAX),
    }
}

fn name(arg: &[u8]) -> Result<&str, Fault> {
    let is_valid =
        (1..=MAX_NAME_BYTES).contains(&arg.len()) && arg.iter().all(u8::is_ascii_graphic);
    str::from_utf8(arg).ok().filter(|_| is_valid).ok_or(SYNTAX)
}

/// The default, whose ID is 0, if the store accepts writes.
fn position(ctx: &mut Context<'_, '_>) -> Result<Position, Fault> {
    let keys = Keys::new(ctx.access);
    Ok(keys.read(&mut keys.lock(ctx.access)?)?.unwrap_or_default().position)
}

/// `STATUS`
fn status(ctx: &mut Context<'_, '_>) -> Outcome {
    let server = ctx.caller.server;
    let position = position(ctx)?;
    let history = history::read(ctx.access)?;
    let obstacle =
        check_successor(ctx, &position).and_then(|()| check_writable(ctx)).err().map(explain);
    let options = server.config().options();
    let mut disabled: Vec<_> =
        options.disabled_commands.iter().map(|it| it.to_lowercase()).collect();
    disabled.sort_unstable();
    let handover = position.handover.unwrap_or_default();
    let mut name = format!("{:016x}", server.engine().timeline().0);
    if position.is_standby {
        name += &format!(".{:08x}", position.id >> CLAIM_MASK.trailing_zeros());
    }
    let fields = [
        ("name", name),
        ("history", history_name(server, &history)),
        ("id", position.id.to_string()),
        ("followed", position.replication_id),
        ("obstacle", obstacle.unwrap_or_default()),
        ("successor", handover.successor),
        ("ticket", handover.ticket),
        ("accepted", history.succession.ticket),
        // CONFIG GET does not show these settings.
        ("scripting", options.scripting.to_string()),
        ("disabled-commands", disabled.join(",")),
    ];
    ctx.reply.map(fields.len());
    for (name, value) in fields {
        ctx.reply.bulk_str(name);
        ctx.reply.bulk_str(&value);
    }
    Ok(())
}

/// `CLAIM`, only while the source is not fenced. The name depends on the process, so that two runs
/// for one standby agree, and on the rest of the ID, which a cancellation changes. It is stored, so
/// that the fence still names the standby after a restart.
fn claim(ctx: &mut Context<'_, '_>) -> Outcome {
    let mut hasher = DefaultHasher::new();
    ctx.caller.server.run_id().hash(&mut hasher);
    change(ctx, |records| {
        let is_following = |it: &Position| it.is_standby && it.link != Link::Stopped;
        let mut records = records.filter(|it| is_following(&it.position)).ok_or(CONFLICT)?;
        let rest = records.position.id & !CLAIM_MASK;
        rest.hash(&mut hasher);
        let id = hasher.finish() & CLAIM_MASK | rest;
        Ok((std::mem::replace(&mut records.position.id, id) != id).then_some(records))
    })?;
    ctx.reply.ok();
    Ok(())
}

fn check_successor(ctx: &mut Context<'_, '_>, position: &Position) -> Outcome {
    let server = ctx.caller.server;
    let is_complete = position.is_standby && position.data == Data::Copy && !position.may_copy;
    if !is_complete || !server.config().tunables().serves_replicas() {
        return Err(NOT_READY);
    }
    check_promotion(server, position, exceeds_maxmemory(ctx))
}

/// Refuses a successor that would refuse writes. A promotion after a loss has no other choice.
fn check_writable(ctx: &mut Context<'_, '_>) -> Outcome {
    let server = ctx.caller.server;
    let why = if is_short_of_replicas(server) {
        "it has fewer followers than min-replicas-to-write, or than a restored cluster needs"
    } else if exceeds_maxmemory(ctx) {
        "its data exceeds maxmemory"
    } else if server.engine().failure().is_some() || lacks_disk_space(ctx) {
        "its disk is full or has failed"
    } else if Archiving::of(server).is_some_and(|it| it.archiver().status().is_refusing_writes) {
        "its archive's backlog is full"
    } else if server.node.pause.is_in_effect(steady_ms()) {
        "its clients are paused"
    } else {
        return Ok(());
    };
    Err(format!("ERR the successor would refuse writes, because {why}").into())
}

fn lacks_disk_space(ctx: &Context<'_, '_>) -> bool {
    let engine = ctx.caller.server.engine();
    let stats = engine_stats(ctx);
    // A cloud tier makes room by itself, and the log's files have some left on a full volume.
    engine.paused().is_some()
        || engine.cloud().is_none() && stats.disk_usable_bytes == 0
        || stats.disk_free_bytes < MIN_FREE_BYTES && stats.disk_usable_bytes < MIN_USABLE_BYTES
}

/// `RELEASE`
fn release(ctx: &mut Context<'_, '_>) -> Outcome {
    if !ctx.caller.server.is_read_only() {
        return Err(CONFLICT);
    }
    ctx.caller.server.release_clients(random_u64().max(1), Some(ctx.caller.session.id()));
    ctx.reply.ok();
    Ok(())
}

/// `FENCE successor host port [option ...]`, with the options of START.
fn fence(ctx: &mut Context<'_, '_>, successor: &str, source: Args<'_>) -> Outcome {
    let (mut source, false) = Source::parse(source)? else { return Err(SYNTAX) };
    add_login(&mut source, ctx.caller.server.config().changed_source_login());
    store(ctx, |records| {
        let handover = match records {
            None => Handover { successor: successor.into(), ticket: String::new() },
            Some(it) => {
                it.position.handover.filter(|it| it.successor == successor).ok_or(CONFLICT)?
            }
        };
        let mut position = Position { handover: Some(handover), ..Position::default() };
        if successor.starts_with(REDIS) {
            position.link = Link::Stopped;
            position.error = CUT_BACK.into();
        }
        Ok(Some(Records { source, position }))
    })?;
    log::info!("switchover: this store is fenced for {successor}");
    ctx.reply.ok();
    Ok(())
}

/// `SEAL successor id`, only after the reply to FENCE. Replies with the ticket. Each call logs it
/// again, for a follower that has reconnected.
fn seal(ctx: &mut Context<'_, '_>, successor: &str, id: &str) -> Outcome {
    let mut ticket = String::new();
    store(ctx, |records| {
        let mut records = records.ok_or(CONFLICT)?;
        let handover = records.position.handover.as_mut().filter(|it| it.successor == successor);
        let handover = handover.ok_or(CONFLICT)?;
        if !is_for(&handover.ticket, id) {
            handover.ticket = format!("{id}-{:016x}", random_u64());
        }
        ticket.clone_from(&handover.ticket);
        Ok(Some(records))
    })?;
    ctx.reply.bulk_str(&ticket);
    Ok(())
}

fn is_for(ticket: &str, id: &str) -> bool {
    ticket.split_once('-').is_some_and(|(own, _)| own == id)
}

/// `ACCEPT ticket predecessor`
fn accept(ctx: &mut Context<'_, '_>, ticket: &str, predecessor: &str) -> Outcome {
    ctx.move_to_worker()?;
    let has_ticket = |position: &Position| match is_for(ticket, &position.id.to_string()) {
        true if position.marked.ticket == ticket && !position.is_restored() => Ok(()),
        true => Err(NO_TICKET),
        false => Err(CONFLICT),
    };
    let position = position(ctx)?;
    has_ticket(&position)?;
    check_successor(ctx, &position)?;
    // The source is fenced, so no key changes between this position and the takeover.
    let engine = ctx.caller.server.engine();
    let end = engine.feed_position(engine.written(), true).map_err(fault_of)?;
    let cursor = String::from_utf8_lossy(&Signer::of(engine).sign(&end, false)).into_owned();
    ctx.access.set_adds_data(false);
    keep_log(ctx, predecessor, &cursor)?;
    let succession = Succession { ticket: ticket.into(), cursor };
    history::update(ctx.access, &|history| history.succession.clone_from(&succession))?;
    accept_writes_if(ctx, &has_ticket)?;
    log::info!("switchover: this store has taken over from {predecessor}");
    Ok(())
}

/// Gives the predecessor the consumer that it will have as a standby. That may exceed the limit on
/// consumers, because the fenced source is waiting for this takeover.
fn keep_log(ctx: &mut Context<'_, '_>, predecessor: &str, cursor: &str) -> Outcome {
    let consumer = Consumer {
        name: format!("{CONSUMER_PREFIX}{predecessor}").into(),
        user: ctx.caller.session.account().name().to_vec(),
        cursor: cursor.into(),
        updated_ms: ctx.now_ms(),
    };
    let key = ctx.access.reserved_key(consumers::KEY);
    let mut locked = ctx.access.acquire(&key)?;
    let mut all = consumers::load(&mut locked, &key, true)?;
    match all.binary_search_by(|it| it.name.cmp(&consumer.name)) {
        Ok(at) => all[at] = consumer,
        Err(at) => all.insert(at, consumer),
    }
    consumers::store(&mut locked, &key, &all)
}

/// `CANCEL ticket`, only once the successor can no longer use that.
fn cancel(ctx: &mut Context<'_, '_>, ticket: &str) -> Outcome {
    ctx.access.set_adds_data(false);
    accept_writes_if(ctx, &|position| {
        position.handover.as_ref().filter(|it| it.ticket == ticket).map(drop).ok_or(CONFLICT)
    })?;
    log::warn!("switchover: it was cancelled, and this store accepts writes again");
    Ok(())
}

/// Accepts writes if the stored position passes the check.
fn accept_writes_if(ctx: &mut Context<'_, '_>, check: &dyn Fn(&Position) -> Outcome) -> Outcome {
    let keys = Keys::new(ctx.access);
    let mut locked = keys.lock(ctx.access)?;
    check(&keys.read(&mut locked)?.ok_or(CONFLICT)?.position)?;
    accept_writes(ctx.caller.server, &keys, &mut locked)?;
    drop(locked);
    await_sync(ctx);
    ctx.reply.ok();
    Ok(())
}

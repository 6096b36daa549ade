//! FT.CREATE, FT.ALTER, FT.DROPINDEX, FT.INFO and FT._LIST.

use std::sync::Arc;
use std::time::Duration;

use ferric_commands::notifications::Class;
use ferric_engine::{Key, Op, Part};
use ferric_resp::Encoder;
use ferric_runtime::time;
use ferric_search::{
    DUPLICATE_FIELD, Definition, INDEX_EXISTS, Index, Progress, UNKNOWN_INDEX,
    UNKNOWN_INDEX_CAPITALIZED,
};
use ferric_values::pattern::is_option;
use ferric_values::string;

use super::{
    DEFAULT_TIMEOUT, accept, change_definitions, deadline, fault_of, find, permit, permit_stored,
    replies_with_part, view_request, wait_for_build, without_relay_mark,
};
use crate::features::search::Building;
use crate::features::search::Search;
use crate::features::search::UNCOMMITTED;
use crate::features::search::creation;
use crate::features::search::definitions;
use crate::features::search::definitions::{CORRUPT, StoredIndex, resolve};
use crate::features::search::documents::retry_until_loaded;
use crate::features::search::index::LiveIndex;
use crate::features::search::view::Stop;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, Rerun};
use crate::node::features::Feature;

/// An eviction policy would not help, because a definition evicts nothing.
const NO_ROOM: Fault = Fault::error(
    "OOM search indexes have reached half of the memory budget: delete documents, drop an index, \
     or raise FERRICSTORE_MAX_MEMORY",
);

pub(crate) const HANDLERS: Handlers = &[
    ("ft.create", create),
    ("ft.alter", alter),
    ("ft.dropindex", drop_index),
    ("ft.info", info),
    ("ft._list", list),
    // Redis Stack sends these to its replicas, and writes them into its append-only file.
    ("ft._createifnx", |ctx, args| create(ctx, args).or_else(|it| accept(ctx, it, INDEX_EXISTS))),
    ("ft._alterifnx", |ctx, args| alter(ctx, args).or_else(|it| accept(ctx, it, DUPLICATE_FIELD))),
    ("ft._dropindexifx", drop_if_exists),
];

/// How long FT.INFO waits for a build before it reports its progress. A small index is then never
/// seen incomplete.
const INFO_TIMEOUT: Duration = Duration::from_millis(200);
/// How long it leaves an index to the indexer before it asks for it again.
const INFO_RETRY_DELAY: Duration = Duration::from_millis(10);
/// Keys that `DD` fetches from disk together.
const DELETE_BATCH_KEYS: usize = 256;

const EXISTS_DIFFERENTLY: Fault =
    Fault::error("Index already exists with another definition; drop it to replace it");

/// `FT.CREATE index [option ...] SCHEMA field ...`
fn create(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (db, name, search) = (ctx.db, args[1], Search::of(ctx.caller.server));
    super::check_name(name)?;
    let key = ctx.access.reserved_key(definitions::KEY);
    // Programs create their indexes at every start, so this error comes before all others.
    let is_part = replies_with_part(ctx);
    let parsed = Definition::parse(&args[2..]);
    let differs = |index: &StoredIndex| {
        parsed.as_ref().map_or(index.arguments != args[2..], |it| index.arguments != it.arguments())
    };
    let check_name = |indexes: &[StoredIndex]| match indexes.iter().find(|it| it.is(db, name)) {
        // Another group may lack the index, and then gets a different one.
        Some(index) if is_part && differs(index) => Err(EXISTS_DIFFERENTLY),
        Some(_) => Err(Fault::error(INDEX_EXISTS)),
        None => Ok(()),
    };
    let skips_scan = parsed.as_ref().is_ok_and(Definition::skips_initial_scan);
    // The log does not show which writes of a transaction have followed this command.
    let mark = if skips_scan && !ctx.access.is_in_transaction() {
        ctx.move_to_worker()?;
        Some(creation::mark(ctx.caller.server.engine(), ctx.now_ms())?)
    } else {
        None
    };
    let stored = definitions::read(ctx.access)?;
    check_name(&stored)?;
    let definition = parsed.as_ref().map_err(|error| error.to_string())?;
    permit(ctx, args, definition, true)?;
    definitions::check_options(ctx.access.format(), definition)?;
    // The index would take the queries of an alias with its name.
    let hidden = resolve(&stored, db, name);
    hidden.iter().try_for_each(|index| permit_stored(ctx, args, index))?;
    let is_full = search.refuses_growth(ctx.caller.server.config().eviction());
    if search.limits_writes() && is_full && !ctx.caller.session.origin.is_source() {
        return Err(NO_ROOM);
    }
    let index = StoredIndex::new(db, name, definition.arguments());
    let mark_name = creation::key(index.id);
    let mark_key = ctx.access.reserved_key(&mark_name);
    let mut locked = ctx.access.acquire_all([&key, &mark_key])?;
    let (_, mut indexes) = definitions::load(&mut locked, &key)?;
    check_name(&indexes)?;
    // An alias that has appeared since then was not checked.
    if resolve(&indexes, db, name) != hidden {
        return Err(Fault::Rerun(Rerun::Contended));
    }
    indexes.push(index);
    let value = definitions::encode(&indexes)?;
    let mark = mark.iter().map(|(meta, value)| Op::Put { key: mark_key, meta: *meta, value });
    let puts = mark.chain([Op::Put { key, meta: string::meta(0), value: &value }]);
    locked.write(&puts.collect::<Vec<_>>())?;
    search.note_definitions_changed();
    drop(locked);
    search.start_indexer_if_needed();
    ctx.reply.ok();
    Ok(())
}

/// `FT.ALTER index SCHEMA ADD field ...`. The result is a new index under the same name.
fn alter(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if without_relay_mark(ctx, args, 5).1 {
        ctx.reply.ok();
        return Ok(());
    }
    let search = Search::of(ctx.caller.server);
    change_definitions(ctx, |ctx, stored| {
        let old = resolve(stored, ctx.db, args[1]).ok_or(Fault::error(UNKNOWN_INDEX))?.clone();
        if is_option(args[2], "SKIPINITIALSCAN") {
            return Err(Fault::error("Option `SKIPINITIALSCAN` is not supported"));
        } else if !is_option(args[2], "SCHEMA") {
            return Err(Fault::error("ALTER must be followed by SCHEMA"));
        } else if !is_option(args[3], "ADD") {
            return Err(Fault::error("Unknown action passed to ALTER SCHEMA"));
        }
        let definition = old.parse()?.with_fields(&args[4..]).map_err(|error| error.to_string())?;
        permit(ctx, args, &definition, true)?;
        definitions::check_options(ctx.access.format(), &definition)?;
        if search.limits_writes()
            && search.memory().is_full()
            && !ctx.caller.session.origin.is_source()
        {
            return Err(NO_ROOM);
        }
        let new = StoredIndex::new(old.db, &old.name, definition.arguments());
        stored.iter_mut().filter(|it| it.id == old.id).for_each(|it| it.clone_from(&new));
        Ok(())
    })?;
    ctx.reply.ok();
    Ok(())
}

/// `FT.DROPINDEX index [DD]`
fn drop_index(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let deletes_documents = match args[2..] {
        // Some versions of redis-py send an empty argument.
        [] | [b""] => false,
        [option] if is_option(option, "DD") => true,
        _ => return Err(Fault::error("ERR syntax error: FT.DROPINDEX takes only the option DD")),
    };
    if deletes_documents {
        atomically(ctx, |ctx| {
            let live = find(ctx, args, args[1])?.ok_or(Fault::error(UNKNOWN_INDEX_CAPITALIZED))?;
            permit(ctx, args, &live.definition, true)?;
            delete_documents(ctx, &live)?;
            remove_definition(ctx, args)
        })?;
    } else {
        remove_definition(ctx, args)?;
    }
    ctx.reply.ok();
    Ok(())
}

/// `FT._DROPINDEXIFX index [_FORCEKEEPDOCS]`
fn drop_if_exists(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let keeps_documents = matches!(args[2..], [option] if is_option(option, "_FORCEKEEPDOCS"));
    let args = if keeps_documents { &args[..2] } else { args };
    drop_index(ctx, args).or_else(|fault| accept(ctx, fault, UNKNOWN_INDEX_CAPITALIZED))
}

/// Runs `write` in a transaction over all shards, unless the command is part of one.
fn atomically(
    ctx: &mut Context<'_, '_>,
    write: impl FnOnce(&mut Context<'_, '_>) -> Outcome,
) -> Outcome {
    if ctx.access.is_in_transaction() {
        return write(ctx);
    }
    ctx.access.begin(None)?;
    ctx.access.let_transaction_wait();
    write(ctx).inspect_err(|_| _ = ctx.access.roll_back())?;
    crate::execution::order::commit(ctx).inspect_err(|_| _ = ctx.access.roll_back())
}

/// Removes an index with its aliases and synonyms.
fn remove_definition(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let removed = change_definitions(ctx, |ctx, stored| {
        let index =
            resolve(stored, ctx.db, args[1]).ok_or(Fault::error(UNKNOWN_INDEX_CAPITALIZED))?;
        permit_stored(ctx, args, index)?;
        let (db, name) = (ctx.db, index.name.clone());
        stored.retain(|it| !it.belongs_to(db, &name));
        Ok(())
    });
    removed.or_else(|it| if it == CORRUPT { replace_definitions(ctx, &[]) } else { Err(it) })
}

/// For corrupt definitions, or in a transaction that has read them.
fn replace_definitions(ctx: &mut Context<'_, '_>, indexes: &[StoredIndex]) -> Outcome {
    let key = ctx.access.reserved_key(definitions::KEY);
    let mut locked = ctx.access.acquire(&key)?;
    definitions::store(&mut locked, &key, indexes)?;
    Search::of(ctx.caller.server).note_definitions_changed();
    Ok(())
}

/// Empties databases. As in Redis, their indexes are dropped too.
pub(crate) fn flush(ctx: &mut Context<'_, '_>, databases: &[u16]) -> Outcome {
    let key = ctx.access.reserved_key(definitions::KEY);
    // A standby gets the resulting definitions from its source.
    let is_standby = ctx.caller.session.origin.source().is_some_and(|it| it.sends_reserved_keys);
    if is_standby || matches!(ctx.access.value_info(&key), Ok(None)) {
        ctx.access.keep_until_reported();
        return Ok(ctx.access.flush(databases)?);
    }
    atomically(ctx, |ctx| {
        drop(ctx.access.acquire_every()?);
        let mut indexes = match retry_until_loaded(ctx.access, definitions::read) {
            // They must not keep a full disk from being emptied.
            Err(fault) if fault == CORRUPT => Vec::new(),
            indexes => indexes?,
        };
        if indexes.extract_if(.., |index| databases.contains(&index.db)).count() > 0 {
            replace_definitions(ctx, &indexes)?;
        }
        Ok(ctx.access.flush(databases)?)
    })
}

/// Deletes the documents of an index in the open transaction.
fn delete_documents(ctx: &mut Context<'_, '_>, live: &Arc<LiveIndex>) -> Outcome {
    let request = view_request(ctx, DEFAULT_TIMEOUT);
    let names = live.view(ctx.access, request, |view| {
        Ok(view.index.keys().map(Box::from).collect::<Vec<Box<[u8]>>>())
    });
    let names = names.map_err(|stop| fault_of(ctx, live, stop, DEFAULT_TIMEOUT))?;
    for names in names.chunks(DELETE_BATCH_KEYS) {
        let keys: Vec<Key<'_>> = names.iter().map(|name| ctx.key(name)).collect();
        let deletes: Vec<Op<'_>> = keys.iter().map(|&key| Op::Delete { key }).collect();
        let deleted = retry_until_loaded(ctx.access, |access| {
            keys.iter().for_each(|key| access.look_for(key, Part::Name));
            Ok(access.acquire_every()?.write(&deletes)?)
        });
        deleted.map_err(|fault| match fault {
            // An enclosing transaction must not commit the earlier batches.
            Fault::Error(_) => Fault::Ended(
                "ERR the documents cannot be deleted in one step; drop the index without DD",
            ),
            fault => fault,
        })?;
        keys.iter().for_each(|key| ctx.events.note(Class::Generic, "del", key));
    }
    Ok(())
}

/// `FT.INFO index`
fn info(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let live = match find(ctx, args, args[1]) {
        Err(fault) if fault == UNCOMMITTED => return info_before_commit(ctx, args),
        found => found?.ok_or(Fault::error(UNKNOWN_INDEX))?,
    };
    let (request, now_ms) = (view_request(ctx, DEFAULT_TIMEOUT), ctx.now_ms());
    let write = info_writer(&live.name, args[1], replies_with_part(ctx));
    let (done, reply) = (Progress { indexing: false, fraction: 1.0 }, &mut *ctx.reply);
    let written =
        live.view(ctx.access, request, |view| Ok(write(view.index, view.now_ms(), done, reply)?));
    let build_deadline = deadline(ctx, INFO_TIMEOUT);
    let progress = match written {
        Ok(()) => return Ok(()),
        Err(Stop::Building(Building::Loading | Building::Scanning(_)))
            if time::now() < build_deadline =>
        {
            return Err(wait_for_build(ctx, &live, build_deadline));
        }
        Err(Stop::Building(building)) => Progress { indexing: true, fraction: building.fraction() },
        // Libraries ask whether the index exists, which an unreadable document must not hide.
        Err(Stop::Fault(Fault::Error(_))) => Progress { indexing: true, fraction: 1.0 },
        Err(stop) => return Err(fault_of(ctx, &live, stop, DEFAULT_TIMEOUT)),
    };
    let written = live.peek(ctx.access, |index| write(index, now_ms, progress, ctx.reply));
    // The indexer may need a shard that this transaction has.
    written.unwrap_or_else(|_| Err(wait_for_build(ctx, &live, time::now() + INFO_RETRY_DELAY)))
}

/// Describes an index that the open transaction has created or altered. Its build has not begun.
fn info_before_commit(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let indexes = definitions::read(ctx.access)?;
    let stored = resolve(&indexes, ctx.db, args[1]).ok_or(Fault::error(UNKNOWN_INDEX))?;
    let definition = stored.parse()?;
    permit(ctx, args, &definition, false)?;
    let write = info_writer(&stored.name, args[1], replies_with_part(ctx));
    let now_ms = ctx.now_ms();
    write(&Index::new(definition), now_ms, Progress { indexing: true, fraction: 0.0 }, ctx.reply)
}

/// A function that writes the reply of FT.INFO, or this group's part of it.
fn info_writer(
    name: &[u8],
    requested_name: &[u8],
    is_part: bool,
) -> impl Fn(&Index, u64, Progress, &mut Encoder) -> Outcome {
    move |index: &Index, now_ms: u64, progress: Progress, reply: &mut Encoder| -> Outcome {
        if !is_part {
            index.write_info(name, now_ms, progress, reply);
            return Ok(());
        }
        // The node that merges the parts does not know which index an alias stands for.
        if name != requested_name {
            reply.array(2);
            reply.bulk(name);
        }
        reply.bulk(&index.info_part(now_ms, progress).map_err(|it| it.to_string())?);
        Ok(())
    }
}

/// `FT._LIST`
fn list(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let mut indexes = definitions::read(ctx.access)?;
    indexes.retain(|index| index.db == ctx.db && index.is_index());
    ctx.reply.set(indexes.len());
    indexes.iter().for_each(|index| ctx.reply.bulk(&index.name));
    Ok(())
}

//! Limits the writes that could grow a search index: they wait while its backlog is long. While the
//! indexes' memory is exhausted, they evict documents or are refused.

use std::sync::Arc;
use std::time::Duration;

use ferric_commands::slot;
use ferric_commands::table::{self, CommandEntry, Flag, Trait};
use ferric_engine::Access;
use ferric_runtime::time;
use ferric_search::{Definition, KeyType};
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::OUT_OF_MEMORY;
use super::Search;
use super::index::LiveIndex;
use super::waiters::Awaited;
use crate::base::clock::steady_ms;
use crate::base::progress::Next;
use crate::node::context::Args;
use crate::node::features::{Admission, WriteRequest};
use crate::node::server::Server;
use crate::node::session::Session;

/// How long a write waits for the indexer, which may be unable to read its keys.
const MAX_WAIT: Duration = Duration::from_secs(1);

const IMPORT_REFUSED: &str = "OOM search indexes have reached half of the memory budget, and an \
     import evicts no documents: drop an index without DD, or raise FERRICSTORE_MAX_MEMORY";

/// See [`Feature::admit_write`](crate::node::features::Feature::admit_write).
pub(crate) fn admit(
    server: &Server,
    session: &mut Session,
    request: &mut WriteRequest<'_, '_>,
) -> Admission {
    let WriteRequest { args, ref mut access, events, long } = *request;
    let (search, eviction) = (Search::of(server), server.config().eviction());
    let Some(entry) = table::named_by(args).filter(|entry| entry.accepts(args.len())) else {
        return Admission::Admit;
    };
    let may_run = session.is_authenticated() || !server.acl().is_closed();
    if may_run
        && search.evicts(server.engine())
        && !note_writer(server, session, access, entry, args)
    {
        return Admission::Refuse(IMPORT_REFUSED);
    }
    if let Some(events) = events.filter(|_| session.is_authenticated()) {
        if search.needs_eviction(eviction)
            && find_write(session, entry, args, true, &mut |it| it.grown(server, access)).is_some()
            && !server.node.pause.is_in_effect(steady_ms())
        {
            if !long {
                return Admission::Delay(Next::Long);
            }
            access.keep_locked(false);
            search.evict(access, eviction, events);
        }
        // A command waits only once, which serves waiting writers in turn.
        if !session.running.was_delayed && is_delayed(server, session, access, entry, args) {
            return Admission::Delay(Next::Waiting);
        }
    }
    // A script is not refused: the commands that it calls are.
    let is_refused = search.refuses_growth(eviction)
        && may_run
        && find_write(session, entry, args, false, &mut |it| it.grown(server, access)).is_some();
    if is_refused { Admission::Refuse(OUT_OF_MEMORY) } else { Admission::Admit }
}

/// Notes whether documents may be evicted for a command. Returns `false` for the write of an import
/// that would need that.
fn note_writer(
    server: &Server,
    session: &Session,
    access: &mut Access<'_>,
    entry: &CommandEntry,
    args: Args<'_>,
) -> bool {
    let memory = Search::of(server).memory();
    let is_importer = session.is_replaying() || session.client().is_importer();
    let import = find_write(session, entry, args, false, &mut |write| {
        let is_import = is_importer || write.entry.full_name.starts_with("restore");
        is_import.then(|| write.grown(server, access))?
    });
    if memory.is_cache() {
        return import.is_none();
    }
    if import.is_some() {
        memory.note_import(server.engine());
        return !memory.is_full();
    }
    if memory.is_full()
        && find_write(session, entry, args, false, &mut |it| it.grown(server, access)).is_some()
    {
        memory.note_cache_write(server.engine());
    }
    true
}

/// Whether a command has to wait for the indexer. If so, the session has been suspended.
fn is_delayed(
    server: &Server,
    session: &mut Session,
    access: &mut Access<'_>,
    entry: &CommandEntry,
    args: Args<'_>,
) -> bool {
    let search = Search::of(server);
    let lagging = &mut |it: &Write<'_>| search.covering(it.db, it.key(), LiveIndex::is_lagging);
    // The client may just have deleted documents.
    let awaited = if search.refuses_growth(server.config().eviction())
        && (entry.full_name == "ft.create"
            || find_write(session, entry, args, true, &mut |it| it.grown(server, access)).is_some())
    {
        Some(Awaited::MemoryMeasured)
    } else {
        find_write(session, entry, args, true, lagging).map(Awaited::ShortBacklog)
    };
    let job = awaited.and_then(|awaited| search.wait(awaited, time::now() + MAX_WAIT).ok());
    (session.running.was_delayed, session.freshness.delay) = (job.is_some(), job);
    session.running.was_delayed
}

/// A command's write to one key.
struct Write<'w> {
    entry: &'w CommandEntry,
    args: Args<'w>,
    db: u16,
    /// The position of the key in `args`.
    at: usize,
}

impl Write<'_> {
    fn key(&self) -> &[u8] {
        self.args[self.at]
    }

    /// An index that it can make larger.
    fn grown(&self, server: &Server, access: &mut Access<'_>) -> Option<Arc<LiveIndex>> {
        let mut is_new = || {
            let key = access.key(self.db, slot::shard_of(self.key(), server.shards()), self.key());
            // A key that is locked or on disk most likely exists.
            let is_missing = matches!(access.value_info(&key), Ok(None));
            drop(access.take_missing());
            is_missing
        };
        Search::of(server)
            .covering(self.db, self.key(), |live| self.grows(&live.definition, &mut is_new))
    }

    fn grows(&self, definition: &Definition, is_new: &mut dyn FnMut() -> bool) -> bool {
        let (name, rest) = (self.entry.full_name.as_str(), &self.args[self.at + 1..]);
        let is_in = |category| self.entry.command.categories.contains(&category);
        let mut sets = |fields: &[&[u8]], step| {
            fields.iter().step_by(step).any(|field| definition.may_grow_with(field)) || is_new()
        };
        match name {
            _ if is_in("hash") && definition.key_type() != KeyType::Hash => false,
            _ if is_in("json") && definition.key_type() != KeyType::Json => false,
            "rename" | "renamenx" => !definition.covers(self.args[1]),
            "hset" | "hmset" | "hsetnx" | "hincrby" | "hincrbyfloat" => sets(rest, 2),
            "hsetex" => {
                let option = rest.iter().position(|arg| is_option(arg, "FIELDS"));
                sets(option.and_then(|at| rest.get(at + 2..)).unwrap_or_default(), 2)
            }
            "hexpire" | "hpexpire" | "hexpireat" | "hpexpireat" | "hgetex" => false,
            "json.numincrby" | "json.nummultby" | "json.toggle" => false,
            // A single argument is a value for the root.
            _ if is_in("json") && rest.len() > 1 => definition.may_grow_with(rest[0]),
            _ => true,
        }
    }
}

/// Calls `check` with each write of a command or its transaction that may add data, until it
/// returns a result.
fn find_write<T>(
    session: &Session,
    entry: &CommandEntry,
    args: Args<'_>,
    with_scripts: bool,
    check: &mut dyn FnMut(&Write<'_>) -> Option<T>,
) -> Option<T> {
    let mut db = i64::from(session.db());
    let mut of_command = |entry: &CommandEntry, args: Args<'_>| {
        let (entry, args) = table::wrapped(entry, args).unwrap_or((entry, args));
        let number = |at: usize| args.get(at).and_then(|arg| parse_i64(arg));
        // The database that is written to, and the only argument that is, if there is just one.
        let (target_db, target) = match entry.full_name.as_str() {
            "select" => {
                db = number(1).unwrap_or(db);
                return None;
            }
            "move" => (number(2)?, Some(1)),
            "rename" | "renamenx" => (db, Some(2)),
            "copy" => {
                let option = args.iter().skip(3).position(|arg| is_option(arg, "DB"));
                (option.and_then(|at| number(at + 4)).unwrap_or(db), Some(2))
            }
            _ if entry.is(Trait::RunsScript) && with_scripts => (db, None),
            _ if entry.has(Flag::DenyOom) && may_write_documents(entry) => (db, None),
            _ => return None,
        };
        let (keys, db) = (table::keys_of(entry, args).ok()?, u16::try_from(target_db).ok()?);
        let positions = keys.iter().map(|key| key.position);
        let mut written = positions.filter(|at| target.is_none_or(|it| it == *at));
        written.find_map(|at| check(&Write { entry, args, db, at }))
    };
    match session.multi() {
        Some(multi) if entry.is(Trait::RunsTransaction) => {
            multi.queue().find_map(|(entry, args)| of_command(entry, &args))
        }
        Some(_) => None,
        None => of_command(entry, args),
    }
}

/// Whether a command can create or extend a hash or a JSON document.
fn may_write_documents(entry: &CommandEntry) -> bool {
    entry.command.categories.iter().any(|it| matches!(*it, "hash" | "json" | "keyspace"))
}

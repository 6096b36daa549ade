//! Limits the writes that could grow a search index: they wait while its backlog is long, and are
//! refused while the indexes' memory is exhausted.

use std::time::Duration;

use ferric_commands::table::{self, CommandEntry, Flag, Trait};
use ferric_runtime::time;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::node::context::Args;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::search::waiters::Awaited;

/// How long a write waits for the indexer, which may be unable to read its keys.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// Whether a command has to be refused for the memory of the indexes. A script is not: the commands
/// that it calls are.
#[cold]
pub(crate) fn is_refused(
    server: &Server,
    session: &Session,
    entry: &CommandEntry,
    args: Args<'_>,
) -> bool {
    let search = server.search();
    let is_covered = &mut |db, key: &[u8]| search.covers(db, key).then_some(());
    search.memory().is_full() && find_key(session, (entry, args), false, is_covered).is_some()
}

/// Whether a command has to wait for the indexer. If so, the session has been suspended.
#[cold]
pub(crate) fn is_delayed(server: &Server, session: &mut Session, args: Args<'_>) -> bool {
    // A command waits only once, which serves waiting writers in turn.
    if session.running.was_delayed || !session.is_authenticated() {
        return false;
    }
    let Some(entry) = table::named_by(args).filter(|entry| entry.accepts(args.len())) else {
        return false;
    };
    let search = server.search();
    let awaited = if !search.memory().is_full() {
        find_key(session, (entry, args), true, &mut |db, key| search.lagging(db, key))
            .map(Awaited::ShortBacklog)
    } else if entry.full_name == "ft.create" {
        Some(Awaited::MemoryMeasured)
    } else {
        // The client may just have deleted documents.
        let awaited =
            &mut |db, key: &[u8]| search.covers(db, key).then_some(Awaited::MemoryMeasured);
        find_key(session, (entry, args), true, awaited)
    };
    let job = awaited.and_then(|awaited| search.wait(awaited, time::now() + MAX_WAIT).ok());
    (session.running.was_delayed, session.freshness.indexer) = (job.is_some(), job);
    session.running.was_delayed
}

/// Calls `check` with each database and key to which a command or its transaction may add data,
/// until it returns a result.
fn find_key<T>(
    session: &Session,
    (entry, args): (&CommandEntry, Args<'_>),
    with_scripts: bool,
    check: &mut dyn FnMut(u16, &[u8]) -> Option<T>,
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
        let mut positions = keys.iter().map(|key| key.position);
        positions.find_map(|at| target.is_none_or(|it| it == at).then(|| check(db, args[at]))?)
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

//! Decides which replies need not wait for the log, because of `async-databases`.
//!
//! A reply waits unless its command, and each that it has run in turn, is known to use nothing but
//! keys of such databases. A new kind of command therefore errs on the side of waiting.

use ferric_commands::table::{CommandEntry, Flag, Trait};

use crate::node::session::Session;
use crate::state::config::Config;

/// Whether this command, apart from those that it runs, uses only async databases.
#[inline]
pub(super) fn stays_async(config: &Config, session: &Session, entry: &CommandEntry) -> bool {
    let databases = config.async_databases();
    if !databases.contains(session.db()) {
        false
    } else if entry.is(Trait::RunsTransaction) {
        session.watched_keys().all(|(database, _)| databases.contains(database))
    } else {
        stays_in_database(entry)
    }
}

fn stays_in_database(entry: &CommandEntry) -> bool {
    if entry.is(Trait::LeavesDatabase) || entry.is(Trait::Wraps) || entry.has(Flag::Admin) {
        return false;
    }
    let uses_no_data =
        entry.has(Flag::Fast) && !entry.has(Flag::Write) && !entry.has(Flag::Readonly);
    !entry.command.keys.is_empty() || entry.is(Trait::ListsKeys) || uses_no_data
}

//! Which databases a user may use (Valkey's `db=` rules), and which ones a command uses.

use std::collections::BTreeSet;

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Trait};
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::denied::Denied;
use super::rules::RuleError;

/// The databases that a command can reach.
#[derive(Clone, Copy, Debug)]
pub struct DatabaseScope {
    /// The database in which it runs.
    pub selected: u16,
    /// The server's number of databases.
    pub count: u16,
}

impl DatabaseScope {
    /// The database that an argument names. Commands refuse any other argument themselves.
    pub fn named(self, arg: &[u8]) -> Option<u16> {
        u16::try_from(parse_i64(arg)?).ok().filter(|db| *db < self.count)
    }
}

/// The databases that a selector allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Databases {
    All,
    /// These need not exist, so that one ACL file suits servers with different numbers.
    Only(BTreeSet<u32>),
}

impl Databases {
    pub(super) const NONE: Databases = Databases::Only(BTreeSet::new());

    /// Parses the list after `db=`.
    pub(super) fn parse(list: &[u8]) -> Result<Databases, RuleError> {
        let parse = |digits| match parse_i64(digits).map(i32::try_from) {
            None => Err(RuleError::Syntax),
            Some(Ok(db @ 0..)) => Ok(db.unsigned_abs()),
            Some(_) => Err(RuleError::DatabaseOutOfRange),
        };
        list.split(|byte| *byte == b',').map(parse).collect::<Result<_, _>>().map(Databases::Only)
    }

    pub(super) fn contains(&self, db: u16) -> bool {
        match self {
            Databases::All => true,
            Databases::Only(allowed) => allowed.contains(&db.into()),
        }
    }

    /// Checks every database that a call uses.
    pub(super) fn check(
        &self,
        entry: &CommandEntry,
        args: Args<'_>,
        scope: DatabaseScope,
    ) -> Result<(), Denied> {
        if *self == Databases::All {
            return Ok(());
        }
        let is_denied = |at: &usize| {
            args.get(*at).and_then(|arg| scope.named(arg)).is_some_and(|db| !self.contains(db))
        };
        let denied = match entry.full_name.as_str() {
            "select" | "swapdb" => (1..=2).find(is_denied),
            "move" => Some(2).filter(is_denied),
            "copy" => (4..args.len()).filter(|at| is_option(args[at - 1], "db")).find(is_denied),
            _ => None,
        };
        if let Some(at) = denied {
            return Err(Denied::Database(at));
        }
        let is_allowed = match reach_of(entry) {
            Reach::Nothing => true,
            Reach::Selected => self.contains(scope.selected),
            Reach::All => (0..scope.count).all(|db| self.contains(db)),
        };
        if is_allowed { Ok(()) } else { Err(Denied::Database(0)) }
    }

    /// The rule that allows exactly these databases.
    pub(super) fn rule(&self) -> String {
        match self {
            Databases::All => "alldbs".into(),
            Databases::Only(allowed) if allowed.is_empty() => "resetdbs".into(),
            Databases::Only(allowed) => {
                let numbers: Vec<String> = allowed.iter().map(u32::to_string).collect();
                format!("db={}", numbers.join(","))
            }
        }
    }
}

/// The databases that a command uses without naming them.
enum Reach {
    Nothing,
    Selected,
    All,
}

fn reach_of(entry: &CommandEntry) -> Reach {
    let command = entry.command;
    let is_about_data = |name: &&str| matches!(*name, "keyspace" | "read" | "write");
    match entry.full_name.split('|').next().unwrap_or_default() {
        "flushall" | "sync" | "psync" | "replicaof" | "slaveof" | "debug" | "monitor"
        | "hotkeys" => Reach::All,
        // The feed leaves out the events of other databases.
        "ferricstore.changes" | "ferricstore.consumer" => Reach::Nothing,
        "swapdb" | "ferricstore.group" | "ferricstore.token" => Reach::Nothing,
        // It returns only the user's own replies.
        "ferricstore.once" if command.name == "get" => Reach::Nothing,
        _ if entry.is(Trait::ManagesStore) => Reach::All,
        // Each command that they run is checked.
        _ if entry.is(Trait::RunsScript) || entry.is(Trait::Wraps) => Reach::Nothing,
        _ if command.group == "pubsub" => Reach::Nothing,
        _ if !command.keys.is_empty()
            || entry.is(Trait::ReadsSlot)
            || entry.is(Trait::DependsOnAllKeys) =>
        {
            Reach::Selected
        }
        _ if command.categories.iter().any(is_about_data) => Reach::Selected,
        _ => Reach::Nothing,
    }
}

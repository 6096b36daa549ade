//! The parameters that make some databases caches: `evictable-databases` and `async-databases`.

use ferric_commands::database_set::DatabaseSet;
use ferric_config::{Kind, parse_databases, table};

use super::Config;

/// Parses the value of such a parameter.
pub(super) fn parse(value: &[u8]) -> Result<Vec<u16>, String> {
    let databases = str::from_utf8(value).ok().and_then(parse_databases);
    databases.ok_or_else(|| format!("argument must be {}", Kind::Databases.expected()))
}

impl Config {
    /// `async-databases`.
    #[inline]
    pub fn async_databases(&self) -> &DatabaseSet {
        &self.async_databases
    }

    /// Whether writes to this database may be acknowledged before they are committed.
    #[inline]
    pub fn is_async_in(&self, database: u16) -> bool {
        self.is_async() || self.async_databases.contains(database)
    }

    /// Whether the keys of two databases are equally safe from eviction and from a crash.
    pub fn treats_alike(&self, first: u16, second: u16) -> bool {
        self.is_async_in(first) == self.is_async_in(second)
            && self.eviction().is_evictable(first) == self.eviction().is_evictable(second)
    }

    /// Whether one of these parameters names a database.
    ///
    /// # Errors
    /// That database does not exist.
    pub fn names_databases(&self, pairs: &[(&[u8], &[u8])]) -> Result<bool, String> {
        let mut names_any = false;
        for (name, value) in pairs {
            if let Some((name, setting)) = table::parameter(name)
                && matches!(setting.kind, Kind::Databases)
                && let Some(highest) = parse(value)?.pop()
            {
                let last = self.databases() - 1;
                if highest > last {
                    return Err(format!("{name} names database {highest}, but the last is {last}"));
                }
                names_any = true;
            }
        }
        Ok(names_any)
    }
}

//! The single command table.
//!
//! Dispatch, COMMAND and its subcommands, access control, routing, the fast/long split and the
//! embedded API all read it. [`fn@lookup`] finds an entry by name, case-insensitively. Data
//! commands have their rows beside their handlers, in [`families`](crate::families). Server
//! commands have their rows in `rows`, and their handlers in the server.

pub mod docs;
mod keys;
mod lookup;
mod row;
mod rows;
mod spread;
pub mod synopsis;

pub use keys::{KeyAt, KeyError, Keys, LegacyRange, keys_of, legacy_range};
pub use lookup::{CommandEntry, WRAPPED_AT, all, entries, lookup, lookup_full, named_by, wrapped};
pub use row::{Begin, Command, Find, Flag, Handler, KeySpec, Runs, Trait};
pub use spread::{Merge, Spread, shard_channels_of, use_of_other_database};

//! The usual positions of keys among a command's arguments, for the rows of the command table.

use crate::table::{Begin, Find, KeySpec};

/// Flags as COMMAND INFO shows them.
type Flags = &'static [&'static str];

/// All arguments but the last, which is a timeout, are keys to pop from.
pub(super) const KEYS_BEFORE_TIMEOUT: KeySpec = keys(&["RW", "access", "delete"], 1, -2);

/// The first argument is a key.
pub(super) const fn key(flags: Flags) -> KeySpec {
    key_at(flags, 1)
}

/// The argument at `index` is a key.
pub(super) const fn key_at(flags: Flags, index: i32) -> KeySpec {
    keys(flags, index, 0)
}

/// The arguments from `first` to `last` are keys. `last` counts from `first`, or from the end if
/// it is negative.
pub(super) const fn keys(flags: Flags, first: i32, last: i32) -> KeySpec {
    let find = Find::Range { last, step: 1, limit: 0 };
    KeySpec { flags, notes: "", begin: Begin::Index(first), find }
}

/// The arguments come in groups of `step`, each of which begins with a key.
pub(super) const fn keys_every(flags: Flags, step: i32) -> KeySpec {
    KeySpec { find: Find::Range { last: -1, step, limit: 0 }, ..key(flags) }
}

/// The argument at `index` says how many keys follow it.
pub(super) const fn counted_keys(flags: Flags, index: i32) -> KeySpec {
    KeySpec { find: Find::KeyNum { num: 0, first: 1, step: 1 }, ..key_at(flags, index) }
}

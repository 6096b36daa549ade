//! Commands on lists.

mod edit;
mod pop;
mod push;
mod read;
mod relocate;
mod relocate_many;
mod search;
mod streamed;
#[cfg(test)]
mod tests;
mod wait;

use ferric_values::list::End;
use ferric_values::pattern::is_option;

use crate::families::key_specs::{KEYS_BEFORE_TIMEOUT, counted_keys, key, key_at};
use crate::fault::{Fault, SYNTAX};
use crate::notifications::Class;
use crate::table::{Command, Flag, Trait};

/// The keyspace event for popping from an end.
fn popping(end: End) -> (Class, &'static str) {
    (Class::List, if end == End::Left { "lpop" } else { "rpop" })
}

/// The keyspace event for pushing to an end.
fn pushing(end: End) -> (Class, &'static str) {
    (Class::List, if end == End::Left { "lpush" } else { "rpush" })
}

/// The family's part of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "lpush",
        summary: "Adds elements before the first one of a list, which is made if there is none.",
        handler: Some(push::lpush),
        traits: &[Trait::MergesCalls],
        ..PUSH
    },
    Command {
        name: "rpush",
        summary: "Adds elements after the last one of a list, which is made if there is none.",
        handler: Some(push::rpush),
        traits: &[Trait::MergesCalls],
        ..PUSH
    },
    Command {
        name: "lpushx",
        since: "2.2.0",
        summary: "Adds elements before the first one of a list that exists.",
        handler: Some(push::lpushx),
        traits: &[Trait::MergesCalls],
        ..PUSH
    },
    Command {
        name: "rpushx",
        since: "2.2.0",
        summary: "Adds elements after the last one of a list that exists.",
        handler: Some(push::rpushx),
        traits: &[Trait::MergesCalls],
        ..PUSH
    },
    Command {
        name: "lpop",
        summary: "Takes elements from the beginning of a list and returns them.",
        handler: Some(pop::lpop),
        ..POP
    },
    Command {
        name: "rpop",
        summary: "Takes elements from the end of a list and returns them.",
        handler: Some(pop::rpop),
        ..POP
    },
    Command {
        name: "lmpop",
        arity: -4,
        flags: &[Flag::Write, Flag::MovableKeys],
        categories: &["write", "list", "slow"],
        keys: &[counted_keys(&["RW", "access", "delete"], 1)],
        since: "7.0.0",
        summary: "Takes elements from an end of the first of several lists that exists.",
        complexity: "O(N+M) for N keys and M elements returned",
        handler: Some(pop::lmpop),
        ..CHANGE
    },
    Command {
        name: "blpop",
        keys: &[KEYS_BEFORE_TIMEOUT],
        since: "2.0.0",
        summary: "Takes the first element of the first list that has one; waits for one.",
        handler: Some(wait::blpop),
        ..WAIT
    },
    Command {
        name: "brpop",
        keys: &[KEYS_BEFORE_TIMEOUT],
        since: "2.0.0",
        summary: "Takes the last element of the first list that has one; waits for one.",
        handler: Some(wait::brpop),
        ..WAIT
    },
    Command {
        name: "blmpop",
        arity: -5,
        flags: &[Flag::Write, Flag::Blocking, Flag::MovableKeys],
        keys: &[counted_keys(&["RW", "access", "delete"], 2)],
        since: "7.0.0",
        summary: "Takes elements from an end of the first of several lists that exists; waits for one.",
        complexity: "O(N+M) for N keys and M elements returned",
        handler: Some(wait::blmpop),
        ..WAIT
    },
    Command {
        name: "blmove",
        arity: 6,
        flags: &[Flag::Write, Flag::DenyOom, Flag::Blocking],
        keys: MOVE.keys,
        since: "6.2.0",
        summary: "Moves an element from an end of a list to an end of another; waits for one.",
        complexity: "O(1)",
        handler: Some(wait::blmove),
        ..WAIT
    },
    Command {
        name: "blmovem",
        arity: -6,
        flags: &[Flag::Write, Flag::DenyOom, Flag::Blocking],
        keys: MOVE.keys,
        since: "8.10.0",
        summary: "Moves elements from an end of a list to an end of another; waits for them.",
        complexity: "O(N) for N elements moved",
        handler: Some(wait::blmovem),
        ..WAIT
    },
    Command {
        name: "brpoplpush",
        arity: 4,
        flags: &[Flag::Write, Flag::DenyOom, Flag::Blocking],
        keys: MOVE.keys,
        since: "2.2.0",
        summary: "Moves the last element of a list to the beginning of another; waits for one.",
        complexity: "O(1)",
        handler: Some(wait::brpoplpush),
        ..WAIT
    },
    Command {
        name: "llen",
        arity: 2,
        flags: &[Flag::Readonly, Flag::Fast],
        categories: &["read", "list", "fast"],
        keys: &[key(&["RO"])],
        summary: "Returns the number of elements of a list.",
        complexity: "O(1)",
        handler: Some(read::llen),
        ..READ
    },
    Command {
        name: "lindex",
        arity: 3,
        summary: "Returns the element at a position of a list.",
        complexity: "O(1) at the ends; elsewhere O(N) for the N thousand elements up to the nearer end",
        handler: Some(read::lindex),
        ..READ
    },
    Command {
        name: "lrange",
        arity: 4,
        summary: "Returns the elements between two positions of a list.",
        complexity: "O(S+N) for a range of N elements that begins S thousand from the nearer end",
        handler: Some(read::lrange),
        ..READ
    },
    Command {
        name: "lpos",
        arity: -3,
        since: "6.0.6",
        summary: "Finds the positions of the elements of a list that equal a given one.",
        complexity: "O(N) for N elements compared",
        handler: Some(search::lpos),
        ..READ
    },
    Command {
        name: "lset",
        arity: 4,
        flags: &[Flag::Write, Flag::DenyOom],
        keys: &[key(&["RW", "update"])],
        summary: "Replaces the element at a position of a list.",
        complexity: "O(1) at the ends; elsewhere O(N) for the N thousand elements up to the nearer end",
        handler: Some(edit::lset),
        ..CHANGE
    },
    Command {
        name: "linsert",
        arity: 5,
        flags: &[Flag::Write, Flag::DenyOom],
        keys: &[key(&["RW", "insert"])],
        since: "2.2.0",
        summary: "Adds an element before or after the first one of a list that equals a given one.",
        complexity: "O(N) for N elements before the given one",
        handler: Some(edit::linsert),
        ..CHANGE
    },
    Command {
        name: "lrem",
        arity: 4,
        keys: &[key(&["RW", "delete"])],
        summary: "Removes the elements of a list that equal a given one, or the first or last of them.",
        complexity: "O(N) for a list of N elements",
        handler: Some(edit::lrem),
        ..CHANGE
    },
    Command {
        name: "ltrim",
        arity: 4,
        keys: &[key(&["RW", "delete"])],
        summary: "Removes the elements of a list that are not between two positions.",
        complexity: "O(N) for N elements removed",
        handler: Some(edit::ltrim),
        ..CHANGE
    },
    Command {
        name: "lmove",
        arity: 5,
        since: "6.2.0",
        summary: "Moves an element from an end of a list to an end of another, or of the same.",
        handler: Some(relocate::lmove),
        ..MOVE
    },
    Command {
        name: "lmovem",
        arity: -5,
        since: "8.10.0",
        summary: "Moves elements from an end of a list to an end of another, or of the same.",
        complexity: "O(N) for N elements moved",
        handler: Some(relocate_many::lmovem),
        ..MOVE
    },
    Command {
        name: "rpoplpush",
        arity: 3,
        since: "1.2.0",
        summary: "Moves the last element of a list to the beginning of another, or of the same.",
        handler: Some(relocate::rpoplpush),
        ..MOVE
    },
];

/// Defaults for commands that read a list.
const READ: Command = Command {
    flags: &[Flag::Readonly],
    categories: &["read", "list", "slow"],
    keys: &[key(&["RO", "access"])],
    group: "list",
    since: "1.0.0",
    ..Command::BLANK
};

/// Defaults for commands that change a list.
const CHANGE: Command =
    Command { flags: &[Flag::Write], categories: &["write", "list", "slow"], ..READ };

/// Defaults for push commands.
const PUSH: Command = Command {
    arity: -3,
    flags: &[Flag::Write, Flag::DenyOom, Flag::Fast],
    categories: &["write", "list", "fast"],
    keys: &[key(&["RW", "insert"])],
    complexity: "O(N) for N elements",
    ..CHANGE
};

/// Defaults for pop commands.
const POP: Command = Command {
    arity: -2,
    flags: &[Flag::Write, Flag::Fast],
    categories: &["write", "list", "fast"],
    keys: &[key(&["RW", "access", "delete"])],
    complexity: "O(N) for N elements returned",
    ..CHANGE
};

/// Defaults for commands that move an element.
const MOVE: Command = Command {
    flags: &[Flag::Write, Flag::DenyOom],
    keys: &[key(&["RW", "access", "delete"]), key_at(&["RW", "insert"], 2)],
    complexity: "O(1)",
    ..CHANGE
};

/// Defaults for blocking commands.
const WAIT: Command = Command {
    arity: -3,
    flags: &[Flag::Write, Flag::Blocking],
    categories: &["write", "list", "slow", "blocking"],
    complexity: "O(N) for N keys",
    ..CHANGE
};

/// Maximum number of elements to compare on a normal scheduler.
const MAX_COMPARED: usize = 20_000;

/// Parses LEFT or RIGHT.
fn parse_end(arg: &[u8]) -> Result<End, Fault> {
    if is_option(arg, "LEFT") {
        Ok(End::Left)
    } else if is_option(arg, "RIGHT") {
        Ok(End::Right)
    } else {
        Err(SYNTAX)
    }
}

/// Resolves `index` in a list of `len` elements. Negative indices count from the end. `None` if out
/// of range.
fn position(index: i64, len: usize) -> Option<usize> {
    let index = if index < 0 { index.checked_add_unsigned(len as u64)? } else { index };
    usize::try_from(index).ok().filter(|&index| index < len)
}

/// Resolves the inclusive range `start` to `stop` in a list of `len` elements to its first index
/// and length. Negative indices count from the end.
fn extent(start: i64, stop: i64, len: usize) -> (usize, usize) {
    let from_front = |at: i64| if at < 0 { at.saturating_add_unsigned(len as u64) } else { at };
    let start = usize::try_from(from_front(start)).unwrap_or(0);
    let Ok(stop) = usize::try_from(from_front(stop)) else { return (0, 0) };
    let end = stop.saturating_add(1).min(len);
    if start < end { (start, end - start) } else { (0, 0) }
}

//! V*: vector sets. As in Redis, their writes have no keyspace events of their own.

mod arguments;
mod read;
mod similar;
mod write;

use ferric_resp::Encoder;
use ferric_values::vector_set::{GraphError, VectorSet};

use super::key_specs::key;
use crate::context::Context;
use crate::fault::{Fault, Outcome};
use crate::stored::Lookup;
use crate::table::{Command, Flag};

/// Maximum work on a normal scheduler, as the bytes of vectors that are compared: about 0.5 ms.
const MAX_WORK: usize = 4 << 20;
/// The work of an element in a reply, and of each of its bytes.
const REPLIED_ELEMENT_WORK: usize = 1024;
const REPLIED_BYTE_WORK: usize = 16;

const READ: Command = Command {
    flags: &[Flag::Readonly],
    categories: &["vectorset", "read", "slow"],
    keys: &[key(&["RO", "access"])],
    group: "vector_set",
    since: "8.0.0",
    complexity: "O(log(N)) with N elements",
    ..Command::BLANK
};

const READ_FAST: Command = Command {
    flags: &[Flag::Readonly, Flag::Fast],
    categories: &["vectorset", "read", "fast"],
    ..READ
};

const DESCRIBE: Command = Command { arity: 2, complexity: "O(1)", ..READ_FAST };

const WRITE: Command = Command {
    flags: &[Flag::Write, Flag::DenyOom],
    categories: &["vectorset", "write", "slow"],
    keys: &[key(&["RW", "access", "update"])],
    ..READ
};

/// The family's part of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "vadd",
        arity: -5,
        summary: "Adds an element to a vector set, or replaces its vector.",
        complexity: "O(log(N)+E) with N elements and the width E",
        handler: Some(write::add),
        ..WRITE
    },
    Command {
        name: "vcard",
        summary: "Returns the number of elements in a vector set.",
        handler: Some(read::card),
        ..DESCRIBE
    },
    Command {
        name: "vdim",
        summary: "Returns the dimensions of the vectors in a vector set.",
        handler: Some(read::dimensions),
        ..DESCRIBE
    },
    Command {
        name: "vemb",
        arity: -3,
        summary: "Returns the vector of an element, as far as it was stored.",
        handler: Some(read::embedding),
        ..READ_FAST
    },
    Command {
        name: "vgetattr",
        arity: 3,
        summary: "Returns the attributes of an element of a vector set.",
        handler: Some(read::attributes),
        ..READ_FAST
    },
    Command {
        name: "vinfo",
        summary: "Returns the options and the size of a vector set.",
        handler: Some(read::info),
        ..DESCRIBE
    },
    Command {
        name: "vismember",
        arity: 3,
        since: "8.2.0",
        summary: "Returns whether a vector set has an element.",
        handler: Some(read::is_member),
        ..READ
    },
    Command {
        name: "vlinks",
        arity: -3,
        summary: "Returns the neighbors of an element in each layer of the graph.",
        handler: Some(read::links),
        ..READ_FAST
    },
    Command {
        name: "vrandmember",
        arity: -2,
        tips: &["nondeterministic_output"],
        summary: "Returns random elements of a vector set.",
        complexity: "O(M) with M returned elements",
        handler: Some(read::random_members),
        ..READ
    },
    Command {
        name: "vrange",
        arity: -4,
        since: "8.4.0",
        summary: "Returns the elements of a vector set in a range of names.",
        complexity: "O(log(N)+M) with N elements and M returned ones",
        handler: Some(read::range),
        ..READ
    },
    Command {
        name: "vrem",
        arity: 3,
        flags: &[Flag::Write],
        summary: "Removes an element from a vector set.",
        handler: Some(write::remove),
        ..WRITE
    },
    Command {
        name: "vsetattr",
        arity: 4,
        flags: &[Flag::Write, Flag::DenyOom, Flag::Fast],
        categories: &["vectorset", "write", "fast"],
        summary: "Sets or removes the attributes of an element of a vector set.",
        handler: Some(write::set_attributes),
        ..WRITE
    },
    Command {
        name: "vsim",
        arity: -4,
        summary: "Returns the elements whose vectors are most similar to a vector.",
        complexity: "O(log(N)+E) with N elements and the width E; O(N) with TRUTH",
        handler: Some(similar::similar),
        ..READ
    },
];

impl From<GraphError> for Fault {
    fn from(error: GraphError) -> Fault {
        format!("ERR the vector graph failed: {}", error.to_string().escape_debug()).into()
    }
}

/// Adds up a command's work, and moves the command to a worker when that is too much.
struct Meter<'c> {
    lookup: Lookup<'c>,
    spent: usize,
    /// The work that may be done without asking again.
    granted: usize,
}

impl<'c> Meter<'c> {
    fn new(lookup: Lookup<'c>) -> Meter<'c> {
        Meter { lookup, spent: 0, granted: MAX_WORK }
    }

    #[inline]
    fn spend(&mut self, work: usize) -> Outcome {
        self.spent = self.spent.saturating_add(work);
        if self.spent > self.granted {
            self.granted = self.spent.saturating_mul(2);
            self.lookup.bound(self.granted, MAX_WORK)?;
        }
        Ok(())
    }

    fn spend_on_bytes(&mut self, len: usize) -> Outcome {
        self.spend(REPLIED_ELEMENT_WORK + len * REPLIED_BYTE_WORK)
    }

    /// Replies with a name or with attributes.
    fn bulk(&mut self, reply: &mut Encoder, text: &[u8]) -> Outcome {
        self.spend_on_bytes(text.len()).map(|()| reply.bulk(text))
    }

    fn attributes(&mut self, reply: &mut Encoder, text: &[u8]) -> Outcome {
        if text.is_empty() {
            reply.null();
            return Ok(());
        }
        self.bulk(reply, text)
    }
}

/// Runs a command that only reads the set of a key.
fn view(
    ctx: &mut Context<'_, '_>,
    name: &[u8],
    answer: impl FnOnce(Option<&VectorSet>, &mut Encoder, &mut Meter<'_>) -> Outcome,
) -> Outcome {
    let (lookup, key) = (Lookup::new(ctx), ctx.key(name));
    lookup.view(ctx.access, &key, |entry| {
        let set = entry.map(VectorSet::of).transpose()?;
        answer(set.as_deref(), ctx.reply, &mut Meter::new(lookup))
    })
}

/// The similarity that a reply has for a distance: from 1 down to 0.
fn score(distance: f32) -> f64 {
    1.0 - f64::from(distance) / 2.0
}

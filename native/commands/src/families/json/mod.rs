//! JSON.*: JSON documents, compatible with RedisJSON 2.
//!
//! Replies depend on the notation of the path. A JSONPath (`$…`) returns an array with one element
//! per match, which is null for a value of the wrong type. A legacy path returns one value, or an
//! error. Error texts are RedisJSON's.

mod arrays;
mod debug;
mod edit;
mod get;
mod numbers;
mod objects;
mod remove;
mod resp;
mod set;
mod strings;

use ferric_engine::{Malformed, Object, account};
use ferric_resp::Encoder;
use ferric_values::json::path::{Budget, Path, Stop};
use ferric_values::json::text::{self, TooLong};
use ferric_values::json::{Document, Draft, Json, View};

use crate::context::{Args, Context};
use crate::families::key_specs::{key, key_at, keys, keys_every};
use crate::families::wrong_arity;
use crate::fault::{Fault, Rerun, WRONG_TYPE};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY, charge_copies};
use crate::table::{Command, Flag};

/// Maximum steps of path evaluation on a normal scheduler.
const MAX_STEPS: usize = 4096;

/// Maximum bytes of JSON text to parse on a normal scheduler.
const MAX_TEXT: usize = 32 << 10;

/// Maximum size of a reply's text, and of a command's changes, in bytes.
const MAX_REPLY: usize = 512 << 20;

/// Reply bytes allowed regardless of the document's size. A path may match the same values many
/// times.
const BASE_REPLY_BYTES: usize = 64 << 20;

/// Additional reply bytes allowed per byte of the document.
const REPLY_PER_BYTE: usize = 64;

const NO_KEY: Fault =
    Fault::error("ERR could not perform this operation on a key that doesn't exist");

/// Defaults for read-only commands on one key.
const READ: Command = Command {
    arity: -2,
    flags: &[Flag::Readonly],
    categories: &["json", "read", "slow"],
    keys: &[key(&["RO", "access"])],
    group: "module",
    since: "1.0.0",
    complexity: "O(1) for one match, O(n) for a document of n values if the path may match several",
    ..Command::BLANK
};

/// Defaults for commands that change one key.
const WRITE: Command = Command {
    flags: &[Flag::Write, Flag::DenyOom],
    categories: &["json", "write", "slow"],
    keys: &[key(&["RW", "access", "update"])],
    ..READ
};

/// The family's part of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "json.set",
        arity: -4,
        complexity: "O(n + m) for a document of n values and a new value with m of them",
        summary: "Sets the values at a path, or the document.",
        handler: Some(set::set),
        ..WRITE
    },
    Command {
        name: "json.mset",
        arity: -4,
        since: "2.6.0",
        keys: &[keys_every(&["RW", "access", "update"], 3)],
        complexity: "O(k * (n + m)) for k keys, documents of n values and new values with m of them",
        summary: "Sets values in several documents at once.",
        handler: Some(set::mset),
        ..WRITE
    },
    Command {
        name: "json.merge",
        arity: -4,
        since: "2.6.0",
        complexity: "O(n + m) for a document of n values and a patch with m of them",
        summary: "Merges a JSON merge patch (RFC 7396) into the values at a path.",
        handler: Some(set::merge),
        ..WRITE
    },
    Command {
        name: "json.get",
        complexity: "O(n) for a document of n values",
        summary: "Returns the values at paths as JSON text.",
        handler: Some(get::get),
        ..READ
    },
    Command {
        name: "json.mget",
        arity: -3,
        keys: &[keys(&["RO", "access"], 1, -2)],
        complexity: "O(n) for documents of n values together",
        summary: "Returns the values at a path of several documents as JSON text.",
        handler: Some(get::mget),
        ..READ
    },
    Command {
        name: "json.del",
        flags: &[Flag::Write],
        complexity: "O(n) for a document of n values",
        summary: "Deletes the values at a path, or the document.",
        handler: Some(remove::del),
        ..WRITE
    },
    Command {
        name: "json.forget",
        flags: &[Flag::Write],
        complexity: "O(n) for a document of n values",
        summary: "Deletes the values at a path, or the document; JSON.DEL by another name.",
        handler: Some(remove::del),
        ..WRITE
    },
    Command {
        name: "json.clear",
        since: "2.0.0",
        summary: "Empties the arrays and objects at a path, and sets the numbers to 0.",
        handler: Some(remove::clear),
        ..WRITE
    },
    Command {
        name: "json.type",
        summary: "Returns the types of the values at a path.",
        handler: Some(objects::type_of),
        ..READ
    },
    Command {
        name: "json.numincrby",
        arity: 4,
        summary: "Adds a number to the numbers at a path.",
        handler: Some(numbers::increase),
        ..WRITE
    },
    Command {
        name: "json.nummultby",
        arity: 4,
        summary: "Multiplies the numbers at a path by a number.",
        handler: Some(numbers::multiply),
        ..WRITE
    },
    Command {
        name: "json.numpowby",
        arity: 4,
        summary: "Raises the numbers at a path to the power of a number.",
        handler: Some(numbers::raise),
        ..WRITE
    },
    Command {
        name: "json.toggle",
        arity: 3,
        since: "2.0.0",
        summary: "Makes true false, and false true, at a path.",
        handler: Some(strings::toggle),
        ..WRITE
    },
    Command {
        name: "json.strappend",
        arity: -3,
        summary: "Appends a string to the strings at a path.",
        handler: Some(strings::append),
        ..WRITE
    },
    Command {
        name: "json.strlen",
        summary: "Returns the lengths of the strings at a path, in bytes.",
        handler: Some(strings::len),
        ..READ
    },
    Command {
        name: "json.arrappend",
        arity: -4,
        summary: "Appends values to the arrays at a path.",
        handler: Some(arrays::append),
        ..WRITE
    },
    Command {
        name: "json.arrindex",
        arity: -4,
        complexity: "O(n) for a document of n values",
        summary: "Returns where in the arrays at a path a value is first.",
        handler: Some(arrays::index),
        ..READ
    },
    Command {
        name: "json.arrinsert",
        arity: -5,
        complexity: "O(n) for a document of n values",
        summary: "Inserts values into the arrays at a path.",
        handler: Some(arrays::insert),
        ..WRITE
    },
    Command {
        name: "json.arrlen",
        summary: "Returns the lengths of the arrays at a path.",
        handler: Some(arrays::len),
        ..READ
    },
    Command {
        name: "json.arrpop",
        complexity: "O(n) for a document of n values, O(1) for the last element of one array",
        summary: "Removes an element of each array at a path and returns it.",
        handler: Some(arrays::pop),
        ..WRITE
    },
    Command {
        name: "json.arrtrim",
        arity: 5,
        complexity: "O(n) for a document of n values",
        summary: "Removes all elements but those of a range from the arrays at a path.",
        handler: Some(arrays::trim),
        ..WRITE
    },
    Command {
        name: "json.objkeys",
        complexity: "O(n) for an object of n members, or a document of n values",
        summary: "Returns the names of the members of the objects at a path.",
        handler: Some(objects::keys),
        ..READ
    },
    Command {
        name: "json.objlen",
        summary: "Returns how many members the objects at a path have.",
        handler: Some(objects::len),
        ..READ
    },
    Command {
        name: "json.resp",
        complexity: "O(n) for a document of n values",
        summary: "Returns the values at a path as replies of Redis's protocol.",
        handler: Some(resp::resp),
        ..READ
    },
    Command {
        name: "json.debug",
        flags: &[],
        categories: &["json", "slow"],
        keys: &[],
        complexity: "Depends on the subcommand.",
        summary: "Commands about how documents are kept.",
        subcommands: DEBUG,
        ..READ
    },
];

const DEBUG: &[Command] = &[
    Command {
        name: "help",
        arity: 2,
        flags: &[],
        categories: &["json", "slow"],
        keys: &[],
        complexity: "O(1)",
        summary: "Lists the subcommands.",
        handler: Some(debug::print_help),
        ..READ
    },
    Command {
        name: "memory",
        arity: -3,
        keys: &[key_at(&["RO", "access"], 2)],
        complexity: "O(n) for a document of n values",
        summary: "Returns the memory that the values at a path take, in bytes.",
        handler: Some(debug::memory),
        ..READ
    },
];

/// A path and its text.
struct PathArg<'a> {
    text: &'a str,
    path: Path,
}

impl<'a> PathArg<'a> {
    fn parse(arg: &'a [u8]) -> Result<PathArg<'a>, Fault> {
        let text = utf8(arg)?;
        let path = Path::parse(text).map_err(|error| Fault::from(format!("ERR {error}")))?;
        Ok(PathArg { text, path })
    }

    /// Begins the reply for `matches` values, and returns how many of them belong in it: the first
    /// for a legacy path, which must have one, and otherwise all, as an array.
    fn begin_reply(&self, reply: &mut Encoder, matches: usize) -> Result<usize, Fault> {
        if self.is_legacy() {
            return if matches == 0 { Err(self.missing()) } else { Ok(1) };
        }
        reply.array(matches);
        Ok(matches)
    }

    /// Parses the path at an argument index. Defaults to the legacy root path.
    fn at(args: Args<'a>, place: usize) -> Result<PathArg<'a>, Fault> {
        match args.get(place) {
            Some(arg) => PathArg::parse(arg),
            None => Ok(PathArg { text: ".", path: Path::root() }),
        }
    }

    fn is_legacy(&self) -> bool {
        self.path.is_legacy()
    }

    /// The error for a path without a match.
    fn missing(&self) -> Fault {
        format!("ERR Path '{}' does not exist", self.text).into()
    }

    /// The error for a path without a match of the expected type.
    fn missing_or(&self, what: &str) -> Fault {
        format!("ERR Path '{}' does not exist or {what}", self.text).into()
    }
}

fn utf8(arg: &[u8]) -> Result<&str, Fault> {
    str::from_utf8(arg).map_err(|_| Fault::error("Couldn't parse as UTF-8 string"))
}

/// Parses the JSON arguments of one command, and charges their trees.
#[derive(Default)]
struct Parser {
    charged: usize,
}

impl Parser {
    /// Unless the value becomes a whole document, its tree is built again from the delta.
    fn parse(&mut self, ctx: &Context<'_, '_>, arg: &[u8], is_whole: bool) -> Result<Json, Fault> {
        ctx.bound(arg.len(), MAX_TEXT)?;
        let before = self.charged;
        let mut allows = |bytes: usize| {
            self.charged = before + if is_whole { bytes } else { 2 * bytes };
            charge_copies(self.charged as u64).is_ok()
        };
        text::parse_within(utf8(arg)?, &mut allows).map_err(|error| error.to_string().into())
    }
}

/// Parses the only JSON argument.
fn parse_value(ctx: &Context<'_, '_>, arg: &[u8]) -> Result<Json, Fault> {
    Parser::default().parse(ctx, arg, false)
}

/// Charges a text that is being printed, before the reply gets its copy.
fn allows_text(len: usize) -> bool {
    charge_copies(len as u64).is_ok()
}

/// See [`Lookup::limit_growth`].
fn limit_growth(lookup: &Lookup<'_>, view: View<'_>, delta: &[u8]) -> Result<(), Fault> {
    let View::Object(document) = view else { return Ok(()) };
    // A read takes the tree and two texts, where a string takes three times its length.
    let memory = || (document.heap_bytes() + 2 * view.image_len()) / 3 + delta.len();
    lookup.limit_growth(view.image_len(), delta.len(), memory)
}

fn wrong_type(expected: &str, found: &Json) -> Fault {
    let found = found.type_name();
    format!("WRONGTYPE wrong type of path value - expected {expected} but found {found}").into()
}

/// The keyspace event for a command's change.
fn event(command: &'static str) -> (Class, &'static str) {
    (Class::Module, if command == "json.forget" { "json.del" } else { command })
}

/// Replaces WRONGTYPE with RedisJSON's own error text.
fn json_only(fault: Fault) -> Fault {
    if fault == WRONG_TYPE { Fault::error("Existing key has wrong Redis type") } else { fault }
}

impl From<Stop> for Fault {
    fn from(stop: Stop) -> Fault {
        match stop {
            Stop::Long => Fault::Rerun(Rerun::Long),
            Stop::TooLong => Fault::error("ERR the path takes too many steps"),
        }
    }
}

/// The budget for path evaluation on this scheduler.
fn budget(ctx: &Context<'_, '_>) -> Budget {
    let mut budget = if ctx.long { Budget::long() } else { Budget::short(MAX_STEPS) };
    budget.dialect = ctx.caller.json_dialect();
    budget
}

/// The size limit of replies and changes on this scheduler, and the fault for exceeding it.
#[derive(Clone, Copy)]
struct Limit {
    bytes: usize,
    otherwise: fn() -> Fault,
}

impl Limit {
    fn new(long: bool) -> Limit {
        if long {
            Limit { bytes: MAX_REPLY, otherwise: || Fault::error("ERR the result is too large") }
        } else {
            Limit { bytes: MAX_COPY, otherwise: || Fault::Rerun(Rerun::Long) }
        }
    }

    /// The limit for text printed from a document of `bytes` bytes.
    fn of_document(self, bytes: usize) -> Limit {
        let max_bytes = BASE_REPLY_BYTES.saturating_add(bytes.saturating_mul(REPLY_PER_BYTE));
        Limit { bytes: self.bytes.min(max_bytes), ..self }
    }

    fn check(self, bytes: usize) -> Result<(), Fault> {
        if bytes > self.bytes { Err((self.otherwise)()) } else { Ok(()) }
    }

    /// A path with many matches repeats its change for each.
    fn check_draft(self, draft: &Draft) -> Result<(), Fault> {
        // The draft, the delta, the record and the document.
        const COPIES: usize = 4;
        self.check(draft.len())?;
        charge_copies((COPIES * draft.len()) as u64)
    }

    fn text(self, printed: Result<(), TooLong>) -> Result<(), Fault> {
        printed.map_err(|TooLong| (self.otherwise)())
    }
}

/// A document that is being read.
struct ReadContext<'r> {
    root: &'r Json,
    budget: Budget,
    limit: Limit,
    reply: &'r mut Encoder,
}

/// Calls `use_document` with a document; `None` if the key does not exist.
///
/// On a dirty scheduler, the document is read without holding its lock.
fn view<R>(
    ctx: &mut Context<'_, '_>,
    name: &[u8],
    use_document: impl FnOnce(ReadContext<'_>) -> Result<R, Fault>,
) -> Result<Option<R>, Fault> {
    let (key, lookup) = (ctx.key(name), Lookup::new(ctx));
    let (budget, limit, reply) = (budget(ctx), Limit::new(ctx.long), &mut *ctx.reply);
    if ctx.long {
        let found = lookup.view_as::<Document, _>(ctx.access, &key, |held| {
            Ok(held
                .map(|held| Ok::<_, Malformed>((held.view.to_json()?, held.view.image_len())))
                .transpose()?)
        });
        let Some((root, len)) = found.map_err(json_only)? else { return Ok(None) };
        let limit = limit.of_document(len);
        account::note_value(len);
        return use_document(ReadContext { root: &root, budget, limit, reply }).map(Some);
    }
    let found = lookup.view_as::<Document, _>(ctx.access, &key, |held| {
        let Some(held) = held else { return Ok(None) };
        held.view.with(|root| use_document(ReadContext { root, budget, limit, reply }))?.map(Some)
    });
    found.map_err(json_only)
}

/// Replies with the results of the matches: the last present result for a legacy path, otherwise
/// all of them.
fn reply_all<T>(
    reply: &mut Encoder,
    path: &PathArg<'_>,
    mut results: Vec<Option<T>>,
    missing: impl FnOnce() -> Fault,
    mut put: impl FnMut(&mut Encoder, &T),
) -> Result<(), Fault> {
    if path.is_legacy() {
        let last = results.iter_mut().rev().find_map(Option::take);
        put(reply, &last.ok_or_else(missing)?);
        return Ok(());
    }
    reply.array(results.len());
    for result in &results {
        match result {
            Some(result) => put(reply, result),
            None => reply.null(),
        }
    }
    Ok(())
}

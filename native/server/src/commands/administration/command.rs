//! The other subcommands of COMMAND: COUNT, LIST, DOCS, GETKEYS, GETKEYSANDFLAGS, HELP.

use ferric_commands::families::help;
use ferric_commands::table::{self, CommandEntry, Flag, KeyError, Keys};
use ferric_values::pattern::{self, is_option};

use crate::commands::administration::command_docs;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};

pub(crate) const HANDLERS: Handlers = &[
    ("command|count", count),
    ("command|docs", docs),
    ("command|getkeys", getkeys),
    ("command|getkeysandflags", getkeysandflags),
    ("command|help", print_help),
    ("command|list", list),
];

const HELP: &[&str] = &[
    "(without a subcommand)",
    "    Describe all commands.",
    "COUNT",
    "    Show the number of commands.",
    "DOCS [<command> ...]",
    "    Show the documentation of the given commands (default: all).",
    "GETKEYS <command> [<arg> ...]",
    "    List the keys that a command would access.",
    "GETKEYSANDFLAGS <command> [<arg> ...]",
    "    List those keys with their access flags.",
    "INFO [<command> ...]",
    "    Describe the given commands (default: all).",
    "LIST [FILTERBY MODULE <name> | ACLCAT <category> | PATTERN <pattern>]",
    "    List command names, optionally filtered.",
];

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "COMMAND", HELP)
}

fn count(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let count = table::all().filter(|entry| ctx.caller.server.has(entry)).count();
    ctx.reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
    Ok(())
}

fn list(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match args[2..] {
        [] => names(ctx, |_| true),
        [filterby, kind, value] if is_option(filterby, "filterby") => {
            if is_option(kind, "module") {
                // No command comes from a module.
                names(ctx, |_| false);
            } else if is_option(kind, "aclcat") {
                names(ctx, |entry| has_category(entry, value));
            } else if is_option(kind, "pattern") {
                names(ctx, |entry| {
                    pattern::matches_ignoring_case(value, entry.full_name.as_bytes())
                });
            } else {
                return Err(Fault::error("ERR syntax error"));
            }
        }
        _ => return Err(Fault::error("ERR syntax error")),
    }
    Ok(())
}

fn has_category(entry: &CommandEntry, name: &[u8]) -> bool {
    entry.command.categories.iter().any(|c| c.as_bytes().eq_ignore_ascii_case(name))
}

fn names(ctx: &mut Context<'_, '_>, wanted: impl Fn(&CommandEntry) -> bool) {
    let is_shown = |entry: &&CommandEntry| ctx.caller.server.has(entry) && wanted(entry);
    let names: Vec<&str> =
        table::entries().iter().filter(is_shown).map(|e| e.full_name.as_str()).collect();
    ctx.reply.array(names.len());
    for name in names {
        ctx.reply.bulk_str(name);
    }
}

fn docs(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let mut entries: Vec<&CommandEntry> = match &args[2..] {
        [] => table::all().collect(),
        names => names.iter().filter_map(|name| table::lookup_full(name)).collect(),
    };
    entries.retain(|entry| ctx.caller.server.has(entry));
    command_docs::write(ctx.caller.server, ctx.reply, &entries);
    Ok(())
}

fn getkeys(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let argv = &args[2..];
    let keys = keys_among(argv)?;
    ctx.reply.array(keys.len());
    for key in keys {
        ctx.reply.bulk(argv[key.position]);
    }
    Ok(())
}

fn getkeysandflags(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let argv = &args[2..];
    let keys = keys_among(argv)?;
    ctx.reply.array(keys.len());
    for key in keys {
        ctx.reply.array(2);
        ctx.reply.bulk(argv[key.position]);
        ctx.reply.set(key.flags.len());
        for flag in key.flags {
            ctx.reply.simple(flag);
        }
    }
    Ok(())
}

fn keys_among(argv: &[&[u8]]) -> Result<Keys, Fault> {
    let entry = table::named_by(argv).ok_or(Fault::error("ERR Invalid command specified"))?;
    let (inner, inner_words) = table::wrapped(entry, argv).unwrap_or((entry, argv));
    if inner.command.keys.is_empty() {
        return Err(Fault::error("ERR The command has no key arguments"));
    }
    if !inner.accepts(inner_words.len()) {
        return Err(Fault::error("ERR Invalid number of arguments specified for command"));
    }
    match table::keys_of(entry, argv) {
        Ok(keys) => Ok(keys),
        // For commands such as EVAL, invalid key arguments count as no keys.
        Err(KeyError::Invalid) if inner.has(Flag::NoMandatoryKeys) => Ok(Keys::default()),
        Err(KeyError::NoKeys) => Err(Fault::error("ERR The command has no key arguments")),
        Err(KeyError::Invalid) => Err(Fault::error("ERR Invalid arguments specified for command")),
    }
}

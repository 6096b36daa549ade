//! FUNCTION and FCALL.

use std::borrow::Cow;

use ferric_commands::stored::MAX_COPY;
use ferric_engine::account::Refusable;
use ferric_runtime::time;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::{is_option, matches_ignoring_case};

use super::cache::end;
use super::eval::keys_and_arguments;
use crate::execution::memory::limited;
use crate::execution::scripts::functions::{change, libraries, max_bytes, may_be_repeated};
use crate::execution::scripts::run::run;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::state::scripts::libraries::{Library, TOO_LARGE};
use crate::state::scripts::{
    Call, Code, Function, Kind, Libraries, LibraryChange, grant_copy, stored,
};

/// A text that is written exists in its library and in the log. One that is read exists as a copy
/// and in the reply.
const COPIES: usize = 2;

pub(crate) const HANDLERS: Handlers = &[
    ("fcall", fcall),
    ("fcall_ro", fcall_ro),
    ("function|delete", delete),
    ("function|dump", dump),
    ("function|flush", flush),
    ("function|help", help),
    ("function|kill", kill),
    ("function|list", list),
    ("function|load", load),
    ("function|restore", restore),
    ("function|stats", stats),
];

fn fcall(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    call(ctx, args, false)
}

fn fcall_ro(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    call(ctx, args, true)
}

fn call(ctx: &mut Context<'_, '_>, args: Args<'_>, read_only: bool) -> Outcome {
    let libraries = libraries(ctx)?;
    let function = libraries.function(args[1]).ok_or(Fault::error("ERR Function not found"))?;
    let count = parse_i64(args[2]).ok_or(Fault::error("ERR Bad number of keys provided"))?;
    let (keys, arguments) = keys_and_arguments(args, count)?;
    let text = match &function.library.code {
        Some(code) => Cow::Borrowed(code.as_slice()),
        None => read_text(ctx, &libraries, &function.library)?,
    };
    run(ctx, &Call { code: Code::Function(function, &text), keys, arguments, read_only })
}

#[cold]
fn read_text<'l>(
    ctx: &mut Context<'_, '_>,
    libraries: &Libraries,
    library: &'l Library,
) -> Result<Cow<'l, [u8]>, Fault> {
    ctx.move_to_worker()?;
    charge_texts(ctx, library.text_bytes)?;
    stored::text(ctx.access, libraries, library)
}

/// Charges the copies of texts that have so many bytes in all.
fn charge_texts(ctx: &Context<'_, '_>, bytes: usize) -> Outcome {
    ctx.bound(bytes, MAX_COPY)?;
    limited(Refusable::Everything, || Ok(grant_copy(COPIES * bytes)?))
}

fn load(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (options, code) = (&args[2..args.len() - 1], args[args.len() - 1]);
    if let Some(option) = options.iter().find(|option| !is_option(option, "REPLACE")) {
        return Err([b"ERR Unknown option given: ", *option].concat().into());
    }
    let replace = !options.is_empty();
    // Loading runs the library's code, which may take up to its time limit.
    ctx.move_to_worker()?;
    let known = libraries(ctx)?;
    let is_repeated = may_be_repeated(ctx) && known.has_text(code);
    let is_free = |name: &[u8]| replace || is_repeated || !known.has(name);
    charge_texts(ctx, code.len())?;
    let scripts = &ctx.caller.server.node.scripts;
    let library = limited(Refusable::Everything, || Ok(scripts.load_library(code, is_free)?))?;
    // A reference held during the change would force a copy of the libraries.
    drop(known);
    let name = library.name.clone();
    change(ctx, LibraryChange::Add { libraries: vec![library], replace, clear: false })?;
    ctx.reply.bulk(&name);
    Ok(())
}

fn delete(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    change(ctx, LibraryChange::Remove(args[2]))?;
    ctx.reply.ok();
    Ok(())
}

fn flush(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match args[2..] {
        [] => {}
        [mode] if is_option(mode, "SYNC") || is_option(mode, "ASYNC") => {}
        [_] => return Err(Fault::error("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")),
        _ => return Err(wrong_count("flush")),
    }
    change(ctx, LibraryChange::Clear)?;
    ctx.reply.ok();
    Ok(())
}

fn wrong_count(subcommand: &str) -> Fault {
    let text = "ERR unknown subcommand or wrong number of arguments for";
    format!("{text} '{subcommand}'. Try FUNCTION HELP.").into()
}

fn list(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (mut pattern, mut with_code, mut rest) = (None, false, &args[2..]);
    while let [option, after @ ..] = rest {
        rest = after;
        if !with_code && is_option(option, "WITHCODE") {
            with_code = true;
        } else if pattern.is_none() && is_option(option, "LIBRARYNAME") {
            let [name, after @ ..] = rest else {
                return Err(Fault::error("ERR library name argument was not given"));
            };
            (pattern, rest) = (Some(*name), after);
        } else {
            return Err([b"ERR Unknown argument ", *option].concat().into());
        }
    }
    let libraries = libraries(ctx)?;
    let is_wanted = |name| pattern.is_none_or(|pattern| matches_ignoring_case(pattern, name));
    let wanted: Vec<_> = libraries.all().filter(|library| is_wanted(&library.name)).collect();
    let mut texts = Vec::new();
    if with_code {
        charge_texts(ctx, wanted.iter().map(|library| library.text_bytes).sum())?;
        for library in &wanted {
            texts.push(stored::text(ctx.access, &libraries, library)?);
        }
    }
    let mut texts = texts.into_iter();
    ctx.reply.array(wanted.len());
    for library in wanted {
        ctx.reply.map(if with_code { 4 } else { 3 });
        ctx.reply.bulk_str("library_name");
        ctx.reply.bulk(&library.name);
        ctx.reply.bulk_str("engine");
        ctx.reply.bulk_str("LUA");
        ctx.reply.bulk_str("functions");
        ctx.reply.array(library.functions.len());
        library.functions.iter().for_each(|function| describe(ctx, function));
        if let Some(text) = texts.next() {
            ctx.reply.bulk_str("library_code");
            ctx.reply.bulk(&text);
        }
    }
    Ok(())
}

fn describe(ctx: &mut Context<'_, '_>, function: &Function) {
    ctx.reply.map(3);
    ctx.reply.bulk_str("name");
    ctx.reply.bulk_str(&function.name);
    ctx.reply.bulk_str("description");
    match &function.description {
        Some(text) => ctx.reply.bulk(text),
        None => ctx.reply.null(),
    }
    ctx.reply.bulk_str("flags");
    ctx.reply.set(function.flag_names.len());
    function.flag_names.iter().for_each(|name| ctx.reply.simple(name));
}

fn stats(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    let libraries = libraries(ctx)?;
    ctx.reply.map(2);
    ctx.reply.bulk_str("running_script");
    match ctx.caller.server.node.scripts.running_function() {
        None => ctx.reply.null(),
        Some(running) => {
            ctx.reply.map(3);
            ctx.reply.bulk_str("name");
            ctx.reply.bulk_str(&running.name);
            ctx.reply.bulk_str("command");
            ctx.reply.array(running.command.len());
            running.command.iter().for_each(|arg| ctx.reply.bulk(arg));
            ctx.reply.bulk_str("duration_ms");
            ctx.reply.integer(time::since(running.started).as_millis() as i64);
        }
    }
    ctx.reply.bulk_str("engines");
    ctx.reply.map(1);
    ctx.reply.bulk_str("LUA");
    ctx.reply.map(2);
    ctx.reply.bulk_str("libraries_count");
    ctx.reply.integer(libraries.all().len() as i64);
    ctx.reply.bulk_str("functions_count");
    ctx.reply.integer(libraries.function_count() as i64);
    Ok(())
}

fn kill(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    end(ctx, Kind::Function)
}

fn dump(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    let libraries = libraries(ctx)?;
    charge_texts(ctx, libraries.text_bytes())?;
    let texts = stored::texts(ctx.access, &libraries)?;
    ctx.reply.bulk(&ferric_rdb::functions::seal(texts));
    Ok(())
}

fn restore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (flush, replace) = match args[3..] {
        [] => (false, false),
        [policy] if is_option(policy, "APPEND") => (false, false),
        [policy] if is_option(policy, "REPLACE") => (false, true),
        [policy] if is_option(policy, "FLUSH") => (true, false),
        [_] => {
            return Err(Fault::error(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
            ));
        }
        _ => return Err(wrong_count("restore")),
    };
    ctx.move_to_worker()?;
    let texts = ferric_rdb::payload::verify(args[2])
        .ok_or(Fault::error("ERR DUMP payload version or checksum are wrong"))?;
    let max_bytes = max_bytes(ctx).max(libraries(ctx)?.text_bytes());
    let scripts = &ctx.caller.server.node.scripts;
    let mut libraries = Vec::new();
    let mut bytes = 0;
    for text in ferric_rdb::functions::texts(texts) {
        let text = text.map_err(|why| format!("ERR {why}"))?;
        bytes += text.len();
        if bytes > max_bytes {
            return Err(TOO_LARGE.to_vec().into());
        }
        charge_texts(ctx, bytes)?;
        libraries
            .push(limited(Refusable::Everything, || Ok(scripts.load_library(&text, |_| true)?))?);
    }
    change(ctx, LibraryChange::Add { libraries, replace, clear: flush })?;
    ctx.reply.ok();
    Ok(())
}

fn help(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    ferric_commands::families::help(
        ctx.reply,
        "FUNCTION",
        &[
            "DELETE <library name>",
            "    Delete a library.",
            "DUMP",
            "    Serialize all libraries as a payload for RESTORE.",
            "FLUSH [ASYNC|SYNC]",
            "    Delete all libraries.",
            "KILL",
            "    Stop the running function.",
            "LIST [LIBRARYNAME <pattern>] [WITHCODE]",
            "    List the libraries and their functions.",
            "LOAD [REPLACE] <library code>",
            "    Add a library.",
            "RESTORE <payload> [FLUSH|APPEND|REPLACE]",
            "    Load a payload. FLUSH deletes all libraries first; REPLACE overwrites by name.",
            "STATS",
            "    Show the running function and the number of functions.",
        ],
    )
}

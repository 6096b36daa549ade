//! The `redis` table that scripts use.

use ferric_resp::{DoubleFormat, DoubleText, Protocol};
use smallvec::SmallVec;

use crate::Refused;
use crate::digest::Digest;
use crate::errors::{self, Thrown, push_error};
use crate::internals::Argument;
use crate::reply::{self, error_text};
use crate::stack::{Kind, Outcome, Stack, native, truncated};
use crate::watch::Stop;

/// Maximum length of a log line, in bytes.
const MAX_LOG_LINE_BYTES: usize = 16 << 10;
/// Maximum size of a command, in bytes. Equal to the limit for clients.
const MAX_COMMAND_BYTES: usize = 1 << 30;
/// The release of Valkey whose scripts run here.
const VALKEY_VERSION: &str = "9.1.0";

/// Pushes the `redis` table.
pub(crate) fn push_library(stack: Stack<'_>, version: &str) {
    stack.push_table(0, 32);
    for (name, function) in [
        ("call", native(|stack| command(stack, true))),
        ("pcall", native(|stack| command(stack, false))),
        ("acl_check_cmd", native(may_run)),
        ("setresp", native(set_protocol)),
        ("set_repl", native(set_replication)),
        (
            "replicate_commands",
            native(|stack| {
                stack.push_boolean(true);
                Ok(1)
            }),
        ),
        ("log", native(log)),
        ("sha1hex", native(sha1_hex)),
        ("status_reply", native(|stack| reply_of(stack, "ok", |text| text.to_vec()))),
        ("error_reply", native(|stack| reply_of(stack, "err", error_text))),
        // There is no debugger.
        (
            "breakpoint",
            native(|stack| {
                stack.push_boolean(false);
                Ok(1)
            }),
        ),
        ("debug", native(|_| Ok(0))),
    ] {
        stack.push_function(function, 0);
        stack.set_field(-2, name);
    }
    for (name, number) in [
        ("LOG_DEBUG", 0),
        ("LOG_VERBOSE", 1),
        ("LOG_NOTICE", 2),
        ("LOG_WARNING", 3),
        ("REPL_NONE", 0),
        ("REPL_AOF", 1),
        ("REPL_SLAVE", 2),
        ("REPL_REPLICA", 2),
        ("REPL_ALL", 3),
        ("REDIS_VERSION_NUM", version_number(version)),
        ("VALKEY_VERSION_NUM", version_number(VALKEY_VERSION)),
    ] {
        stack.push_number(number.into());
        stack.set_field(-2, name);
    }
    for (name, text) in
        [("REDIS_VERSION", version), ("SERVER_NAME", "valkey"), ("VALKEY_VERSION", VALKEY_VERSION)]
    {
        stack.push_text(text);
        stack.set_field(-2, name);
    }
}

/// A version with one byte for each of its parts.
fn version_number(version: &str) -> u32 {
    version.split('.').fold(0, |number, part| number << 8 | part.parse::<u32>().unwrap_or_default())
}

/// # Errors
/// The number of arguments is not 1.
fn exactly_one(stack: Stack<'_>, otherwise: &str) -> Result<(), Thrown> {
    if stack.len() == 1 { Ok(()) } else { Err(errors::reply(stack, otherwise)) }
}

/// # Errors
/// No script is running, because a function library is being loaded.
fn in_script(stack: Stack<'_>, name: &str) -> Result<(), Thrown> {
    if stack.runtime.has_host() { Ok(()) } else { Err(outside(stack, name)) }
}

#[cold]
fn outside(stack: Stack<'_>, name: &str) -> Thrown {
    errors::reply(stack, &format!("{name} can only be called inside a script invocation"))
}

/// Implements `redis.call` and `redis.pcall`. Only the former raises errors.
fn command(stack: Stack<'_>, raise: bool) -> Outcome {
    // A script that is being stopped may run no more commands, not even from its error handler.
    if stack.runtime.stopped.get().is_some() {
        return Err(Thrown);
    }
    let protocol = stack.runtime.protocol.get();
    let is_error = stack.runtime.ask(|host| {
        let (mut numbers, mut args) = (Numbers::new(), Args::new());
        let refused = match read_args(stack, host.number_format(), &mut numbers, &mut args) {
            Ok(()) => match host.call(&args, protocol) {
                // Most calls that write ignore their reply, so it is not converted.
                Ok(reply) if stack.discards_results() && !reply.starts_with(b"-") => {
                    stack.push_nil();
                    return Ok(false);
                }
                Ok(reply) => return reply::push(stack, reply, protocol),
                Err(Refused::Error(text)) => (text, true),
                Err(Refused::Stop) => return Err(errors::stop(stack, Stop::Host)),
            },
            Err(text) => ([b"ERR ", text.as_bytes()].concat(), false),
        };
        push_error(stack, &refused.0, refused.1);
        Ok(true)
    });
    let is_error = is_error.ok_or_else(|| outside(stack, "redis.call/pcall"))??;
    if is_error && raise { Err(Thrown) } else { Ok(1) }
}

/// The arguments of a command, including its name.
type Args<'w> = SmallVec<&'w [u8], 16>;
/// Indexes and texts of the numeric arguments. They are formatted here, so no Lua strings are
/// needed.
type Numbers = SmallVec<(usize, DoubleText), 4>;

/// Appends the command's arguments to `args`: strings, and numbers at full precision.
///
/// # Errors
/// There are no arguments, one is neither a string nor a number, or their total size is too large.
fn read_args<'w>(
    stack: Stack<'w>,
    format: DoubleFormat,
    numbers: &'w mut Numbers,
    args: &mut Args<'w>,
) -> Result<(), &'static str> {
    let (count, mut len) = (stack.len(), 0);
    if count == 0 {
        return Err("Please specify at least one argument for this redis lib call");
    }
    args.reserve(count as usize);
    stack.each_argument(|argument| {
        let word = match argument {
            Argument::Text(text) => text,
            Argument::Number(number) => {
                numbers.push((args.len(), argument_text(number, format)));
                &[]
            }
            Argument::Other => {
                return Err("Lua redis lib command arguments must be strings or integers");
            }
        };
        len += word.len();
        if len > MAX_COMMAND_BYTES {
            return Err("the command is too long");
        }
        args.push(word);
        Ok(())
    })?;
    for (at, number) in &*numbers {
        args[*at] = number.as_bytes();
    }
    Ok(())
}

/// Redis 7.2 and later pass negative zero as the integer that commands accept.
fn argument_text(number: f64, format: DoubleFormat) -> DoubleText {
    let is_integer_zero = number == 0.0 && format == DoubleFormat::Shortest;
    DoubleText::new(if is_integer_zero { 0.0 } else { number }, format)
}

fn may_run(stack: Stack<'_>) -> Outcome {
    in_script(stack, "redis.acl_check_cmd")?;
    let (mut numbers, mut args) = (Numbers::new(), Args::new());
    let format = stack.runtime.ask(|host| host.number_format()).unwrap_or_default();
    read_args(stack, format, &mut numbers, &mut args).map_err(|text| errors::reply(stack, text))?;
    let Some(allowed) = stack.runtime.ask(|host| host.may_run(&args)).flatten() else {
        return Err(errors::reply(stack, "Invalid command passed to redis.acl_check_cmd()"));
    };
    stack.push_boolean(allowed);
    Ok(1)
}

fn set_protocol(stack: Stack<'_>) -> Outcome {
    in_script(stack, "redis.setresp")?;
    exactly_one(stack, "redis.setresp() requires one argument.")?;
    let protocol = match stack.to_number(1) {
        Some(2.0..3.0) => Protocol::Resp2,
        Some(3.0..4.0) => Protocol::Resp3,
        _ => return Err(errors::reply(stack, "RESP version must be 2 or 3.")),
    };
    stack.runtime.protocol.set(protocol);
    Ok(0)
}

/// Has no effect, since there is only one log, but rejects the same arguments as Redis.
fn set_replication(stack: Stack<'_>) -> Outcome {
    in_script(stack, "redis.set_repl")?;
    exactly_one(stack, "redis.set_repl() requires two arguments.")?;
    if (0..4).contains(&truncated(stack.to_number(1).unwrap_or_default())) {
        return Ok(0);
    }
    let text = "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.";
    Err(errors::reply(stack, text))
}

fn log(stack: Stack<'_>) -> Outcome {
    if stack.len() < 2 {
        return Err(errors::reply(stack, "redis.log() requires two arguments or more."));
    }
    let Some(level) = stack.to_number(1) else {
        return Err(errors::reply(stack, "First argument must be a number (log level)."));
    };
    if !(0.0..4.0).contains(&level) {
        return Err(errors::reply(stack, "Invalid debug level."));
    }
    let mut line = Vec::new();
    for position in 2..=stack.len() {
        if let Some(text) = stack.to_text(position)
            && line.len() < MAX_LOG_LINE_BYTES
        {
            line.extend_from_slice(if position > 2 { b" " } else { b"" });
            line.extend_from_slice(&text[..text.len().min(MAX_LOG_LINE_BYTES)]);
        }
    }
    line.truncate(MAX_LOG_LINE_BYTES);
    stack.runtime.ask(|host| host.log(level as u8, &line));
    Ok(0)
}

fn sha1_hex(stack: Stack<'_>) -> Outcome {
    exactly_one(stack, "wrong number of arguments")?;
    stack.push_text(Digest::of(stack.to_text(1).unwrap_or_default()).to_string());
    Ok(1)
}

/// The table that a script may return as a status or an error.
fn reply_of(stack: Stack<'_>, field: &str, text: fn(&[u8]) -> Vec<u8>) -> Outcome {
    if stack.len() != 1 || stack.kind(1) != Kind::Text {
        push_error(stack, b"ERR wrong number or type of arguments", false);
        return Ok(1);
    }
    stack.push_table(0, 1);
    stack.push_text(text(stack.text(1)?));
    stack.set_field(-2, field);
    Ok(1)
}

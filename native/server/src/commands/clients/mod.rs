//! The CLIENT command.

pub(crate) mod connection;
pub(crate) mod kill;
pub(crate) mod list;
pub(crate) mod pause;
pub(crate) mod tracking;

use ferric_commands::arguments::parse_i64_or_fault;
use ferric_commands::families::help;
use ferric_resp::Encoder;
use ferric_values::pattern::is_option;

use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::node::session::ReplyMode;
use crate::state::blocked::WakeReason;
use crate::state::clients::Identity;

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[
    ("client|capa", capa),
    ("client|getname", getname),
    ("client|help", print_help),
    ("client|id", id),
    ("client|no-evict", no_evict),
    ("client|no-touch", no_touch),
    ("client|reply", reply),
    ("client|setinfo", setinfo),
    ("client|setname", setname),
    ("client|unblock", unblock),
];

const SYNTAX: Fault = Fault::error("ERR syntax error");

const HELP: &[&str] = &[
    "CACHING YES|NO",
    "    Whether the keys that the next command reads will be cached; for TRACKING with OPTIN or OPTOUT.",
    "CAPA <capability> [<capability> ...]",
    "    What this client understands. REDIRECT is never needed: any node accepts any command.",
    "GETNAME",
    "    The name of this connection.",
    "GETREDIR",
    "    The connection that is told instead of this one which keys to forget; 0: none, -1: not tracking.",
    "ID",
    "    The number of this connection.",
    "INFO",
    "    One line about this connection.",
    "KILL <ip:port>",
    "    Closes the connection that comes from this address.",
    "KILL <filter> <value> [<filter> <value> ...]",
    "    Closes the connections that all filters fit. The filters are:",
    "    * ADDR <ip:port> or <path>:0: where the client comes from",
    "    * ID <number>: the number of the connection",
    "    * LADDR <ip:port> or <path>:0: the server's end",
    "    * SKIPME YES or NO: whether to spare this connection (YES unless given)",
    "    * MAXAGE <seconds>: connected for at least so long",
    "    * TYPE NORMAL, MASTER, REPLICA or PUBSUB: what the client is",
    "    * USER <name>: who it authenticated as",
    "LIST [TYPE NORMAL|MASTER|REPLICA|PUBSUB] [ID <number> [<number> ...]]",
    "    One line about each connection, or about some.",
    "NO-EVICT ON|OFF",
    "    Whether this connection is exempt from being closed for its memory.",
    "NO-TOUCH ON|OFF",
    "    Whether this connection leaves the access time of keys as it is.",
    "PAUSE <milliseconds> [WRITE|ALL]",
    "    Has commands of all connections wait: those that may change data, or all.",
    "REPLY ON|OFF|SKIP",
    "    Whether this connection gets replies; SKIP: all but the next.",
    "SETINFO LIB-NAME|LIB-VER <value>",
    "    Which client library uses this connection.",
    "SETNAME <name>",
    "    Gives this connection a name; the empty name takes it away.",
    "TRACKING ON|OFF [REDIRECT <number>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]",
    "    Has this connection told when keys are changed that it has read, or that have a prefix.",
    "TRACKINGINFO",
    "    Whether and how this connection is told of that.",
    "UNBLOCK <number> [TIMEOUT|ERROR]",
    "    Ends the wait of a connection that waits for a key, as if its time were over or with an error.",
    "UNPAUSE",
    "    Ends the pause.",
];

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "CLIENT", HELP)
}

fn id(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.reply.integer(i64::try_from(ctx.caller.session.id()).unwrap_or(i64::MAX));
    Ok(())
}

/// `CLIENT UNBLOCK client-id [TIMEOUT|ERROR]`
fn unblock(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let ending = match args[3..] {
        [] => WakeReason::Timeout,
        [how] if is_option(how, "timeout") => WakeReason::Timeout,
        [how] if is_option(how, "error") => WakeReason::Error,
        [_] => {
            return Err(Fault::error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"));
        }
        _ => return Err(SYNTAX),
    };
    let id = parse_i64_or_fault(args[2])?;
    let (server, with_error) = (ctx.caller.server, matches!(ending, WakeReason::Error));
    let ended = u64::try_from(id).is_ok_and(|id| {
        server.blocked().end(id, ending) || server.router().unblock(id, with_error)
    });
    ctx.reply.integer(i64::from(ended));
    Ok(())
}

fn getname(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    bulk_or_null(ctx.reply, &ctx.caller.session.identity().name);
    Ok(())
}

fn bulk_or_null(reply: &mut Encoder, text: &str) {
    if text.is_empty() { reply.null() } else { reply.bulk_str(text) }
}

fn setname(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    check_name(args[2])?;
    let name = String::from_utf8_lossy(args[2]).into_owned();
    ctx.caller.session.identify(|identity| identity.name = name);
    ctx.reply.ok();
    Ok(())
}

/// Names appear in CLIENT LIST, whose fields are separated by spaces.
fn is_printable(arg: &[u8]) -> bool {
    arg.iter().all(u8::is_ascii_graphic)
}

/// Validates a client name.
pub(super) fn check_name(name: &[u8]) -> Outcome {
    if is_printable(name) {
        return Ok(());
    }
    Err(Fault::error("ERR Client names cannot contain spaces, newlines or special characters."))
}

fn setinfo(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (attribute, value) = (args[2], args[3]);
    let field: fn(&mut Identity) -> &mut String = if is_option(attribute, "lib-name") {
        |identity| &mut identity.library
    } else if is_option(attribute, "lib-ver") {
        |identity| &mut identity.library_version
    } else {
        let text = [b"ERR Unrecognized option '", attribute, b"'"].concat();
        return Err(Fault::Bytes(text));
    };
    if !is_printable(value) {
        let why = b" cannot contain spaces, newlines or special characters.";
        return Err(Fault::Bytes([b"ERR ", attribute, why].concat()));
    }
    let value = String::from_utf8_lossy(value).into_owned();
    ctx.caller.session.identify(|identity| *field(identity) = value);
    ctx.reply.ok();
    Ok(())
}

/// A capability only permits a kind of reply, and servers ignore those that they do not use.
fn capa(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.reply.ok();
    Ok(())
}

pub(crate) fn on_or_off(arg: &[u8]) -> Result<bool, Fault> {
    if is_option(arg, "on") {
        Ok(true)
    } else if is_option(arg, "off") {
        Ok(false)
    } else {
        Err(SYNTAX)
    }
}

fn no_evict(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.caller.session.set_no_evict(on_or_off(args[2])?);
    ctx.reply.ok();
    Ok(())
}

fn no_touch(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.caller.session.set_no_touch(on_or_off(args[2])?);
    ctx.reply.ok();
    Ok(())
}

fn reply(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let was_off = ctx.caller.session.reply_mode() == ReplyMode::Off;
    if is_option(args[2], "on") {
        ctx.caller.session.set_reply_mode(ReplyMode::On);
        ctx.reply.ok();
    } else if is_option(args[2], "off") {
        ctx.caller.session.set_reply_mode(ReplyMode::Off);
    } else if !is_option(args[2], "skip") {
        return Err(SYNTAX);
    } else if !was_off {
        ctx.caller.session.set_reply_mode(ReplyMode::SkipNext);
    }
    Ok(())
}

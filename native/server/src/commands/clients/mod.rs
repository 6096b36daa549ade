//! The CLIENT command.

pub(crate) mod connection;
mod filter;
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
    "    Enable or disable tracking for the next command, in OPTIN or OPTOUT mode.",
    "CAPA <capability> [<capability> ...]",
    "    Declare capabilities. REDIRECT is never needed: any node accepts any command.",
    "GETNAME",
    "    Show this connection's name.",
    "GETREDIR",
    "    Show the ID of the client that gets the invalidations (0: none, -1: not tracking).",
    "ID",
    "    Show this connection's ID.",
    "INFO",
    "    Describe this connection.",
    "KILL <ip:port>",
    "    Close the connection from this address.",
    "KILL <filter> <value> [<filter> <value> ...]",
    "    Close the connections that match all filters:",
    "    * ADDR <ip:port> or <path>:0: the client's address",
    "    * ID <number> [<number> ...]: the connection's ID",
    "    * LADDR <ip:port> or <path>:0: the server's address",
    "    * SKIPME YES or NO: whether to skip this connection (default: YES)",
    "    * MAXAGE <seconds>: the minimum age of the connection",
    "    * TYPE NORMAL, MASTER, REPLICA or PUBSUB: the client's type",
    "    * USER <name>: the authenticated user",
    "    * NAME, LIB-NAME, LIB-VER, DB, IP, FLAGS or CAPA <value>: as CLIENT LIST shows it",
    "    * IDLE <seconds>: the minimum idle time",
    "    NOT- before a filter other than SKIPME, MAXAGE and IDLE inverts it.",
    "LIST [<filter> <value> ...]",
    "    List all connections, or those that match the filters of KILL.",
    "NO-EVICT ON|OFF",
    "    Exempt this connection from eviction by maxmemory-clients.",
    "NO-TOUCH ON|OFF",
    "    Keep this connection from updating the access time of keys.",
    "PAUSE <milliseconds> [WRITE|ALL]",
    "    Suspend the writes, or all commands, of all connections.",
    "REPLY ON|OFF|SKIP",
    "    Enable or disable replies. SKIP suppresses the next one.",
    "SETINFO LIB-NAME|LIB-VER <value>",
    "    Set the name or version of the client library.",
    "SETNAME <name>",
    "    Set this connection's name. An empty name removes it.",
    "TRACKING ON|OFF [REDIRECT <number>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]",
    "    Send invalidations for the keys that this connection has read, or that have a prefix.",
    "TRACKINGINFO",
    "    Show this connection's tracking settings.",
    "UNBLOCK <number> [TIMEOUT|ERROR]",
    "    Unblock a blocked connection, as if it had timed out or with an error.",
    "UNPAUSE",
    "    End the pause.",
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
        server.node.blocked.end(id, ending) || server.node.router.unblock(id, with_error)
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
fn capa(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if args[2..].iter().any(|name| is_option(name, "redirect")) {
        ctx.caller.session.identify(|identity| identity.follows_redirects = true);
    }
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
    let was_off = ctx.caller.session.reply_mode == ReplyMode::Off;
    if is_option(args[2], "on") {
        ctx.caller.session.reply_mode = ReplyMode::On;
        ctx.reply.ok();
    } else if is_option(args[2], "off") {
        ctx.caller.session.reply_mode = ReplyMode::Off;
    } else if !is_option(args[2], "skip") {
        return Err(SYNTAX);
    } else if !was_off {
        ctx.caller.session.reply_mode = ReplyMode::SkipNext;
    }
    Ok(())
}

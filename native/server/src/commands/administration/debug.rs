//! DEBUG: the subcommands that client test suites need. Allowed only for local connections.

use ferric_commands::families::help;
use ferric_resp::Protocol;
use ferric_values::numbers::{parse_f64, parse_i64};
use ferric_values::pattern::is_option;
use ferric_values::{Kind, list, registry, string};

use super::{digest, hang, populate};
use crate::base::control::Control;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, Rerun};
use crate::state::clients::Transport;

pub(crate) const HANDLERS: Handlers = &[("debug", debug)];

/// Maximum pause in milliseconds: the longest timeout of an Erlang receive.
const MAX_SLEEP_MS: f64 = u32::MAX as f64;

/// The sample value of `DEBUG PROTOCOL double`, not an approximation of π.
#[allow(clippy::approx_constant)]
const DOUBLE: f64 = 3.141;

/// Redis's LRU clock counts seconds in 24 bits.
const LRU_CLOCK: u64 = (1 << 24) - 1;

const HELP: &[&str] = &[
    "DIGEST",
    "    Compute a 160-bit digest of all data, compatible with Redis's.",
    "DIGEST-VALUE <key> [<key> ...]",
    "    Compute the digest of individual values.",
    "ERROR <text>",
    "    Reply with this error.",
    "HANG LOOP|DEADLOCK <seconds>",
    "    Lock all keys and make no progress, to test the watchdog and alerts.",
    "LOADAOF",
    "    Alias of RELOAD.",
    "OBJECT <key>",
    "    Show how a value is stored.",
    "POPULATE <count> [<prefix>] [<size>]",
    "    Create <count> keys, optionally with values of <size> bytes.",
    "PROTOCOL <type>",
    "    Reply with a value of this type: string, integer, double, bignum, null,",
    "    array, set, map, attrib, push, verbatim, true or false.",
    "QUICKLIST-PACKED-THRESHOLD <size>",
    "    Store elements of at least <size> separately in long lists (0: default).",
    "RELOAD [NOSAVE] [NOFLUSH]",
    "    Write in-memory collections to the log and reload them.",
    "SET-ACTIVE-EXPIRE 0|1",
    "    Disable or enable background removal of expired keys.",
    "SET-DISABLE-DENY-SCRIPTS 0|1",
    "    Forbid or allow DEBUG in scripts.",
    "SLEEP <seconds>",
    "    Pause this connection. Fractions are allowed.",
];

fn debug(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let peer = ctx.caller.session.peer();
    if peer.transport == Transport::Tcp && !peer.loopback {
        return Err(Fault::error(
            "ERR DEBUG command not allowed. If the enable-debug-command option is set to \
             \"local\", you can run it from a local connection, otherwise you need to set this \
             option in the configuration file, and then restart the server.",
        ));
    }
    match args[1..] {
        [name] if is_option(name, "help") => help(ctx.reply, "DEBUG", HELP),
        [name, text] if is_option(name, "error") => Err(Fault::Bytes(text.to_vec())),
        [name] if is_option(name, "digest") => digest::all(ctx),
        [name, ref keys @ ..] if is_option(name, "digest-value") => digest::values(ctx, keys),
        [name] if is_option(name, "loadaof") || is_option(name, "reload") => digest::reload(ctx),
        [name, b"nosave" | b"noflush", ..] if is_option(name, "reload") => digest::reload(ctx),
        [name, kind, seconds] if is_option(name, "hang") => hang::hang(ctx, kind, seconds),
        [name, key] if is_option(name, "object") => object(ctx, key),
        [name, ref rest @ ..] if is_option(name, "populate") && matches!(rest.len(), 1..=3) => {
            populate::populate(ctx, rest)
        }
        [name, kind] if is_option(name, "protocol") => protocol(ctx, kind),
        [name, size] if is_option(name, "quicklist-packed-threshold") => {
            set_packed_threshold(ctx, size)
        }
        [name, on] if is_option(name, "set-active-expire") => set_active_expire(ctx, on),
        [name, on] if is_option(name, "set-disable-deny-scripts") => {
            ctx.caller.server.node.scripts.allow_debug(is_true(on));
            ctx.reply.ok();
            Ok(())
        }
        [name, seconds] if is_option(name, "sleep") => sleep(ctx, seconds),
        _ => Err(unknown(args[1])),
    }
}

fn unknown(name: &[u8]) -> Fault {
    let shown = &name[..name.len().min(128)];
    let before = b"ERR unknown subcommand or wrong number of arguments for '";
    Fault::Bytes([before, shown, b"'. Try DEBUG HELP."].concat())
}

/// Pauses the connection, then replies. The embedded API gets its reply at once, and its caller
/// does the sleeping.
fn sleep(ctx: &mut Context<'_, '_>, seconds: &[u8]) -> Outcome {
    let embedded = ctx.caller.session.peer().transport == Transport::Embedded;
    if !embedded && ctx.caller.session.has_slept() {
        ctx.reply.ok();
        return Ok(());
    }
    // As in Redis, a non-numeric argument means zero seconds.
    let milliseconds = parse_f64(seconds).unwrap_or(0.0) * 1000.0;
    ctx.caller.session.running.control =
        Some(Control::Sleep(milliseconds.clamp(0.0, MAX_SLEEP_MS) as u64));
    if !embedded {
        return Err(Fault::Rerun(Rerun::Paused));
    }
    ctx.reply.ok();
    Ok(())
}

fn set_active_expire(ctx: &mut Context<'_, '_>, on: &[u8]) -> Outcome {
    ctx.caller.server.engine().set_sweeping(is_true(on));
    ctx.reply.ok();
    Ok(())
}

/// True for a nonzero number. As in Redis, a non-numeric argument counts as 0.
fn is_true(on: &[u8]) -> bool {
    parse_i64(on).unwrap_or(0) != 0
}

fn set_packed_threshold(ctx: &mut Context<'_, '_>, size: &[u8]) -> Outcome {
    /// As in Redis: a little below 4 GiB.
    const MAX: u64 = (1 << 32) - (1 << 20);
    let size = ferric_config::parse_redis_size(size).filter(|size| *size <= MAX);
    let size = size.and_then(|size| usize::try_from(size).ok()).ok_or(Fault::error(
        "ERR argument must be a memory value bigger than 1 and smaller than 4gb",
    ))?;
    list::set_large_element_bytes(size);
    ctx.reply.ok();
    Ok(())
}

/// `DEBUG OBJECT`. The serialized length is the size of the value in the log.
fn object(ctx: &mut Context<'_, '_>, name: &[u8]) -> Outcome {
    let key = ctx.key(name);
    let now_s = ctx.now_ms() / 1000;
    let mut shard = ctx.access.acquire(&key)?;
    let Some(entry) = shard.peek(&key)? else { return Err(Fault::error("ERR no such key")) };
    let flags = entry.meta.flags;
    let encoding = registry::encoding(&entry);
    let references = match Kind::of(entry.meta.kind) {
        Some(Kind::String) => string::references(flags, entry.value),
        _ => 1,
    };
    let idle = u64::from(entry.idle_seconds);
    let line = format!(
        "Value at:{:p} refcount:{references} encoding:{encoding} serializedlength:{} lru:{} \
         lru_seconds_idle:{idle}",
        entry.value.as_ptr(),
        entry.image_len(),
        now_s.saturating_sub(idle) & LRU_CLOCK,
    );
    ctx.reply.simple(&line);
    Ok(())
}

/// `DEBUG PROTOCOL`: a sample of each type, identical to Redis's so that client tests recognize it.
fn protocol(ctx: &mut Context<'_, '_>, kind: &[u8]) -> Outcome {
    let kind = kind.to_ascii_lowercase();
    let reply = &mut *ctx.reply;
    match kind.as_slice() {
        b"string" => reply.bulk_str("Hello World"),
        b"integer" => reply.integer(12345),
        b"double" => reply.double(DOUBLE),
        b"null" => reply.null(),
        b"array" => {
            reply.array(3);
            (0..3).for_each(|n| reply.integer(n));
        }
        b"set" => {
            reply.set(3);
            (0..3).for_each(|n| reply.integer(n));
        }
        b"map" => {
            reply.map(3);
            for n in 0..3 {
                reply.integer(n);
                reply.boolean(n == 1);
            }
        }
        b"attrib" => {
            if reply.attribute(1) {
                reply.bulk_str("key-popularity");
                reply.array(2);
                reply.bulk_str("key:123");
                reply.integer(90);
            }
            reply.bulk_str("Some real reply following the attribute");
        }
        b"push" if reply.protocol() == Protocol::Resp2 => {
            return Err(Fault::error("ERR RESP2 is not supported by this command"));
        }
        b"push" => {
            reply.push(2);
            reply.bulk_str("server-cpu-usage");
            reply.integer(42);
            reply.bulk_str("Some real reply following the push reply");
        }
        b"bignum" => reply.big_number("1234567999999999999999999999999999999"),
        b"true" => reply.boolean(true),
        b"false" => reply.boolean(false),
        b"verbatim" => reply.verbatim("txt", b"This is a verbatim\nstring"),
        _ => {
            return Err(Fault::error(
                "ERR Wrong protocol type name. Please use one of the following: \
                 string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false",
            ));
        }
    }
    Ok(())
}

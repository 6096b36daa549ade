//! Commands about the connection itself: AUTH, HELLO, PING, ECHO, QUIT, RESET.

use std::sync::Arc;

use ferric_commands::RedisVersion;
use ferric_commands::families::as_c_string;
use ferric_resp::Protocol;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::check_name;
use crate::base::clock::steady_ms;
use crate::base::control::Control;
use crate::commands::administration::module::put_modules;
use crate::commands::discovery::roles;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, Rerun};
use crate::node::discovery::Service;
use crate::node::forward::login::{has_current_users, unverified_login};
use crate::node::session::protocol_number;
use crate::services::tokens::holder;
use crate::state::acl::tokens;
use crate::state::acl::{Account, CallOrigin, DEFAULT};
use crate::state::audit::{Record, UNKNOWN_USER};
use crate::state::clients::Credential;

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[
    ("auth", auth),
    ("hello", hello),
    ("ping", ping),
    ("echo", echo),
    ("quit", quit),
    ("reset", reset),
];

/// Maximum password bytes hashed on a normal scheduler.
const MAX_PASSWORD: usize = 16 << 10;
const WRONG_PASSWORD: Fault =
    Fault::error("WRONGPASS invalid username-password pair or user is disabled.");

fn auth(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let is_open = ctx.caller.server.acl().default().user().is_open();
    match args[1..] {
        [arg] if is_open && !tokens::is_token(arg) && !ctx.caller.session.service.is_sentinel() => {
            return Err(Fault::error(
                "ERR AUTH <password> called without any password configured for the default \
                 user. Are you sure your configuration is correct?",
            ));
        }
        [password] => authenticate(ctx, args[0], None, password)?,
        [user, password] => authenticate(ctx, args[0], Some(user), password)?,
        _ => return Err(Fault::error("ERR syntax error")),
    }
    ctx.reply.ok();
    Ok(())
}

/// Logs the client in as the named user, the default user, or a token's user. `command` is the
/// command name as the client sent it.
fn authenticate(
    ctx: &mut Context<'_, '_>,
    command: &[u8],
    named: Option<&[u8]>,
    password: &[u8],
) -> Outcome {
    ctx.bound(password.len(), MAX_PASSWORD)?;
    let acl = ctx.caller.server.acl();
    let (peer, now_ms) = (ctx.caller.session.peer(), steady_ms());
    // A client is delayed only once, even if the command is rerun on another scheduler.
    let has_waited = ctx.caller.session.is_paused();
    let wait_ms = if has_waited { 0 } else { acl.attempts().wait_ms(peer, now_ms) };
    if wait_ms > 0 {
        ctx.caller.session.toggle_pause();
        ctx.caller.session.running.control = Some(Control::Sleep(wait_ms));
        return Err(Fault::Rerun(Rerun::Paused));
    }
    let user = named.unwrap_or(DEFAULT);
    if ctx.caller.session.service.is_sentinel() {
        return authenticate_for_sentinel(ctx, command, password);
    }
    let answer = ctx.caller.session.running.answer.as_ref();
    let is_confirmed = answer.is_some() || ctx.caller.session.forward.is_remote;
    let unverified = if is_confirmed { None } else { unverified_login(ctx.caller.server) };
    let (holder, tied) = match answer.and_then(|answer| answer.holder_of(password)) {
        Some(name) => (name.and_then(|name| acl.find(name)), None),
        None => holder(ctx.caller.server, ctx.access, password)?.unzip(),
    };
    // Client libraries that are given a password alone may add the default user's name.
    let holder = holder.filter(|it| user == DEFAULT || user == it.name());
    let is_token_in_doubt = holder.is_some() && !has_current_users(ctx.caller.server);
    let token = holder.is_some().then(|| password.into());
    let account = match holder {
        Some(holder) => Some(holder),
        // A revoked or expired token must not be accepted as the password of a `nopass` user.
        None if named.is_none() && acl.default().user().is_open() => None,
        None => acl.log_in(user, password, ctx.long)?,
    };
    if has_waited {
        ctx.caller.session.toggle_pause();
    }
    let Some(account) = account else {
        acl.attempts().failed(ctx.caller.session.peer(), now_ms);
        let origin =
            if ctx.access.is_in_transaction() { CallOrigin::Multi } else { CallOrigin::Top };
        // HTTP takes what precedes a colon for a name, also in a password that is given alone.
        let is_name = !ctx.caller.session.origin.is_http() || acl.find(user).is_some();
        let user = if is_name { user } else { UNKNOWN_USER };
        acl.note("auth", origin, command, user, ctx.caller.session.client());
        return Err(WRONG_PASSWORD);
    };
    let is_per_request = ctx.caller.session.origin.is_http();
    let password = match token {
        Some(_) => tied,
        None if is_per_request => account.user().accepted_password(password),
        None => None,
    };
    log_in(ctx, account, Credential { token, password, is_per_request });
    ctx.caller.session.forward.unverified = unverified.map(|it| it.by_token(is_token_in_doubt));
    Ok(())
}

fn log_in(ctx: &mut Context<'_, '_>, account: Arc<Account>, credential: Credential) {
    let audit = ctx.caller.server.audit();
    let session = &mut *ctx.caller.session;
    let is_renewal = credential.is_per_request
        && Arc::ptr_eq(session.account(), &account)
        && *session.client().credential.lock() == credential;
    session.log_in_with(account, credential);
    // A leader only confirms the token of a login on another node.
    if audit.is_on() && !is_renewal && !session.forward.is_remote {
        audit.add(Record::login(session.client()));
    }
}

/// The Sentinel port has one password and no users.
fn authenticate_for_sentinel(
    ctx: &mut Context<'_, '_>,
    command: &[u8],
    password: &[u8],
) -> Outcome {
    let server = ctx.caller.server;
    let client = ctx.caller.session.client();
    let is_accepted = server.node.discovery.accepts(password);
    if server.audit().is_on() {
        server.audit().add(match is_accepted {
            true => Record::login(client),
            false => Record::denial("auth", command, DEFAULT, client),
        });
    }
    if !is_accepted {
        server.acl().attempts().failed(&client.peer, steady_ms());
        return Err(WRONG_PASSWORD);
    }
    ctx.caller.session.service = Service::Sentinel { is_logged_in: true };
    Ok(())
}

/// The protocol version that HELLO asks for.
fn parse_protocol(version: &[u8]) -> Result<Protocol, Fault> {
    let number = parse_i64(version)
        .ok_or(Fault::error("ERR Protocol version is not an integer or out of range"))?;
    match number {
        2 => Ok(Protocol::Resp2),
        3 => Ok(Protocol::Resp3),
        _ => Err(Fault::error("NOPROTO unsupported protocol version")),
    }
}

/// Applies the last AUTH and then the last SETNAME of HELLO, if all options are valid. Redis 7.0
/// applies each one at once.
fn apply_options(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let mut rest = args.get(2..).unwrap_or_default();
    let mut login = None;
    let mut new_name = None;
    while let Some((option, after)) = rest.split_first() {
        rest = match *after {
            [user, password, ..] if is_option(option, "auth") => {
                login = Some((user, password));
                &after[2..]
            }
            [name, ..] if is_option(option, "setname") => {
                check_name(name)?;
                new_name = Some(String::from_utf8_lossy(name).into_owned());
                &after[1..]
            }
            _ => return Err(syntax_error(option)),
        };
        if rest.is_empty() || ctx.limits.redis_version() == RedisVersion::V7_0 {
            if let Some((user, password)) = login.take() {
                authenticate(ctx, args[0], Some(user), password)?;
            }
            if let Some(name) = new_name.take() {
                ctx.caller.session.identify(|identity| identity.name = name);
            }
        }
    }
    Ok(())
}

fn syntax_error(option: &[u8]) -> Fault {
    Fault::Bytes([b"ERR Syntax error in HELLO option '", as_c_string(option), b"'"].concat())
}

fn hello(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let protocol = args.get(1).map(|version| parse_protocol(version)).transpose()?;
    apply_options(ctx, args)?;
    let needs_login = match ctx.caller.session.service {
        Service::Sentinel { is_logged_in } => !is_logged_in,
        _ => !ctx.caller.session.is_authenticated() && ctx.caller.server.acl().is_closed(),
    };
    if needs_login {
        return Err(Fault::error(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
             HELLO AUTH <user> <pass> option can be used to authenticate the client and select \
             the RESP protocol version at the same time",
        ));
    }
    if let Some(protocol) = protocol {
        ctx.caller.session.set_protocol(protocol);
        ctx.reply.set_protocol(protocol);
    }
    introduce(ctx);
    Ok(())
}

/// Writes the reply to HELLO.
fn introduce(ctx: &mut Context<'_, '_>) {
    let protocol = i64::from(protocol_number(ctx.caller.session.protocol()));
    let id = i64::try_from(ctx.caller.session.id()).unwrap_or(i64::MAX);
    let service = ctx.caller.session.service;
    let is_replica = roles::master_of(ctx).is_some()
        || crate::features::replication::source::as_replica(ctx).is_some();
    let role = if is_replica { "replica" } else { "master" };
    let zone = ctx.caller.server.config().zone();
    let reply = &mut *ctx.reply;
    reply.map(6 + usize::from(!service.is_sentinel()) + usize::from(!zone.is_empty()));
    reply.bulk_str("server");
    reply.bulk_str("redis");
    reply.bulk_str("version");
    reply.bulk_str(ctx.caller.server.config().redis_version().text());
    reply.bulk_str("proto");
    reply.integer(protocol);
    reply.bulk_str("id");
    reply.integer(id);
    reply.bulk_str("mode");
    reply.bulk_str(service.mode());
    if !service.is_sentinel() {
        reply.bulk_str("role");
        reply.bulk_str(role);
    }
    reply.bulk_str("modules");
    put_modules(reply);
    if !zone.is_empty() {
        reply.bulk_str("availability_zone");
        reply.bulk_str(&zone);
    }
}

fn ping(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match args[1..] {
        [] | [_]
            if ctx.caller.session.is_subscriber()
                && ctx.caller.session.protocol() == Protocol::Resp2 =>
        {
            ctx.reply.array(2);
            ctx.reply.bulk_str("pong");
            ctx.reply.bulk(args.get(1).copied().unwrap_or_default());
        }
        [] => ctx.reply.simple("PONG"),
        [message] => ctx.reply.bulk(message),
        _ => return Err(Fault::error("ERR wrong number of arguments for 'ping' command")),
    }
    Ok(())
}

fn echo(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.reply.bulk(args[1]);
    Ok(())
}

fn quit(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.reply.ok();
    ctx.caller.session.running.control = Some(Control::Close);
    Ok(())
}

fn reset(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    // Messages that have come until now belong before the reply.
    ctx.caller.session.unsubscribe_all();
    crate::execution::order::take_all_mail(ctx);
    ctx.caller.session.reset(ctx.caller.server.acl());
    ctx.reply.set_protocol(ctx.caller.session.protocol());
    ctx.reply.simple("RESET");
    Ok(())
}

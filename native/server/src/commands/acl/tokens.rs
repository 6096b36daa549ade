//! Tokens: secrets that authenticate a client as a user without its password (`FERRICSTORE.TOKEN`).
//!
//! Each token is a key in the reserved keyspace, so it is durable, replicated and expires like any
//! key. The key contains the token's SHA-256, never the token. The value is a digest that binds the
//! token to one of the user's passwords, followed by the user's name. Removing a password therefore
//! revokes the tokens created while it was the newest.

use std::sync::Arc;

use ferric_commands::arguments::parse_i64_or_fault;
use ferric_commands::families::help;
use ferric_engine::Op;
use ferric_values::pattern::is_option;
use ferric_values::string;
use sha2::{Digest, Sha256};

use crate::node::catalog::changes::await_commit;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::state::acl::Account;
use crate::state::acl::password::Password;
use crate::state::acl::tokens::{KEY_PREFIX, PREFIX, RANDOM_BYTES, is_token};

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[
    ("ferricstore.token|create", create),
    ("ferricstore.token|help", print_help),
    ("ferricstore.token|revoke", revoke),
];
const DIGEST_BYTES: usize = 32;
/// Maximum token lifetime: a hundred years.
const MAX_SECONDS: i64 = 100 * 366 * 86_400;

const HELP: &[&str] = &[
    "CREATE <user> [EX <seconds>]",
    "    Create a token for the user. Use it with AUTH <token> or as an HTTP bearer token.",
    "REVOKE <token>",
    "    Revoke a token. Removing a password revokes those created while it was the newest.",
];

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "FERRICSTORE.TOKEN", HELP)
}

/// `FERRICSTORE.TOKEN CREATE user [EX seconds]`
fn create(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let expiry_ms = match args[3..] {
        [] => 0,
        [option, seconds] if is_option(option, "ex") => match parse_i64_or_fault(seconds)? {
            seconds @ 1..=MAX_SECONDS => ctx.now_ms() + seconds.unsigned_abs() * 1000,
            _ => {
                return Err(Fault::error("ERR invalid expire time in 'ferricstore.token' command"));
            }
        },
        _ => return Err(Fault::error("ERR syntax error")),
    };
    let account = ctx.caller.server.acl().find(args[2]);
    let user = account.ok_or(Fault::error("ERR no such user"))?.user();
    let password = user.passwords.last();
    let password = password.ok_or(Fault::error("ERR a token needs a user that has a password"))?;
    let mut random = [0; RANDOM_BYTES];
    getrandom::fill(&mut random).map_err(|_| Fault::error("ERR cannot generate random bytes"))?;
    let token = format!("{PREFIX}{}", random.map(|byte| format!("{byte:02x}")).concat());
    let (name, value) =
        (key_of(token.as_bytes()), [&tie(token.as_bytes(), password), args[2]].concat());
    let key = ctx.key_in(ctx.caller.server.engine().reserved_space(), &name);
    ctx.access.acquire(&key)?.write(&[Op::Put {
        key,
        meta: string::meta(expiry_ms),
        value: &value,
    }])?;
    await_commit(ctx);
    ctx.reply.bulk_str(&token);
    Ok(())
}

/// `FERRICSTORE.TOKEN REVOKE token`
fn revoke(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if !is_token(args[2]) {
        return Err(Fault::error("ERR invalid token"));
    }
    let name = key_of(args[2]);
    let key = ctx.key_in(ctx.caller.server.engine().reserved_space(), &name);
    let mut locked = ctx.access.acquire(&key)?;
    let exists = locked.get(&key)?.is_some();
    if exists {
        locked.write(&[Op::Delete { key }])?;
    }
    drop(locked);
    await_commit(ctx);
    ctx.reply.integer(exists.into());
    Ok(())
}

/// The token's user, if `token` is a token and still valid.
///
/// # Errors
/// The store cannot answer the lookup right now.
pub(crate) fn holder(
    ctx: &mut Context<'_, '_>,
    token: &[u8],
) -> Result<Option<Arc<Account>>, Fault> {
    // The other groups have only copies from their split, which no revocation reaches.
    if !is_token(token) || !ctx.caller.server.groups().routes.load().is_in_first_group() {
        return Ok(None);
    }
    let name = key_of(token);
    let key = ctx.key_in(ctx.caller.server.engine().reserved_space(), &name);
    let value = ctx.access.acquire(&key)?.get(&key)?.map(|entry| entry.image().into_owned());
    let Some((tied, name)) = value.as_deref().and_then(<[u8]>::split_first_chunk::<DIGEST_BYTES>)
    else {
        return Ok(None);
    };
    Ok(ctx.caller.server.acl().find(name).filter(|account| {
        let user = account.user();
        user.enabled && user.passwords.iter().any(|password| tie(token, password) == *tied)
    }))
}

fn key_of(token: &[u8]) -> Vec<u8> {
    [KEY_PREFIX, &Sha256::digest(token)[..]].concat()
}

/// Binds a token to a password. The token is part of the digest, so that an attacker who reads the
/// store cannot use it to guess passwords.
fn tie(token: &[u8], password: &Password) -> [u8; DIGEST_BYTES] {
    Sha256::new().chain_update(token).chain_update(password.to_string()).finalize().into()
}

#[cfg(test)]
mod tests {
    use crate::base::clock::wall_clock_us;
    use crate::base::options::ServerOptions;
    use crate::testing::{Fixture, local_peer};

    const USER: &str = "ACL SETUSER shop on >word +acl|whoami";

    fn create(fixture: &mut Fixture, options: &str) -> String {
        let reply = fixture.run(&format!("FERRICSTORE.TOKEN CREATE shop{options}"));
        reply.lines().nth(1).unwrap_or_else(|| panic!("{reply}")).to_owned()
    }

    /// Whether the token authenticates a new client, `seconds` from now.
    fn admits(fixture: &Fixture, token: &str, seconds: u64) -> bool {
        let mut session = fixture.server.connect(local_peer(7)).expect("accepted");
        let (mut input, mut out) = (format!("AUTH {token}\r\nACL WHOAMI\r\n"), Vec::new());
        let now_us = wall_clock_us() + seconds * 1_000_000;
        loop {
            let progress =
                fixture.server.execute_at(&mut session, input.as_bytes(), &mut out, true, now_us);
            input.clear();
            match progress.next {
                crate::base::progress::Next::Cold => fixture.fetch(progress.missing),
                crate::base::progress::Next::Read => break,
                _ => {}
            }
        }
        let is_admitted = out == b"+OK\r\n$4\r\nshop\r\n";
        assert!(is_admitted || out.starts_with(b"-WRONGPASS"), "{}", out.escape_ascii());
        is_admitted
    }

    #[test]
    fn a_token_outlasts_a_flush_and_a_restart_until_it_is_revoked_or_expires() {
        let mut fixture = Fixture::new();
        fixture.run(USER);
        let (lasting, brief) = (create(&mut fixture, ""), create(&mut fixture, " EX 3600"));
        assert_eq!(fixture.run("DBSIZE"), ":0\r\n");
        fixture.run("FLUSHALL");
        let mut fixture = fixture.reopened(ServerOptions::default());
        fixture.run(USER);
        assert!(admits(&fixture, &brief, 0));
        assert!(!admits(&fixture, &brief, 3601) && admits(&fixture, &lasting, 3601));
        let revoke = format!("FERRICSTORE.TOKEN REVOKE {lasting}");
        assert_eq!([fixture.run(&revoke), fixture.run(&revoke)], [":1\r\n", ":0\r\n"]);
        assert!(!admits(&fixture, &lasting, 0));
    }

    #[test]
    fn a_token_needs_an_enabled_user_and_its_password() {
        let mut fixture = Fixture::new();
        fixture.run(USER);
        let token = create(&mut fixture, "");
        for (rule, is_good) in [("off", false), ("on", true), (">next", true), ("<word", false)] {
            fixture.run(&format!("ACL SETUSER shop {rule}"));
            assert_eq!(admits(&fixture, &token, 0), is_good, "{rule}");
        }
    }

    #[test]
    fn invalid_token_commands_are_refused() {
        let mut fixture = Fixture::new();
        fixture.run(USER);
        for (args, error) in [
            ("CREATE nobody", "no such user"),
            ("CREATE default", "has a password"),
            ("CREATE shop EX 0", "invalid expire time"),
            ("CREATE shop EX 9223372036854775807", "invalid expire time"),
            ("CREATE shop PX 5", "syntax error"),
            ("REVOKE word", "invalid token"),
        ] {
            let reply = fixture.run(&format!("FERRICSTORE.TOKEN {args}"));
            assert!(reply.contains(error), "{args}: {reply}");
        }
    }
}

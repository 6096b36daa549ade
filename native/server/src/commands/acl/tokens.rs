//! `FERRICSTORE.TOKEN`; see [`crate::services::tokens`].

use std::collections::BTreeMap;

use ferric_commands::arguments::parse_i64_or_fault;
use ferric_commands::families::help;
use ferric_commands::stored::MAX_KEYS;
use ferric_engine::Op;
use ferric_values::pattern::is_option;
use ferric_values::string;

use crate::node::catalog::changes::await_commit;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::node::disconnect::disconnect;
use crate::node::fence;
use crate::services::tokens::{Record, holder};
use crate::state::acl::tokens::{
    KEY_PREFIX, PREFIX, RANDOM_BYTES, id_of_key, is_id, is_token, key_of,
};

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[
    ("ferricstore.token|check", check),
    ("ferricstore.token|create", create),
    ("ferricstore.token|help", print_help),
    ("ferricstore.token|list", list),
    ("ferricstore.token|revoke", revoke),
];
/// Reserved keys that one step of a scan visits.
const SCAN_BATCH: usize = 1024;
/// Maximum token lifetime: a hundred years.
const MAX_SECONDS: i64 = 100 * 366 * 86_400;

const HELP: &[&str] = &[
    "CHECK <token> [<token> ...]",
    "    Return 1 for each token that can log in, and 0 for the others.",
    "CREATE <user> [EX <seconds>]",
    "    Create a token for the user. Use it with AUTH <token> or as an HTTP bearer token.",
    "LIST [<user>]",
    "    List the ID, user and expiry time of each token.",
    "REVOKE <token> | <id>",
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
    let name = key_of(token.as_bytes());
    let value = Record::encode(token.as_bytes(), password, args[2]);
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

/// `FERRICSTORE.TOKEN REVOKE token | id`
fn revoke(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let name = match args[2] {
        token if is_token(token) => Some(key_of(token)),
        id if is_id(id) => stored(ctx)?.into_keys().find(|key| is_option(id, &id_of_key(key))),
        _ => return Err(Fault::error("ERR invalid token")),
    };
    let Some(name) = name else {
        ctx.reply.integer(0);
        return Ok(());
    };
    fence::request(ctx)?;
    let key = ctx.key_in(ctx.caller.server.engine().reserved_space(), &name);
    let mut locked = ctx.access.acquire(&key)?;
    let exists = locked.get(&key)?.is_some();
    if exists {
        locked.write(&[Op::Delete { key }])?;
    }
    drop(locked);
    await_commit(ctx);
    disconnect(ctx, |client| client.token_in_use().is_some_and(|token| key_of(&token) == name));
    ctx.reply.integer(exists.into());
    Ok(())
}

/// `FERRICSTORE.TOKEN CHECK token [token ...]`
fn check(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    ctx.reply.array(args.len() - 2);
    for token in &args[2..] {
        ctx.reply.integer(holder(ctx.caller.server, ctx.access, token)?.is_some().into());
    }
    Ok(())
}

/// `FERRICSTORE.TOKEN LIST [user]`
fn list(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if args.len() > 3 {
        return Err(Fault::error("ERR syntax error"));
    }
    // All are read before a fault is returned, so that the cold ones are fetched together.
    let stored = stored(ctx)?;
    let records: Vec<_> = stored.keys().map(|key| Record::read(ctx.access, key)).collect();
    let mut listed = Vec::new();
    for ((key, expiry_ms), record) in stored.into_iter().zip(records) {
        let wanted = record?.filter(|it| args.get(2).is_none_or(|user| *user == it.user));
        listed.extend(wanted.map(|it| (id_of_key(&key), it.user, expiry_ms)));
    }
    ctx.reply.array(listed.len());
    for (id, user, expiry_ms) in listed {
        ctx.reply.map(3);
        ctx.reply.bulk_str("id");
        ctx.reply.bulk_str(&id);
        ctx.reply.bulk_str("user");
        ctx.reply.bulk(&user);
        ctx.reply.bulk_str("expires-at");
        ctx.reply.integer(if expiry_ms == 0 { -1 } else { (expiry_ms / 1000) as i64 });
    }
    Ok(())
}

/// The keys of all tokens, with their expiry times in milliseconds, or 0.
fn stored(ctx: &mut Context<'_, '_>) -> Result<BTreeMap<Vec<u8>, u64>, Fault> {
    ctx.move_to_worker()?;
    let space = ctx.caller.server.engine().reserved_space();
    let mut found = BTreeMap::new();
    let mut cursor = 0;
    loop {
        cursor = ctx.access.scan_names(space, cursor, SCAN_BATCH, &mut |name, meta| {
            if name.starts_with(KEY_PREFIX) {
                found.insert(name.to_vec(), meta.end_ms());
            }
        })?;
        if cursor == 0 {
            return Ok(found);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::base::clock::wall_clock_us;
    use crate::base::options::ServerOptions;
    use crate::services::tokens::review::review;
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
    fn a_listed_token_can_be_revoked_by_its_id() {
        let mut fixture = Fixture::new();
        fixture.run(USER);
        fixture.run("ACL SETUSER other on >word");
        fixture.run("FERRICSTORE.TOKEN CREATE other EX 3600");
        let token = create(&mut fixture, "");
        let mut fixture = fixture.reopened(ServerOptions::default());
        fixture.run(USER);
        assert!(fixture.run("FERRICSTORE.TOKEN LIST").starts_with("*2\r\n"));
        let listed = fixture.run("FERRICSTORE.TOKEN LIST shop");
        let fields: Vec<_> = listed.lines().filter(|it| !it.starts_with(['*', '$'])).collect();
        let ["id", id, "user", "shop", "expires-at", ":-1"] = fields[..] else {
            panic!("{listed}")
        };
        let revoke = format!("FERRICSTORE.TOKEN REVOKE {id}");
        assert_eq!([fixture.run(&revoke), fixture.run(&revoke)], [":1\r\n", ":0\r\n"]);
        assert!(!admits(&fixture, &token, 0));
    }

    #[test]
    fn an_expired_token_is_not_listed_and_its_connection_is_closed() {
        let earlier_us = wall_clock_us() - 3_600_000_000;
        let mut fixture = Fixture::asynchronous_at(earlier_us / 1000);
        let mut session = fixture.server.connect(local_peer(7)).expect("accepted");
        let mut run_earlier = |command: &str| {
            let input = format!("{command}\r\n");
            let mut out = Vec::new();
            fixture.server.execute_at(&mut session, input.as_bytes(), &mut out, true, earlier_us);
            String::from_utf8_lossy(&out).lines().last().expect("a reply").to_owned()
        };
        run_earlier(USER);
        let token = run_earlier("FERRICSTORE.TOKEN CREATE shop EX 60");
        assert_eq!(run_earlier(&format!("AUTH {token}")), "+OK");
        assert_eq!(review(&fixture.server, &mut || false), Ok(()));
        assert!(session.is_closing());
        assert_eq!(fixture.run("FERRICSTORE.TOKEN LIST"), "*0\r\n");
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

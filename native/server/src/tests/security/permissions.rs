//! No user can run a command, or access a key or a channel, without permission.

use ferric_commands::table::{CommandEntry, Flag, keys_of};

use super::calls;
use crate::base::options::ServerOptions;
use crate::state::acl::account::Account;
use crate::testing::{Fixture, encode};

fn run(fixture: &mut Fixture, argv: &[Vec<u8>]) -> String {
    let argv: Vec<&[u8]> = argv.iter().map(Vec::as_slice).collect();
    String::from_utf8_lossy(&fixture.feed(&encode(&argv)).0).into_owned()
}

/// A server whose only client is a user with these rules.
fn server_for(rules: &[&[u8]]) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.server.acl().change(b"bob", rules, |_| Ok(())).expect("rules");
    assert_eq!(fixture.run("AUTH bob x"), "+OK\r\n");
    fixture
}

/// Commands that need no login, and those that a transaction refuses before the permission check.
fn is_exempt(entry: &CommandEntry, multi: bool) -> bool {
    entry.has(Flag::NoAuth) || (multi && entry.has(Flag::NoMulti))
}

#[test]
fn no_command_runs_before_authentication() {
    let password = Some(b"secret".to_vec());
    let options = ServerOptions { password, ..ServerOptions::default() };
    let mut fixture = Fixture::with(options, |_| {});
    for (_, argv) in calls().filter(|(entry, _)| !is_exempt(entry, false)) {
        let reply = run(&mut fixture, &argv);
        // EXEC also reports that its transaction is discarded.
        assert!(reply.ends_with("NOAUTH Authentication required.\r\n"), "{argv:?}: {reply}");
    }
}

#[test]
fn no_command_runs_that_is_not_allowed() {
    for multi in [false, true] {
        let mut fixture = server_for(&[b"on", b"nopass", b"~*", b"&*", b"+multi", b"+exec"]);
        if multi {
            fixture.run("MULTI");
        }
        let allowed = ["multi", "exec"];
        for (entry, argv) in calls() {
            if is_exempt(entry, multi) || allowed.contains(&entry.command.name) {
                continue;
            }
            let name = &entry.full_name;
            let expected =
                format!("-NOPERM User bob has no permissions to run the '{name}' command\r\n");
            assert_eq!(run(&mut fixture, &argv), expected);
        }
        let reply = fixture.run("EXEC");
        assert!(
            reply.starts_with(if multi { "-EXECABORT" } else { "-ERR EXEC without" }),
            "{reply}"
        );
    }
}

#[test]
fn no_key_is_read_or_written_that_is_not_allowed() {
    let expected = "-NOPERM No permissions to access a key\r\n";
    // Users with no access to the key, with read access only, and with write access only.
    for (rule, missing) in [
        (&b"~other"[..], &["access", "update", "insert", "delete", ""][..]),
        (b"%R~key", &["update", "insert", "delete"]),
        (b"%W~key", &["access"]),
    ] {
        let mut fixture = server_for(&[b"on", b"nopass", b"+@all", b"&*", rule]);
        for (entry, argv) in calls() {
            let args: Vec<&[u8]> = argv.iter().map(Vec::as_slice).collect();
            let keys = keys_of(entry, &args).unwrap_or_default();
            let specified = entry.command.keys.iter().any(|spec| !spec.flags.contains(&"not_key"));
            assert_eq!(keys.is_empty(), !specified, "{}: a call with its keys", entry.full_name);
            let denied = missing.contains(&"") && specified;
            if denied || keys.iter().any(|key| key.flags.iter().any(|flag| missing.contains(flag)))
            {
                assert_eq!(run(&mut fixture, &argv), expected, "{}", entry.full_name);
            }
        }
        assert_eq!(fixture.run("DBSIZE"), ":0\r\n");
    }
}

#[test]
fn no_channel_is_used_that_is_not_allowed() {
    let mut fixture = server_for(&[b"on", b"nopass", b"+@all", b"~*", b"&other"]);
    let expected = "-NOPERM No permissions to access a channel\r\n";
    let mut denied = 0;
    for (entry, argv) in calls().filter(|(entry, _)| entry.has(Flag::Pubsub)) {
        // Any user may inspect subscriptions, and unsubscribe.
        if entry.full_name.starts_with("pubsub|") || entry.command.name.contains("unsubscribe") {
            continue;
        }
        assert_eq!(run(&mut fixture, &argv), expected, "{}", entry.full_name);
        denied += 1;
    }
    assert!(denied >= 5, "{denied}");
}

#[test]
fn the_default_user_is_not_checked_at_all() {
    let fixture = Fixture::new();
    assert!(fixture.session.account().is_unrestricted());
    let is_restricted = |account: std::sync::Arc<Account>| !account.is_unrestricted();
    let account =
        fixture.server.acl().change(b"bob", &[b"+@all", b"~*"], |_| Ok(())).expect("rules");
    assert!(is_restricted(account), "channels are missing");
    let account =
        fixture.server.acl().change(b"bob", &[b"&*", b"-get"], |_| Ok(())).expect("rules");
    assert!(is_restricted(account), "a command is missing");
    let account = fixture.server.acl().change(b"bob", &[b"+get"], |_| Ok(())).expect("rules");
    assert!(!is_restricted(account));
}

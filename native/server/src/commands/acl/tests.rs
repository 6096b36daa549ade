//! Tests of ACL commands against a server.

use std::sync::Arc;

use ferric_engine::Options;
use ferric_engine::io::sim::SimIo;

use crate::base::control::Control;
use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::acl::DEFAULT;
use crate::state::clients::Peer;
use crate::testing::{Fixture, local_peer};

/// Another client of the same server.
fn another(fixture: &Fixture) -> Session {
    fixture.server.connect(local_peer(7777)).expect("accepted")
}

fn run(server: &Server, session: &mut Session, command: &str) -> String {
    let mut out = Vec::new();
    let progress = server.execute(session, format!("{command}\r\n").as_bytes(), &mut out, true);
    assert!(matches!(progress.next, Next::Read | Next::Control(_)), "{:?}", progress.next);
    String::from_utf8_lossy(&out).into_owned()
}

#[test]
fn users_log_in_and_are_limited_by_their_rules() {
    let mut fixture = Fixture::new();
    let denied = "-NOPERM User bob has no permissions to";
    for (command, reply) in [
        ("ACL WHOAMI", "$7\r\ndefault\r\n".to_owned()),
        ("ACL SETUSER bob >one", "+OK\r\n".to_owned()),
        ("AUTH bob one", {
            "-WRONGPASS invalid username-password pair or user is disabled.\r\n".to_owned()
        }),
        ("ACL SETUSER bob on +@string +acl +multi +exec ~b:*", "+OK\r\n".to_owned()),
        ("AUTH bob one", "+OK\r\n".to_owned()),
        ("ACL WHOAMI", "$3\r\nbob\r\n".to_owned()),
        ("SET b:1 x", "+OK\r\n".to_owned()),
        ("SET c:1 x", "-NOPERM No permissions to access a key\r\n".to_owned()),
        ("LPUSH b:2 x", format!("{denied} run the 'lpush' command\r\n")),
        ("CONFIG GET port", format!("{denied} run the 'config|get' command\r\n")),
        ("MULTI", "+OK\r\n".to_owned()),
        ("SET c:1 x", "-NOPERM No permissions to access a key\r\n".to_owned()),
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n".to_owned()),
        ("RESET", "+RESET\r\n".to_owned()),
        ("ACL WHOAMI", "$7\r\ndefault\r\n".to_owned()),
    ] {
        assert_eq!(fixture.run(command), reply, "{command}");
    }
}

#[test]
fn rule_changes_apply_to_queued_commands() {
    let mut fixture = Fixture::new();
    fixture.run("ACL SETUSER bob on nopass +@all ~*");
    let mut bob = another(&fixture);
    let server = &fixture.server;
    assert_eq!(run(server, &mut bob, "AUTH bob x"), "+OK\r\n");
    assert_eq!(run(server, &mut bob, "MULTI"), "+OK\r\n");
    assert_eq!(run(server, &mut bob, "INCR n"), "+QUEUED\r\n");
    assert_eq!(run(server, &mut bob, "GET n"), "+QUEUED\r\n");
    fixture.run("ACL SETUSER bob -incr");
    let reply = run(&fixture.server, &mut bob, "EXEC");
    let expected = "*2\r\n-NOPERM ACLs rules changed between the moment the transaction was \
                    accumulated and the EXEC call. This command is no longer allowed for the \
                    following reason: no permission to execute the command or subcommand\r\n$-1\r\n";
    assert_eq!(reply, expected);
    let log = fixture.run("ACL LOG 1");
    assert!(log.contains("\r\nmulti\r\n") && log.contains("\r\nincr\r\n"), "{log}");
}

#[test]
fn a_blocked_client_is_denied_after_losing_key_access() {
    let mut fixture = Fixture::new();
    fixture.run("ACL SETUSER bob on nopass +@all ~*");
    let mut bob = another(&fixture);
    run(&fixture.server, &mut bob, "AUTH bob x");
    assert_eq!(run(&fixture.server, &mut bob, "BLPOP list 0"), "");
    fixture.run("ACL SETUSER bob resetkeys");
    fixture.run("RPUSH list element");
    let reply = run(&fixture.server, &mut bob, "");
    assert!(reply.starts_with("-NOPERM "), "{reply}");
    assert_eq!(fixture.run("LLEN list"), ":1\r\n");
}

#[test]
fn a_user_that_is_removed_is_disconnected() {
    let mut fixture = Fixture::new();
    fixture.run("ACL SETUSER bob on nopass +@all ~*");
    let mut bob = another(&fixture);
    run(&fixture.server, &mut bob, "AUTH bob x");
    assert!(fixture.run("CLIENT LIST").contains(" user=bob "));
    assert_eq!(fixture.run("ACL DELUSER bob nosuch"), ":1\r\n");
    assert!(!fixture.run("CLIENT LIST").contains(" user=bob "));
    assert_eq!(run(&fixture.server, &mut bob, "PING"), "");
    assert_eq!(fixture.run("ACL DELUSER default"), "-ERR The 'default' user cannot be removed\r\n");
    assert_eq!(fixture.run("ACL GETUSER bob"), "$-1\r\n");
}

#[test]
fn subscribers_are_disconnected_when_their_channel_is_revoked() {
    let mut fixture = Fixture::new();
    for (topic, kept, taken) in [
        ("SUBSCRIBE a1", "resetchannels &a*", "resetchannels &b"),
        ("SSUBSCRIBE a1", "resetchannels &a1 &x", "resetchannels"),
        ("PSUBSCRIBE a*", "resetchannels &a* &x", "resetchannels &a1"),
    ] {
        fixture.run("ACL SETUSER bob reset on nopass +@all allchannels");
        let mut bob = another(&fixture);
        run(&fixture.server, &mut bob, "AUTH bob x");
        run(&fixture.server, &mut bob, topic);
        fixture.run(&format!("ACL SETUSER bob {kept}"));
        assert!(fixture.run("CLIENT LIST").contains(" user=bob "), "{topic}");
        fixture.run(&format!("ACL SETUSER bob {taken}"));
        assert!(!fixture.run("CLIENT LIST").contains(" user=bob "), "{topic}");
    }
}

#[test]
fn a_deleted_acl_file_is_restored_and_an_emptied_one_keeps_only_the_default_user() {
    let remove_and_reopen = |fixture: Fixture| {
        let file = fixture.server.acl().file();
        file.io().remove(file.path()).expect("removed");
        fixture.reopened(ServerOptions::default())
    };
    let mut fixture = Fixture::new();
    fixture.run("ACL SETUSER default resetpass >secret");
    fixture.run("ACL SAVE");
    let fixture = remove_and_reopen(fixture);
    assert!(fixture.server.acl().is_closed(), "the saved password applies");

    fixture.server.acl().file().write(b"user edited on\nuser default off\n").expect("written");
    let fixture = remove_and_reopen(fixture.reopened(ServerOptions::default()));
    assert!(fixture.server.acl().find(b"edited").is_some(), "an edit is copied at the start");

    fixture.server.acl().file().write(b"").expect("written");
    let fixture = remove_and_reopen(fixture.reopened(ServerOptions::default()));
    assert!(fixture.server.acl().is_closed() && fixture.server.acl().find(b"edited").is_none());
}

#[test]
fn an_acl_file_that_leaves_the_server_open_is_warned_about() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.server.acl().open_access_warning(), None, "there is no file");
    for (text, cause) in [
        ("", Some("is empty")),
        ("\n# users\n", Some("is empty")),
        ("user bob on >secret +@all\n", Some("does not define the user default")),
        ("user default on nopass +@all ~*\n", None),
        ("user default off\n", None),
    ] {
        fixture.server.acl().file().write(text.as_bytes()).expect("written");
        fixture = fixture.reopened(ServerOptions::default());
        let warning = fixture.server.acl().open_access_warning();
        let found = warning.as_deref().and_then(|it| it.split_once(", so the server is open"));
        assert_eq!(found.and_then(|it| it.0.split_once("users.acl ")).map(|it| it.1), cause);
    }
    fixture.server.acl().file().write(b"").expect("written");
    let password = Some(b"secret".to_vec());
    let fixture = fixture.reopened(ServerOptions { password, ..ServerOptions::default() });
    assert_eq!(fixture.server.acl().open_access_warning(), None);
}

#[test]
fn users_survive_a_restart_when_they_are_saved() {
    let mut fixture = Fixture::new();
    fixture.run("ACL SETUSER bob on >secret +get ~x (~y +set)");
    let listed = fixture.run("ACL LIST");
    assert_eq!(fixture.run("ACL SAVE"), "+OK\r\n");
    fixture.run("ACL SETUSER eve");
    let disk = fixture.disk.clone();
    fixture.server.engine().close().expect("closed");
    let open = |options| crate::open(Options::new("store", Arc::new(disk.clone())), options);
    let server = open(ServerOptions::default()).expect("a good file");
    let mut session = server.connect(local_peer(1)).expect("accepted");
    assert_eq!(run(&server, &mut session, "ACL LIST"), listed);
    server.engine().close().expect("closed");

    // The configured password overrides the file.
    let password = Some(b"asked for".to_vec());
    let server = open(ServerOptions { password, ..ServerOptions::default() }).expect("a good file");
    assert!(
        server.acl().is_closed()
            && server.acl().log_in(DEFAULT, b"", true).expect("told").is_none()
    );
    assert!(server.acl().log_in(DEFAULT, b"asked for", true).expect("told").is_some());
    server.engine().close().expect("closed");

    let acl_file = Some("elsewhere".into());
    let error = open(ServerOptions { acl_file, ..ServerOptions::default() }).err();
    let error = error.expect("a file that is named must be there").to_string();
    assert!(error.starts_with("Error loading ACLs, opening file 'elsewhere': "), "{error}");
}

#[test]
fn loading_replaces_users_or_changes_nothing() {
    let mut fixture = Fixture::new();
    fixture.run("ACL SETUSER bob on nopass +@all ~*");
    fixture.run("ACL SAVE");
    fixture.run("ACL SETUSER eve on nopass +ping");
    let [mut bob, mut eve] = [(); 2].map(|()| another(&fixture));
    run(&fixture.server, &mut eve, "AUTH eve x");
    run(&fixture.server, &mut bob, "AUTH bob x");
    assert_eq!(fixture.run("ACL LOAD"), "+OK\r\n");
    assert_eq!(fixture.run("ACL USERS"), "*2\r\n$3\r\nbob\r\n$7\r\ndefault\r\n");
    assert_eq!(run(&fixture.server, &mut bob, "PING"), "+PONG\r\n");
    assert_eq!(run(&fixture.server, &mut eve, "PING"), "");
    fixture.server.acl().file().write(b"user eve +nosuch\n").expect("written");
    let reply = fixture.run("ACL LOAD");
    assert!(reply.starts_with("-ERR ") && reply.contains("'+nosuch'"), "{reply}");
    assert_eq!(fixture.run("ACL USERS"), "*2\r\n$3\r\nbob\r\n$7\r\ndefault\r\n");
}

#[test]
fn passwords_may_be_kept_as_slow_hashes() {
    let mut fixture = Fixture::new();
    fixture.run("CONFIG SET password-hash argon2id");
    assert_eq!(fixture.run("ACL SETUSER ann on >secret ~* +@all"), "+OK\r\n");
    let users = fixture.run("ACL LIST");
    assert!(users.contains("user ann on $argon2id$v=19$m=19456,t=2,p=1$"), "{users}");
    for user in ["ann", "nobody"] {
        assert!(fixture.run(&format!("AUTH {user} wrong")).starts_with("-WRONGPASS"));
    }
    assert_eq!(fixture.run("AUTH ann secret"), "+OK\r\n");
    for command in ["AUTH default any", "ACL SAVE", "ACL LOAD"] {
        assert_eq!(fixture.run(command), "+OK\r\n", "{command}");
    }
    assert_eq!(fixture.run("AUTH ann secret"), "+OK\r\n");
}

#[test]
fn an_argon2_password_is_stored_once_and_can_be_removed() {
    let mut fixture = Fixture::new();
    fixture.run("ACL SETUSER ann on >old >other");
    fixture.run("CONFIG SET password-hash argon2id");
    let mut hashes = |rules: &str| {
        let reply = fixture.run(&format!("ACL SETUSER ann {rules}"));
        assert_eq!(reply, "+OK\r\n", "{rules}");
        fixture.run("ACL LIST").matches("$argon2id").count()
    };
    assert_eq!(hashes(">secret"), 1);
    assert_eq!(hashes(">secret"), 1);
    // The Argon2id hash replaces the SHA-256 digest.
    assert_eq!(hashes(">old"), 2);
    assert_eq!(hashes("<old"), 1);
    assert_eq!(hashes("<other"), 1);
    for (word, reply) in [("old", "-WRONGPASS"), ("other", "-WRONGPASS"), ("secret", "+OK")] {
        assert!(fixture.run(&format!("AUTH ann {word}")).starts_with(reply), "{word}");
    }
}

#[test]
fn a_command_that_is_forbidden_while_it_waits_leaves_nothing_behind() {
    let mut fixture = Fixture::new();
    let mut other = another(&fixture);
    assert_eq!(fixture.feed(b"FERRICSTORE.CHECKPOINT\r\n").1.next, Next::Waiting);
    run(&fixture.server, &mut other, "ACL SETUSER default -ferricstore.checkpoint");
    let (out, _) = fixture.feed(b"");
    assert!(out.starts_with(b"-NOPERM"), "{}", String::from_utf8_lossy(&out));
    assert!(fixture.session.job().is_none());
}

#[test]
fn denials_are_logged_and_counted() {
    let mut fixture = Fixture::new();
    fixture.run("ACL SETUSER bob on nopass +set");
    fixture.run("AUTH bob x");
    for _ in 0..3 {
        fixture.run("SET secret x");
    }
    fixture.run("AUTH nosuch x");
    fixture.run("RESET");
    let log = fixture.run("ACL LOG");
    let expected = "*2\r\n*20\r\n$5\r\ncount\r\n:1\r\n$6\r\nreason\r\n$4\r\nauth\r\n$7\r\ncontext\r\n\
                    $8\r\ntoplevel\r\n$6\r\nobject\r\n$4\r\nAUTH\r\n$8\r\nusername\r\n$6\r\nnosuch\r\n";
    assert!(log.starts_with(expected), "{log}");
    assert!(log.contains("count\r\n:3\r\n$6\r\nreason\r\n$3\r\nkey\r\n"), "{log}");
    assert!(log.contains(" cmd=set user=bob "), "{log}");
    assert!(log.contains("$8\r\nentry-id\r\n:0\r\n"), "the first that was logged: {log}");
    for field in ["timestamp-created", "timestamp-last-updated"] {
        assert_eq!(log.matches(field).count(), 2, "{log}");
    }
    fixture.run("CONFIG SET acllog-max-len 1");
    fixture.run("AUTH other x");
    assert!(fixture.run("ACL LOG").starts_with("*1\r\n"));
    assert_eq!(fixture.run("ACL LOG RESET"), "+OK\r\n");
    assert_eq!(fixture.run("ACL LOG"), "*0\r\n");
}

#[test]
fn sort_by_and_get_need_access_to_all_keys() {
    let mut fixture = Fixture::new();
    fixture.run("RPUSH list 1");
    fixture.run("ACL SETUSER bob on nopass (+sort ~list)");
    fixture.run("AUTH bob x");
    for option in ["BY", "GET"] {
        let denied = "denied due to insufficient ACL permissions.";
        let reply = format!("-ERR {option} option of SORT {denied}\r\n");
        assert_eq!(fixture.run(&format!("SORT list {option} v*")), reply);
    }
    assert_eq!(fixture.run("SORT list BY nosort"), "*1\r\n$1\r\n1\r\n");
    fixture.server.acl().change(b"bob", &[b"(+sort ~list %R~*)"], |_| Ok(())).expect("rules");
    assert_eq!(fixture.run("SORT list BY v*"), "*1\r\n$1\r\n1\r\n");
}

#[test]
fn generated_passwords_have_the_length_asked_for() {
    let mut fixture = Fixture::new();
    assert!(fixture.run("ACL GENPASS").starts_with("$64\r\n"));
    assert!(fixture.run("ACL GENPASS 5").starts_with("$2\r\n"));
    assert_ne!(fixture.run("ACL GENPASS"), fixture.run("ACL GENPASS"));
    for wrong in ["0", "-1", "4097"] {
        assert!(fixture.run(&format!("ACL GENPASS {wrong}")).starts_with("-ERR ACL GENPASS arg"));
    }
}

#[test]
fn disabled_commands_do_not_exist() {
    let disabled_commands = ["flushall", "client", "config|set"].map(str::to_owned).to_vec();
    let options = ServerOptions { disabled_commands, ..ServerOptions::default() };
    let mut fixture = Fixture::with(options, |_| {});
    let unknown = |name, words| {
        format!("-ERR unknown command '{name}', with args beginning with: {words}\r\n")
    };
    for (command, reply) in [
        ("FlushAll ASYNC", unknown("FlushAll", "'ASYNC' ")),
        ("CLIENT ID", unknown("CLIENT", "'ID' ")),
        (
            "CONFIG Set maxclients 5",
            "-ERR unknown subcommand 'Set'. Try CONFIG HELP.\r\n".to_owned(),
        ),
        ("CLIENT", unknown("CLIENT", "")),
        ("CLIENT NOSUCH", unknown("CLIENT", "'NOSUCH' ")),
        ("CONFIG SET", "-ERR unknown subcommand 'SET'. Try CONFIG HELP.\r\n".to_owned()),
        ("COMMAND INFO flushall config|set", "*2\r\n$-1\r\n$-1\r\n".to_owned()),
        ("COMMAND DOCS flushall", "*0\r\n".to_owned()),
        ("COMMAND LIST FILTERBY PATTERN flush*", "*1\r\n$7\r\nflushdb\r\n".to_owned()),
        ("FLUSHDB", "+OK\r\n".to_owned()),
        ("MULTI", "+OK\r\n".to_owned()),
        ("FLUSHALL", unknown("FLUSHALL", "")),
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n".to_owned()),
    ] {
        assert_eq!(fixture.run(command), reply, "{command}");
    }
    let options = ServerOptions {
        disabled_commands: vec!["get".to_owned(), "nosuch".to_owned()],
        ..ServerOptions::default()
    };
    let error = crate::open(Options::new("store", Arc::new(SimIo::new())), options).err();
    let error = error.expect("refused").to_string();
    assert_eq!(error, "cannot disable \"nosuch\": there is no such command");
}

#[test]
fn repeated_failed_logins_are_delayed() {
    let open = ServerOptions { protected_mode: false, ..Default::default() };
    let mut fixture = Fixture::with(open, |_| {});
    fixture.run("ACL SETUSER bob on >secret");
    let peer = Peer { address: "10.0.0.1:5".into(), loopback: false, ..local_peer(5) };
    let mut guesser = fixture.server.connect(peer).expect("accepted");
    let mut feed = |bytes: &[u8]| {
        let mut out = Vec::new();
        let progress = fixture.server.execute(&mut guesser, bytes, &mut out, false);
        (out, progress)
    };
    let mut waits = Vec::new();
    for command in ["AUTH bob x"; 12].into_iter().chain(["HELLO 2 AUTH bob y", "AUTH bob secret"]) {
        let (mut out, progress) = feed(format!("{command}\r\n").as_bytes());
        if let Next::Control(Control::Sleep(ms)) = progress.next {
            assert_eq!(out, b"");
            waits.push(ms);
            (out, _) = feed(b"");
        }
        let expected = if command.ends_with("secret") { &b"+OK"[..] } else { b"-WRONGPASS" };
        assert!(out.starts_with(expected), "{command}: {}", String::from_utf8_lossy(&out));
    }
    assert_eq!(waits, [10, 20, 40]);
    // A client that was already delayed is not delayed again when the slow hash forces a rerun.
    let mut other = another(&fixture);
    run(&fixture.server, &mut other, "CONFIG SET password-hash argon2id");
    run(&fixture.server, &mut other, "ACL SETUSER ann on >secret");
    assert_eq!(feed(b"AUTH ann secret\r\n").1.next, Next::Control(Control::Sleep(40)));
    assert_eq!(feed(b"").1.next, Next::Long);
    assert_eq!(feed(b"").1.next, Next::Long);
    let reply = run(&fixture.server, &mut other, "PING");
    assert_eq!(reply, "+PONG\r\n");
}

/// The server knows whether a login may be slow without scanning all users.
#[test]
fn users_with_slow_passwords_are_counted() {
    let fixture = Fixture::new();
    let acl = fixture.server.acl();
    let slow = format!("$argon2id$v=19$m=8,t=1,p=1$c29tZXNhbHQ${}", "A".repeat(43)).into_bytes();
    let set =
        |name: &[u8], rules: &[&[u8]]| drop(acl.change(name, rules, |_| Ok(())).expect("rules"));
    assert!(!acl.has_slow_passwords());
    set(b"ann", &[&slow, b">quick"]);
    set(b"bob", &[&slow]);
    set(b"bob", &[b"on"]);
    set(b"ann", &[b"resetpass"]);
    assert!(acl.has_slow_passwords());
    acl.save().expect("saved");
    acl.remove(b"bob");
    assert!(!acl.has_slow_passwords());
    acl.load(b"").expect("loaded");
    assert!(acl.has_slow_passwords());
    set(b"bob", &[b"resetpass"]);
    assert!(!acl.has_slow_passwords());
}

#[test]
fn database_rules_apply_in_transactions_scripts_and_once() {
    let mut fixture = Fixture::new();
    let denied = "No permissions to access database";
    for (command, reply) in [
        ("SET k zero", "+OK"),
        ("ACL SETUSER app on nopass ~* &* +@all db=1", "+OK"),
        ("AUTH app any", "+OK"),
        ("GET k", denied),
        ("WATCH k", denied),
        ("ONCE id 10 SET k one", denied),
        ("EVAL return(server.call('GET','k')) 0", denied),
        ("EVAL return(server.acl_check_cmd('GET','k')) 0", "$-1"),
        ("EVAL server.call('SELECT',1);return(server.call('SET','k','one')) 0", "+OK"),
        ("MULTI", "+OK"),
        ("SELECT 1", "+QUEUED"),
        ("GET k", "+QUEUED"),
        ("DISCARD", "+OK"),
        ("GET k", denied),
        ("MULTI", "+OK"),
        ("ACL SETUSER app -select", "+QUEUED"),
        ("SELECT 1", "+QUEUED"),
        ("GET k", "+QUEUED"),
        ("EXEC", "no permission to access the database"),
        ("ACL SETUSER app +select", "+OK"),
        ("SELECT 1", "+OK"),
        ("GET k", "one"),
        ("EVAL server.call('SELECT',0) 0", denied),
        ("ACL LOG 1", "database"),
        ("ACL GETUSER app", "databases\r\n$4\r\ndb=1"),
    ] {
        let got = fixture.run(command);
        assert!(got.contains(reply), "{command}: {got}");
    }
}

#[test]
fn a_blocked_client_is_served_only_while_it_may_use_its_database() {
    for (rule, reply, left) in [("db=1", "*2", ":0\r\n"), ("db=0", "-NOPERM", ":1\r\n")] {
        let mut fixture = Fixture::new();
        fixture.run("ACL SETUSER app on nopass ~* +@all db=1");
        let mut worker = another(&fixture);
        let input = b"AUTH app any\r\nSELECT 1\r\nBLPOP jobs 0\r\n";
        fixture.server.execute(&mut worker, input, &mut Vec::new(), true);
        fixture.run(&format!("ACL SETUSER app {rule}"));
        fixture.run("SELECT 1");
        fixture.run("RPUSH jobs one");
        assert!(run(&fixture.server, &mut worker, "").starts_with(reply), "{rule}");
        assert_eq!(fixture.run("LLEN jobs"), left);
    }
}

/// Waits for the reply, which a command of the replica's own thread can delay.
fn change_bob(server: &Server, admin: &mut Session, rule: &str) {
    let mut input = format!("ACL SETUSER bob {rule}\r\n").into_bytes();
    let mut out = Vec::new();
    ferric_test_support::eventually("the reply to ACL SETUSER", || {
        server.execute(admin, &std::mem::take(&mut input), &mut out, true).next == Next::Read
    });
    assert_eq!(out, b"+OK\r\n");
}

#[test]
fn replicas_and_exports_end_when_their_user_loses_the_command_or_a_database() {
    for command in ["PSYNC ? -1", "SYNC"] {
        for rule in ["-@admin", "db=0", "off"] {
            let mut fixture = Fixture::new();
            fixture.run("CONFIG SET serve-replicas yes");
            fixture.run("ACL SETUSER bob on nopass +@all");
            let Fixture { server, session: mut admin, .. } = fixture;
            let server = Arc::new(server);
            server.current();
            let mut bob = server.connect(local_peer(7)).expect("accepted");
            bob.set_own_thread(true);
            assert_eq!(run(&server, &mut bob, &format!("AUTH bob x\r\n{command}")), "+OK\r\n");
            change_bob(&server, &mut admin, "-get");
            assert!(!bob.is_closing(), "{command}");
            change_bob(&server, &mut admin, rule);
            assert!(bob.is_closing(), "{command}, {rule}");
        }
    }
}

#[test]
fn loading_a_file_ends_a_subscription_that_the_default_user_has_lost() {
    let mut fixture = Fixture::new();
    let mut subscriber = another(&fixture);
    run(&fixture.server, &mut subscriber, "SUBSCRIBE news");
    fixture.server.acl().file().write(b"user default on nopass +@all\n").expect("written");
    assert_eq!(fixture.run("ACL LOAD"), "+OK\r\n");
    assert!(subscriber.is_closing());
}

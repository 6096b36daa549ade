//! No restart opens a server that was closed, and CONFIG REWRITE loses nothing.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use ferric_engine::Options;
use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, PosixIo};
use ferric_test_support::TempDir;

use crate::base::options::ServerOptions;
use crate::state::acl::{DEFAULT, File};
use crate::state::sidecars::{SETTINGS, USERS};
use crate::testing::Fixture;

const EXTERNAL: &str = "external.acl";
/// The result of [`accepted`] for an open server.
const ANY: [&str; 3] = ["first", "second", "third"];

fn file(disk: &SimIo, name: &str) -> File {
    File::new(Arc::new(disk.clone()), Path::new("store").join(name))
}

fn text(fixture: &Fixture, name: &str) -> String {
    String::from_utf8(file(&fixture.disk, name).read().unwrap_or_default()).expect("text")
}

fn disk_with(files: &[(&str, &str)]) -> SimIo {
    let disk = SimIo::new();
    disk.create_dir(Path::new("store")).expect("created");
    for (name, text) in files {
        file(&disk, name).write(text.as_bytes()).expect("written");
    }
    disk
}

fn plain() -> ServerOptions {
    ServerOptions::default()
}

fn with_password(word: &str) -> ServerOptions {
    ServerOptions { password: Some(word.into()), ..plain() }
}

fn with_parameter(name: &str, value: &str) -> ServerOptions {
    ServerOptions { parameters: vec![(name.into(), value.into())], ..plain() }
}

fn with_acl_file() -> ServerOptions {
    ServerOptions { acl_file: Some(Path::new("store").join(EXTERNAL)), ..plain() }
}

/// A server for each place that the default user can come from.
fn setups() -> impl Iterator<Item = Fixture> {
    let all = [
        (plain(), ""),
        (plain(), "requirepass first\n"),
        (with_password("first"), ""),
        (with_parameter("requirepass", "first"), ""),
        (with_parameter("user", "default on nopass ~* &* +@all"), ""),
        (with_acl_file(), ""),
    ];
    all.into_iter().map(|(options, settings)| {
        Fixture::over(disk_with(&[(SETTINGS, settings), (EXTERNAL, "user shop on\n")]), options)
    })
}

#[track_caller]
fn ok(fixture: &mut Fixture, commands: &[&str]) {
    fixture.session.log_in(Arc::clone(fixture.server.acl().trusted()));
    for command in commands {
        let reply = fixture.run(command);
        assert!(!reply.starts_with('-'), "{command}: {reply}");
    }
}

fn restart(fixture: Fixture) -> Fixture {
    let options = fixture.server.config().options().clone();
    fixture.reopened(options)
}

fn accepted(fixture: &Fixture) -> Vec<&'static str> {
    let log_in = |word: &str| fixture.server.acl().log_in(DEFAULT, word.as_bytes(), true);
    ANY.into_iter().filter(|word| log_in(word).expect("told").is_some()).collect()
}

#[test]
#[ignore = "slow"]
fn a_rewritten_password_is_kept_as_a_hash_until_the_variable_changes() {
    for command in ["CONFIG SET requirepass second", "ACL SETUSER default resetpass >second"] {
        for (at, mut fixture) in setups().enumerate() {
            ok(&mut fixture, &[command, "CONFIG REWRITE"]);
            for again in ["CONFIG REWRITE", "ACL LOAD", "CONFIG REWRITE", "PING"] {
                fixture = restart(fixture);
                ok(&mut fixture, &[again]);
                assert_eq!(accepted(&fixture), ["second"], "setup {at}: {command}, {again}");
            }
            assert!([USERS, SETTINGS].iter().all(|it| !text(&fixture, it).contains("second")));
            assert_eq!(text(&fixture, EXTERNAL), "user shop on\n");
            let fixture = fixture.reopened(plain());
            assert_eq!(accepted(&fixture), ["second"], "setup {at}");
            assert_eq!(accepted(&fixture.reopened(with_password("third"))), ["third"]);
        }
    }
}

#[test]
fn a_rewritten_password_outlasts_the_loss_of_both_files() {
    for is_deleted in [false, true] {
        for (at, mut fixture) in setups().enumerate() {
            ok(&mut fixture, &["CONFIG SET requirepass second", "CONFIG REWRITE"]);
            for file in [USERS, SETTINGS].map(|name| file(&fixture.disk, name)) {
                file.write(b"").expect("written");
                if is_deleted {
                    fixture.disk.remove(file.path()).expect("removed");
                }
            }
            assert_eq!(accepted(&restart(restart(fixture))), ["second"], "setup {at}");
        }
    }
}

#[test]
fn a_file_that_is_cut_short_at_any_byte_opens_nothing() {
    let users = "user a on\nuser default on >first\n";
    for (name, whole, options) in [
        (SETTINGS, "timeout 9\nrequirepass first\n", plain()),
        (USERS, users, plain()),
        (EXTERNAL, users, with_acl_file()),
    ] {
        let fixture = Fixture::over(disk_with(&[(name, whole)]), options.clone());
        fixture.server.engine().close().expect("closed");
        for len in 0..whole.len() {
            let disk = fixture.disk.snapshot();
            file(&disk, name).write(&whole.as_bytes()[..len]).expect("written");
            match crate::open(Options::new("store", Arc::new(disk)), options.clone()) {
                Ok(server) => assert!(server.needs_login(), "{name} with {len} bytes"),
                Err(error) => assert!(len > 0 && error.to_string().contains(name), "{error}"),
            }
        }
    }
}

#[test]
fn a_password_is_removed_on_purpose_even_if_it_is_forgotten() {
    for is_forgotten in [false, true] {
        for (at, mut fixture) in setups().enumerate() {
            ok(&mut fixture, &["CONFIG SET requirepass second", "CONFIG REWRITE"]);
            fixture = if is_forgotten {
                fixture.reopened(with_password("third"))
            } else {
                restart(fixture)
            };
            ok(&mut fixture, &["CONFIG SET requirepass ", "CONFIG REWRITE"]);
            assert_eq!(accepted(&restart(fixture.reopened(plain()))), ANY, "setup {at}");
        }
    }
}

#[test]
fn acl_save_replaces_a_rewritten_password() {
    for (at, mut fixture) in setups().enumerate() {
        ok(&mut fixture, &["CONFIG SET requirepass second", "CONFIG REWRITE"]);
        let mut fixture = restart(fixture);
        ok(&mut fixture, &["ACL SETUSER default resetpass >third", "ACL SAVE", "ACL LOAD"]);
        assert_eq!(accepted(&fixture), ["third"], "setup {at}");
        assert_eq!(accepted(&restart(fixture)), ["third"], "setup {at}");
    }
}

#[test]
fn a_rewrite_does_not_save_the_password_of_the_variable() {
    let mut fixture = Fixture::over(SimIo::new(), with_password("first"));
    ok(&mut fixture, &["CONFIG SET timeout 9", "ACL SETUSER shop on", "CONFIG REWRITE"]);
    assert_eq!(accepted(&fixture.reopened(plain())), ANY);
}

#[test]
fn a_rewrite_saves_changed_users_and_keeps_the_other_lines() {
    let mut fixture = Fixture::over(disk_with(&[(USERS, "user gone on\n")]), plain());
    file(&fixture.disk, USERS).write(b"# mine\nuser gone on\nuser added on").expect("written");
    ok(&mut fixture, &["ACL DELUSER gone", "ACL SETUSER admin on", "ACL SETUSER default off"]);
    ok(&mut fixture, &["CONFIG REWRITE"]);
    let fixture = restart(fixture);
    assert!(text(&fixture, USERS).starts_with("# mine\nuser added on\nuser admin on"));
    assert!(fixture.server.needs_login());
}

#[test]
fn a_rewrite_fails_if_a_restart_would_enable_the_default_user() {
    let mut fixture = Fixture::over(disk_with(&[(EXTERNAL, "")]), with_acl_file());
    ok(&mut fixture, &["ACL SETUSER default off"]);
    assert!(fixture.run("CONFIG REWRITE").contains("ACL SAVE"));
    ok(&mut fixture, &["ACL SAVE", "CONFIG REWRITE"]);
    assert!(restart(fixture).server.needs_login());
}

#[test]
fn a_rewrite_keeps_hand_written_lines() {
    let kept = "# mine\nRequirePass first\nmasteruser me\nmaxclients 10000\ntls-key-file-pass x\n";
    let written = format!("{kept}masterauth old\nhash-max-ziplist-entries 3\n");
    let mut fixture = Fixture::over(disk_with(&[(SETTINGS, &written)]), plain());
    file(&fixture.disk, SETTINGS).write((written + "timeout 9").as_bytes()).expect("written");
    ok(&mut fixture, &["CONFIG SET masterauth new hash-max-listpack-entries 4", "CONFIG REWRITE"]);
    let mut fixture = restart(fixture);
    ok(&mut fixture, &["CONFIG REWRITE"]);
    let expected = format!("{kept}timeout 9\nhash-max-listpack-entries 4\nmasterauth new\n");
    assert_eq!((text(&fixture, SETTINGS), accepted(&fixture)), (expected, vec!["first"]));
}

#[test]
fn a_rewrite_refuses_what_would_stop_the_next_start() {
    let mut fixture = Fixture::new();
    for line in ["include other.conf", "user default off", "rename-command keys \"\""] {
        file(&fixture.disk, SETTINGS).write(line.as_bytes()).expect("written");
        assert!(fixture.run("CONFIG REWRITE").contains("settings.conf: line 1"));
        assert_eq!(text(&fixture, SETTINGS), line);
    }
    file(&fixture.disk, SETTINGS).write(b"").expect("written");
    ok(&mut fixture, &["CONFIG SET tls-client-key-file a\nb"]);
    assert!(fixture.run("CONFIG REWRITE").contains("tls-client-key-file"));
}

#[test]
fn an_empty_value_is_rewritten() {
    let mut fixture = Fixture::over(SimIo::new(), with_parameter("notify-keyspace-events", "KEA"));
    ok(
        &mut fixture,
        &["CONFIG SET notify-keyspace-events  tls-client-key-file a", "CONFIG REWRITE"],
    );
    let fixture = restart(fixture);
    let names = ["notify-keyspace-events", "tls-client-key-file"];
    assert_eq!(names.map(|name| fixture.server.config().text(name)), ["", "a"]);
}

#[test]
fn a_start_that_is_refused_for_its_files_creates_no_store() {
    for name in [SETTINGS, USERS] {
        let disk = disk_with(&[(name, "nonsense")]);
        assert!(crate::open(Options::new("store", Arc::new(disk.clone())), plain()).is_err());
        assert_eq!(disk.file_names().len(), 1);
    }
}

#[test]
fn a_store_that_has_lost_its_files_begins_a_cluster_with_its_password() {
    for (name, line) in [(SETTINGS, "requirepass first"), (USERS, "user default on >first")] {
        let fixture = Fixture::over(disk_with(&[(name, line)]), plain());
        fixture.disk.remove(file(&fixture.disk, name).path()).expect("removed");
        let node = fixture.reopened(ServerOptions { node: Some("a".into()), ..plain() });
        assert_eq!(accepted(&node), ["first"], "{name}");
    }
}

#[test]
fn a_rewritten_file_stays_private() {
    let dir = TempDir::new();
    let file = File::new(Arc::new(PosixIo), dir.path().join(SETTINGS));
    file.write(b"").expect("written");
    fs::set_permissions(file.path(), fs::Permissions::from_mode(0o400)).expect("changed");
    file.write(b"requirepass first").expect("written");
    assert_eq!(fs::metadata(file.path()).expect("it exists").permissions().mode() & 0o777, 0o400);
}

#[test]
fn a_replaced_password_stays_replaced_after_a_start_without_its_variable() {
    let mut fixture = Fixture::over(SimIo::new(), with_password("first"));
    ok(&mut fixture, &["ACL SAVE", "CONFIG SET requirepass second", "CONFIG REWRITE"]);
    let fixture = fixture.reopened(plain());
    fixture.disk.remove(file(&fixture.disk, SETTINGS).path()).expect("removed");
    assert_eq!(accepted(&fixture.reopened(with_password("first"))), ["second"]);
}

#[test]
fn users_that_are_cut_within_a_line_do_not_replace_their_copy() {
    let fixture = Fixture::over(disk_with(&[(USERS, "user default on >first\n")]), plain());
    fixture.server.engine().close().expect("closed");
    let disk = fixture.disk.snapshot();
    file(&disk, USERS).write(b"user default on").expect("written");
    let refusal = crate::open(Options::new("store", Arc::new(disk.clone())), plain()).err();
    assert!(refusal.expect("refused").to_string().contains("cut short"));
    let disk = disk.snapshot();
    disk.remove(file(&disk, USERS).path()).expect("removed");
    assert_eq!(accepted(&Fixture::over(disk, plain())), ["first"]);
}

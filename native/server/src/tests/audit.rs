//! The audit log.

use ferric_commands::table::{self, CommandEntry, Flag};

use crate::base::progress::Next;
use crate::state::clients::Peer;
use crate::testing::{Fixture, encode, local_peer};

const ACTOR: &str = " user='default' client=1 addr=127.0.0.1:5555 db=0";

fn audited() -> Fixture {
    let fixture = Fixture::new();
    fixture.server.audit().turn_on();
    fixture
}

/// The new events, with single quotes and without the usual actor.
fn texts(fixture: &Fixture) -> Vec<String> {
    let events = fixture.server.audit().take();
    events.into_iter().map(|event| event.text.replace('"', "'").replace(ACTOR, "")).collect()
}

fn events_of(fixture: &mut Fixture, commands: &str) -> Vec<String> {
    commands.split("; ").for_each(|command| drop(fixture.run(command)));
    texts(fixture)
}

/// Judged by what a command does, not by the trait that the audit log reads.
fn is_administrative(entry: &CommandEntry) -> bool {
    // ONCE leaves the event to its command, and a consumer stores its progress all the time.
    let is_exempt = matches!(&*entry.full_name, "once" | "ferricstore.consumer|set");
    entry.has(Flag::Admin)
        || entry.has(Flag::Write) && entry.command.keys.is_empty() && !is_exempt
        || matches!(entry.command.name, "flush" | "kill" | "migrate")
}

#[test]
#[ignore = "slow"]
fn every_administrative_command_has_an_event() {
    let mut missing = Vec::new();
    let mut fixture = audited();
    for entry in table::entries().iter().filter(|it| it.is_callable() && is_administrative(it)) {
        let mut args: Vec<&[u8]> = entry.full_name.split('|').map(str::as_bytes).collect();
        // Not a number, so that no command finds a port to connect to.
        args.resize(entry.command.arity.unsigned_abs() as usize, b"x");
        if fixture.feed(&encode(&args)).1.next != Next::Waiting {
            fixture.run("PING");
        }
        fixture.session = fixture.server.connect(local_peer(5555)).expect("accepted");
        let name = format!(" {} ", entry.full_name.replace('|', " "));
        if texts(&fixture).iter().filter(|text| text.contains(&name)).count() != 1 {
            missing.push(entry.full_name.as_str());
        }
    }
    assert_eq!(missing, [""; 0]);
}

#[test]
fn nothing_is_recorded_while_auditing_is_off() {
    let commands = "FLUSHALL; MULTI; FLUSHALL; EXEC; AUTH default x; AUTH nobody x";
    assert_eq!(events_of(&mut Fixture::new(), commands), [""; 0]);
}

#[test]
fn events_name_their_object_and_outcome_but_no_secret() {
    let mut fixture = audited();
    for (command, event) in [
        (
            "CONFIG SET timeout 9 requirepass secret",
            "ran config set 'timeout' '9' 'requirepass' (redacted) outcome=ok",
        ),
        (
            "CONFIG SET requirepas secret",
            "failed config set (redacted) (redacted) outcome=error error='ERR'",
        ),
        (
            "ACL SETUSER bob >secret ~pay:* <secret",
            "ran acl setuser 'bob' >(redacted) '~pay:*' <(redacted) outcome=ok",
        ),
        (
            "ACL SETUSER bob secret",
            "failed acl setuser (redacted) (redacted) outcome=error error='ERR'",
        ),
        ("ACL DRYRUN bob AUTH secret", "ran acl dryrun 'bob' 'AUTH' (redacted) outcome=ok"),
        ("ACL DELUSER bob eve", "ran acl deluser 'bob' 'eve' outcome=ok result=1"),
        ("FLUSHALL NOW", "failed flushall 'NOW' outcome=error error='ERR syntax error'"),
    ] {
        assert_eq!(events_of(&mut fixture, command), [event]);
    }
    let code = b"#!lua name=shop\n-- https://example.com @param\nredis.register_function('f', function() return 'secret' end)";
    fixture.feed(&encode(&[b"FUNCTION", b"LOAD", code]));
    assert_eq!(texts(&fixture), ["ran function load '#!lua name=shop' outcome=ok"]);
}

#[test]
fn a_failed_command_shows_no_misplaced_password() {
    let mut fixture = audited();
    for command in [
        &["MIGRATE", "127.0.0.1", "1", "k", "0", "500", "AUTH", "ann", "secret"][..],
        &["MIGRATE", "127.0.0.1", "1", "k", "0", "AUTH", "secret"],
        &["MIGRATE", "redis://ann:secret@127.0.0.1", "port", "k", "0", "x"],
        &["ACL", "SETUSER", "ann on >secret ~*"],
        &["ACL", "SETUSER", ">secret", "ann"],
        &["ACL", "DRYRUN", "nobody", "secret"],
        &["REPLICAOF", "redis://ann:secret@127.0.0.1", "port"],
        &["REPLICAOF", "127.0.0.1", "secret"],
        &["FERRICSTORE.FOLLOW", "START", "redis://ann:secret@127.0.0.1", "secret"],
        &["CONFIG", "SET", "timeout", "requirepass", "secret", "x"],
        &["CONFIG", "SET", "timeout", "5 requirepass secret"],
        &["ACL", "SETUSER", "secret", "ann"],
        &["ACL", "DELUSER", "default", "secret"],
        &["FERRICSTORE.FOLLOW", "RESUME", "PASSWORD", "secret"],
        &["FERRICSTORE.TOKEN", "CREATE", "ann", "secret"],
        &["CLIENT", "KILL", "USER", "ann", "PASS", "secret"],
    ] {
        fixture.feed(&encode(&command.iter().map(|word| word.as_bytes()).collect::<Vec<_>>()));
        let text = texts(&fixture).concat();
        assert!(text.starts_with("failed ") && !text.contains("secret"), "{command:?}: {text}");
    }
}

#[test]
fn a_misplaced_password_that_causes_no_error_is_not_shown() {
    let mut fixture = audited();
    for command in [
        "MIGRATE redis://ann:secret@127.0.0.1 1 missing 0 500",
        "ACL SETUSER ann>secret",
        "ACL DRYRUN default MIGRATE 127.0.0.1 1 k 0 5 AUTH ann secret",
        "ACL DRYRUN default MIGRATE 127.0.0.1 1 k 0 5 KEYS k AUTH secret",
    ] {
        let text = events_of(&mut fixture, command).concat();
        assert!(text.starts_with("ran ") && !text.contains("secret"), "{text}");
    }
}

#[test]
fn a_nested_command_is_recorded_once_and_only_if_it_takes_effect() {
    let mut fixture = audited();
    for (commands, via) in [
        ("MULTI; FLUSHALL; DISCARD", None),
        ("MULTI; FLUSHALL; NOSUCH; EXEC", None),
        ("WATCH a; SET a 1; MULTI; FLUSHALL; EXEC", None),
        ("MULTI; SET a 1; FLUSHALL; EXEC", Some("transaction")),
        ("EVAL redis.call('FLUSHALL') 1 a", Some("script")),
        ("EVAL redis.call('FLUSHALL')error() 0", Some("script")),
        ("ONCE id 60 EVAL redis.call('FLUSHALL') 0", Some("script")),
        ("ONCE id 60 EVAL redis.call('FLUSHALL') 0", None),
    ] {
        let expected = via.map(|via| format!("ran flushall via={via} outcome=ok"));
        assert_eq!(events_of(&mut fixture, commands), expected.as_slice(), "{commands}");
    }
    // KEYS makes the transaction start again with all shards.
    let events = events_of(&mut fixture, "MULTI; GET a; ACL SETUSER bob; KEYS *; EXEC");
    assert_eq!(events, ["ran acl setuser 'bob' via=transaction outcome=ok"]);
}

#[test]
fn an_aborted_transaction_reports_what_its_rollback_may_not_undo() {
    let mut fixture = audited();
    fixture.session.set_http(100);
    let events = events_of(&mut fixture, "MULTI; FLUSHALL; ACL SETUSER bob on; INFO; EXEC");
    assert!(fixture.server.acl().find(b"bob").is_some());
    assert_eq!(events, ["ran acl setuser 'bob' 'on' via=transaction outcome=unknown"]);
}

#[test]
fn loading_users_names_those_that_have_changed() {
    let mut fixture = audited();
    events_of(&mut fixture, "ACL SETUSER same on; ACL SETUSER bob >x ~a; ACL SAVE");
    events_of(&mut fixture, "ACL DELUSER bob; ACL SETUSER eve");
    let events = events_of(&mut fixture, "ACL LOAD");
    let events: Vec<_> = events.iter().filter_map(|it| it.split(" user=").next()).collect();
    let changed = "changed user 'bob' 'off' >(redacted) '~a' 'resetchannels' '-@all'";
    assert_eq!(events, [changed, "removed user 'eve'", "ran acl load outcome=ok"]);
}

#[test]
fn logins_name_tokens_by_their_id_and_only_users_that_exist() {
    let mut fixture = audited();
    events_of(&mut fixture, "ACL SETUSER bob on >secret");
    let reply = fixture.run("FERRICSTORE.TOKEN CREATE bob");
    let token = reply.lines().nth(1).expect("a token");
    let created = texts(&fixture).concat();
    let (_, id) = created.split_once("result=").expect("an ID");
    assert!(fixture.run("FERRICSTORE.TOKEN LIST").contains(id));
    texts(&fixture);
    let commands = format!("AUTH bob wrong; AUTH sec ret; AUTH bob secret; AUTH {token}; GET a");
    let client = "client=1 addr=127.0.0.1:5555";
    assert_eq!(
        events_of(&mut fixture, &commands),
        [
            format!("denied auth 'AUTH' user='bob' {client}"),
            format!("denied auth 'AUTH' user='(unknown)' {client}"),
            format!("accepted login user='bob' {client} auth=password"),
            format!("accepted login user='bob' {client} token={id} auth=token"),
            format!("denied command 'get' user='bob' {client}"),
        ]
    );
}

#[test]
fn a_flood_is_counted_and_pushes_no_other_event_out() {
    let mut fixture = audited();
    events_of(&mut fixture, "ACL SETUSER bob on nopass +get +flushall; AUTH bob x");
    for number in 0..1500 {
        fixture.run("GET same");
        fixture.run(&format!("GET key{number}"));
    }
    let events = events_of(&mut fixture, "DEL a; FLUSHALL; FLUSHALL");
    let [same, named @ .., rest, other, first, second] = &events[..] else { panic!("{events:?}") };
    assert!(same.starts_with("denied key 'same'") && same.ends_with(" count=1500"), "{same}");
    let summary = "denied key (various) user='bob' client=0 addr=127.0.0.1:0";
    assert_eq!(*rest, format!("{summary} count={}", 1500 - named.len()));
    assert!(other.starts_with("denied command 'del'"), "{other}");
    assert!(first.starts_with("ran flushall") && first == second, "{first}");
}

#[test]
fn failed_logins_from_many_addresses_are_bounded_and_leave_room_for_effects() {
    let mut fixture = audited();
    for number in 0..1007 {
        let peer = Peer { address: format!("host{number}:1"), ..local_peer(1) };
        let mut session = fixture.server.connect(peer).expect("accepted");
        fixture.server.execute(&mut session, b"AUTH no body\r\n", &mut Vec::new(), true);
    }
    let events = events_of(&mut fixture, "FLUSHALL");
    let dropped = "7 further events were dropped because the audit buffer was full";
    assert_eq!(events[1000..], ["ran flushall outcome=ok", dropped]);
}

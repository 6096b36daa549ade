//! All expiry times here are in 1970, so no test depends on the clock.

use crate::node::session::Session;
use crate::testing::{Fixture, local_peer};

/// A server whose session replays, and a second, ordinary session.
fn replaying() -> (Fixture, Session) {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.run("FERRICSTORE.REPLAY ON"), "+OK\r\n");
    let other = fixture.server.connect(local_peer(7)).expect("accepted");
    (fixture, other)
}

/// Runs the commands, none of which may fail, and returns the last reply.
fn run(fixture: &mut Fixture, commands: &str) -> String {
    let replies = commands.split(", ").map(|command| {
        let reply = fixture.run(command);
        assert!(!reply.starts_with('-'), "{command}: {reply}");
        reply
    });
    replies.collect::<Vec<_>>().pop().unwrap_or_default()
}

fn run_as(fixture: &mut Fixture, session: &mut Session, commands: &str) -> String {
    std::mem::swap(&mut fixture.session, session);
    let reply = run(fixture, commands);
    std::mem::swap(&mut fixture.session, session);
    reply
}

#[test]
fn renewed_keys_and_fields_survive_and_expired_ones_do_not() {
    for (log, question, expected) in [
        ("SET k 1 PXAT 5, PERSIST k", "GET k", "$1\r\n1\r\n"),
        ("SET k 1, PEXPIREAT k 5, INCR k, EXPIRE k 900", "GET k", "$1\r\n2\r\n"),
        ("SET k 1, GETEX k PXAT 5, GETEX k PERSIST", "EXISTS k", ":1\r\n"),
        ("INCR k, PEXPIREAT k 5, INCR k", "EXISTS k", ":0\r\n"),
        ("SADD a 1, PEXPIREAT a 5, SUNIONSTORE k a", "SCARD k", ":1\r\n"),
        ("SET k 1 PXAT 5, MULTI, RENAME k a, PERSIST a, EXEC", "EXISTS a", ":1\r\n"),
        ("SET k 1 PXAT 5, EVAL redis.call('PERSIST',KEYS[1]) 1 k", "EXISTS k", ":1\r\n"),
        ("HSET k a 1, HPEXPIREAT k 5 FIELDS 1 a, HPERSIST k FIELDS 1 a", "HLEN k", ":1\r\n"),
        ("HSETEX k PXAT 5 FIELDS 1 a 1, HSET k b 1, HINCRBY k a 1", "HLEN k", ":1\r\n"),
        ("HSETEX k PXAT 5 FIELDS 1 a 1, HGETEX k PERSIST FIELDS 1 a", "HLEN k", ":1\r\n"),
    ] {
        let (mut fixture, _) = replaying();
        run(&mut fixture, log);
        run(&mut fixture, "FERRICSTORE.REPLAY OFF");
        assert_eq!(fixture.run(question), expected, "{log}");
    }
}

#[test]
fn other_clients_neither_see_nor_remove_expired_data() {
    let (mut fixture, mut other) = replaying();
    run(&mut fixture, "SET k 1 PXAT 5, HSET h a 1 b 2, HPEXPIREAT h 5 FIELDS 1 a");
    for (command, reply) in [
        ("GET k", "$-1\r\n"),
        ("EXISTS k", ":0\r\n"),
        ("PERSIST k", ":0\r\n"),
        ("KEYS k", "*0\r\n"),
        ("MULTI, TYPE k, EXEC", "*1\r\n+none\r\n"),
        ("HLEN h", ":1\r\n"),
    ] {
        assert_eq!(run_as(&mut fixture, &mut other, command), reply, "{command}");
    }
    assert_eq!(run(&mut fixture, "PERSIST k"), ":1\r\n");
    assert_eq!(run(&mut fixture, "HPERSIST h FIELDS 1 a"), "*1\r\n:1\r\n");
}

#[test]
fn other_clients_overwrite_an_expired_key_as_if_it_were_gone() {
    let large = format!("RPUSH k {}", "x".repeat(9000));
    for old in ["SET k old", &large] {
        for write in [
            "SET k 1 NX",
            "INCR k",
            &large,
            "MULTI, SADD k 1, EXEC",
            &format!("{large}, RENAME k a, RENAME a k").replacen(" k ", " b ", 2),
        ] {
            let (mut fixture, mut other) = replaying();
            run(&mut fixture, &format!("{old}, PEXPIREAT k 5"));
            run_as(&mut fixture, &mut other, write);
            assert_eq!(run(&mut fixture, "PTTL k"), ":-1\r\n", "{write:.20}");
            assert_eq!(run(&mut fixture, "DBSIZE"), ":1\r\n", "{write:.20}");
        }
    }
}

#[test]
fn forms_that_redis_writes_to_its_log() {
    let (mut fixture, _) = replaying();
    for id in 1..=5 {
        run(&mut fixture, &format!("XADD s MAXLEN = 4 LIMIT 1 {id}-0 a 1"));
    }
    assert_eq!(run(&mut fixture, "XTRIM s MINID = 5-0 LIMIT 1"), ":3\r\n");
    run(&mut fixture, "FERRICSTORE.REPLAY OFF");
    assert!(fixture.run("XTRIM s MAXLEN = 0 LIMIT 1").starts_with("-ERR syntax error, LIMIT"));

    assert_eq!(run(&mut fixture, "HSETEX h FIELDS 1 a 1 FNX EX 900"), ":1\r\n");
    assert_eq!(run(&mut fixture, "HEXPIRE h 100 FIELDS 1 a GT"), "*1\r\n:0\r\n");
    assert_eq!(run(&mut fixture, "HEXPIRE h 100 FIELDS 2 a GT"), "*2\r\n:1\r\n:-2\r\n");
}

#[test]
fn the_mode_ends_with_the_connection_a_reset_or_a_login() {
    for end in [None, Some("RESET"), Some("AUTH default any")] {
        let (mut fixture, mut other) = replaying();
        assert!(run_as(&mut fixture, &mut other, "CLIENT LIST").contains("flags=I"));
        assert!(run(&mut fixture, "INFO clients").contains("replaying_clients:1"));
        match end {
            Some(command) => drop(run(&mut fixture, command)),
            None => fixture.session = other,
        }
        assert!(!run(&mut fixture, "CLIENT LIST").contains("flags=I"), "{end:?}");
        assert!(run(&mut fixture, "INFO clients").contains("replaying_clients:0"), "{end:?}");
    }
}

#[test]
fn only_administrators_may_replay() {
    let mut fixture = Fixture::new();
    run(&mut fixture, "ACL SETUSER app on nopass ~* +@all -@admin, AUTH app any");
    assert!(fixture.run("FERRICSTORE.REPLAY ON").starts_with("-NOPERM"));
    assert_eq!(fixture.server.engine().expiry_holds(), 0);
}

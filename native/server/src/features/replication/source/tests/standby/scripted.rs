//! A standby of a scripted source, which can stop at any byte.

use super::*;
use crate::base::clock::{steady_ms, wall_clock_us};
use crate::features::replication::Replication;
use crate::features::replication::standby::{Greeting, Mark, Message, OPTION};

const HOUR_MS: u64 = 3_600_000;

/// Answers the handshake, and returns the standby's PSYNC if it sends one.
fn greet(rig: &Rig, change: impl FnOnce(&mut Greeting)) -> (Source, Option<String>) {
    let mut greeting = Greeting {
        history: ID.into(),
        databases: 16,
        needs_login: false,
        is_sharded: false,
        has_source: false,
        sent_ms: steady_ms(),
        is_extended: false,
        receipt: String::new(),
        succession: Default::default(),
    };
    change(&mut greeting);
    let mut source = rig.connected();
    for reply in ["-NOPERM no".into(), format!("+{}", greeting.encode())] {
        source.command().expect("a command");
        source.raw(reply + "\r\n");
    }
    let psync = source.command();
    (source, psync)
}

/// Sends up to `len` bytes of a snapshot.
fn copy(rig: &Rig, snapshot: &[u8], len: usize) -> Source {
    let (mut source, psync) = greet(rig, |_| ());
    assert_eq!(psync.as_deref(), Some("PSYNC ? -1"));
    source.raw(format!("+FULLRESYNC {ID} 0\r\n${}\r\n", snapshot.len()));
    source.raw(&snapshot[..len.min(snapshot.len())]);
    source
}

fn mark(
    rig: &Rig,
    source: &mut Source,
    name: &str,
    change: impl FnOnce(&mut Mark<'_>),
) -> Position {
    let wall_ms = wall_clock_us() / 1000;
    let mut mark =
        Mark { cursor: name.as_bytes(), sent_ms: steady_ms(), wall_ms, ..Mark::default() };
    change(&mut mark);
    source.raw(encode(&[b"REPLCONF", OPTION.as_bytes(), &Message::Mark(mark).encode()]));
    rig.until(|it| it.marked.cursor == name)
}

fn standby() -> (Rig, Source) {
    let rig = Rig::new();
    rig.follow("REPLICAOF", "");
    let mut source = copy(&rig, &strings(&[("k0", "1")]), usize::MAX);
    mark(&rig, &mut source, "first", |_| ());
    (rig, source)
}

#[test]
fn nothing_after_the_last_mark_is_applied() {
    let (rig, mut source) = standby();
    source.send("MULTI, INCR k0, EXEC");
    mark(&rig, &mut source, "second", |_| ());
    source.send(&["MULTI, INCR k0, EXEC, PING"; 600].join(", "));
    drop(source);
    let (_source, psync) = greet(&rig, |_| ());
    assert!(psync.is_some_and(|it| it.starts_with("PSYNC second ")));
    assert_eq!(rig.run("REPLICAOF NO ONE, INCR k0"), ":3\r\n");
}

#[test]
#[ignore = "slow"]
fn an_interrupted_copy_is_not_promoted_and_repeats_only_from_the_same_store() {
    let first = Rig::new();
    first.follow("REPLICAOF", "");
    drop(copy(&first, &many("new"), 0));
    first.until(|it| it.full_syncs == 1 && it.link == Link::Connecting);
    assert!(first.run(PROMOTE).contains("incomplete"));
    let (repeated, _source) = standby();
    repeated.run(RESYNC);
    for rig in [first, repeated] {
        (0..2).for_each(|_| drop(copy(&rig, &many("new"), 20_000)));
        assert_eq!(greet(&rig, |it| it.history = OTHER_ID.into()).1, None);
        assert_stops(&rig, "another store");
        assert!(rig.run(PROMOTE).contains("incomplete"));
        assert_eq!(rig.run("FERRICSTORE.FOLLOW STOP FORCE, GETDEL k0"), "$3\r\nnew\r\n");
    }
}

#[test]
fn a_standby_can_be_promoted_until_a_repeated_copy_changes_it() {
    let (rig, _earlier) = standby();
    rig.run(RESYNC);
    let _source = copy(&rig, &many("new"), 100);
    rig.until(|it| it.link == Link::Syncing);
    assert_eq!(rig.run("REPLICAOF NO ONE, INCR k0"), ":2\r\n");
}

#[test]
fn an_unsuitable_source_leaves_a_standby_as_it_is() {
    let (rig, mut source) = standby();
    source.raw(encode(&[b"REPLCONF", OPTION.as_bytes(), &Message::Stop(b"corrupt").encode()]));
    assert_stops(&rig, "cannot continue: corrupt");
    rig.run(RESUME);
    greet(&rig, |it| it.is_sharded = true);
    assert_stops(&rig, "is sharded");
    rig.run(RESUME);
    greet(&rig, |it| it.databases = 17);
    assert_stops(&rig, "17 databases");
    rig.run(RESUME);
    rig.accept("redis_version:7.0.0");
    assert_stops(&rig, "no longer a FerricStore");
    assert_eq!(rig.run("REPLICAOF NO ONE, INCR k0"), ":2\r\n");
}

#[test]
fn a_wrong_clock_is_no_lag_but_a_promotion_needs_force() {
    let (rig, mut source) = standby();
    let late = mark(&rig, &mut source, "late", |it| it.age_ms = HOUR_MS);
    assert!(late.lag_ms >= HOUR_MS && late.marked.warning.is_empty());
    assert!(mark(&rig, &mut source, "unknown", |it| it.age_ms = u64::MAX).lag_ms >= HOUR_MS);
    let ahead = mark(&rig, &mut source, "ahead", |it| it.wall_ms -= 2 * HOUR_MS);
    assert!(ahead.lag_ms < HOUR_MS && ahead.marked.warning.contains("clock"));
    assert!(rig.run(PROMOTE).contains("expire early"));
    assert_eq!(rig.run("FERRICSTORE.FOLLOW STOP FORCE, INCR k0"), ":2\r\n");
}

#[test]
fn a_clock_that_is_set_back_does_not_hide_the_lag() {
    let (rig, _source) = standby();
    let mut view = Replication::of(&rig.server).source.view.lock();
    view.records.as_mut().expect("a standby").position.marked.current_at_ms += 2 * HOUR_MS;
    drop(view);
    assert!(rig.until(|_| true).lag_ms > HOUR_MS);
}

#[test]
fn a_standby_with_the_records_of_release_0_4_continues_at_its_cursor() {
    let (rig, source) = standby();
    source.socket.shutdown(std::net::Shutdown::Write).expect("it is open");
    // The unanswered handshake keeps the migration's thread from writing.
    let _next = rig.connected();
    let timeline = rig.server.engine().timeline().0;
    let fields = format!(
        "7 {timeline} 90 0 0 9 9 1 1 1 0 0 copy similar streaming 0 {ID}   true false old 5 0 "
    );
    let record = encode(&fields.split(' ').collect::<Vec<_>>());
    let written = rig.server.with_access(|access| {
        let key = access.reserved_key(crate::features::replication::source::records::POSITION_KEY);
        Ok(access.acquire(&key)?.put(&key, ferric_values::string::meta(0), &record)?)
    });
    assert_eq!(written, Ok(()));
    commit(&rig);
    assert_eq!(greet(&rig.restarted(), |_| ()).1.as_deref(), Some("PSYNC old 91"));
}

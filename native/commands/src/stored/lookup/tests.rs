//! Long reads do not block concurrent writers, and do not see their changes.

use std::sync::mpsc;

use ferric_engine::Key;
use ferric_server::clients::Peer;
use ferric_server::executor::Next;
use ferric_server::server::Server;
use ferric_server::testing::{Fixture, encode, local_peer};
use ferric_test_support::Receive;
use ferric_values::hash::Hash;

use super::*;
use crate::notifications::EventFilter;
use crate::slot;

/// A value of each type that may be long, how an element is added to it, and how one is changed or
/// removed.
const TYPES: [(&str, &str, &str); 5] = [
    ("list", "RPUSH k", "LSET k 5 another"),
    ("hash", "HSET k f#", "HSET k f5 another"),
    ("set", "SADD k", "SREM k element-5"),
    ("sorted set", "ZADD k #", "ZADD k 1000000 element-5"),
    ("stream", "XADD k #-1 f", "XDEL k 5-1"),
];

/// Enough elements that a value's image is longer than `MAX_LOCKED_READ_BYTES` in `snapshot.rs`.
const ELEMENTS: usize = 20_000;

fn fill(fixture: &mut Fixture, add: &str) {
    let mut input = Vec::new();
    for number in 1..=ELEMENTS {
        let command = format!("{} element-{number}", add.replace('#', &number.to_string()));
        input.extend(encode(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>()));
    }
    let (_, mut progress) = fixture.feed(&input);
    while progress.next == Next::Again {
        (_, progress) = fixture.feed(&[]);
    }
    assert_eq!(progress.next, Next::Read);
}

/// Runs a command as another client, and fails if the reply does not arrive in time.
fn meanwhile(server: &Server, command: &str) {
    let peer: Peer = local_peer(7777);
    std::thread::scope(|scope| {
        let (sender, receiver) = mpsc::channel();
        scope.spawn(move || {
            let mut session = server.connect(peer).expect("accepted");
            let mut out = Vec::new();
            let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
            let mut progress = server.execute(&mut session, &encode(&args), &mut out, false);
            // A background thread may hold the lock. If the reader did, no reply would come.
            if progress.next == Next::Long {
                progress = server.execute(&mut session, b"", &mut out, true);
            }
            let _ = sender.send((progress.next, out));
        });
        let (next, out) = receiver.receive("the reply");
        assert_eq!(next, Next::Read, "{command}");
        assert!(!out.starts_with(b"-"), "{command}: {}", String::from_utf8_lossy(&out));
    });
}

fn long<'c>(lookups: &'c LookupCounters, events: &'c Events<'c>) -> Lookup<'c> {
    Lookup { lookups, events, touch: true, long: true, format: ferric_engine::Format::V5 }
}

fn key<'k>(access: &Access<'_>, name: &'k [u8]) -> Key<'k> {
    access.key(0, slot::shard_of(name, 3), name)
}

#[test]
#[ignore = "slow"]
fn a_long_read_of_one_key_does_not_block_writers() {
    for (kind, add, change) in TYPES {
        let mut fixture = Fixture::asynchronous();
        fill(&mut fixture, add);
        let (server, lookups) = (&fixture.server, LookupCounters::default());
        let wanted = EventFilter::default();
        let events = Events::new(&wanted);
        let mut access = server.engine().enter(1);
        let key = key(&access, b"k");
        let image = |lookup: Lookup<'_>, access: &mut Access<'_>, command: Option<&str>| {
            lookup.view(access, &key, |entry| {
                let entry = entry.expect("there");
                let before = entry.image().into_owned();
                if let Some(command) = command {
                    meanwhile(server, command);
                }
                assert!(entry.image() == before, "{kind}");
                Ok(before)
            })
        };
        let before = image(long(&lookups, &events), &mut access, Some(change)).expect("read");
        let after = image(long(&lookups, &events), &mut access, None).expect("read");
        assert!(before != after, "{kind}");
        lookups.confirm();
        assert_eq!(lookups.take(), (2, 0));
    }
}

#[test]
#[ignore = "slow"]
fn a_long_read_sees_one_snapshot_of_all_keys() {
    for (kind, add, change) in TYPES {
        let mut fixture = Fixture::asynchronous();
        fill(&mut fixture, add);
        fixture.run("SET small 1");
        let (server, lookups) = (&fixture.server, LookupCounters::default());
        let wanted = EventFilter::default();
        let events = Events::new(&wanted);
        let mut access = server.engine().enter(1);
        let keys = [key(&access, b"none"), key(&access, b"small"), key(&access, b"k")];
        let mut locked = access.acquire_all(&keys).expect("free");
        let before = locked.peek(&keys[2]).expect("in memory").expect("there").image().into_owned();
        let mut values = long(&lookups, &events).keep_all(&mut locked, &keys).expect("in memory");
        meanwhile(server, change);
        meanwhile(server, "SET small 2");
        let mut entry = |number: usize| {
            let entry = values.entry(number, &keys[number]).expect("copied");
            entry.map(|entry| entry.image().into_owned())
        };
        assert_eq!(entry(0), None);
        assert_eq!(entry(1).as_deref(), Some(&b"1"[..]));
        assert!(entry(2).expect("there") == before, "{kind}");
    }
}

#[test]
#[ignore = "slow"]
fn a_snapshot_of_expiring_fields_keeps_their_deadlines() {
    let mut fixture = Fixture::asynchronous();
    fill(&mut fixture, "HSET k f#");
    fixture.run("HPEXPIREAT k 4102444800000 FIELDS 2 f1 f2");
    let (server, lookups) = (&fixture.server, LookupCounters::default());
    let wanted = EventFilter::default();
    let events = Events::new(&wanted);
    let mut access = server.engine().enter(1);
    let key = key(&access, b"k");
    let read = long(&lookups, &events).view_as::<Hash, _>(&mut access, &key, |held| {
        let live = held.expect("there").view.live(4_102_444_800_001);
        meanwhile(server, "HPERSIST k FIELDS 1 f1");
        Ok((
            live.len(),
            live.count_expired(5),
            live.get(b"f1").is_some(),
            live.get(b"f3").is_some(),
        ))
    });
    assert_eq!(read.expect("read"), (ELEMENTS - 2, 2, false, true));
}

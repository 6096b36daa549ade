//! The limits of a client's output.

use crate::base::clock::{steady_ms, wall_clock_us};
use crate::base::control::Control;
use crate::base::progress::Next;
use crate::testing::{Fixture, encode, local_peer};

#[test]
fn soft_output_limit_of_a_monitor_ignores_the_wall_clock() {
    let mut fixture = Fixture::asynchronous();
    let set = encode(&[b"CONFIG", b"SET", b"client-output-buffer-limit", b"pubsub 0 1 60"]);
    assert_eq!(fixture.feed(&set).0, b"+OK\r\n");
    let (server, out) = (&fixture.server, &mut Vec::new());
    let mut monitor = server.connect(local_peer(1)).expect("accepted");
    server.execute(&mut monitor, &encode(&[b"MONITOR"]), out, true);
    let hour_ahead_us = wall_clock_us() + 3_600_000_000;
    server.execute_at(&mut fixture.session, &encode(&[b"PING"]), out, true, hour_ahead_us);
    let (mailbox, limit) = (monitor.client().mailbox(), server.config().output_limits().pubsub());
    assert!(!mailbox.is_overdue(limit, steady_ms()));
    assert!(mailbox.is_overdue(limit, steady_ms() + 61_000));
}

#[test]
fn a_reply_over_the_hard_limit_ends_the_connection() {
    let mut fixture = Fixture::asynchronous();
    let limit =
        |text: &str| encode(&[b"CONFIG", b"SET", b"client-output-buffer-limit", text.as_bytes()]);
    fixture.feed(&limit("normal 100000 0 0"));
    for n in 0..90 {
        fixture.run(&format!("SET {n}{} 1", "k".repeat(1_000)));
    }
    assert!(fixture.run("KEYS *").len() > 90_000);
    fixture.run(&format!("SET {} 1", "k".repeat(20_000)));
    let commands = ["SET more 1", "KEYS *", "SET never 1"];
    let words = |line: &&str| encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    let (out, progress) = fixture.feed(&commands.iter().flat_map(words).collect::<Vec<u8>>());
    assert_eq!((out.len(), progress.next), (0, Next::Control(Control::Close)));
    let mut other = fixture.server.connect(crate::testing::local_peer(1)).expect("accepted");
    let mut out = Vec::new();
    fixture.server.execute(&mut other, &encode(&[b"EXISTS", b"more", b"never"]), &mut out, true);
    assert_eq!(out, b":1\r\n");
}

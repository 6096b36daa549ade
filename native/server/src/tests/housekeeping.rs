//! Clients that are idle, or take too much memory.

use std::sync::atomic::Ordering::Relaxed;

use crate::base::clock::steady_ms;
use crate::base::control::Control;
use crate::base::progress::Next;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::testing::{Fixture, encode, local_peer};

#[test]
fn idle_clients_are_disconnected_unless_they_are_waiting() {
    let mut fixture = Fixture::new();
    let mut subscriber = fixture.server.connect(local_peer(7)).expect("accepted");
    fixture.server.execute(&mut subscriber, b"subscribe news\r\n", &mut Vec::new(), true);
    let later = steady_ms() + 5_000;
    assert!(fixture.server.dismiss(later).is_empty());
    fixture.run("CONFIG SET timeout 3");
    assert!(fixture.server.dismiss(later - 4_000).is_empty());
    assert_eq!(fixture.server.dismiss(later), [fixture.session.id()]);
    assert!(fixture.session.is_closing());
}

#[test]
fn timeout_leaves_http_sessions_alone() {
    let mut fixture = Fixture::new();
    fixture.session.set_http(usize::MAX);
    fixture.run("CONFIG SET timeout 3");
    assert!(fixture.server.dismiss(steady_ms() + 5_000).is_empty());
}

#[test]
fn the_largest_client_is_evicted_unless_it_is_no_evict() {
    let mut fixture = Fixture::new();
    let begun = format!("*2\r\n$3\r\nGET\r\n$200000\r\n{}", "x".repeat(150_000));
    let mut others: Vec<_> =
        (0..2).map(|port| fixture.server.connect(local_peer(port)).expect("accepted")).collect();
    fixture.run("CONFIG SET maxmemory-clients 200kb");
    fixture.server.execute(&mut others[1], b"client no-evict on\r\n", &mut Vec::new(), true);
    let next = |other: &mut Session| {
        fixture.server.execute(other, begun.as_bytes(), &mut Vec::new(), true).next
    };
    assert_eq!(next(&mut others[0]), Next::Read);
    let gone = others[0].id();
    assert_eq!(next(&mut others[1]), Next::Read);
    assert!(
        others[0].id() == gone && others[0].is_closing() && fixture.server.dismiss(0).is_empty()
    );
    assert!(fixture.run("INFO stats").contains("\nevicted_clients:1\r\n"));
}

#[test]
fn clients_may_change_their_sizes_while_they_are_ranked_for_eviction() {
    let mut fixture = Fixture::new();
    fixture.run("CONFIG SET maxmemory-clients 1gb");
    let server = &fixture.server;
    let sessions: Vec<_> =
        (0..200).map(|port| server.connect(local_peer(port)).expect("accepted")).collect();
    ferric_runtime::thread::scope(|scope| {
        let rounds = scope.spawn(|| (0..2_000).all(|_| server.dismiss(0).is_empty()));
        let mut bytes = 1;
        while !rounds.is_finished() {
            for session in &sessions {
                bytes = bytes * 75 % 65_537;
                session.client().multi_bytes.store(bytes, Relaxed);
            }
        }
        assert!(rounds.join().expect("no panic"), "a client was evicted below the limit");
    });
}

#[test]
fn a_client_with_unread_replies_is_disconnected_at_the_soft_limit() {
    let mut fixture = Fixture::new();
    let limits = b"normal 0 1000 2";
    fixture.feed(&encode(&[b"CONFIG", b"SET", b"client-output-buffer-limit", limits]));
    let (client, now) = (fixture.session.client().clone(), steady_ms());
    fixture.server.note_buffers(&client, 0, 1_001);
    assert!(fixture.server.dismiss(now).is_empty());
    fixture.server.note_buffers(&client, 0, 1_000);
    assert!(fixture.server.dismiss(now + 1_500).is_empty());
    fixture.server.note_buffers(&client, 0, 5_000);
    assert!(fixture.server.dismiss(now + 2_500).is_empty(), "it has read meanwhile");
    assert!(fixture.server.dismiss(now + 4_500).is_empty());
    assert_eq!(fixture.server.dismiss(now + 4_501), [client.id]);
}

#[test]
fn subscriptions_count_as_client_memory_and_a_lower_limit_applies_at_once() {
    let mut fixture = Fixture::new();
    let mut other = fixture.server.connect(local_peer(7)).expect("accepted");
    let mut run = |server: &Server, command: String| {
        server.execute(&mut other, command.as_bytes(), &mut Vec::new(), true).next
    };
    fixture.run("CONFIG SET maxmemory-clients 300kb");
    for command in ["watch", "subscribe", "psubscribe"] {
        for number in 0..500 {
            let next = run(&fixture.server, format!("{command} {number}{}\r\n", "x".repeat(60)));
            assert_eq!(next, Next::Read, "{command} {number}");
        }
    }
    let (_, progress) = fixture.feed(b"CONFIG SET maxmemory-clients 1\r\n");
    assert_eq!(progress.next, Next::Read);
    assert_eq!(run(&fixture.server, "PING\r\n".to_owned()), Next::Control(Control::Close));
}

#[test]
fn a_client_with_unread_messages_is_disconnected_at_the_soft_limit() {
    let mut fixture = Fixture::new();
    let mut subscriber = fixture.server.connect(local_peer(7)).expect("accepted");
    fixture.server.execute(&mut subscriber, b"subscribe news\r\n", &mut Vec::new(), true);
    let limits = b"pubsub 0 10 2";
    fixture.feed(&encode(&[b"CONFIG", b"SET", b"client-output-buffer-limit", limits]));
    let now_ms = steady_ms();
    fixture.run("PUBLISH news something");
    assert!(fixture.server.dismiss(now_ms + 1000).is_empty());
    assert_eq!(fixture.server.dismiss(now_ms + 60_000), [subscriber.id()]);
}

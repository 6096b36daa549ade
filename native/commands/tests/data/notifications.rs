//! The keyspace events that commands send.

use ferric_server::testing::{Fixture, encode, local_peer};

/// Runs commands and returns the events that a subscriber receives, each with its key.
fn events(wanted: &str, lines: &[&str]) -> Vec<String> {
    let mut fixture = Fixture::asynchronous();
    let mut listener = fixture.server.connect(local_peer(7)).expect("accepted");
    let mut out = Vec::new();
    let subscribe = encode(&[b"PSUBSCRIBE", b"__keyevent@*"]);
    fixture.server.execute(&mut listener, &subscribe, &mut out, true);
    fixture.run(&format!("CONFIG SET notify-keyspace-events {wanted}"));
    lines.iter().for_each(|line| {
        fixture.run(line);
    });
    out.clear();
    fixture.server.execute(&mut listener, b"", &mut out, true);
    let text = String::from_utf8(out).expect("text");
    let messages = text.split("pmessage\r\n").skip(1);
    messages
        .map(|message| {
            let args: Vec<&str> = message.lines().skip(3).step_by(2).collect();
            format!("{} {}", args[0].trim_start_matches("__keyevent@"), args[1])
        })
        .collect()
}

#[test]
fn removing_the_last_element_sends_a_del_event() {
    let lines = ["RPUSH l a", "LPOP l", "SADD s a", "SREM s a", "HSET h f v", "HDEL h f"];
    assert_eq!(
        events("EA", &lines),
        [
            "0__:rpush l",
            "0__:lpop l",
            "0__:del l",
            "0__:sadd s",
            "0__:srem s",
            "0__:del s",
            "0__:hset h",
            "0__:hdel h",
            "0__:del h",
        ]
    );
}

#[test]
fn events_of_a_transaction_come_in_order_when_it_is_committed() {
    let lines = [
        "SET a 1",
        "MULTI",
        "SET b 1",
        "PUBLISH __keyevent@here x",
        "RENAME b a",
        "SELECT 3",
        "INCR n",
        "EXEC",
        "MULTI",
        "SET b 1",
        "DISCARD",
    ];
    assert_eq!(
        events("En$g", &lines),
        [
            "0__:new a",
            "0__:set a",
            "0__:set b",
            "here x",
            "0__:new a",
            "0__:rename_from b",
            "0__:rename_to a",
            "3__:new n",
            "3__:incrby n",
        ]
    );
}

#[test]
fn a_key_recreated_in_a_transaction_sends_a_new_event() {
    let lines = ["SET a 1", "MULTI", "SET a 2", "DEL a", "SET a 3", "EXEC"];
    let expected = ["new a", "set a", "set a", "del a", "new a", "set a"];
    let events = events("En$g", &lines);
    let events: Vec<&str> = events.iter().map(|event| &event["0__:".len()..]).collect();
    assert_eq!(events, expected);
}

#[test]
fn a_trimming_xadd_sends_xtrim_after_xadd() {
    let reported = |trim: &str| {
        let add = format!("XADD s {trim} 9-1 f v");
        events("Et", &["XADD s 1-1 f v", "XADD s 2-1 f v", &add]).split_off(2)
    };
    for trim in ["MAXLEN 0", "MAXLEN = 1", "MAXLEN ~ 0", "MINID 2"] {
        assert_eq!(reported(trim), ["0__:xadd s", "0__:xtrim s"], "{trim}");
    }
    for trim in ["MAXLEN 3", "MAXLEN ~ 1", "MINID 1", "NOMKSTREAM"] {
        assert_eq!(reported(trim), ["0__:xadd s"], "{trim}");
    }
}

#[test]
fn only_enabled_events_are_sent() {
    let lines = ["SET a 1 PX 1000", "GET none", "DEL a none", "RPUSH l a"];
    assert_eq!(events("KA", &lines).len(), 0);
    assert_eq!(events("A", &lines).len(), 0);
    assert_eq!(events("Eg", &lines), ["0__:expire a", "0__:del a"]);
    assert_eq!(events("Em", &lines), ["0__:keymiss none"]);
}

#[test]
fn lmovem_sends_one_push_event_and_one_pop_event() {
    let lines =
        ["RPUSH a 1 2", "LMOVEM a b LEFT LEFT EXACTLY 3 OBO", "LMOVEM a b RIGHT LEFT COUNT 2 OBO"];
    assert_eq!(events("EA", &lines), ["0__:rpush a", "0__:lpush b", "0__:rpop a", "0__:del a"]);
}

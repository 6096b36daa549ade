//! ACL rules: a user that ACL SETUSER accepts is listed with rules that recreate the same user.
//!
//! The input is the rules, separated by 0xff bytes.

#![no_main]

use std::cell::RefCell;
use std::sync::Arc;

use ferric_engine::Options;
use ferric_engine::io::sim::SimIo;
use ferric_resp::Value;
use ferric_server::clients::{Peer, Transport};
use ferric_server::options::ServerOptions;
use ferric_server::server::Server;
use ferric_server::session::Session;
use libfuzzer_sys::fuzz_target;

/// A server on a simulated disk, and a client.
fn server() -> (Server, Session) {
    let mut options = Options::new("store", Arc::new(SimIo::new()));
    (options.segment_size, options.writes_zeros) = (1 << 22, false);
    let server = ferric_server::open(options, ServerOptions::default()).expect("a new store");
    let (address, local) = ("127.0.0.1:1".to_owned(), "127.0.0.1:2".to_owned());
    let peer = Peer { address, local, transport: Transport::Tcp, loopback: true };
    let session = server.connect(peer).expect("accepted");
    (server, session)
}

thread_local! {
    static SERVER: RefCell<(Server, Session)> = RefCell::new(server());
}

fn call(words: &[&[u8]]) -> Value {
    SERVER.with_borrow_mut(|(server, session)| {
        let mut out = Vec::new();
        server.call(session, words, &mut out, true);
        Value::parse(&out).expect("RESP").expect("a whole reply").0
    })
}

/// The rules that ACL LIST shows for the user `name`.
fn rules(name: &[u8]) -> Vec<u8> {
    let Value::Array(users) = call(&[b"ACL", b"LIST"]) else { panic!("no list") };
    let prefix = [b"user ", name, b" "].concat();
    let mut lines = users.into_iter().filter_map(|user| match user {
        Value::Bulk(line) => line.strip_prefix(&prefix[..]).map(<[u8]>::to_vec),
        _ => None,
    });
    lines.next().expect("the user")
}

fn make(name: &[u8], rules: &[&[u8]]) -> bool {
    call(&[b"ACL", b"DELUSER", name]);
    let command: [&[u8]; 3] = [b"ACL", b"SETUSER", name];
    call(&[&command[..], rules].concat()) == Value::Simple(b"OK".to_vec())
}

fuzz_target!(|data: &[u8]| {
    let given: Vec<&[u8]> = data.split(|byte| *byte == 0xff).collect();
    if !make(b"a", &given) {
        return;
    }
    let written = rules(b"a");
    let words: Vec<&[u8]> = written.split(|byte| *byte == b' ').collect();
    assert!(make(b"b", &words), "{}", written.escape_ascii());
    assert_eq!(rules(b"b"), written);
    call(&[b"ACL", b"DRYRUN", b"a", b"MGET", b"key", b"other"]);
    call(&[b"ACL", b"DRYRUN", b"a", b"PSUBSCRIBE", b"channel*"]);
});

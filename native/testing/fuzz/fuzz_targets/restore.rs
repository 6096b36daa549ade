//! RESTORE of any payload with a valid checksum: it is rejected, or becomes a value that
//! round-trips through DUMP and RESTORE.

#![no_main]

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Durability, Options};
use ferric_rdb::payload;
use ferric_resp::Value;
use ferric_server::clients::{Peer, Transport};
use ferric_server::options::ServerOptions;
use ferric_server::server::Server;
use ferric_server::session::Session;
use libfuzzer_sys::fuzz_target;

/// A server on a simulated disk, and a client.
fn server() -> (Server, Session) {
    let durability = Durability::Async { interval: Duration::from_secs(3600) };
    let settings = ServerOptions { durability, ..ServerOptions::default() };
    let mut options = Options::new("store", Arc::new(SimIo::new()));
    (options.shards, options.durability) = (2, durability);
    (options.segment_size, options.writes_zeros) = (1 << 22, false);
    let server = ferric_server::open(options, settings).expect("a new store");
    let (address, local) = ("127.0.0.1:1".to_owned(), "127.0.0.1:2".to_owned());
    let peer = Peer { address, local, transport: Transport::Tcp, loopback: true };
    let session = server.connect(peer).expect("accepted");
    (server, session)
}

thread_local! {
    static SERVER: RefCell<(Server, Session)> = RefCell::new(server());
}

fn call(words: &[&[u8]]) -> Value {
    let mut input = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        input.extend(format!("${}\r\n", word.len()).into_bytes());
        input.extend_from_slice(word);
        input.extend_from_slice(b"\r\n");
    }
    SERVER.with_borrow_mut(|(server, session)| {
        let mut out = Vec::new();
        server.execute(session, &input, &mut out, true);
        Value::parse(&out).expect("RESP").expect("a whole reply").0
    })
}

fn dump(key: &[u8]) -> Vec<u8> {
    match call(&[b"DUMP", key]) {
        Value::Bulk(payload) => payload,
        other => panic!("{other:?}"),
    }
}

fuzz_target!(|data: &[u8]| {
    let sealed = payload::seal_bytes(data.to_vec());
    let ok = Value::Simple(b"OK".to_vec());
    if call(&[b"RESTORE", b"a", b"0", &sealed, b"REPLACE"]) != ok
        || call(&[b"EXISTS", b"a"]) == Value::Integer(0)
    {
        return;
    }
    let first = dump(b"a");
    assert_eq!(call(&[b"RESTORE", b"b", b"0", &first, b"REPLACE"]), ok);
    let again = dump(b"b");
    // A copy of a hash table may iterate in a different order.
    if !matches!(first[0], 2 | 4 | 24) {
        assert_eq!(again, first);
    }
    assert_eq!(again.len(), first.len());
});

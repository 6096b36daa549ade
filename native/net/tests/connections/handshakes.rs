//! TLS ports and their handshakes.

use std::io::{ErrorKind, Write};

use ferric_server::testing::CapturedLog;

use crate::client::Client;
use crate::setup::{Setup, any_port, listening};
use crate::tls;

#[test]
fn handshakes_hold_up_no_established_client() {
    let setup = Setup::tls();
    assert_eq!(setup.call("PING"), "+PONG");
    let signing = setup.node().certifier.signing.lock().unwrap();
    let hello = |_| {
        let (socket, mut tls) = (Client::connect(&setup.address, None).unwrap(), tls::connection());
        tls.write_tls(&mut socket.socket()).unwrap();
        socket
    };
    let _burst: Vec<_> = (0..50).map(hello).collect();
    (0..100).for_each(|_| assert_eq!(setup.call("PING"), "+PONG"));
    drop(signing);
    setup.connect().ask("PING\n", "+PONG\n");
}

#[test]
fn a_client_without_tls_is_disconnected_and_the_log_says_why() {
    let setup = Setup::tls();
    let mut client = Client::connect(&setup.address, None).unwrap();
    let address = client.socket().local_addr().unwrap().as_socket().unwrap();
    client.send("*1\n$4\nPING\n");
    assert!(client.rest().starts_with('\x15'), "an alert");
    // The handshake thread logs the failure before it serves the next handshake.
    assert_eq!(setup.call("PING"), "+PONG");
    let lines = CapturedLog::start().lines_with(&format!("TLS handshake with {address} failed"));
    assert!(lines[0].ends_with("is the client configured for TLS?"), "{lines:?}");
}

#[test]
fn a_forged_record_ends_the_connection() {
    let setup = Setup::tls();
    let (client, id) = setup.identified();
    let record = [&[23, 3, 3, 0, 32][..], &[0; 32]].concat();
    client.socket().write_all(&record).unwrap();
    setup.await_gone(id);
}

#[test]
fn closing_a_port_ends_no_connection() {
    let setup = Setup::tcp();
    let (node, (socket, address)) = (setup.node(), listening(&any_port()));
    let kept = socket.try_clone().unwrap();
    let port = node.network.listen_tls(socket.into(), tls::options(&node.certifier)).unwrap();
    let mut client = Client::connect(&address, Some(tls::connection())).unwrap();
    client.ask("PING\n", "+PONG\n");
    port.close();
    assert_eq!(kept.accept().unwrap_err().kind(), ErrorKind::InvalidInput, "it does not listen");
    client.ask("PING\n", "+PONG\n");
}

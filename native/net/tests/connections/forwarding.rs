//! Cases specific to a follower's clients. The other files also run their cases through a follower.

use ferric_server::clients::Peer;
use ferric_server::testing::local_peer;

use crate::client::Client;
use crate::setup::{Setup, any_port};

fn remote_peer() -> Peer {
    Peer { address: "192.0.2.1:7".into(), loopback: false, ..local_peer(7) }
}

#[test]
fn the_leader_knows_the_address_of_a_forwarded_client() {
    let setup = Setup::forwarded();
    let plain = setup.nodes[1].listen(&any_port(), false);
    for mut client in [setup.connect(), Client::connect(&plain, None).unwrap()] {
        let (id, address) = (client.id(), client.socket().local_addr().unwrap());
        assert_eq!(setup.field(id, "addr"), address.as_socket().map(|it| it.to_string()));
    }
}

#[test]
fn the_leader_applies_protected_mode_to_a_forwarded_client() {
    let setup = Setup::forwarded();
    let leader = setup.node().listen(&any_port(), false);
    let introduction = setup.nodes[1].server.introduction(&remote_peer()).unwrap();
    let introduction = String::from_utf8(introduction).unwrap();
    let mut client = Client::connect(&leader, None).unwrap();
    client.send(&format!("{}\nSET a 1\n", introduction.trim_end()));
    assert!(client.rest().starts_with("-DENIED"));
    assert_eq!(setup.call("EXISTS a"), ":0");
}

#[test]
fn an_introduction_must_be_signed_and_come_first() {
    let setup = Setup::forwarded();
    let leader = setup.node().listen(&any_port(), false);
    let signed = String::from_utf8(setup.node().server.introduction(&local_peer(7)).unwrap());
    let mut client = Client::connect(&leader, None).unwrap();
    for line in ["FERRICSTORE.FORWARDED 127.0.0.1:7 1 guessed", signed.unwrap().trim_end()] {
        assert!(client.call(line).starts_with("-ERR unknown command"));
    }
    assert_ne!(setup.field(client.id(), "addr").unwrap(), "127.0.0.1:7");
}

#[test]
fn the_refusal_of_the_leader_reaches_a_forwarded_client() {
    let setup = Setup::forwarded();
    assert_eq!(setup.call("CONFIG SET maxclients 1"), "+OK");
    assert_eq!(setup.connect().rest(), "-ERR max number of clients reached\n");
}

//! The replies of the ports. `scripts/check discovery` tests them with real clients.

use std::sync::Arc;

use ferric_runtime::sync::Mutex;

use crate::base::options::ServerOptions;
use crate::node::discovery::{Discovery, Member, Members, Service};
use crate::node::gate::{Gate, Replica};
use crate::node::session::Session;
use crate::state::clients::Peer;
use crate::testing::{Fixture, local_peer};

const PLAIN: u16 = 1234;
const DATA: u16 = 6379;
const CLUSTER: u16 = 7379;
const SENTINEL: u16 = 26379;

fn server(password: Option<&str>, more: &[(&str, &str)]) -> Fixture {
    let ports = [
        ("redis-cluster-port", "7379"),
        ("sentinel-port", "26379"),
        ("sentinel-data-port", "6379"),
    ];
    let parameters = ports.iter().chain(more).map(|&(name, value)| (name.into(), value.into()));
    let options = ServerOptions {
        password: password.map(Into::into),
        parameters: parameters.collect(),
        ..ServerOptions::default()
    };
    Fixture::with(options, |_| {})
}

struct Client<'f>(&'f Fixture, Session);

fn peer(port: u16) -> Peer {
    Peer { local: format!("10.0.0.9:{port}"), ..local_peer(1) }
}

impl Client<'_> {
    fn of(fixture: &Fixture, port: u16) -> Client<'_> {
        Client(fixture, fixture.server.connect(peer(port)).expect("accepted"))
    }

    /// The reply, with spaces for its line ends.
    fn run(&mut self, line: &str) -> String {
        let (mut out, input) = (Vec::new(), format!("{line}\r\n"));
        self.0.server.execute(&mut self.1, input.as_bytes(), &mut out, true);
        String::from_utf8_lossy(&out).replace("\r\n", " ")
    }

    /// Each reply must contain its text.
    fn expect(&mut self, cases: &[(&str, &str)]) {
        for (command, part) in cases {
            let reply = self.run(command);
            assert!(reply.contains(part), "{command}: {reply}");
        }
    }
}

/// Three nodes on the hosts `a`, `b` and `c`, as `a` sees them.
struct Nodes {
    /// The leader, and a node that is down.
    state: Mutex<(Option<usize>, Option<usize>)>,
    is_finalized: bool,
}

impl Nodes {
    fn join(fixture: &Fixture, leader: usize, is_finalized: bool) -> Arc<Nodes> {
        let nodes = Arc::new(Nodes { state: Mutex::new((Some(leader), None)), is_finalized });
        fixture.server.set_gate(Arc::clone(&nodes) as _);
        fixture.server.enable_forwarding(5000);
        nodes
    }
}

impl Gate for Nodes {
    fn serves(&self) -> bool {
        self.state.lock().0 == Some(0)
    }

    fn leader(&self) -> Option<String> {
        None
    }

    fn is_finalized(&self) -> bool {
        self.is_finalized
    }

    fn replicas(&self) -> Vec<Replica> {
        let replica = |(address, announced): (&str, &str)| Replica {
            address: address.into(),
            announced: announced.into(),
            synced: 8,
            idle_ms: 0,
        };
        let replicas = [("b:0", "pub 6379 7379 26379 6380"), ("c:1234", "c 0 0 0 6380")];
        replicas.into_iter().filter(|_| self.serves()).map(replica).collect()
    }

    fn members(&self) -> Option<Members> {
        let (leader, down) = *self.state.lock();
        let member = |(index, host): (usize, &str)| Member {
            identity: host.into(),
            announced: format!("{host} 6379 7379 26379"),
            is_leader: leader == Some(index),
            is_reachable: down != Some(index),
        };
        let nodes = ["a", "b", "c"].into_iter().enumerate().map(member).collect();
        Some(Members { epoch: 7, nodes })
    }
}

#[test]
fn the_ordinary_port_stays_standalone() {
    let fixture = server(None, &[]);
    Client::of(&fixture, PLAIN).expect(&[
        ("CLUSTER SLOTS", "cluster support disabled"),
        ("CLUSTER MEET a 1", "cluster support disabled"),
        ("ASKING", "cluster support disabled"),
        ("SENTINEL masters", "unknown command 'SENTINEL', with args beginning with: 'masters'"),
        ("INFO cluster", "cluster_enabled:0"),
        ("HELLO", "standalone"),
        ("MSET a 1 b 2", "+OK"),
        ("SELECT 1", "+OK"),
    ]);
}

#[test]
fn a_single_server_has_all_slots_at_the_address_that_the_client_used() {
    let fixture = server(None, &[]);
    let mut client = Client::of(&fixture, CLUSTER);
    let id = client.run("CLUSTER MYID")[4..44].to_owned();
    client.expect(&[
        ("CLUSTER SLOTS", &format!("*1 *3 :0 :16383 *4 $8 10.0.0.9 :7379 $40 {id} *0 ")),
        (
            "CLUSTER NODES",
            &format!("{id} 10.0.0.9:7379@0 myself,master - 0 0 1 connected 0-16383\n"),
        ),
        ("CLUSTER SHARDS", "$4 port :7379 $2 ip $8 10.0.0.9"),
        ("CLUSTER INFO", "cluster_state:ok"),
        (&format!("CLUSTER REPLICAS {id}"), "*0"),
        ("CLUSTER REPLICAS x", "Unknown node x"),
        ("CLUSTER KEYSLOT foo", ":12182"),
        ("MSET {foo}1 1 {foo}2 2", "+OK"),
        ("SET bar 1", "+OK"),
        ("CLUSTER COUNTKEYSINSLOT 12182", ":2"),
        ("CLUSTER GETKEYSINSLOT 12182 1", "*1 $6 {foo}"),
        ("CLUSTER COUNTKEYSINSLOT 16384", "Invalid slot"),
        ("CLUSTER FAILOVER", "bin/ferricstore cluster"),
        ("READONLY", "+OK"),
        ("READWRITE", "+OK"),
        ("INFO", "redis_mode:cluster"),
        ("INFO", "cluster_enabled:1"),
        ("HELLO", "$4 mode $7 cluster $4 role $6 master"),
    ]);
}

#[test]
fn info_and_hello_name_the_zone_while_one_is_set() {
    let fixture = server(None, &[("availability-zone", "east")]);
    Client::of(&fixture, CLUSTER).expect(&[
        ("INFO server", " availability_zone:east "),
        ("HELLO 2", "*16 $6 server"),
        (r#"CONFIG SET availability-zone "a\r\nrole:x""#, "must be a line of text"),
        ("HELLO 3", "$17 availability_zone $4 east "),
        (r#"CONFIG SET availability-zone """#, "+OK"),
        ("INFO server", " availability_zone: "),
        ("HELLO 3", "%7 $6 server"),
    ]);
}

#[test]
fn announced_addresses_replace_the_real_ones() {
    let announced = [
        ("announce-host", "store.example"),
        ("announce-sentinel-data-port", "1"),
        ("announce-redis-cluster-port", "2"),
        ("redis-cluster-tls", "yes"),
    ];
    let fixture = server(None, &announced);
    let shards = ("CLUSTER SHARDS", "tls-port :2 $2 ip $13 store.example");
    Client::of(&fixture, CLUSTER).expect(&[shards]);
    let address = ("SENTINEL get-master-addr-by-name mymaster", "*2 $13 store.example $1 1 ");
    Client::of(&fixture, SENTINEL).expect(&[address]);
}

#[test]
fn the_cluster_port_has_one_database_and_one_slot_for_each_request() {
    let fixture = server(None, &[]);
    Client::of(&fixture, CLUSTER).expect(&[
        ("SELECT 0", "+OK"),
        ("SELECT 1", "-ERR SELECT is not allowed in cluster mode"),
        ("ONCE id 9 MOVE a 1", "-ERR MOVE is not allowed"),
        ("COPY a {a}2 DB 1", "-ERR Copying to another database is not allowed"),
        ("ONCE id 9 SELECT", "wrong number of arguments for 'select'"),
        ("ONCE id 9 COPY a", "wrong number of arguments for 'copy'"),
        ("ONCE id 9 SPUBLISH", "wrong number of arguments for 'spublish'"),
        ("MGET a b", "-CROSSSLOT"),
        ("ONCE id 9 DEL a b", "-CROSSSLOT"),
        ("SSUBSCRIBE a b", "-CROSSSLOT"),
        ("MULTI", "+OK"),
        ("SET a 1", "+QUEUED"),
        ("SET b 1", "+QUEUED"),
        ("EXEC", "-CROSSSLOT"),
        ("DBSIZE", ":0"),
    ]);
}

#[test]
fn a_follower_redirects_to_the_leader_and_calls_itself_a_replica() {
    let fixture = server(None, &[]);
    let nodes = Nodes::join(&fixture, 1, true);
    let mut client = Client::of(&fixture, CLUSTER);
    client.expect(&[
        ("GET foo", "-MOVED 12182 b:7379 "),
        ("CLUSTER COUNTKEYSINSLOT 5", "-MOVED 5 b:7379 "),
        ("READONLY", "+OK"),
        ("ONCE id 9 INCR foo", "-MOVED 12182 b:7379 "),
        ("CLUSTER SLOTS", "*1 *5 :0 :16383 *4 $1 b :7379"),
        ("CLUSTER NODES", "a:7379@0 myself,slave "),
        ("ROLE", "*5 $5 slave $1 b :7379 $9 connected"),
        ("INFO replication", "role:slave master_host:b master_port:7379 master_link_status:up"),
        ("HELLO", "$4 role $7 replica"),
    ]);
    let mut monitored = Client::of(&fixture, DATA);
    monitored.expect(&[("ROLE", "slave $1 b :6379")]);
    assert!(monitored.1.is_readonly());
    let get = ferric_commands::table::lookup(b"get").expect("a command");
    assert_eq!(
        crate::execution::redirect::check_slots(&fixture.server, &client.1, get, &[b"GET", b"foo"]),
        Ok(())
    );
    Client::of(&fixture, PLAIN).expect(&[("INFO", "role:master"), ("INFO", "role:follower")]);
    *nodes.state.lock() = (None, Some(1));
    client.expect(&[
        ("CLUSTER INFO", "cluster_state:fail"),
        ("CLUSTER NODES", "b:7379@0 master,fail"),
    ]);
    *nodes.state.lock() = (Some(0), Some(1));
    client.expect(&[("CLUSTER SLOTS", "*1 *4 :0 :16383 *4 $1 a :7379"), ("ROLE", "master")]);
}

#[test]
fn a_sentinel_needs_no_password_of_the_store_and_gives_no_access_to_it() {
    let fixture = server(Some("secret"), &[("sentinel-masters", "one two")]);
    let mut client = Client::of(&fixture, SENTINEL);
    client.expect(&[
        ("SENTINEL get-master-addr-by-name two", "*2 $8 10.0.0.9 $4 6379 "),
        ("SENTINEL get-master-addr-by-name mymaster", "*-1"),
        ("SENTINEL master mymaster", "No such master"),
        ("SENTINEL masters", "*2 *20 $4 name $3 one"),
        ("SENTINEL ckquorum one", "+OK"),
        ("SENTINEL failover one", "only reports"),
        ("SENTINEL nosuch", "unknown subcommand"),
        ("ROLE", "*2 $8 sentinel *2 $3 one $3 two"),
        ("INFO", "master1:name=two,status=ok,address=10.0.0.9:6379,slaves=0,sentinels=1"),
        ("HELLO 3", "$8 sentinel"),
        ("AUTH secret", "+OK"),
        (&format!("SUBSCRIBE {}", "x".repeat(257)), "at most 64"),
        ("PSUBSCRIBE *", "psubscribe"),
    ]);
    for command in ["GET a", "CONFIG GET *", "CLIENT LIST", "MULTI", "PUBLISH a b", "MONITOR"] {
        client.expect(&[(command, "-ERR unknown command")]);
    }
    let mut writer = Client::of(&fixture, PLAIN);
    writer.expect(&[("AUTH secret", "+OK"), ("PUBLISH private text", ":0")]);
}

#[test]
fn a_sentinel_password_is_the_only_one_on_its_port() {
    let fixture = server(None, &[("sentinel-password", "watch")]);
    Client::of(&fixture, SENTINEL).expect(&[
        ("SENTINEL masters", "-NOAUTH"),
        ("HELLO 3", "-NOAUTH"),
        ("AUTH wrong", "-WRONGPASS"),
        ("HELLO 3 AUTH anyone watch", "$8 sentinel"),
        ("SENTINEL masters", "mymaster"),
    ]);
    let shown = Client::of(&fixture, PLAIN).run("CONFIG GET sentinel-password");
    assert!(!shown.contains("watch"), "{shown}");
}

#[test]
fn a_sentinel_publishes_a_failover() {
    let fixture = server(None, &[]);
    let nodes = Nodes::join(&fixture, 1, true);
    let (mut listener, mut client) =
        (Client::of(&fixture, SENTINEL), Client::of(&fixture, SENTINEL));
    listener.run("PSUBSCRIBE *");
    let mut events_after = |state| {
        *nodes.state.lock() = state;
        fixture.server.publish_sentinel_events();
        listener.run("")
    };
    assert_eq!(events_after((Some(1), None)), "");
    assert!(events_after((None, Some(1))).ends_with("+sdown $22 master mymaster b 6379 "));
    client.expect(&[("SENTINEL master mymaster", "s_down,master")]);
    let switched = events_after((Some(2), Some(1)));
    assert!(switched.contains("+switch-master $22 mymaster b 6379 c 6379 "), "{switched}");
    assert!(switched.contains("+slave $37 slave a:6379 a 6379 @ mymaster c 6379 "), "{switched}");
    assert!(events_after((Some(2), None)).contains("-sdown $37 slave b:6379 b 6379 @ mymaster c"));
    assert_eq!(events_after((Some(2), None)), "");
    client.expect(&[
        ("SENTINEL get-master-addr-by-name mymaster", "*2 $1 c $4 6379 "),
        ("SENTINEL replicas mymaster", "*2 *22 "),
        ("SENTINEL sentinels mymaster", "$1 c $4 port $5 26379"),
    ]);
}

#[test]
fn a_node_that_is_cut_off_names_no_master() {
    let fixture = server(None, &[]);
    let nodes = Nodes::join(&fixture, 0, true);
    let expect = |part| {
        Client::of(&fixture, CLUSTER).expect(&[("CLUSTER SLOTS", part)]);
        Client::of(&fixture, SENTINEL).expect(&[
            ("SENTINEL master mymaster", part),
            ("SENTINEL get-master-addr-by-name mymaster", part),
        ]);
    };
    *nodes.state.lock() = (None, None);
    fixture.server.review_leader(1000);
    expect("$1 a ");
    fixture.server.review_leader(6000);
    expect("-CLUSTERDOWN");
    *nodes.state.lock() = (Some(0), None);
    expect("$1 a ");
}

#[test]
fn a_cluster_that_is_not_finalized_refuses_these_ports() {
    let fixture = server(None, &[]);
    Nodes::join(&fixture, 0, false);
    let refused =
        [PLAIN, CLUSTER, SENTINEL, DATA].map(|it| fixture.server.check_service(&peer(it)).is_err());
    assert_eq!(refused, [false, true, true, true]);
}

#[test]
fn replicas_are_listed_with_a_port_that_the_client_can_use() {
    let fixture = server(None, &[]);
    Nodes::join(&fixture, 0, true);
    for (port, role, info) in [
        (PLAIN, "*2 *3 $1 b $4 6380 $1 8 *3 $1 c $4 1234 ", "slave0:ip=b,port=6380,"),
        (DATA, "*1 *3 $3 pub $4 6379 ", "connected_slaves:1 slave0:ip=pub,port=6379,"),
        (CLUSTER, "*1 *3 $3 pub $4 7379 ", "connected_slaves:1 slave0:ip=pub,port=7379,"),
    ] {
        Client::of(&fixture, port).expect(&[("ROLE", role), ("INFO replication", info)]);
    }
}

#[test]
fn a_sentinel_accepts_tracking_and_reports_no_key_of_the_store() {
    let fixture = server(None, &[]);
    let mut sentinel = Client::of(&fixture, SENTINEL);
    sentinel.expect(&[
        ("HELLO 3", "sentinel"),
        ("CLIENT TRACKING ON OPTIN", "+OK"),
        ("CLIENT TRACKING ON BCAST", "+OK"),
        ("CLIENT TRACKING MAYBE", "-ERR syntax"),
        ("CLIENT NO-EVICT ON", "+OK"),
        ("CLIENT NO-TOUCH ON", "+OK"),
    ]);
    Client::of(&fixture, PLAIN).run("SET secret 1");
    assert_eq!(sentinel.run("PING"), "+PONG ");
}

#[test]
fn the_data_port_needs_no_sentinel_unless_it_is_left_to_its_default() {
    for (name, value, expected) in [
        ("sentinel-data-port", "6383", Service::Monitored),
        ("sentinel-port", "26379", Service::Monitored),
        ("port", "6383", Service::Standalone),
    ] {
        let parameters = vec![(name.into(), value.into())];
        let discovery = Discovery::new(&ServerOptions { parameters, ..ServerOptions::default() });
        assert_eq!(discovery.service_of(&peer(6383)), expected, "{name}");
    }
}

#[test]
fn a_change_of_the_default_user_leaves_sentinel_subscribers_connected() {
    let fixture = server(None, &[]);
    let mut subscriber = Client::of(&fixture, SENTINEL);
    assert!(subscriber.run("SUBSCRIBE +switch-master").ends_with(":1 "));
    assert_eq!(Client::of(&fixture, PLAIN).run("ACL SETUSER default reset"), "+OK ");
    assert!(!subscriber.1.is_closing());
}

#[test]
fn logins_on_the_sentinel_port_are_audited() {
    let fixture = server(None, &[("sentinel-password", "word")]);
    fixture.server.audit().turn_on();
    Client::of(&fixture, SENTINEL).run("AUTH wrong\r\nAUTH word");
    let events = fixture.server.audit().take();
    let of_port = events.iter().filter(|it| it.text.contains(" port=sentinel"));
    let verbs: Vec<_> = of_port.filter_map(|it| it.text.split(' ').next()).collect();
    assert_eq!(verbs, ["denied", "accepted"]);
}

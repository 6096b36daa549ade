//! Server fixtures for the test cases.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_net::{Host, Network, Options};
use ferric_server::Server;
use ferric_server::gate::Gate;
use ferric_server::testing::{CapturedLog, Fixture};
use ferric_test_support::RedisServer;
pub use ferric_test_support::{TIMEOUT, eventually};
use socket2::{SockAddr, Socket, Type};

use crate::client::Client;
use crate::tls::{self, Trusting};

/// The release's socket buffer size. Larger buffers would hide a server that does not read.
pub const SOCKET_BUFFER: usize = 64 << 10;

#[derive(Default)]
pub struct RecordingHost {
    pub shutdowns: AtomicUsize,
}

impl Host for RecordingHost {
    fn shut_down(&self) {
        self.shutdowns.fetch_add(1, Ordering::SeqCst);
    }

    fn failed(&self) {
        panic!("a thread has failed");
    }

    fn after_commands(&self) {}
}

/// A server with a single event loop, so that a test notices anything that blocks the loop.
pub struct Node {
    pub network: Network,
    pub server: Arc<Server>,
    pub host: Arc<RecordingHost>,
    pub disk: SimIo,
    pub certifier: Arc<Trusting>,
}

impl Node {
    fn start(gate: Option<Role>) -> Node {
        Node::with_threads(gate, 1)
    }

    pub fn with_threads(gate: Option<Role>, threads: usize) -> Node {
        CapturedLog::start();
        let Fixture { server, disk, session } = Fixture::new();
        drop(session);
        if let Some(gate) = gate {
            server.set_gate(Arc::new(gate));
        }
        let (server, host) = (Arc::new(server), Arc::new(RecordingHost::default()));
        let options = Options { threads, send_timeout: Duration::from_millis(100) };
        let network = Network::start(Arc::clone(&server), Arc::clone(&host) as _, options).unwrap();
        Node { network, server, host, disk, certifier: Arc::default() }
    }

    pub fn listen(&self, address: &SockAddr, tls: bool) -> SockAddr {
        let (socket, address) = listening(address);
        if tls {
            self.network.listen_tls(socket.into(), tls::options(&self.certifier)).unwrap();
        } else {
            self.network.listen(socket.into()).unwrap();
        }
        address
    }

    /// Blocks every disk call until the result is dropped.
    pub fn stop_disk(&self) -> mpsc::Sender<()> {
        let (stopper, stopped) = mpsc::channel();
        self.disk.on_call(Box::new(move |_, _| _ = stopped.recv()));
        stopper
    }
}

pub fn any_port() -> SockAddr {
    SocketAddr::from(([127, 0, 0, 1], 0)).into()
}

pub fn listening(address: &SockAddr) -> (Socket, SockAddr) {
    let socket = Socket::new(address.domain(), Type::STREAM, None).unwrap();
    socket.set_nonblocking(true).unwrap();
    socket.set_recv_buffer_size(SOCKET_BUFFER).unwrap();
    socket.set_send_buffer_size(SOCKET_BUFFER).unwrap();
    if !address.is_unix() {
        socket.set_tcp_nodelay(true).unwrap();
    }
    socket.bind(address).unwrap();
    socket.listen(1024).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

/// The leader's address; `None` on the leader.
pub struct Role(Option<String>);

impl Gate for Role {
    fn serves(&self) -> bool {
        self.0.is_none()
    }

    fn leader(&self) -> Option<String> {
        self.0.clone()
    }

    fn sign(&self, claim: &str) -> Option<String> {
        Some(format!("signed-{}", claim.len()))
    }
}

/// A server and the transport to reach it.
pub struct Setup {
    /// The node that executes the commands comes first. Empty with Redis.
    pub nodes: Vec<Node>,
    pub address: SockAddr,
    is_tls: bool,
    redis: Option<RedisServer>,
    /// Observes the other clients.
    admin: RefCell<Option<Client>>,
}

impl Setup {
    fn new(nodes: Vec<Node>, address: SockAddr, is_tls: bool) -> Setup {
        Setup { nodes, address, is_tls, redis: None, admin: RefCell::default() }
    }

    fn single(address: &SockAddr, is_tls: bool) -> Setup {
        let node = Node::start(None);
        let address = node.listen(address, is_tls);
        Setup::new(vec![node], address, is_tls)
    }

    pub fn tcp() -> Setup {
        Setup::single(&any_port(), false)
    }

    pub fn unix() -> Setup {
        Setup::single(&SockAddr::unix(socket_path()).unwrap(), false)
    }

    pub fn tls() -> Setup {
        Setup::single(&any_port(), true)
    }

    /// TLS to a follower, which forwards to the leader.
    pub fn forwarded() -> Setup {
        let leader = Node::start(Some(Role(None)));
        let port = leader.listen(&any_port(), false).as_socket().unwrap();
        let follower = Node::start(Some(Role(Some(port.to_string()))));
        let address = follower.listen(&any_port(), true);
        Setup::new(vec![leader, follower], address, true)
    }

    pub fn redis() -> Setup {
        let redis = RedisServer::start(&[]);
        let mut setup = Setup::new(Vec::new(), SockAddr::unix(redis.socket()).unwrap(), false);
        setup.redis = Some(redis);
        setup
    }

    pub fn node(&self) -> &Node {
        &self.nodes[0]
    }

    pub fn connect(&self) -> Client {
        Client::connect(&self.address, self.is_tls.then(tls::connection)).unwrap()
    }

    /// A new client and its id.
    pub fn identified(&self) -> (Client, u64) {
        let mut client = self.connect();
        let id = client.id();
        (client, id)
    }

    /// Runs a command on a connection of its own; see [`Client::call`].
    pub fn call(&self, command: &str) -> String {
        self.admin.borrow_mut().get_or_insert_with(|| self.connect()).call(command)
    }

    /// A field of the client's line in `CLIENT LIST`; `None` if it is not listed.
    pub fn field(&self, id: u64, name: &str) -> Option<String> {
        let line = self.call(&format!("CLIENT LIST ID {id}"));
        let value = |field: &str| Some(field.strip_prefix(name)?.strip_prefix('=')?.to_owned());
        line.split_whitespace().find_map(value)
    }

    pub fn number(&self, id: u64, name: &str) -> usize {
        self.field(id, name).expect("it is connected").parse().unwrap()
    }

    pub fn await_command(&self, id: u64, command: &str) {
        eventually(command, || self.field(id, "cmd").unwrap() == command);
    }

    pub fn await_blocked(&self, id: u64) {
        eventually("it is blocked", || self.field(id, "flags").unwrap().contains('b'));
    }

    pub fn await_output(&self, id: u64) {
        eventually("replies wait for it", || self.number(id, "omem") > 0);
    }

    pub fn await_gone(&self, id: u64) {
        eventually("it is gone", || self.field(id, "id").is_none());
    }

    /// Disconnects a client by `cause`, and checks that the log names it and gives `reason`.
    pub fn expect_disconnect(&self, id: u64, reason: &str, cause: impl FnOnce()) {
        let address = self.field(id, "addr").unwrap();
        cause();
        self.await_gone(id);
        if self.redis.is_none() {
            let is_logged = || {
                let lines = CapturedLog::start().lines_with(&format!("id={id} addr={address}:"));
                lines.iter().any(|line| line.contains(reason))
            };
            eventually(reason, is_logged);
        }
    }
}

impl Drop for Setup {
    fn drop(&mut self) {
        if let Some(path) = self.address.as_pathname() {
            let _ = std::fs::remove_file(path);
        }
    }
}

fn socket_path() -> PathBuf {
    static COUNT: AtomicUsize = AtomicUsize::new(0);
    let number = COUNT.fetch_add(1, Ordering::SeqCst);
    std::env::temp_dir().join(format!("ferric-net-{}-{number}", std::process::id()))
}

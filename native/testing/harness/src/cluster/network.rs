//! Nodes with their own addresses, and links between them that can be cut.
//!
//! The program re-executes itself in private network, mount and PID namespaces. They disappear
//! however it exits, so nothing is left on the machine. Inside them each node has its own network
//! namespace, connected by a bridge.
//!
//! A link is cut by giving one end a neighbor entry with an unused MAC address for the other. Its
//! packets are then dropped silently, as with a broken switch, and the opposite direction is
//! unaffected.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Command, ExitStatus};

use super::Failure;
use crate::server::free_port;
use crate::server::process::killed_with_parent;

/// Number of nodes in a cluster.
pub const NODES: usize = 3;

/// Environment variable that is set inside the namespaces. Its value is the scratch directory.
const INSIDE_VAR: &str = "FERRIC_HARNESS_CLUSTER";

const NAMESPACES: [&str; 6] =
    ["--net", "--mount", "--pid", "--fork", "--kill-child=KILL", "--mount-proc"];

/// Last octet of the clients' address in `10.77.0.x`. The nodes count from 1.
const CLIENTS: u8 = 100;
/// Last byte of a MAC address that no interface has.
const UNUSED_MAC: u8 = 0xff;

/// The scratch directory, if this process runs inside the namespaces.
pub fn inside() -> Option<String> {
    std::env::var(INSIDE_VAR).ok()
}

/// Re-executes this program, with the same arguments, in private namespaces.
///
/// # Errors
/// The reason why the machine does not allow it.
pub fn enter(scratch: &Path) -> Result<ExitStatus, String> {
    for tool in ["unshare", "nsenter", "ip"] {
        let found = Command::new(tool).arg("-V").output();
        found.map_err(|error| format!("{tool}, of util-linux or iproute2, is missing: {error}"))?;
    }
    let trial = Command::new("unshare").args(NAMESPACES).arg("true").output();
    let trial = trial.map_err(|error| error.to_string())?;
    if !trial.status.success() {
        let why = String::from_utf8_lossy(&trial.stderr);
        return Err(format!("no namespaces, which take root: {}", why.trim_end()));
    }
    let program = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = killed_with_parent(Path::new("unshare"));
    command
        .args(NAMESPACES)
        .arg(program)
        .args(std::env::args_os().skip(1))
        .env(INSIDE_VAR, scratch);
    command.status().map_err(|error| error.to_string())
}

/// A node's address and ports.
#[derive(Debug, Clone, Copy)]
pub struct Endpoint {
    /// Its address.
    pub ip: IpAddr,
    /// The client port.
    pub port: u16,
    /// The HTTP port.
    pub health: u16,
    /// The port for the other nodes.
    pub cluster: u16,
    /// The number of its namespace, if it has one.
    namespace: Option<usize>,
}

impl Endpoint {
    /// Free loopback ports.
    pub(super) fn loopback() -> Result<Endpoint, Failure> {
        let port = || free_port().map_err(Failure::io("free port"));
        let ip = IpAddr::V4(Ipv4Addr::LOCALHOST);
        Ok(Endpoint { ip, port: port()?, health: port()?, cluster: port()?, namespace: None })
    }

    /// The address for clients.
    pub fn clients(&self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }

    /// The addresses that the node binds: its own, and loopback for local clients.
    pub(super) fn bind(&self) -> String {
        let own = self.ip.to_string();
        if self.ip.is_loopback() { own } else { format!("{own}, 127.0.0.1") }
    }

    /// A command that runs `program` in the node's namespace. The process dies with the thread that
    /// starts it.
    pub fn command(&self, program: &Path) -> Command {
        match self.namespace {
            None => killed_with_parent(program),
            Some(number) => {
                let mut command = killed_with_parent(Path::new("nsenter"));
                command.arg(format!("--net=/run/netns/{}", name(number))).arg("--").arg(program);
                command
            }
        }
    }
}

/// The nodes' endpoints, and the state of their links.
pub struct Network {
    endpoints: Vec<Endpoint>,
    /// Number of active faults that cut each directed link.
    cuts: HashMap<(usize, usize), u32>,
    has_links: bool,
}

impl Network {
    /// A network of loopback ports, whose links cannot be cut.
    ///
    /// # Errors
    /// There are no free ports.
    pub fn loopback() -> Result<Network, Failure> {
        let endpoints = (0..NODES).map(|_| Endpoint::loopback()).collect::<Result<_, Failure>>()?;
        Ok(Network { endpoints, cuts: Default::default(), has_links: false })
    }

    /// Creates the nodes' namespaces inside those of this program, see [`enter`].
    ///
    /// # Errors
    /// One of the setup commands fails.
    pub fn namespaces() -> Result<Network, Failure> {
        Network::namespaces_for(NODES)
    }

    /// As [`Network::namespaces`], for `count` nodes.
    ///
    /// # Errors
    /// One of the setup commands fails.
    pub fn namespaces_for(count: usize) -> Result<Network, Failure> {
        // A private /run: `ip` keeps namespace names there, and they disappear with the mount.
        run("mount", "-t tmpfs faults /run")?;
        run("mkdir", "/run/netns")?;
        run("ip", "link set lo up")?;
        run("ip", &format!("link add faults address {} type bridge", hardware(CLIENTS)))?;
        run("ip", &format!("addr add {}/24 dev faults", address(CLIENTS)))?;
        run("ip", "link set faults up")?;
        for number in 0..count {
            let (node, at) = (name(number), digit(number));
            run("ip", &format!("netns add {node}"))?;
            let (own, there) = (format!("to-{node}"), hardware(at));
            let link = format!("type veth peer name eth0 address {there} netns {node}");
            run("ip", &format!("link add {own} {link}"))?;
            run("ip", &format!("link set {own} master faults up"))?;
            run("ip", &format!("-n {node} link set lo up"))?;
            run("ip", &format!("-n {node} addr add {}/24 dev eth0", address(at)))?;
            run("ip", &format!("-n {node} link set eth0 up"))?;
            set_neighbor(&format!("-n {node}"), "eth0", CLIENTS, CLIENTS)?;
            set_neighbor("", "faults", at, at)?;
        }
        let endpoint = |number| Endpoint {
            ip: IpAddr::V4(address(digit(number))),
            port: 6379,
            health: 6380,
            cluster: 6381,
            namespace: Some(number),
        };
        let endpoints = (0..count).map(endpoint).collect();
        let network = Network { endpoints, cuts: Default::default(), has_links: true };
        for (from, to) in links_among(count) {
            network.update_link(from, to)?;
        }
        Ok(network)
    }

    /// The nodes' endpoints.
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    /// Whether links can be cut.
    pub fn has_links(&self) -> bool {
        self.has_links
    }

    /// Drops traffic from `from` to `to`, until each cut has been healed.
    ///
    /// # Errors
    /// `ip` fails.
    pub fn cut(&mut self, from: usize, to: usize) -> Result<(), Failure> {
        *self.cuts.entry((from, to)).or_default() += 1;
        self.update_link(from, to)
    }

    /// Undoes one cut.
    ///
    /// # Errors
    /// `ip` fails.
    pub fn heal(&mut self, from: usize, to: usize) -> Result<(), Failure> {
        *self.cuts.entry((from, to)).or_default() -= 1;
        self.update_link(from, to)
    }

    fn update_link(&self, from: usize, to: usize) -> Result<(), Failure> {
        let is_cut = self.cuts.get(&(from, to)).is_some_and(|cuts| *cuts > 0);
        let hardware = if is_cut { UNUSED_MAC } else { digit(to) };
        set_neighbor(&format!("-n {}", name(from)), "eth0", digit(to), hardware)
    }
}

/// All ordered pairs of distinct nodes.
pub fn links() -> impl Iterator<Item = (usize, usize)> {
    links_among(NODES)
}

fn links_among(count: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..count * count).map(move |pair| (pair / count, pair % count)).filter(|(from, to)| from != to)
}

/// Sets a permanent neighbor (ARP) entry in a namespace.
fn set_neighbor(namespace: &str, device: &str, to: u8, hardware_of: u8) -> Result<(), Failure> {
    let (to, hardware) = (address(to), hardware(hardware_of));
    run(
        "ip",
        &format!("{namespace} neigh replace {to} lladdr {hardware} dev {device} nud permanent"),
    )
}

fn name(node: usize) -> String {
    format!("node{}", node + 1)
}

/// The last byte of a node's IP and MAC addresses.
fn digit(node: usize) -> u8 {
    node as u8 + 1
}

fn address(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, last)
}

fn hardware(last: u8) -> String {
    format!("02:00:00:00:00:{last:02x}")
}

/// Runs a program with space-separated arguments.
fn run(program: &str, args: &str) -> Result<(), Failure> {
    let output = Command::new(program).args(args.split_whitespace()).output();
    let output = output.map_err(Failure::io(program))?;
    if output.status.success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&output.stderr);
    Err(Failure::Program(format!("{program} {args}: {}", text.trim_end())))
}

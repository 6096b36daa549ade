//! Three nodes with addresses of their own, and links between them that can be cut.
//!
//! The program runs itself once more in namespaces of its own for networks, mounts and processes. They end with it, however
//! it ends: nothing is left on the machine. Each node has a network namespace within, connected by a bridge.
//!
//! A link is cut by telling one end a hardware address for the other one that nobody has. What it sends is lost without an
//! error, as with a broken switch, and the other way stays as it is.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Command, ExitStatus};

use super::Failure;
use crate::server::free_port;
use crate::server::process::tied_to_us;

/// Nodes of a cluster.
pub const NODES: usize = 3;

/// Set for the program within its namespaces; the directory that it may use.
const INSIDE: &str = "FERRIC_HARNESS_CLUSTER";

const NAMESPACES: [&str; 6] =
    ["--net", "--mount", "--pid", "--fork", "--kill-child=KILL", "--mount-proc"];

/// The network's addresses are `10.77.0.x`: the nodes' from 1 on, and the clients' this.
const CLIENTS: u8 = 100;
/// Nobody has this hardware address.
const NOBODY: u8 = 0xff;

/// The directory that this program was given, if it is the one within the namespaces.
pub fn inside() -> Option<String> {
    std::env::var(INSIDE).ok()
}

/// Runs this program again, with the same arguments, in namespaces of its own.
///
/// # Errors
/// The machine does not allow that, and why.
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
    let mut command = tied_to_us(Path::new("unshare"));
    command.args(NAMESPACES).arg(program).args(std::env::args_os().skip(1)).env(INSIDE, scratch);
    command.status().map_err(|error| error.to_string())
}

/// Where a node is reached.
#[derive(Debug, Clone, Copy)]
pub struct Place {
    /// Its address.
    pub ip: IpAddr,
    /// For clients.
    pub port: u16,
    /// For HTTP.
    pub health: u16,
    /// For the other nodes.
    pub cluster: u16,
    /// The number of its namespace, if it has one.
    namespace: Option<usize>,
}

impl Place {
    /// Free ports of this machine.
    pub(super) fn loopback() -> Result<Place, Failure> {
        let port = || free_port().map_err(Failure::io("free port"));
        let ip = IpAddr::V4(Ipv4Addr::LOCALHOST);
        Ok(Place { ip, port: port()?, health: port()?, cluster: port()?, namespace: None })
    }

    /// The address for clients.
    pub fn clients(&self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }

    /// Where the node listens: for others at its own address, and for clients beside it.
    pub(super) fn bind(&self) -> String {
        let own = self.ip.to_string();
        if self.ip.is_loopback() { own } else { format!("{own}, 127.0.0.1") }
    }

    /// A command that runs a program there, and ends it with the thread that has started it.
    pub fn command(&self, program: &Path) -> Command {
        match self.namespace {
            None => tied_to_us(program),
            Some(number) => {
                let mut command = tied_to_us(Path::new("nsenter"));
                command.arg(format!("--net=/run/netns/{}", name(number))).arg("--").arg(program);
                command
            }
        }
    }
}

/// The nodes' places, and what is cut.
pub struct Network {
    places: Vec<Place>,
    /// How many faults cut the way from one node to another.
    cuts: [[u32; NODES]; NODES],
    has_links: bool,
}

impl Network {
    /// Ports of this machine, for nodes whose links are never cut.
    ///
    /// # Errors
    /// There are no free ports.
    pub fn loopback() -> Result<Network, Failure> {
        let places = (0..NODES).map(|_| Place::loopback()).collect::<Result<_, Failure>>()?;
        Ok(Network { places, cuts: Default::default(), has_links: false })
    }

    /// Namespaces for the nodes within those of this program, see [`enter`].
    ///
    /// # Errors
    /// One of the programs that make them fails.
    pub fn namespaces() -> Result<Network, Failure> {
        // A /run of our own: `ip` keeps names there, and they go with the mount.
        run("mount", "-t tmpfs faults /run")?;
        run("mkdir", "/run/netns")?;
        run("ip", "link set lo up")?;
        run("ip", &format!("link add faults address {} type bridge", hardware(CLIENTS)))?;
        run("ip", &format!("addr add {}/24 dev faults", address(CLIENTS)))?;
        run("ip", "link set faults up")?;
        for number in 0..NODES {
            let (node, at) = (name(number), digit(number));
            run("ip", &format!("netns add {node}"))?;
            let (own, there) = (format!("to-{node}"), hardware(at));
            let link = format!("type veth peer name eth0 address {there} netns {node}");
            run("ip", &format!("link add {own} {link}"))?;
            run("ip", &format!("link set {own} master faults up"))?;
            run("ip", &format!("-n {node} link set lo up"))?;
            run("ip", &format!("-n {node} addr add {}/24 dev eth0", address(at)))?;
            run("ip", &format!("-n {node} link set eth0 up"))?;
            teach(&format!("-n {node}"), "eth0", CLIENTS, CLIENTS)?;
            teach("", "faults", at, at)?;
        }
        let place = |number| Place {
            ip: IpAddr::V4(address(digit(number))),
            port: 6379,
            health: 6380,
            cluster: 6381,
            namespace: Some(number),
        };
        let places = (0..NODES).map(place).collect();
        let network = Network { places, cuts: Default::default(), has_links: true };
        for (from, to) in ways() {
            network.show(from, to)?;
        }
        Ok(network)
    }

    /// Where the nodes are.
    pub fn places(&self) -> &[Place] {
        &self.places
    }

    /// Whether links can be cut.
    pub fn has_links(&self) -> bool {
        self.has_links
    }

    /// Loses what `from` sends to `to`, until it was healed as often as it was cut.
    ///
    /// # Errors
    /// `ip` fails.
    pub fn cut(&mut self, from: usize, to: usize) -> Result<(), Failure> {
        self.cuts[from][to] += 1;
        self.show(from, to)
    }

    /// Takes one cut back.
    ///
    /// # Errors
    /// `ip` fails.
    pub fn heal(&mut self, from: usize, to: usize) -> Result<(), Failure> {
        self.cuts[from][to] -= 1;
        self.show(from, to)
    }

    fn show(&self, from: usize, to: usize) -> Result<(), Failure> {
        let hardware = if self.cuts[from][to] == 0 { digit(to) } else { NOBODY };
        teach(&format!("-n {}", name(from)), "eth0", digit(to), hardware)
    }
}

/// All pairs of different nodes.
pub fn ways() -> impl Iterator<Item = (usize, usize)> {
    (0..NODES * NODES).map(|pair| (pair / NODES, pair % NODES)).filter(|(from, to)| from != to)
}

/// Tells a namespace where packets for an address go.
fn teach(namespace: &str, device: &str, to: u8, hardware_of: u8) -> Result<(), Failure> {
    let (to, hardware) = (address(to), hardware(hardware_of));
    run(
        "ip",
        &format!("{namespace} neigh replace {to} lladdr {hardware} dev {device} nud permanent"),
    )
}

fn name(node: usize) -> String {
    format!("node{}", node + 1)
}

/// A node's part of its addresses.
fn digit(node: usize) -> u8 {
    node as u8 + 1
}

fn address(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, last)
}

fn hardware(last: u8) -> String {
    format!("02:00:00:00:00:{last:02x}")
}

/// Runs a program with words that are separated by spaces.
fn run(program: &str, words: &str) -> Result<(), Failure> {
    let output = Command::new(program).args(words.split_whitespace()).output();
    let output = output.map_err(Failure::io(program))?;
    if output.status.success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&output.stderr);
    Err(Failure::Program(format!("{program} {words}: {}", text.trim_end())))
}

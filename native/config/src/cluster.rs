//! Derives a node's cluster configuration from the settings.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use crate::environment::Environment;
use crate::settings::Settings;
use crate::value::network;

/// The cookie of a named node that was given none.
pub const PUBLIC_COOKIE: &str = "ferricstore";
/// The length of the cookies that Erlang generates.
const MIN_COOKIE_LEN: usize = 20;

/// A member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Node {
    /// The host part of its name.
    pub host: String,
    /// `name@host`.
    pub name: String,
    /// Its port for peer traffic.
    pub port: u16,
}

/// A cluster, as one of its nodes sees it.
#[derive(Clone)]
pub struct Cluster {
    /// This node.
    pub own: Node,
    /// All nodes, in the same order on each of them.
    pub nodes: Vec<Node>,
    /// Where this node listens for its peers.
    pub listen: Vec<SocketAddr>,
    /// The secret that the nodes share.
    pub secret: String,
}

impl Node {
    fn new(text: &str, default_port: u16) -> Node {
        let (name, port) = network::node(text).unwrap_or((text, None));
        let host = name.rsplit('@').next().unwrap_or(name).to_owned();
        Node { host, name: name.to_owned(), port: port.unwrap_or(default_port) }
    }

    /// Its address, if that is on the loopback interface.
    fn loopback(&self) -> Option<IpAddr> {
        match self.host.as_str() {
            "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
            host => host.parse().ok().filter(IpAddr::is_loopback),
        }
    }
}

impl Cluster {
    /// The cluster, or `None` for a single server. The list of nodes need not include this one.
    pub(crate) fn of(settings: &Settings, env: &Environment) -> Result<Option<Cluster>, String> {
        let port = settings.get("cluster-port").integer().unwrap_or_default();
        let listed = settings.get("cluster-nodes").list().iter();
        let mut nodes: Vec<Node> = listed.map(|text| Node::new(text, port)).collect();
        if nodes.is_empty() {
            return Ok(None);
        }
        let [list, node_name] = ["cluster-nodes", "node-name"].map(|name| env.source(name));
        let name = settings.get("node-name").text().ok_or_else(|| {
            format!("{list} is set, but {node_name} is not; set it to the name of this node")
        })?;
        let is_own = |node: &&Node| node.name == name || node.name.split('@').next() == Some(name);
        let own = match nodes.iter().find(is_own) {
            Some(own) => own.clone(),
            None if name.contains('@') => {
                nodes.push(Node::new(name, port));
                Node::new(name, port)
            }
            None => {
                return Err(format!(
                    "{node_name} is {name:?}, which matches none of {list}; write it as name@host"
                ));
            }
        };
        let secret = settings.get("cookie").text().unwrap_or(PUBLIC_COOKIE).to_owned();
        let previous = settings.get("previous-cookie").text();
        let is_public = secret == PUBLIC_COOKIE || previous == Some(PUBLIC_COOKIE);
        if is_public && !nodes.iter().all(|node| node.loopback().is_some()) {
            return Err(format!(
                "{} is {PUBLIC_COOKIE:?}, the public default; nodes on different machines need a \
                 secret of their own",
                env.source(if secret == PUBLIC_COOKIE { "cookie" } else { "previous-cookie" })
            ));
        }
        nodes.sort();
        let mut addresses = settings.get("bind").addresses().to_vec();
        if is_public {
            // Anyone who can reach the port could pose as a peer.
            addresses.retain(IpAddr::is_loopback);
            addresses.extend(own.loopback().filter(|own| !addresses.contains(own)));
        }
        let listen = addresses.iter().map(|address| SocketAddr::new(*address, own.port)).collect();
        Ok(Some(Cluster { own, nodes, listen, secret }))
    }

    /// Warns of a short cookie on an exposed port. Only the cookie authenticates a peer, and
    /// guesses can be tested offline against the handshake of a node that has connected to the
    /// wrong address.
    pub(crate) fn cookie_warning(&self, env: &Environment) -> Option<String> {
        let is_exposed = self.listen.iter().any(|address| !address.ip().is_loopback());
        (is_exposed && self.secret.len() < MIN_COOKIE_LEN).then(|| {
            format!(
                "{} is shorter than {MIN_COOKIE_LEN} characters, and anyone who guesses it can \
                 read and change all data through the peer port; use a random one, for example \
                 from `openssl rand -hex 24`",
                env.source("cookie")
            )
        })
    }
}

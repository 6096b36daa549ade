//! Clients that ask which node to use: those in Redis Cluster mode and those of Redis Sentinel.
//!
//! Each kind has ports of its own, so that the ordinary ports answer as a server without cluster
//! support does. A session's [`Service`] follows from the port that it has connected to.

mod events;
pub mod topology;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_config::{Announcement, Kind, Value};
use ferric_runtime::sync::Mutex;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::base::options::ServerOptions;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::clients::{Peer, Transport};
use crate::state::pubsub::PubSub;

pub use topology::{Member, Members, id_of};

const NOT_FINALIZED: &str = "-ERR this port is not available until the cluster is finalized: \
    bin/ferricstore cluster finalize\r\n";

/// The kind of server that a client sees on its port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Service {
    #[default]
    Standalone,
    Cluster,
    /// A master or replica that a Sentinel has named, or that is in a client's list of nodes.
    Monitored,
    /// A Sentinel. Its clients have no access to data or to the store's users.
    Sentinel {
        is_logged_in: bool,
    },
}

impl Service {
    #[inline]
    pub fn is_sentinel(self) -> bool {
        matches!(self, Service::Sentinel { .. })
    }

    /// Whether its clients look for another master only when their connection is closed.
    pub(crate) fn rediscovers_on_close(self) -> bool {
        matches!(self, Service::Cluster | Service::Monitored)
    }

    /// The mode that HELLO and INFO report.
    pub fn mode(self) -> &'static str {
        match self {
            Service::Standalone | Service::Monitored => "standalone",
            Service::Cluster => "cluster",
            Service::Sentinel { .. } => "sentinel",
        }
    }
}

/// The settings of these ports, and the topology last reported to their clients.
pub struct Discovery {
    pub cluster_port: Option<u16>,
    pub cluster_has_tls: bool,
    pub sentinel_port: Option<u16>,
    data_port: Option<u16>,
    /// Hashed, so that comparing it does not reveal its length.
    sentinel_password: Option<[u8; 32]>,
    pub masters: Vec<String>,
    /// A single server's announcement. A cluster node's is in its member list.
    own: Announcement,
    /// The Sentinel's channels, which must stay separate from the store's.
    channels: Arc<PubSub>,
    /// The ID of the last node that was known to lead.
    last_leader: Mutex<Option<String>>,
    /// The topology for which events were last published.
    published: Mutex<Option<topology::Topology>>,
}

impl Discovery {
    pub fn new(options: &ServerOptions) -> Discovery {
        let has_sentinel =
            options.parameters.iter().any(|(it, port)| it == "sentinel-port" && !port.is_empty());
        let text = |name: &str| match options.parameters.iter().rfind(|(it, _)| it == name) {
            Some((_, value)) => value.clone(),
            None if name == "sentinel-data-port" && !has_sentinel => String::new(),
            None => ferric_config::table::get(name).default.to_owned(),
        };
        let password = text("sentinel-password");
        let masters = Kind::Words.parse(&text("sentinel-masters"));
        Discovery {
            cluster_port: text("redis-cluster-port").parse().ok(),
            cluster_has_tls: Kind::Bool.parse(&text("redis-cluster-tls")) == Ok(Value::Bool(true)),
            sentinel_port: text("sentinel-port").parse().ok(),
            data_port: text("sentinel-data-port").parse().ok(),
            sentinel_password: (!password.is_empty()).then(|| Sha256::digest(password).into()),
            masters: masters.map(|names| names.list().to_vec()).unwrap_or_default(),
            own: Announcement::of(text, ""),
            channels: Arc::default(),
            last_leader: Mutex::default(),
            published: Mutex::default(),
        }
    }

    pub fn service_of(&self, peer: &Peer) -> Service {
        let port = peer.local.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        match port.filter(|_| peer.transport == Transport::Tcp) {
            None => Service::Standalone,
            port if port == self.cluster_port => Service::Cluster,
            port if port == self.sentinel_port => {
                Service::Sentinel { is_logged_in: self.sentinel_password.is_none() }
            }
            port if port == self.data_port => Service::Monitored,
            Some(_) => Service::Standalone,
        }
    }

    /// Without a Sentinel password any password is accepted, because some clients always send that
    /// of the data port.
    pub fn accepts(&self, password: &[u8]) -> bool {
        let is_right = |hash: [u8; 32]| Sha256::digest(password)[..].ct_eq(&hash).into();
        self.sentinel_password.is_none_or(is_right)
    }

    pub fn channels(&self) -> &Arc<PubSub> {
        &self.channels
    }
}

impl Server {
    /// Sets up a new session for the port that it has connected to.
    pub(crate) fn choose_service(&self, session: &mut Session) {
        session.service = self.node.discovery.service_of(session.peer());
        session.handlers = session.service.is_sentinel().then_some(self.node.handlers.sentinel);
        session.client().is_cluster_mode.store(session.service == Service::Cluster, Relaxed);
        session.client().is_sentinel.store(session.service.is_sentinel(), Relaxed);
        // A Sentinel client that connects to a replica wants to read there, but sends no READONLY.
        if session.service == Service::Monitored && !self.serves() {
            session.set_readonly(true);
        }
    }

    /// Refuses a Cluster or Sentinel client while the nodes may not know each other's addresses.
    /// Such a client must not be relayed to the leader's ordinary port either.
    ///
    /// # Errors
    /// The whole reply to send before closing the connection.
    pub fn check_service(&self, peer: &Peer) -> Result<(), String> {
        let is_upgrading = self.is_clustered() && !self.forwards();
        if is_upgrading && self.node.discovery.service_of(peer) != Service::Standalone {
            return Err(NOT_FINALIZED.to_owned());
        }
        Ok(())
    }
}

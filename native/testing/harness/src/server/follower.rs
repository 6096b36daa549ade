//! A server that is a follower in a cluster of three, so that its commands are forwarded.

use super::{Server, ServerError, Settings, free_port, ready};

const NODES: usize = 3;
/// Long, so that a busy machine does not cause an election.
const ELECTION_MS: &str = "5000";

impl Server {
    /// Starts a cluster below the data directory, and returns one of its followers. The other nodes
    /// end with it.
    ///
    /// # Errors
    /// See [`ServerError`].
    pub fn start_follower(settings: &Settings) -> Result<Server, ServerError> {
        let mut members = Vec::new();
        for _ in 0..NODES {
            let port = free_port().map_err(|error| ServerError::Io("free port".into(), error))?;
            members.push((format!("node{port}@127.0.0.1"), port));
        }
        let list: Vec<_> = members.iter().map(|(name, port)| format!("{name}:{port}")).collect();
        let mut nodes = Vec::new();
        for (name, port) in members {
            let mut settings = settings.clone();
            settings.data_dir.push(port.to_string());
            let own = [
                ("CLUSTER_NODES", list.join(",")),
                ("CLUSTER_PORT", port.to_string()),
                ("NODE_NAME", name),
                ("ELECTION_MS", ELECTION_MS.to_owned()),
                ("DISTRIBUTION", "off".to_owned()),
            ];
            settings.more.extend(own.map(|(name, value)| (format!("FERRICSTORE_{name}"), value)));
            nodes.push(Server::spawn(settings)?);
        }
        nodes.iter_mut().try_for_each(Server::wait_until_ready)?;
        let at = usize::from(ready::leads(nodes[0].health_port));
        let mut follower = nodes.remove(at);
        follower.others = nodes;
        Ok(follower)
    }
}

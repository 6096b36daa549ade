//! Whether a node reports itself as a master or a replica in HELLO, INFO and ROLE.

use ferric_config::Announcement;

use crate::node::context::Context;
use crate::node::discovery::Service;
use crate::node::discovery::topology::Topology;
use crate::node::gate::Replica;

/// The leader, as a replica describes it.
pub(crate) struct Master {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) is_up: bool,
}

/// The master whose replica this node is for the calling client; `None` if it is the master itself.
///
/// Every node accepts writes, and some ordinary clients refuse to write to a replica. So a follower
/// calls itself one only on the ports whose clients expect it.
pub(crate) fn master_of(ctx: &Context<'_, '_>) -> Option<Master> {
    let (server, session) = (ctx.caller.server, &*ctx.caller.session);
    let port: fn(&Announcement) -> u16 = match session.service {
        Service::Cluster => |it| it.cluster_port,
        Service::Monitored => |it| it.port,
        _ => return None,
    };
    let master = Topology::of(server, Some(session.peer()), port).master;
    // A deposed leader that knows no successor must not keep Sentinel clients either.
    (!master.is_own || !master.is_up).then(|| Master {
        port: port(&master.announced),
        host: master.announced.host,
        is_up: master.is_up,
    })
}

/// The followers, each with the host and port at which it serves clients like the calling one.
pub(crate) fn replicas_of(ctx: &Context<'_, '_>) -> Vec<(String, u16, Replica)> {
    let locate = |replica: Replica| {
        let announced = Announcement::parse(&replica.announced).unwrap_or_default();
        let (host, port) = match ctx.caller.session.service {
            Service::Cluster => (announced.host, announced.cluster_port),
            Service::Monitored => (announced.host, announced.port),
            _ => {
                let (host, port) = replica.host_and_port();
                let port = port.parse().ok().filter(|port| *port != 0);
                // A follower without any port still counts as a replica.
                return Some((host.to_owned(), port.unwrap_or(announced.tls_port), replica));
            }
        };
        (port != 0).then_some((host, port, replica))
    };
    ctx.caller.server.gate().replicas().into_iter().filter_map(locate).collect()
}

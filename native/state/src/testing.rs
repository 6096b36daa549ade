//! Parts of a server, for tests that need no whole one.

use std::sync::Arc;

use ferric_engine::io::sim::SimIo;

use crate::acl::{Acl, File};
use crate::clients::{Peer, Transport};

/// A client on this machine.
pub fn local_peer(port: u16) -> Peer {
    Peer {
        address: format!("127.0.0.1:{port}"),
        local: "127.0.0.1:6379".to_owned(),
        transport: Transport::Tcp,
        loopback: true,
    }
}

/// An ACL without a server, with only the default user.
pub fn users() -> Arc<Acl> {
    Arc::new(Acl::new(File::new(Arc::new(SimIo::new()), "users.acl".into())))
}

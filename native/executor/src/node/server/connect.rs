//! Creates the sessions of new clients.

use std::hash::BuildHasher;
use std::sync::Arc;

use super::Server;
use crate::base::clock::steady_ms;
use crate::base::errors::OwnError;
use crate::node::forward::login::{has_current_users, unverified_login};
use crate::node::session::{Session, initial_protocol, protocol_number};
use crate::state::clients::{Client, Peer, Transport};

impl Server {
    /// Registers a client.
    ///
    /// # Errors
    /// The whole reply to send before closing the connection, when it is refused: too many clients,
    /// or protected mode.
    pub fn connect(&self, peer: Peer) -> Result<Session, String> {
        let session = self.register(self.clients().next_id(), peer)?;
        self.node.stats.connected();
        Ok(session)
    }

    /// Replaces a new session by one for the client that a follower forwards over it.
    ///
    /// # Errors
    /// As for [`Server::connect`].
    pub fn reconnect(&self, session: Session, peer: Peer) -> Result<Session, String> {
        let id = session.id();
        drop(session);
        self.register(id, peer)
    }

    /// Applies protected mode to a new client.
    ///
    /// # Errors
    /// The whole reply to send before closing the connection.
    pub fn check_protected_mode(&self, peer: &Peer) -> Result<(), String> {
        let foreign = peer.transport == Transport::Tcp && !peer.loopback;
        if foreign && self.config().protected_mode() && !self.node.acl.is_closed() {
            self.node.stats.refused();
            return Err(protected_mode_reply());
        }
        Ok(())
    }

    fn register(&self, id: u64, peer: Peer) -> Result<Session, String> {
        let protocol = protocol_number(initial_protocol(peer.transport));
        let client =
            Arc::new(Client::new(id, peer, steady_ms(), protocol, self.node.acl.default()));
        if !self.clients().add(&client, self.config().max_clients()) {
            self.node.stats.refused();
            return Err(OwnError::TooManyClients.reply());
        }
        // Publishers find the account through this charge.
        client.charge.lock().set(self.engine().account(), 0);
        // From here on the session's drop removes the client.
        let random = self.node.random.hash_one(id);
        let mut session = {
            let waiters = Arc::clone(&self.node.blocked);
            Session::new(client, Arc::clone(self.clients()), waiters, random)
        };
        let unverified = if has_current_users(self) { None } else { unverified_login(self) };
        self.check_protected_mode(session.peer())?;
        session.log_out(&self.node.acl);
        self.choose_service(&mut session);
        if session.peer().transport != Transport::Embedded && !session.service.is_sentinel() {
            session.forward.unverified = unverified.filter(|_| session.is_authenticated());
        }
        Ok(session)
    }

    /// A session for a client of another node. It is listed and counted there, not here.
    pub fn connect_remote(&self, id: u64, peer: Peer) -> Session {
        let node = &*self.node;
        let client = Arc::new(Client::new(id, peer, steady_ms(), 2, node.acl.default()));
        let (clients, waiters) = (Arc::clone(self.clients()), Arc::clone(&node.blocked));
        let mut session = Session::new(client, clients, waiters, node.random.hash_one(id));
        session.set_own_thread(true);
        session.forward.is_remote = true;
        session
    }
}

/// A session in which the server runs commands of its own. It counts as no connection.
///
/// # Errors
/// As for [`Server::connect`].
pub fn connect_own(server: &Server, purpose: &str) -> Result<Session, String> {
    let transport = Transport::Embedded;
    let peer = Peer { address: purpose.into(), local: String::new(), transport, loopback: true };
    server.register(server.clients().next_id(), peer)
}

fn protected_mode_reply() -> String {
    "-DENIED FerricStore is running in protected mode: no password is set, so only clients on the \
     same machine are accepted. Set FERRICSTORE_PASSWORD (or CONFIG SET requirepass from a local \
     connection) and let clients authenticate, or, on a network where everyone may read and \
     change everything, switch protected mode off with CONFIG SET protected-mode no.\r\n"
        .to_owned()
}

//! Accepts and admits new clients.

use std::sync::Arc;
use std::time::Instant;

use ferric_server::clients::Peer;
use ferric_server::gate::ServedBy;
use mio::unix::SourceFd;
use mio::{Interest, Token};

use super::{EventLoop, FIRST_LISTENER, MAX_LISTENERS};
use crate::balance::pick_thread;
use crate::connection::{Connection, State};
use crate::inbox::{ConnectionKey, Inbox, LoopEvent, loads};
use crate::listener::{ACCEPT_RETRY, Listener};
use crate::relay::{Forwarded, Relay};
use crate::stream::Stream;

const NO_LEADER: &str = "-CLUSTERDOWN The cluster has no leader\r\n";

impl EventLoop {
    pub(super) fn listen(&mut self, listener: Listener) {
        let number = self.listeners.len();
        let registered = || listener.register(self.poll.registry(), Token(FIRST_LISTENER - number));
        if self.stop.is_none() && number < MAX_LISTENERS && registered().is_ok() {
            self.listeners.push(listener);
        }
    }

    /// Accepts all clients that have arrived on a socket.
    pub(super) fn accept(&mut self, number: usize, inboxes: &[Arc<Inbox>]) {
        while let Some(listener) = self.listeners.get(number) {
            match listener.accept() {
                Ok(Some((socket, peer))) => self.admit(Stream::new(socket, None), peer, inboxes),
                Ok(None) => return,
                Err(error) => {
                    self.failures.warn(format_args!("cannot accept a client: {error}"));
                    self.accept_retry_at = Some(Instant::now() + ACCEPT_RETRY);
                    return;
                }
            }
        }
    }

    /// Serves, forwards or refuses a new client, whatever its transport.
    pub(super) fn admit(&mut self, stream: Stream, peer: Peer, inboxes: &[Arc<Inbox>]) {
        if let Err(reply) = self.server.check_service(&peer) {
            return stream.refuse(&reply);
        }
        match self.server.served_by() {
            ServedBy::ThisNode => match self.server.connect(peer) {
                Err(reply) => stream.refuse(&reply),
                Ok(session) => {
                    let connection = Box::new(Connection::new(stream, session));
                    if let Some(number) = self.choose_loop(inboxes) {
                        inboxes[number].push(LoopEvent::Connected(connection));
                    }
                }
            },
            // A leader of an older release would see only this node's address.
            ServedBy::OtherNode(leader) => match self.server.check_protected_mode(&peer) {
                Err(reply) => stream.refuse(&reply),
                Ok(()) => {
                    let introduction = self.server.introduction(&peer);
                    self.forward(Forwarded { stream, leader, introduction });
                }
            },
            ServedBy::NoNode => stream.refuse(NO_LEADER),
        }
    }

    fn choose_loop(&mut self, inboxes: &[Arc<Inbox>]) -> Option<usize> {
        let loads = loads(inboxes, Instant::now());
        if !self.spreads_always() {
            return pick_thread(&loads);
        }
        let mut following = (1..=loads.len()).map(|step| (self.last_chosen + step) % loads.len());
        self.last_chosen = following.find(|number| loads[*number].is_some())?;
        Some(self.last_chosen)
    }

    fn forward(&mut self, client: Forwarded) {
        if let Some(relay) = &self.relay {
            return relay.push(client);
        }
        let server = self.current.clone();
        let leader = move || match server.get()?.served_by() {
            ServedBy::OtherNode(address) => Some(address),
            // This node is the leader now. The empty address makes the relay drop its clients,
            // which must reconnect.
            ServedBy::ThisNode => Some(String::new()),
            ServedBy::NoNode => None,
        };
        match Relay::start(Box::new(leader)) {
            Ok(relay) => self.relay.insert(relay).push(client),
            Err(error) => self.failures.warn(format_args!("cannot forward a client: {error}")),
        }
    }

    /// Retries accepting clients after a failure, once the retry time has come.
    pub(super) fn retry_accept(&mut self, inboxes: &[Arc<Inbox>]) {
        if self.accept_retry_at.is_some_and(|at| at <= Instant::now()) {
            self.accept_retry_at = None;
            (0..self.listeners.len()).for_each(|listener| self.accept(listener, inboxes));
        }
    }

    pub(super) fn connect(&mut self, mut connection: Connection) {
        if self.stop.is_some() {
            return;
        }
        let entry = self.connections.vacant_entry();
        let slot = entry.key();
        let key = ConnectionKey { slot, id: connection.key.id };
        connection.key = key;
        let file = connection.stream.fd();
        if self
            .poll
            .registry()
            .register(&mut SourceFd(&file), Token(slot), Interest::READABLE)
            .is_err()
        {
            // Registration failed for lack of memory. Dropping the connection closes it.
            return;
        }
        if let Some(session) = &mut connection.session {
            session.set_event_loop(self.index);
        }
        self.server.stats().threads().add_event_loop(self.index);
        connection.address.set(&self.inbox, key);
        // Check for input, and for messages that arrived before the address was set.
        (connection.mail, connection.stream.readable) = (true, true);
        (connection.state, connection.timer, connection.scheduled) = (State::Runnable, None, false);
        entry.insert(connection);
        self.schedule(key);
    }
}

//! New clients.

use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_server::Server;
use ferric_server::gate::Place as Served;
use mio::unix::SourceFd;
use mio::{Interest, Token};
use socket2::Socket;

use super::{EventLoop, LISTENERS, MOST_LISTENERS};
use crate::balance::receiving;
use crate::connection::{Connection, State};
use crate::inbox::{Inbox, News, Place, loads};
use crate::listener::{Listener, refuse};
use crate::relay::Relay;

/// Clients that could not be accepted, since too many files are open for instance, are tried again after this time.
const AGAIN: Duration = Duration::from_millis(100);
const NO_LEADER: &str = "-CLUSTERDOWN No node leads at the moment\r\n";

/// Has a client served by the node at `address`.
fn relay(thread: &mut Option<Relay>, server: &Arc<Server>, client: Socket, address: String) {
    if thread.is_none() {
        // Without one the client sees its connection end.
        let server = Arc::downgrade(server);
        let leader = move || match server.upgrade()?.place() {
            Served::There(address) => Some(address),
            // Clients of before have to come back.
            Served::Here => Some(String::new()),
            Served::Nowhere => None,
        };
        *thread = Relay::start(Box::new(leader)).ok();
    }
    if let Some(thread) = thread {
        thread.push(client, address);
    }
}

impl EventLoop {
    pub(super) fn listen(&mut self, mut listener: Listener) {
        let number = self.listeners.len();
        let mut registered = || listener.register(self.poll.registry(), Token(LISTENERS - number));
        if self.stop.is_none() && number < MOST_LISTENERS && registered().is_ok() {
            self.listeners.push(listener);
        }
    }

    /// Accepts all clients that have arrived on a socket.
    pub(super) fn accept(&mut self, listener: usize, inboxes: &[Arc<Inbox>]) {
        let Some(listener) = self.listeners.get(listener) else { return };
        loop {
            let (socket, peer) = match listener.accept() {
                Ok(Some(client)) => client,
                Ok(None) => return,
                Err(_) => {
                    self.accepts_again = Some(Instant::now() + AGAIN);
                    return;
                }
            };
            match self.server.place() {
                Served::Here => {}
                Served::There(address) => {
                    relay(&mut self.relay, &self.server, socket, address);
                    continue;
                }
                Served::Nowhere => {
                    refuse(&socket, NO_LEADER);
                    continue;
                }
            }
            match self.server.connect(peer) {
                Err(reply) => refuse(&socket, &reply),
                Ok(session) => {
                    let connection = Box::new(Connection::new(socket, session));
                    if let Some(number) = receiving(&loads(inboxes, Instant::now())) {
                        inboxes[number].push(News::Connected(connection));
                    }
                }
            }
        }
    }

    /// Looks whether those can be accepted now for whom there was no room.
    pub(super) fn accept_again(&mut self, inboxes: &[Arc<Inbox>]) {
        if self.accepts_again.is_some_and(|at| at <= Instant::now()) {
            self.accepts_again = None;
            (0..self.listeners.len()).for_each(|listener| self.accept(listener, inboxes));
        }
    }

    pub(super) fn connect(&mut self, mut connection: Connection) {
        if self.stop.is_some() {
            return;
        }
        let entry = self.connections.vacant_entry();
        let slot = entry.key();
        let place = Place { slot, id: connection.place.id };
        connection.place = place;
        let file = connection.socket.as_raw_fd();
        if self
            .poll
            .registry()
            .register(&mut SourceFd(&file), Token(slot), Interest::READABLE)
            .is_err()
        {
            // No memory for it: the client sees its connection end.
            return;
        }
        connection.address.set(&self.inbox, place);
        // Messages that came before anybody knew its address, and input.
        (connection.mail, connection.readable) = (true, true);
        (connection.state, connection.timer) = (State::Going, None);
        entry.insert(connection);
        self.going.push_back(place);
    }
}

//! Keeps the place of writes that wait although their client has closed the connection.

use ferric_server::clients::orphans::{MAX_EXAMINED_BYTES, Orphan};

use super::{EventLoop, find};
use crate::connection::State;
use crate::inbox::ConnectionKey;

impl EventLoop {
    /// Makes later commands wait for the remaining writes of a connection that has been closed.
    pub(super) fn keep_place(&mut self, key: ConnectionKey) {
        let Some(connection) = find(&mut self.connections, key) else { return };
        // In these states its input runs at once, never, or after a delay of its own.
        if matches!(connection.state, State::Open | State::Blocked(_) | State::Closing)
            || connection.session.as_ref().is_some_and(|session| session.is_paused())
            || std::mem::replace(&mut connection.has_kept_place, true)
        {
            return;
        }
        let known = connection.footprint.take();
        let Some(mut keys) = connection.session.as_ref().map_or(known, |it| it.footprint()) else {
            return;
        };
        while connection.stream.readable
            && connection.backlog.len() <= MAX_EXAMINED_BYTES
            && let Ok(input) = connection.stream.read(&mut self.buffers)
        {
            connection.backlog.push(input);
        }
        connection.note_buffers(&self.server);
        keys.add_input(&connection.backlog.peek(MAX_EXAMINED_BYTES + 1));
        connection.orphan = Orphan::new(self.server.clients(), &connection.client, &keys);
    }
}

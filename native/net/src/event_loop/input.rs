//! Reads client input, to execute it or to buffer it while the client waits.

use std::time::Instant;

use ferric_server::{Next, Server};
use mio::event::Event;

use super::{EventLoop, find};
use crate::byte_queue::ByteQueue;
use crate::connection::{Connection, State};
use crate::inbox::ConnectionKey;
use crate::relay::INTRODUCED;
use crate::stream::READ_SIZE;

/// See [`Server::rations_input`].
const RATIONED_READ_BYTES: usize = 4 << 10;

impl EventLoop {
    pub(super) fn note_event(&mut self, event: &Event) {
        let Some(connection) = self.connections.get_mut(event.token().0) else { return };
        let key = connection.key;
        connection.stream.note(event);
        // If the client is ready for commands, those that arrived before the reset are still
        // executed.
        if event.is_error() && !matches!(connection.state, State::Open | State::Runnable) {
            return self.close(key);
        }
        if connection.awaits_writable && (event.is_writable() || event.is_error()) {
            self.flush(key);
        }
        self.note_hang_up(key);
        self.advance(key);
    }

    /// Ensures that a client that has hung up while waiting does not consume a job from a queue.
    pub(super) fn note_hang_up(&mut self, key: ConnectionKey) {
        let Some(connection) = self.get(key).filter(|it| it.stream.hung_up) else { return };
        let waits = matches!(connection.state, State::OnWorker | State::Waiting | State::Asleep(_));
        if waits || connection.client.is_blocked() {
            connection.client.abandon();
        }
        if matches!(connection.state, State::Blocked(_)) {
            self.finish(key);
        }
        self.keep_place(key);
    }

    /// Gives a client its turn: one read, or one call of the executor.
    pub(super) fn advance(&mut self, key: ConnectionKey) {
        let Some(connection) = find(&mut self.connections, key) else { return };
        match connection.state {
            State::Open | State::Runnable if connection.is_stalled(&self.server) => {
                // Others must not wait for a client that reads nothing.
                connection.orphan = None;
                self.read_ahead(key);
            }
            State::Open => self.read(key),
            State::Runnable => self.execute(key, b""),
            State::Held if connection.can_run_ahead(&self.server) => match connection.next {
                Next::Again => self.execute(key, b""),
                _ => self.read(key),
            },
            State::Closing => self.read_ahead(key),
            // The end of the stream is only seen after the input that precedes it has been read.
            _ if connection.client.is_blocked() => self.read_ahead(key),
            State::Waiting if connection.gathers_round(&self.server) => self.read_ahead(key),
            // The wait ends without further input. Meanwhile the socket applies backpressure.
            _ => {}
        }
    }

    /// Executes the next chunk of input.
    fn read(&mut self, key: ConnectionKey) {
        let Some(connection) = find(&mut self.connections, key) else { return };
        if let Some(mut chunk) = connection.backlog.pop() {
            if self.server.forwards() {
                connection.backlog.top_up(&mut chunk, self.server.round_bytes());
            }
            connection.note_buffers(&self.server);
            return self.execute(key, &chunk);
        }
        if connection.stream.ended {
            return self.finish(key);
        }
        if !connection.stream.readable {
            return;
        }
        let mut buffers = std::mem::take(&mut self.buffers);
        let is_rationed =
            connection.session.as_ref().is_some_and(|it| self.server.rations_input(it));
        let limit = if is_rationed { RATIONED_READ_BYTES } else { READ_SIZE };
        match connection.stream.read_up_to(limit, &mut buffers) {
            Err(_) => self.close(key),
            Ok([]) => self.schedule_if_ready(key),
            Ok(input) => match skip_introduction(&self.server, connection, input) {
                Some(commands) => self.execute(key, commands),
                None => {
                    self.remove(key);
                }
            },
        }
        self.buffers = buffers;
    }

    /// Reads input that cannot be executed yet. Many clients send a whole pipeline before they
    /// read the first reply, and would wait for us while we wait for them.
    fn read_ahead(&mut self, key: ConnectionKey) {
        let Some(connection) = find(&mut self.connections, key) else { return };
        if !connection.stream.readable {
            return;
        }
        let is_closing = connection.state == State::Closing;
        let is_full = self.server.is_query_buffer_full(&connection.client);
        if !is_closing && (is_full || !connection.is_authenticated()) {
            if is_full && connection.client.is_blocked() {
                let reason = "it is blocked, and its input exceeds client-query-buffer-limit";
                connection.client.note_input_overflow();
                connection.client.log_disconnect(reason);
                return self.close(key);
            }
            if !connection.output.is_empty() && connection.deadlock_at.is_none() {
                connection.deadlock_at = Instant::now().checked_add(self.options.send_timeout);
            }
            return self.set_timer(key);
        }
        let Ok(input) = connection.stream.read(&mut self.buffers) else {
            return self.close(key);
        };
        if is_closing {
            connection.backlog = ByteQueue::default();
        } else {
            connection.backlog.push(input);
        }
        connection.deadlock_at = None;
        connection.client.note_activity();
        connection.note_buffers(&self.server);
        if connection.stream.readable {
            self.schedule(key);
        }
        self.note_hang_up(key);
    }

    /// Schedules the client again if it has work to do.
    pub(super) fn schedule_if_ready(&mut self, key: ConnectionKey) {
        let Some(connection) = find(&mut self.connections, key) else { return };
        let Connection { stream, backlog, client, .. } = &*connection;
        let is_ready = match connection.state {
            State::Runnable => true,
            State::Open => stream.readable || stream.ended || !backlog.is_empty(),
            State::Held if connection.can_run_ahead(&self.server) => {
                // This thread has better to do than to wait for the disk.
                self.sync_choice.delegate_next();
                true
            }
            State::Closing => stream.readable,
            State::Waiting if connection.gathers_round(&self.server) => true,
            _ => stream.readable && client.is_blocked(),
        };
        if is_ready {
            self.schedule(key);
        }
    }
}

/// The commands in `input`. If a follower forwards this connection, they follow the line that
/// names its client, who becomes the session's peer. `None` if that client has been refused.
fn skip_introduction<'i>(
    server: &Server,
    connection: &mut Connection,
    input: &'i [u8],
) -> Option<&'i [u8]> {
    if !std::mem::take(&mut connection.is_new) {
        return Some(input);
    }
    let Some((peer, commands)) = server.introduced(connection.session.as_ref()?, input) else {
        return Some(input);
    };
    let reconnected = server.reconnect(connection.session.take()?, peer);
    let reply = reconnected.as_ref().map_or_else(String::as_bytes, |_| INTRODUCED);
    connection.send(&mut reply.to_vec()).ok()?;
    connection.attach(reconnected.ok()?);
    Some(commands)
}

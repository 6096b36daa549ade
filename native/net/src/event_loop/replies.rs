//! Sending replies: at once, when the log is durable, or as fast as the client reads.

use std::sync::Arc;
use std::time::Duration;

use ferric_resp::pool;
use ferric_runtime::time;
use ferric_server::Progress;
use mio::unix::SourceFd;
use mio::{Interest, Token};

use super::{EventLoop, find};
use crate::connection::State;
use crate::held::HeldCall;
use crate::inbox::{ConnectionKey, LoopEvent};

/// Held work that justifies waking the log's own thread, which then writes it while the event loop
/// continues.
const EARLY_SYNC_MIN_WORK: Duration = Duration::from_micros(700);
/// Clients that must remain in the round for such an early sync. With a single long pipeline, as
/// job queues send, there is no other work to overlap it with.
const EARLY_SYNC_MIN_CLIENTS: usize = 4;
const BOTH: Interest = Interest::READABLE.add(Interest::WRITABLE);

impl EventLoop {
    /// Sends the replies, now or when the log is durable, and registers a wake-up if the command
    /// waits.
    #[inline(always)]
    pub(super) fn handle_progress(
        &mut self,
        key: ConnectionKey,
        progress: Progress,
        replies: &mut Vec<u8>,
    ) {
        let request =
            self.get(key).and_then(|it| it.request.note_call(&progress, !replies.is_empty()));
        let Progress { wait, next, missing, took, .. } = progress;
        self.register_wakeup(key, &next, missing);
        let durable = wait == 0 || self.server.engine().is_durable(wait);
        if durable && !replies.is_empty() {
            self.sync_choice.note_free_reply(|| self.arrival_time.missed());
        }
        let Some(connection) = self.get(key) else { return };
        connection.next = next;
        if connection.stream.hung_up && connection.client.is_blocked() {
            connection.client.abandon();
        }
        if durable && connection.held.is_empty() {
            self.send(key, replies);
            return request
                .into_iter()
                .for_each(|it| self.server.stats().requests().note_answered(it));
        }
        connection.held.push(HeldCall {
            position: wait,
            replies: std::mem::take(replies),
            request,
        });
        connection.state = State::Held;
        if connection.stream.hung_up {
            self.keep_place(key);
        }
        if !durable {
            self.held.push((wait, key));
        }
        self.held_work += took;
        self.schedule_if_ready(key);
    }

    /// Sends replies that no longer wait for the log, then takes the client's next step if no
    /// others do.
    fn send(&mut self, key: ConnectionKey, replies: &mut Vec<u8>) {
        let Some(connection) = self.get(key) else { return };
        if connection.send(replies).is_err() {
            return self.close(key);
        }
        let is_last = connection.held.is_empty();
        self.note_output(key);
        if is_last { self.proceed(key) } else { self.schedule_if_ready(key) }
    }

    /// Sends more of what the socket had no space for.
    pub(super) fn flush(&mut self, key: ConnectionKey) {
        let Some(connection) = self.get(key) else { return };
        let is_broken = connection.flush().is_err();
        if is_broken || (connection.state == State::Closing && !connection.has_output()) {
            return self.close(key);
        }
        self.note_output(key);
    }

    /// Accounts for queued output, and watches the socket for writability while there is any.
    #[inline(always)]
    fn note_output(&mut self, key: ConnectionKey) {
        let Some(connection) = find(&mut self.connections, key) else { return };
        let has_output = connection.has_output();
        if (has_output || connection.awaits_writable) && connection.note_buffers(&self.server) {
            return self.close(key);
        }
        if has_output != std::mem::replace(&mut connection.awaits_writable, has_output) {
            let interest = if has_output { BOTH } else { Interest::READABLE };
            let mut source = SourceFd(&connection.stream.fd());
            if self.poll.registry().reregister(&mut source, Token(key.slot), interest).is_err() {
                self.close(key);
            }
        }
    }

    /// Executes nothing more for a client, and closes its connection when its output is sent.
    pub(super) fn finish(&mut self, key: ConnectionKey) {
        let Some(connection) = self.get(key) else { return };
        if !connection.has_output() {
            return self.close(key);
        }
        connection.state = State::Closing;
        connection.orphan = None;
        connection.client.abandon();
        connection.client.note_draining();
        self.note_output(key);
        self.schedule_if_ready(key);
    }

    /// Starts a sync in mid-round if enough work is held. Call after each client, with the number
    /// of clients `left` in this round. With deep pipelines the CPU, the disk and the clients would
    /// otherwise take turns, each for milliseconds.
    pub(super) fn sync_meanwhile(&mut self, left: usize) {
        if self.held_work >= EARLY_SYNC_MIN_WORK && left >= EARLY_SYNC_MIN_CLIENTS {
            // Delegate the sync at the end of the round too, because the first clients have sent
            // more by then.
            self.sync_choice.delegate_next();
            self.release_replies();
        }
    }

    /// Whether this thread should sync the log itself at the end of a round.
    pub(super) fn wants_sync(&mut self) -> bool {
        !self.held.is_empty() && self.sync_choice.syncs_here()
    }

    /// Sends the held replies whose log positions have become durable.
    pub(super) fn release_replies(&mut self) {
        self.held_work = Duration::ZERO;
        if self.held.is_empty() {
            return;
        }
        let engine = Arc::clone(self.server.engine());
        let (due, waiting) = std::mem::take(&mut self.held)
            .into_iter()
            .partition(|(position, _)| engine.is_durable(*position));
        self.held = waiting;
        for (_, key) in due {
            let (latency, now) = (self.server.stats().requests(), time::tick());
            if let Some(connection) =
                find(&mut self.connections, key).filter(|it| it.state == State::Held)
                && let Some(mut replies) = connection
                    .held
                    .take_due(|it| engine.is_durable(it), |it| latency.note_committed(it, now))
            {
                connection.released_at = Some(now);
                self.send(key, &mut replies);
                pool::recycle(replies);
            }
        }
        let Some(next) = self.held.iter().map(|(position, _)| *position).min() else { return };
        if self.awaited >= next {
            return;
        }
        let inbox = Arc::clone(&self.inbox);
        self.awaited = next;
        if engine.wait_durable(next, Box::new(move |_| inbox.push(LoopEvent::Synced))).is_some() {
            self.awaited = 0;
            if engine.wait_failure().is_some() && !engine.is_durable(next) {
                // It is unknown which of the writes will survive a restart, so neither a success
                // nor an error reply is safe.
                self.fail_held();
            } else {
                self.inbox.push(LoopEvent::Synced);
            }
        }
    }

    fn fail_held(&mut self) {
        std::mem::take(&mut self.held).into_iter().for_each(|(_, key)| self.fail(key));
    }

    /// Handles a client whose held replies the log will never confirm. Reads are retried on the
    /// next leader. Otherwise the connection is closed.
    pub(super) fn fail(&mut self, key: ConnectionKey) {
        let Some(connection) = find(&mut self.connections, key) else { return };
        // Only the last call can be repeated.
        let session = connection.session.as_mut().filter(|_| connection.held.calls() <= 1);
        if !session.is_some_and(|session| self.server.retry_reads(session)) {
            return self.close(key);
        }
        (connection.held, connection.state) = (Default::default(), State::Runnable);
        self.schedule(key);
    }

    /// Switches to the latest opening of the store, in which earlier log positions are meaningless.
    pub(super) fn follow_store(&mut self) {
        if self.server.is_replaced()
            && let Some(server) = self.current.get()
        {
            self.release_replies();
            self.fail_held();
            (self.server, self.awaited) = (server, 0);
        }
    }
}

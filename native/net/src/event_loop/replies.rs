//! Sending replies: at once, when the log is durable, or as fast as the client reads.

use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_server::Progress;
use mio::unix::SourceFd;
use mio::{Interest, Token};

use super::EventLoop;
use crate::connection::{Sent, State, send};
use crate::inbox::{News, Place};

/// Commits that are left to the log's own thread after one during which a client waited that needed none.
const LEFT_TO_OTHERS: u32 = 100;
/// So much work is worth waking the log's own thread for, which then writes it while this one goes on.
const LONG_WORK: Duration = Duration::from_micros(700);
/// But only if so many clients are still to come: with one long pipeline, as job queues send it, there is nothing to go on with.
const SEVERAL: usize = 4;
const BOTH: Interest = Interest::READABLE.add(Interest::WRITABLE);

impl EventLoop {
    /// Sends the replies, now or when the log is durable, and has the client told of what its command waits for.
    pub(super) fn settle(&mut self, place: Place, progress: Progress, replies: &mut Vec<u8>) {
        let Progress { wait, next, missing, took, .. } = progress;
        self.ask_for(place, &next, missing);
        let durable = wait == 0 || self.server.engine().is_durable(wait);
        if durable && self.has_committed && !replies.is_empty() {
            // Its reply could have been sent while this thread waited for the disk.
            self.leaves_commits = LEFT_TO_OTHERS;
        }
        let Some(connection) = self.get(place) else { return };
        connection.next = next;
        if !durable {
            connection.output = std::mem::take(replies);
            connection.state = State::Held;
            self.held.push((wait, place));
            self.held_work += took;
            return;
        }
        let mut sent = 0;
        match send(&connection.socket, replies, &mut sent) {
            Sent::All => self.proceed(place),
            Sent::Broken => self.close(place),
            Sent::Some | Sent::Nothing => {
                connection.output = std::mem::take(replies);
                connection.sent = sent;
                self.wait_for_client(place);
            }
        }
    }

    /// Sends what has been held back, or more of what the client had no room for.
    pub(super) fn flush(&mut self, place: Place) {
        let Some(connection) = self.get(place) else { return };
        let waited = connection.state == State::Sending;
        match connection.flush() {
            Sent::All => {
                if waited {
                    self.note_unsent(place, Interest::READABLE);
                }
                self.proceed(place);
            }
            Sent::Broken => self.close(place),
            Sent::Some | Sent::Nothing if waited => self.note_unsent(place, BOTH),
            Sent::Some | Sent::Nothing => self.wait_for_client(place),
        }
    }

    /// The client has no room for all of its replies.
    pub(super) fn wait_for_client(&mut self, place: Place) {
        if let Some(connection) = self.get(place) {
            (connection.state, connection.progress) = (State::Sending, Instant::now());
        }
        self.set_timer(place);
        self.note_unsent(place, BOTH);
    }

    pub(super) fn note_unsent(&mut self, place: Place, interest: Interest) {
        let Some(connection) = self.connections.get(place.slot) else { return };
        if let Some(session) = &connection.session {
            session.note_unsent(connection.output.len() - connection.sent);
        }
        let file = connection.socket.as_raw_fd();
        // Without it the client would seem to read nothing, and go after a time.
        let _ = self.poll.registry().reregister(&mut SourceFd(&file), Token(place.slot), interest);
    }

    /// To be called after each client, with the number of those `left` in this round. With deep pipelines the processor, the disk
    /// and the clients would else take turns, each for milliseconds.
    pub(super) fn commit_meanwhile(&mut self, left: usize) {
        if self.held_work >= LONG_WORK && left >= SEVERAL {
            // This one, and that at the end of the round: the first clients are back by then.
            self.leaves_commits = self.leaves_commits.max(2);
            self.release_replies();
        }
    }

    /// Sends the replies that have waited for the log as far as it is durable.
    pub(super) fn release_replies(&mut self) {
        self.held_work = Duration::ZERO;
        if self.held.is_empty() {
            return;
        }
        let engine = Arc::clone(self.server.engine());
        if self.leaves_commits > 0 {
            self.leaves_commits -= 1;
        } else {
            engine.commit();
            self.has_committed = true;
        }
        let durable = engine.durable();
        let (due, waiting) = std::mem::take(&mut self.held)
            .into_iter()
            .partition(|(position, _)| *position <= durable);
        self.held = waiting;
        for (_, place) in due {
            if matches!(self.get(place), Some(connection) if connection.state == State::Held) {
                self.flush(place);
            }
        }
        let Some(next) = self.held.iter().map(|(position, _)| *position).min() else { return };
        if self.awaited >= next {
            return;
        }
        let inbox = Arc::clone(&self.inbox);
        self.awaited = next;
        if engine.wait_durable(next, Box::new(move |_| inbox.push(News::Synced))).is_some() {
            self.awaited = 0;
            if engine.failure().is_some() && !engine.is_durable(next) {
                // Nobody knows which of the writes will be there after a restart: a reply of either kind might be a lie.
                let held = std::mem::take(&mut self.held);
                held.into_iter().for_each(|(_, place)| self.close(place));
            } else {
                self.inbox.push(News::Synced);
            }
        }
    }
}

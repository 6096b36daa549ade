//! The step after an executor call: keep reading, wait, or pass a long command to a worker.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_engine::Missing;
use ferric_server::{Control, Next};

use super::{EventLoop, find, unless_panicked};
use crate::connection::State;
use crate::inbox::{ConnectionKey, LoopEvent, Returned};

impl EventLoop {
    /// Registers a wake-up for the event that the command waits for.
    pub(super) fn register_wakeup(&mut self, key: ConnectionKey, next: &Next, missing: Missing) {
        if matches!(next, Next::Read) {
            return;
        }
        let inbox = Arc::clone(&self.inbox);
        let wake = move || inbox.push(LoopEvent::Woken(key));
        let engine = self.server.engine();
        let session = self.connections.get(key.slot).and_then(|c| c.session.as_ref());
        let Some(session) = session else { return };
        let at_once = match next {
            Next::Busy => engine.wait_for_space(Box::new(move |_| wake())).is_some(),
            Next::Cold => {
                engine.fetch_eagerly(missing, Box::new(wake));
                false
            }
            Next::Waiting => session.wait_for_job(Box::new(wake)).is_some(),
            Next::Control(Control::Block(_)) => session.on_unblocked(Box::new(wake)).is_some(),
            _ => false,
        };
        if at_once {
            self.inbox.push(LoopEvent::Woken(key));
        }
    }

    /// Resumes a client, because the event that its command waits for may have happened.
    pub(super) fn wake(&mut self, key: ConnectionKey) {
        let Some(connection) = self.get(key) else { return };
        match connection.state {
            State::Waiting | State::Blocked(_) => {
                connection.state = State::Runnable;
                self.schedule(key);
            }
            // The wake-up arrived while the replies to earlier commands are held.
            _ => connection.woken = true,
        }
    }

    /// Takes the connection's next step once its replies have been released.
    pub(super) fn proceed(&mut self, key: ConnectionKey) {
        let Some(connection) = find(&mut self.connections, key) else { return };
        let next = std::mem::replace(&mut connection.next, Next::Read);
        if connection.ending && matches!(next, Next::Read | Next::Control(Control::Block(_))) {
            return self.finish(key);
        }
        if connection.orphan.is_some()
            && connection.session.as_ref().is_some_and(|it| it.is_paused())
        {
            // Others must not share a delay that is meant for this client, as after a failed login.
            connection.orphan = None;
        }
        let after = |ms| Instant::now().checked_add(Duration::from_millis(ms));
        connection.state = match next {
            Next::Read if connection.mail => State::Runnable,
            Next::Read => State::Open,
            Next::Again => State::Runnable,
            // The command is classified as long again after the client has read some replies.
            Next::Long if connection.is_stalled(&self.server) => State::Runnable,
            Next::Long => return self.run_on_worker(key),
            Next::Busy | Next::Cold | Next::Waiting if connection.woken => State::Runnable,
            Next::Busy | Next::Cold | Next::Waiting => State::Waiting,
            Next::Control(Control::Close) => return self.finish(key),
            Next::Control(Control::Block(_)) if connection.woken || connection.mail => {
                State::Runnable
            }
            Next::Control(Control::Block(ms)) => State::Blocked(ms.and_then(after)),
            Next::Control(Control::Sleep(ms)) => after(ms).map_or(State::Waiting, State::Asleep),
            Next::Control(Control::Shutdown { .. }) => {
                self.host.shut_down();
                State::ShuttingDown
            }
        };
        self.note_hang_up(key);
        self.set_timer(key);
        self.schedule_if_ready(key);
    }

    /// Passes the next command to a worker.
    pub(super) fn run_on_worker(&mut self, key: ConnectionKey) {
        let Some(connection) = self.get(key) else { return };
        connection.state = State::OnWorker;
        let Some(mut session) = connection.session.take() else { return };
        if connection.footprint.is_none() && !connection.has_kept_place {
            connection.footprint = session.footprint();
        }
        self.note_hang_up(key);
        let (server, host) = (Arc::clone(&self.server), Arc::clone(&self.host));
        let inbox = Arc::clone(&self.inbox);
        self.workers.run(move || {
            let mut replies = Vec::new();
            let progress =
                unless_panicked(|| server.execute(&mut session, b"", &mut replies, true));
            host.after_commands();
            inbox.push(LoopEvent::Returned(
                key,
                Box::new(Returned { server, session, replies, progress }),
            ));
        });
    }
}

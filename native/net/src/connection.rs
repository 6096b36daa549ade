//! One client's stream, session, buffers and execution state.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Instant;

use ferric_resp::pool;
use ferric_runtime::time::Tick;
use ferric_server::clients::Client;
use ferric_server::clients::orphans::{Footprint, Orphan};
use ferric_server::statistics::requests::RequestTimer;
use ferric_server::{MailEvent, Next, PinnedReply, Server, Session};

use crate::byte_queue::ByteQueue;
use crate::held::HeldReplies;
use crate::inbox::{Address, ConnectionKey, LoopEvent};
use crate::stream::Stream;

/// The execution state of a client. Its output is sent in any state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// Ready for commands.
    Open,
    /// The session has more to do, after other clients have had their turn.
    Runnable,
    /// Replies wait until the log is durable. See [`Connection::can_run_ahead`].
    Held,
    /// A worker is running the command.
    OnWorker,
    /// The command waits to be woken.
    Waiting,
    /// The command sleeps until this time.
    Asleep(Instant),
    /// The client has requested a shutdown. Its only reply is the end of the connection.
    ShuttingDown,
    /// The command is blocked on a key, until this time if given. In this state a hang-up ends the
    /// connection, and messages are delivered.
    Blocked(Option<Instant>),
    /// No more commands are executed. The connection is closed once its output has been sent.
    Closing,
}

pub(crate) struct Connection {
    pub key: ConnectionKey,
    /// Lets other threads send events for this client.
    pub address: Arc<Address>,
    pub stream: Stream,
    /// `None` while a worker has the session.
    pub session: Option<Session>,
    pub client: Arc<Client>,
    pub state: State,
    /// The next step, after the held replies have been released.
    pub next: Next,
    /// Replies that wait until the log is durable.
    pub held: HeldReplies,
    pub request: RequestTimer,
    /// When the log last released its replies.
    pub released_at: Option<Tick>,
    /// Replies that wait until the client reads.
    pub output: ByteQueue,
    /// Input that was read while commands could not be executed.
    pub backlog: ByteQueue,
    /// Bytes of input that have been executed since all replies were last sent.
    pub executed: usize,
    /// Set while input is not being read: the time at which the client is disconnected unless it
    /// reads some output.
    pub deadlock_at: Option<Instant>,
    /// When this connection's earliest pending timer fires.
    pub timer: Option<Instant>,
    /// Whether the connection is in the event loop's run queue.
    pub scheduled: bool,
    /// Whether the socket is registered for writable events.
    pub awaits_writable: bool,
    /// Nothing has been read yet.
    pub is_new: bool,
    /// Messages are waiting to be delivered.
    pub mail: bool,
    /// The command's wake-up arrived before the replies to earlier commands were released.
    pub woken: bool,
    /// The connection must close when its command is done.
    pub ending: bool,
    /// The connection is closed, and is kept only until a worker returns its session.
    pub gone: bool,
    /// The keys of the session's input, for while a worker has it.
    pub footprint: Option<Footprint>,
    /// Set from when the client has closed the connection until its writes have run. It must be
    /// dropped after the session, which passes it on to a round in flight.
    pub orphan: Option<Arc<Orphan>>,
    /// Its remaining input has been examined for an orphan, which happens only once.
    pub has_kept_place: bool,
}

impl Connection {
    pub(crate) fn new(stream: Stream, session: Session) -> Connection {
        let mut connection = Connection {
            key: ConnectionKey { slot: 0, id: session.id() },
            address: Address::unknown(),
            stream,
            session: None,
            client: Arc::clone(session.client()),
            state: State::Open,
            next: Next::Read,
            held: HeldReplies::default(),
            request: RequestTimer::default(),
            released_at: None,
            output: ByteQueue::default(),
            backlog: ByteQueue::default(),
            executed: 0,
            deadlock_at: None,
            timer: None,
            scheduled: false,
            awaits_writable: false,
            is_new: true,
            mail: false,
            woken: false,
            ending: false,
            gone: false,
            footprint: None,
            orphan: None,
            has_kept_place: false,
        };
        connection.attach(session);
        connection
    }

    /// Makes `session` the one that executes this connection's commands.
    pub(crate) fn attach(&mut self, mut session: Session) {
        let recipient = Arc::clone(&self.address);
        session.set_own_thread(true);
        session.on_mail(Box::new(move |event| {
            recipient.push(match event {
                MailEvent::Arrived => LoopEvent::Mail,
                MailEvent::Overflow | MailEvent::Dismissed => LoopEvent::Dismissed,
            });
        }));
        self.client = Arc::clone(session.client());
        self.session = Some(session);
    }

    /// When the current state times out.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        match self.state {
            State::Asleep(end) => Some(end),
            State::Blocked(end) => end,
            State::Open | State::Runnable => self.deadlock_at,
            _ => None,
        }
    }

    /// Whether no work is in progress for the client.
    pub(crate) fn is_idle(&self) -> bool {
        let is_busy = self.mail || self.ending || self.stream.hung_up || self.has_output();
        self.state == State::Open && !is_busy && self.backlog.is_empty()
    }

    /// Whether the client has further commands that can be executed while its replies are held.
    /// Everything else, such as a blocking command or a hang-up, waits for those replies.
    pub(crate) fn can_run_ahead(&self, server: &Server) -> bool {
        let has_commands = match self.next {
            Next::Again => true,
            Next::Read => self.stream.readable || !self.backlog.is_empty(),
            _ => false,
        };
        has_commands
            && self.held.has_room()
            && !(self.ending || self.stream.hung_up || self.has_output())
            && self.session.as_ref().is_some_and(|session| server.may_run_ahead(session))
    }

    /// Whether there is input to read for the next round while another node has the current one.
    /// Each round takes a commit, and the socket's buffer alone holds too little to fill one.
    pub(crate) fn gathers_round(&self, server: &Server) -> bool {
        self.stream.readable
            && !self.stream.hung_up
            && self.backlog.len() < server.round_bytes()
            && self.session.as_ref().is_some_and(Session::awaits_round)
    }

    pub(crate) fn is_authenticated(&self) -> bool {
        self.session.as_ref().is_some_and(Session::is_authenticated)
    }

    /// Whether replies wait for the client to read.
    pub(crate) fn has_output(&self) -> bool {
        !self.output.is_empty() || !self.stream.is_flushed()
    }

    /// Whether the client has to read some replies before more commands are executed.
    pub(crate) fn is_stalled(&self, server: &Server) -> bool {
        !self.output.is_empty()
            && (!self.is_authenticated()
                || self.output.len() > server.output_allowance(&self.client, self.executed))
    }

    /// Sends `replies` after any queued output, and queues what the socket does not accept.
    ///
    /// # Errors
    /// The connection is broken.
    #[inline(always)]
    pub(crate) fn send(&mut self, replies: &mut Vec<u8>) -> io::Result<()> {
        let sent = if self.output.is_empty() { self.stream.write(replies)? } else { 0 };
        if sent < replies.len() {
            self.output.push_from(replies, sent);
        } else if sent > 0 {
            self.executed = 0;
        }
        // Only a write distinguishes a closed peer from one that has shut down its sending side.
        if self.stream.hung_up && self.stream.socket().take_error()?.is_some() {
            self.client.abandon();
        }
        Ok(())
    }

    /// Inserts the pinned value into `replies`. If they are due and no output is queued, sends as
    /// much as the socket accepts without copying. Leaves a copy of the unsent rest in `replies`.
    pub(crate) fn fill_in(
        &mut self,
        replies: &mut Vec<u8>,
        pinned: &PinnedReply<'_>,
        is_due: bool,
    ) {
        let (head, tail) = replies.split_at(pinned.at);
        let mut parts = [head, pinned.value.bytes(), tail].map(IoSlice::new);
        let mut unsent = &mut parts[..];
        if is_due && self.output.is_empty() && self.held.is_empty() {
            self.stream.write_parts(&mut unsent);
        }
        let len = unsent.iter().map(|part| part.len()).sum();
        if len == 0 {
            self.executed = 0;
            return replies.clear();
        }
        let mut rest = Vec::new();
        pool::grow(&mut rest, len);
        rest.reserve_exact(len);
        unsent.iter().for_each(|part| rest.extend_from_slice(part));
        *replies = rest;
    }

    /// Sends as much of `output` as the socket accepts.
    ///
    /// # Errors
    /// The connection is broken.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        let before = self.output.len();
        loop {
            let offered = self.output.front().len();
            let sent = self.stream.write(self.output.front())?;
            self.output.consume(sent);
            if sent < offered || self.output.is_empty() {
                break;
            }
        }
        if self.output.len() < before {
            self.deadlock_at = None;
            self.client.note_activity();
            if self.output.is_empty() {
                self.executed = 0;
            }
        }
        Ok(())
    }

    /// Reports the buffers to the server, which applies its limits to them. True if the connection
    /// must be closed at once.
    pub(crate) fn note_buffers(&self, server: &Server) -> bool {
        server.note_buffers(&self.client, self.backlog.len(), self.output.len())
    }
}

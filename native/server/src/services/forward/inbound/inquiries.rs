//! Tells an entry node what became of its [rounds in doubt](crate::node::forward::doubts).
//!
//! The answer must be final. Earlier leaders can commit nothing more, and this node runs no round of
//! an earlier leadership. If the round's link was to this very node, it is ended first.

use std::sync::Arc;

use ferric_engine::feed::FeedError;
use ferric_engine::history::LogPosition;

use super::{Event, Inbound};
use crate::base::job::Job;
use crate::node::forward::receipts::{self, Sought};
use crate::node::forward::served::LastWrites;
use crate::node::server::Server;
use crate::state::forward::LinkError;
use crate::state::forward::wire::{Message, Stage};

pub(super) struct Inquiry {
    token: u64,
    has_link_ended: bool,
    from: LogPosition,
    rounds: Vec<Sought>,
    deadline_ms: u64,
    last_writes: LastWrites,
    /// Without a lease, a majority has to confirm that this node leads.
    barrier: Option<Job>,
}

/// Each round with the replies that its entry node lacks, if its outcome is known.
pub(super) type Outcomes = Vec<(Sought, Option<Vec<u8>>)>;

impl Inquiry {
    /// Whether the committed log of this node has all receipts that there will ever be.
    fn is_ready(&mut self, server: &Server) -> bool {
        server.serves()
            && (!self.has_link_ended || server.node.router.served.end(self.token))
            && self.last_writes.are_committed(server) == Some(true)
            && (server.is_sole_leader() || self.has_passed_barrier(server))
    }

    fn has_passed_barrier(&mut self, server: &Server) -> bool {
        let barrier = self.barrier.get_or_insert_with(|| {
            let (job, done) = Job::new();
            let end = move |it: Result<_, _>| done(it.map(drop).map_err(|_| String::new()));
            // A refusal drops the callback, which fails the job.
            server.engine().read_barrier(Some(Box::new(end)));
            job
        });
        barrier
            .outcome()
            .is_some_and(|outcome| outcome.inspect_err(|_| self.barrier = None).is_ok())
    }

    /// Waits for the disk.
    fn search(self, server: &Server) -> Outcomes {
        let Inquiry { token, from, rounds, .. } = self;
        let engine = server.engine();
        let found = receipts::find(token, &rounds, |visit| {
            if engine.durable().saturating_sub(from.address) > receipts::MAX_LOG_BYTES {
                return Err(FeedError::Missing);
            }
            engine.read_notes(from, visit)
        });
        match found {
            Ok(found) => rounds.into_iter().zip(found).collect(),
            // The next leader is asked.
            Err(_) if engine.failure().is_some() => Vec::new(),
            Err(error) => {
                log::warn!("cannot tell the outcome of {} clients' writes: {error}", rounds.len());
                rounds.into_iter().map(|round| (round, None)).collect()
            }
        }
    }
}

impl Inbound {
    pub(super) fn begin_inquiry(&mut self, message: Message<'_>) -> Result<(), LinkError> {
        let Message::Inquire { token, has_ended, from, rounds } = message else {
            return Err(LinkError::Malformed);
        };
        self.inquiries.push(Inquiry {
            token,
            has_link_ended: has_ended,
            from,
            rounds: Sought::decode(rounds).ok_or(LinkError::Malformed)?,
            deadline_ms: self.now_ms + self.server.node.router.doubt_timeout_ms(),
            last_writes: LastWrites::default(),
            barrier: None,
        });
        Ok(())
    }

    /// Advances what waits for the last writes of clients that are gone. True if any still does.
    pub(super) fn poll_last_writes(&mut self) -> bool {
        if self.inquiries.is_empty() && self.closing.is_empty() {
            return false;
        }
        let server = &self.server;
        self.inquiries.retain(|inquiry| self.now_ms <= inquiry.deadline_ms);
        for inquiry in self.inquiries.extract_if(.., |inquiry| inquiry.is_ready(server)) {
            let server = Arc::clone(server);
            let events = self.events.clone();
            (self.spawn)(Box::new(move || events.push(Event::Searched(inquiry.search(&server)))));
        }
        let closed = self.closing.extract_if(.., |(_, writes)| {
            !server.serves() || writes.are_committed(server).is_some()
        });
        for (id, _) in closed.collect::<Vec<_>>() {
            self.reply(id, Stage::Closed, &[], None);
        }
        !(self.inquiries.is_empty() && self.closing.is_empty())
    }

    pub(super) fn send_outcomes(&mut self, outcomes: Outcomes) {
        for (Sought { stream, number, .. }, replies) in outcomes {
            let is_known = replies.is_some();
            let replies = &replies.unwrap_or_default();
            self.outbox.push(Message::Outcome { stream, number, is_known, replies });
        }
    }
}

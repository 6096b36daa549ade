//! One client's replies that wait for the log, in the order of their commands.

use std::collections::VecDeque;

use ferric_engine::Lsn;
use ferric_server::statistics::requests::ExecutedRequest;

/// A client's commands are executed until it has this many calls' replies held, or these take this
/// much memory. A call executes one read of the socket at most.
const MAX_CALLS: usize = 64;
const MAX_BYTES: usize = 256 << 10;

/// The result of one call of the executor.
pub(crate) struct HeldCall {
    /// The position that the replies wait for.
    pub position: Lsn,
    pub replies: Vec<u8>,
    /// The request that they complete.
    pub request: Option<ExecutedRequest>,
}

#[derive(Default)]
pub(crate) struct HeldReplies {
    /// Most clients have one call at most, which needs no allocation.
    first: Option<HeldCall>,
    later: VecDeque<HeldCall>,
    bytes: usize,
}

impl HeldReplies {
    pub(crate) fn calls(&self) -> usize {
        usize::from(self.first.is_some()) + self.later.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.calls() < MAX_CALLS && self.bytes < MAX_BYTES
    }

    pub(crate) fn push(&mut self, call: HeldCall) {
        self.bytes += call.replies.capacity();
        match self.first {
            None => self.first = Some(call),
            Some(_) => self.later.push_back(call),
        }
    }

    /// Takes the replies up to the first that still has to wait, and passes their requests to `count`.
    pub(crate) fn take_due(
        &mut self,
        is_due: impl Fn(Lsn) -> bool,
        count: impl Fn(ExecutedRequest),
    ) -> Option<Vec<u8>> {
        let mut due: Option<Vec<u8>> = None;
        while let Some(HeldCall { replies, request, .. }) =
            self.first.take_if(|call| is_due(call.position))
        {
            request.into_iter().for_each(&count);
            self.first = self.later.pop_front();
            self.bytes -= replies.capacity();
            match &mut due {
                Some(due) => due.extend_from_slice(&replies),
                None => due = Some(replies),
            }
        }
        if self.is_empty() {
            self.later = VecDeque::new();
        }
        due
    }
}

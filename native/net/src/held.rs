//! One client's replies that wait for the log, in the order of their commands.

use std::collections::VecDeque;

use ferric_engine::Lsn;

/// A client's commands are executed until it has this many calls' replies held, or these take this
/// much memory. A call executes one read of the socket at most.
const MAX_CALLS: usize = 64;
const MAX_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct HeldReplies {
    /// The replies of each call, and the position that they wait for. Most clients have one call at
    /// most, which needs no allocation.
    first: Option<(Lsn, Vec<u8>)>,
    later: VecDeque<(Lsn, Vec<u8>)>,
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

    pub(crate) fn push(&mut self, position: Lsn, replies: Vec<u8>) {
        self.bytes += replies.capacity();
        match self.first {
            None => self.first = Some((position, replies)),
            Some(_) => self.later.push_back((position, replies)),
        }
    }

    /// Takes the replies up to the first that still has to wait.
    pub(crate) fn take_due(&mut self, is_due: impl Fn(Lsn) -> bool) -> Option<Vec<u8>> {
        let mut due: Option<Vec<u8>> = None;
        while let Some((_, replies)) = self.first.take_if(|(position, _)| is_due(*position)) {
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

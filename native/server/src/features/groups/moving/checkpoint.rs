//! How far the source of a move has come. The target stores it, and returns it to later sessions.

use std::collections::VecDeque;

use ferric_engine::feed::Position;
use ferric_fields::{Reader, Writer};

use super::operation::NO_SPACE;

/// The target has every key that the scan has passed, as of the position in the log or later.
pub(super) struct Checkpoint {
    pub(super) timeline: u64,
    pub(super) position: Position,
    /// The key spaces that have yet to be scanned, each at most once.
    pub(super) unscanned: VecDeque<u16>,
    /// Of the scan of the first one.
    pub(super) cursor: u64,
    pub(super) keys: u64,
    pub(super) bytes: u64,
}

impl Checkpoint {
    pub(super) fn scan_again(&mut self, space: u16) {
        if self.unscanned.front() == Some(&space) {
            self.cursor = 0;
        } else if !self.unscanned.contains(&space) {
            self.unscanned.push_back(space);
        }
    }

    pub(super) fn encode(&self, last_space: u16) -> Vec<u8> {
        let mut out = Writer::default();
        out.number(self.timeline);
        let first = self.unscanned.front().copied().unwrap_or(last_space + 1);
        if self.unscanned.iter().copied().eq(first..=last_space) {
            out.number(first);
        } else {
            // Release 0.3.0 cannot read this form, and begins the move again.
            let spaces = Vec::from(self.unscanned.clone());
            out.number(NO_SPACE).list(&spaces, |out, space| _ = out.number(*space));
        }
        out.number(self.cursor).number(self.keys).number(self.bytes);
        self.position.encode(&mut out.0);
        out.finish()
    }

    pub(super) fn decode(bytes: &[u8], last_space: u16) -> Option<Checkpoint> {
        let mut input = Reader(bytes);
        Some(Checkpoint {
            timeline: input.number()?,
            unscanned: match input.number::<u64>()? {
                NO_SPACE => input.list(Reader::number)?.into(),
                first => (first.try_into().ok()?..=last_space).collect(),
            },
            cursor: input.number()?,
            keys: input.number()?,
            bytes: input.number()?,
            position: Position::decode(input.0)?,
        })
    }
}

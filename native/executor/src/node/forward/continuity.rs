//! Decides whether a node has got all of a group's messages when its leader or link changes.
//!
//! Messages come from the leader that ran their command. So a write that only the next leader
//! commits has none, and none arrive while there is no link.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use super::router::Link;

/// How long an earlier leader may take to announce that it has drained, once the next one is known.
const DRAINED_TIMEOUT_MS: u64 = 1000;

/// A leadership ID, and the link to that leader unless it is this node.
type Source = (u64, Option<Weak<Link>>);

#[derive(Default)]
pub(super) struct Continuity {
    current: Option<Source>,
    /// Earlier leaders that have yet to say how they have ended, each with its deadline.
    undecided: Vec<(Source, u64)>,
}

impl Continuity {
    /// Notes the group's leader. True if messages may have been missed since this last was true.
    pub(super) fn has_gap(
        &mut self,
        leadership: u64,
        link: Option<&Arc<Link>>,
        drained: &VecDeque<u64>,
        now_ms: u64,
    ) -> bool {
        let mut has_gap = match self.current.replace((leadership, link.map(Arc::downgrade))) {
            None => false,
            Some((before, its_link)) if before == leadership => {
                its_link.as_ref().map(Weak::as_ptr) != link.map(Arc::as_ptr)
            }
            Some(before) => {
                self.undecided.push((before, now_ms + DRAINED_TIMEOUT_MS));
                link.is_some_and(|link| !link.has_followed())
            }
        };
        self.undecided.retain(|((leadership, _), _)| !drained.contains(leadership));
        has_gap |= self.undecided.iter().any(|((leadership, link), deadline_ms)| {
            let link = link.as_ref().and_then(Weak::upgrade);
            now_ms >= *deadline_ms
                || link.is_none_or(|link| {
                    link.leadership() != *leadership || link.is_suspect() || link.outbox.is_closed()
                })
        });
        if has_gap {
            self.undecided.clear();
        }
        has_gap
    }
}

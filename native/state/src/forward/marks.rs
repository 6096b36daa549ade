//! Keeps one publisher's messages in order when they leave from different groups.
//!
//! A leader numbers the messages on each link to a node with subscribers. A *mark* names such a
//! link and a count, and means that whatever is published from now on must follow those messages.
//!
//! ```text
//!  leader A ── message 7 ──────────────────────────────────► subscriber's node
//!     │ mark (A's link, 7), reply                                ▲
//!     ▼                                                          │ after (A's link, 7), message
//!  publisher's node ── mark (A's link, 7), next command ──► leader B
//! ```
//!
//! Marks travel with replies and commands that are sent anyway, so no publisher waits for them.
//! Only the subscriber's node does, in its [inbox](super::inbox), if a message has really overtaken
//! another. They belong to nodes, not to connections, so they also order a pool of connections.

use std::collections::VecDeque;

use super::wire::Message;

/// The marks of this many links are kept. Those of links that have ended are the first to go.
const MAX_MARKS: usize = 4096;

/// The first `count` messages on a link to the node named `receiver`, which has chosen its ID.
#[derive(Clone, Copy)]
pub struct Mark<'a> {
    pub receiver: &'a [u8],
    pub link: u64,
    pub count: u64,
}

/// Where this node has a mark from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// It has published those messages itself.
    Own,
    /// It came ahead of replies, on this node's link with this ID.
    Link(u64),
}

struct Entry {
    receiver: Box<[u8]>,
    link: u64,
    count: u64,
    origin: Origin,
    version: u64,
}

/// The marks of the messages that this node may have acknowledged, in the order of their changes.
#[derive(Default)]
pub(super) struct Marks {
    entries: VecDeque<Entry>,
    version: u64,
}

impl Marks {
    pub(super) fn note(&mut self, Mark { receiver, link, count }: Mark<'_>, origin: Origin) {
        let at = self.entries.iter().rposition(|entry| entry.link == link);
        if count <= at.map_or(0, |at| self.entries[at].count) {
            return;
        }
        let known = at.and_then(|at| self.entries.remove(at));
        let receiver = known.map_or_else(|| receiver.into(), |entry| entry.receiver);
        if self.entries.len() == MAX_MARKS {
            self.entries.pop_front();
        }
        self.version += 1;
        self.entries.push_back(Entry { receiver, link, count, origin, version: self.version });
    }

    /// Encodes the wanted marks that have changed since the version `sent`, which is then updated.
    pub(super) fn encode_since(
        &self,
        sent: &mut u64,
        is_wanted: impl Fn(Origin) -> bool,
    ) -> Vec<u8> {
        let (since, mut encoded) = (std::mem::replace(sent, self.version), Vec::new());
        let changed = self.entries.iter().rev().take_while(|entry| entry.version > since);
        for Entry { receiver, link, count, .. } in changed.filter(|entry| is_wanted(entry.origin)) {
            Message::Mark { receiver, link: *link, count: *count }.encode(&mut encoded);
        }
        encoded
    }
}

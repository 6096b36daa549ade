//! Holds back messages, keyspace events and invalidations until the preceding writes are committed,
//! so that no client is notified of a change that a crash or a failover undoes.
//!
//! Each mailbox and each link keeps its held messages in its own [`HeldQueue`]. Receivers and order
//! are therefore fixed when a message is published, and the normal output limits apply. The call
//! that has added to a queue asks the log to [release](Uncommitted::release) it.

use std::collections::VecDeque;
use std::sync::Arc;

use ferric_engine::Lsn;
use ferric_runtime::sync::Mutex;

use crate::tracking::{Sending, Tracking};

/// A log position, with the store generation that it belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub generation: u64,
    pub lsn: Lsn,
}

/// The committed position of the log.
#[derive(Clone, Copy)]
pub struct Commit {
    pub up_to: Position,
    /// Later writes may never be committed.
    pub has_failed: bool,
}

/// The log position that a message has to wait for.
#[derive(Clone, Copy)]
pub struct Hold<'a> {
    pub position: Position,
    pub registry: &'a Uncommitted,
}

impl Hold<'_> {
    /// To be called, without the queue's lock, when [`HeldQueue::push`] has returned true.
    pub fn register(self, holder: Arc<dyn Holder>) {
        self.registry.holders.lock().push(holder);
    }
}

/// The owner of a [`HeldQueue`].
pub trait Holder: Send + Sync {
    /// Delivers the messages that are due, and returns [`HeldQueue::stays_registered`].
    fn release_registered(&self, commit: Commit) -> bool;
}

struct Held<T> {
    position: Position,
    survives_failure: bool,
    message: T,
}

/// Messages in the order of their publication. Positions never decrease.
pub struct HeldQueue<T> {
    messages: VecDeque<Held<T>>,
    is_registered: bool,
}

impl<T> Default for HeldQueue<T> {
    fn default() -> HeldQueue<T> {
        HeldQueue { messages: VecDeque::new(), is_registered: false }
    }
}

impl<T> HeldQueue<T> {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    pub fn len(&self) -> usize {
        self.messages.len()
    }

    /// Adds a message. One without a hold only waits for those before it. Returns true if the
    /// owner has to [register](Hold::register).
    pub fn push(&mut self, message: T, hold: Option<Hold<'_>>) -> bool {
        let last = self.messages.back().map(|held| held.position).unwrap_or_default();
        let position = hold.map_or(last, |hold| hold.position.max(last));
        // Only a message that depends on a write is dropped with it.
        let survives_failure = hold.is_none();
        self.messages.push_back(Held { position, survives_failure, message });
        hold.is_some() && !std::mem::replace(&mut self.is_registered, true)
    }

    /// Removes the first message if its wait is over, and returns it with whether to send it.
    pub fn pop(&mut self, Commit { up_to, has_failed }: Commit) -> Option<(T, bool)> {
        let Held { position, survives_failure, .. } = *self.messages.front()?;
        let is_committed = position.generation == up_to.generation && position.lsn <= up_to.lsn;
        let is_lost = position.generation < up_to.generation
            || position.generation == up_to.generation && has_failed;
        if !is_committed && !is_lost {
            return None;
        }
        self.messages.pop_front().map(|held| (held.message, is_committed || survives_failure))
    }

    /// The commit that would release all messages of this commit's opening.
    pub(crate) fn anticipate(&self, commit: Commit) -> Commit {
        let last = self.messages.back().map(|held| held.position);
        let last = last.filter(|last| last.generation == commit.up_to.generation);
        Commit { up_to: last.unwrap_or_default().max(commit.up_to), ..commit }
    }

    /// Ends the registration of an empty queue.
    pub(crate) fn stays_registered(&mut self) -> bool {
        self.is_registered = !self.is_empty();
        self.is_registered
    }

    pub fn clear(&mut self) {
        self.messages.clear();
    }
}

impl Commit {
    pub(crate) fn lsn(self) -> Lsn {
        self.up_to.lsn
    }
}

/// The mailboxes and links of a node that hold messages back.
#[derive(Default)]
pub struct Uncommitted {
    /// Locked before a holder's own lock.
    pub holders: Mutex<Vec<Arc<dyn Holder>>>,
}

impl Uncommitted {
    pub fn release(&self, commit: Commit, tracking: &Tracking, sending: Sending<'_>) {
        self.holders.lock().retain(|holder| holder.release_registered(commit));
        if commit.has_failed {
            // Invalidations were dropped, but the next leader may still commit their writes.
            tracking.invalidate_all(sending);
        }
    }
}

//! Runs the confirmation rounds that replies wait for with [`crate::Settings::read_index`].

use super::{Environment, Machine, OpenStore, Store};

impl<E: Environment> Machine<E> {
    /// Asks a majority whether this node still leads, for all replies that have begun to wait.
    pub(super) fn begin_confirmation(&mut self) {
        let Some(open) = &mut self.open else { return };
        let Some(replies) = open.store.take_unconfirmed() else { return };
        // A node that no longer leads abandons its store, which fails those replies.
        if let Ok((round, actions)) = open.set.read() {
            open.rounds.retain(|(earlier, _)| *earlier != round);
            open.rounds.push_back((round, replies));
            self.act(actions);
        }
    }
}

impl<S: Store> OpenStore<S> {
    /// Releases the replies of all rounds up to `confirmed`.
    pub(super) fn end_confirmation(&mut self, confirmed: u64) {
        while let Some((round, replies)) = self.rounds.front().copied()
            && round <= confirmed
        {
            self.rounds.pop_front();
            self.store.confirm(replies);
        }
    }
}

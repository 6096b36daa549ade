//! What clients have been promised, and so what a recovery may find.

use ferric_engine::history::LogPosition;

use crate::clock::now_ms;
use crate::model::{Contents, State, differences};

#[derive(Clone)]
pub struct History {
    /// The state after each write, including one that is still running.
    pub states: Vec<State>,
    /// The index of the earliest state that agrees with all replies.
    pub acknowledged: usize,
    /// A position that the log has reached durably.
    pub committed: LogPosition,
    /// The sequence of a record that has been durable.
    pub sequence: Option<u64>,
    /// A cursor of the change feed, and the state there.
    pub feed: Option<(String, State)>,
}

impl History {
    pub fn starting_with(state: State) -> History {
        let committed = LogPosition { frame: 0, address: 0 };
        History { states: vec![state], acknowledged: 0, committed, sequence: None, feed: None }
    }

    pub fn current(&self) -> State {
        self.states.last().expect("a state").at(now_ms())
    }

    pub fn acknowledge(&mut self, index: usize) {
        self.acknowledged = self.acknowledged.max(index);
    }

    pub fn acknowledge_all(&mut self) {
        self.acknowledge(self.states.len() - 1);
    }

    /// The earliest permitted state that explains a reply.
    pub fn first_with(&self, explains: impl Fn(&State) -> bool) -> usize {
        let now_ms = now_ms();
        let mut permitted = self.acknowledged..self.states.len();
        permitted.find(|index| explains(&self.states[*index].at(now_ms))).expect("the last state")
    }

    /// Makes the state that a recovery has found the last one. The earlier ones stay permitted,
    /// because after a kill it may exist only in the page cache.
    pub fn resolve(&mut self, found: &Contents) {
        let now_ms = now_ms();
        let matches = |state: &State| state.at(now_ms).contents() == *found;
        let index = self.states.iter().rposition(matches);
        let Some(index) = index.filter(|index| *index >= self.acknowledged) else {
            panic!(
                "recovery has found state {index:?}, but {} of {} writes were acknowledged:{}",
                self.acknowledged,
                self.states.len() - 1,
                differences(found, &self.states[self.acknowledged].at(now_ms).contents())
            );
        };
        self.states.truncate(index + 1);
        self.states.drain(..std::mem::take(&mut self.acknowledged));
        // Contents do not show which keys have expired on the way.
        let unobserved = self.states.iter().flat_map(|it| it.at(now_ms).unobserved).collect();
        self.states.last_mut().expect("a state").unobserved = unobserved;
    }
}

//! Requests for work that takes long, such as a snapshot, and the callers that wait for it.

/// A callback that is called once with the outcome.
pub type Done = Box<dyn FnOnce(Result<(), String>) + Send>;

/// A request is answered only by work that began after it.
#[derive(Default)]
pub(super) struct Requests {
    made: u64,
    answered: u64,
    /// At most one for each client.
    waiting: Vec<(u64, Done)>,
}

impl Requests {
    pub(super) fn add(&mut self, done: Option<Done>) {
        self.made += 1;
        self.waiting.extend(done.map(|done| (self.made, done)));
    }

    pub(super) fn is_pending(&self) -> bool {
        self.made > self.answered
    }

    pub(super) fn has_callers(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The ticket for work that begins now.
    pub(super) fn ticket(&self) -> u64 {
        self.made
    }

    /// Returns the callers that this work answers.
    pub(super) fn complete(&mut self, ticket: u64) -> Vec<Done> {
        self.answered = self.answered.max(ticket);
        self.waiting.extract_if(.., |it| it.0 <= ticket).map(|it| it.1).collect()
    }

    /// Removes and returns all callers. The requests stay pending.
    pub(super) fn dismiss(&mut self) -> Vec<Done> {
        self.waiting.drain(..).map(|it| it.1).collect()
    }
}

//! The state that MIGRATE keeps between the runs of its command.

use std::sync::{Arc, OnceLock};

use crate::transactions::watches::Watch;

/// The keys that a `MIGRATE` has in flight.
pub struct SentKeys {
    /// Detects changes to the keys.
    pub watch: Watch,
    /// The keys that have been sent, in the order of their commands.
    pub sent: Vec<Box<[u8]>>,
    /// The number of commands (AUTH, SELECT) before those of the keys.
    pub preamble: usize,
    pub round: u32,
    pub answers: Arc<OnceLock<Answers>>,
}

impl SentKeys {
    /// The keys that the target has accepted; none if its AUTH or SELECT failed.
    pub fn arrived(&self) -> impl Iterator<Item = &[u8]> {
        let answers = self.answers.get().and_then(|answers| answers.as_ref().ok());
        let split = answers.and_then(|answers| answers.split_at_checked(self.preamble));
        let taken = split.filter(|(preamble, _)| preamble.iter().all(|answer| is_success(answer)));
        let answers = taken.into_iter().flat_map(|(_, answers)| answers);
        self.sent
            .iter()
            .zip(answers)
            .filter(|(_, answer)| is_success(answer))
            .map(|(name, _)| &**name)
    }

    /// The target's first error reply.
    pub fn refusal(&self) -> Option<&[u8]> {
        let answers = self.answers.get()?.as_ref().ok()?;
        answers.iter().find_map(|answer| answer.strip_prefix(b"-"))
    }
}

fn is_success(answer: &[u8]) -> bool {
    !answer.starts_with(b"-")
}

/// The replies to the commands of a request, without line endings; or the error for the client.
pub type Answers = Result<Vec<Vec<u8>>, &'static str>;

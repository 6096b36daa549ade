//! Write-once keys: each must exist from its acknowledgement to the end of the test.

use ferric_resp::Value;

use super::caller::{Answer, Caller};
use crate::rng::Rng;

/// Maximum padding after a value's prefix: enough to make the log roll over to new segments.
const MAX_PADDING_BYTES: u64 = 3000;
/// Keys per MGET.
const KEYS_PER_MGET: usize = 200;

/// The outcome of a key's write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Written,
    Refused,
    InDoubt,
}

/// The keys of one client.
pub(super) struct Keys {
    client: usize,
    states: Vec<State>,
}

impl Keys {
    pub(super) fn new(client: usize) -> Keys {
        Keys { client, states: Vec::new() }
    }

    /// Writes a new key, or reads one that was written.
    ///
    /// # Errors
    /// The key has a wrong value.
    pub(super) fn operate(&mut self, caller: &mut Caller, rng: &mut Rng) -> Result<(), String> {
        let count = self.states.len();
        if count > 0 && rng.chance(40) {
            let number = rng.below(count as u64) as usize;
            return match caller.ask(&[vec!["GET".into(), self.key(number)]]) {
                Answer::Done(values) => self.check(number, values.first()),
                _ => Ok(()),
            };
        }
        let command = vec!["SET".into(), self.key(count), self.value(count)];
        self.states.push(match caller.ask(&[command]) {
            Answer::Done(_) => State::Written,
            Answer::Refused => State::Refused,
            Answer::Unknown => State::InDoubt,
        });
        Ok(())
    }

    fn key(&self, number: usize) -> String {
        format!("key:{}:{number}", self.client)
    }

    fn value(&self, number: usize) -> String {
        let mut rng = Rng::new((self.client as u64) << 40 | number as u64);
        let len = rng.below(MAX_PADDING_BYTES) as usize;
        format!("{}:{number}:{}", self.client, "x".repeat(len))
    }

    fn check(&self, number: usize, value: Option<&Value>) -> Result<(), String> {
        let (key, state) = (self.key(number), self.states[number]);
        match value {
            Some(Value::Null) if state != State::Written => Ok(()),
            Some(Value::Null) => Err(format!("{key} was acknowledged, and is gone")),
            Some(Value::Bulk(_)) if state == State::Refused => {
                Err(format!("{key} was answered with an error, and is there"))
            }
            Some(Value::Bulk(value)) if *value == self.value(number).into_bytes() => Ok(()),
            other => {
                Err(format!("{key} has {}", crate::text::quote(format!("{other:?}").as_bytes())))
            }
        }
    }

    /// Checks all keys. Returns how many were acknowledged.
    ///
    /// # Errors
    /// The first wrong key, or no node answered.
    pub(super) fn check_all(&self, caller: &mut Caller) -> Result<usize, String> {
        for start in (0..self.states.len()).step_by(KEYS_PER_MGET) {
            let numbers = start..self.states.len().min(start + KEYS_PER_MGET);
            let words = ["MGET".to_owned()].into_iter();
            let command = words.chain(numbers.clone().map(|number| self.key(number))).collect();
            let values = match caller.read(command)? {
                Value::Array(values) => values,
                other => return Err(format!("MGET was answered {other:?}")),
            };
            for number in numbers.clone() {
                self.check(number, values.get(number - numbers.start))?;
            }
        }
        Ok(self.states.iter().filter(|state| **state == State::Written).count())
    }
}

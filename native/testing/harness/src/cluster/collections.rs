//! A hash, a set, a sorted set and a stream that grow together. With tiny pages, faults interrupt
//! their conversions and write-backs.

use ferric_resp::Value;

use super::caller::{Answer, Caller};
use crate::rng::Rng;

/// Adds an element to each collection.
const ADD: &str = "redis.call('HSET', KEYS[1], ARGV[1], ARGV[2])
    redis.call('SADD', KEYS[2], ARGV[1])
    redis.call('ZADD', KEYS[3], ARGV[2], ARGV[1])
    redis.call('XADD', KEYS[4], '*', 'number', ARGV[2])";
/// Returns 1 if all have the element, 0 if none has, and -1 if they disagree.
const FIND: &str = "local len = redis.call('HLEN', KEYS[1])
    if redis.call('SCARD', KEYS[2]) ~= len or redis.call('ZCARD', KEYS[3]) ~= len
        or redis.call('XLEN', KEYS[4]) ~= len then return -1 end
    local found = redis.call('SISMEMBER', KEYS[2], ARGV[1])
    local value = found == 1 and ARGV[2]
    if redis.call('HGET', KEYS[1], ARGV[1]) ~= value
        or redis.call('ZSCORE', KEYS[3], ARGV[1]) ~= value then return -1 end
    return found";
/// Longer than the compact encodings allow, which get no pages.
const NAME_BYTES: usize = 70;

/// The collections of one client, which is their only writer.
pub(super) struct Collections {
    client: usize,
    /// Whether each element must exist; `None` if its write has an unknown outcome.
    expected: Vec<Option<bool>>,
}

impl Collections {
    pub(super) fn new(client: usize) -> Collections {
        Collections { client, expected: Vec::new() }
    }

    /// Adds an element, or looks an earlier one up.
    ///
    /// # Errors
    /// A collection is wrong.
    pub(super) fn operate(&mut self, caller: &mut Caller, rng: &mut Rng) -> Result<(), String> {
        let count = self.expected.len();
        if count > 0 && rng.chance(40) {
            let number = rng.below(count as u64) as usize;
            return match caller.ask(&[self.call(FIND, number)]) {
                Answer::Done(values) => self.check(number, values.first()),
                _ => Ok(()),
            };
        }
        self.expected.push(match caller.ask(&[self.call(ADD, count)]) {
            Answer::Done(_) => Some(true),
            Answer::Refused => Some(false),
            Answer::Unknown => None,
        });
        Ok(())
    }

    /// Checks all elements.
    ///
    /// # Errors
    /// The first wrong element, or no node answered.
    pub(super) fn check_all(&self, caller: &mut Caller) -> Result<(), String> {
        (0..self.expected.len())
            .try_for_each(|number| self.check(number, Some(&caller.read(self.call(FIND, number))?)))
    }

    fn call(&self, script: &str, number: usize) -> Vec<String> {
        let keys =
            ["hash", "set", "sorted", "stream"].map(|it| format!("{it}:{{{}}}", self.client));
        let args = [format!("{number:x<NAME_BYTES$}"), number.to_string()];
        ["EVAL", script, "4"].map(str::to_owned).into_iter().chain(keys).chain(args).collect()
    }

    fn check(&self, number: usize, reply: Option<&Value>) -> Result<(), String> {
        match (reply, self.expected[number]) {
            (Some(Value::Integer(1)), Some(true) | None)
            | (Some(Value::Integer(0)), Some(false) | None) => Ok(()),
            (Some(Value::Integer(0)), Some(true)) => Err(format!(
                "element {number} of the collections of client {} was acknowledged, and is missing",
                self.client
            )),
            (reply, expected) => Err(format!(
                "element {number} of the collections of client {} was answered {reply:?}; whether \
                 it was written: {expected:?}",
                self.client
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lifecycle check loses writes on purpose, and recognises that by these words.
    #[test]
    fn only_a_lost_element_is_reported_as_acknowledged() {
        let collections = Collections { client: 0, expected: vec![Some(true)] };
        let error = |reply| collections.check(0, Some(&Value::Integer(reply))).expect_err("wrong");
        assert!(error(0).contains("was acknowledged") && !error(-1).contains("was acknowledged"));
    }
}

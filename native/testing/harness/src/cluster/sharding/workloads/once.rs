//! Counters that are incremented with ONCE until there is a reply. Requests from long ago are
//! repeated too, so a group must know the replies that its parent gave.

use ferric_resp::Value;

use super::Workload;
use crate::cluster::caller::{Answer, Caller};
use crate::cluster::counters::{check, increment};
use crate::rng::Rng;

const COUNTERS: usize = 16;
/// Longer than a run.
const ID_SECONDS: &str = "7200";
const REPEAT_PERCENT: u64 = 30;

#[derive(Default)]
pub(super) struct Retries {
    values: [i64; COUNTERS],
    /// Whether a counter's next increment has been sent without a reply.
    is_pending: [bool; COUNTERS],
    repeated: u64,
}

fn key(counter: usize) -> String {
    format!("once:{counter}")
}

/// Sends the request that raises a counter to `value`. Returns whether it was answered.
fn request(caller: &mut Caller, counter: usize, value: i64) -> Result<bool, String> {
    let (key, id) = (key(counter), format!("{counter}:{value}"));
    let Answer::Done(replies) = caller.ask(&increment(vec!["ONCE", &id, ID_SECONDS], &key, value))
    else {
        return Ok(false);
    };
    let checked = check(&key, replies.last().unwrap_or(&Value::Null), value);
    checked.map(|()| true).map_err(|why| format!("ONCE {id}: {why}"))
}

impl Workload for Retries {
    fn operate(&mut self, caller: &mut Caller, rng: &mut Rng) -> Result<(), String> {
        let counter = rng.below(COUNTERS as u64) as usize;
        let value = self.values[counter];
        if value > 0 && rng.chance(REPEAT_PERCENT) {
            let earlier = 1 + rng.below(value as u64) as i64;
            self.repeated += u64::from(request(caller, counter, earlier)?);
        } else {
            let is_answered = request(caller, counter, value + 1)?;
            self.is_pending[counter] = !is_answered;
            self.values[counter] += i64::from(is_answered);
        }
        Ok(())
    }

    fn verify(&mut self, caller: &mut Caller) -> Result<String, String> {
        for (counter, value) in self.values.iter_mut().enumerate() {
            *value += i64::from(std::mem::take(&mut self.is_pending[counter]));
            if *value > 0 && !(request(caller, counter, *value)? && request(caller, counter, 1)?) {
                return Err(format!("{} was not answered without any fault", key(counter)));
            }
            check(&key(counter), &caller.read(vec!["INCRBY", &key(counter), "0"])?, *value)?;
        }
        let total = self.values.iter().sum::<i64>();
        Ok(format!("{total} increments with ONCE ({} repeated)", self.repeated))
    }
}

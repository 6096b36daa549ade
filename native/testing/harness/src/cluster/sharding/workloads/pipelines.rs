//! Pipelines of increments across slots. Each counter has its own step, so a reply in the wrong
//! position shows as clearly as a lost or repeated increment.

use ferric_resp::Value;

use super::Workload;
use crate::cluster::caller::{Answer, Caller};
use crate::rng::Rng;

const COUNTERS: usize = 32;
const MAX_PIPELINE_COMMANDS: u64 = 16;
/// Exceeds the increments of a run, so no two counters ever have the same value.
const BASE_STEP: i64 = 1_000_000_000;

#[derive(Default)]
pub(super) struct Pipelines([Counter; COUNTERS]);

#[derive(Default, Clone, Copy)]
struct Counter {
    /// Increments that a reply has shown.
    seen: i64,
    /// Increments without a reply, which may still take effect.
    in_doubt: i64,
}

fn step(counter: usize) -> i64 {
    BASE_STEP + counter as i64
}

fn command(counter: usize, increments: i64) -> Vec<String> {
    vec!["INCRBY".into(), format!("pipeline:{counter}"), (increments * step(counter)).to_string()]
}

impl Pipelines {
    fn observe(&mut self, counter: usize, increments: i64, reply: &Value) -> Result<(), String> {
        let Counter { seen, in_doubt } = self.0[counter];
        let (min, step) = (seen + increments, step(counter));
        match reply {
            Value::Integer(value)
                if value % step == 0 && (min..=min + in_doubt).contains(&(value / step)) =>
            {
                let seen = value / step;
                self.0[counter] = Counter { seen, in_doubt: in_doubt - (seen - min) };
                Ok(())
            }
            _ => Err(format!(
                "pipeline:{counter} is {reply:?} after {min} acknowledged increments by {step}, \
                 with {in_doubt} in doubt"
            )),
        }
    }
}

impl Workload for Pipelines {
    fn operate(&mut self, caller: &mut Caller, rng: &mut Rng) -> Result<(), String> {
        let len = rng.between(2, MAX_PIPELINE_COMMANDS);
        let counters: Vec<usize> = (0..len).map(|_| rng.below(COUNTERS as u64) as usize).collect();
        let commands: Vec<_> = counters.iter().map(|counter| command(*counter, 1)).collect();
        for (counter, answer) in counters.into_iter().zip(caller.ask_each(&commands)) {
            match answer {
                Answer::Done(replies) => self.observe(counter, 1, &replies[0])?,
                Answer::Unknown => self.0[counter].in_doubt += 1,
                Answer::Refused => {}
            }
        }
        Ok(())
    }

    fn verify(&mut self, caller: &mut Caller) -> Result<String, String> {
        for counter in 0..COUNTERS {
            self.observe(counter, 0, &caller.read(command(counter, 0))?)?;
        }
        Ok(format!("{} pipelined increments", self.0.iter().map(|it| it.seen).sum::<i64>()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_repeated_and_misplaced_increments_are_noticed() {
        let accepts = |in_doubt, reply| {
            let mut pipelines = Pipelines([Counter { seen: 5, in_doubt }; COUNTERS]);
            pipelines.observe(1, 1, &Value::Integer(reply)).is_ok()
        };
        assert!(accepts(0, 6 * step(1)) && accepts(1, 6 * step(1)) && accepts(1, 7 * step(1)));
        assert!(!accepts(1, 5 * step(1)) && !accepts(0, 7 * step(1)) && !accepts(1, 6 * step(2)));
    }
}

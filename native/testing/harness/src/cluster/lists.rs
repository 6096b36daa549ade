//! Append-only lists of unique numbers. Each reply gives the list's length, which reveals the order
//! of the appends.

use std::collections::{HashMap, HashSet};

use ferric_resp::Value;

use super::Clock;
use super::caller::{Answer, Caller};
use crate::rng::Rng;

/// Operations on one list.
pub(super) const OPERATIONS: u64 = 800;

/// A client's observation of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Event {
    /// A pushed number and the resulting length; `None` if the outcome is unknown.
    Pushed(u64, Option<u64>),
    /// A refused push: this number must never appear.
    Refused(u64),
    /// The whole list, as its length and a digest.
    Seen(u64, u64),
}

/// An event, with the times of its request and its reply.
#[derive(Debug, Clone)]
pub(super) struct Observation {
    pub(super) event: Event,
    pub(super) sent: u64,
    pub(super) at: u64,
}

/// The clients' events, each with the number of its list.
pub(super) type History = Vec<(u64, Observation)>;

pub(super) fn key(list: u64) -> String {
    format!("list:{list}")
}

/// Runs one operation; `turn` counts the operations of all clients.
///
/// # Errors
/// An unexpected reply.
pub(super) fn operate(
    caller: &mut Caller,
    turn: u64,
    rng: &mut Rng,
    clock: Clock,
    history: &mut History,
) -> Result<(), String> {
    let list = turn / OPERATIONS;
    let key = key(list);
    let is_read = rng.chance(30);
    let command = match is_read {
        true => vec!["LRANGE".into(), key.clone(), "0".into(), "-1".into()],
        false => vec!["RPUSH".into(), key.clone(), turn.to_string()],
    };
    let sent = clock.now();
    let answer = caller.ask(&[command]);
    let at = clock.now();
    let event = match (answer, is_read) {
        (Answer::Refused | Answer::Unknown, true) => return Ok(()),
        (Answer::Refused, false) => Event::Refused(turn),
        (Answer::Unknown, false) => Event::Pushed(turn, None),
        (Answer::Done(values), true) => {
            let numbers = values.first().and_then(numbers);
            let numbers = numbers.ok_or_else(|| format!("{key} was shown as {values:?}"))?;
            Event::Seen(numbers.len() as u64, digests(&numbers).last().unwrap_or_default())
        }
        (Answer::Done(values), false) => match values[..] {
            [Value::Integer(len)] => Event::Pushed(turn, Some(len as u64)),
            _ => return Err(format!("RPUSH {key} was answered {values:?}")),
        },
    };
    history.push((list, Observation { event, sent, at }));
    Ok(())
}

/// The elements of a list.
pub(super) fn numbers(reply: &Value) -> Option<Vec<u64>> {
    let Value::Array(elements) = reply else { return None };
    let number = |element: &Value| match element {
        Value::Bulk(text) => std::str::from_utf8(text).ok()?.parse().ok(),
        _ => None,
    };
    elements.iter().map(number).collect()
}

/// The digest of each prefix of a list, shortest first.
fn digests(numbers: &[u64]) -> impl Iterator<Item = u64> {
    let add = |digest: &mut u64, number: &u64| {
        *digest = Rng::new(*digest ^ number).bits();
        Some(*digest)
    };
    numbers.iter().scan(1, add)
}

/// Checks the clients' observations against the final list.
///
/// # Errors
/// The first inconsistency.
pub(super) fn check(list: &[u64], observed: &[Observation]) -> Result<(), String> {
    let digests: Vec<u64> = [0].into_iter().chain(digests(list)).collect();
    let positions: HashMap<u64, u64> =
        list.iter().zip(1..).map(|(number, at)| (*number, at)).collect();
    if positions.len() < list.len() {
        return Err("a number is there twice".into());
    }
    let pushed = observed.iter().filter_map(|it| match it.event {
        Event::Pushed(number, _) | Event::Refused(number) => Some(number),
        Event::Seen(..) => None,
    });
    let pushed: HashSet<u64> = pushed.collect();
    if let Some(number) = list.iter().find(|number| !pushed.contains(number)) {
        return Err(format!("{number} is there, which nobody has added"));
    }
    for observed in observed {
        match observed.event {
            Event::Pushed(number, Some(len)) if positions.get(&number) != Some(&len) => {
                let position = positions.get(&number);
                return Err(format!(
                    "{number} was acknowledged as element {len}, and is {}",
                    position.map_or("gone".into(), |position| format!("element {position}"))
                ));
            }
            Event::Refused(number) if positions.contains_key(&number) => {
                return Err(format!("{number} was answered with an error, and is there"));
            }
            Event::Seen(len, digest) if digests.get(len as usize) != Some(&digest) => {
                return Err(format!(
                    "a client was shown {len} elements with which the list of {} does not begin",
                    list.len()
                ));
            }
            _ => {}
        }
    }
    check_real_time_order(observed, &positions)
}

/// Checks real-time order: no operation sees a shorter list than one that completed before it was
/// sent.
fn check_real_time_order(
    observed: &[Observation],
    positions: &HashMap<u64, u64>,
) -> Result<(), String> {
    // Each observed length, with the times of its request and its reply.
    let mut lengths: Vec<(u64, u64, u64)> = Vec::new();
    for observed in observed {
        match observed.event {
            Event::Seen(len, _) => lengths.push((len, observed.sent, observed.at)),
            // A push must be placed after every element that was observed before it was sent.
            Event::Pushed(number, reply) => {
                let Some(position) = positions.get(&number) else { continue };
                lengths.push((position - 1, observed.sent, u64::MAX));
                lengths.push((
                    *position,
                    u64::MAX,
                    if reply.is_some() { observed.at } else { u64::MAX },
                ));
            }
            Event::Refused(_) => {}
        }
    }
    let mut known = lengths.clone();
    known.sort_unstable_by_key(|(_, _, at)| *at);
    lengths.sort_unstable_by_key(|(_, sent, _)| *sent);
    let (mut known, mut longest) = (known.into_iter().peekable(), 0);
    for (len, sent, _) in lengths.into_iter().filter(|(_, sent, _)| *sent < u64::MAX) {
        while let Some((shown, _, _)) = known.next_if(|(_, _, at)| *at < sent) {
            longest = longest.max(shown);
        }
        if len < longest {
            return Err(format!(
                "a client met {len} elements, after another had been shown {longest}"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observed(event: Event, sent: u64, at: u64) -> Observation {
        Observation { event, sent, at }
    }

    /// The event of a client that reads `list`.
    fn seen(list: &[u64], sent: u64) -> Observation {
        observed(
            Event::Seen(list.len() as u64, digests(list).last().unwrap_or_default()),
            sent,
            sent + 1,
        )
    }

    #[test]
    fn a_list_that_only_grows_is_right() {
        let pushes = [
            observed(Event::Pushed(5, Some(1)), 0, 1),
            observed(Event::Pushed(6, None), 2, 3),
            observed(Event::Pushed(7, None), 2, 3),
            observed(Event::Refused(8), 2, 3),
        ];
        let with = |others: &[Observation]| [&pushes[..], others].concat();
        assert_eq!(check(&[5, 6], &with(&[seen(&[5], 4), seen(&[5, 6], 7)])), Ok(()));
        assert_eq!(check(&[5], &with(&[seen(&[], 0)])), Ok(()));
        // Stale reads, and a read that was rolled back.
        assert!(check(&[5, 6], &with(&[seen(&[5, 6], 4), seen(&[5], 7)])).is_err());
        assert!(check(&[5, 6], &with(&[seen(&[], 2)])).is_err());
        assert!(check(&[5, 6], &with(&[seen(&[5, 7], 4)])).is_err());
        // Lost, applied twice, applied despite an error, never sent.
        assert!(check(&[], &pushes).is_err());
        assert!(check(&[6, 5], &pushes).is_err());
        assert!(check(&[5, 6, 6], &pushes).is_err());
        assert!(check(&[5, 8], &pushes).is_err());
        assert!(check(&[5, 9], &pushes).is_err());
    }

    #[test]
    fn additions_follow_each_other_in_time() {
        let [first, second] = [(5, 0), (6, 2)]
            .map(|(number, sent)| observed(Event::Pushed(number, None), sent, sent + 1));
        let shown = seen(&[5], 4);
        assert_eq!(check(&[5, 6], &[first.clone(), second.clone(), shown.clone()]), Ok(()));
        let late = observed(Event::Pushed(6, None), 6, 7);
        assert!(check(&[6, 5], &[first, late, shown]).is_err());
    }
}

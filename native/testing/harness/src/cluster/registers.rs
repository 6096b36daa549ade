//! Registers: single keys, and three keys that only change together.
//!
//! Every register is used for a few hundred operations, which bounds the search for their order.

use std::fs;
use std::path::Path;

use ferric_resp::Value;

use super::Clock;
use super::caller::{Answer, Caller};
use super::linear::{Linearizability, Operation, Request, STEP, check, describe, with_stale_read};
use crate::rng::Rng;

/// Operations on one register.
pub(super) const OPERATIONS: u64 = 300;

/// The clients' operations, each with the number of its register.
pub(super) type History = Vec<(u64, Operation)>;

/// Runs one operation; `turn` counts the operations of all clients.
///
/// # Errors
/// Keys that only change together had different values.
pub(super) fn operate(
    caller: &mut Caller,
    turn: u64,
    rng: &mut Rng,
    clock: Clock,
    history: &mut History,
) -> Result<(), String> {
    let register = turn / OPERATIONS;
    let request = match rng.below(10) {
        0..4 => Request::Get,
        4..7 => Request::Set((turn + 1) as i64 * STEP),
        _ => Request::Increment,
    };
    let keys = keys(register);
    let commands = commands(&keys, request);
    let sent = clock.now();
    let answer = caller.ask(&commands);
    let at = clock.now();
    let reply = match answer {
        Answer::Refused => return Ok(()),
        Answer::Unknown if request == Request::Get => return Ok(()),
        Answer::Unknown => None,
        Answer::Done(values) => {
            let value = value(request, values);
            Some((at, value.map_err(|why| format!("{}: {why}", keys.join(" ")))?))
        }
    };
    history.push((register, Operation { request, sent, reply }));
    Ok(())
}

/// Every other register is three keys of one slot.
fn keys(register: u64) -> Vec<String> {
    let key = format!("register:{register}");
    if register.is_multiple_of(2) {
        return vec![key];
    }
    ["a", "b", "c"].map(|part| format!("{{{key}}}:{part}")).to_vec()
}

fn commands(keys: &[String], request: Request) -> Vec<Vec<String>> {
    let one = |key: &String| match request {
        Request::Get => vec!["GET".into(), key.clone()],
        Request::Set(value) => vec!["SET".into(), key.clone(), value.to_string()],
        Request::Increment => vec!["INCR".into(), key.clone()],
    };
    let each = keys.iter().map(one);
    if keys.len() == 1 {
        return each.collect();
    }
    let word = |word: &str| vec![word.to_owned()];
    [word("MULTI")].into_iter().chain(each).chain([word("EXEC")]).collect()
}

/// The register's value after the request, from the replies to its commands.
fn value(request: Request, mut replies: Vec<Value>) -> Result<Option<i64>, String> {
    let replies = match replies.pop() {
        Some(Value::Array(values)) => values,
        last => last.into_iter().collect(),
    };
    let values = replies.iter().map(|reply| match (request, reply) {
        (Request::Set(value), Value::Simple(ok)) if ok == b"OK" => Ok(Some(value)),
        (Request::Increment, Value::Integer(value)) => Ok(Some(*value)),
        (Request::Get, Value::Null) => Ok(None),
        (Request::Get, Value::Bulk(text)) => {
            let value = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
            value.map(Some).ok_or_else(|| format!("it has {reply:?}"))
        }
        _ => Err(format!("{request:?} was answered {reply:?}")),
    });
    let values = values.collect::<Result<Vec<_>, String>>()?;
    match values.split_first() {
        Some((first, others)) if others.iter().all(|other| other == first) => Ok(*first),
        _ => Err(format!("keys that only change together were seen as {values:?}")),
    }
}

/// Counts from a linearizability check.
#[derive(Debug, Default)]
pub(super) struct Checked {
    pub(super) registers: usize,
    pub(super) undecided: usize,
    /// Whether the checker has rejected one of the histories with a stale read put in.
    pub(super) has_rejected_control: bool,
}

/// Checks each register for linearizability. A failing register's history is written to `dir`.
///
/// # Errors
/// A register is not linearizable, or the checker overlooks a stale read that is put in.
pub(super) fn explain(mut history: History, dir: &Path) -> Result<Checked, String> {
    history.sort_by_key(|(register, _)| *register);
    let mut checked = Checked::default();
    for group in history.chunk_by(|(one, _), (other, _)| one == other) {
        let register = group[0].0;
        let operations: Vec<Operation> = group.iter().map(|(_, operation)| *operation).collect();
        checked.registers += 1;
        match check(&operations) {
            Linearizability::Explained if checked.has_rejected_control => {}
            Linearizability::Explained => {
                let verdict = with_stale_read(&operations).map(|control| check(&control));
                if verdict == Some(Linearizability::Explained) {
                    return Err(format!("the checker accepts a stale read of register {register}"));
                }
                checked.has_rejected_control = verdict == Some(Linearizability::Impossible);
            }
            Linearizability::Undecided => checked.undecided += 1,
            Linearizability::Impossible => {
                let path = dir.join(format!("register-{register}"));
                // The error names the keys even if this write fails.
                let _ = fs::write(&path, describe(&operations));
                return Err(format!(
                    "{}: no order of {} operations explains their replies; they are in {}",
                    keys(register).join(" "),
                    operations.len(),
                    path.display()
                ));
            }
        }
    }
    Ok(checked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_seen_apart_are_noticed() {
        let bulk = |text: &str| Value::Bulk(text.into());
        let exec =
            |values: [Value; 3]| vec![Value::Simple(b"OK".into()), Value::Array(values.into())];
        assert_eq!(value(Request::Get, exec([bulk("7"), bulk("7"), bulk("7")])), Ok(Some(7)));
        assert!(value(Request::Get, exec([bulk("7"), bulk("8"), bulk("7")])).is_err());
        assert!(value(Request::Get, exec([bulk("7"), bulk("7"), Value::Null])).is_err());
        assert_eq!(value(Request::Increment, vec![Value::Integer(3)]), Ok(Some(3)));
    }
}

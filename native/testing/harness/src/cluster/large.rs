//! Large values that are overwritten repeatedly. They fill the log, so that segments are sealed,
//! compacted and deleted.

use ferric_resp::Value;

use super::caller::{Answer, Caller};
use crate::rng::Rng;

/// Keys of one client.
const KEYS: usize = 8;
/// Lengths in units of 8 bytes.
const LENGTHS: (u64, u64) = (100, 20_000);

/// The large values of one client, which is their only writer.
pub(super) struct Large {
    client: usize,
    next: u64,
    keys: [Written; KEYS],
}

/// The values that a key may hold.
#[derive(Debug, Clone, Default)]
struct Written {
    /// The number of the value that was acknowledged last; 0 before there is one.
    last: u64,
    /// Values whose write has an unknown outcome. They may still take effect.
    in_doubt: Vec<u64>,
}

impl Large {
    pub(super) fn new(client: usize) -> Large {
        Large { client, next: 1, keys: Default::default() }
    }

    /// Writes or reads one of the keys.
    ///
    /// # Errors
    /// The key has a wrong value.
    pub(super) fn operate(&mut self, caller: &mut Caller, rng: &mut Rng) -> Result<(), String> {
        let at = rng.below(KEYS as u64) as usize;
        if rng.chance(50) {
            return match caller.ask(&[vec!["GET".to_owned(), self.key(at)]]) {
                Answer::Done(values) => self.check(at, values.first()),
                _ => Ok(()),
            };
        }
        let (number, key) = (self.next, self.key(at));
        self.next += 1;
        let command = vec![b"SET".to_vec(), key.into_bytes(), self.value(number)];
        match caller.ask(&[command]) {
            Answer::Done(_) => self.keys[at].last = number,
            Answer::Unknown => self.keys[at].in_doubt.push(number),
            Answer::Refused => {}
        }
        Ok(())
    }

    fn key(&self, at: usize) -> String {
        format!("large:{}:{at}", self.client)
    }

    /// The value with this number. Its first 8 bytes are the number.
    fn value(&self, number: u64) -> Vec<u8> {
        let mut rng = Rng::new(number << 8 | self.client as u64);
        let len = rng.between(LENGTHS.0, LENGTHS.1);
        let rest = (0..len).flat_map(|_| rng.bits().to_le_bytes());
        number.to_le_bytes().into_iter().chain(rest).collect()
    }

    fn check(&self, at: usize, value: Option<&Value>) -> Result<(), String> {
        let (key, Written { last, in_doubt }) = (self.key(at), &self.keys[at]);
        let number = match value {
            Some(Value::Null) => 0,
            Some(Value::Bulk(value)) => {
                let number = value.first_chunk().map(|bytes| u64::from_le_bytes(*bytes));
                let whole = number.filter(|number| *value == self.value(*number));
                whole.ok_or_else(|| format!("{key} has {} bytes that nobody wrote", value.len()))?
            }
            other => return Err(format!("{key} was answered {other:?}")),
        };
        if number == *last || in_doubt.contains(&number) {
            return Ok(());
        }
        Err(format!(
            "{key} has value {number}; {last} was acknowledged last, in doubt are {in_doubt:?}"
        ))
    }

    /// Checks all keys.
    ///
    /// # Errors
    /// The first wrong key, or no node answered.
    pub(super) fn check_all(&self, caller: &mut Caller) -> Result<(), String> {
        (0..KEYS).try_for_each(|at| {
            let value = caller.read(vec!["GET".to_owned(), self.key(at)])?;
            self.check(at, Some(&value))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_or_an_in_doubt_value_is_accepted() {
        let mut large = Large::new(1);
        large.keys[0] = Written { last: 3, in_doubt: vec![2] };
        let check = |value| large.check(0, Some(&value));
        let bulk = |number| Value::Bulk(large.value(number));
        assert_eq!((check(bulk(3)), check(bulk(2))), (Ok(()), Ok(())));
        assert!(check(bulk(1)).is_err() && check(Value::Null).is_err());
        let mut damaged = large.value(3);
        damaged[100] ^= 1;
        assert!(check(Value::Bulk(damaged)).is_err());
    }
}

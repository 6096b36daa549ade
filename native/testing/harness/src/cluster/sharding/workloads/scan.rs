//! Scans over keys that exist throughout. Every scan must return all of them.

use std::collections::BTreeSet;

use ferric_resp::Value;

use super::Workload;
use crate::cluster::caller::{Answer, Caller};
use crate::rng::Rng;

pub(in crate::cluster) const KEYS: usize = 2000;
pub(in crate::cluster) const PATTERN: &str = "fixed:*";
const KEYS_PER_MSET: usize = 200;
const COUNT: &str = "50";

/// Writes the keys.
pub(in crate::cluster) fn prepare(caller: &mut Caller) -> Result<(), String> {
    (0..KEYS).step_by(KEYS_PER_MSET).try_for_each(|first| {
        let pairs = (first..first + KEYS_PER_MSET).flat_map(|it| [key(it), it.to_string()]);
        caller.read(["MSET".to_owned()].into_iter().chain(pairs).collect()).map(drop)
    })
}

pub(in crate::cluster) fn key(number: usize) -> String {
    format!("fixed:{number}")
}

/// One scan after another.
#[derive(Default)]
pub(in crate::cluster) struct Scans {
    cursor: u64,
    found: BTreeSet<Vec<u8>>,
    completed: u64,
}

impl Scans {
    /// Reads pages until a quarter of the keys has been returned.
    pub(in crate::cluster) fn begin(caller: &mut Caller) -> Result<Scans, String> {
        let mut scans = Scans::default();
        while scans.found.len() < KEYS / 4 {
            scans.accept(&caller.read(scans.command())?)?;
        }
        Ok(scans)
    }

    fn command(&self) -> Vec<String> {
        let cursor = self.cursor.to_string();
        ["SCAN", &cursor, "MATCH", PATTERN, "COUNT", COUNT].map(str::to_owned).into()
    }

    fn accept(&mut self, reply: &Value) -> Result<(), String> {
        let invalid = || format!("SCAN was answered {reply:?}");
        let Value::Array(page) = reply else { return Err(invalid()) };
        let [Value::Bulk(cursor), Value::Array(keys)] = &page[..] else { return Err(invalid()) };
        self.cursor = String::from_utf8_lossy(cursor).parse().map_err(|_| invalid())?;
        for key in keys {
            let Value::Bulk(key) = key else { return Err(invalid()) };
            self.found.insert(key.clone());
        }
        if self.cursor != 0 {
            return Ok(());
        }
        self.completed += 1;
        let found = std::mem::take(&mut self.found);
        match (0..KEYS).map(key).find(|key| !found.contains(key.as_bytes())) {
            Some(key) => Err(format!("a scan returned {} of {KEYS} keys, not {key}", found.len())),
            None => Ok(()),
        }
    }
}

impl Workload for Scans {
    fn operate(&mut self, caller: &mut Caller, _: &mut Rng) -> Result<(), String> {
        match caller.ask(&[self.command()]) {
            Answer::Done(replies) => self.accept(&replies[0]),
            _ => Ok(()),
        }
    }

    fn verify(&mut self, caller: &mut Caller) -> Result<String, String> {
        let completed = self.completed;
        while self.completed == completed {
            self.accept(&caller.read(self.command())?)?;
        }
        Ok(format!("{} scans", self.completed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_that_misses_a_key_is_noticed() {
        let scan = |count| {
            let keys = (0..count).map(|number| Value::Bulk(key(number).into())).collect();
            Scans::default()
                .accept(&Value::Array(vec![Value::Bulk("0".into()), Value::Array(keys)]))
        };
        assert!(scan(KEYS).is_ok() && scan(KEYS - 1).is_err());
    }
}

//! Brings an index up to date, in steps that can run on several threads at once.

use ferric_commands::families::time_series::has_rule_across_slots;
use ferric_commands::slot::shard_of;
use ferric_engine::{Access, Key, ReadError};
use ferric_runtime::sync::Mutex;
use ferric_runtime::watchdog;
use ferric_values::Kind;
use ferric_values::time_series::{Name, Series};

use super::index::{Facts, Index};
use crate::node::context::{Fault, Outcome, Rerun};

/// Keys that one step scans, and that one step reads.
const SCANNED_KEYS: usize = 2048;
const READ_KEYS: usize = 64;
/// How often a step waits for the disk.
const MAX_WAITS: u32 = 1_000;

const TOO_LARGE: Fault = Fault::error(
    "OOM the labels of the time series need more than half of the memory budget; raise \
     FERRICSTORE_MAX_MEMORY, or delete series",
);

/// An index, and its place in the store.
pub(super) struct CatchUp<'c> {
    pub index: &'c Mutex<Index>,
    pub db: u16,
    pub shards: u16,
    pub max_bytes: usize,
    /// Whether the thread may wait for the disk.
    pub may_wait: bool,
    /// Whether the index ends with the open transaction, whose writes it may therefore have.
    pub is_private: bool,
}

impl CatchUp<'_> {
    /// Reads all keys that are marked now or that the scan finds. Those that the open
    /// transaction has written stay marked in a shared index.
    pub(super) fn run(&self, access: &mut Access<'_>) -> Outcome {
        loop {
            let cursor = self.index.lock().scan;
            // In the order of the names, so that writers which keep marking cannot hold it up.
            let mut previous = None;
            while let Some(last) = self.read_marked(access, previous.as_ref())? {
                previous = Some(last);
            }
            let Some(cursor) = cursor else { return Ok(()) };
            self.scan(access, cursor)?;
        }
    }

    pub(super) fn key<'k>(&self, access: &Access<'_>, name: &'k [u8]) -> Key<'k> {
        access.key(self.db, shard_of(name, self.shards), name)
    }

    /// Repeats a step until what it reads is in memory.
    pub(super) fn retry<R>(
        &self,
        access: &mut Access<'_>,
        mut step: impl FnMut(&mut Access<'_>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        for attempt in 0..MAX_WAITS {
            watchdog::progress();
            match step(access) {
                Err(Fault::Rerun(Rerun::Cold)) if self.may_wait && access.may_block() => {
                    access.wait_for_missing(attempt);
                }
                outcome => return outcome,
            }
        }
        Err(Fault::Rerun(Rerun::Cold))
    }

    fn scan(&self, access: &mut Access<'_>, cursor: u64) -> Outcome {
        let mut names: Vec<Name> = Vec::new();
        let next = self.retry(access, |access| {
            // The scan does not show what the open transaction has deleted, and that may roll back.
            names.clear();
            let written = access.written_keys(self.db).filter(|_| !self.is_private);
            names.extend(written.into_iter().flatten().map(Name::from));
            Ok(access.scan_names(self.db, cursor, SCANNED_KEYS, &mut |name, meta| {
                names.extend((meta.kind == Kind::TimeSeries as u8).then(|| name.into()));
            })?)
        })?;
        let mut index = self.index.lock();
        if index.scan == Some(cursor) {
            names.iter().for_each(|name| index.mark(name));
            index.scan = Some(next).filter(|next| *next != 0);
        }
        Ok(())
    }

    /// Reads some marked keys after `previous`, and returns the last of them.
    fn read_marked(
        &self,
        access: &mut Access<'_>,
        previous: Option<&Name>,
    ) -> Result<Option<Name>, Fault> {
        let index = self.index.lock();
        let marks = index.marks_after(previous).take(READ_KEYS);
        let mut marks: Vec<(Name, u64)> = marks.map(|(name, mark)| (name.clone(), mark)).collect();
        if index.bytes() > self.max_bytes {
            return Err(TOO_LARGE);
        }
        drop(index);
        let last = marks.last().map(|(name, _)| name.clone());
        marks.retain(|(name, _)| self.is_private || !access.is_pending(self.db, name));
        self.retry(access, |access| {
            let mut outcome = Ok(());
            marks.retain(|(name, mark)| match self.read(access, name) {
                Ok(facts) => {
                    self.index.lock().resolve(name, *mark, facts);
                    false
                }
                // The others are tried too, so that they are fetched together.
                Err(fault) => {
                    if outcome == Ok(()) || fault != Fault::Rerun(Rerun::Cold) {
                        outcome = Err(fault);
                    }
                    true
                }
            });
            outcome
        })?;
        Ok(last)
    }

    /// Takes the key's lock, for which it waits until the write that has marked it is done.
    fn read(&self, access: &mut Access<'_>, name: &[u8]) -> Result<Option<Facts>, Fault> {
        let key = self.key(access, name);
        let mut locked = access.acquire(&key)?;
        let found = locked.value_info(&key).and_then(|info| {
            let is_series = info.is_some_and(|it| it.meta.kind == Kind::TimeSeries as u8);
            if is_series { locked.peek(&key) } else { Ok(None) }
        });
        let entry = match found {
            // One corrupt series must not fail every query. It is reported, and its own commands fail.
            Err(ReadError::Damaged) => None,
            found => found?,
        };
        Ok(entry.map(Series::of).transpose()?.map(|series| Facts {
            labels: series.labels().clone(),
            has_rule_across_slots: has_rule_across_slots(&series, name),
        }))
    }

    /// Marks those of these keys that have no series any more.
    pub(super) fn mark_deleted(&self, access: &mut Access<'_>, names: &[Name]) -> Outcome {
        for names in names.chunks(READ_KEYS) {
            self.retry(access, |access| {
                let mut outcome = Ok(());
                for name in names {
                    match access.value_info(&self.key(access, name)) {
                        Ok(Some(info)) if info.meta.kind == Kind::TimeSeries as u8 => {}
                        Ok(_) | Err(ReadError::Damaged) => self.index.lock().mark(name),
                        Err(error) => outcome = Err(error.into()),
                    }
                }
                outcome
            })?;
        }
        Ok(())
    }
}

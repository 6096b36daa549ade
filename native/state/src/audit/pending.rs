//! The events of a command that has not finished. It may yet be rolled back, be run again, or lose
//! its client.

use std::sync::Arc;

use ferric_runtime::random::HashMap;

use super::Audit;
use super::queue::MAX_EFFECT_BYTES;
use super::record::{Class, Record, Source};

/// When it is dropped, it reports what may have had an effect and has no event yet.
pub struct Pending {
    audit: Arc<Audit>,
    attempt: Attempt,
    /// From the attempt that has got furthest.
    unconfirmed: Vec<Record>,
}

/// The events of the open transaction.
#[derive(Default)]
struct Attempt {
    /// Each with whether a rollback undoes its command.
    records: Vec<(Record, bool)>,
    bytes: usize,
    /// Beyond [`MAX_EFFECT_BYTES`]: the index of the record that counts a source's further events.
    summaries: HashMap<Source, usize>,
}

impl Pending {
    pub fn new(audit: &Arc<Audit>) -> Pending {
        Pending { audit: Arc::clone(audit), attempt: Attempt::default(), unconfirmed: Vec::new() }
    }

    /// Keeps an event until its transaction ends.
    pub fn add(&mut self, mut record: Record, is_undoable: bool) {
        let Attempt { records, bytes, summaries } = &mut self.attempt;
        *bytes += record.text().len();
        if *bytes > MAX_EFFECT_BYTES {
            let at = *summaries.entry(record.source.clone()).or_insert(records.len());
            if let Some((summary, _)) = records.get_mut(at) {
                summary.count += 1;
                return;
            }
            record = record.summarized();
        }
        records.push((record, is_undoable));
    }

    /// Queues the events, in place of those that earlier attempts had for the same commands.
    #[cold]
    pub fn commit(&mut self) {
        let records = std::mem::take(&mut self.attempt).records;
        let subjects = records.iter().map(|(record, _)| record.source.subject);
        let mut repeated = subjects.collect::<Vec<_>>().into_iter();
        self.unconfirmed.retain(|earlier| !repeated.any(|it| it == earlier.source.subject));
        for (record, _) in records {
            self.audit.add(record);
        }
    }

    /// Forgets the events of the commands that are undone.
    #[cold]
    pub fn roll_back(&mut self) {
        let mut records = std::mem::take(&mut self.attempt).records;
        records
            .retain(|(record, is_undoable)| !is_undoable && record.source.class == Class::Effect);
        if records.len() > self.unconfirmed.len() {
            self.unconfirmed = records.into_iter().map(|(record, _)| record).collect();
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.roll_back();
        for record in self.unconfirmed.drain(..) {
            self.audit.add(record.with_unknown_outcome());
        }
    }
}

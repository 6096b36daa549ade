//! The numbers that `FT.INFO` reports, which can be summed over several indexes.

use std::io;

use super::{Failures, FieldIndex, Index};
use crate::blocks::{BlockReader, BlockWriter};

/// How far the caller is with indexing the existing keys, for `FT.INFO`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Progress {
    /// Whether the index is being built.
    pub indexing: bool,
    /// From 0 to 1.
    pub fraction: f64,
}

pub(super) struct Statistics {
    /// Documents, changes, distinct words, postings and the steps left for the graphs.
    pub counts: [u64; 5],
    /// Bytes of the inverted indexes, of the vectors, of the table and of everything.
    pub sizes: [u64; 4],
    pub progress: Progress,
    pub failures: Failures,
    /// Empty if there is none.
    pub graph_error: Vec<u8>,
}

impl Index {
    pub(super) fn statistics(&self, now_ms: u64, progress: Progress) -> Statistics {
        let table = &self.table;
        let expired = table.expired(now_ms).filter(|id| table.indexed.contains(*id)).count();
        let text_fields = self.definition.text_fields.iter().map(|at| &self.fields[*at]);
        let terms = text_fields.filter_map(FieldIndex::terms).map(|it| it.dictionary.len() as u64);
        let records = self.fields.iter().map(|field| {
            field.terms().map_or(field.present.len(), |it| it.dictionary.posting_count() as u64)
        });
        let vectors = || self.fields.iter().filter_map(FieldIndex::vectors);
        let vector_bytes: usize = vectors().map(|it| it.memory_bytes(table.len())).sum();
        let (table_bytes, all_bytes) = (table.memory_bytes(), self.memory_bytes());
        Statistics {
            counts: [
                (self.document_count() - expired) as u64,
                table.change_count(),
                terms.sum(),
                records.sum(),
                vectors().map(|it| it.backlog()).sum(),
            ],
            sizes: [all_bytes - vector_bytes - table_bytes, vector_bytes, table_bytes, all_bytes]
                .map(|bytes| bytes as u64),
            progress,
            failures: self.failures.clone(),
            graph_error: vectors().find_map(|it| it.graph_error()).unwrap_or_default().into(),
        }
    }
}

impl Statistics {
    pub fn merge(mut self, other: Statistics) -> Statistics {
        let numbers = self.counts.iter_mut().chain(&mut self.sizes);
        for (sum, number) in numbers.zip(other.counts.into_iter().chain(other.sizes)) {
            *sum = sum.saturating_add(number);
        }
        self.progress.indexing |= other.progress.indexing;
        self.progress.fraction = self.progress.fraction.min(other.progress.fraction);
        if other.failures.count > 0 {
            let count = self.failures.count.saturating_add(other.failures.count);
            self.failures = Failures { count, ..other.failures };
        }
        if self.graph_error.is_empty() {
            self.graph_error = other.graph_error;
        }
        self
    }

    pub fn save(&self, out: &mut BlockWriter<'_>) -> io::Result<()> {
        self.counts.iter().chain(&self.sizes).try_for_each(|number| out.u64(*number))?;
        out.u32(self.progress.indexing.into())?;
        out.u64(self.progress.fraction.to_bits())?;
        self.failures.save(out)?;
        out.string(&self.graph_error)
    }

    pub fn load(input: &mut BlockReader<'_>) -> io::Result<Statistics> {
        let (mut counts, mut sizes) = ([0; _], [0; _]);
        for number in counts.iter_mut().chain(&mut sizes) {
            *number = input.u64()?;
        }
        let progress =
            Progress { indexing: input.u32()? != 0, fraction: f64::from_bits(input.u64()?) };
        let (failures, graph_error) = (Failures::load(input)?, input.string()?);
        Ok(Statistics { counts, sizes, progress, failures, graph_error })
    }
}

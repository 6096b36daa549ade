//! The samples of a series, from the oldest: its parts, the block that is growing, and the newest
//! sample. That one stays apart, so that reading and replacing it costs nothing.

use ferric_engine::Malformed;

use super::block::{Encoder, MAX_SAMPLES};
use super::part::{Block, Part};
use super::{Sample, Span};
use crate::stream::Runs;

/// The samples, including expired ones that share a part with others.
#[derive(Clone, Default)]
pub(super) struct Samples {
    pub parts: Runs<Part>,
    pub growing: Option<Encoder>,
    /// `None` only if there are no others either.
    pub newest: Option<Sample>,
    /// The family of the pages, once there have been any.
    pub family: u64,
    pub totals: Totals,
}

/// Sums over the parts.
#[derive(Clone, Copy, Default)]
pub(super) struct Totals {
    pub samples: u64,
    pub resident_bytes: usize,
    pub paged_bytes: u64,
    pub slices: usize,
}

impl Samples {
    pub(super) fn insert_part(&mut self, part: Part) {
        self.totals.samples += part.summary.count;
        if part.page_number().is_some() {
            self.totals.paged_bytes += part.paged_len() as u64;
            self.totals.slices += 1;
        } else {
            self.totals.resident_bytes += part.paged_len();
        }
        self.parts.insert(part);
    }

    fn remove_part(&mut self, first_ms: u64) -> Option<Part> {
        let part = self.parts.remove(first_ms)?;
        self.totals.samples -= part.summary.count;
        if part.page_number().is_some() {
            self.totals.paged_bytes -= part.paged_len() as u64;
            self.totals.slices -= 1;
        } else {
            self.totals.resident_bytes -= part.paged_len();
        }
        Some(part)
    }

    /// Removes a block and returns its samples. A slice has none to give.
    fn take_block(&mut self, first_ms: u64) -> Result<Vec<Sample>, Malformed> {
        let mut samples = Vec::new();
        let part = self.remove_part(first_ms).ok_or(Malformed)?;
        part.block().ok_or(Malformed)?.decode(&mut samples)?;
        Ok(samples)
    }

    fn insert_blocks(&mut self, samples: &[Sample]) {
        let blocks = samples.len().div_ceil(MAX_SAMPLES).max(1);
        for block in samples.chunks(samples.len().div_ceil(blocks).max(1)) {
            self.insert_part(Encoder::of(block).block().to_part());
        }
    }

    /// Makes a part of the growing block as it is. It can grow again.
    fn suspend_growth(&mut self) {
        if let Some(growing) = self.growing.take() {
            self.insert_part(growing.block().to_part());
        }
    }

    /// The part whose first and last samples enclose this time.
    pub(super) fn part_at(&self, time_ms: u64) -> Option<&Part> {
        self.parts.floor(time_ms).filter(|part| part.summary.last_ms >= time_ms)
    }

    pub(super) fn growing_block(&self) -> Option<Block<'_>> {
        self.growing.as_ref().map(Encoder::block)
    }

    /// Adds a sample, or replaces the one of its time, which must not be within a slice.
    #[inline]
    pub(super) fn put(&mut self, sample: Sample) -> Result<(), Malformed> {
        match self.newest {
            Some(newest) if sample.time_ms < newest.time_ms => return self.put_late(sample),
            Some(newest) if sample.time_ms > newest.time_ms => self.grow(newest)?,
            _ => {}
        }
        self.newest = Some(sample);
        Ok(())
    }

    #[inline]
    fn grow(&mut self, sample: Sample) -> Result<(), Malformed> {
        match &mut self.growing {
            Some(growing) if growing.summary.count < MAX_SAMPLES as u64 => growing.push(sample),
            _ => self.begin_block(sample)?,
        }
        Ok(())
    }

    #[cold]
    fn begin_block(&mut self, sample: Sample) -> Result<(), Malformed> {
        let last = self.parts.last().and_then(Part::block).map(|block| block.summary);
        let mut samples = Vec::new();
        if let Some(full) = self.growing.take() {
            self.insert_blocks(&full.samples());
        } else if let Some(short) = last.filter(|it| it.count < MAX_SAMPLES as u64) {
            samples = self.take_block(short.first_ms)?;
        }
        samples.push(sample);
        self.growing = Some(Encoder::of(&samples));
        Ok(())
    }

    #[inline(never)]
    fn put_late(&mut self, sample: Sample) -> Result<(), Malformed> {
        let time_ms = sample.time_ms;
        let put_into = |samples: &mut Vec<Sample>| {
            match samples.binary_search_by_key(&time_ms, |it| it.time_ms) {
                Ok(at) => samples[at] = sample,
                Err(at) => samples.insert(at, sample),
            };
        };
        let follows_parts = self.parts.last().is_none_or(|last| last.summary.last_ms < time_ms);
        match &mut self.growing {
            Some(growing) if follows_parts && growing.summary.count < MAX_SAMPLES as u64 => {
                let mut samples = growing.samples();
                put_into(&mut samples);
                *growing = growing.with_samples(&samples);
                return Ok(());
            }
            Some(_) if follows_parts => self.suspend_growth(),
            _ => {}
        }
        // Between two parts it joins a block, so that filling a gap does not make a part for each.
        let has_room = |it: &&Part| it.block().is_some() && it.summary.count < MAX_SAMPLES as u64;
        let host = self.part_at(time_ms).or_else(|| self.parts.floor(time_ms).filter(has_room));
        let host = host.or_else(|| self.parts.from(time_ms).next().filter(has_room));
        let mut samples = match host.map(|part| part.summary.first_ms) {
            Some(first_ms) => self.take_block(first_ms)?,
            None => Vec::new(),
        };
        put_into(&mut samples);
        self.insert_blocks(&samples);
        Ok(())
    }

    /// Removes the samples of a span, which must not end within a slice. If the newest one is among
    /// them, the one before must not be in a slice either.
    pub(super) fn delete(&mut self, span: Span) -> Result<(), Malformed> {
        self.clear(span)?;
        if self.newest.take_if(|newest| span.contains(newest.time_ms)).is_some() {
            self.promote_last()?;
        }
        Ok(())
    }

    /// Takes the newest sample out of the last block.
    pub(super) fn promote_last(&mut self) -> Result<(), Malformed> {
        self.suspend_growth();
        if let Some(first_ms) = self.parts.last().map(|last| last.summary.first_ms) {
            let mut samples = self.take_block(first_ms)?;
            self.newest = samples.pop();
            self.insert_blocks(&samples);
        }
        Ok(())
    }

    /// Puts other parts in place of the samples of a span that precedes the newest one. The span
    /// may end within a block, because a root that is loaded again may divide its blocks otherwise.
    pub(super) fn replace(&mut self, span: Span, parts: Vec<Part>) -> Result<(), Malformed> {
        let precedes_newest = self.newest.is_some_and(|newest| span.to_ms < newest.time_ms);
        let is_within = parts.iter().all(|part| span.covers(part.summary.span()));
        let are_ordered = parts.is_sorted_by(|a, b| a.summary.last_ms < b.summary.first_ms);
        if !(precedes_newest && is_within && are_ordered) {
            return Err(Malformed);
        }
        self.clear(span)?;
        parts.into_iter().for_each(|part| self.insert_part(part));
        Ok(())
    }

    /// Removes the samples of a span, but not the newest one.
    fn clear(&mut self, span: Span) -> Result<(), Malformed> {
        if self.growing.as_ref().is_some_and(|it| it.summary.first_ms <= span.to_ms) {
            self.suspend_growth();
        }
        let parts = self.parts.from_floor(span.from_ms).map(|part| part.summary.span());
        let parts = parts.take_while(|part| part.from_ms <= span.to_ms);
        for part in parts.filter(|part| part.to_ms >= span.from_ms).collect::<Vec<_>>() {
            if span.covers(part) {
                self.remove_part(part.from_ms);
                continue;
            }
            let samples = self.take_block(part.from_ms)?;
            self.insert_blocks(&samples[..samples.partition_point(|it| it.time_ms < span.from_ms)]);
            self.insert_blocks(&samples[samples.partition_point(|it| it.time_ms <= span.to_ms)..]);
        }
        Ok(())
    }

    /// Removes the parts that end before this time.
    #[inline]
    pub(super) fn drop_parts_before(&mut self, time_ms: u64) {
        while let Some(first) = self.parts.first().filter(|it| it.summary.last_ms < time_ms) {
            self.remove_part(first.summary.first_ms);
        }
        self.growing.take_if(|growing| growing.summary.last_ms < time_ms);
    }
}

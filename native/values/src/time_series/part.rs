//! The parts of a series: blocks that its root holds, and slices of pages.
//!
//! ```text
//! summary = first-time (last-time - first-time) count nans min:8 max:8
//! part    = 0 summary block-bytes  |  1 summary page-number:8 first-item items bytes
//! page    = see crate::page; each item is a summary followed by its block
//! ```

use std::ops::Range;

use ferric_engine::{Malformed, PageError, PageId, PageSource};
use triomphe::Arc;

use super::block::{self, Encoder};
use super::{MAX_TIME_MS, Sample, Span};
use crate::page::{Page, PageFault, WORD, put_word, read_word};
use crate::stream::Ordered;
use crate::wire::{Reader, put_bytes, put_double, put_number};

/// About the length of an encoded summary.
pub(super) const SUMMARY_BYTES: usize = 28;

const BLOCK: u8 = 0;
const SLICE: u8 = 1;

/// What is known about consecutive samples without decoding them. There is at least one.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    /// The time of the oldest one.
    pub first_ms: u64,
    /// The time of the newest one.
    pub last_ms: u64,
    /// Their number.
    pub count: u64,
    pub(super) nans: u64,
    /// Of the values that are not NaN. Without any, the minimum exceeds the maximum.
    pub(super) min: f64,
    pub(super) max: f64,
}

impl Summary {
    #[inline]
    pub(super) fn of(Sample { time_ms, value }: Sample) -> Summary {
        let is_nan = value.is_nan();
        Summary {
            first_ms: time_ms,
            last_ms: time_ms,
            count: 1,
            nans: is_nan.into(),
            min: if is_nan { f64::INFINITY } else { value },
            max: if is_nan { f64::NEG_INFINITY } else { value },
        }
    }

    /// Adds samples that follow these.
    #[inline]
    pub(super) fn append(&mut self, later: &Summary) {
        self.last_ms = later.last_ms;
        self.count += later.count;
        self.nans += later.nans;
        self.min = if later.min < self.min { later.min } else { self.min };
        self.max = if later.max > self.max { later.max } else { self.max };
    }

    #[inline]
    pub(super) fn span(&self) -> Span {
        Span { from_ms: self.first_ms, to_ms: self.last_ms }
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        for number in [self.first_ms, self.last_ms - self.first_ms, self.count, self.nans] {
            put_number(out, number);
        }
        put_double(out, self.min);
        put_double(out, self.max);
    }

    fn read(input: &mut Reader<'_>) -> Result<Summary, Malformed> {
        let first_ms = input.number()?;
        let width_ms = input.number()?;
        let last_ms = first_ms.checked_add(width_ms).filter(|it| *it <= MAX_TIME_MS);
        let count = input.number()?;
        let nans = input.number()?;
        match last_ms {
            Some(last_ms) if (1..=width_ms + 1).contains(&count) && nans <= count => {
                let min = input.double()?;
                Ok(Summary { first_ms, last_ms, count, nans, min, max: input.double()? })
            }
            _ => Err(Malformed),
        }
    }

    /// The fault for these samples.
    pub(super) fn fault(&self, error: PageError) -> PageFault {
        PageFault::new(error, || format!("the samples from {} to {}", self.first_ms, self.last_ms))
    }
}

/// A block, wherever it is.
#[derive(Clone, Copy)]
pub(super) struct Block<'b> {
    pub summary: Summary,
    pub bytes: &'b [u8],
}

impl<'b> Block<'b> {
    pub(super) fn of_item(item: &'b [u8]) -> Result<Block<'b>, Malformed> {
        let mut input = Reader::new(item);
        Ok(Block { summary: Summary::read(&mut input)?, bytes: input.rest() })
    }

    /// About its length in a page.
    pub(super) fn paged_len(&self) -> usize {
        SUMMARY_BYTES + WORD + self.bytes.len()
    }

    pub(super) fn decode(&self, out: &mut Vec<Sample>) -> Result<(), Malformed> {
        block::decode(&self.summary, self.bytes, out)
    }

    pub(super) fn to_part(self) -> Part {
        Part { summary: self.summary, place: Place::Root(self.bytes.into()) }
    }

    pub(super) fn put_as_part(&self, out: &mut Vec<u8>) {
        out.push(BLOCK);
        self.summary.put(out);
        put_bytes(out, self.bytes);
    }
}

impl Encoder {
    pub(super) fn block(&self) -> Block<'_> {
        Block { summary: self.summary, bytes: self.bytes() }
    }
}

/// Consecutive blocks of a page.
#[derive(Clone, Copy)]
pub(super) struct Slice {
    pub page: u64,
    first_item: u32,
    items: u32,
    bytes: u32,
}

#[derive(Clone)]
pub(super) enum Place {
    Root(Arc<[u8]>),
    Page(Slice),
}

/// A block or a slice.
#[derive(Clone)]
pub(super) struct Part {
    pub summary: Summary,
    pub place: Place,
}

impl Ordered for Part {
    type Key = u64;
    type OwnedKey = u64;
    const MAX_RUN: usize = 32;

    fn key(&self) -> &u64 {
        &self.summary.first_ms
    }
}

impl Part {
    /// The slice of these blocks, which begin at an item of a page. `None` if there are none.
    pub(super) fn slice(page: u64, first_item: usize, blocks: &[Block<'_>]) -> Option<Part> {
        let (first, rest) = blocks.split_first()?;
        let mut summary = first.summary;
        rest.iter().for_each(|block| summary.append(&block.summary));
        let slice = Slice {
            page,
            first_item: first_item.try_into().ok()?,
            items: blocks.len().try_into().ok()?,
            bytes: blocks.iter().map(Block::paged_len).sum::<usize>().try_into().ok()?,
        };
        Some(Part { summary, place: Place::Page(slice) })
    }

    #[inline]
    pub(super) fn block(&self) -> Option<Block<'_>> {
        match &self.place {
            Place::Root(bytes) => Some(Block { summary: self.summary, bytes }),
            Place::Page(_) => None,
        }
    }

    #[inline]
    pub(super) fn page_number(&self) -> Option<u64> {
        match &self.place {
            Place::Root(_) => None,
            Place::Page(slice) => Some(slice.page),
        }
    }

    /// About its length in a page.
    pub(super) fn paged_len(&self) -> usize {
        match &self.place {
            Place::Root(bytes) => SUMMARY_BYTES + WORD + bytes.len(),
            Place::Page(slice) => slice.bytes as usize,
        }
    }

    /// Its blocks, for which a slice reads its page.
    pub(super) fn open<'p>(
        &'p self,
        family: u64,
        pages: &'p mut dyn PageSource,
    ) -> Result<Blocks<'p>, PageFault> {
        let contents = match &self.place {
            Place::Root(bytes) => Contents::One(bytes),
            Place::Page(slice) => {
                let page = pages.read(PageId { family, number: slice.page }).and_then(Page::parse);
                Contents::Items(page.map_err(|error| self.summary.fault(error))?, slice)
            }
        };
        Ok(Blocks { summary: &self.summary, contents })
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let slice = match &self.place {
            Place::Root(bytes) => return Block { summary: self.summary, bytes }.put_as_part(out),
            Place::Page(slice) => slice,
        };
        out.push(SLICE);
        self.summary.put(out);
        put_word(out, slice.page);
        for number in [slice.first_item, slice.items, slice.bytes] {
            put_number(out, number.into());
        }
    }

    pub(super) fn read(input: &mut Reader<'_>) -> Result<Part, Malformed> {
        let kind = input.byte()?;
        let summary = Summary::read(input)?;
        if kind == BLOCK {
            return Ok(Block { summary, bytes: input.bytes()? }.to_part());
        }
        let page = read_word(input)?;
        let mut number = || u32::try_from(input.number()?).map_err(|_| Malformed);
        let slice = Slice { page, first_item: number()?, items: number()?, bytes: number()? };
        if kind != SLICE || slice.items == 0 {
            return Err(Malformed);
        }
        Ok(Part { summary, place: Place::Page(slice) })
    }
}

/// The blocks of a part. There is at least one.
#[derive(Clone, Copy)]
pub(super) struct Blocks<'p> {
    summary: &'p Summary,
    contents: Contents<'p>,
}

#[derive(Clone, Copy)]
enum Contents<'p> {
    One(&'p [u8]),
    Items(Page<'p>, &'p Slice),
}

impl<'p> Blocks<'p> {
    pub(super) fn count(&self) -> usize {
        match self.contents {
            Contents::One(_) => 1,
            Contents::Items(_, slice) => slice.items as usize,
        }
    }

    pub(super) fn get(&self, at: usize) -> Result<Block<'p>, PageFault> {
        let block = match self.contents {
            Contents::One(bytes) => Some(Block { summary: *self.summary, bytes }),
            Contents::Items(page, slice) => {
                let item = page.item(slice.first_item as usize + at).ok();
                let block = item.and_then(|item| Block::of_item(item).ok());
                block.filter(|block| self.summary.span().covers(block.summary.span()))
            }
        };
        block.ok_or_else(|| self.summary.fault(PageError::Damaged))
    }

    pub(super) fn all(&self) -> Result<Vec<Block<'p>>, PageFault> {
        (0..self.count()).map(|at| self.get(at)).collect()
    }

    /// The number of blocks at the front whose summaries pass a test.
    pub(super) fn count_while(&self, test: impl Fn(&Summary) -> bool) -> Result<usize, PageFault> {
        let mut range = 0..self.count();
        while !range.is_empty() {
            let middle = range.start + range.len() / 2;
            match test(&self.get(middle)?.summary) {
                true => range.start = middle + 1,
                false => range.end = middle,
            }
        }
        Ok(range.start)
    }

    /// The slice for some of [`Blocks::all`], if they are in a page and there are any.
    pub(super) fn slice(&self, all: &[Block<'_>], range: Range<usize>) -> Option<Part> {
        let Contents::Items(_, slice) = self.contents else { return None };
        Part::slice(slice.page, slice.first_item as usize + range.start, &all[range])
    }

    /// Whether their page has further blocks.
    pub(super) fn share_page(&self) -> bool {
        matches!(self.contents, Contents::Items(page, _) if page.count() != self.count())
    }
}

//! What the engine does with the pages of a series: it makes, merges, erases and salvages them.

use std::collections::BTreeMap;

use ferric_engine::{
    ErasureStep, Footprint, NewPage, PageError, PageId, PageRequest, PageSource, Paged, Remains,
    WriteBack, WriteBackRequest,
};

use super::cursor::Reading;
use super::delta::replacement;
use super::edit::Editor;
use super::part::{Block, Part};
use super::{Series, Span};
use crate::page::{self, Page, PageFault, PageWriter, next_page, short_run};

/// Blocks that are not at the end are spilled once they fill this many pages.
const SCATTERED_PAGES: usize = 4;
/// Maximum parts from the end that are searched for the start of a resident run.
const NEAR_PARTS: usize = 4096;
/// The growing block is only spilled to pages that are shorter than this.
const TINY_PAGE_BYTES: usize = 1 << 10;

/// The page with these consecutive blocks, which it replaces.
fn new_page(id: PageId, blocks: &[Block<'_>]) -> Option<NewPage> {
    let slice = Part::slice(id.number, 0, blocks)?;
    let mut page = PageWriter::new(slice.paged_len());
    for block in blocks {
        page.push(|out| {
            block.summary.put(out);
            out.extend_from_slice(block.bytes);
        });
    }
    let delta = replacement(slice.summary.span(), id.family, &[slice]);
    Some(NewPage { bytes: page.finish(), delta })
}

/// Remains are named by the first and last time of their part. Expired samples have no bounds.
fn span_of(remains: &Remains) -> Option<Span> {
    let time_ms = |bytes: &[u8]| Some(u64::from_be_bytes(bytes.try_into().ok()?));
    Some(Span { from_ms: time_ms(&remains.from)?, to_ms: time_ms(remains.to.as_ref()?)? })
}

fn remains_of(span: Span) -> Remains {
    Remains { from: span.from_ms.to_be_bytes().into(), to: Some(span.to_ms.to_be_bytes().into()) }
}

fn cause(fault: PageFault) -> PageError {
    fault.error
}

impl Series {
    /// The first time of a run of resident blocks that is worth a page of `len` bytes.
    fn run_to_spill(&self, len: usize, growing: Option<Block<'_>>) -> Option<u64> {
        let parts = &self.samples.parts;
        let resident = parts.back_from(u64::MAX).take(NEAR_PARTS).map_while(Part::block);
        let mut count = 0;
        let mut bytes = 0;
        let mut first_ms = None;
        for block in growing.into_iter().chain(resident) {
            count += 1;
            bytes += block.paged_len();
            first_ms = Some(block.summary.first_ms);
        }
        if bytes >= len && count < NEAR_PARTS {
            return first_ms;
        }
        let is_scattered = self.samples.totals.resident_bytes >= SCATTERED_PAGES * len;
        Some(is_scattered.then(|| parts.iter().find_map(Part::block))??.summary.first_ms)
    }

    /// See [`ferric_engine::Codec::root_of_pages`]. Settings, labels and rules are only in the root,
    /// so it has none.
    pub(crate) fn of_pages(pages: &mut dyn Iterator<Item = (PageId, Vec<u8>)>) -> Option<Series> {
        let mut series = Series::default();
        let mut by_time = BTreeMap::<u64, Part>::new();
        let mut last = None::<Part>;
        for (id, bytes) in pages {
            series.samples.family = id.family;
            let Ok(page) = Page::parse(&bytes) else { continue };
            for at in 0..page.count() {
                let block = page.item(at).ok().and_then(|item| Block::of_item(item).ok());
                let Some(block) = block else { continue };
                let span = block.summary.span();
                // A block that has been changed is in a later page again.
                while let Some((&first_ms, _)) = (by_time.range(..=span.to_ms).next_back())
                    .filter(|(_, old)| old.summary.last_ms >= span.from_ms)
                {
                    by_time.remove(&first_ms);
                }
                by_time.insert(span.from_ms, Part::slice(id.number, at, &[block])?);
                if by_time.last_key_value()?.0 == &span.from_ms {
                    last = Some(block.to_part());
                }
            }
        }
        by_time.pop_last();
        by_time.into_values().chain([last?]).for_each(|part| series.samples.insert_part(part));
        series.samples.promote_last().ok()?;
        Some(series)
    }
}

impl Paged for Series {
    #[inline]
    fn footprint(&self) -> Footprint {
        let totals = &self.samples.totals;
        let growing = self.growing_bytes();
        Footprint {
            family: self.samples.family,
            resident: totals.resident_bytes + growing,
            growing,
            paged: totals.paged_bytes,
            slices: totals.slices,
            grows_slowly: true,
        }
    }

    fn element_count(&self) -> u64 {
        self.stored_count()
    }

    fn page_numbers(&self, out: &mut Vec<u64>) {
        out.extend(self.samples.parts.iter().filter_map(Part::page_number));
    }

    fn spill(&self, request: PageRequest) -> Option<NewPage> {
        let growing = self.samples.growing_block().filter(|_| request.len < TINY_PAGE_BYTES);
        let from_ms = self.run_to_spill(request.len, growing)?;
        let run = || {
            let blocks = self.samples.parts.from(from_ms).map(Part::block);
            blocks.chain([growing]).map_while(|block| block)
        };
        let (count, len) = next_page(run().map(|block| block.paged_len()), request.len);
        if len > request.max_len {
            return None;
        }
        new_page(request.id, &run().take(count).collect::<Vec<_>>())
    }

    fn merge(
        &self,
        request: PageRequest,
        pages: &mut dyn PageSource,
    ) -> Result<Option<NewPage>, PageError> {
        let parts = &self.samples.parts;
        let run = short_run(parts.iter().map(Part::paged_len), request.len);
        let Some(run) = run.filter(|_| request.len <= request.max_len) else { return Ok(None) };
        let mut copies = Vec::new();
        for (merged, part) in parts.iter().skip(run.start).take(run.len()).enumerate() {
            match part.open(self.samples.family, pages).and_then(|it| it.all()).map_err(cause) {
                Err(PageError::Long) if merged >= 2 => break,
                blocks => copies.extend(blocks?.into_iter().map(Block::to_part)),
            }
        }
        Ok(new_page(request.id, &copies.iter().filter_map(Part::block).collect::<Vec<_>>()))
    }

    fn without_pages(&self, is_lost: &dyn Fn(u64) -> bool) -> Option<Vec<u8>> {
        let lost = self.samples.parts.iter().filter(|it| it.page_number().is_some_and(is_lost));
        Some(lost.flat_map(|it| replacement(it.summary.span(), self.samples.family, &[])).collect())
    }

    fn find_remains(&self, pages: &mut dyn PageSource) -> Result<Vec<Remains>, PageError> {
        let mut found = Vec::new();
        let first = self.chunks().next().map(|(first, _)| first.span());
        let is_partly_expired = |span: Span| !self.retained().covers(span);
        if let Some(first) = first.filter(|first| is_partly_expired(*first)) {
            found.extend([Remains { from: Vec::new(), to: None }, remains_of(first)]);
        }
        for part in self.samples.parts.iter().filter(|it| !is_partly_expired(it.summary.span())) {
            if part.open(self.samples.family, pages).map_err(cause)?.share_page() {
                found.push(remains_of(part.summary.span()));
            }
        }
        Ok(found)
    }

    fn erase(
        &self,
        remains: &Remains,
        request: WriteBackRequest<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<ErasureStep, PageError> {
        let Some(span) = span_of(remains) else {
            let mut editor = Editor::new(self.clone());
            editor.purge(&mut Reading::new(pages, usize::MAX)).map_err(cause)?;
            let delta = Some(editor.into_delta()).filter(|delta| !delta.is_empty());
            let change = delta.map(|delta| WriteBack { delta, ..WriteBack::default() });
            return Ok(ErasureStep { change, rest: None });
        };
        let parts = self.samples.parts.from_floor(span.from_ms);
        let mut parts = parts.take_while(|part| part.summary.first_ms <= span.to_ms);
        let Some(part) = parts.next() else { return Ok(ErasureStep::default()) };
        let blocks = part.open(self.samples.family, pages).map_err(cause)?;
        let change = match blocks.share_page() {
            true => {
                let all = blocks.all().map_err(cause)?;
                Some(page::replacement(request, |id| new_page(id, &all))?)
            }
            false => None,
        };
        let rest = parts.next().map(|it| remains_of(Span { from_ms: it.summary.first_ms, ..span }));
        Ok(ErasureStep { change, rest })
    }
}

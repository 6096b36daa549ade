//! Lists with pages: reading through pages, and creating them.

use std::ops::{ControlFlow, Range};

use ferric_engine::{
    ErasureStep, Footprint, NewPage, Object, PageError, PageId, PageRequest, PageSource, Paged,
    Remains, WriteBackRequest,
};

use super::directory::{Content, Node};
use super::slice::Slice;
use super::{Delta, End, List, View};
use crate::page::{Page, PageFault, PageWriter, WORD, next_page, replacement, short_run};

/// Resident elements that are not at an end are spilled once they fill this many pages.
const SCATTERED_PAGES: usize = 4;
/// Maximum distance from the right end that is searched for the start of a resident run.
const NEAR_BYTES: usize = 4 << 20;

impl View<'_> {
    /// Whether some of the elements are in pages. Then only [`View::visit`] can read them.
    #[inline]
    pub fn has_pages(self) -> bool {
        matches!(self, View::List(list) if list.directory.slices() > 0)
    }

    /// About how many bytes the existing elements in `range` take in pages.
    pub fn paged_bytes(self, range: Range<usize>) -> u64 {
        let View::List(list) = self else { return 0 };
        let Some(place) = list.directory.locate(range.start) else { return 0 };
        let (mut skipped, mut left, mut bytes) = (place.at, range.len(), 0);
        for node in list.directory.nodes_from(place, End::Left) {
            let taken = left.min(node.len - std::mem::take(&mut skipped));
            let share = |slice: Slice| u64::from(slice.bytes) * taken as u64 / node.len as u64;
            bytes += node.slice().map_or(0, share);
            left -= taken;
            if left == 0 {
                break;
            }
        }
        bytes
    }

    /// Passes the existing elements in `range` to `each`, starting at the end `from`.
    ///
    /// # Errors
    /// A page cannot be read, or `each` fails.
    #[inline]
    pub fn visit<E: From<PageFault>>(
        self,
        range: Range<usize>,
        from: End,
        pages: &mut dyn PageSource,
        mut each: impl FnMut(&[u8]) -> Result<ControlFlow<()>, E>,
    ) -> Result<(), E> {
        let range = range.start..range.end.min(self.len());
        let mut failure = None;
        let mut continues = |element: &[u8]| match each(element) {
            Ok(flow) => flow.is_continue(),
            Err(error) => {
                failure = Some(error);
                false
            }
        };
        match self {
            _ if range.is_empty() => {}
            View::List(list) if self.has_pages() => {
                list.visit(range, from, pages, &mut continues)?
            }
            _ if from == End::Left || range.len() == 1 => {
                self.range(range.start, range.len()).all(continues);
            }
            _ => _ = self.backward(range.end).take(range.len()).all(continues),
        }
        failure.map_or(Ok(()), Err)
    }
}

impl List {
    /// See [`ferric_engine::Codec::root_of_pages`]. Pages do not record their place, so the order is
    /// right only for a list that has grown at its right end.
    pub(crate) fn of_pages(pages: &mut dyn Iterator<Item = (PageId, Vec<u8>)>) -> Option<List> {
        let mut list = List::default();
        for (id, bytes) in pages {
            let items = |page: Page<'_>| (0..page.count()).all(|at| page.item(at).is_ok());
            let Some(page) = Page::parse(&bytes).ok().filter(|&it| it.count() > 0 && items(it))
            else {
                continue;
            };
            let slice = Slice { page: id.number, from: 0, bytes: bytes.len().try_into().ok()? };
            // A slice can only replace elements, whatever they are.
            let delta = Delta::new().push(End::Right, &vec![&[][..]; page.count()]);
            let delta = delta.page(list.directory.len(), id.family, slice, page.count());
            list.apply(delta.bytes()).ok()?;
        }
        (list.directory.len() > 0).then_some(list)
    }

    fn page(&self, slice: Slice) -> PageId {
        PageId { family: self.family, number: slice.page }
    }

    /// [`View::visit`] of a range that is not empty, for as long as `each` returns true.
    fn visit(
        &self,
        range: Range<usize>,
        from: End,
        pages: &mut dyn PageSource,
        each: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Result<(), PageFault> {
        let mut next = if from == End::Left { range.start } else { range.end - 1 };
        let Some(place) = self.directory.locate(next) else { return Ok(()) };
        let mut nodes = self.directory.nodes_from(place, from);
        let (mut left, mut first, mut reads_ahead) = (range.len(), Some(place.at), false);
        let mut outcome = Ok(());
        while left > 0
            && let Some(node) = nodes.next()
        {
            let at = first.take().unwrap_or(if from == End::Left { 0 } else { node.len - 1 });
            let (start, there) =
                (next - at, if from == End::Left { node.len - at } else { at + 1 });
            let count = there.min(left);
            let places =
                (0..count).map(|step| if from == End::Left { at + step } else { at - step });
            match self.visit_node(node, places, pages, each) {
                Ok(continues) => left = if continues { left - count } else { 0 },
                Err(error) => {
                    let last = start + node.len - 1;
                    outcome = Err(PageFault::new(error, || format!("elements {start} to {last}")));
                    reads_ahead = error == PageError::Cold;
                    break;
                }
            }
            // A consumer finishes each node once, and comes back for the following ones.
            reads_ahead |= count == there;
            next = if from == End::Left { next + count } else { next.saturating_sub(count) };
        }
        if reads_ahead {
            // Resident nodes are skipped only so far that this stays cheap.
            let slices = nodes.take(64).filter_map(Node::slice);
            pages.read_ahead(&mut slices.map(|slice| self.page(slice)));
        }
        outcome
    }

    fn visit_node(
        &self,
        node: &Node,
        mut places: impl Iterator<Item = usize>,
        pages: &mut dyn PageSource,
        each: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Result<bool, PageError> {
        let slice = match &node.content {
            Content::Chunk(chunk) => return Ok(places.all(|at| each(chunk.get(at)))),
            Content::Slice(slice) => *slice,
        };
        let page = Page::parse(pages.read(self.page(slice))?)?;
        for at in places {
            if !each(page.item(slice.from as usize + at)?) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The position of the first element of a resident run that is worth a page of `len` bytes.
    fn run_to_spill(&self, len: usize) -> Option<usize> {
        let directory = &self.directory;
        // Bytes and element count of the resident run at an end; `None` if it exceeds `max_bytes` bytes.
        let run_at = |end: End, max_bytes: usize| {
            let mut run = directory.nodes(end).take_while(|node| node.slice().is_none());
            run.try_fold((0, 0), |(bytes, count), node| {
                Some((bytes + node.bytes(), count + node.len)).filter(|_| bytes <= max_bytes)
            })
        };
        if run_at(End::Left, len).is_none_or(|(bytes, _)| bytes >= len) {
            return Some(0);
        }
        match run_at(End::Right, NEAR_BYTES) {
            Some((bytes, count)) if bytes >= len => Some(directory.len() - count),
            _ if directory.resident_bytes() < SCATTERED_PAGES * len => None,
            _ => {
                let slices = directory.nodes(End::Left).take_while(|node| node.slice().is_some());
                Some(slices.map(|node| node.len).sum())
            }
        }
    }
}

/// The page with the elements from position `at` on.
fn new_page(id: PageId, at: usize, page: PageWriter) -> NewPage {
    let bytes = u32::try_from(page.len()).unwrap_or(u32::MAX);
    let slice = Slice { page: id.number, from: 0, bytes };
    let delta = Delta::new().page(at, id.family, slice, page.count()).bytes().to_vec();
    NewPage { bytes: page.finish(), delta }
}

impl Paged for List {
    fn element_count(&self) -> u64 {
        self.directory.len() as u64
    }

    #[inline]
    fn footprint(&self) -> Footprint {
        let (directory, slices) = (&self.directory, self.directory.slices());
        Footprint {
            family: if slices > 0 { self.family } else { 0 },
            resident: directory.resident_bytes(),
            growing: 0,
            paged: directory.paged_bytes(),
            slices,
            grows_slowly: false,
        }
    }

    fn page_numbers(&self, out: &mut Vec<u64>) {
        out.extend(self.directory.nodes(End::Left).filter_map(Node::slice).map(|it| it.page));
    }

    fn without_pages(&self, is_lost: &dyn Fn(u64) -> bool) -> Option<Vec<u8>> {
        let (mut positions, mut at) = (Vec::new(), 0);
        for node in self.directory.nodes(End::Left) {
            if node.slice().is_some_and(|slice| is_lost(slice.page)) {
                positions.extend(at..at + node.len);
            }
            at += node.len;
        }
        (positions.len() < at).then(|| Delta::new().remove(&positions).bytes().to_vec())
    }

    fn end_page(&self, is_last: bool) -> Option<PageId> {
        let end = if is_last { End::Right } else { End::Left };
        Some(self.page(self.directory.nodes(end).next()?.slice()?))
    }

    /// Each part is a page that has other elements than those of one slice.
    fn find_remains(&self, pages: &mut dyn PageSource) -> Result<Vec<Remains>, PageError> {
        let mut found = Vec::new();
        for node in self.directory.nodes(End::Left) {
            if let Some(slice) = node.slice()
                && (slice.from > 0
                    || Page::parse(pages.read(self.page(slice))?)?.count() > node.len)
            {
                found.push(Remains { from: slice.page.to_le_bytes().into(), to: None });
            }
        }
        found.dedup();
        Ok(found)
    }

    fn erase(
        &self,
        remains: &Remains,
        request: WriteBackRequest<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<ErasureStep, PageError> {
        let mut at = 0;
        for node in self.directory.nodes(End::Left) {
            if node.slice().is_some_and(|slice| remains.from == slice.page.to_le_bytes()) {
                let mut page = PageWriter::new(node.bytes());
                self.visit_node(node, 0..node.len, pages, &mut |element| {
                    page.push_bytes(element);
                    true
                })?;
                let change = replacement(request, |id| Some(new_page(id, at, page)))?;
                return Ok(ErasureStep { change: Some(change), rest: Some(remains.clone()) });
            }
            at += node.len;
        }
        Ok(ErasureStep::default())
    }

    fn spill(&self, request: PageRequest) -> Option<NewPage> {
        let at = self.run_to_spill(request.len)?;
        let nodes = self.directory.nodes_from(self.directory.locate(at)?, End::Left);
        let chunks = nodes.map_while(Node::chunk);
        let elements = chunks.flat_map(|chunk| (0..chunk.len()).map(|at| chunk.get(at)));
        let (count, len) = next_page(elements.clone().map(|it| it.len() + WORD), request.len);
        if count == 0 || len > request.max_len {
            return None;
        }
        let mut page = PageWriter::new(len);
        elements.take(count).for_each(|element| page.push(|out| out.extend_from_slice(element)));
        Some(new_page(request.id, at, page))
    }

    fn merge(
        &self,
        request: PageRequest,
        pages: &mut dyn PageSource,
    ) -> Result<Option<NewPage>, PageError> {
        let nodes = self.directory.nodes(End::Left);
        let Some(run) = short_run(nodes.clone().map(Node::bytes), request.len) else {
            return Ok(None);
        };
        let at = nodes.clone().take(run.start).map(|node| node.len).sum();
        let (mut page, mut merged) = (PageWriter::new(request.len), 0);
        for node in nodes.skip(run.start).take(run.len()) {
            // The lengths were estimates.
            if merged >= 2 && page.len() >= request.len {
                break;
            }
            let mut add = |element: &[u8]| {
                page.push(|out| out.extend_from_slice(element));
                true
            };
            match self.visit_node(node, 0..node.len, pages, &mut add) {
                Err(PageError::Long) if merged >= 2 => break,
                outcome => outcome?,
            };
            merged += 1;
        }
        Ok((page.len() <= request.max_len).then(|| new_page(request.id, at, page)))
    }
}

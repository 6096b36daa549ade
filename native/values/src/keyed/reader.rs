//! The pages behind the view of a hash, set or sorted set.

use std::cell::{Cell, RefCell};

use bumpalo::Bump;
use ferric_engine::account::{self, Purpose};
use ferric_engine::{PageError, PageSource};

use crate::wire::MAX_NUMBER;

/// Beyond this, the copies' memory grows by at most a quarter, to stay near what is charged.
const MAX_DOUBLED_BYTES: usize = 8 << 20;

/// Why the results of a view are incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFault {
    /// A page could not be read.
    Page(PageError),
    /// The elements that were read exceed the reader's limit.
    TooMuch,
}

/// Reads pages for views, and holds copies of the elements that they return.
///
/// Views have the same methods with and without pages, and those cannot fail. After a failure they
/// find nothing, and the failure is kept here. So nothing that was derived from a view may be used
/// before [`ElementReader::finish`] has succeeded. The copies stay until then, which is why a large
/// value has to be read in parts, with a new reader for each.
pub struct ElementReader<'p> {
    pages: RefCell<&'p mut dyn PageSource>,
    copies: Bump,
    max_bytes: usize,
    /// Bytes of all copies, and of the longest. One element can be read whatever its length.
    bytes: Cell<(usize, usize)>,
    fault: Cell<Option<ReadFault>>,
    skips_values: Cell<bool>,
}

impl<'p> ElementReader<'p> {
    /// A reader that copies at most `max_bytes` of elements, apart from the longest.
    pub fn new(pages: &'p mut dyn PageSource, max_bytes: usize) -> ElementReader<'p> {
        let (pages, copies) = (RefCell::new(pages), Bump::new());
        let (bytes, fault, skips_values) = Default::default();
        ElementReader { pages, copies, max_bytes, bytes, fault, skips_values }
    }

    /// Whether the results of its views were complete.
    ///
    /// # Errors
    /// The first failure that fetching pages cannot cure, or else that some are cold.
    pub fn finish(self) -> Result<(), ReadFault> {
        self.fault.get().map_or(Ok(()), Err)
    }

    /// After a cold page, other lookups go on, so that all their pages are fetched together.
    fn may_continue(&self) -> bool {
        matches!(self.fault.get(), None | Some(ReadFault::Page(PageError::Cold)))
    }
}

/// An [`ElementReader`] without its lifetime, which would make views invariant.
pub(crate) trait Read {
    fn with_pages(&self, read: &mut dyn FnMut(&mut dyn PageSource) -> Result<(), PageError>);

    /// A copy of `bytes`; `None` if that exceeds the limit.
    fn keep(&self, bytes: &[u8]) -> Option<&[u8]>;

    /// Makes [`Read::keep_value`] copy only the number that a value begins with.
    fn skip_values(&self) {}

    /// [`Read::keep`] for the value of an element that is visited.
    fn keep_value(&self, value: &[u8]) -> Option<&[u8]> {
        self.keep(value)
    }

    /// Fails at once if about this many more bytes would exceed the limit.
    fn expect(&self, _bytes: usize) {}

    fn fault(&self) -> Option<ReadFault>;
}

impl Read for ElementReader<'_> {
    fn with_pages(&self, read: &mut dyn FnMut(&mut dyn PageSource) -> Result<(), PageError>) {
        if self.may_continue()
            && let Err(error) = read(*self.pages.borrow_mut())
        {
            self.fault.set(Some(ReadFault::Page(error)));
        }
    }

    fn keep(&self, bytes: &[u8]) -> Option<&[u8]> {
        let (sum, longest) = self.bytes.get();
        let (sum, longest) = (sum + bytes.len(), longest.max(bytes.len()));
        self.bytes.set((sum, longest));
        // A reader without a limit reads a small part, and its caller expects no refusal.
        let is_denied = || {
            self.max_bytes != usize::MAX && !account::grant(Purpose::Copies, (sum - longest) as u64)
        };
        if sum - longest > self.max_bytes || is_denied() {
            self.fault.set(Some(ReadFault::TooMuch));
            return None;
        }
        if sum > MAX_DOUBLED_BYTES {
            // The arena halves its next chunk until that fits, so it needs twice the element's length.
            let allocated = self.copies.allocated_bytes();
            self.copies.set_allocation_limit(Some(allocated + sum / 4 + 2 * bytes.len()));
        }
        Some(self.copies.alloc_slice_copy(bytes))
    }

    fn skip_values(&self) {
        self.skips_values.set(true);
    }

    fn keep_value(&self, value: &[u8]) -> Option<&[u8]> {
        let len = if self.skips_values.get() { value.len().min(MAX_NUMBER) } else { value.len() };
        self.keep(&value[..len])
    }

    fn expect(&self, bytes: usize) {
        // The estimate includes the values.
        if bytes > self.max_bytes && !self.skips_values.get() {
            self.fault.set(Some(ReadFault::TooMuch));
        }
    }

    fn fault(&self) -> Option<ReadFault> {
        self.fault.get()
    }
}

/// For views of which only the length and the encoding are needed. Any other use is a bug, which
/// must not pass for an empty value.
pub(crate) struct NoReader;

impl Read for NoReader {
    fn with_pages(&self, _read: &mut dyn FnMut(&mut dyn PageSource) -> Result<(), PageError>) {
        panic!("the elements of a value with pages were read without a reader");
    }

    fn keep(&self, _bytes: &[u8]) -> Option<&[u8]> {
        None
    }

    fn fault(&self) -> Option<ReadFault> {
        None
    }
}

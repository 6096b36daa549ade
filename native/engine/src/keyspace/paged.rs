//! Objects that keep most of their contents in pages.
//!
//! A page is an immutable record in a hidden key space. The object, its *root*, names its pages and
//! holds the rest of its contents itself. No delta needs the contents of a page.

/// Names a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageId {
    /// Shared by all pages of a value and of its copies. Never 0.
    pub family: u64,
    /// Distinguishes the pages of a family.
    pub number: u64,
}

/// Why a page could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PageError {
    /// It is on disk only: see [`crate::Access::note_pages`].
    #[error("the page is not in memory")]
    Cold,
    /// Only a reader that may block can continue: see [`crate::Locked::read_pages`].
    #[error("too many pages for one attempt")]
    Long,
    /// It is missing, unreadable or malformed.
    #[error("the page is damaged")]
    Damaged,
    /// It is in the cloud tier, which cannot be read now.
    #[error("the page is in the cloud tier, which is unavailable")]
    Unavailable,
    /// Another node, as the leader, has deleted it since the read began.
    #[error("the page was deleted during the read")]
    Deleted,
    /// It is not in memory, and the store is closed.
    #[error("the store is closed")]
    Closed,
}

/// A source of page contents.
pub trait PageSource {
    /// The contents of a page.
    ///
    /// # Errors
    /// See [`PageError`].
    fn read(&mut self, id: PageId) -> Result<&[u8], PageError>;

    /// Hints that these pages will be needed next, in this order. Only the first few are
    /// considered.
    fn read_ahead(&mut self, ids: &mut dyn Iterator<Item = PageId>);
}

/// How a value is divided between its root and its pages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// The family of its pages; 0 while it has none.
    pub family: u64,
    /// Bytes in the root that could be in pages.
    pub resident: usize,
    /// The part of them that is still growing, and stays unless pages are tiny.
    pub growing: usize,
    /// About how many bytes are in pages.
    pub paged: u64,
    /// References to parts of pages. Edits split them, so there may be many for one page.
    pub slices: usize,
}

/// The parameters of a page that a value is asked to produce.
#[derive(Clone, Copy, Debug)]
pub struct PageRequest {
    /// The new page's ID.
    pub id: PageId,
    /// Its target length in bytes. Elements are never divided, so it may be longer.
    pub len: usize,
    /// The maximum length; a longer page is not made.
    pub max_len: usize,
}

/// A page, and the delta that makes its root refer to it. The value stays the same.
pub struct NewPage {
    /// The contents of the page.
    pub bytes: Vec<u8>,
    /// The change of the root.
    pub delta: Vec<u8>,
}

/// An object that can have pages.
pub trait Paged {
    /// How the value is divided now. Must be cheap: it is called after every change.
    fn footprint(&self) -> Footprint;

    /// Appends the numbers of the pages that it names.
    fn page_numbers(&self, out: &mut Vec<u64>);

    /// The page with its first or its last element, if a consumer would take that from a page.
    fn end_page(&self, _is_last: bool) -> Option<PageId> {
        None
    }

    /// The delta that removes what is in the pages with lost numbers, for a salvage. `None` if
    /// nothing of the value would be left.
    fn without_pages(&self, _is_lost: &dyn Fn(u64) -> bool) -> Option<Vec<u8>> {
        None
    }

    /// A page of resident contents, if there are enough in one place.
    fn spill(&self, request: PageRequest) -> Option<NewPage>;

    /// A page that replaces several short neighbouring slices, if there are any.
    ///
    /// # Errors
    /// One of their pages cannot be read.
    fn merge(
        &self,
        request: PageRequest,
        pages: &mut dyn PageSource,
    ) -> Result<Option<NewPage>, PageError>;
}

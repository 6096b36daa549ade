//! Objects that keep most of their contents in pages.
//!
//! A page is an immutable record in a hidden key space. The object, its *root*, names its pages and
//! holds the rest of its contents itself. No delta needs the contents of a page.
//!
//! A value that grows at its ends *spills* new contents into pages. One that is searched and
//! changed anywhere collects *dirty* elements in its root, and *writes them back* by replacing
//! pages.

use crate::keyspace::object::Object;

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

    /// Announces that all of these pages are needed, so that they are fetched together.
    ///
    /// # Errors
    /// As reading one of them would fail. Success does not mean that it will not.
    fn prefetch(&mut self, _ids: &mut dyn Iterator<Item = PageId>) -> Result<(), PageError> {
        Ok(())
    }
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
    /// Very many such values grow side by side, by a few bytes at a time. Short pages keep their
    /// roots small, and with them their memory and the cost of each new base.
    pub grows_slowly: bool,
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

/// The changes that have yet to reach a root's pages, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dirty {
    /// The memory of all that it has yet to write back.
    pub total: usize,
    /// Those of the part of the value that has the most, plus the pages that they have emptied.
    pub densest: usize,
    /// About how much of the pages holds elements that have been replaced or removed.
    pub stale: u64,
}

/// The parameters of a step of writing changes back.
pub struct WriteBackRequest<'r> {
    /// The family of the new pages.
    pub family: u64,
    /// Their target length in bytes.
    pub len: usize,
    /// A page that holds only changes may exceed that length up to this one.
    pub max_patch_len: usize,
    /// A step that would read or write more bytes fails with [`PageError::Long`].
    pub max_bytes: usize,
    /// A random number that chooses the part of the value, in place of the densest.
    pub choice: Option<u64>,
    /// Returns the number for a new page.
    pub new_number: &'r mut dyn FnMut() -> Option<u64>,
}

/// Pages that replace changes and other pages, and the delta that tells the root. The value stays
/// the same.
#[derive(Default)]
pub struct WriteBack {
    /// The numbers and contents of the new pages.
    pub pages: Vec<(u64, Vec<u8>)>,
    /// The change of the root.
    pub delta: Vec<u8>,
    /// The numbers of the pages that the root no longer names afterwards.
    pub replaced: Vec<u64>,
    /// Their total length, and that of pages that it probably no longer names.
    pub replaced_bytes: u64,
}

/// A part of a value whose image or pages still have data that has been removed from it. Each type
/// encodes the bounds in its own way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remains {
    /// Where the part begins.
    pub from: Vec<u8>,
    /// Where it ends, unless that is the end of the value.
    pub to: Option<Vec<u8>>,
}

/// A step of erasing [`Remains`].
#[derive(Default)]
pub struct ErasureStep {
    /// What has to be written, if anything.
    pub change: Option<WriteBack>,
    /// The part that is left afterwards. If it is the same, the next step may be twice as long.
    pub rest: Option<Remains>,
}

/// Turns a snapshot of a value into deltas of a root that has the same contents.
pub trait Conversion: Send {
    /// The root to apply them to.
    fn empty_root(&self) -> Box<dyn Object>;

    /// The delta that adds about `len` further bytes of the snapshot; `None` after the last.
    fn copy(&mut self, len: usize) -> Option<Vec<u8>>;

    /// Takes a change from the front of `deltas`, which the value has received since the snapshot,
    /// and returns the delta that has the same effect on `root`.
    ///
    /// # Errors
    /// A page cannot be read, or the change is malformed.
    fn translate(
        &self,
        root: &dyn Object,
        deltas: &mut &[u8],
        pages: &mut dyn PageSource,
    ) -> Result<Vec<u8>, PageError>;
}

/// An object that can have pages.
pub trait Paged {
    /// How the value is divided now. Must be cheap: it is called after every change.
    fn footprint(&self) -> Footprint;

    /// The number of elements, including those in pages.
    fn element_count(&self) -> u64;

    /// Appends the numbers of the pages that it names.
    fn page_numbers(&self, out: &mut Vec<u64>);

    /// The page with its first or its last element, if a consumer would take that from a page.
    fn end_page(&self, _is_last: bool) -> Option<PageId> {
        None
    }

    /// The delta that removes what is in the pages with lost numbers, for a salvage. `None` if
    /// nothing of the value would be left, or if that takes [`Paged::rebuilt`].
    fn without_pages(&self, _is_lost: &dyn Fn(u64) -> bool) -> Option<Vec<u8>> {
        None
    }

    /// For a salvage that has to read the other pages: a root with all that is left of a value of
    /// the type `kind`. `None` if nothing is, or a page that is not lost cannot be read.
    fn rebuilt(
        &self,
        _kind: u8,
        _is_lost: &dyn Fn(u64) -> bool,
        _pages: &mut dyn PageSource,
    ) -> Option<Box<dyn Object>> {
        None
    }

    /// For a salvage: the delta that makes the changes in a `page` of another value of the type
    /// `kind`. `None` if that page is malformed, or one of its own cannot be read.
    fn replay_page(&self, _kind: u8, _page: &[u8], _pages: &mut dyn PageSource) -> Option<Vec<u8>> {
        None
    }

    /// A snapshot of this root of the type `kind` that has a [whole copy](Object::whole_copy), for
    /// which all pages are read. `None` if it cannot have one.
    fn with_whole_copy(
        &self,
        _kind: u8,
        _pages: &mut dyn PageSource,
    ) -> Option<Result<Box<dyn Object>, PageError>> {
        None
    }

    /// A page of resident contents, if there are enough in one place.
    fn spill(&self, _request: PageRequest) -> Option<NewPage> {
        None
    }

    /// A page that replaces several short neighbouring slices, if there are any.
    ///
    /// # Errors
    /// One of their pages cannot be read.
    fn merge(
        &self,
        _request: PageRequest,
        _pages: &mut dyn PageSource,
    ) -> Result<Option<NewPage>, PageError> {
        Ok(None)
    }

    /// The changes that it has yet to write back. Must be cheap.
    fn dirty(&self) -> Dirty {
        Dirty::default()
    }

    /// A step towards having fewer changes; `None` if there are none.
    ///
    /// # Errors
    /// A page cannot be read.
    fn write_back(
        &self,
        _request: WriteBackRequest<'_>,
        _pages: &mut dyn PageSource,
    ) -> Result<Option<WriteBack>, PageError> {
        Ok(None)
    }

    /// A step towards having no [stale](Dirty::stale) elements; `None` if there are none. It stops
    /// after about [`WriteBackRequest::max_bytes`], and does not fail for its length.
    ///
    /// # Errors
    /// A page cannot be read.
    fn reclaim(
        &self,
        _request: WriteBackRequest<'_>,
        _pages: &mut dyn PageSource,
    ) -> Result<Option<WriteBack>, PageError> {
        Ok(None)
    }

    /// Finds all remains. It is called on a snapshot, and may read every page.
    ///
    /// # Errors
    /// A page cannot be read.
    fn find_remains(&self, _pages: &mut dyn PageSource) -> Result<Vec<Remains>, PageError> {
        Ok(Vec::new())
    }

    /// A step towards erasing remains that an earlier state of the value had. It makes pages only
    /// for a value that has some.
    ///
    /// # Errors
    /// A page cannot be read.
    fn erase(
        &self,
        _remains: &Remains,
        _request: WriteBackRequest<'_>,
        _pages: &mut dyn PageSource,
    ) -> Result<ErasureStep, PageError> {
        Ok(ErasureStep::default())
    }

    /// Appends the pages that a lookup of this element may read.
    fn element_pages(&self, _element: &[u8], _out: &mut Vec<PageId>) {}
}

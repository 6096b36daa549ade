//! Builds or changes a value with pages in private, in bounded memory.
//!
//! A draft's pages are logged as they fill, but no key refers to them until the root is put in one
//! record. If that never happens, the collector deletes them.

use std::cell::{Cell, OnceCell};
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferric_runtime::random::HashSet;
use ferric_runtime::time;

use super::invariants::{PageChecks, references};
use super::policy::Urgency;
use super::worker::{limit_undurable, retrying};
use super::{PageReader, keys};
use crate::format::error::WriteError;
use crate::format::meta::Meta;
use crate::keyspace::object::Object;
use crate::keyspace::paged::{PageId, PageRequest, WriteBack, WriteBackRequest};
use crate::log::Tier;
use crate::store::access::{Access, Op};
use crate::store::core::Core;

/// Bytes of pages that are logged per hold of the shard's lock.
const BATCH_BYTES: usize = 256 << 10;
/// After a wait for the cloud tier it logs this many bytes, or segments if those are fewer. With
/// one batch for each wait, large writes of other clients would keep its keys reserved for minutes.
const TURN_BYTES: u64 = 8 << 20;
const TURN_SEGMENTS: u64 = 4;
/// See [`Draft::with_bounded_wait`].
const MAX_SPACE_WAIT: Duration = Duration::from_millis(500);

/// A root that no key has yet. Its methods wait for the disk, so the calling thread must be one
/// that may block, and hold no shard's lock: see [`crate::Locked::suspend`].
///
/// It keeps its pages from being collected, and must therefore outlive the write of its root.
pub struct Draft<'e> {
    core: &'e Core,
    root: Box<dyn Object>,
    family: u64,
    /// The shard of the key that it is meant for, and the holder that names that key.
    shard: u16,
    holder: Box<[u8]>,
    /// The size that the value is expected to reach, which decides the length of its pages.
    expected_bytes: u64,
    /// The pages that it has written and still uses.
    own_pages: HashSet<u64>,
    /// The pages that the root had at first. Listed at the first change, when no lock is held.
    inherited_pages: OnceCell<Vec<u64>>,
    has_written: bool,
    /// Its share of [`super::Pages::draft_bytes`].
    logged_bytes: Cell<u64>,
    /// How much of the disk's reserve its pages may use.
    pub(crate) tier: Tier,
    /// How much longer it may wait for compaction to free space; `None` for as long as any write.
    wait_left: Cell<Option<Duration>>,
    /// How many more bytes it may log before it waits for the cloud tier.
    turn_left: Cell<u64>,
}

impl<'e> Draft<'e> {
    /// Starts from `root`, for the key `name`. If the root has pages, it must be that key's.
    pub(crate) fn new(
        core: &'e Core,
        name: &[u8],
        root: Box<dyn Object>,
        expected_bytes: u64,
    ) -> Result<Draft<'e>, WriteError> {
        let family = root.paged().ok_or(WriteError::NoObject)?.footprint().family;
        let family = if family == 0 { fastrand::u64(1..) } else { family };
        let holder = core.holder_key(family, name).ok_or(WriteError::NoObject)?;
        core.collections.pages().registry.lock().begin_draft(family, &holder);
        let (shard, own_pages, has_written) = (core.shard_of(name), HashSet::default(), false);
        let tier = Tier::Write;
        Ok(Draft {
            core,
            root,
            family,
            shard,
            holder,
            expected_bytes,
            own_pages,
            inherited_pages: OnceCell::new(),
            has_written,
            logged_bytes: Cell::new(0),
            tier,
            wait_left: Cell::new(None),
            turn_left: Cell::new(0),
        })
    }

    /// Makes it fail soon when the disk lacks space. The space of a removal comes from rewriting
    /// the value's own pages, which cannot happen while its key is reserved.
    pub(crate) fn with_bounded_wait(self) -> Draft<'e> {
        self.wait_left.set(Some(MAX_SPACE_WAIT));
        self
    }

    /// Lets it log some pages without waiting for the cloud tier.
    pub(crate) fn begin_turn(&self) {
        self.turn_left.set(TURN_BYTES.min(TURN_SEGMENTS * self.core.log.segments.size()));
    }

    fn await_turn(&self, access: &mut Access<'_>) -> Result<(), WriteError> {
        let mut has_turn = self.turn_left.get() > 0;
        access.await_uploads(self.family, &mut has_turn)?;
        if has_turn && self.turn_left.get() == 0 {
            self.begin_turn();
        }
        Ok(())
    }

    /// The value so far.
    pub fn root(&self) -> &dyn Object {
        &*self.root
    }

    /// A reader for the pages of this or any other value.
    pub fn reader(&self) -> PageReader<'e> {
        PageReader::new(self.core, true)
    }

    /// The bytes of changes that it keeps in memory. A smaller value needs no draft.
    pub fn max_dirty(&self) -> usize {
        self.core.max_dirty()
    }

    /// Changes the value.
    ///
    /// # Errors
    /// A page cannot be read or written. The draft is of no further use.
    pub fn apply(&mut self, delta: &[u8]) -> Result<(), WriteError> {
        self.change_root(delta)?;
        while self.root.paged().is_some_and(|root| root.dirty().total > self.core.max_dirty()) {
            self.write_back()?;
        }
        self.spill()
    }

    fn change_root(&mut self, delta: &[u8]) -> Result<(), WriteError> {
        self.inherited_pages.get_or_init(|| references(&*self.root));
        self.root.apply(delta).map_err(|_| WriteError::NoObject)
    }

    fn checks(&self) -> PageChecks<'_> {
        PageChecks { core: self.core, name: keys::name_in(&self.holder), family: self.family }
    }

    /// Moves contents of a value that grows at its ends to pages, while that is due.
    fn spill(&mut self) -> Result<(), WriteError> {
        let (core, mut pages) = (self.core, Vec::new());
        while let Some(root) = self.root.paged().filter(|_| core.is_spill_due(&*self.root)) {
            let id = core.random_page(self.family, self.shard).ok_or(WriteError::NoObject)?;
            let len = core.page_len(&root.footprint());
            let Some(page) = root.spill(PageRequest { id, len, max_len: usize::MAX }) else {
                break;
            };
            self.change_root(&page.delta)?;
            pages.push((id.number, page.bytes));
        }
        if pages.is_empty() { Ok(()) } else { self.put_in_batches(&pages) }
    }

    /// Leaves no changes in the root, which is then small and quick to load.
    pub(super) fn write_back_all(&mut self) -> Result<(), WriteError> {
        while self.root.paged().is_some_and(|root| root.dirty().total > 0) {
            self.write_back()?;
        }
        Ok(())
    }

    /// Leaves no more changes in the root than a key's may hold.
    ///
    /// # Errors
    /// As for [`Draft::apply`].
    pub fn finish(&mut self) -> Result<(), WriteError> {
        let core = self.core;
        while self.root.paged().is_some_and(|root| core.write_back_urgency(root) > Urgency::None) {
            self.write_back()?;
        }
        if let Some(inherited) = self.inherited_pages.get() {
            let stored = inherited.iter().chain(&self.own_pages).copied().collect();
            self.checks().root(&*self.root, stored)?;
        }
        if self.wait_left.get().is_some() {
            // If the root had to wait, the command would begin again, and might never end.
            let len = self.root.image_len() as u64;
            self.retrying(|_| core.log.request_space(self.tier, len))?;
        }
        // So that the log has space for the root.
        limit_undurable(core)
    }

    fn write_back(&mut self) -> Result<(), WriteError> {
        let (core, family, shard) = (self.core, self.family, self.shard);
        let root = self.root.paged().ok_or(WriteError::NoObject)?;
        let request = WriteBackRequest {
            family,
            len: core.leaf_len(self.expected_bytes.max(root.footprint().paged)),
            max_patch_len: core.max_patch_len(),
            max_bytes: usize::MAX,
            choice: None,
            new_number: &mut || core.random_page(family, shard).map(|id| id.number),
        };
        let WriteBack { pages, delta, replaced, .. } =
            root.write_back(request, &mut self.reader())?.ok_or(WriteError::NoObject)?;
        self.put_in_batches(&pages)?;
        self.change_root(&delta)?;
        self.root.note_written_pages(&pages);
        // The collector leaves the family alone, and a large draft rewrites its pages many times.
        let unused = replaced.into_iter().filter(|number| self.own_pages.remove(number));
        let unused: Vec<_> =
            unused.map(|number| keys::of_page(PageId { family, number })).collect();
        self.log(&unused.iter().map(|key| (&key[..], None)).collect::<Vec<_>>())
    }

    /// Logs pages, after the holder if they are the first.
    fn put_in_batches(&mut self, pages: &[(u64, Vec<u8>)]) -> Result<(), WriteError> {
        self.checks().new_pages(self.shard, pages)?;
        if !self.has_written {
            self.log(&[(&self.holder, Some(&[]))])?;
            self.has_written = true;
        }
        let mut left = pages;
        while !left.is_empty() {
            let mut bytes = 0;
            let is_within = |(_, page): &&(u64, Vec<u8>)| {
                let before = bytes;
                bytes += page.len();
                before < BATCH_BYTES
            };
            let (batch, rest) = left.split_at(left.iter().take_while(is_within).count());
            self.put_pages(batch)?;
            left = rest;
        }
        Ok(())
    }

    fn put_pages(&mut self, pages: &[(u64, Vec<u8>)]) -> Result<(), WriteError> {
        let family = self.family;
        let ids = pages.iter().map(|&(number, _)| PageId { family, number });
        let names: Vec<_> = ids.clone().map(keys::of_page).collect();
        let records = names.iter().zip(pages).map(|(key, (_, page))| (&key[..], Some(&page[..])));
        self.log(&records.collect::<Vec<_>>())?;
        self.own_pages.extend(ids.clone().map(|id| id.number));
        self.core.count_pages_written(pages);
        let mut registry = self.core.collections.pages().registry.lock();
        ids.for_each(|id| registry.add_page(id));
        Ok(())
    }

    fn set_logged_bytes(&self, bytes: u64) {
        let difference = bytes.wrapping_sub(self.logged_bytes.replace(bytes));
        self.core.collections.pages().draft_bytes.fetch_add(difference, Ordering::AcqRel);
    }

    /// Repeats `write` while it has to wait.
    fn retrying(
        &self,
        mut write: impl FnMut(&mut Access<'_>) -> Result<(), WriteError>,
    ) -> Result<(), WriteError> {
        let mut blocked_at = None;
        retrying(self.core, u32::MAX, |access| {
            let waited = blocked_at.take().map_or(Duration::ZERO, time::since);
            self.wait_left.set(self.wait_left.get().map(|left| left.saturating_sub(waited)));
            match write(access) {
                Err(WriteError::Busy) if self.core.log.admission.is_blocked(self.tier) => {
                    blocked_at = Some(time::now());
                    let is_late = self.wait_left.get() == Some(Duration::ZERO);
                    Err(if is_late { WriteError::Full } else { WriteError::Busy })
                }
                outcome => outcome,
            }
        })
    }

    /// Puts keys of the page key space, or deletes those without a value.
    fn log(&self, records: &[(&[u8], Option<&[u8]>)]) -> Result<(), WriteError> {
        let core = self.core;
        limit_undurable(core)?;
        self.retrying(|access| {
            access.tier = self.tier;
            if self.tier == Tier::Write {
                self.await_turn(access)?;
            }
            let op = |&(name, value)| {
                let key = access.key(core.page_space(), self.shard, name);
                match value {
                    Some(value) => Op::Put { key, meta: Meta::default(), value },
                    None => Op::Delete { key },
                }
            };
            let ops: Vec<Op<'_>> = records.iter().map(op).collect();
            let mut locked = access.lock_for_pages(self.shard);
            let size = &core.keyspace.sizes()[usize::from(self.shard)];
            let before = size.bytes();
            locked.write(&ops)?;
            let bytes = records.iter().filter_map(|(_, value)| *value).map(|it| it.len() as u64);
            self.turn_left.set(self.turn_left.get().saturating_sub(bytes.sum()));
            self.set_logged_bytes((self.logged_bytes.get() + size.bytes()).saturating_sub(before));
            Ok(())
        })
    }
}

impl Drop for Draft<'_> {
    fn drop(&mut self) {
        let pages = self.core.collections.pages();
        pages.registry.lock().end_draft(self.family);
        if self.has_written {
            // The root may not have been put.
            pages.note_dropped();
        }
        self.set_logged_bytes(0);
    }
}

//! Writing the changes in a root back to its pages, and putting a root in place of a whole value.

use smallvec::SmallVec;

use super::uploads::Pacing;
use super::{Access, Key, Locked, Op};
use crate::format::error::{ReadError, WriteError};
use crate::format::meta::Meta;
use crate::keyspace::chains::{Chain, Discarded};
use crate::keyspace::object::Object;
use crate::keyspace::paged::{PageError, PageId, WriteBack, WriteBackRequest};
use crate::log::Tier;
use crate::store::core::Core;
use crate::store::pages::{Draft, Due, PageChecks, Urgency, keys};

/// Maximum bytes that a thread which may not block writes back after one command.
const MAX_INLINE_BYTES: usize = 256 << 10;
/// A step of reclaiming rewrites about this many bytes, and at most a segment divided by the part,
/// so that it fits the reserve for pages.
const RECLAIM_BYTES: u64 = 512 << 10;
const RECLAIM_SEGMENT_PART: u64 = 8;
/// A removal that is longer than a segment divided by this exceeds the last resort of a full disk.
const SHORT_REMOVAL_SEGMENT_PART: u64 = 4;

/// The purpose of a step that replaces pages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// To take changes out of the root.
    WriteBack,
    /// To take stale elements out of the pages.
    Reclaim,
}

impl<'e> Access<'e> {
    /// Locks a queued value. `None` if its key space has been flushed, or it is mirrored.
    pub(crate) fn acquire_due<'k>(
        &mut self,
        due: &'k Due,
    ) -> Result<Option<(Locked<'_, 'e>, Key<'k>)>, ReadError> {
        if self.core.is_mirrored(&due.name) {
            return Ok(None);
        }
        let key = self.key(0, due.shard, &due.name);
        let locked = self.acquire(&key)?;
        Ok(locked.space_with(due.space).map(|space| (locked, key.in_space(space))))
    }

    /// Locks a shard for changes of the page key space only. These do not wait for a reservation,
    /// because no transaction can have read a page that no key refers to.
    pub(crate) fn lock_for_pages(&mut self, shard: u16) -> Locked<'_, 'e> {
        self.release_kept();
        let locked = self.core.keyspace.shards()[usize::from(shard)].write();
        Locked { access: self, shards: SmallVec::from([(shard, locked)]) }
    }
}

impl<'e> Locked<'_, 'e> {
    /// Starts a private value for `key` from `root`, which is empty or a snapshot of the key's.
    ///
    /// # Errors
    /// The object cannot have pages.
    pub fn draft(&self, key: &Key<'_>, root: Box<dyn Object>) -> Result<Draft<'e>, WriteError> {
        let mut draft = Draft::new(self.access.core, key.bytes, root, 0)?;
        // A command that removes elements must work on a full disk.
        draft.tier = self.access.tier;
        if self.access.pacing == Pacing::Done {
            draft.begin_turn();
        }
        Ok(draft)
    }

    /// A [draft](Locked::draft) that removes elements from `root`, and will write at least `bytes`.
    /// Its key is reserved while it is built, so the command waits for that space beforehand.
    ///
    /// # Errors
    /// The disk lacks the space, or as for `draft`.
    pub fn removal_draft(
        &mut self,
        key: &Key<'_>,
        root: Box<dyn Object>,
        bytes: u64,
    ) -> Result<Draft<'e>, WriteError> {
        if self.access.tier == Tier::Shrink {
            // Also for the write of the new root.
            self.access.tier = Tier::Remove;
        }
        let log = &self.access.core.log;
        log.request_space(self.access.tier, bytes + root.image_len() as u64).inspect_err(|_| {
            self.hasten_reclaim(key);
        })?;
        Ok(self.draft(key, root)?.with_bounded_wait())
    }

    /// The tier for a batch that adds no data and changes a root. Removals from pages free nothing
    /// until those are rewritten, so only the first may use the last resort of [`Tier::Shrink`].
    pub(super) fn removal_tier(&mut self, ops: &[Op<'_>]) -> Tier {
        let log = &self.access.core.log;
        let mut tier = Tier::Shrink;
        for op in ops.iter().filter(|_| log.admission.is_tight()) {
            if let Op::Patch { key, delta: delta @ [_, ..], .. } = op
                && (self.hasten_reclaim(key)
                    || delta.len() as u64 > log.segments.size() / SHORT_REMOVAL_SEGMENT_PART)
            {
                tier = Tier::Remove;
            }
        }
        tier
    }

    /// Queues the value if its stale elements should be reclaimed. True if it has any.
    fn hasten_reclaim(&mut self, key: &Key<'_>) -> bool {
        let (core, space) = (self.access.core, self.space(key).id);
        let chain = self.chain_mut(key).ok().flatten();
        let Some(root) = chain.and_then(|it| it.object.as_ref()?.paged()) else { return false };
        if core.is_reclaim_due(root, false) {
            let due = Due { space, shard: key.shard, name: key.bytes.into() };
            core.collections.pages().queue_reclaim(due);
        }
        root.dirty().stale > 0
    }

    /// The chain of a key that has not expired.
    pub(crate) fn chain_mut(&mut self, key: &Key<'_>) -> Result<Option<&mut Chain>, ReadError> {
        let found = self.locate(key)?.filter(|it| !it.meta.end().is_over(self.access.now_ms));
        let handle = found.and_then(|found| found.handle());
        Ok(handle.and_then(|handle| self.space_mut(key).chains.get_mut(handle)))
    }

    pub(crate) fn urgency(&mut self, key: &Key<'_>) -> Result<Urgency, ReadError> {
        let core = self.access.core;
        let root = self.chain_mut(key)?.and_then(|chain| chain.object.as_ref()?.paged());
        Ok(root.map_or(Urgency::None, |root| core.write_back_urgency(root)))
    }

    fn is_reclaim_due(&mut self, key: &Key<'_>, is_idle: bool) -> Result<bool, ReadError> {
        let core = self.access.core;
        let root = self.chain_mut(key)?.and_then(|chain| chain.object.as_ref()?.paged());
        Ok(root.is_some_and(|root| core.is_reclaim_due(root, is_idle)))
    }

    /// Does the conversion or write-back that a change has made due, as far as that is quick, and
    /// leaves the rest to the background. True if that has fallen behind.
    pub(super) fn tend_pages(&mut self, key: &Key<'_>, due: &Due) -> bool {
        let (core, pages) = (self.access.core, self.access.core.collections.pages());
        let Ok(Some(chain)) = self.chain_mut(key) else { return false };
        if core.is_conversion_due(chain) {
            pages.queue_conversion(due.clone());
            return false;
        }
        if core.log.admission.is_tight() && self.is_reclaim_due(key, false) == Ok(true) {
            pages.queue_reclaim(due.clone());
        } else if !pages.write_backs.contains(due) {
            // The command must not appear to wait for the pages that this finds cold.
            let missing = std::mem::take(&mut self.access.missing);
            let outcome = self.write_back(key, MAX_INLINE_BYTES, false);
            self.access.missing = missing;
            if outcome != Err(WriteError::Full)
                && self.urgency(key).is_ok_and(|it| it > Urgency::None)
                || self.is_reclaim_due(key, false) == Ok(true)
            {
                pages.write_backs.push(due.clone());
                pages.wake();
            }
        }
        self.urgency(key) == Ok(Urgency::Overdue)
    }

    /// Writes changes back while that is due, up to about `max_bytes`. A step that is larger
    /// by itself is taken only if the caller `may_take_long`. False if nothing was due.
    ///
    /// # Errors
    /// Nothing could be written. If that is because pages are cold, they are noted as missing.
    pub(crate) fn write_back(
        &mut self,
        key: &Key<'_>,
        max_bytes: usize,
        may_take_long: bool,
    ) -> Result<bool, WriteError> {
        let mut written = 0;
        while written < max_bytes && self.urgency(key)? > Urgency::None {
            let outcome = match may_take_long {
                true => self.blocking_step(key, Purpose::WriteBack, usize::MAX),
                false => self.replace_pages(key, Purpose::WriteBack, max_bytes, None),
            };
            match outcome {
                Ok(bytes) => written += bytes,
                Err(_) if written > 0 => break,
                Err(error) => return Err(error),
            }
        }
        self.access.spills.clear();
        Ok(written > 0)
    }

    /// Rewrites some pages without their stale elements. False if that is not due.
    ///
    /// # Errors
    /// As for [`Locked::write_back`].
    pub(crate) fn reclaim(&mut self, key: &Key<'_>, is_idle: bool) -> Result<bool, WriteError> {
        let core = self.access.core;
        if core.log.admission.is_tight() {
            // Loads a root that has been evicted since it was queued: writes may wait for it.
            self.peek(key)?;
        }
        if !self.is_reclaim_due(key, is_idle)? {
            return Ok(false);
        }
        let outcome = self.blocking_step(key, Purpose::Reclaim, reclaim_step_bytes(core));
        self.access.spills.clear();
        outcome.map(|_| true)
    }

    /// [`Locked::replace_pages`] on a thread that may take long.
    fn blocking_step(
        &mut self,
        key: &Key<'_>,
        purpose: Purpose,
        max_bytes: usize,
    ) -> Result<usize, WriteError> {
        let core = self.access.core;
        let bytes = match self.replace_pages(key, purpose, max_bytes, None) {
            // One unreadable or very long page must not hold up the work on all others.
            Err(WriteError::Damaged | WriteError::Unavailable | WriteError::TooLarge) => {
                self.replace_pages(key, purpose, max_bytes, Some(fastrand::u64(..)))
            }
            outcome => outcome,
        }?;
        if core.log.admission.is_tight() {
            // Compaction gives up unless it finds the replaced pages deleted.
            core.collections.pages().request_collection();
        }
        Ok(bytes)
    }

    /// Takes one step, and returns the bytes that it has logged.
    fn replace_pages(
        &mut self,
        key: &Key<'_>,
        purpose: Purpose,
        max_bytes: usize,
        choice: Option<u64>,
    ) -> Result<usize, WriteError> {
        let (core, mut reader) = (self.access.core, self.page_reader());
        let chain = self.chain_mut(key)?.ok_or(WriteError::NoObject)?;
        let root = chain.object.as_ref().and_then(|it| it.paged()).ok_or(WriteError::NoObject)?;
        let (footprint, meta) = (root.footprint(), chain.meta);
        let family = if footprint.family == 0 { fastrand::u64(1..) } else { footprint.family };
        let request = WriteBackRequest {
            family,
            len: core.leaf_len(footprint.paged),
            max_patch_len: core.max_patch_len(),
            max_bytes,
            choice,
            new_number: &mut || core.random_page(family, key.shard).map(|id| id.number),
        };
        reader.lift_limits();
        let built = match purpose {
            Purpose::WriteBack => root.write_back(request, &mut reader),
            Purpose::Reclaim => root.reclaim(request, &mut reader),
        };
        self.note_pages(&reader);
        drop(reader);
        let WriteBack { pages, delta, replaced_bytes, .. } = built?.ok_or(WriteError::NoObject)?;
        let bytes = pages.iter().map(|(_, page)| page.len() as u64).sum::<u64>();
        let tier = tier_of_pages(core, purpose, bytes);
        let flags = meta.flags | core.collections.codec().paged_flag(meta.kind);
        match self.write_pages((key, Meta { flags, ..meta }), family, &pages, &delta, tier) {
            Err(WriteError::Full) if bytes > core.log.segments.size() / 2 => {
                Err(WriteError::TooLarge)
            }
            outcome => outcome,
        }?;
        // The root's size shows only by how much the replaced pages exceeded the new ones.
        core.keyspace.sizes()[usize::from(key.shard)].release(replaced_bytes.min(bytes));
        // Several threads write back, and each keeps the memory that it frees until a trim.
        core.collections.objects().heap.note_released(bytes);
        Ok(bytes as usize + delta.len())
    }

    /// Writes pages, the holder if there is none yet, and the root's delta, in one batch.
    pub(super) fn write_pages(
        &mut self,
        (root, meta): (&Key<'_>, Meta),
        family: u64,
        pages: &[(u64, Vec<u8>)],
        delta: &[u8],
        tier: Tier,
    ) -> Result<(), WriteError> {
        let (core, state) = (self.access.core, self.access.core.collections.pages());
        let checks = PageChecks { core, name: root.bytes, family };
        checks.new_pages(root.shard, pages)?;
        if cfg!(debug_assertions)
            && let Ok(Some(Chain { object: Some(object), .. })) = self.chain_mut(root)
        {
            checks.rehearse(&**object, pages, delta)?;
        }
        let ids = pages.iter().map(|&(number, _)| PageId { family, number });
        let names: SmallVec<_, 1> = ids.clone().map(keys::of_page).collect();
        let holder = match family == 0 || state.registry.lock().has_holder(family, root.bytes) {
            true => None,
            false => Some(core.holder_key(family, root.bytes).ok_or(WriteError::NoObject)?),
        };
        let records = names.iter().zip(pages).map(|(name, (_, page))| (&name[..], &page[..]));
        let records = records.chain(holder.iter().map(|holder| (&holder[..], &[][..])));
        let mut ops: SmallVec<Op<'_>, 3> = SmallVec::new();
        for (name, value) in records {
            let key = self.key(core.page_space(), root.shard, name);
            if !value.is_empty() && self.index(&key).find(key.hash, |_| true).is_some() {
                // A page with this number may exist. The next attempt draws another number.
                return Err(WriteError::Busy);
            }
            ops.push(Op::Put { key, meta: Meta::default(), value });
        }
        ops.push(Op::Patch { key: *root, meta, delta });
        let tier = std::mem::replace(&mut self.access.tier, tier);
        let outcome = self.write_unchanged(&ops);
        self.access.tier = tier;
        outcome?;
        if let Ok(Some(chain)) = self.chain_mut(root) {
            // The change feed skips this record, so no change may be appended to it.
            chain.open = false;
            chain.object.iter_mut().for_each(|root| root.note_written_pages(pages));
        }
        let mut registry = state.registry.lock();
        ids.for_each(|id| registry.add_page(id));
        holder.iter().for_each(|holder| registry.add_holder(family, holder));
        core.count_pages_written(pages);
        Ok(())
    }

    /// Replaces a value with a root that has the same contents.
    pub(crate) fn put_converted(
        &mut self,
        key: &Key<'_>,
        root: &dyn Object,
    ) -> Result<(), WriteError> {
        let codec = self.access.core.collections.codec();
        let core = self.access.core;
        let chain = self.chain_mut(key)?.ok_or(WriteError::NoObject)?;
        let whole = chain.object.as_deref().filter(|_| core.keeps_whole_copy(chain));
        let (whole, meta) = (whole.and_then(Object::snapshot), chain.meta);
        let meta = Meta { flags: meta.flags | codec.paged_flag(meta.kind), ..meta };
        let (mut frozen, mut image) = (root.freeze(), Vec::with_capacity(root.image_len()));
        while frozen.write(&mut image, usize::MAX) {}
        self.write_unchanged(&[Op::Put { key: *key, meta, value: &image }])?;
        if let Some(mut root) = root.snapshot() {
            root.set_whole_copy(whole);
            self.give_object(key, root);
        }
        Ok(())
    }

    /// Replaces the key's object by one that has the same image. Returns the old one, to be freed
    /// without the lock.
    pub(crate) fn replace_object(
        &mut self,
        key: &Key<'_>,
        object: Box<dyn Object>,
    ) -> Result<Option<Discarded>, ReadError> {
        let handle = self.locate(key)?.and_then(|found| found.handle());
        Ok(handle.and_then(|handle| self.space_mut(key).chains.set_object(handle, Some(object))))
    }
}

pub(super) fn reclaim_step_bytes(core: &Core) -> usize {
    RECLAIM_BYTES.min(core.log.segments.size() / RECLAIM_SEGMENT_PART) as usize
}

/// The tier for `bytes` of new pages.
pub(super) fn tier_of_pages(core: &Core, purpose: Purpose, bytes: u64) -> Tier {
    let admission = &core.log.admission;
    let free = admission.spill_limit().saturating_sub(core.log.position());
    match purpose {
        // A refusal in this tier would stop the writes of clients that still fit.
        _ if !admission.is_tight() && bytes <= free / 2 => Tier::Write,
        // These go before clients' writes, which would otherwise pile up in the root.
        Purpose::WriteBack => Tier::Remove,
        Purpose::Reclaim => Tier::Reclaim,
    }
}

impl From<PageError> for WriteError {
    fn from(error: PageError) -> WriteError {
        match error {
            PageError::Cold => WriteError::Cold,
            PageError::Long | PageError::Damaged | PageError::Deleted => WriteError::Damaged,
            PageError::Unavailable => WriteError::Unavailable,
            PageError::Closed => WriteError::Closed,
        }
    }
}

//! Base rewrites: writing a value's image again, so that its deltas are no longer needed.
//!
//! The image of a small object is one `Put`, written at once. That of a large one is written in the
//! background: the object is frozen under the shard's lock, its image is written in parts without
//! the lock, and a final `Base` lists the parts and the deltas that came meanwhile. Until then
//! nothing refers to the parts, and the chain is unchanged.

use crossbeam_epoch as epoch;
use ferric_runtime::sync::RwLockWriteGuard;

use crate::format::address::ChainLocation;
use crate::format::error::WriteError;
use crate::format::meta::Meta;
use crate::format::record::Kind;
use crate::format::record::delta::{Base, Member};
use crate::format::record::frame::BLOCK;
use crate::keyspace::chains::{Chain, ColdValue, Records, Rewrite, RewriteOutcome};
use crate::keyspace::object::{Image, LiveImage, Object};
use crate::keyspace::shard::{Shard, Space};
use crate::log::Write;
use crate::log::counters::Counters;
use crate::store::core::{Core, long_hash};
use crate::store::pages::keys::{REBASED, UNCHANGED};

/// The longest image that is written at once, under the lock.
pub(crate) const SMALL_IMAGE: u64 = 64 << 10;
/// Length of a part of a longer one.
const PART: usize = 256 << 10;
/// A part that does not fit leaves the end of a segment unused, so a segment holds this many.
const PARTS_PER_SEGMENT: u64 = 16;
/// Thresholds for rewriting a base. The first rule: the deltas have as many bytes as the old and
/// the current image, and at least a minimum. It limits write amplification, and writes a value
/// that only grows hardly more than once. The second rule: the deltas reach a fixed count, plus one
/// per `BYTES_PER_DELTA` bytes of image. It limits the reads needed to load a value after an
/// unclean shutdown.
const SMALL_BYTES: u64 = 4 << 10;
const SMALL_DELTAS: u64 = 64;
const LARGE_DELTAS: u64 = 1 << 10;
const BYTES_PER_DELTA: u64 = 128;
/// The deltas of a value with pages may be three times as long as its image, up to this length.
const ROOT_BYTES: u64 = 4 << 20;
/// However large a root is, its first command after a crash follows at most this many deltas.
const MAX_ROOT_DELTAS: u32 = 1 << 17;
/// A large root that is no longer being changed gets a new base after this many deltas, plus one
/// per so many bytes of image. Following that many after a restart takes as long as loading it.
const IDLE_DELTAS: u64 = 256;
const IDLE_BYTES_PER_DELTA: u64 = 16 << 10;
/// Loading a value may take this many reads of scattered deltas, plus one per so many bytes of
/// image. A read costs the disk a block, so a new base that saves them soon pays for itself.
const MAX_SCATTERED_READS: u64 = 16;
const BYTES_PER_SCATTERED_READ: u64 = 1 << 10;
/// After a failed rewrite, this many more deltas must arrive before the next attempt.
const RETRY_AFTER_DELTAS: u32 = 64;
/// A large value that has shrunk is written again when its records are this many eighths of its
/// image: with ample disk space, and when that is tight. Until then they all count as live.
const SHRUNK_EIGHTHS: u64 = 32;
const SHRUNK_EIGHTHS_TIGHT: u64 = 9;

impl Chain {
    /// The length of the image that a new base would have; an estimate without the object.
    pub(crate) fn image_len(&self) -> u64 {
        self.object.as_ref().map_or(self.records.bytes(), |object| object.image_len() as u64)
    }

    /// If the value has become so much more expensive to read than its image that its base should
    /// be rewritten, the length of the new image.
    pub(crate) fn is_rewrite_due(&self, is_tight: impl FnOnce() -> bool) -> Option<u64> {
        let (image, deltas) = (self.records.image_len, self.records.deltas);
        let now = self.object.as_ref()?.image_len() as u64;
        let longer = image.max(now);
        let is_small = longer <= SMALL_IMAGE;
        let (count, bytes) =
            if is_small { (SMALL_DELTAS, SMALL_BYTES) } else { (LARGE_DELTAS, SMALL_IMAGE) };
        // Data pushed onto a root is already written twice, as a delta and in a page.
        let is_root = self.object.as_ref()?.paged().is_some_and(|it| it.footprint().family != 0);
        let bytes = if is_root { bytes.max((3 * longer).min(ROOT_BYTES)) } else { bytes };
        let due = u64::from(deltas.count) >= count + longer / BYTES_PER_DELTA
            || is_root && deltas.count >= MAX_ROOT_DELTAS
            || deltas.bytes >= longer.max(bytes)
            || self.has_shrunk(now, is_tight);
        (due && !self.is_rewriting() && deltas.count >= self.rewrite_at).then_some(now)
    }

    /// Whether its deltas would dominate its next load.
    pub(crate) fn is_slow_to_load(&self) -> bool {
        self.is_scattered() || self.is_root_with_long_chain()
    }

    /// Whether its deltas lie in so many blocks that reading them costs several times its size.
    pub(crate) fn is_scattered(&self) -> bool {
        let deltas = self.records.deltas();
        let [first, .., last] = deltas else { return false };
        let blocks = last.address().saturating_sub(first.address()) / BLOCK;
        let max_reads = MAX_SCATTERED_READS + self.image_len() / BYTES_PER_SCATTERED_READ;
        blocks.min(deltas.len() as u64) > max_reads && self.records.deltas.count >= self.rewrite_at
    }

    pub(crate) fn is_root_with_long_chain(&self) -> bool {
        let (count, image_len) = (self.records.deltas.count, self.image_len());
        self.paged_bytes() > 0
            && image_len > SMALL_IMAGE
            && u64::from(count) >= IDLE_DELTAS + image_len / IDLE_BYTES_PER_DELTA
            && count >= self.rewrite_at
    }

    /// Whether the value, whose image is `now` bytes long, has lost much since its base.
    fn has_shrunk(&self, now: u64, is_tight: impl FnOnce() -> bool) -> bool {
        let stored = self.records.bytes();
        stored > now + 2 * SMALL_IMAGE
            && stored * 8 >= now * if is_tight() { SHRUNK_EIGHTHS_TIGHT } else { SHRUNK_EIGHTHS }
    }
}

/// The length of a part. Segments too small for several short parts get the default length.
fn part_len(segment_size: u64) -> usize {
    let share = segment_size / PARTS_PER_SEGMENT;
    if share < SMALL_IMAGE { PART } else { PART.min(share as usize) }
}

impl Core {
    /// Log bytes that an image of `len` bytes takes: parts leave the ends of segments unused.
    pub(crate) fn image_space(&self, len: u64) -> u64 {
        let size = self.log.segments.size();
        let part = part_len(size) as u64;
        // A part may be a little longer, and has a frame around it.
        let framed = part + part / 16;
        let taken = match framed > size {
            // An image of less than one part gets only the segments that it needs.
            true => framed.min(len + len / 16).next_multiple_of(size),
            false => size / (size / framed),
        };
        if len <= SMALL_IMAGE { len } else { len.div_ceil(part) * taken }
    }

    /// Log bytes that a new base of the largest value would take; `None` if there are no chains.
    pub(crate) fn largest_image(&self) -> Option<u64> {
        let heap = &self.collections.objects().heap;
        (heap.used() > 0).then(|| self.image_space(heap.large().largest()))
    }

    /// Queues a new base for a value whose load has just taken many reads.
    pub(super) fn rewrite_if_scattered(&self, value: ColdValue) {
        if self.log.follows() || self.log.is_stopping() || self.log.admission.is_tight() {
            return;
        }
        let shard = &mut *self.keyspace.shards()[usize::from(value.shard)].write();
        if let Some((number, handle)) = locate_chain(shard, value)
            && let Some(chain) = shard.spaces[number].chains.get_mut(handle)
            && chain.object.is_some()
            && !chain.is_rewriting()
            && chain.is_scattered()
            && !self.needs_pages(chain)
        {
            chain.rewrite = Rewrite::Queued;
            self.collections.objects().rewrite_later(value);
        }
    }

    /// The value of the marker [`REBASED`].
    pub(crate) fn base_digest(&self, tag: u8, expiry_ms: u64, image: &[u8]) -> [u8; 8] {
        let seed = long_hash(self.keyspace.hash_seed() ^ expiry_ms, &[tag]);
        long_hash(seed, image).to_le_bytes()
    }

    /// Appends a `Put` that leaves its value as it is.
    fn append_base(&self, write: Write<'_>, address: &mut u64) -> Result<(), WriteError> {
        let placed = |_, at| *address = at;
        if !self.expiry.observer().repeats_log() {
            return self.log.append(&[write], &epoch::pin(), placed);
        }
        let lead = &self.base_digest(write.tag, write.expiry_ms, write.value);
        self.log.append(&[Write { lead, ..REBASED }, write], &epoch::pin(), placed)
    }

    /// Writes the image of an object as a `Put`, at once. On failure the chain is unchanged.
    pub(crate) fn rewrite_small(
        &self,
        shard: &mut Shard,
        number: usize,
        handle: u32,
    ) -> Result<(), WriteError> {
        let Shard { spaces, live, .. } = shard;
        let space = &mut spaces[number];
        let Some(chain) = space.chains.get_mut(handle) else { return Ok(()) };
        let Some(object) = &chain.object else { return Ok(()) };
        let mut image = Vec::with_capacity(object.image_len());
        let mut frozen = object.freeze();
        while frozen.write(&mut image, usize::MAX) {}
        let (tag, expiry_ms) = (image_tag(chain.meta, &**object), chain.meta.end_ms());
        let (key, value) = (&*chain.key, &*image);
        let write =
            Write { kind: Kind::Put, space: space.id, tag, expiry_ms, key, lead: &[], value };
        let (mut address, len) = (0, write.total_len());
        // Writing pages also makes a root's base due, long after its last change.
        let written = match self.is_root(chain.meta) {
            true => self.log.append(&[UNCHANGED, write], &epoch::pin(), |_, at| address = at),
            false => self.append_base(write, &mut address),
        };
        if written.is_err() {
            chain.rewrite_at = chain.records.deltas.count.saturating_add(RETRY_AFTER_DELTAS);
            return written;
        }
        let records = Records::put(Member::new(address, len), image.len() as u64);
        space.chains.rebase(handle, records, live);
        Counters::add(&self.log.counters.base_rewrites, 1);
        Counters::add(&self.log.counters.base_bytes, image.len() as u64);
        Ok(())
    }
}

/// The tag of the records that hold an object's image.
fn image_tag(meta: Meta, object: &dyn Object) -> u8 {
    Meta { flags: object.image_flags(meta.flags), ..meta }.tag()
}

/// Where the parts of a base come from.
enum Parts {
    Frozen(Box<dyn Image>),
    Live(Box<dyn LiveImage>),
}

/// A base that is being written.
pub(super) struct BaseRewrite {
    value: ColdValue,
    key: Box<[u8]>,
    tag: u8,
    image: Parts,
    image_len: u64,
    /// A part that has not been written, and whether it is the last.
    part: Vec<u8>,
    is_last: bool,
    parts: Vec<Member>,
    /// The image is gathered into one part. It becomes a `Put` if the value has not changed
    /// meanwhile, so that compaction can move it out of the log and into the cloud tier.
    is_single: bool,
    /// Deltas that were there when the image was frozen.
    frozen_deltas: usize,
    frozen_delta_bytes: u64,
}

impl BaseRewrite {
    /// Begins to write a base of a value; a small one is written at once. Unless it was `asked`
    /// for, the rewrite is skipped if another base has been written since it became due.
    ///
    /// # Errors
    /// The final outcome, if nothing more is to be done.
    pub(super) fn begin(
        core: &Core,
        value: ColdValue,
        asked: bool,
    ) -> Result<BaseRewrite, RewriteOutcome> {
        let shard = &mut *core.keyspace.shards()[usize::from(value.shard)].write();
        let (number, handle) = locate_chain(shard, value).ok_or(RewriteOutcome::Gone)?;
        let chain = shard.spaces[number].chains.get_mut(handle).ok_or(RewriteOutcome::Gone)?;
        if !asked && !chain.is_rewriting() {
            return Err(RewriteOutcome::Gone);
        }
        let Some(object) = &chain.object else {
            chain.rewrite = Rewrite::None;
            return Err(if chain.damaged {
                RewriteOutcome::Refused
            } else {
                RewriteOutcome::NotInMemory
            });
        };
        if object.image_len() as u64 <= SMALL_IMAGE {
            chain.rewrite = Rewrite::None;
            let written = core.rewrite_small(shard, number, handle);
            core.log.kick();
            return Err(written.map_or(RewriteOutcome::Refused, |()| RewriteOutcome::Done));
        }
        // Parts of a base that cannot be finished would only fill the disk further.
        if !core.log.has_space_for_image(core.image_space(chain.image_len())) {
            chain.rewrite = Rewrite::None;
            return Err(RewriteOutcome::Refused);
        }
        // The newest delta is in the image as it is now.
        (chain.rewrite, chain.open) = (Rewrite::Running, false);
        // Set before the log grows: compaction skips segments that reach this position.
        core.collections.objects().set_rewriting_from(core.log.submitted());
        let len = object.image_len() as u64;
        let is_single = asked
            && len <= core.max_single_image()
            && core.log.has_space_for_image(len + 2 * core.log.segments.size());
        Ok(BaseRewrite {
            is_single,
            value,
            key: chain.key.clone(),
            tag: image_tag(chain.meta, &**object),
            image: object.live_image().map_or_else(|| Parts::Frozen(object.freeze()), Parts::Live),
            image_len: 0,
            part: Vec::new(),
            is_last: false,
            parts: Vec::new(),
            frozen_deltas: chain.records.deltas().len(),
            frozen_delta_bytes: chain.records.deltas.bytes,
        })
    }

    /// Writes the next part, and the base after the last one.
    pub(super) fn step(&mut self, core: &Core) -> RewriteOutcome {
        let mut shard = core.keyspace.shards()[usize::from(self.value.shard)].write();
        let Some((number, handle)) = locate_chain(&mut shard, self.value) else {
            return RewriteOutcome::Gone;
        };
        let budget = part_len(core.log.segments.size());
        let mut more_of_part = Vec::new();
        let is_due = self.part.is_empty() || self.is_single;
        let part = if self.part.is_empty() { &mut self.part } else { &mut more_of_part };
        match &mut self.image {
            _ if !is_due || self.is_last => drop(shard),
            Parts::Frozen(image) => {
                drop(shard);
                self.is_last = !image.write(part, budget);
            }
            Parts::Live(image) => {
                let object = shard.spaces[number].chains.object(handle);
                let more = object.map(|object| image.write(object, part, budget));
                let Some(Ok(more)) = more else { return RewriteOutcome::Refused };
                self.is_last = !more;
                // The next step would otherwise come before commands that wait for the lock.
                RwLockWriteGuard::unlock_fair(shard);
            }
        }
        self.part.append(&mut more_of_part);
        if self.is_single {
            let outcome = if self.is_last { self.put(core) } else { Some(RewriteOutcome::NotYet) };
            match outcome {
                Some(outcome) => return outcome,
                None => self.is_single = false,
            }
        }
        if !self.part.is_empty() {
            let (key, value) = (&*self.key, &*self.part);
            let (kind, space, tag) = (Kind::BasePart, self.value.space, self.tag);
            let write = Write { kind, space, tag, expiry_ms: 0, key, lead: &[], value };
            let (mut address, len) = (0, write.total_len());
            let written = core.log.append(&[write], &epoch::pin(), |_, at| address = at);
            match written {
                Ok(()) => self.parts.push(Member::new(address, len)),
                Err(WriteError::Busy) => return RewriteOutcome::Busy,
                Err(_) => return RewriteOutcome::Refused,
            }
            core.log.kick();
            Counters::add(&core.log.counters.base_bytes, self.part.len() as u64);
            self.image_len += self.part.len() as u64;
            self.part.clear();
        }
        if self.is_last { self.end(core) } else { RewriteOutcome::NotYet }
    }

    /// Writes the whole image as a `Put`. `None` if the value has changed since it was frozen.
    fn put(&self, core: &Core) -> Option<RewriteOutcome> {
        let shard = &mut *core.keyspace.shards()[usize::from(self.value.shard)].write();
        let Some((number, handle)) = locate_chain(shard, self.value) else {
            return Some(RewriteOutcome::Gone);
        };
        let Shard { spaces, live, .. } = shard;
        let Space { chains, id, .. } = &mut spaces[number];
        let chain = chains.get(handle).filter(|chain| chain.is_rewriting())?;
        if chain.records.deltas().len() != self.frozen_deltas {
            return None;
        }
        let (key, value, expiry_ms) = (&*self.key, &*self.part, chain.meta.end_ms());
        let write =
            Write { kind: Kind::Put, space: *id, tag: self.tag, expiry_ms, key, lead: &[], value };
        let (mut address, len) = (0, write.total_len());
        match core.append_base(write, &mut address) {
            Ok(()) => {}
            Err(WriteError::Busy) => return Some(RewriteOutcome::Busy),
            Err(_) => return Some(RewriteOutcome::Refused),
        }
        chains.rebase(handle, Records::put(Member::new(address, len), value.len() as u64), live);
        Counters::add(&core.log.counters.base_bytes, value.len() as u64);
        core.log.kick();
        Counters::add(&core.log.counters.base_rewrites, 1);
        Some(RewriteOutcome::Done)
    }

    /// Writes the base, if the chain is still there and has not been given another one.
    fn end(&mut self, core: &Core) -> RewriteOutcome {
        let shard = &mut *core.keyspace.shards()[usize::from(self.value.shard)].write();
        let Some((number, handle)) = locate_chain(shard, self.value) else {
            return RewriteOutcome::Gone;
        };
        let Shard { spaces, live, .. } = shard;
        let Space { chains, id, .. } = &mut spaces[number];
        let Some(chain) = chains.get(handle).filter(|chain| chain.is_rewriting()) else {
            return RewriteOutcome::Gone;
        };
        let deltas = chain.records.deltas();
        let carried = deltas.get(self.frozen_deltas..).unwrap_or_default().to_vec();
        let base = Base {
            image_len: self.image_len,
            parts: std::mem::take(&mut self.parts),
            carried_bytes: chain.records.deltas.bytes.saturating_sub(self.frozen_delta_bytes),
            carried,
        };
        if !Base::fits(base.parts.len() + base.carried.len()) {
            return RewriteOutcome::Refused;
        }
        let (value, meta) = (base.encode(), chain.meta);
        let (tag, expiry_ms) = (meta.tag(), meta.end_ms());
        let (kind, key, value) = (Kind::Base, &*chain.key, &*value);
        let write = Write { kind, space: *id, tag, expiry_ms, key, lead: &[], value };
        let (mut address, len) = (0, write.total_len());
        match core.log.append(&[write], &epoch::pin(), |_, at| address = at) {
            Ok(()) => {}
            Err(WriteError::Busy) => {
                self.parts = base.parts;
                return RewriteOutcome::Busy;
            }
            Err(_) => return RewriteOutcome::Refused,
        }
        chains.rebase(handle, Records::based(Member::new(address, len), base), live);
        core.log.kick();
        Counters::add(&core.log.counters.base_rewrites, 1);
        RewriteOutcome::Done
    }

    /// Finishes a successful rewrite.
    pub(super) fn conclude(self, core: &Core) {
        core.collections.objects().set_rewriting_from(u64::MAX);
    }

    /// Abandons the rewrite. The parts already written become garbage.
    pub(super) fn give_up(self, core: &Core) {
        let shard = &mut *core.keyspace.shards()[usize::from(self.value.shard)].write();
        if let Some((number, handle)) = locate_chain(shard, self.value)
            && let Some(chain) = shard.spaces[number].chains.get_mut(handle)
            && chain.is_rewriting()
        {
            chain.rewrite = Rewrite::None;
            chain.rewrite_at = chain.records.deltas.count.saturating_add(RETRY_AFTER_DELTAS);
        }
        core.collections.objects().set_rewriting_from(u64::MAX);
    }
}

/// Where the chain of a value is: the number of its key space, and its handle.
pub(crate) fn locate_chain(shard: &mut Shard, value: ColdValue) -> Option<(usize, u32)> {
    let Some(ChainLocation::Handle(handle)) = ChainLocation::of(value.address) else { return None };
    let number = shard.spaces.iter().position(|space| space.id == value.space)?;
    shard.spaces[number].chains.with_stamp(handle, value.stamp)?;
    Some((number, handle))
}

#[cfg(test)]
mod tests {
    use super::part_len;

    #[test]
    fn parts_leave_little_of_a_segment_unused() {
        for size in (20..=30).map(|shift| 1u64 << shift) {
            let framed = part_len(size) as u64 * 17 / 16;
            assert!(size % framed < size / 14, "segments of {size} bytes");
        }
    }
}

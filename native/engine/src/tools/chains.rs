//! Checks that multi-record values are complete, and copies them.

use ferric_runtime::channel::recv;

use super::layout::Layout;
use super::report::{CheckReport, Impact};
use crate::format::address::{ChainLocation, is_in_log};
use crate::format::error::WriteError;
use crate::format::meta::{End, Meta};
use crate::format::record::compressed::decompress;
use crate::format::record::delta::{Base, DeltaHead, Deltas, Member, changes};
use crate::format::record::{Header, Kind, MAX_VALUE, View, total_len};
use crate::keyspace::chains::follow::{FollowedChain, Start, follow, missing};
use crate::keyspace::index::Slot;
use crate::keyspace::object::{Codec, Object};
use crate::log::{FileLocation, Write};
use crate::store::core::Core;

/// Chains that are followed at a time.
const BATCH: usize = 1024;

impl Layout {
    /// Where on disk an address is, if one of the store's segments has it.
    fn locate(&self, address: u64) -> Option<FileLocation> {
        let shift = self.shift;
        let after = self.segments.partition_point(|segment| segment.start(shift) <= address);
        let segment = self.segments.get(after.checked_sub(1)?)?;
        let (offset, end) = (address - segment.start(shift), segment.covered(shift));
        let file = std::sync::Arc::clone(&segment.file);
        (offset < end).then_some(FileLocation { file, offset, end: end.min(segment.file_len) })
    }

    /// The intact record of a chain.
    pub(super) fn record(&self, member: Member) -> Option<(Header, Vec<u8>)> {
        let place = self.locate(member.address())?;
        let len = member.size_bound().min(place.end.saturating_sub(place.offset));
        let mut bytes = vec![0; usize::try_from(len).ok()?];
        place.file.read_exact_at(&mut bytes, place.offset).ok()?;
        let view = View::read(&bytes, member.address()).ok()?;
        let value = match view.header.kind {
            Kind::PutCompressed => decompress(view.value, MAX_VALUE).ok()?,
            _ => view.value.to_vec(),
        };
        Some((view.header, value))
    }
}

/// Follows the chains of a store and reports the broken ones.
pub(super) fn check(layout: &Layout, starts: &[Start], now_ms: u64, report: &mut CheckReport) {
    let locate = |address| layout.locate(address);
    for batch in starts.chunks(BATCH) {
        for (start, outcome) in batch.iter().zip(follow(batch, &locate)) {
            let (address, what) = match outcome {
                Ok(followed) => match missing(&followed, &locate) {
                    None => continue,
                    Some(missing) => missing,
                },
                Err(broken) if broken.has_expired(now_ms) => continue,
                Err(broken) => (broken.address, broken.what),
            };
            let newest = start.newest.address();
            let Some(at) = layout.segments.iter().rfind(|it| it.start(layout.shift) <= newest)
            else {
                continue;
            };
            let what = format!("part of a value is lost at address {address:#x}: {what}");
            let place = (newest - at.start(layout.shift), 0);
            report.damage(&at.path, place, what, Impact::Records);
            report.loss.records += 1;
        }
    }
}

/// The recoverable part of a chain.
pub(super) enum ChainState {
    Usable(Box<Usable>),
    /// The chain has expired and is no longer complete.
    Expired,
    /// The chain has no intact base, nor do the chains that end with the records at these
    /// addresses.
    Broken(Vec<u64>),
}

/// A chain whose base is intact.
pub(super) struct Usable {
    followed: FollowedChain,
    /// How many of its deltas come before the first corrupt one.
    deltas: usize,
}

/// Follows the chain with this newest record, and verifies all of its records.
pub(super) fn examine(layout: &Layout, start: Start, now_ms: u64) -> ChainState {
    let addresses = |members: &[Member]| members.iter().map(|it| it.address()).collect::<Vec<_>>();
    let followed = match follow(&[start], &|address| layout.locate(address)).pop() {
        Some(Ok(followed)) => followed,
        Some(Err(broken)) if broken.has_expired(now_ms) => return ChainState::Expired,
        Some(Err(broken)) => return ChainState::Broken(addresses(&broken.members)),
        None => return ChainState::Broken(Vec::new()),
    };
    let (records, is_intact) = (&followed.records, |it: &&Member| layout.record(**it).is_some());
    if records.base_and_parts().iter().all(|member| is_intact(&member)) {
        let deltas = records.deltas().iter().take_while(is_intact).count();
        return ChainState::Usable(Box::new(Usable { followed, deltas }));
    }
    // Deltas that were logged before this base lead to the previous one.
    let base = records.base_and_parts().first().map_or(0, |base| base.address());
    let mut later = addresses(records.deltas());
    later.retain(|address| *address > base || !is_in_log(base));
    ChainState::Broken(later)
}

impl Usable {
    pub(super) fn is_whole(&self) -> bool {
        self.deltas == self.followed.records.deltas().len()
    }

    pub(super) fn members(&self) -> &[Member] {
        self.followed.records.members()
    }

    fn deltas(&self) -> &[Member] {
        &self.followed.records.deltas()[..self.deltas]
    }

    /// Copies the chain to keyspace `space` of another store, which must not have its key. Returns
    /// the bytes of its values, or `None` if a record can no longer be read.
    ///
    /// # Errors
    /// The other store refuses writes.
    pub(super) fn copy(
        &self,
        layout: &Layout,
        (core, space): (&Core, u16),
    ) -> Result<Option<u64>, WriteError> {
        let (followed, end) = (&self.followed, End::default());
        let mut copy = Copy { layout, core, space, followed, bytes: 0, end };
        Ok(copy.run(self.deltas())?.then_some(copy.bytes))
    }

    /// Decodes the chain's value as an object.
    pub(super) fn decode(
        &self,
        layout: &Layout,
        codec: &dyn Codec,
    ) -> Option<(Meta, Box<dyn Object>)> {
        let (base, parts) = self.followed.records.base_and_parts().split_first()?;
        let (header, mut image) = layout.record(*base)?;
        let (mut meta, mut image_meta) = (Meta::of(&header), Meta::of(&header));
        if !parts.is_empty() {
            image.clear();
        }
        for part in parts {
            let (header, value) = layout.record(*part)?;
            image_meta = Meta::of(&header);
            image.extend(value);
        }
        let mut object = codec.decode(image_meta, &image).ok()?;
        for member in self.deltas() {
            let (header, value) = layout.record(*member)?;
            let mut all =
                changes(DeltaHead::decode(&value)?.1).flatten().filter(|it| !it.is_empty());
            all.try_for_each(|change| object.apply(change)).ok()?;
            meta = Meta::of(&header);
        }
        Some((meta, object))
    }
}

/// A chain that is being copied.
struct Copy<'c> {
    layout: &'c Layout,
    core: &'c Core,
    /// Number of the keyspace. The target store has only one shard.
    space: u16,
    followed: &'c FollowedChain,
    bytes: u64,
    /// The expiry of the last record that was written.
    end: End,
}

impl Copy<'_> {
    /// Rewrites all records in order. Deltas that the base carried come after it. False if a record
    /// that was intact can no longer be read.
    fn run(&mut self, members: &[Member]) -> Result<bool, WriteError> {
        let Some(mut newest) = self.base()? else { return Ok(false) };
        let mut deltas = Deltas::default();
        for member in members {
            let Some((header, value)) = self.layout.record(*member) else { return Ok(false) };
            let Some((_, delta)) = DeltaHead::decode(&value) else { return Ok(false) };
            deltas = deltas.and(delta.len());
            let head = DeltaHead { previous: newest, deltas }.encode();
            newest = self.append((Kind::Delta, &header), &head, delta)?;
        }
        self.enter(newest);
        Ok(true)
    }

    fn base(&mut self) -> Result<Option<Member>, WriteError> {
        let records = &self.followed.records;
        let [base, parts @ ..] = records.base_and_parts() else { return Ok(None) };
        let Some((header, value)) = self.layout.record(*base) else { return Ok(None) };
        if parts.is_empty() {
            return self.append((Kind::Put, &header), &[], &value).map(Some);
        }
        let mut copies = Vec::with_capacity(parts.len());
        for part in parts {
            let Some((header, value)) = self.layout.record(*part) else { return Ok(None) };
            copies.push(self.append((Kind::BasePart, &header), &[], &value)?);
        }
        let base = Base {
            image_len: records.image_len,
            parts: copies,
            carried: Vec::new(),
            carried_bytes: 0,
        };
        self.append((Kind::Base, &header), &[], &base.encode()).map(Some)
    }

    /// Appends a record, waiting for as long as the log is busy.
    fn append(
        &mut self,
        (kind, header): (Kind, &Header),
        lead: &[u8],
        value: &[u8],
    ) -> Result<Member, WriteError> {
        let (core, key) = (self.core, &*self.followed.key);
        let space = core.keyspace.shards()[0].read().spaces[usize::from(self.space)].id;
        let (tag, expiry_ms) = (header.tag, header.expiry_ms);
        let write = [Write { kind, space, tag, expiry_ms, key, lead, value }];
        let len = total_len(key.len(), lead.len() + value.len());
        (self.bytes, self.end) = (self.bytes + value.len() as u64, header.end());
        loop {
            let mut address = 0;
            match core.log.append(&write, &crossbeam_epoch::pin(), |_, at| address = at) {
                Ok(()) => return Ok(Member::new(address, len)),
                Err(WriteError::Busy) => wait_for_space(core),
                Err(error) => return Err(error),
            }
        }
    }

    /// Indexes the key, as recovery does.
    fn enter(&self, newest: Member) {
        let core = self.core;
        let now_s = core.time.now_s();
        let (hash, address) =
            (core.hash(&self.followed.key), ChainLocation::Newest(newest.address()));
        let len = newest.size_bound() / 2;
        let slot = Slot::new(hash, address.address(), len, self.end, now_s);
        let shard = &mut *core.keyspace.shards()[0].write();
        shard.used_spaces.set(usize::from(self.space), true);
        let space = &mut shard.spaces[usize::from(self.space)];
        space.index.insert(slot);
        space.chains.add_unresolved();
        space.ends.add(slot);
    }
}

/// Waits until the log may accept more writes.
pub(super) fn wait_for_space(core: &Core) {
    let (sender, receiver) = std::sync::mpsc::channel();
    let waiter = core.log.wait_for_space(Box::new(move |_| {
        let _ = sender.send(());
    }));
    if waiter.is_none() {
        // The waiter is always called. If it were dropped, `recv` would return an error.
        let _ = recv(&receiver);
    }
}

//! Applies records that another store has logged to this store's index.
//!
//! Every key points to the same record as in the other store, except for records moved by
//! compaction, which each store runs independently. A record's links to other records are followed
//! only if this store does not know the value's records.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ferric_runtime::thread;

use super::find::{Found, Location};
use super::flush_swap::{Arrangement, Arranging};
use super::{Access, Key, Locked};
use crate::format::error::ReadError;
use crate::format::meta::Meta;
use crate::format::record::delta::{Base, DeltaHead, LEAD_LEN, Member, changes};
use crate::format::record::{Header, Kind, View};
use crate::format::spaces::{PAGES, SpaceTable};
use crate::keyspace::chains::follow::Start;
use crate::keyspace::chains::{Chain, Records};
use crate::keyspace::shard::{Shard, Space};
use crate::store::objects::follow_one;
use crate::store::retained_segments;

/// Records examined for read-ahead after one that has to wait for the disk.
const LOOKAHEAD: usize = 256;
const CLOUD_PAUSE: Duration = Duration::from_millis(100);

/// Why a record cannot be applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    /// The store lacks data that it should have.
    #[error("a value's record chain is broken: {0}")]
    BrokenChain(String),
    #[error("a key space table is invalid")]
    InvalidSpaceTable,
    #[error("a key space table has too many key spaces")]
    TooManySpaces,
    #[error("cannot lock the shards to apply a key space table")]
    ShardsNotLocked,
}

/// The outcome of applying a record.
enum ApplyOutcome {
    Done,
    /// The record does not continue the value as this store knows it.
    Unknown,
}

impl Access<'_> {
    /// Applies the record at `address`, whose `key` may be in any space. If that needs a disk read,
    /// waits for it, and fetches the records that the `following` ones replace in the same batch:
    /// serial reads would make a follower far slower than its leader.
    ///
    /// # Errors
    /// See [`ApplyError`].
    pub(crate) fn enter_record<'r>(
        &mut self,
        (address, record): (u64, &View<'_>),
        key: Key<'_>,
        following: &(impl Iterator<Item = (u64, View<'r>)> + Clone),
    ) -> Result<(), ApplyError> {
        match record.header.kind {
            Kind::Spaces => return self.enter_table(address, record.value),
            // A part has no effect on its key until a base refers to it.
            Kind::BasePart => return Ok(()),
            _ => {}
        }
        if record.header.space == PAGES {
            self.core.collections.pages().is_complete.store(false, Ordering::Release);
            self.core.collections.pages().note_dropped();
            self.core.collections.pages().entered.fetch_add(1, Ordering::AcqRel);
        }
        for attempts in 0.. {
            let mut locked = self.lock(&key);
            let Some(space) = locked.space_with(record.header.space) else { return Ok(()) };
            match locked.enter(&key.in_space(space), address, record) {
                Ok(ApplyOutcome::Done) => {
                    locked.access.note_replicated(space, record.key);
                    if space == locked.access.core.reserved_space()
                        && record.key == retained_segments::KEY
                    {
                        locked.access.core.retention.segments().set(record.value);
                    }
                    return Ok(());
                }
                Ok(ApplyOutcome::Unknown) => break,
                Err(ReadError::Cold) => {
                    drop(locked);
                    if attempts == 0 {
                        self.read_ahead(|access| access.note_replaced(following.clone()));
                    }
                    self.wait_for_missing(attempts);
                }
                Err(ReadError::Unavailable) => {
                    drop(locked);
                    self.await_cloud();
                }
                Err(error) => return Err(ApplyError::BrokenChain(error.to_string())),
            }
        }
        self.enter_followed(address, record)
    }

    /// Reading a name needs the bucket only if a stub is corrupt. That does not make the store
    /// inconsistent.
    fn await_cloud(&mut self) {
        self.release_kept();
        self.guard.repin_after(|| thread::sleep(CLOUD_PAUSE));
    }

    /// Notes as missing the on-disk records that these records replace.
    fn note_replaced<'r>(&mut self, records: impl Iterator<Item = (u64, View<'r>)>) {
        for (_, record) in records.take(LOOKAHEAD) {
            if self.is_fetch_full() {
                return;
            }
            let shard = self.core.shard_of(record.key);
            let any = self.key(0, shard, record.key);
            let mut locked = self.lock(&any);
            if let Some(space) = locked.space_with(record.header.space) {
                // Any other error is handled when the record is applied.
                let _ = locked.locate(&locked.key(space, shard, record.key));
            }
        }
    }

    /// Applies a value by following its chain from the record at `address`.
    fn enter_followed(&mut self, address: u64, record: &View<'_>) -> Result<(), ApplyError> {
        let (header, bytes) = (&record.header, record.key);
        let newest = Member::new(address, header.total_len());
        let records = follow_one(self.core, Start { newest, space: header.space });
        let records = records.map_err(ApplyError::BrokenChain)?;
        let shard = self.core.shard_of(bytes);
        let any = self.key(0, shard, bytes);
        // What has been fetched stays, so that reads which depend on each other come to an end.
        let mut waits = 0;
        loop {
            let mut locked = self.lock(&any);
            let Some(space) = locked.space_with(header.space) else { return Ok(()) };
            let key = locked.key(space, shard, bytes);
            match locked.locate(&key) {
                Ok(found) => {
                    locked.replace(&key, found, header, records);
                    locked.access.note_replicated(space, bytes);
                    return Ok(());
                }
                Err(ReadError::Cold) => {
                    drop(locked);
                    self.wait_for_missing(waits);
                    waits += 1;
                }
                Err(ReadError::Unavailable) => {
                    drop(locked);
                    self.await_cloud();
                }
                Err(error) => return Err(ApplyError::BrokenChain(error.to_string())),
            }
        }
    }

    /// Applies a new arrangement of the key spaces.
    fn enter_table(&mut self, address: u64, value: &[u8]) -> Result<(), ApplyError> {
        let table = SpaceTable::decode(value);
        let table = table.ok_or(ApplyError::InvalidSpaceTable)?;
        let numbers = self.every_shard();
        let shards = self.without_timeout(|access| access.take_shards(&numbers));
        let Ok(shards) = shards else { return Err(ApplyError::ShardsNotLocked) };
        let mut locked = Locked { access: self, shards };
        let before = locked.generations();
        let (plan, ids) =
            Arrangement::leading_to(&before, &table).ok_or(ApplyError::TooManySpaces)?;
        let arranging = Arranging::entered(&plan, ids, table);
        locked.shards.iter().for_each(|(_, shard)| shard.view.begin_batch(0));
        locked.announce_arrangement(&arranging);
        locked.empty_spaces(&arranging, address);
        locked.end_arranging(&arranging, address);
        locked.shards.iter().for_each(|(_, shard)| shard.view.end_batch());
        Ok(())
    }
}

impl Locked<'_, '_> {
    /// The number of the key space with this generation; `None` if it has been emptied.
    pub(super) fn space_with(&self, id: u32) -> Option<u16> {
        // There are at most 2^16.
        self.shards[0].1.spaces.iter().position(|space| space.id == id).map(|number| number as u16)
    }

    fn enter(
        &mut self,
        key: &Key<'_>,
        address: u64,
        record: &View<'_>,
    ) -> Result<ApplyOutcome, ReadError> {
        let header = &record.header;
        let (meta, len) = (Meta::of(header), header.total_len());
        let found = self.locate(key)?;
        let member = Member::new(address, len);
        match header.kind {
            Kind::Delete => {
                self.access.depend_on(address);
                self.shard(key).view.note_deletion(key.hash, address + 1);
                if let Some(found) = found {
                    self.remove(key, found.place, found.slot);
                }
            }
            Kind::Delta => return Ok(self.enter_delta(key, found, member, record)),
            Kind::Base | Kind::Shared => {
                let Some(base) = Base::decode(record.value) else {
                    return Ok(ApplyOutcome::Unknown);
                };
                let of = if header.kind == Kind::Base { Records::based } else { Records::shared };
                self.enter_base(key, found, header, of(member, base));
            }
            Kind::Put | Kind::PutCompressed | Kind::BasePart | Kind::Spaces => {
                let old = found.map(|found| (found.place, found.slot));
                self.point(key, old, address, meta, len);
            }
        }
        Ok(ApplyOutcome::Done)
    }

    /// Gives a value a new base, or the records of another key's value.
    fn enter_base(
        &mut self,
        key: &Key<'_>,
        found: Option<Found>,
        header: &Header,
        records: Records,
    ) {
        let known = found.as_ref().map(|found| found.value);
        match known {
            // The value is unchanged, so its object stays valid.
            Some(Location::Chain(handle)) if header.kind == Kind::Base => {
                let position = self.position(key);
                let Shard { spaces, live, .. } = &mut *self.shards[position].1;
                spaces[usize::from(key.space)].chains.rebase(handle, records, live);
                self.access.core.retally(&mut spaces[usize::from(key.space)], handle);
            }
            _ => self.replace(key, found, header, records),
        }
    }

    /// Sets the key to the value stored in `records`. `header` is that of the newest record.
    fn replace(&mut self, key: &Key<'_>, found: Option<Found>, header: &Header, records: Records) {
        let (meta, newest) = (Meta::of(header), records.newest());
        let old = found.map(|found| (found.place, found.slot));
        self.point(key, old, newest.address(), meta, header.total_len());
        if records.single_put().is_none() {
            let named = (key.bytes, key.hash);
            self.point_to_chain(key, Chain::new(named, meta, records, None, self.access.now_s));
        }
    }

    /// Adds a delta to a value, if the delta continues the value's known records.
    fn enter_delta(
        &mut self,
        key: &Key<'_>,
        found: Option<Found>,
        member: Member,
        record: &View<'_>,
    ) -> ApplyOutcome {
        let Some(found @ Found { place, value, .. }) = found else { return ApplyOutcome::Unknown };
        let Some((head, rest)) = DeltaHead::decode(record.value) else {
            return ApplyOutcome::Unknown;
        };
        let handle = match value {
            Location::Chain(handle) => Some(handle),
            // The object is built on the first read.
            Location::Record(_) | Location::Disk => self.chain_without_object(key, &found),
            Location::Lost(_) => None,
        };
        let position = self.position(key);
        let Shard { spaces, live, .. } = &mut *self.shards[position].1;
        let Space { chains, .. } = &mut spaces[usize::from(key.space)];
        let Some((handle, chain)) = handle.and_then(|it| Some((it, chains.get_mut(it)?))) else {
            return ApplyOutcome::Unknown;
        };
        let follows = chain.records.newest().address() == head.previous.address();
        let replaces = chain.records.head_in_place_of_last().is_some_and(|own| {
            own.previous.address() == head.previous.address() && own.deltas == head.deltas
        });
        if !follows && !replaces || chain.damaged {
            return ApplyOutcome::Unknown;
        }
        if follows {
            chain.records.count_lone(live, false);
            chain.records.extend([member], head.deltas);
            live.add_member(member);
        } else {
            chain.records.replace_last(member, live);
        }
        chain.ends_in_meta = record.value.len() == LEAD_LEN;
        // A load that is under way needs no delta that changes only metadata.
        if chain.object.is_none() && !chain.ends_in_meta {
            // An object being loaded from the earlier records would lack this delta.
            chains.renew_stamp(handle);
        }
        let meta = Meta::of(&record.header);
        // The store that wrote the delta has validated it.
        let deltas = changes(rest).flatten();
        self.make(key, place, (handle, member.address()), meta, deltas);
        ApplyOutcome::Done
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::engine::Engine;
    use crate::store::options::Options;
    use ferric_io::sim::SimIo;

    #[test]
    fn invalid_space_table_is_not_reported_as_a_broken_chain() {
        let engine = Engine::open(Options::new("/store", Arc::new(SimIo::new()))).expect("open");
        let error = engine.enter(0).enter_table(8, b"x").expect_err("a truncated table");
        assert_eq!(error.to_string(), "a key space table is invalid");
    }
}

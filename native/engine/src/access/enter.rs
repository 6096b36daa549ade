//! Entering records that another store has logged: the second half of a write, whose first half was done there.
//!
//! Every key leads to the same record as there, but for what merging has moved: that is each store's own. What a record says
//! of others is only followed where this store does not know a value's records.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::arrange::{Arrangement, Arranging};
use super::find::{Found, Location};
use super::{Access, Key, Locked};
use crate::chains::follow::Start;
use crate::chains::{Chain, Records};
use crate::error::ReadError;
use crate::lasting;
use crate::meta::Meta;
use crate::objects::follow_one;
use crate::record::delta::{Base, DeltaHead, LEAD, Member, changes};
use crate::record::{Header, Kind, View};
use crate::shard::{Shard, Space};
use crate::spaces::{PAGES, SpaceTable};

/// Records that are looked at behind one that has to wait for the disk.
const LOOKAHEAD: usize = 256;
const CLOUD_PAUSE: Duration = Duration::from_millis(100);

/// The records of a value cannot be followed: the store lacks something that it should have.
#[derive(Debug, thiserror::Error)]
#[error("a value's record chain is broken: {0}")]
pub(crate) struct Inconsistent(String);

/// How entering a record has gone.
enum Entered {
    Done,
    /// What this store knows of the value is not what the record goes on with.
    Unknown,
}

impl Access<'_> {
    /// Enters the record at `address`, whose `key` may be in any space. Waits for what has to be read from disk, and then has that read with it
    /// which the `following` records replace: one read after another would make a follower far slower than its leader.
    ///
    /// # Errors
    /// See [`Inconsistent`].
    pub(crate) fn enter_record<'r>(
        &mut self,
        (address, record): (u64, &View<'_>),
        key: Key<'_>,
        following: &(impl Iterator<Item = (u64, View<'r>)> + Clone),
    ) -> Result<(), Inconsistent> {
        match record.header.kind {
            Kind::Spaces => return self.enter_table(address, record.value),
            // It says nothing about its key before there is a base that names it.
            Kind::BasePart => return Ok(()),
            _ => {}
        }
        if record.header.space == PAGES {
            self.core.pages.is_complete.store(false, Ordering::Release);
            self.core.pages.note_dropped();
            self.core.pages.entered.fetch_add(1, Ordering::AcqRel);
        }
        for attempts in 0.. {
            let mut locked = self.lock(&key);
            let Some(space) = locked.space_with(record.header.space) else { return Ok(()) };
            match locked.enter(&key.in_space(space), address, record) {
                Ok(Entered::Done) => {
                    if space == locked.access.core.reserved_space() && record.key == lasting::KEY {
                        locked.access.core.lasting.set(record.value);
                    }
                    return Ok(());
                }
                Ok(Entered::Unknown) => break,
                Err(ReadError::Cold) => {
                    drop(locked);
                    // With little room they may have pushed this one out again.
                    if attempts == 0 {
                        self.note_replaced(following.clone());
                    }
                    self.wait_for_missing(attempts);
                }
                Err(ReadError::Unavailable) => {
                    drop(locked);
                    self.await_cloud();
                }
                Err(error) => return Err(Inconsistent(error.to_string())),
            }
        }
        self.enter_followed(address, record)
    }

    /// A name needs the bucket only if a stub is corrupt. The store is not inconsistent for that.
    fn await_cloud(&mut self) {
        self.release_kept();
        self.guard.repin_after(|| std::thread::sleep(CLOUD_PAUSE));
    }

    /// Notes as missing what these records replace that is on disk only.
    fn note_replaced<'r>(&mut self, records: impl Iterator<Item = (u64, View<'r>)>) {
        for (_, record) in records.take(LOOKAHEAD) {
            if self.is_note_full() {
                return;
            }
            let shard = self.core.shard_of(record.key);
            let any = self.key(0, shard, record.key);
            let mut locked = self.lock(&any);
            if let Some(space) = locked.space_with(record.header.space) {
                // Whatever else is wrong with it is met in its turn.
                let _ = locked.locate(&locked.key(space, shard, record.key));
            }
        }
    }

    /// Enters a value with all records that the one at `address` leads to.
    fn enter_followed(&mut self, address: u64, record: &View<'_>) -> Result<(), Inconsistent> {
        let (header, bytes) = (&record.header, record.key);
        let newest = Member::new(address, header.total_len());
        let records = follow_one(self.core, Start { newest, space: header.space });
        let records = records.map_err(Inconsistent)?;
        let shard = self.core.shard_of(bytes);
        let any = self.key(0, shard, bytes);
        loop {
            let mut locked = self.lock(&any);
            let Some(space) = locked.space_with(header.space) else { return Ok(()) };
            let key = locked.key(space, shard, bytes);
            match locked.locate(&key) {
                Ok(found) => {
                    locked.replace(&key, found, header, records);
                    return Ok(());
                }
                Err(ReadError::Cold) => {
                    drop(locked);
                    self.wait_for_missing(0);
                }
                Err(ReadError::Unavailable) => {
                    drop(locked);
                    self.await_cloud();
                }
                Err(error) => return Err(Inconsistent(error.to_string())),
            }
        }
    }

    /// Enters another arrangement of the key spaces.
    fn enter_table(&mut self, address: u64, value: &[u8]) -> Result<(), Inconsistent> {
        let table = SpaceTable::decode(value);
        let table = table.ok_or_else(|| Inconsistent("a table of key spaces".into()))?;
        let numbers = self.every_shard();
        let shards = self.without_limit(|access| access.take_locks(&numbers));
        let Ok(shards) = shards else { return Err(Inconsistent("locks".into())) };
        let mut locked = Locked { access: self, shards };
        let before: Vec<u32> = locked.shards[0].1.spaces.iter().map(|space| space.id).collect();
        let (plan, ids) = Arrangement::leading_to(&before, &table)
            .ok_or_else(|| Inconsistent("the number of key spaces".into()))?;
        let arranging = Arranging::entered(&plan, ids, table);
        locked.shards.iter().for_each(|(_, shard)| shard.view.begin_batch(0));
        locked.announce(&arranging);
        locked.empty_spaces(&arranging, address);
        locked.end_arranging(&arranging, address);
        locked.shards.iter().for_each(|(_, shard)| shard.view.end_batch());
        Ok(())
    }
}

impl Locked<'_, '_> {
    /// The number of the key space with an incarnation; `None` if it has been emptied.
    pub(super) fn space_with(&self, id: u32) -> Option<u16> {
        // There are at most 2^16.
        self.shards[0].1.spaces.iter().position(|space| space.id == id).map(|number| number as u16)
    }

    fn enter(
        &mut self,
        key: &Key<'_>,
        address: u64,
        record: &View<'_>,
    ) -> Result<Entered, ReadError> {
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
                let Some(base) = Base::decode(record.value) else { return Ok(Entered::Unknown) };
                let of = if header.kind == Kind::Base { Records::based } else { Records::shared };
                self.enter_base(key, found, header, of(member, base));
            }
            Kind::Put | Kind::PutCompressed | Kind::BasePart | Kind::Spaces => {
                let old = found.map(|found| (found.place, found.slot));
                self.point(key, old, address, meta.end(), len);
            }
        }
        Ok(Entered::Done)
    }

    /// A value gets another base, or the records of another key's value.
    fn enter_base(
        &mut self,
        key: &Key<'_>,
        found: Option<Found>,
        header: &Header,
        records: Records,
    ) {
        let known = found.as_ref().map(|found| found.value);
        match known {
            // The value stays what it is, and so does its object.
            Some(Location::Chain(handle)) if header.kind == Kind::Base => {
                let position = self.position(key);
                let Shard { spaces, live, .. } = &mut *self.shards[position].1;
                spaces[usize::from(key.space)].chains.rebase(handle, records, live);
            }
            _ => self.replace(key, found, header, records),
        }
    }

    /// The key has the value that is in these records, the newest of which has this header.
    fn replace(&mut self, key: &Key<'_>, found: Option<Found>, header: &Header, records: Records) {
        let (meta, newest) = (Meta::of(header), records.newest());
        let old = found.map(|found| (found.place, found.slot));
        self.point(key, old, newest.address(), meta.end(), header.total_len());
        if records.single_put().is_none() {
            let named = (key.bytes, key.hash);
            self.lead_to(key, Chain::new(named, meta, records, None, self.access.now_s));
        }
    }

    /// Adds changes to a value, if its records are those that they go on with.
    fn enter_delta(
        &mut self,
        key: &Key<'_>,
        found: Option<Found>,
        member: Member,
        record: &View<'_>,
    ) -> Entered {
        let Some(found @ Found { place, value, .. }) = found else { return Entered::Unknown };
        let Some((head, rest)) = DeltaHead::decode(record.value) else { return Entered::Unknown };
        let handle = match value {
            Location::Chain(handle) => Some(handle),
            // It becomes an object when somebody reads it.
            Location::Record(_) | Location::Disk => self.chain_without_object(key, &found),
            Location::Lost(_) => None,
        };
        let position = self.position(key);
        let Shard { spaces, live, .. } = &mut *self.shards[position].1;
        let Space { chains, .. } = &mut spaces[usize::from(key.space)];
        let Some((handle, chain)) = handle.and_then(|it| Some((it, chains.get_mut(it)?))) else {
            return Entered::Unknown;
        };
        let follows = chain.records.newest().address() == head.previous.address();
        let replaces = chain.records.head_in_place_of_last().is_some_and(|own| {
            own.previous.address() == head.previous.address() && own.deltas == head.deltas
        });
        if !follows && !replaces || chain.damaged {
            return Entered::Unknown;
        }
        if follows {
            chain.records.count_lone(live, false);
            chain.records.extend([member], head.deltas);
            live.add_member(member);
        } else {
            chain.records.replace_last(member, live);
        }
        chain.ends_in_meta = record.value.len() == LEAD;
        // A load that is under way needs no delta that changes only metadata.
        if chain.object.is_none() && !chain.ends_in_meta {
            // One that is being made of the records before would lack this.
            chains.renew_stamp(handle);
        }
        let meta = Meta::of(&record.header);
        // Whoever has written it has seen that it makes sense.
        let deltas = changes(rest).flatten();
        self.make(key, place, (handle, member.address()), meta, deltas);
        Entered::Done
    }
}

//! Renaming and copying in a transaction, without writing the value again.
//!
//! The target's pending write becomes a list of deltas for the stored value of another key, its
//! *origin*. The commit logs what the commands would have logged outside a transaction: a record
//! that [shares](super::share) the origin's records, the origin's deletion, and then the deltas.
//! If the records can no longer be shared by then, it puts the value.

use std::sync::Arc;

use ferric_runtime::random::{HashMap, HashSet};
use ferric_runtime::sim::probe;
use smallvec::SmallVec;

use super::find::Found;
use super::flush_swap::Arrangement;
use super::pending::{Origin, Value};
use super::share::Source;
use super::transaction::Newest;
use super::write::check_sizes;
use super::{Entry, Key, Locked, Op};
use crate::format::error::{ReadError, WriteError};
use crate::format::meta::{Change, Meta};
use crate::format::record::Kind;
use crate::format::record::delta::{Base, DeltaHead, LEAD_LEN, Member};
use crate::keyspace::chains::{Chain, Records};
use crate::keyspace::missing::Part;
use crate::keyspace::object::{Malformed, Object};
use crate::log::{Tier, Write};

/// A key of a committing batch that gets its origin's records. Its operation puts their list.
pub(super) struct Share<'o> {
    /// The index of that operation.
    op: usize,
    target: Key<'o>,
    origin: Key<'o>,
    /// Whether the target takes the origin's object, or a snapshot of it.
    becomes: Source,
    deletion: Deletion,
    base: Base,
    stored_meta: Meta,
    /// What the transaction has made of the stored value.
    meta: Meta,
    delta: &'o [u8],
    /// Set once the batch has been appended.
    logged: Option<Logged>,
}

/// How the origin's deletion follows the shared record. Readers of the log see a rename by it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Deletion {
    None,
    /// It is the batch's next operation.
    Next,
    /// It is only logged, because a later operation gives the origin another value.
    Implied,
}

struct Logged {
    shared: Member,
    delta_address: Option<u64>,
    object: Option<Box<dyn Object>>,
}

impl Share<'_> {
    fn has_delta(&self) -> bool {
        !self.delta.is_empty() || self.meta != self.stored_meta
    }
}

/// What an operation with an origin puts.
struct Put<'o> {
    meta: Meta,
    value: Vec<u8>,
    /// Set if the value is the list of the origin's records.
    share: Option<Share<'o>>,
}

impl Locked<'_, '_> {
    /// Whether the open transaction has not written the key, and can rename it by sharing its
    /// records.
    ///
    /// # Errors
    /// The key is not in memory, or damaged.
    pub fn shares_on_rename(&mut self, key: &Key<'_>) -> Result<bool, ReadError> {
        let Newest::Stored(key) = self.newest(key) else { return Ok(false) };
        Ok(self.shareable_len(&key, Source::Deleted)?.is_some())
    }

    /// The length of the key's records, if they can be shared.
    fn shareable_len(
        &mut self,
        stored: &Key<'_>,
        becomes: Source,
    ) -> Result<Option<usize>, ReadError> {
        if self.access.transaction.as_ref().is_some_and(|it| it.arrangement.is_some()) {
            return Ok(None);
        }
        let found = self.locate_part(stored, Part::Value)?;
        let base = found.and_then(|found| self.records_of(stored, &found, becomes));
        Ok(base.map(|base| (base.image_len + base.carried_bytes) as usize))
    }

    /// [`Locked::share`] in a transaction.
    pub(super) fn buffer_share(
        &mut self,
        source: &Key<'_>,
        target: &Key<'_>,
        meta: Meta,
        becomes: Source,
    ) -> Result<bool, WriteError> {
        if self.transaction().patched.is_some() {
            // Writes that are to be suspended are never logged, and cannot refer to the store.
            let copy = self.peek(source)?.and_then(|entry| entry.object?.snapshot());
            let Some(copy) = copy else { return Ok(false) };
            self.buffer_given(source, target, meta, becomes, Some(Value::Object(copy)), None)?;
            return Ok(true);
        }
        let (origin, deltas) = match self.newest(source) {
            Newest::Stored(key) => (Some(Origin::of(&key, 0)), &[][..]),
            Newest::Pending(place) => {
                let change = self.transaction().pending.at(place);
                if !change.exists() {
                    return Ok(false);
                }
                let origin =
                    || change.origin.clone().unwrap_or_else(|| Origin::of(&change.key(), 0));
                (change.deltas().map(|_| origin()), change.deltas().unwrap_or_default())
            }
            Newest::Gone => return Ok(false),
        };
        let copied = (becomes == Source::Kept).then(|| Value::delta(deltas));
        let origin = match origin {
            Some(origin) => match self.shareable_len(&origin.key(), becomes)? {
                Some(len) => Some(Origin::of(&origin.key(), len)),
                None => return Ok(false),
            },
            // The transaction has made the value, and will log it under its last name.
            None if becomes == Source::Deleted => None,
            None => return Ok(false),
        };
        self.buffer_given(source, target, meta, becomes, copied, origin)?;
        Ok(true)
    }

    /// Gives the target `value`, or else the source's pending value.
    fn buffer_given(
        &mut self,
        source: &Key<'_>,
        target: &Key<'_>,
        meta: Meta,
        becomes: Source,
        value: Option<Value>,
        origin: Option<Arc<Origin>>,
    ) -> Result<(), WriteError> {
        let copied = if let Some(Value::Delta(deltas)) = &value { &deltas[..] } else { &[] };
        let of_target = self.before(&Op::Put { key: *target, meta, value: copied })?;
        let of_source = self.before(&Op::Delete { key: *source })?;
        if let (Some(origin), Source::Kept) = (&origin, becomes) {
            // Two keys read the stored object from now on, so neither may borrow it.
            self.revert_tentative();
            self.transaction().note_copied(&origin.key());
        }
        self.keep_for_undo(of_target.place);
        self.keep_for_undo(of_source.place);
        let update = self.access.update();
        let transaction = self.transaction();
        let source = transaction.stored_key(source);
        let target = transaction.stored_key(target);
        if let Some(origin) = &origin {
            transaction.note_origin(&origin.key());
            transaction.memory.add_shared(origin.value_len);
        }
        let pending = &mut transaction.pending;
        let value = value.or_else(|| Some(pending.at(of_source.place?).take_value()));
        let value = value.unwrap_or_else(|| Value::delta(&[]));
        let place = of_target.place.unwrap_or(pending.len());
        pending.write(&target, of_target.place, (meta, value), of_target.stored, update);
        pending.at(place).origin = origin;
        if becomes == Source::Deleted {
            let nothing = (Meta::default(), Value::Gone);
            pending.write(&source, of_source.place, nothing, of_source.stored, Change::Updated);
        }
        Ok(())
    }

    /// [`Locked::write_arranged`] for a commit in which some patches apply to the value of their
    /// origin. There is an entry of `origins` for each operation.
    #[cold]
    pub(super) fn write_with_origins<'o>(
        &mut self,
        ops: &[Op<'o>],
        updates: &[Change],
        origins: &[Option<Key<'o>>],
        plan: Option<&Arrangement>,
    ) -> Result<(), WriteError> {
        let name = |key: &Key<'o>| (key.space, key.bytes);
        let places: HashMap<_, usize> = ops.iter().map(|op| name(op.key())).zip(0..).collect();
        let mut last_uses: HashMap<_, usize> = HashMap::default();
        last_uses.extend(origins.iter().zip(0..).filter_map(|(it, at)| Some((name(&(*it)?), at))));
        let mut puts: HashMap<usize, Put<'o>> = HashMap::default();
        // The deletions that are moved, and the one that follows each operation.
        let mut moved: HashSet<usize> = HashSet::default();
        let mut followers: HashMap<usize, usize> = HashMap::default();
        for (at, (op, origin)) in ops.iter().zip(origins).enumerate() {
            let (Op::Patch { key, meta, delta }, Some(origin)) = (*op, *origin) else { continue };
            self.access.admit_value(&key, meta)?;
            let replacement = places
                .get(&name(&origin))
                .copied()
                .filter(|&own| origins[own].is_some() || !matches!(ops[own], Op::Patch { .. }));
            let becomes = if replacement.is_some() { Source::Deleted } else { Source::Kept };
            let mut put =
                self.put_for(key, meta, delta, origin, plan.is_none().then_some(becomes))?;
            let replacement = replacement.filter(|_| last_uses[&name(&origin)] == at);
            if let (Some(share), Some(own)) = (&mut put.share, replacement) {
                share.becomes = Source::Deleted;
                if matches!(ops[own], Op::Delete { .. }) {
                    share.deletion = Deletion::Next;
                    moved.insert(own);
                    followers.insert(at, own);
                } else if own > at {
                    share.deletion = Deletion::Implied;
                }
            }
            puts.insert(at, put);
        }
        let mut order = Vec::with_capacity(ops.len());
        for (at, op) in ops.iter().enumerate().filter(|(at, _)| !moved.contains(at)) {
            // Each operation must get a record, so that both have the same index.
            if plan.is_none() && matches!(op, Op::Delete { .. }) && self.locate(op.key())?.is_none()
            {
                continue;
            }
            order.push(at);
            order.extend(followers.get(&at));
        }
        let mut shares = Vec::new();
        for (op, at) in order.iter().enumerate() {
            let share = puts.get_mut(at).and_then(|put| put.share.take());
            shares.extend(share.map(|share| Share { op, ..share }));
        }
        let op_at = |at: &usize| match puts.get(at) {
            Some(put) => Op::Put { key: *ops[*at].key(), meta: put.meta, value: &put.value },
            None => ops[*at],
        };
        let ops: Vec<Op<'_>> = order.iter().map(op_at).collect();
        let updates: Vec<Change> = order.iter().map(|&at| updates[at]).collect();
        self.write_batch(&ops, &updates, plan, false, &mut shares)
    }

    /// Lists the origin's records, or else builds the target's image. `becomes` is `None` if
    /// records must not be shared.
    fn put_for<'o>(
        &mut self,
        target: Key<'o>,
        meta: Meta,
        delta: &'o [u8],
        origin: Key<'o>,
        becomes: Option<Source>,
    ) -> Result<Put<'o>, WriteError> {
        check_sizes(target.bytes, delta.len() + LEAD_LEN)?;
        let mut found = self.locate_part(&origin, Part::Value)?.ok_or(WriteError::NoObject)?;
        if !delta.is_empty() {
            found = self.with_object(&origin, found)?;
            found = self.decode(&origin, found)?;
        }
        let Some(base) = becomes.and_then(|it| self.records_of(&origin, &found, it)) else {
            return self.put_of_image(&origin, found, meta, delta);
        };
        let value = base.encode();
        let share = Share {
            op: 0,
            target,
            origin,
            becomes: Source::Kept,
            deletion: Deletion::None,
            base,
            stored_meta: found.meta,
            meta,
            delta,
            logged: None,
        };
        Ok(Put { meta: found.meta, value, share: Some(share) })
    }

    fn put_of_image<'o>(
        &mut self,
        origin: &Key<'_>,
        found: Found,
        meta: Meta,
        delta: &[u8],
    ) -> Result<Put<'o>, WriteError> {
        probe::mark("a commit has put a value that it was to share");
        let codec = self.access.core.collections.codec();
        let found = self.with_object(origin, found)?;
        let stored = self.entry(origin, &found);
        let put = |entry: Entry<'_>| {
            let (meta, image) = entry.record();
            Put { meta, value: image.into_owned(), share: None }
        };
        if delta.is_empty() {
            return Ok(put(Entry { meta, ..stored }));
        }
        let copy = stored.object.and_then(Object::snapshot);
        let copy = copy.map_or_else(|| codec.decode(stored.meta, &stored.image()), Ok);
        let mut copy = copy.map_err(|Malformed| WriteError::Damaged)?;
        copy.apply(delta).map_err(|Malformed| WriteError::Damaged)?;
        Ok(put(Entry::of_object(meta, &*copy, 0)))
    }

    /// Appends the records of a batch's operations, and the further ones of its shares. Adds the
    /// addresses of the former to `addresses`, and takes the origins' objects.
    #[cold]
    pub(super) fn append_shares(
        &mut self,
        writer: (u16, Tier),
        writes: &[Write<'_>],
        shares: &mut [Share<'_>],
        addresses: &mut SmallVec<u64, 8>,
    ) -> Result<(), WriteError> {
        let mut sources = Vec::with_capacity(shares.len());
        for share in shares.iter() {
            // Preparing the origin's own delta may have given it a chain.
            let found = self.locate(&share.origin)?.ok_or(WriteError::NoObject)?;
            let ended = self.newest_record(&share.origin, &found).to_le_bytes();
            // `check_sizes` has verified that the length fits.
            let lead = DeltaHead::unlinked_lead(&share.base, share.delta.len() as u32);
            sources.push((found, ended, lead));
        }
        // Each record, and whether it is an operation's.
        let mut all: Vec<(Write<'_>, bool)> = Vec::new();
        let mut firsts = Vec::with_capacity(shares.len());
        let mut next = 0;
        for (share, (_, ended, lead)) in shares.iter().zip(&sources) {
            all.extend(writes[next..share.op].iter().map(|write| (*write, true)));
            firsts.push(all.len());
            all.push((Write { kind: Kind::Shared, ..writes[share.op] }, true));
            next = share.op + 1;
            match share.deletion {
                Deletion::None => {}
                Deletion::Next => {
                    all.push((writes[next], true));
                    next += 1;
                }
                Deletion::Implied => {
                    let none = Meta::default();
                    let record = self.record(&share.origin, Kind::Delete, none, &[], ended, None);
                    all.push((record, false));
                }
            }
            if share.has_delta() {
                let Share { target, meta, delta, .. } = share;
                all.push((self.record(target, Kind::Delta, *meta, lead, delta, None), false));
            }
        }
        all.extend(writes[next..].iter().map(|write| (*write, true)));
        let (records, are_ops): (Vec<Write<'_>>, Vec<bool>) = all.into_iter().unzip();
        let mut placed = Vec::with_capacity(records.len());
        self.access.append(writer, &records, |at| placed.push(at))?;
        addresses.extend(placed.iter().zip(are_ops).filter(|(_, is_op)| *is_op).map(|(at, _)| *at));
        for ((share, (found, ..)), first) in shares.iter_mut().zip(&sources).zip(firsts) {
            let delta_at = first + 1 + usize::from(share.deletion != Deletion::None);
            share.logged = Some(Logged {
                shared: Member::new(placed[first], writes[share.op].total_len()),
                delta_address: share.has_delta().then(|| placed[delta_at]),
                object: self.object_for(&share.origin, found, share.becomes),
            });
        }
        Ok(())
    }

    /// Gives the targets their chains, once their index entries point to the shared records.
    #[cold]
    pub(super) fn enter_shares(&mut self, shares: &mut [Share<'_>]) {
        for share in shares {
            let Some(Logged { shared, delta_address, object }) = share.logged.take() else {
                continue;
            };
            let Share { target, meta, delta, .. } = *share;
            let records = Records::shared(shared, share.base.clone());
            let named = (target.bytes, target.hash);
            let chain = Chain::new(named, share.stored_meta, records, object, self.access.now_s);
            if let Some(at) = self.point_to_chain(&target, chain).zip(delta_address) {
                self.patch(&target, at, false, meta, delta);
            }
        }
    }
}

//! A command's change to a hash: the delta, and the resulting counts and expiry bounds.

use ferric_engine::{Malformed, Meta};
use smallvec::SmallVec;

use super::{EXPIRING, Field, FormView, HASHTABLE, Hash, Live, Object, op, packed, paged};
use crate::pending_edits::PendingEdits;
use crate::short_bytes::ShortBytes;
use crate::thresholds::Thresholds;
use crate::{Collection, StoredValue, ValueChange};

/// Maximum number of expired fields that an edit of a large hash removes as a side effect.
const MAX_SWEPT_FIELDS: usize = 32;

/// See [`Edit::expiries`].
#[derive(Clone, Copy)]
pub struct Expiries {
    /// A time before which no field expires.
    pub first_ms: u64,
    /// The number of stored fields that have an expiry.
    pub remaining: usize,
    /// The number of expired fields that the edit removes.
    pub removed: usize,
}

/// An edit in progress.
pub struct Edit<'h, 'a> {
    held: Option<StoredValue<'h, Hash>>,
    live: Live<'h>,
    delta: ShortBytes,
    /// The new expiry of each field that this edit touched; `None` if it was removed.
    touched: PendingEdits<'a, Option<u64>>,
    /// Expired fields of a large hash that this edit removes.
    swept: SmallVec<&'h [u8], 1>,
    /// Stored fields after the change, and those of them with an expiry.
    len: usize,
    expiring: usize,
    /// The number of expired fields that this edit removes.
    expired: usize,
    /// Upper bound on the fields' expiries.
    last_expiry: u64,
    /// Lower bound on the fields' expiries.
    first_expiry: Option<u64>,
    flags: u8,
}

impl<'h, 'a> Edit<'h, 'a> {
    /// Starts an edit of a key's value for a command that names `names` fields.
    #[inline(always)]
    pub fn new(held: Option<StoredValue<'h, Hash>>, now_ms: u64, names: usize) -> Edit<'h, 'a> {
        Edit::sweeping(held, now_ms, names, MAX_SWEPT_FIELDS)
    }

    /// [`Edit::new`] that removes at most `max_swept` expired fields of a large hash.
    #[inline(always)]
    pub fn sweeping(
        held: Option<StoredValue<'h, Hash>>,
        now_ms: u64,
        names: usize,
        max_swept: usize,
    ) -> Edit<'h, 'a> {
        let (held, live) = match held {
            Some(held) if !held.view.live(now_ms).is_empty() => {
                let live = held.view.live(now_ms);
                (Some(held), live)
            }
            _ => (None, Live::empty(now_ms)),
        };
        let may_expire = live.may_expire();
        let expiring = held.as_ref().filter(|_| may_expire);
        let first_expiry = expiring.and_then(|held| held.view.first_expiry());
        let mut edit = Edit {
            flags: held.as_ref().map_or(0, |held| held.meta.flags),
            held,
            live,
            delta: ShortBytes::default(),
            touched: PendingEdits::new(names),
            swept: SmallVec::new(),
            len: live.stored(),
            expiring: 0,
            expired: 0,
            last_expiry: 0,
            first_expiry,
        };
        if may_expire {
            edit.sweep(max_swept);
            edit.expired = live.stored() - edit.len;
        }
        edit
    }

    /// Counts the fields that have an expiry, and removes some expired ones.
    #[cold]
    fn sweep(&mut self, max: usize) {
        match self.live.form() {
            FormView::Packed(packed) if packed.is_expiring() => {
                for (name, field) in packed.entries().filter(|(_, field)| field.expiry_ms != 0) {
                    self.expiring += 1;
                    self.last_expiry = self.last_expiry.max(field.expiry_ms);
                    if field.is_expired(self.live.now_ms()) {
                        self.drop_field(name, field.expiry_ms);
                    }
                }
            }
            FormView::Packed(_) => {}
            FormView::Table(fields) => {
                self.expiring = fields.expiring();
                self.last_expiry = fields.last_expiry().unwrap_or(0);
                for name in fields.expired_names(self.live.now_ms()).take(max) {
                    self.drop_field(name, 1);
                    self.swept.push(name);
                }
            }
            FormView::Paged(fields) => {
                self.expiring = fields.index_len();
                self.last_expiry = paged::last_expiry(fields).unwrap_or(0);
                if self.first_expiry.is_some_and(|first| first < self.live.now_ms()) {
                    self.swept = paged::expired_names(fields, self.live.now_ms(), max).into();
                    // Otherwise each cold page would restart the edit.
                    fields.prefetch(&mut self.swept.iter().copied());
                    self.swept.clone().into_iter().for_each(|name| self.drop_field(name, 1));
                }
            }
        }
    }

    /// See [`Live::prefetch`].
    #[inline]
    pub fn prefetch<'n>(&self, names: impl ExactSizeIterator<Item = &'n [u8]>) {
        self.live.prefetch(names);
    }

    /// Whether there was a hash before the change.
    pub fn existed(&self) -> bool {
        self.held.is_some()
    }

    /// The state of the fields' expiry after the change; `None` if no field has had an expiry.
    #[inline]
    pub fn expiries(&self) -> Option<Expiries> {
        Some(Expiries {
            first_ms: self.first_expiry?,
            remaining: self.expiring,
            removed: self.expired,
        })
    }

    /// The field with the edit so far applied, except that a value set by the edit is not visible.
    #[inline]
    pub fn get(&self, name: &[u8]) -> Option<Field<'h>> {
        let field = self.live.get(name);
        match self.touched.get(name) {
            None => field,
            Some(None) => None,
            Some(Some(expiry_ms)) => {
                Some(Field { value: field.map_or(&[], |field| field.value), expiry_ms })
            }
        }
    }

    /// [`Edit::get`] without the value: see [`Live::head`].
    #[inline(always)]
    pub fn head(&self, name: &[u8]) -> Option<Field<'static>> {
        match self.touched.get(name) {
            None => self.live.head(name),
            Some(state) => state.map(|expiry_ms| Field { value: &[], expiry_ms }),
        }
    }

    /// Gives a field a value and an expiry (0: none). True if the field is new.
    pub fn set(&mut self, name: &'a [u8], value: &[u8], expiry_ms: u64) -> bool {
        let old: Option<Field<'h>> = self.head(name);
        // An expired field that has not been swept is invisible but still stored.
        let stored = old.or_else(|| self.stored_expired(name));
        if stored.is_none() {
            self.len += 1;
        }
        self.count_expiry(stored.map_or(0, |field| field.expiry_ms), expiry_ms);
        self.put(if expiry_ms == 0 { op::SET } else { op::SET_EXPIRING }, name);
        self.delta.put_bytes(value);
        if expiry_ms != 0 {
            self.delta.put_number(expiry_ms);
        }
        self.note(name, Some(expiry_ms));
        old.is_none()
    }

    /// Changes the expiry of an existing field (0: none).
    pub fn set_expiry(&mut self, name: &'a [u8], old: Field<'_>, expiry_ms: u64) {
        self.count_expiry(old.expiry_ms, expiry_ms);
        self.put(op::EXPIRE, name);
        self.delta.put_number(expiry_ms);
        self.note(name, Some(expiry_ms));
    }

    /// Removes a field. False if it is not there.
    pub fn remove(&mut self, name: &'a [u8]) -> bool {
        let Some(old) = self.head(name) else { return false };
        self.drop_field(name, old.expiry_ms);
        self.note(name, None);
        true
    }

    /// Sets the hash table flag if Redis would convert the hash: `longest` (a name or value length)
    /// or the number of fields exceeds its threshold.
    #[inline]
    pub fn outgrow(&mut self, thresholds: &Thresholds, longest: usize) {
        let (entries, value) =
            (thresholds.hash_max_entries.size(), thresholds.hash_max_value.size());
        if longest > value || self.len > entries {
            self.flags |= HASHTABLE;
        }
    }

    /// The change to write; `None` if nothing has changed.
    ///
    /// # Errors
    /// The stored hash is malformed.
    #[inline(always)]
    pub fn finish(&self) -> Result<Option<ValueChange>, Malformed> {
        if self.delta.is_empty() {
            return Ok(None);
        }
        let all_expire = self.expiring == self.len;
        let gone = all_expire && self.last_expiry < self.live.now_ms();
        let left = if gone { 0 } else { self.len };
        let meta = Meta {
            expiry_ms: self.held.as_ref().map_or(0, |held| held.meta.expiry_ms),
            contents_expiry_ms: if all_expire { self.last_expiry } else { 0 },
            kind: Hash::KIND as u8,
            flags: self.flags,
        };
        let Some(held) = &self.held else {
            if left == 0 {
                return Ok(Some(ValueChange::Delete));
            }
            return self.created(meta).map(Some);
        };
        Ok(Some(held.change(meta, self.delta.as_slice(), left)?))
    }

    /// The change that creates the hash.
    fn created(&self, meta: Meta) -> Result<ValueChange, Malformed> {
        let delta = self.delta.as_slice();
        if let Some(image) = packed::image_of_new(delta, self.len, self.expiring > 0)? {
            return Ok(ValueChange::put_encoded::<Hash>(meta, image));
        }
        let mut hash = Hash::default();
        hash.apply(delta)?;
        Ok(ValueChange::put_as(&hash, meta))
    }

    /// An expired field of a large hash that stays stored unless it is overwritten.
    fn stored_expired(&self, name: &[u8]) -> Option<Field<'h>> {
        match self.live.form() {
            FormView::Table(fields) if fields.expiring() > 0 && !self.swept.contains(&name) => {
                fields.get(name)
            }
            FormView::Paged(fields) if fields.index_len() > 0 && !self.swept.contains(&name) => {
                paged::head(fields, name)
            }
            _ => None,
        }
    }

    fn drop_field(&mut self, name: &[u8], expiry_ms: u64) {
        self.len -= 1;
        self.count_expiry(expiry_ms, 0);
        self.put(op::REMOVE, name);
    }

    #[inline]
    fn count_expiry(&mut self, old: u64, new: u64) {
        self.expiring = self.expiring + usize::from(new != 0) - usize::from(old != 0);
        self.last_expiry = self.last_expiry.max(new);
        if new != 0 {
            self.first_expiry = Some(self.first_expiry.map_or(new, |first| first.min(new)));
            self.flags |= EXPIRING;
        }
    }

    #[inline(always)]
    fn put(&mut self, op: u8, name: &[u8]) {
        self.delta.push(op);
        self.delta.put_bytes(name);
    }

    #[inline]
    fn note(&mut self, name: &'a [u8], state: Option<u64>) {
        self.touched.set(name, state);
    }
}

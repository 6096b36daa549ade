//! Reporting a batch's changes to the observer.

use super::{Access, Key, Locked};
use crate::format::error::WriteError;
use crate::format::meta::{Change, End, Meta};
use crate::format::version::FIRST_KIND_OF_FORMAT_7;
use crate::store::observer::Changed;

impl Access<'_> {
    /// Whether [`Access::take_changed`] would return any changes.
    #[inline]
    pub fn has_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// The changes since the last call for which [`crate::Observer::changed`] returned true, in
    /// order.
    pub fn take_changed(&mut self) -> Vec<Changed> {
        std::mem::take(&mut self.changed)
    }

    /// Reports the keys that lookups have removed, because their shards are about to be unlocked.
    pub(super) fn report_expired(&mut self) {
        let is_expiry = |it: &mut Changed| matches!(it.change, Change::Expired | Change::Emptied);
        self.core.report_expired(self.changed.extract_if(.., is_expiry));
        self.order.hidden.clear();
    }

    /// Releases the locks that were kept until the changes were reported, and does the work that
    /// has waited for that.
    pub fn end_report(&mut self) {
        self.keep_locked(false);
        self.help_with_overdue();
    }

    /// Reports a record that a follower has applied. The key's shard is locked.
    pub(super) fn note_replicated(&self, space: u16, key: &[u8]) {
        if space <= self.core.reserved_space() {
            self.core.expiry.observer().replicated(space, key);
        }
    }

    /// Call before a key is given a whole value. The key's shard is locked.
    #[inline(always)]
    pub(super) fn admit_value(&self, key: &Key<'_>, meta: Meta) -> Result<(), WriteError> {
        if meta.kind < FIRST_KIND_OF_FORMAT_7 { Ok(()) } else { self.admit_newer_value(key) }
    }

    #[inline(never)]
    fn admit_newer_value(&self, key: &Key<'_>) -> Result<(), WriteError> {
        if !self.core.log.format.use_newest_types() {
            return Err(WriteError::Unfinalized);
        }
        self.announce(key.space, key.bytes);
        Ok(())
    }

    /// Reports a change of a key to the observer. The key's shard is locked.
    #[inline(always)]
    pub(super) fn note_change(&mut self, key: &Key<'_>, change: Change) {
        let is_seen = key.space < self.core.reserved_space();
        if is_seen && self.core.expiry.observer().changed(key.space, key.bytes, change) {
            self.record_change(key, change);
        }
    }

    #[inline(never)]
    fn record_change(&mut self, key: &Key<'_>, change: Change) {
        self.changed.push(Changed { space: key.space, key: key.bytes.into(), change });
        self.hide(key.shard);
    }

    /// Reports that a key has expired, unless an earlier leader has.
    pub(super) fn note_expired(&mut self, key: &Key<'_>, end: End) {
        if !self.core.time.is_reported(end.at_ms) {
            self.note_change(key, end.change());
        }
    }

    /// Reports that a key was given a value. `old` is the expiry of the entry that it replaced, if
    /// there was one; `update` is how replacing a live value is reported.
    #[inline(always)]
    pub(super) fn note_put(&mut self, key: &Key<'_>, old: Option<End>, update: Change) {
        let expired = old.filter(|end| end.is_over(self.now_ms));
        if let Some(end) = expired {
            self.note_expired(key, end);
        }
        let is_new = expired.is_some() || old.is_none();
        self.note_change(key, if is_new { Change::Created } else { update });
    }

    /// How a write to an existing value is reported.
    #[inline]
    pub(super) fn update(&self) -> Change {
        if self.tends { Change::Tended } else { Change::Updated }
    }
}

impl Locked<'_, '_> {
    /// Calls [`crate::Observer::announced`], before a delta that matters as much as a new value.
    pub fn announce(&self, key: &Key<'_>) {
        self.access.announce(key.space, key.bytes);
    }

    /// Reports the key as changed although nothing is written. The last thing a command does.
    pub fn claim_change(&mut self, key: &Key<'_>) {
        match &mut self.access.transaction {
            None => self.access.note_change(key, Change::Updated),
            Some(transaction) => transaction.claim(key),
        }
    }
}

//! Looking keys up on behalf of a command.

use std::time::Duration;

use ferric_engine::{Access, Entry, Format, Key, Locked, Meta, ReadError, ValueInfo};
use ferric_runtime::sim::probe::is_broken;
use ferric_runtime::watchdog;
use ferric_values::{Collection, StoredValue, keyed, string};

use super::{Snapshot, Values, snapshot};
use crate::context::Context;
use crate::fault::{Fault, Outcome, Rerun};
use crate::field_expiry::has_field_expiry;
use crate::lookup_counters::LookupCounters;
use crate::notifications::{Class, Events};

/// Maximum bytes that a command may copy on a normal scheduler.
pub const MAX_COPY: usize = 256 << 10;

/// Maximum number of keys that a command may visit on a normal scheduler.
pub const MAX_KEYS: usize = 1000;

/// The watchdog allows this much for the work of one short call, which takes about a millisecond.
const ALLOWANCE_PER_LIMIT: Duration = Duration::from_millis(100);

/// Work above `limit` needs a `long` call. Its size then tells the watchdog how long to wait, so
/// that no command's loops have to report their progress.
#[inline]
pub(crate) fn bound_work(long: bool, work: usize, limit: usize) -> Outcome {
    #[inline(never)]
    fn announce(work: usize, limit: usize) {
        // Both extremes only ask for a worker.
        if let Some(times) = work.checked_div(limit).filter(|_| work != usize::MAX) {
            watchdog::expect_work(ALLOWANCE_PER_LIMIT * times.try_into().unwrap_or(u32::MAX));
        }
    }
    if work > limit {
        if !long {
            return Err(Fault::Rerun(Rerun::Long));
        }
        announce(work, limit);
    }
    Ok(())
}

/// A command's rules for key lookups: whether they count as accesses, and how much work is allowed.
/// Copied from the context before shards are locked, because the lock borrows part of it.
#[derive(Clone, Copy)]
pub struct Lookup<'c> {
    lookups: &'c LookupCounters,
    events: &'c Events<'c>,
    touch: bool,
    long: bool,
    format: Format,
}

impl<'c> Lookup<'c> {
    /// The rules for the running command.
    #[inline]
    pub fn new<C: ?Sized>(ctx: &Context<'c, '_, C>) -> Lookup<'c> {
        let touch = ctx.touches;
        let format = ctx.access.format();
        Lookup { lookups: ctx.lookups, events: ctx.events, touch, long: ctx.long, format }
    }

    /// The newest disk format that the command may write.
    pub fn format(&self) -> Format {
        self.format
    }

    /// Whether the command may take long, and wait for the disk.
    #[inline]
    pub(crate) fn is_long(&self) -> bool {
        self.long
    }

    /// The same rules for a repeated lookup, which does not count as another access.
    pub fn again(self) -> Lookup<'c> {
        Lookup { touch: false, ..self }
    }

    /// A key's entry for a command that reads it. Counts as a hit or miss, and as an access.
    ///
    /// # Errors
    /// The key is not in memory, or damaged. Nothing is counted then.
    #[inline]
    pub fn read<'l>(
        &self,
        locked: &'l mut Locked<'_, '_>,
        key: &Key,
    ) -> Result<Option<Entry<'l>>, ReadError> {
        let entry = self.modify(locked, key)?;
        self.count(key, entry.is_some());
        Ok(entry)
    }

    /// [`Lookup::read`] for a command that reads only this key. It usually needs no lock, and a
    /// long command never does long work under one.
    ///
    /// # Errors
    /// The key is not in memory, or damaged, and nothing is counted; or the error of `use_entry`.
    #[inline]
    pub fn view<R>(
        &self,
        access: &mut Access<'_>,
        key: &Key,
        use_entry: impl FnOnce(Option<Entry<'_>>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        let (mut use_entry, mut result) = (Some(use_entry), None);
        self.show(access, key, &mut |entry| result = use_entry.take().map(|it| it(entry)))?;
        result.expect("the entry has been shown once")
    }

    /// [`Lookup::view`] without a virtual call. Each use compiles the whole lookup path again,
    /// which is worth it for GET.
    ///
    /// # Errors
    /// As for [`Lookup::view`].
    #[inline]
    pub fn view_inline<R>(
        &self,
        access: &mut Access<'_>,
        key: &Key,
        use_entry: impl FnOnce(Option<Entry<'_>>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        if self.long {
            return self.view(access, key, use_entry);
        }
        access.read(
            key,
            self.touch,
            #[inline(always)]
            |entry| {
                self.count(key, entry.is_some());
                use_entry(entry)
            },
        )?
    }

    /// [`Access::read_undecoded`], for a command that visits all elements and so needs no index of
    /// them. A result counts as a hit.
    pub(crate) fn view_undecoded<R>(
        &self,
        access: &mut Access<'_>,
        key: &Key,
        use_entry: impl FnOnce(Entry<'_>) -> Option<R>,
    ) -> Option<R> {
        access.read_undecoded(key, self.touch, use_entry).inspect(|_| self.count(key, true))
    }

    /// Calls `use_entry` once, unless the key cannot be read. Not generic: a hundred commands share
    /// this code.
    pub(super) fn show(
        &self,
        access: &mut Access<'_>,
        key: &Key,
        use_entry: &mut dyn FnMut(Option<Entry<'_>>),
    ) -> Result<(), ReadError> {
        let mut knows_of_clock = false;
        let large = loop {
            let shown = access.read(key, self.touch && !knows_of_clock, |entry| {
                if !knows_of_clock && entry.as_ref().is_some_and(|it| has_field_expiry(it.meta)) {
                    return None;
                }
                self.count(key, entry.is_some());
                let large = entry.as_ref().filter(|_| self.long).and_then(Snapshot::of_large);
                if large.is_none() {
                    use_entry(entry);
                }
                Some(large)
            })?;
            if let Some(large) = shown {
                break large;
            }
            // The next read waits for the key's holder, which may be renewing an expired field.
            if !is_broken("a read of fields ignores held keys") {
                access.depend_on_clock();
            }
            knows_of_clock = true;
        };
        if let Some(snapshot) = large {
            use_entry(Some(snapshot.entry()));
        }
        Ok(())
    }

    /// The values of `keys` for a read-only command. A long command may get snapshots, and the
    /// locks are then released. Records no access.
    ///
    /// # Errors
    /// A key is not in memory, or damaged.
    pub fn keep_all<'l, 'a, 'e>(
        &self,
        locked: &'l mut Locked<'a, 'e>,
        keys: &[Key],
    ) -> Result<Values<'l, 'a, 'e>, ReadError> {
        let snapshot = if self.long { snapshot::keep_all(locked, keys)? } else { None };
        let Some(snapshot) = snapshot else { return Ok(Values::Locked(locked)) };
        locked.release();
        Ok(Values::Snapshots(snapshot))
    }

    /// A key's metadata, without reading its value. Counts as a hit or miss, but not as an access.
    ///
    /// # Errors
    /// As for [`Lookup::view`].
    #[inline]
    pub fn look(&self, access: &mut Access<'_>, key: &Key) -> Result<Option<ValueInfo>, Fault> {
        let value_info = access.value_info(key)?;
        self.count(key, value_info.is_some());
        Ok(value_info)
    }

    /// [`Lookup::look`] while the key is locked.
    ///
    /// # Errors
    /// The key is not in memory; nothing is counted then.
    pub fn exists(&self, locked: &mut Locked<'_, '_>, key: &Key) -> Result<bool, ReadError> {
        let exists = locked.exists(key)?;
        self.count(key, exists);
        Ok(exists)
    }

    /// A key's entry for an introspection command. Counts only as a hit or miss, without a
    /// `keymiss` event.
    ///
    /// # Errors
    /// The key is not in memory, or damaged. Nothing is counted then.
    pub fn inspect<'l>(
        &self,
        locked: &'l mut Locked<'_, '_>,
        key: &Key,
    ) -> Result<Option<Entry<'l>>, ReadError> {
        let entry = locked.peek(key)?;
        self.lookups.add(entry.is_some());
        Ok(entry)
    }

    /// A key's entry for a command that changes it. Counts only as an access.
    ///
    /// # Errors
    /// The key is not in memory, or damaged.
    #[inline]
    pub fn modify<'l>(
        &self,
        locked: &'l mut Locked<'_, '_>,
        key: &Key,
    ) -> Result<Option<Entry<'l>>, ReadError> {
        if self.touch { locked.get(key) } else { locked.peek(key) }
    }

    /// [`Lookup::modify`] for a command that needs only the key's metadata.
    ///
    /// # Errors
    /// The key's name is not in memory, or damaged.
    pub fn before_write(
        &self,
        locked: &mut Locked<'_, '_>,
        key: &Key,
    ) -> Result<Option<Meta>, ReadError> {
        let Some(value_info) = locked.value_info(key)? else { return Ok(None) };
        self.note_use(locked, key)?;
        Ok(Some(value_info.meta))
    }

    /// Records an access to an existing key without reading its value.
    ///
    /// # Errors
    /// The key is not in memory, or damaged.
    pub fn note_use(&self, locked: &mut Locked<'_, '_>, key: &Key) -> Result<(), ReadError> {
        if self.touch {
            locked.touch(key)?;
        }
        Ok(())
    }

    /// [`Lookup::read`] of a string.
    ///
    /// # Errors
    /// WRONGTYPE when the key holds something else; the key is not in memory, or damaged.
    #[inline]
    pub fn read_string<'l>(
        &self,
        locked: &'l mut Locked<'_, '_>,
        key: &Key,
    ) -> Result<Option<Entry<'l>>, Fault> {
        Ok(string::check(self.read(locked, key)?)?)
    }

    /// [`Lookup::modify`] of a string.
    ///
    /// # Errors
    /// WRONGTYPE when the key holds something else; the key is not in memory, or damaged.
    #[inline]
    pub fn modify_string<'l>(
        &self,
        locked: &'l mut Locked<'_, '_>,
        key: &Key,
    ) -> Result<Option<Entry<'l>>, Fault> {
        Ok(string::check(self.modify(locked, key)?)?)
    }

    /// [`Lookup::read`] of a collection.
    ///
    /// # Errors
    /// WRONGTYPE when the key holds something else; the key is not in memory, or damaged.
    #[inline]
    pub fn read_as<'l, T: Collection>(
        &self,
        locked: &'l mut Locked<'_, '_>,
        key: &Key<'_>,
    ) -> Result<Option<StoredValue<'l, T>>, Fault> {
        Ok(self.read(locked, key)?.map(StoredValue::of).transpose()?)
    }

    /// [`Lookup::modify`] of a collection.
    ///
    /// # Errors
    /// WRONGTYPE when the key holds something else; the key is not in memory, or damaged.
    #[inline(always)]
    pub fn modify_as<'l, T: Collection>(
        &self,
        locked: &'l mut Locked<'_, '_>,
        key: &Key<'_>,
    ) -> Result<Option<StoredValue<'l, T>>, Fault> {
        Ok(self.modify(locked, key)?.map(StoredValue::of).transpose()?)
    }

    /// [`Lookup::view`] of a collection: for commands that only read this one key.
    ///
    /// # Errors
    /// WRONGTYPE when the key holds something else; the key is not in memory, or damaged; or what
    /// `use_value` returns.
    #[inline]
    pub fn view_as<T: Collection, R>(
        &self,
        access: &mut Access<'_>,
        key: &Key<'_>,
        use_value: impl FnOnce(Option<StoredValue<'_, T>>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        if keyed::is_keyed(T::KIND as u8) {
            return self.view_keyed(access, key, use_value);
        }
        self.view(access, key, |entry| use_value(entry.map(StoredValue::of).transpose()?))
    }

    /// [`Context::bound`] while shards are locked.
    ///
    /// # Errors
    /// [`Rerun::Long`] when the work is too much for this scheduler.
    #[inline]
    pub fn bound(&self, work: usize, limit: usize) -> Outcome {
        bound_work(self.long, work, limit)
    }

    fn count(&self, key: &Key<'_>, hit: bool) {
        self.lookups.add(hit);
        if !hit {
            self.events.note(Class::Missed, "keymiss", key);
        }
    }
}

#[cfg(test)]
mod tests;

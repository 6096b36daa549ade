//! The keys whose names depend on the elements.

use ferric_engine::account::SMALL_WORK_BYTES;
use ferric_engine::{Keep, Locked, Malformed, ReadError};
use ferric_values::{keyed, registry};

use super::pattern::Pattern;
use crate::context::Context;
use crate::fault::{Fault, Outcome, Rerun};
use crate::slot;
use crate::stored::{Lookup, charge_copies, with_reader};

/// Maximum number of on-disk keys that one run requests. No more would be fetched at a time.
const MAX_COLD: usize = 256;

/// Reads the keys that patterns name.
pub(super) struct PatternReader<'c> {
    pub(super) lookup: Lookup<'c>,
    db: u16,
    shards: u16,
    now_ms: u64,
    /// Buffer for the name of the current key.
    name: Vec<u8>,
    /// How many keys were on disk only.
    cold: usize,
    /// The bytes of the values so far.
    read_bytes: usize,
    /// How often they are copied: a stored result also has an image and a record.
    copies: u64,
}

impl<'c> PatternReader<'c> {
    pub(super) fn new(ctx: &Context<'c, '_>, stores: bool) -> PatternReader<'c> {
        // A pattern may name a hash field that expires.
        ctx.access.depend_on_clock();
        PatternReader {
            lookup: Lookup::new(ctx),
            db: ctx.db,
            shards: ctx.shards,
            now_ms: ctx.expiry_clock_ms(),
            name: Vec::new(),
            cold: 0,
            read_bytes: 0,
            copies: if stores { 3 } else { 1 },
        }
    }

    /// Calls `each` with the value of every pattern, for one element after the other. `locked` is
    /// needed only for patterns that name keys.
    ///
    /// # Errors
    /// [`Rerun::Cold`] if any key was on disk only. All such keys have then been requested, up to
    /// the number that is fetched at a time.
    pub(super) fn each_value<'e>(
        &mut self,
        mut locked: Option<&mut Locked<'_, '_>>,
        elements: impl Iterator<Item = &'e [u8]>,
        patterns: &[Pattern<'_>],
        mut each: impl FnMut(Option<&[u8]>),
    ) -> Outcome {
        for element in elements {
            for pattern in patterns {
                let mut len = 0;
                self.value(locked.as_deref_mut(), pattern, element, |value| {
                    len = value.map_or(0, <[u8]>::len);
                    each(value);
                })?;
                self.read_bytes += len;
                self.lookup.bound(self.read_bytes, SMALL_WORK_BYTES as usize)?;
                if matches!(pattern, Pattern::Key { .. }) {
                    charge_copies(self.copies * self.read_bytes as u64)?;
                }
            }
        }
        if self.cold == 0 { Ok(()) } else { Err(Fault::Rerun(Rerun::Cold)) }
    }

    fn value(
        &mut self,
        locked: Option<&mut Locked<'_, '_>>,
        pattern: &Pattern<'_>,
        element: &[u8],
        each: impl FnOnce(Option<&[u8]>),
    ) -> Outcome {
        match *pattern {
            Pattern::Element => each(Some(element)),
            Pattern::Nothing => each(None),
            Pattern::Key { prefix, suffix, field } => {
                self.name.clear();
                let parts = [prefix, element, suffix];
                parts.iter().for_each(|part| self.name.extend_from_slice(part));
                self.look_up(locked.ok_or(Malformed)?, field, each)?;
            }
        }
        Ok(())
    }

    /// Reads the key in `self.name`.
    fn look_up(
        &mut self,
        locked: &mut Locked<'_, '_>,
        field: Option<&[u8]>,
        each: impl FnOnce(Option<&[u8]>),
    ) -> Outcome {
        let shard = slot::shard_of(&self.name, self.shards);
        let key = locked.key(self.db, shard, &self.name);
        match self.lookup.read(locked, &key) {
            Ok(None) => each(None),
            Ok(Some(entry)) if !keyed::is_root(entry.meta) => {
                each(registry::text(&entry, field, self.now_ms, None)?);
            }
            Ok(Some(_)) => {
                let read =
                    self.lookup.again().with_pages(locked, &key, Keep::Keys, |entry, pages| {
                        with_reader(entry.as_ref(), pages, |reader| {
                            let text =
                                entry.map(|it| registry::text(&it, field, self.now_ms, reader));
                            each(text.transpose()?.flatten());
                            Ok(())
                        })
                    });
                match read {
                    Err(Fault::Rerun(Rerun::Cold)) if self.cold < MAX_COLD => self.cold += 1,
                    read => read?,
                }
            }
            Err(ReadError::Cold) if self.cold < MAX_COLD => self.cold += 1,
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

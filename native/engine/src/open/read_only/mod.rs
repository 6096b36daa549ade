//! Reading all of a store without changing its files: a backup, a stopped store, or a
//! [temporary copy](TemporaryCopy) of a running one.
//!
//! Keys are visited in the order of their records, so a store that is larger than memory is read
//! sequentially. The visitor gets copies and snapshots and may block for as long as it likes: all
//! engines of a process share one epoch, and a pinned one would keep them from freeing memory.

mod copy;
mod io;

use std::ops::ControlFlow;
use std::sync::Arc;

use ferric_io::OpenMode;

use crate::base::account::{Account, Charge, Purpose};
use crate::format::names::MANIFEST_FILE;
use crate::store::access::{Access, Entry, LogOrderEntry};
use crate::store::pages::CopiedPages;
use crate::{Engine, Meta, Object, OpenError, Options, PageSource, ReadError};
pub use copy::TemporaryCopy;

/// Keys whose records are fetched together.
const BATCH_KEYS: usize = 256;
/// Minimum number of keys per pass over the index. There are at most [`MAX_PASSES`] passes.
const MIN_PASS_KEYS: u64 = 1 << 19;
const MAX_PASSES: u64 = 16;
/// A value is in the cache, and the visitor gets a copy.
const COPIES_OF_A_VALUE: u64 = 2;

/// A store that is open for reading.
pub struct ReadOnlyStore {
    engine: Arc<Engine>,
    /// See [`ReadOnlyStore::charge_values_to`].
    account: Option<Arc<Account>>,
}

/// A value that cannot be read.
#[derive(Debug, PartialEq, Eq)]
pub struct ScanError {
    /// The key, if known.
    pub key: Option<Vec<u8>>,
    /// The read error. [`ReadError::Cold`] if there is no memory for the value.
    pub cause: ReadError,
}

/// Takes a key, its value and a reader for the value's pages.
pub type Visitor<'v> = dyn FnMut(&[u8], Entry<'_>, &mut dyn PageSource) -> ControlFlow<()> + 'v;

/// A value that borrows nothing from the engine.
struct OwnedValue {
    meta: Meta,
    bytes: Vec<u8>,
    object: Option<Box<dyn Object>>,
}

impl ReadOnlyStore {
    /// Opens the store in `options.dir`. It uses `options.max_memory` in addition to its index.
    ///
    /// # Errors
    /// See [`OpenError`]. The directory must contain a store that no server has open.
    pub fn open(mut options: Options) -> Result<ReadOnlyStore, OpenError> {
        crate::features::history::refuse_unfinished_restore(&*options.io, &options.dir)?;
        let manifest = options.dir.join(MANIFEST_FILE);
        options.io.open(&manifest, OpenMode::Read).map_err(OpenError::io("open", &manifest))?;
        options.io = Arc::new(io::ReadOnlyIo(options.io, io::Locking::Hold));
        (options.is_read_only, options.writes_zeros) = (true, false);
        let budget = options.max_memory;
        let store = ReadOnlyStore { engine: Engine::open(options)?, account: None };
        store.engine.set_max_memory(budget.saturating_add(store.engine.stats().index_bytes));
        Ok(store)
    }

    /// Wraps a file system, so that a store opened on it does not keep a server from starting. Its
    /// reads may fail once one has.
    pub fn without_lock(io: Arc<dyn ferric_io::Io>) -> Arc<dyn ferric_io::Io> {
        Arc::new(io::ReadOnlyIo(io, io::Locking::Probe))
    }

    /// Takes the memory for the value that is being visited from another store's budget.
    pub fn charge_values_to(&mut self, account: Arc<Account>) {
        self.account = Some(account);
    }

    /// The engine, for reading single keys. It refuses writes.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Visits each key of a key space that is live at `now_ms` once, until `visit` breaks.
    ///
    /// # Errors
    /// A value cannot be read.
    pub fn for_each(
        &self,
        space: u16,
        now_ms: u64,
        visit: &mut Visitor<'_>,
    ) -> Result<(), ScanError> {
        let total = self.enter(now_ms).len(space);
        let limit = MIN_PASS_KEYS.max(total.div_ceil(MAX_PASSES)) as usize;
        let (mut last, mut left) = (None, total);
        let mut pages = CopiedPages::new(self.engine.core());
        let unnamed = |cause| ScanError { key: None, cause };
        while left > 0 {
            let entries = self.enter(now_ms).next_in_log_order(space, last, limit);
            let is_expected = (1..=left).contains(&(entries.len() as u64));
            if !is_expected {
                return Err(unnamed(ReadError::Damaged));
            }
            (last, left) = (entries.last().copied(), left - entries.len() as u64);
            let mut entries = &entries[..];
            while !entries.is_empty() {
                for name in self.fetch_batch(space, now_ms, &mut entries).map_err(unnamed)? {
                    let mut memory = Charge::new(Purpose::Transfers);
                    let value = match self.read(space, now_ms, &name, &mut memory) {
                        Ok(Some(value)) => value,
                        Ok(None) => continue,
                        Err(cause) => return Err(ScanError { key: Some(name), cause }),
                    };
                    if visit(&name, value.entry(), &mut pages).is_break() {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    fn enter(&self, now_ms: u64) -> Access<'_> {
        let mut access = self.engine.enter(now_ms);
        access.set_blocking(true);
        access
    }

    /// Takes some entries, brings their records into memory and returns the names of live ones.
    fn fetch_batch(
        &self,
        space: u16,
        now_ms: u64,
        entries: &mut &[LogOrderEntry],
    ) -> Result<Vec<Vec<u8>>, ReadError> {
        let (mut access, mut found) = (self.enter(now_ms), Vec::new());
        while found.len() < BATCH_KEYS
            && !access.is_fetch_full()
            && let Some(entry) = entries.split_off_first()
        {
            found.push((entry, access.name_at(space, *entry)));
        }
        let mut names = Vec::with_capacity(found.len());
        for (entry, name) in found {
            names.extend(match name {
                Err(ReadError::Cold) => {
                    access.retry_cold(|access| access.name_at(space, *entry))?
                }
                name => name?,
            });
        }
        for name in &names {
            let key = access.key(space, self.engine.core().shard_of(name), name);
            access.look_for_short_value(&key);
        }
        access.wait_for_missing(0);
        Ok(names)
    }

    fn read(
        &self,
        space: u16,
        now_ms: u64,
        name: &[u8],
        memory: &mut Charge,
    ) -> Result<Option<OwnedValue>, ReadError> {
        let mut access = self.enter(now_ms);
        let key = access.key(space, self.engine.core().shard_of(name), name);
        access.retry_cold(|access| {
            let read =
                |access: &mut Access<'_>| Ok(access.acquire(&key)?.peek(&key)?.map(OwnedValue::of));
            let value = read(access);
            if let (Err(ReadError::Cold), Some(account)) = (&value, &self.account) {
                let bytes = COPIES_OF_A_VALUE * access.missing_bytes();
                if access.unpinned(|| memory.reserve(account, bytes, &|| false)).is_err() {
                    return Ok(Err(ReadError::Cold));
                }
            }
            value.map(Ok)
        })?
    }
}

impl OwnedValue {
    fn of(entry: Entry<'_>) -> OwnedValue {
        let object = entry.object.and_then(Object::snapshot);
        let bytes = if object.is_some() { Vec::new() } else { entry.image().into_owned() };
        OwnedValue { meta: entry.meta, bytes, object }
    }

    fn entry(&self) -> Entry<'_> {
        match &self.object {
            Some(object) => Entry::of_object(self.meta, &**object, 0),
            None => Entry { meta: self.meta, value: &self.bytes, object: None, idle_seconds: 0 },
        }
    }
}

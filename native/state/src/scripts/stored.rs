//! The storage of function libraries: each text under its own key, so that a change writes only the
//! affected libraries, and a version key. Stores of earlier releases have all texts after the
//! version in one value, which the next change splits.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use ferric_commands::{Fault, Outcome, Rerun, slot};
use ferric_engine::{Access, Engine, Key, Op};
use ferric_rdb::functions;
use ferric_values::string;

use super::libraries::{Libraries, Library, LibraryChange};

/// The key of the version.
const VERSION: &[u8] = b"functions";
/// The prefix of a library's key.
const LIBRARY: &[u8] = b"functions/";
/// Key names that are scanned at a time.
const BATCH: usize = 1000;

fn key_of(name: &[u8]) -> Vec<u8> {
    [LIBRARY, name].concat()
}

/// The name of the library that a reserved key holds, if it holds one.
pub fn library_name(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(LIBRARY)
}

/// How the libraries are stored.
#[derive(Clone, Copy)]
pub struct Stored {
    pub(super) version: u64,
    /// All texts are in the version key's value.
    pub(super) is_packed: bool,
}

/// Splits the version key's value into the version and the packed texts. The value is missing
/// before the first change.
fn split_version(value: &[u8]) -> (u64, &[u8]) {
    let (version, texts) = value.split_first_chunk().unwrap_or((&[0; 8], &[]));
    (u64::from_le_bytes(*version), texts)
}

/// One key and value that give a new store these libraries, if there are any and all are in memory.
pub fn packed(libraries: &Libraries) -> Option<(&'static [u8], Vec<u8>)> {
    let texts = libraries.texts().filter(|texts| !texts.is_empty())?;
    Some((VERSION, [&libraries.version().to_le_bytes()[..], &texts].concat()))
}

/// Passes the text of each library to `visit`, one at a time. Only for threads that may block.
///
/// # Errors
/// They cannot be read.
pub fn read(
    engine: &Engine,
    now_ms: u64,
    visit: &mut dyn FnMut(Vec<u8>, Stored),
) -> Result<Stored, String> {
    let (mut access, space) = (engine.enter(now_ms), engine.reserved_space());
    let shards = engine.shards() as u16;
    let key = access.key(space, slot::shard_of(VERSION, shards), VERSION);
    let value = access.retry_cold(|access| {
        let mut locked = access.acquire(&key)?;
        Ok(locked.get(&key)?.map(|entry| entry.image().into_owned()))
    });
    let value = value.map_err(|error| format!("{error:?}"))?.unwrap_or_default();
    let (version, packed) = split_version(&value);
    let stored = Stored { version, is_packed: !packed.is_empty() };
    if stored.is_packed {
        for text in functions::texts(packed) {
            let text = text.map_err(|error| error.to_string())?;
            access.unpinned(|| visit(text, stored));
        }
        return Ok(stored);
    }
    // The reserved key space may have millions of other keys, and a new leader waits for this. So
    // it is scanned only if there has ever been a library, and without reading values.
    let (mut names, mut cursor) = (BTreeSet::new(), (version > 0).then_some(0));
    while let Some(from) = cursor {
        let next = access.retry_cold(|access| {
            access.scan_names(space, from, BATCH, &mut |key, _| {
                if key.starts_with(LIBRARY) {
                    names.insert(key.to_vec());
                }
            })
        });
        cursor = Some(next.map_err(|error| format!("{error:?}"))?).filter(|next| *next != 0);
    }
    for name in &names {
        let key = access.key(space, slot::shard_of(name, shards), name);
        let text = access.retry_cold(|access| {
            Ok(access.acquire(&key)?.get(&key)?.map(|entry| entry.image().into_owned()))
        });
        if let Some(text) = text.map_err(|error| format!("{error:?}"))? {
            // What the cache has evicted meanwhile can then be freed.
            access.unpinned(|| visit(text, stored));
        }
    }
    Ok(stored)
}

/// The text of one of these libraries, from the store if it is not in memory.
///
/// # Errors
/// It has to be fetched, or another client is changing the libraries.
pub fn text<'l>(
    access: &mut Access<'_>,
    libraries: &Libraries,
    library: &'l Library,
) -> Result<Cow<'l, [u8]>, Fault> {
    if let Some(code) = &library.code {
        return Ok(Cow::Borrowed(code));
    }
    let name = key_of(&library.name);
    let key = access.reserved_key(&name);
    let version_key = access.reserved_key(VERSION);
    let mut locked = access.acquire_all([&key, &version_key])?;
    let stored = locked.get(&version_key)?.map_or(0, |entry| split_version(&entry.image()).0);
    let text = locked.get(&key)?.filter(|_| stored == libraries.version);
    text.map(|entry| Cow::Owned(entry.image().into_owned())).ok_or(Fault::Rerun(Rerun::Contended))
}

/// Like [`Libraries::texts`], also with those that are not in memory.
///
/// # Errors
/// As for [`text`].
pub fn texts(access: &mut Access<'_>, libraries: &Libraries) -> Result<Vec<u8>, Fault> {
    let texts = libraries.all().map(|library| text(access, libraries, library));
    let texts = texts.collect::<Result<Vec<_>, _>>()?;
    Ok(functions::write(texts.iter().map(|text| &**text)))
}

/// Writes a change of these libraries to the reserved key space of a store with so many shards.
/// The libraries must not grow beyond `max_bytes`.
///
/// # Errors
/// Another client is changing them, the change is invalid, or the store refuses the write.
pub fn write(
    access: &mut Access<'_>,
    space: u16,
    shards: u16,
    libraries: &Libraries,
    change: &LibraryChange<'_>,
    max_bytes: usize,
) -> Outcome {
    // The new value of each key; `None` deletes it.
    let mut values: BTreeMap<Vec<u8>, Option<&[u8]>> = BTreeMap::new();
    if libraries.is_packed {
        values.extend(libraries.all().map(|library| put(library)));
    }
    if matches!(change, LibraryChange::Clear | LibraryChange::Add { clear: true, .. }) {
        values.extend(libraries.all().map(|it| (key_of(&it.name), None)));
    }
    match change {
        LibraryChange::Add { libraries, .. } => {
            values.extend(libraries.iter().map(put));
        }
        LibraryChange::Remove(name) => {
            values.insert(key_of(name), None);
        }
        LibraryChange::Clear => {}
    }
    let key = |name| access.key(space, slot::shard_of(name, shards), name);
    let version_key = key(VERSION);
    let keys: Vec<Key<'_>> = values.keys().map(Vec::as_slice).map(key).collect();
    let mut locked = access.acquire_all(keys.iter().chain([&version_key]))?;
    let stored = locked.get(&version_key)?.map_or(0, |entry| split_version(&entry.image()).0);
    if stored != libraries.version {
        return Err(Fault::Rerun(Rerun::Contended));
    }
    libraries.check(change, max_bytes)?;
    let (meta, version) = (string::meta(0), (libraries.version + 1).to_le_bytes());
    let mut ops = vec![Op::Put { key: version_key, meta, value: &version }];
    ops.extend(keys.iter().zip(values.values()).map(|(&key, value)| match value {
        Some(value) => Op::Put { key, meta, value },
        None => Op::Delete { key },
    }));
    locked.write(&ops)?;
    Ok(())
}

/// The key of a library, and its value.
fn put(library: &Library) -> (Vec<u8>, Option<&[u8]>) {
    let code = library.code.as_deref().expect("a text stays in memory until it has its own key");
    (key_of(&library.name), Some(code))
}

//! The stored definitions of the search indexes.
//!
//! All of them are one value in the reserved key space, so they are logged, replicated and backed
//! up like data. The value begins with a random version, with which a command checks in one lookup
//! that its node has the current indexes.
//!
//! Aliases, dictionaries and synonyms are entries of the same list, with a first argument that
//! `FT.CREATE` would refuse. Earlier releases keep such entries, so they need no new format.

use std::collections::BTreeSet;
use std::sync::Arc;

use ferric_commands::{Fault, Outcome};
use ferric_engine::{Access, Format, Key, Locked, ReadError};
use ferric_rdb::search::{ALIAS, DICTIONARY, SYNONYMS, listed_name};
use ferric_runtime::random::random_u64;
use ferric_search::Definition;
use ferric_values::string;

/// The reserved key.
pub const KEY: &[u8] = b"search indexes";
/// The version of a store without indexes.
pub(super) const NO_VERSION: u64 = 0;
pub const MAX_INDEXES: usize = 1024;
/// The size of all definitions together.
const MAX_BYTES: usize = 4 << 20;

pub const CORRUPT: Fault =
    Fault::error("ERR the list of search indexes is corrupt; FT.DROPINDEX with any name clears it");

/// One `FT.CREATE`, or else an alias, a dictionary or the synonyms of an index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredIndex {
    /// Random, so that it tells the index from earlier ones of the same name.
    pub id: u64,
    /// The database of its keys. Each has its own names.
    pub db: u16,
    pub name: Vec<u8>,
    /// The arguments after the name.
    pub arguments: Vec<Vec<u8>>,
}

impl StoredIndex {
    pub fn new(db: u16, name: &[u8], arguments: &[Vec<u8>]) -> StoredIndex {
        StoredIndex { id: random_u64(), db, name: name.to_vec(), arguments: arguments.to_vec() }
    }

    pub fn alias(db: u16, name: &[u8], index: &[u8]) -> StoredIndex {
        StoredIndex::new(db, &listed_name(ALIAS, name), &[ALIAS, name, index].map(<[u8]>::to_vec))
    }

    pub fn dictionary(db: u16, name: &[u8], words: BTreeSet<Vec<u8>>) -> StoredIndex {
        let arguments: Vec<_> = [DICTIONARY.into(), name.into()].into_iter().chain(words).collect();
        StoredIndex::new(db, &listed_name(DICTIONARY, name), &arguments)
    }

    pub(super) fn synonyms(db: u16, index: &[u8], pairs: Vec<Vec<u8>>) -> StoredIndex {
        let arguments: Vec<_> = [SYNONYMS.into(), index.into()].into_iter().chain(pairs).collect();
        StoredIndex::new(db, &listed_name(SYNONYMS, index), &arguments)
    }

    pub fn is_index(&self) -> bool {
        [ALIAS, DICTIONARY, SYNONYMS].iter().all(|kind| self.named(kind).is_none())
    }

    /// Its groups and words, if it has the synonyms of the index with this name.
    pub(super) fn synonyms_of(&self, db: u16, index: &[u8]) -> Option<&[Vec<u8>]> {
        let found = self.named(SYNONYMS).filter(|(own, _)| self.db == db && *own == index);
        found.map(|(_, pairs)| pairs)
    }

    /// Whether it is the index with this name, or is dropped with that.
    pub(super) fn belongs_to(&self, db: u16, index: &[u8]) -> bool {
        self.is(db, index)
            || self.db == db && self.target() == Some(index)
            || self.synonyms_of(db, index).is_some()
    }

    /// Whether it is the index with this name.
    pub fn is(&self, db: u16, name: &[u8]) -> bool {
        self.db == db && self.name == name && self.is_index()
    }

    pub fn is_alias(&self, db: u16, name: &[u8]) -> bool {
        self.db == db && self.named(ALIAS).is_some_and(|(own, _)| own == name)
    }

    /// The name and the contents of an entry of this kind.
    fn named(&self, kind: &[u8]) -> Option<(&[u8], &[Vec<u8>])> {
        let [first, name, contents @ ..] = &self.arguments[..] else { return None };
        (first == kind).then_some((name, contents))
    }

    /// The name of an alias, and that of its index.
    pub(super) fn alias_and_target(&self) -> Option<(&[u8], &[u8])> {
        self.named(ALIAS).and_then(|(name, contents)| Some((name, &contents.first()?[..])))
    }

    /// The index of an alias.
    pub fn target(&self) -> Option<&[u8]> {
        self.alias_and_target().map(|(_, target)| target)
    }

    /// Its words, if it is the dictionary with this name.
    pub fn words_of(&self, db: u16, name: &[u8]) -> Option<&[Vec<u8>]> {
        let found = self.named(DICTIONARY).filter(|(own, _)| self.db == db && *own == name);
        found.map(|(_, words)| words)
    }

    /// Fails for a definition that only a later release understands.
    pub fn parse(&self) -> Result<Arc<Definition>, String> {
        let arguments: Vec<&[u8]> = self.arguments.iter().map(Vec::as_slice).collect();
        Definition::parse(&arguments).map(Arc::new).map_err(|error| error.to_string())
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_le_bytes());
        out.extend_from_slice(&self.db.to_le_bytes());
        out.extend_from_slice(&(self.arguments.len() as u32).to_le_bytes());
        std::iter::once(&self.name).chain(&self.arguments).for_each(|it| put_bytes(out, it));
    }

    fn decode(bytes: &mut &[u8]) -> Option<StoredIndex> {
        let id = take_u64(bytes)?;
        let db = u16::from_le_bytes(bytes.split_off(..2)?.try_into().ok()?);
        let count = u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?);
        let mut field = || take_bytes(bytes).map(<[u8]>::to_vec);
        let (name, arguments) = (field()?, (0..count).map(|_| field()).collect::<Option<_>>()?);
        Some(StoredIndex { id, db, name, arguments })
    }
}

/// The index with this name, or else the one with this alias.
pub fn resolve<'s>(stored: &'s [StoredIndex], db: u16, name: &[u8]) -> Option<&'s StoredIndex> {
    let named = |name| stored.iter().find(|it| it.is(db, name));
    named(name).or_else(|| named(stored.iter().find(|it| it.is_alias(db, name))?.target()?))
}

/// The groups and words of the synonyms of the index with this name.
pub(super) fn synonyms<'s>(stored: &'s [StoredIndex], db: u16, index: &[u8]) -> &'s [Vec<u8>] {
    stored.iter().find_map(|it| it.synonyms_of(db, index)).unwrap_or_default()
}

/// Refuses a feature that a node of release 0.5.0, which may become the leader, could not use.
pub(super) fn require_finalized(format: Format, feature: &str) -> Outcome {
    if format >= Format::V7 {
        return Ok(());
    }
    let remedy = "bin/ferricstore cluster finalize";
    Err(format!("ERR {feature} is not available until the cluster is finalized: {remedy}").into())
}

/// Applies [`require_finalized`] to the options of an index.
pub(super) fn check_options(format: Format, definition: &Definition) -> Outcome {
    definition.option_after_0_5().map_or(Ok(()), |option| require_finalized(format, option))
}

/// Applies [`require_finalized`] to the stored definitions of another store.
pub fn check_copy(format: Format, value: &[u8]) -> Outcome {
    if format >= Format::V7 {
        return Ok(());
    }
    for entry in decode(value)?.1 {
        if entry.named(SYNONYMS).is_some() {
            require_finalized(format, "FT.SYNUPDATE")?;
        } else if let Ok(definition) = entry.parse() {
            check_options(format, &definition)?;
        }
    }
    Ok(())
}

/// Appends bytes after their length.
pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}

/// Takes what [`put_bytes`] has appended.
pub(super) fn take_bytes<'b>(bytes: &mut &'b [u8]) -> Option<&'b [u8]> {
    let len = u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?);
    bytes.split_off(..len as usize)
}

pub(super) fn take_u64(bytes: &mut &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?))
}

fn fault_of(error: ReadError) -> Fault {
    if error == ReadError::Damaged { CORRUPT } else { error.into() }
}

/// The version of the definitions. Usually takes no lock.
pub fn version(access: &mut Access<'_>) -> Result<u64, Fault> {
    let version = access.read(&access.reserved_key(KEY), false, |entry| {
        entry.map_or(Some(NO_VERSION), |entry| take_u64(&mut &*entry.image()))
    });
    version.map_err(fault_of)?.ok_or(CORRUPT)
}

/// Whether the open transaction has changed the definitions.
pub(super) fn are_uncommitted(access: &Access<'_>) -> bool {
    let reserved = access.reserved_key(KEY).space;
    access.written_keys(reserved).is_some_and(|mut keys| keys.any(|key| key == KEY))
}

/// The version and the definitions, in the order of their creation.
pub fn load(locked: &mut Locked<'_, '_>, key: &Key<'_>) -> Result<(u64, Vec<StoredIndex>), Fault> {
    let Some(entry) = locked.get(key).map_err(fault_of)? else {
        return Ok((NO_VERSION, Vec::new()));
    };
    decode(&entry.image())
}

fn decode(mut bytes: &[u8]) -> Result<(u64, Vec<StoredIndex>), Fault> {
    let mut indexes = Vec::new();
    let version = take_u64(&mut bytes).ok_or(CORRUPT)?;
    while !bytes.is_empty() {
        indexes.push(StoredIndex::decode(&mut bytes).ok_or(CORRUPT)?);
    }
    Ok((version, indexes))
}

/// Like [`load`], for a caller that has not locked the key.
pub fn read(access: &mut Access<'_>) -> Result<Vec<StoredIndex>, Fault> {
    let key = access.reserved_key(KEY);
    Ok(load(&mut access.acquire(&key)?, &key)?.1)
}

/// Replaces the definitions.
pub fn store(locked: &mut Locked<'_, '_>, key: &Key<'_>, indexes: &[StoredIndex]) -> Outcome {
    if indexes.is_empty() {
        return Ok(locked.delete(key)?);
    }
    Ok(locked.put(key, string::meta(0), &encode(indexes)?)?)
}

/// The value for these definitions, with a new version.
pub(super) fn encode(indexes: &[StoredIndex]) -> Result<Vec<u8>, Fault> {
    let mut bytes = random_u64().max(NO_VERSION + 1).to_le_bytes().to_vec();
    indexes.iter().for_each(|index| index.encode(&mut bytes));
    if indexes.len() > MAX_INDEXES || bytes.len() > MAX_BYTES {
        let limits = format!(
            "{MAX_INDEXES} indexes, aliases and dictionaries of {} MiB in all",
            MAX_BYTES >> 20
        );
        return Err(format!("ERR a store can have {limits}; drop one first").into());
    }
    Ok(bytes)
}

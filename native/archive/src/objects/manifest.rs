//! Manifests: which objects make up a snapshot.

use ferric_engine::history::LogPosition;

use super::codec::{Decoder, Encoder, decompress};
use crate::{Error, Result};

const MAGIC: &[u8; 8] = b"FRCASNAP";

/// A snapshot as its manifest's name describes it. They sort from oldest to newest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SnapshotId {
    /// The first frame that is not in it.
    pub frame: u64,
    pub taken_ms: u64,
    pub epoch: u64,
}

/// Identifies the object that stores a part of a file. No ID is ever reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PartId {
    pub epoch: u64,
    pub serial: u64,
}

/// A compressed range of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub id: PartId,
    /// Its length in the file.
    pub len: u64,
    /// The checksum of the object.
    pub crc: u64,
}

impl Part {
    pub(super) fn decode(&self, name: &str, object: &[u8]) -> Result<Vec<u8>> {
        decompress(name, object, self.crc, self.len)
    }
}

/// One file of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FileEntry {
    pub name: String,
    /// A file with the same fingerprint need not be uploaded again. 0 if there is no fingerprint.
    pub fingerprint: u128,
    pub parts: Vec<Part>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub id: SnapshotId,
    /// These three are as in [`ferric_engine::history::Snapshot`].
    pub position: LogPosition,
    pub previous_end: u64,
    pub store: Vec<u8>,
    /// The shard and database counts that the store was opened with.
    pub shards: u64,
    pub spaces: u64,
    pub files: Vec<FileEntry>,
}

impl Manifest {
    pub(crate) fn parts(&self) -> impl Iterator<Item = &Part> {
        self.files.iter().flat_map(|file| &file.parts)
    }

    /// The size of its files.
    pub(crate) fn bytes(&self) -> u64 {
        self.parts().map(|part| part.len).sum()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Encoder::new(MAGIC);
        out.position(self.position).numbers([self.id.taken_ms, self.id.epoch, self.previous_end]);
        out.bytes(&self.store).numbers([self.shards, self.spaces, self.files.len() as u64]);
        for FileEntry { name, fingerprint, parts } in &self.files {
            out.bytes(name.as_bytes());
            out.numbers([*fingerprint as u64, (fingerprint >> 64) as u64, parts.len() as u64]);
            out.numbers(parts.iter().flat_map(|it| [it.id.epoch, it.id.serial, it.len, it.crc]));
        }
        out.finish()
    }

    pub(super) fn decode(name: &str, object: &[u8]) -> Result<Manifest> {
        let mut input = Decoder::new(name, MAGIC, object)?;
        let position = input.position()?;
        let (taken_ms, epoch) = (input.number()?, input.number()?);
        Ok(Manifest {
            id: SnapshotId { frame: position.frame, taken_ms, epoch },
            position,
            previous_end: input.number()?,
            store: input.bytes()?.to_vec(),
            shards: input.number()?,
            spaces: input.number()?,
            files: (0..input.number()?).map(|_| file(name, &mut input)).collect::<Result<_>>()?,
        })
    }
}

/// Whether a snapshot may have a file of this name.
pub(crate) fn is_store_file(name: &str) -> bool {
    let is_id = |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_numbered = |prefix| name.strip_prefix(prefix).is_some_and(is_id);
    name == "SEGMENTS" || ["segment-", "merged-", "checkpoint-"].into_iter().any(is_numbered)
}

fn file(object: &str, input: &mut Decoder<'_>) -> Result<FileEntry> {
    let name = String::from_utf8_lossy(input.bytes()?).into_owned();
    // A restore creates a file of this name.
    if !is_store_file(&name) {
        return Err(Error::damaged(object, format!("{name:?} is not a file of a store")));
    }
    let fingerprint = u128::from(input.number()?) | u128::from(input.number()?) << 64;
    let parts = (0..input.number()?).map(|_| {
        let id = PartId { epoch: input.number()?, serial: input.number()? };
        Ok(Part { id, len: input.number()?, crc: input.number()? })
    });
    Ok(FileEntry { name, fingerprint, parts: parts.collect::<Result<_>>()? })
}

//! A timeline's manifests, the parts of their files, and the leases of restores.

use super::Folder;
use super::manifest::{Manifest, Part, PartId, SnapshotId};
use crate::{Error, Result};

const SNAPSHOTS: &str = "snapshots";
const FILES: &str = "files";
const LEASES: &str = "leases";

/// Keeps a snapshot and all later chunks from being deleted, until it expires.
pub(crate) struct Lease {
    pub name: String,
    pub expires_ms: u64,
}

impl Folder {
    pub(crate) fn manifest_name(&self, id: SnapshotId) -> String {
        self.name(SNAPSHOTS, [id.frame, id.taken_ms, id.epoch])
    }

    /// From the oldest to the newest.
    pub(crate) fn snapshots(&self) -> Result<Vec<SnapshotId>> {
        Ok(self.dated_snapshots()?.into_iter().map(|(id, _)| id).collect())
    }

    /// Like `snapshots`, each with the time of its upload by the bucket's clock.
    pub(crate) fn dated_snapshots(&self) -> Result<Vec<(SnapshotId, u64)>> {
        let listed = self.list(SNAPSHOTS, None, usize::MAX)?.into_iter();
        let id = |[frame, taken_ms, epoch]: [u64; 3]| SnapshotId { frame, taken_ms, epoch };
        Ok(listed.map(|(numbers, object)| (id(numbers), object.modified_ms)).collect())
    }

    pub(crate) fn manifest(&self, id: SnapshotId) -> Result<Manifest> {
        let name = self.manifest_name(id);
        let manifest = Manifest::decode(&name, &self.get(&name)?)?;
        if manifest.id != id {
            return Err(Error::damaged(&name, "its snapshot does not match its name"));
        }
        Ok(manifest)
    }

    /// Only one writer can have this name, so an object that exists is from an earlier attempt.
    pub(crate) fn publish(&self, manifest: &Manifest) -> Result<()> {
        self.create(&self.manifest_name(manifest.id), manifest.encode()).map(drop)
    }

    pub(crate) fn part_name(&self, id: PartId) -> String {
        self.name(FILES, [id.epoch, id.serial])
    }

    pub(crate) fn decode_part(&self, part: &Part, object: &[u8]) -> Result<Vec<u8>> {
        part.decode(&self.part_name(part.id), object)
    }

    /// Downloads a part and checks its checksum. Returns the size of its object.
    pub(crate) fn verify_part(&self, part: &Part) -> Result<u64> {
        let name = self.part_name(part.id);
        let object = self.get(&name)?;
        if u64::from(crc32c::crc32c(&object)) != part.crc {
            return Err(Error::damaged(&name, "checksum mismatch"));
        }
        Ok(object.len() as u64)
    }

    /// Lists all parts, or only those after `after`.
    pub(crate) fn parts(&self, after: Option<PartId>) -> Result<Vec<PartId>> {
        let listed = self.list(FILES, after.map(|id| [id.epoch, id.serial]), usize::MAX)?;
        Ok(listed.into_iter().map(|([epoch, serial], _)| PartId { epoch, serial }).collect())
    }

    /// A lease is a copy of the manifest, which may be deleted meanwhile.
    pub(crate) fn lease(&self, manifest: &Manifest, expires_ms: u64) -> Result<Lease> {
        let name = self.name(LEASES, [expires_ms, fastrand::u64(..)]);
        self.create(&name, manifest.encode())?;
        Ok(Lease { name, expires_ms })
    }

    pub(crate) fn leases(&self) -> Result<Vec<Lease>> {
        let listed = self.list::<2>(LEASES, None, usize::MAX)?.into_iter();
        Ok(listed.map(|(id, _)| Lease { name: self.name(LEASES, id), expires_ms: id[0] }).collect())
    }

    pub(crate) fn leased(&self, lease: &Lease) -> Result<Manifest> {
        Manifest::decode(&lease.name, &self.get(&lease.name)?)
    }
}

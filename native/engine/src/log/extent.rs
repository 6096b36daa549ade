//! The file `EXTENT`: the minimum that a store must contain, so that an incomplete one is detected.
//!
//! A log has no end marker: without its newest segment it looks like an older log. An open store
//! therefore names that segment here before it writes to it. A backup names all of its files and
//! the end of its log, and a flag in its manifest says that this file must exist. FORMAT.md has the
//! diagram.

use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};

use ferric_io::{File, Io, OpenMode, is_full, lacks_descriptors};

use crate::Lsn;
use crate::format::address::MERGED;
use crate::format::error::OpenError;
use crate::format::names::{CHECKPOINT_PREFIX, LIST, MANIFEST_FILE, MERGED_PREFIX, PREFIX};
use crate::format::record::manifest::{LEN as MANIFEST_LEN, Manifest};
use crate::format::record::segments_file::SegmentsFile;
use crate::format::record::{u32_at, u64_at};
use crate::format::version::Format;
use crate::log::Files;

/// The file's name.
pub const EXTENT_FILE: &str = "EXTENT";
const MAGIC: &[u8; 8] = b"FRCEXTN1";
const HEADER_BYTES: usize = 32;
/// The file is padded to a multiple of this, so that an open store's is written atomically.
const SECTOR_BYTES: usize = 512;
/// Enough for more than a million files.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Extent {
    pub log_id: u64,
    /// The log's frames reach at least this address.
    pub log_end: Lsn,
    /// The names of files, and their minimum lengths.
    pub files: Vec<(String, u64)>,
}

/// The result of reading a directory's extent.
pub(crate) enum Recorded {
    Known(Extent),
    /// An earlier release has written the store.
    Unknown,
    /// The file is corrupt, but the store does not depend on it.
    Invalid,
    /// It is a backup whose file is missing or corrupt.
    Lost,
}

/// A file that is missing or too short.
pub(crate) struct Shortfall {
    pub file: PathBuf,
    pub len: u64,
    /// The length that the extent lists.
    pub expected_len: u64,
    pub what: String,
    /// It holds users or settings, and not keys.
    pub is_companion: bool,
}

impl From<Shortfall> for OpenError {
    fn from(Shortfall { file, len, what, .. }: Shortfall) -> OpenError {
        let what = format!("{what}; copy it again, or run `ferricstore salvage`");
        OpenError::Corrupt { file, offset: len, what }
    }
}

impl Shortfall {
    /// The shortfall of a backup whose `EXTENT` is [`Recorded::Lost`].
    pub(crate) fn of_lost_extent(dir: &Path) -> Shortfall {
        let what = "the backup is incomplete: its list of files is missing or corrupt".into();
        Shortfall {
            file: dir.join(EXTENT_FILE),
            len: 0,
            expected_len: 0,
            what,
            is_companion: false,
        }
    }
}

impl Extent {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = [&MAGIC[..], &[0; 8]].concat();
        out.extend(self.log_id.to_le_bytes());
        out.extend(self.log_end.to_le_bytes());
        for (name, len) in &self.files {
            out.extend(len.to_le_bytes());
            out.extend(name.bytes().chain([0]));
        }
        let len = out.len() as u32;
        out[12..16].copy_from_slice(&len.to_le_bytes());
        let checksum = crc32c::crc32c(&out[12..]);
        out[8..12].copy_from_slice(&checksum.to_le_bytes());
        out.resize(out.len().next_multiple_of(SECTOR_BYTES), 0);
        out
    }

    fn decode(bytes: &[u8]) -> Option<Extent> {
        let header = bytes.get(..HEADER_BYTES).filter(|it| it.starts_with(MAGIC))?;
        let checked = bytes.get(12..u32_at(header, 12) as usize)?;
        let mut rest = checked.get(HEADER_BYTES - 12..)?;
        if crc32c::crc32c(checked) != u32_at(header, 8) {
            return None;
        }
        let mut files = Vec::new();
        while let Some((len, named)) = rest.split_first_chunk() {
            let end = named.iter().position(|&byte| byte == 0)?;
            let name = std::str::from_utf8(&named[..end]).ok().filter(|it| !it.contains('/'))?;
            files.push((name.to_owned(), u64::from_le_bytes(*len)));
            rest = &named[end + 1..];
        }
        Some(Extent { log_id: u64_at(header, 16), log_end: u64_at(header, 24), files })
    }

    /// Reads the extent of the store `log_id` in `dir`.
    pub(crate) fn read(io: &dyn Io, dir: &Path, log_id: u64) -> Result<Recorded> {
        let bytes = read_file(io, &dir.join(EXTENT_FILE), MAX_FILE_BYTES)?;
        if let Some(extent) = Extent::decode(&bytes).filter(|it| it.log_id == log_id) {
            return Ok(Recorded::Known(extent));
        }
        Ok(match is_unopened_backup(io, dir)? {
            true => Recorded::Lost,
            // A crash may leave a new file without its contents.
            false if bytes.iter().all(|&byte| byte == 0) => Recorded::Unknown,
            false => Recorded::Invalid,
        })
    }

    /// The files in `dir` that are missing or too short. `list` is the store's list of segments:
    /// an earlier release, which does not know this file, may have compacted the store since.
    pub(crate) fn shortfalls(
        &self,
        io: &dyn Io,
        (dir, shift): (&Path, u32),
        list: Option<&SegmentsFile>,
    ) -> Result<Vec<Shortfall>> {
        let mut found = Vec::new();
        for (name, expected) in &self.files {
            let role = Role::of(name, shift);
            if list.is_some_and(|list| role.is_replaced(list, shift)) {
                continue;
            }
            let file = dir.join(name);
            let len = match io.open(&file, OpenMode::Read).and_then(|file| file.len()) {
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                len => Some(len?),
            };
            let min_len = match role {
                // An operator may edit users and settings, but a truncated file rarely ends with a
                // whole line.
                Role::Companion if ends_with_line(io, &file, len)? => 1,
                // It has a checksum.
                Role::List => (*expected).min(1),
                Role::Segment(_) | Role::Checkpoint(_) | Role::Companion => *expected,
            };
            let what = match len {
                Some(len) if len >= min_len => continue,
                Some(len) => format!("the file has {len} of {expected} bytes"),
                None => "the file is missing".into(),
            };
            let what = format!("the store is incomplete: {what}");
            let is_companion = matches!(role, Role::Companion);
            let len = len.unwrap_or(0);
            found.push(Shortfall { file, len, expected_len: *expected, what, is_companion });
        }
        Ok(found)
    }
}

/// The kind of a listed file, with its number or ID.
enum Role {
    Segment(u64),
    Checkpoint(u64),
    List,
    Companion,
}

impl Role {
    fn of(name: &str, shift: u32) -> Role {
        let id = |prefix| u64::from_str_radix(name.strip_prefix(prefix)?, 16).ok();
        let segment = id(PREFIX).or_else(|| Some(id(MERGED_PREFIX)? | MERGED >> shift));
        let other = if name == LIST { Role::List } else { Role::Companion };
        segment.map(Role::Segment).or(id(CHECKPOINT_PREFIX).map(Role::Checkpoint)).unwrap_or(other)
    }

    fn is_replaced(&self, list: &SegmentsFile, shift: u32) -> bool {
        match *self {
            Role::Segment(number) => {
                (number < list.log_next || number >= MERGED >> shift)
                    && list.segments.binary_search_by_key(&number, |it| it.number).is_err()
            }
            Role::Checkpoint(id) => ![list.newest, list.older].contains(&id),
            Role::List | Role::Companion => false,
        }
    }
}

fn ends_with_line(io: &dyn Io, path: &Path, len: Option<u64>) -> Result<bool> {
    let (Some(at), mut last) = (len.and_then(|len| len.checked_sub(1)), [0]) else {
        return Ok(false);
    };
    io.open(path, OpenMode::Read)?.read_exact_at(&mut last, at)?;
    Ok(last == *b"\n")
}

/// Up to `max_bytes` of a file; none if it is missing.
fn read_file(io: &dyn Io, path: &Path, max_bytes: u64) -> Result<Vec<u8>> {
    let file = match io.open(path, OpenMode::Read) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        file => file?,
    };
    let mut bytes = vec![0; file.len()?.min(max_bytes) as usize];
    file.read_exact_at(&mut bytes, 0).map(|()| bytes)
}

/// Whether `dir` holds a backup that no server has opened.
pub(crate) fn is_unopened_backup(io: &dyn Io, dir: &Path) -> Result<bool> {
    Ok(Manifest::is_backup(&read_file(io, &dir.join(MANIFEST_FILE), MANIFEST_LEN as u64)?))
}

/// Flags a manifest as that of a backup, which must have an extent.
pub(crate) fn flag_as_backup(file: &dyn File) -> Result<Manifest> {
    let mut bytes = vec![0; file.len()?.min(MANIFEST_LEN as u64) as usize];
    file.read_exact_at(&mut bytes, 0)?;
    let (manifest, version) = Manifest::decode(&bytes).map_err(std::io::Error::other)?;
    file.write_durable(&manifest.encode_for_backup(Format::of_version(version)), 0)?;
    Ok(manifest)
}

/// Turns the closed store in `dir` into a backup, which is refused if one of its present files, or
/// of these `companions`, goes missing before it is next opened.
///
/// # Errors
/// Any I/O error, after which the store may be unusable.
pub fn record_backup_files(io: &dyn Io, dir: &Path, companions: &[&str]) -> Result<()> {
    let manifest = flag_as_backup(&*io.open(&dir.join(MANIFEST_FILE), OpenMode::Write)?)?;
    let mut extent = Extent { log_id: manifest.log_id, ..Extent::default() };
    for path in io.list(dir)? {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let is_companion = matches!(Role::of(&name, manifest.shift), Role::Companion);
        if name == EXTENT_FILE {
            io.remove(&path)?;
        } else if !is_companion || companions.contains(&&*name) {
            extent.files.push((name, io.open(&path, OpenMode::Read)?.len()?));
        }
    }
    io.open(&dir.join(EXTENT_FILE), OpenMode::Create)?.write_durable(&extent.encode(), 0)?;
    io.sync_dir(dir)
}

/// Verifies that a backup in `dir` has all its files, for a caller that is going to separate the
/// store from its users and settings. Any other store passes.
///
/// # Errors
/// A file is missing or too short, or cannot be read.
pub fn verify_backup_files(io: &dyn Io, dir: &Path) -> std::result::Result<(), OpenError> {
    let failed = || OpenError::io("read", dir);
    let bytes = read_file(io, &dir.join(MANIFEST_FILE), MANIFEST_LEN as u64).map_err(failed())?;
    let manifest = Manifest::decode(&bytes).ok().filter(|_| Manifest::is_backup(&bytes));
    let Some((Manifest { log_id, shift, .. }, _)) = manifest else { return Ok(()) };
    let Recorded::Known(extent) = Extent::read(io, dir, log_id).map_err(failed())? else {
        return Err(Shortfall::of_lost_extent(dir).into());
    };
    let list = read_file(io, &dir.join(LIST), MAX_FILE_BYTES).map_err(failed())?;
    let list = SegmentsFile::decode(&list).ok();
    let shortfalls = extent.shortfalls(io, (dir, shift), list.as_ref()).map_err(failed())?;
    shortfalls.into_iter().next().map_or(Ok(()), |shortfall| Err(shortfall.into()))
}

impl Files {
    /// Records that the log has this segment, of at least `len` bytes. Without space or a
    /// descriptor the previous record stays, which claims less.
    pub(crate) fn record_newest_segment(&self, number: u64, len: u64) -> Result<()> {
        let files = vec![(format!("{PREFIX}{number:012x}"), len)];
        let bytes = Extent { log_id: self.log_id, log_end: 0, files }.encode();
        let path = self.dir.join(EXTENT_FILE);
        let written = match self.open(&path, OpenMode::Write) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let file = self.open(&path, OpenMode::Create);
                file.and_then(|file| file.write_durable(&bytes, 0))
                    .and_then(|()| self.sync_dir(&self.dir))
            }
            file => file.and_then(|file| file.write_durable(&bytes, 0)),
        };
        match written {
            Err(error) if is_full(&error) || lacks_descriptors(&error) => Ok(()),
            written => written,
        }
    }

    /// Withdraws the record, before segments are removed from the end of the log.
    pub(crate) fn forget_newest_segment(&self) -> Result<()> {
        self.remove_if_there(&self.dir.join(EXTENT_FILE))?;
        self.sync_dir(&self.dir)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extent_survives_encoding_and_no_flipped_bit_goes_unnoticed() {
        let files = vec![("segment-000000000007".into(), 1 << 20), ("users.acl".into(), 3)];
        let extent = Extent { log_id: 9, log_end: 8192, files };
        let bytes = extent.encode();
        assert_eq!(Extent::decode(&bytes), Some(extent));
        for bit in 0..8 * u32_at(&bytes, 12) as usize {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Extent::decode(&changed), None, "bit {bit}");
        }
    }
}

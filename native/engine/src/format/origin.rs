//! Markers that distinguish a data directory from its copies.
//!
//! A marker is a small file that records its own inode number and birth time. Copying the file
//! changes both, so a copy finds a marker that was written for another file. The archive and the
//! cloud tier each use one to record what this directory owns in their bucket.
//!
//! Where files have no birth time, inode numbers may also change at every mount. A marker there
//! records the directory's [`Stamp`] too.
//!
//! A volume snapshot preserves inodes. For that case they rely on the claims in the bucket.

use std::io::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_io::{FileIdentity, Io, OpenMode, Stamp, is_gvisor, is_loss};

use crate::format::record::u64_at;

/// The archive's marker in a data directory.
pub const ARCHIVE_MARKER: &str = "ORIGIN.archive";
/// The cloud tier's marker in a data directory.
pub const TIER_MARKER: &str = "ORIGIN.tier";
/// The stamp that the markers of a directory share.
pub const STAMP_FILE: &str = "ORIGIN.stamp";
/// The command that makes a copy the owner, for messages.
pub const TAKE_OVER_COMMAND: &str = "FERRICSTORE.TAKEOVER";

const MAGIC: u64 = u64::from_le_bytes(*b"FRCORIG1");
/// One sector, so that it is rewritten in place: that keeps the inode, and needs no free space.
const LEN: usize = 512;
/// The magic number, the checksum, the inode, the birth time and the number of values.
const HEADER_WORDS: usize = 5;
/// The offset of the stamp's two words, which earlier releases leave zero or use for values.
const STAMP_AT: usize = LEN - 16;

/// One marker file, which need not exist.
#[derive(Clone)]
pub struct Marker {
    io: Arc<dyn Io>,
    path: PathBuf,
}

/// The contents of a marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marked {
    /// The values of the last [`Marker::write`].
    pub values: Vec<u64>,
    /// Whether they were written in another directory. A corrupt marker counts as such.
    pub is_copy: bool,
}

impl Marker {
    /// The number of values that a marker can hold.
    pub const MAX_VALUES: usize = STAMP_AT / 8 - HEADER_WORDS;

    /// Does no I/O.
    pub fn new(io: Arc<dyn Io>, dir: &Path, name: &str) -> Marker {
        Marker { io, path: dir.join(name) }
    }

    /// `None` if there is no marker, or if its first write was cut short.
    ///
    /// # Errors
    /// The file cannot be read now.
    pub fn read(&self) -> Result<Option<Marked>> {
        Ok(self.read_with_stamp()?.map(|(marked, _)| marked))
    }

    /// Whether the marker should be written again, so that it records the directory's stamp.
    pub fn lacks_stamp(&self) -> bool {
        self.identity().is_ok_and(needs_stamp) && {
            let recorded = self.read_with_stamp().ok().flatten().and_then(|(_, stamp)| stamp);
            recorded.is_none() || recorded != self.io.stamp(&self.stamp_path()).ok().flatten()
        }
    }

    fn stamp_path(&self) -> PathBuf {
        self.path.with_file_name(STAMP_FILE)
    }

    fn read_with_stamp(&self) -> Result<Option<(Marked, Option<Stamp>)>> {
        let mut bytes = [0; LEN];
        let file = self.io.open(&self.path, OpenMode::Read);
        match file.and_then(|file| file.read_exact_at(&mut bytes, 0)) {
            Err(error)
                if [ErrorKind::NotFound, ErrorKind::UnexpectedEof].contains(&error.kind()) =>
            {
                return Ok(None);
            }
            Err(error) if is_loss(&error) => bytes.fill(u8::MAX),
            read => read?,
        }
        let [magic, crc, inode, birth_ns, count] = std::array::from_fn(|at| u64_at(&bytes, 8 * at));
        if magic != MAGIC || crc != u64::from(crc32c::crc32c(&bytes[16..])) {
            let corrupt = Marked { values: Vec::new(), is_copy: true };
            return Ok((bytes != [0; LEN]).then_some((corrupt, None)));
        }
        let own = self.identity()?;
        // Whether birth times can be read depends on the kernel and on a container's filters.
        let is_younger = birth_ns != 0 && own.birth_ns != 0 && birth_ns != own.birth_ns;
        let values = bytes[8 * HEADER_WORDS..].as_chunks::<8>().0.iter().take(count as usize);
        let values = values.map(|word| u64_at(word, 0)).collect();
        let stamp =
            Stamp { changed_ns: u64_at(&bytes, STAMP_AT), inode: u64_at(&bytes, STAMP_AT + 8) };
        let stamp = (stamp.changed_ns != 0 && count <= Marker::MAX_VALUES as u64).then_some(stamp);
        let has_other_inode = inode != own.inode;
        let is_other_file = match stamp {
            Some(stamp) => is_copied(stamp, self.io.stamp(&self.stamp_path())?, has_other_inode),
            None => has_other_inode,
        };
        Ok(Some((Marked { values, is_copy: is_other_file || is_younger }, stamp)))
    }

    /// Stores values as this directory's own, durably.
    ///
    /// # Errors
    /// There are more than [`Marker::MAX_VALUES`], or the disk has failed.
    pub fn write(&self, values: &[u64]) -> Result<()> {
        if values.len() > Marker::MAX_VALUES {
            return Err(Error::other("too many values for a marker"));
        }
        let file = match self.io.open(&self.path, OpenMode::Write) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.io.open(&self.path, OpenMode::Create)?
            }
            file => file?,
        };
        let identity @ FileIdentity { inode, birth_ns, .. } = self.identity()?;
        // On a full disk, a marker without a stamp is better than an outdated one.
        if needs_stamp(identity)
            && let Err(error) = self.io.create_stamp(&self.stamp_path())
        {
            ::log::warn!("cannot create {}: {error}", self.stamp_path().display());
        }
        let header = [MAGIC, 0, inode, birth_ns, values.len() as u64];
        let words = header.iter().chain(values);
        let mut bytes: Vec<u8> = words.flat_map(|word| word.to_le_bytes()).collect();
        bytes.resize(STAMP_AT, 0);
        let stamp =
            self.io.stamp(&self.stamp_path())?.map_or([0; 2], |it| [it.changed_ns, it.inode]);
        bytes.extend(stamp.iter().flat_map(|word| word.to_le_bytes()));
        let crc = crc32c::crc32c(&bytes[16..]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        file.write_durable(&bytes, 0)?;
        self.io.sync_dir(self.path.parent().unwrap_or(Path::new("")))
    }

    /// The identity of the marker's file.
    ///
    /// # Errors
    /// It does not exist, or the disk has failed.
    pub fn identity(&self) -> Result<FileIdentity> {
        self.io.identity(&self.path)
    }

    /// Removes the marker, if there is one.
    pub(crate) fn remove(&self) -> Result<()> {
        match self.io.remove(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

fn needs_stamp(file: FileIdentity) -> bool {
    file.birth_ns == 0 || is_gvisor()
}

/// Judges a marker that has recorded a stamp. `has_other_inode` is about the marker's own file.
fn is_copied(recorded: Stamp, found: Option<Stamp>, has_other_inode: bool) -> bool {
    let has_no_inodes = recorded.inode == 0 || found.is_some_and(|it| it.inode == 0);
    match found.filter(|it| it.changed_ns == recorded.changed_ns) {
        // If only the marker has a new number, it was replaced, as by `rsync` from an older copy.
        Some(found) => has_other_inode && !has_no_inodes && found.inode == recorded.inode,
        // `chown` also changes a stamp.
        None => has_other_inode || has_no_inodes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ferric_io::PosixIo;
    use ferric_io::sim::SimIo;
    use ferric_test_support::TempDir;

    fn marked(values: &[u64], is_copy: bool) -> Option<Marked> {
        Some(Marked { values: values.to_vec(), is_copy })
    }

    #[test]
    fn a_renamed_directory_is_the_original_and_a_copied_one_is_not() {
        let root = TempDir::new();
        let [first, renamed, copy] = ["first", "renamed", "copy"].map(|it| root.path().join(it));
        let marker = |dir: &Path| Marker::new(Arc::new(PosixIo), dir, TIER_MARKER);
        [&first, &copy].iter().for_each(|dir| std::fs::create_dir(dir).expect("created"));
        assert_eq!(marker(&first).read().expect("read"), None);
        marker(&first).write(&[1, 2]).expect("written");
        std::fs::copy(first.join(TIER_MARKER), copy.join(TIER_MARKER)).expect("copied");
        std::fs::rename(&first, &renamed).expect("renamed");
        assert_eq!(marker(&renamed).read().expect("read"), marked(&[1, 2], false));
        assert_eq!(marker(&copy).read().expect("read"), marked(&[1, 2], true));
        marker(&copy).write(&[3]).expect("written");
        assert_eq!(marker(&copy).read().expect("read"), marked(&[3], false));
    }

    #[test]
    fn a_stamped_directory_is_the_original_although_its_inode_numbers_have_changed() {
        let dir = TempDir::new();
        let marker = Marker::new(Arc::new(PosixIo), dir.path(), TIER_MARKER);
        PosixIo.create_stamp(&marker.stamp_path()).expect("created");
        let values = [7; Marker::MAX_VALUES];
        marker.write(&values).expect("written");
        let mut bytes = std::fs::read(&marker.path).expect("read");
        // The marker's inode, the stamp's inode, and the stamp's time.
        for (offset, is_copy) in [(16, true), (STAMP_AT + 8, false), (STAMP_AT, true)] {
            bytes[offset + 7] ^= 1;
            let crc = crc32c::crc32c(&bytes[16..]);
            bytes[8..12].copy_from_slice(&crc.to_le_bytes());
            std::fs::write(&marker.path, &bytes).expect("written");
            assert_eq!(marker.read().expect("read"), marked(&values, is_copy), "{offset}");
        }
    }

    #[test]
    fn in_a_sandbox_only_the_stamp_counts() {
        let stamp = |changed_ns| Stamp { changed_ns, inode: 0 };
        for has_other_inode in [false, true] {
            let found = [Some(stamp(1)), Some(stamp(2)), None];
            assert_eq!(
                found.map(|it| is_copied(stamp(1), it, has_other_inode)),
                [false, true, true]
            );
        }
    }

    #[test]
    fn with_stable_inode_numbers_a_changed_stamp_makes_no_copy() {
        let stamp = |changed_ns| Stamp { changed_ns, inode: 5 };
        assert!(!is_copied(stamp(1), Some(stamp(2)), false) && !is_copied(stamp(1), None, false));
    }

    #[test]
    fn a_corrupt_marker_counts_as_a_copy() {
        let io = SimIo::new();
        let marker = Marker::new(Arc::new(io.clone()), Path::new("/"), TIER_MARKER);
        marker.write(&[1]).expect("written");
        io.corrupt(&Path::new("/").join(TIER_MARKER), 40, 1).expect("it exists");
        assert_eq!(marker.read().expect("read"), marked(&[], true));
    }
}

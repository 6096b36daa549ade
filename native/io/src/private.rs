//! Creates files and directories that other users cannot read, whatever the umask.
//!
//! A directory with the set-group-ID bit is the usual way to share files with a group, such as
//! that of a backup job. What is created there can be read by that group, if the umask allows it.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::Result;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

const SET_GROUP_ID: u32 = 0o2000;

/// Options for reading and writing `path`. The caller says whether to create it.
#[must_use]
pub fn options(path: &Path) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(if is_in_shared(path) { 0o640 } else { 0o600 });
    options
}

pub(crate) fn create_dir(path: &Path) -> Result<()> {
    DirBuilder::new().mode(if is_in_shared(path) { 0o750 } else { 0o700 }).create(path)
}

/// Whether this directory shares its new files with its group.
#[must_use]
pub fn is_shared(dir: &Path) -> bool {
    fs::metadata(dir).is_ok_and(|it| it.mode() & SET_GROUP_ID != 0)
}

fn is_in_shared(path: &Path) -> bool {
    // The parent of a bare name is empty.
    path.parent().is_some_and(|dir| is_shared(&dir.join(".")))
}

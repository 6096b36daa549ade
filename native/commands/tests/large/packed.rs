//! Stores that are kept in the repository as one file.

use std::path::Path;

use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};

/// The names and contents of a store's files. Each is packed as the lengths of its name and its
/// bytes (4 bytes each), then both, and all are compressed together.
pub fn files(packed: &[u8]) -> Vec<(String, Vec<u8>)> {
    let packed = zstd::bulk::decompress(packed, 64 << 20).expect("intact");
    let (mut rest, mut files) = (&packed[..], Vec::new());
    while let Some((lengths, more)) = rest.split_first_chunk::<8>() {
        let length = |at: usize| u32::from_le_bytes(lengths[at..at + 4].try_into().expect("four"));
        let (name, more) = more.split_at(length(0) as usize);
        let (bytes, more) = more.split_at(length(4) as usize);
        files.push((String::from_utf8(name.into()).expect("text"), bytes.into()));
        rest = more;
    }
    files
}

/// A disk with those files in the directory `store`.
pub fn unpack(packed: &[u8]) -> SimIo {
    let (disk, dir) = (SimIo::new(), Path::new("store"));
    disk.create_dir(dir).expect("created");
    for (name, bytes) in files(packed) {
        let file = disk.open(&dir.join(name), OpenMode::Create);
        file.and_then(|it| it.write_durable(&bytes, 0)).expect("space");
    }
    disk.sync_dir(dir).expect("synced");
    disk
}

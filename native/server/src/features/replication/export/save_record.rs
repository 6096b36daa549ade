//! What the server knows of the RDB files that it has saved.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// In the data directory: a line with the [`fingerprint`] of each of the last two saves. Any other
/// file is kept, also an older one of FerricStore's that someone has put there to restore it. A
/// further line names the erasure that the last save has followed in the log.
pub const RECORD: &str = "LAST_SAVE";
/// A kept file has this and a number after its name.
pub const KEPT_SUFFIX: &str = ".kept-";

/// The length of an RDB file, and the checksum at its end.
pub fn fingerprint(file: &File) -> io::Result<String> {
    let length = file.metadata()?.len();
    let mut checksum = [0; 8];
    file.read_exact_at(&mut checksum, length.saturating_sub(8))?;
    Ok(format!("{length} {:016x}", u64::from_le_bytes(checksum)))
}

/// The line for a save that began after the erasure with this name.
pub fn erasure_line(fingerprint: &str, erasure: &str) -> String {
    format!("{fingerprint} after erasure {erasure}")
}

/// Whether the `record` has that line for the file at `path`.
pub fn is_saved_after(record: &[u8], path: &Path, erasure: &str) -> bool {
    File::open(path).and_then(|file| fingerprint(&file)).is_ok_and(|found| {
        String::from_utf8_lossy(record).lines().any(|it| it == erasure_line(&found, erasure))
    })
}

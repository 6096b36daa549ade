//! The file in which the scrub keeps its position and findings. FORMAT.md shows the layout.
//!
//! The file is optional: if it is missing or invalid, the next pass begins from the start.

use std::io::{ErrorKind, Result};

use ferric_io::OpenMode;

use crate::format::record::u64_at;
use crate::log::Files;

pub(crate) const PROGRESS_FILE: &str = "SCRUB";
/// Corrupt segments that are remembered across a restart. A later pass finds the others again.
pub(super) const MAX_REMEMBERED: usize = 26;
/// Number of 64-bit words before the list of corrupt segments.
const FIXED_WORDS: usize = 6;
const LEN: usize = 8 * (FIXED_WORDS + MAX_REMEMBERED);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// When the latest pass began and when the last complete one ended, Unix milliseconds.
    pub began_ms: u64,
    pub completed_ms: u64,
    /// The pass has yet to verify the segments with lower numbers. 0 when none is under way.
    pub below: u64,
    /// Numbers of corrupt segments.
    pub corrupt: Vec<u64>,
}

impl Progress {
    pub(super) fn read(files: &Files) -> Option<Progress> {
        let mut bytes = [0; LEN];
        let file = files.open(&files.dir.join(PROGRESS_FILE), OpenMode::Read).ok()?;
        file.read_exact_at(&mut bytes, 0).ok()?;
        let word = |index: usize| u64_at(&bytes, 8 * index);
        let is_valid = word(0) == u64::from(crc32c::crc32c(&bytes[8..])) && word(1) == files.log_id;
        let count = word(5).min(MAX_REMEMBERED as u64) as usize;
        let corrupt = (FIXED_WORDS..FIXED_WORDS + count).map(word).collect();
        let progress =
            Progress { began_ms: word(2), completed_ms: word(3), below: word(4), corrupt };
        is_valid.then_some(progress)
    }

    /// Writes in place, so that it needs no free space after the first time.
    pub(super) fn write(&self, files: &Files) -> Result<()> {
        let count = self.corrupt.len() as u64;
        let fixed = [0, files.log_id, self.began_ms, self.completed_ms, self.below, count];
        let words = fixed.iter().chain(&self.corrupt);
        let mut bytes: Vec<u8> = words.flat_map(|word| word.to_le_bytes()).collect();
        bytes.resize(LEN, 0);
        let checksum = crc32c::crc32c(&bytes[8..]);
        bytes[..4].copy_from_slice(&checksum.to_le_bytes());
        let path = files.dir.join(PROGRESS_FILE);
        let file = match files.open(&path, OpenMode::Write) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                files.open(&path, OpenMode::Create)
            }
            file => file,
        };
        file?.write_durable(&bytes, 0)
    }
}

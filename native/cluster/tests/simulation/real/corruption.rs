//! Flips bits in the files of real stores.

use std::ffi::OsString;
use std::path::Path;

use fastrand::Rng;
use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};

use super::{CHECKPOINT_PREFIX, SEGMENT_PREFIX, SEGMENT_SHIFT};
use crate::disk::read_files;
use crate::store::Store;

/// Bytes by which a flip is recognized, also in a copy of its file.
const CONTEXT_BYTES: usize = 32;
/// The place of `durable_before` in a frame's header; see the engine's FORMAT.md.
const DURABLE_BEFORE_OFFSET: usize = 24;

/// A bit that has been flipped.
pub struct Flip {
    file: OsString,
    offset: u64,
    mask: u8,
    /// The corrupt byte and those after it.
    context: Vec<u8>,
}

impl Flip {
    /// Flips a bit in a segment, a checkpoint or the list of segments, if there is any.
    ///
    /// The last frames of the log are spared: unless a later frame states that they were durable,
    /// the format cannot tell their corruption from a torn write.
    pub fn inject(io: &SimIo, dir: &Path, store: &Store, rng: &mut Rng) -> Option<Flip> {
        let header = store.engine.read_frame(store.frame(store.commit)?)?;
        let durable = u64::from_le_bytes(*header[DURABLE_BEFORE_OFFSET..].first_chunk()?);
        let exposed = |(file, bytes): (std::path::PathBuf, Vec<u8>)| {
            let name = file.to_str()?;
            let max = match name.strip_prefix(SEGMENT_PREFIX) {
                Some(id) => {
                    durable.checked_sub(u64::from_str_radix(id, 16).ok()? << SEGMENT_SHIFT)?
                }
                None if name.starts_with("merged-") || name.starts_with(CHECKPOINT_PREFIX) => {
                    u64::MAX
                }
                None => (name == "SEGMENTS").then_some(u64::MAX)?,
            };
            // Most zeros are padding.
            let offsets = (0..max.min(bytes.len() as u64) as usize).filter(|at| bytes[*at] != 0);
            let offset = rng.choice(offsets.collect::<Vec<_>>())?;
            let (mask, end) = (1 << rng.u8(..8), bytes.len().min(offset + CONTEXT_BYTES));
            let mut context = bytes[offset..end].to_vec();
            context[0] ^= mask;
            Some(Flip { file: file.into(), offset: offset as u64, mask, context })
        };
        let flips: Vec<Flip> =
            read_files(&io.snapshot(), dir).into_iter().filter_map(exposed).collect();
        let flip = rng.choice(flips)?;
        log::debug!("{:?} is corrupted at {}", flip.file, flip.offset);
        io.corrupt(&dir.join(&flip.file), flip.offset, flip.mask).ok().map(|()| flip)
    }

    /// Restores the bit if the store in `dir` has it flipped, and returns whether it had.
    pub fn undo(&self, io: &SimIo, dir: &Path) -> bool {
        let (path, mut found) = (dir.join(&self.file), vec![0; self.context.len()]);
        let file = io.open(&path, OpenMode::Read);
        file.and_then(|file| file.read_exact_at(&mut found, self.offset)).is_ok()
            && found == self.context
            && io.corrupt(&path, self.offset, self.mask).is_ok()
    }
}

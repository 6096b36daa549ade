//! Reads single frames of the log, from memory or from disk.

use std::io::{Error, ErrorKind, Result as IoResult};
use std::ops::Range;

use crossbeam_epoch as epoch;
use ferric_io::is_loss;

use crate::engine::Engine;
use crate::format::error::Corruption;
use crate::format::record::frame;
use crate::format::segment_reader::verify_frames;
use crate::log::replication::FrameInfo;
use crate::maintenance::scrub::VerifyError;

impl Engine {
    /// The bytes of a frame.
    ///
    /// # Errors
    /// `NotFound` if compaction has removed it; `InvalidData` if it is corrupt on disk, which
    /// [`Engine::corruption`] lists from then on; otherwise the I/O error.
    pub fn read_frame(&self, frame: &FrameInfo) -> IoResult<Vec<u8>> {
        let mut bytes = Vec::with_capacity(frame.len as usize);
        self.read_frame_part(frame, 0..frame.len as usize, &mut bytes)?;
        Ok(bytes)
    }

    /// Adds some of a frame's bytes to `out`. A frame that comes from disk is verified before its
    /// last part is returned, so a corrupt one is never read whole.
    ///
    /// # Errors
    /// As [`Engine::read_frame`].
    pub fn read_frame_part(
        &self,
        frame: &FrameInfo,
        part: Range<usize>,
        out: &mut Vec<u8>,
    ) -> IoResult<()> {
        assert!(part.start <= part.end && part.end <= frame.len as usize, "a part of the frame");
        let segments = &self.core().log.segments;
        let guard = epoch::pin();
        if let Some(at) = segments.at(frame.address, &guard) {
            // SAFETY: a segment's memory is contiguous and is released from its start. So the whole
            // frame is present if its first byte is, and `guard` keeps it alive. The frame was
            // handed to the committer, so it is no longer written to.
            let bytes = unsafe { std::slice::from_raw_parts(at, frame.len as usize) };
            out.extend_from_slice(&bytes[part]);
            return Ok(());
        }
        drop(guard);
        let place = segments.on_disk(frame.address);
        let place = place.ok_or_else(|| Error::from(ErrorKind::NotFound))?;
        let (at, log_id) = (out.len(), self.core().storage.log_id());
        out.resize(at + part.len(), 0);
        let offset = place.offset + part.start as u64;
        let is_last = part.end == frame.len as usize;
        let verified = match place.file.read_exact_at(&mut out[at..], offset) {
            Err(error) if is_loss(&error) => Err((offset, error.to_string())),
            Err(error) => return Err(error),
            Ok(()) if part.start == 0 && is_last => frame::read(&out[at..], log_id, frame.address)
                .map(drop)
                .map_err(|what| (offset, what.into())),
            // Reject known corruption at the first part, to avoid resending all but the last.
            Ok(()) if is_last || part.start == 0 && self.core().is_corrupt_at(frame.address) => {
                let file = place.file.opened()?.unwrap_or(place.file);
                let (start, end) = (frame.address - place.offset, place.offset + frame.len);
                verify_frames(&*file, end, log_id, start, place.offset, Some(end))
            }
            Ok(()) => Ok(()),
        };
        verified.map_err(|(offset, what)| {
            out.truncate(at);
            let file = self.files().path_of((frame.address - place.offset) / segments.size());
            let corruption = Corruption { file, offset, what };
            self.report_corruption(corruption.clone());
            VerifyError::from(corruption).into()
        })
    }
}

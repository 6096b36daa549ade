//! Reads committed frames in order, from memory or from disk.

use std::io::ErrorKind;

use ferric_io::is_loss;

use crate::Lsn;
use crate::engine::Engine;
use crate::format::address::is_in_log;
use crate::format::record::frame::{BLOCK, Frame, HEADER};
use crate::format::timeline::LogPosition;
use crate::log::replication::FrameInfo;
use crate::store::seal::expected_end;

/// Why frames could not be read.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// Compaction has removed them.
    #[error("compaction has removed this part of the log")]
    Compacted,
    /// The position is not one of this log, or the frame there is corrupt.
    #[error("{0}")]
    Invalid(String),
    /// An I/O error that may be transient.
    #[error("reading the log: {0}")]
    Io(std::io::Error),
}

impl From<std::io::Error> for LogError {
    fn from(error: std::io::Error) -> LogError {
        match error.kind() {
            ErrorKind::NotFound => LogError::Compacted,
            ErrorKind::InvalidData => LogError::Invalid(error.to_string()),
            _ if is_loss(&error) => LogError::Invalid(error.to_string()),
            _ => LogError::Io(error),
        }
    }
}

impl Engine {
    /// The end of the committed frames.
    pub fn committed(&self) -> LogPosition {
        let mark = self.core().log.mark();
        LogPosition { frame: mark.number, address: mark.position }
    }

    /// Appends the committed frames from `from` on to `out`, without their padding, until it has
    /// appended `max_bytes` or more. Returns the position after them. May wait for the disk.
    ///
    /// # Errors
    /// The first frame cannot be read. A later one only ends the result.
    pub fn read_log(
        &self,
        from: LogPosition,
        max_bytes: usize,
        out: &mut Vec<u8>,
    ) -> Result<LogPosition, LogError> {
        self.read_log_within(from, max_bytes, out, &mut |_| true)
    }

    /// Like [`Engine::read_log`], but ends before a frame unless `may_grow` allows the length that
    /// `out` would have with it.
    ///
    /// # Errors
    /// The first frame cannot be read.
    pub fn read_log_within(
        &self,
        from: LogPosition,
        max_bytes: usize,
        out: &mut Vec<u8>,
        may_grow: &mut dyn FnMut(u64) -> bool,
    ) -> Result<LogPosition, LogError> {
        let (committed, limit) = (self.committed(), out.len().saturating_add(max_bytes));
        let (mut at, mut segment_end) = (from, 0);
        while at.frame < committed.frame && out.len() < limit {
            let len = out.len();
            let read = self.header_at(at, committed, &mut segment_end).and_then(|frame| {
                if !may_grow(len as u64 + frame.len) {
                    return Ok(None);
                }
                self.read_frame_part(&FrameInfo::of(&frame), 0..frame.len as usize, out)?;
                Ok(Some(frame.end()))
            });
            match read {
                Ok(Some(address)) => at = LogPosition { frame: at.frame + 1, address },
                Ok(None) => break,
                Err(error) => {
                    out.truncate(len);
                    return if at == from { Err(error) } else { Ok(at) };
                }
            }
        }
        Ok(at)
    }

    /// The header of the frame at `at`. `segment_end` remembers where the frames of its segment
    /// end.
    fn header_at(
        &self,
        at: LogPosition,
        committed: LogPosition,
        segment_end: &mut Lsn,
    ) -> Result<Frame, LogError> {
        let mut address = at.address;
        if address >= *segment_end {
            (address, *segment_end) = self.next_frames(address, committed)?;
        }
        match self.read_header(address, *segment_end)? {
            frame if frame.number == at.frame => Ok(frame),
            frame if frame.number > at.frame && address != at.address => Err(LogError::Compacted),
            _ => Err(LogError::Invalid(format!("frame {} is not at address {address}", at.frame))),
        }
    }

    /// Where the first committed frame from `address` on begins, and where the frames of its
    /// segment end. Headers do not show the end: a follower's segment may have discarded frames
    /// after its last one.
    fn next_frames(
        &self,
        mut address: Lsn,
        committed: LogPosition,
    ) -> Result<(Lsn, Lsn), LogError> {
        let segments = &self.core().log.segments;
        if address > committed.address || !address.is_multiple_of(BLOCK) {
            return Err(LogError::Invalid(format!("no committed frame is at address {address}")));
        }
        while let Some(state) = segments.at_or_after(address) {
            let (start, len) = (segments.start(state.number), segments.size() * state.span as u64);
            address = address.max(start + BLOCK);
            if !is_in_log(start) || address >= committed.address {
                break;
            }
            let end = match state.summary {
                Some(summary) => summary.end,
                None => expected_end(segments, state.number, len)?.unwrap_or(start + len),
            };
            if address < end {
                return Ok((address, end.min(committed.address)));
            }
            address = start + len;
        }
        Err(LogError::Compacted)
    }

    /// The header at `address`, in a segment whose committed frames end at `end`.
    fn read_header(&self, address: Lsn, end: Lsn) -> Result<Frame, LogError> {
        let (core, mut bytes) = (self.core(), [0; HEADER as usize]);
        let guard = crossbeam_epoch::pin();
        if let Some(at) = core.log.segments.at(address, &guard) {
            // SAFETY: the address begins a block below the end of the segment's committed frames,
            // so the block is in the segment's memory, which `guard` keeps, and is never written.
            unsafe { std::ptr::copy_nonoverlapping(at, bytes.as_mut_ptr(), bytes.len()) };
        } else {
            drop(guard);
            let place = core.log.segments.on_disk(address).ok_or(LogError::Compacted)?;
            place.file.read_exact_at(&mut bytes, place.offset)?;
        }
        let frame = Frame::decode(&bytes, core.storage.log_id(), address);
        frame
            .filter(|frame| frame.len <= end - address)
            .ok_or_else(|| LogError::Invalid(format!("no intact frame is at address {address}")))
    }
}

//! Chunks: consecutive frames of the log, or a gap in their place.

use ferric_engine::Format;
use ferric_engine::history::{LogFrame, LogPosition, frames};

use super::codec::{Decoder, ENVELOPE_BYTES, Encoder, compress, decompress};
use crate::{Error, Result};

const MAGIC: &[u8; 8] = b"FRCACHNK";
/// The length of a chunk's header.
pub(super) const HEADER_BYTES: usize = ENVELOPE_BYTES + 15 * 8;

/// The number of databases takes the low bits of a header field, and the writer's ID the rest.
const SPACES_BITS: u32 = 16;
/// The bits of a writer's ID.
pub(super) const WRITER_MASK: u64 = u64::MAX >> SPACES_BITS;

/// Frames store their time modulo 194 days. Looking this far back from the uploader's clock dates
/// those of the last 193 days correctly, and those of a leader whose clock is up to a day ahead.
const MIDDLE_AGE_MS: u64 = 96 * 86_400_000;

/// A chunk's metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ChunkHeader {
    /// The first frame since the last gap. The chunk continues only snapshots from that frame on.
    pub run: u64,
    /// The positions before the first frame and after the last.
    pub from: LogPosition,
    pub to: LogPosition,
    /// The address and fingerprint of its last frame.
    pub last_address: u64,
    pub last_fingerprint: u64,
    /// See [`digest`].
    pub digest: u64,
    /// The uploader's clock.
    pub clock_ms: u64,
    /// The time of its last frame.
    pub last_ms: u64,
    /// Every frame committed before this time is in this chunk or an earlier one.
    pub complete_ms: u64,
    /// The time of the timeline's last frame so far that has changed data, or 0.
    pub changed_ms: u64,
    /// The number of databases of the uploader.
    pub spaces: u16,
    /// See [`super::Epoch::writer_id`].
    pub writer: u64,
    /// Length of the frames, and checksum of their compressed form.
    pub len: u64,
    pub crc: u64,
}

/// A hash of the frames in `bytes` that is the same on every replica.
pub(crate) fn digest(bytes: &[u8]) -> u64 {
    frames(bytes).fold(0, |sum, frame| sum.rotate_left(5).wrapping_add(frame.fingerprint()))
}

/// The time at which a frame was written, given that it is uploaded at `clock_ms`.
pub(crate) fn frame_time_ms(frame: &LogFrame<'_>, clock_ms: u64) -> u64 {
    let near_ms = clock_ms.saturating_sub(MIDDLE_AGE_MS);
    frame.time_ms(near_ms).unwrap_or(clock_ms)
}

impl ChunkHeader {
    /// Whether it has no frames, and only says where the next run begins.
    pub(crate) fn is_gap(&self) -> bool {
        self.len == 0
    }

    /// Completes the header from the frames, and returns the object.
    pub(crate) fn encode(&mut self, bytes: &[u8]) -> Result<Vec<u8>> {
        let mut format = Format::V4;
        for frame in frames(bytes) {
            format = format.max(frame.format());
            (self.last_address, self.last_fingerprint) = (frame.address(), frame.fingerprint());
            self.last_ms = frame_time_ms(&frame, self.clock_ms);
            if frame.changes_data() {
                self.changed_ms = self.last_ms;
            }
        }
        let mut object = compress(bytes)?;
        (self.digest, self.len) = (digest(bytes), bytes.len() as u64);
        self.crc = crc32c::crc32c(&object).into();
        self.complete_ms = self.complete_ms.max(self.last_ms.min(self.clock_ms));
        let header = Encoder::for_format(MAGIC, format)
            .numbers([self.run])
            .position(self.from)
            .position(self.to)
            .numbers([self.last_address, self.last_fingerprint, self.digest])
            .numbers([self.clock_ms, self.last_ms, self.complete_ms, self.changed_ms])
            .numbers([u64::from(self.spaces) | self.writer << SPACES_BITS, self.len, self.crc])
            .finish();
        // In place, because a frame can be as large as the memory allows.
        object.splice(..0, header);
        Ok(object)
    }

    /// Reads the header of the chunk that is named for the frame `first`.
    pub(super) fn decode(name: &str, first: u64, object: &[u8]) -> Result<ChunkHeader> {
        let mut input = Decoder::new(name, MAGIC, object.get(..HEADER_BYTES).unwrap_or(object))?;
        let mut header = ChunkHeader {
            run: input.number()?,
            from: input.position()?,
            to: input.position()?,
            last_address: input.number()?,
            last_fingerprint: input.number()?,
            digest: input.number()?,
            clock_ms: input.number()?,
            last_ms: input.number()?,
            complete_ms: input.number()?,
            changed_ms: input.number()?,
            ..ChunkHeader::default()
        };
        let uploader = input.number()?;
        (header.spaces, header.writer) = (uploader as u16, uploader >> SPACES_BITS);
        (header.len, header.crc) = (input.number()?, input.number()?);
        if header.from.frame != first || header.to.frame <= first {
            return Err(Error::damaged(name, "its frames do not match its name"));
        }
        Ok(header)
    }
}

/// A chunk that has been verified.
pub(crate) struct Chunk {
    pub name: String,
    pub header: ChunkHeader,
    pub bytes: Vec<u8>,
    /// The upload time by the bucket's clock. Only a restore fills it in.
    pub uploaded_ms: u64,
}

impl Chunk {
    pub(super) fn decode(name: String, first: u64, object: &[u8]) -> Result<Chunk> {
        let header = ChunkHeader::decode(&name, first, object)?;
        let bytes = decompress(&name, &object[HEADER_BYTES..], header.crc, header.len)?;
        if digest(&bytes) != header.digest {
            return Err(Error::damaged(&name, "its frames do not match its header"));
        }
        Ok(Chunk { name, header, bytes, uploaded_ms: 0 })
    }
}

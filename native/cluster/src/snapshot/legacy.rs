//! The `copy` protocol of the previous release, which has no checksums and cannot resume. Files
//! are still verified before they are sent, and before they are installed.
//!
//! The sender writes the number and term of a frame that the snapshot contains; then each file as
//! the length of its name, the name, its length and its bytes; and a name of length 0. One byte
//! comes back if the snapshot has been installed.

use std::io::{Read, Write};

use ferric_consensus::FrameId;

use super::partial::Partial;
use super::protocol::{CHUNK, chunks, decode_frame, encode_frame, set_timeouts};
use super::source::Source;
use super::throttle::Throttle;
use super::{Error, Progress, Result, Sent};
use crate::stream::Stream;

pub(super) fn send(
    stream: &mut Stream,
    source: &Source,
    last: FrameId,
    progress: Progress<'_>,
) -> Result<Sent> {
    set_timeouts(stream)?;
    stream.write_all(&encode_frame(last))?;
    let mut sent = Sent { total: source.total(), transferred: 0 };
    let (mut buffer, mut throttle) = (vec![0; CHUNK], Throttle::new());
    for (name, len) in &source.files {
        let file = throttle.measure(|| source.verify(name, *len))?;
        let name_len = (name.len() as u16).to_le_bytes();
        stream.write_all(&[&name_len[..], name.as_bytes(), &file.len.to_le_bytes()].concat())?;
        for (at, len) in chunks(file.len) {
            throttle.measure(|| file.read(&mut buffer[..len], at))?;
            stream.write_all(&buffer[..len])?;
            sent.transferred += len as u64;
            progress(sent.transferred, sent.total);
            throttle.pause(len);
        }
        source.release(file);
    }
    stream.write_all(&0u16.to_le_bytes())?;
    stream.read_exact(&mut [0])?;
    Ok(sent)
}

/// Fills `partial` from scratch, verifies it, and returns a frame that it contains.
pub(super) fn receive(stream: &mut Stream, partial: &Partial) -> Result<FrameId> {
    set_timeouts(stream)?;
    partial.reset()?;
    let last = decode_frame(read(stream)?);
    let mut buffer = vec![0; CHUNK];
    while let name_len @ 1.. = usize::from(u16::from_le_bytes(read(stream)?)) {
        stream.read_exact(&mut buffer[..name_len])?;
        let name = std::str::from_utf8(&buffer[..name_len]).map_err(|_| Error::InvalidName)?;
        let len = u64::from_le_bytes(read(stream)?);
        let (mut file, _) = partial.open(name, len)?;
        for (at, len) in chunks(len) {
            stream.read_exact(&mut buffer[..len])?;
            file.write(&buffer[..len], at)?;
        }
        file.sync()?;
    }
    partial.verify()?;
    Ok(last)
}

pub(super) fn confirm(stream: &mut Stream) -> Result<()> {
    Ok(stream.write_all(&[1])?)
}

fn read<const N: usize>(stream: &mut Stream) -> Result<[u8; N]> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes)?;
    Ok(bytes)
}

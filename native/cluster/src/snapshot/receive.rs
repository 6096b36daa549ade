//! The receiver's side of [`super::protocol`].

use std::collections::HashMap;
use std::sync::Arc;

use ferric_engine::io::File;

use super::offload::Offload;
use super::partial::{Partial, PartialFile};
use super::protocol::{Channel, Digest, Kind, chunks, digest};
use super::{Error, Result};

/// The receiver's existing copy of a file.
enum Stored {
    Local(PartialFile),
    /// An earlier attempt has moved it to the cloud tier.
    Remote(Arc<dyn File>),
}

/// Completes `partial` and verifies it.
pub(super) fn receive(
    channel: &mut Channel<'_>,
    partial: &Partial,
    offload: &Offload,
) -> Result<()> {
    let files: Vec<(String, u64)> =
        serde_json::from_slice(channel.expect(Kind::Files)?).map_err(|_| Error::Malformed)?;
    let total = files.iter().try_fold(0u64, |sum, (_, len)| sum.checked_add(*len));
    let total = total.ok_or(Error::Malformed)?;
    let offloads = offload.begin(partial.dir(), &files, total);
    let present = channel.working(total, || partial.prepare(&files, offloads))?;
    let present = present
        .into_iter()
        .zip(&files)
        .map(|(is_local, (name, _))| u8::from(is_local || offload.has(&partial.dir().join(name))));
    channel.send(Kind::Present, &present.collect::<Vec<_>>())?;

    let mut awaited: HashMap<String, u64> = files.into_iter().collect();
    while let (Kind::File, payload) = channel.receive(&[Kind::File, Kind::Finish])? {
        let (name, len): (String, u64) =
            serde_json::from_slice(payload).map_err(|_| Error::Malformed)?;
        if awaited.remove(&name).is_none_or(|listed| len > listed) {
            return Err(Error::Malformed);
        }
        let path = partial.dir().join(&name);
        let copy = match offload.find(&path, len) {
            Some((file, digests)) => (Stored::Remote(file), digests),
            None => channel
                .working(len, || partial.open(&name, len))
                .map(|(file, digests)| (Stored::Local(file), digests))?,
        };
        if let (Stored::Local(mut file), digests) =
            receive_file(channel, partial, (&name, len), copy)?
        {
            // Sync even if nothing was written: an earlier attempt may have ended before its sync.
            channel.working(len, || file.sync())?;
            if offloads {
                channel.working(len, || offload.take(path, len, digests))?;
            }
        }
    }
    if !awaited.is_empty() {
        return Err(Error::Malformed);
    }
    // The corruption may be in a stub, so the next attempt receives the offloaded files again.
    channel.working(total, || partial.verify().inspect_err(|_| offload.release()))
}

/// Brings `copy`, whose chunks have the digests `kept`, up to date. Returns it with its new
/// digests.
fn receive_file(
    channel: &mut Channel<'_>,
    partial: &Partial,
    (name, len): (&str, u64),
    (mut copy, kept): (Stored, Vec<Digest>),
) -> Result<(Stored, Vec<Digest>)> {
    channel.send(Kind::Digests, kept.as_flattened())?;
    let mut digests = Vec::new();
    for (index, (at, chunk_len)) in chunks(len).enumerate() {
        digests.push(match channel.receive(&[Kind::Data, Kind::Keep])? {
            (Kind::Data, data) if data.len() == chunk_len => {
                let mut file = match copy {
                    Stored::Local(file) => file,
                    Stored::Remote(remote) => partial.replace(name, &*remote)?,
                };
                file.write(data, at)?;
                copy = Stored::Local(file);
                digest(data)
            }
            (Kind::Keep, _) => *kept.get(index).ok_or(Error::Malformed)?,
            _ => return Err(Error::Malformed),
        });
    }
    if channel.expect(Kind::End)? != digest(digests.as_flattened()) {
        return Err(Error::Checksum(name.to_owned()));
    }
    Ok((copy, digests))
}

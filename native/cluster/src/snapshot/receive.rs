//! The receiver's side of [`super::protocol`].

use std::collections::HashMap;

use super::offload::Offload;
use super::partial::Partial;
use super::protocol::{Channel, Kind, chunks, digest};
use super::{Error, Result};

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
    let offloads = offload.begin(partial.dir(), total);
    let present = channel.working(total, || partial.prepare(&files, offloads))?;
    channel.send(Kind::Present, &present.into_iter().map(u8::from).collect::<Vec<_>>())?;

    let mut awaited: HashMap<String, u64> = files.into_iter().collect();
    while let (Kind::File, payload) = channel.receive(&[Kind::File, Kind::Finish])? {
        let (name, len): (String, u64) =
            serde_json::from_slice(payload).map_err(|_| Error::Malformed)?;
        if awaited.remove(&name).is_none_or(|listed| len > listed) {
            return Err(Error::Malformed);
        }
        receive_file(channel, partial, &name, len)?;
        if offloads {
            channel.working(len, || offload.take(&partial.dir().join(&name)))?;
        }
    }
    if !awaited.is_empty() {
        return Err(Error::Malformed);
    }
    channel.working(total, || partial.verify())
}

fn receive_file(channel: &mut Channel<'_>, partial: &Partial, name: &str, len: u64) -> Result<()> {
    let (mut file, kept) = channel.working(len, || partial.open(name, len))?;
    channel.send(Kind::Digests, kept.as_flattened())?;
    let mut digests = Vec::new();
    for (index, (at, len)) in chunks(len).enumerate() {
        digests.push(match channel.receive(&[Kind::Data, Kind::Keep])? {
            (Kind::Data, data) if data.len() == len => {
                file.write(data, at)?;
                digest(data)
            }
            (Kind::Keep, _) => *kept.get(index).ok_or(Error::Malformed)?,
            _ => return Err(Error::Malformed),
        });
    }
    if channel.expect(Kind::End)? != digest(digests.as_flattened()) {
        return Err(Error::Checksum(name.to_owned()));
    }
    // Also if nothing was written: an earlier attempt may have ended before its sync.
    channel.working(len, || file.sync())
}

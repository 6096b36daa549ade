//! The sender's side of [`super::protocol`].

use serde_json::json;

use super::protocol::{CHUNK, Channel, Digest, Kind, chunks, digest};
use super::source::Source;
use super::throttle::Throttle;
use super::{Error, Progress, Result, Sent};

/// Sends the files, and waits until they have been installed.
pub(super) fn send(
    channel: &mut Channel<'_>,
    source: &Source,
    progress: Progress<'_>,
) -> Result<Sent> {
    channel.send(Kind::Files, json!(source.files).to_string().as_bytes())?;
    let present = channel.expect(Kind::Present)?.to_vec();
    if present.len() != source.files.len() {
        return Err(Error::Malformed);
    }
    // Missing files first: a link that keeps breaking must not spend its time on comparisons.
    let mut files: Vec<_> = source.files.iter().zip(present).collect();
    files.sort_by_key(|(_, present)| *present);

    let mut sent = Sent { total: source.total(), transferred: 0 };
    let (mut buffer, mut throttle, mut done) = (vec![0; CHUNK], Throttle::new(), 0);
    progress(done, sent.total);
    for ((name, len), _) in files {
        let file = channel.working(*len, || throttle.measure(|| source.verify(name, *len)))?;
        channel.send(Kind::File, json!((name, file.len)).to_string().as_bytes())?;
        let theirs: Vec<Digest> = channel.expect(Kind::Digests)?.as_chunks().0.to_vec();
        let mut ours = Vec::new();
        for (index, (at, len)) in chunks(file.len).enumerate() {
            let chunk = &mut buffer[..len];
            ours.push(throttle.measure(|| file.read(chunk, at).map(|()| digest(chunk)))?);
            let is_needed = theirs.get(index) != ours.last();
            let (kind, data) =
                if is_needed { (Kind::Data, &*chunk) } else { (Kind::Keep, &[][..]) };
            channel.send(kind, data)?;
            sent.transferred += data.len() as u64;
            progress(done + at + len as u64, sent.total);
            throttle.pause(data.len());
        }
        channel.send(Kind::End, &digest(ours.as_flattened()))?;
        source.release(file);
        done += len;
    }
    progress(done, sent.total);
    channel.send(Kind::Finish, &[])?;
    channel.expect(Kind::Installed)?;
    Ok(sent)
}

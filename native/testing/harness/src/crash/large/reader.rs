//! A reader that records the values it sees, because they must survive a crash.

use ferric_resp::Value;

use super::op;
use super::value;
use crate::client::{Client, ClientError, encode};
use crate::crash::load::Load;
use crate::rng::Rng;
use crate::text::quote;

/// Maximum number of keys requested at once.
const MAX_DEPTH: u64 = 24;

/// Reads the keys of all writers (`keys` each) until the server is gone or the load is stopped.
///
/// # Errors
/// A value that no writer wrote, or a closed connection, before the load was stopped.
pub(super) fn read(load: &Load, keys: op::Index, mut rng: Rng) -> Result<(), String> {
    let mut client = match Client::connect(load.port) {
        Ok(client) => client,
        Err(_) if load.is_stopped() => return Ok(()),
        Err(error) => return Err(format!("reader: no connection: {error}")),
    };
    while !load.is_stopped() {
        match exchange(&mut client, load, keys, &mut rng) {
            Ok(None) => {}
            Ok(Some(_)) | Err(ClientError::Closed) if load.is_stopped() => return Ok(()),
            Ok(Some(wrong)) => return Err(wrong),
            Err(error) => return Err(format!("reader: {error}")),
        }
    }
    Ok(())
}

/// Reads some keys, by one MGET or by many GETs. Returns a description of the first wrong reply.
fn exchange(
    client: &mut Client,
    load: &Load,
    keys: op::Index,
    rng: &mut Rng,
) -> Result<Option<String>, ClientError> {
    let mut names = Vec::new();
    for _ in 0..rng.between(1, MAX_DEPTH) {
        let writer = rng.below(load.writers as u64) as usize;
        names.push((writer, op::key(writer, op::any(rng, keys))));
    }
    let values = if rng.chance(50) { mget(client, &names)? } else { gets(client, &names)? };
    for ((writer, name), value) in names.iter().zip(&values) {
        if let Err(wrong) = note(load, *writer, value) {
            return Ok(Some(format!("a reader of {}: {wrong}", quote(name))));
        }
    }
    Ok(None)
}

type Named = (usize, Vec<u8>);

fn mget(client: &mut Client, names: &[Named]) -> Result<Vec<Value>, ClientError> {
    let words = names.iter().map(|(_, name)| name.as_slice());
    let words: Vec<&[u8]> = std::iter::once(&b"MGET"[..]).chain(words).collect();
    match client.call(&words)? {
        Value::Array(values) if values.len() == names.len() => Ok(values),
        // The caller reports the unexpected reply.
        other => Ok(vec![other]),
    }
}

fn gets(client: &mut Client, names: &[Named]) -> Result<Vec<Value>, ClientError> {
    let mut request = Vec::new();
    names.iter().for_each(|(_, name)| encode(&mut request, &[b"GET", name.as_slice()]));
    client.send(&request)?;
    names.iter().map(|_| Ok(client.reply()?.value)).collect()
}

/// Validates a reply and records the writes that it shows.
fn note(load: &Load, writer: usize, reply: &Value) -> Result<(), String> {
    match reply {
        Value::Null => Ok(()),
        Value::Bulk(bytes) => {
            let origin = value::parse(bytes).map_err(|wrong| format!("damaged value: {wrong}"))?;
            if origin.writer != writer {
                return Err(format!("it was shown a value of writer {}", origin.writer));
            }
            // RENAME and COPY keep old numbers; the newest chunk is the one that must survive.
            origin.chunks.iter().for_each(|sequence| load.show(writer, *sequence));
            Ok(())
        }
        other => Err(format!("it was answered with {other:?}")),
    }
}

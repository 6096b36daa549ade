//! `SKIPINITIALSCAN`: an index that begins with the writes after its creation.
//!
//! `FT.CREATE` writes a *mark* together with the definition: a reserved key with a position of the
//! log shortly before itself. Every node's build reads the log from there, and takes the keys that
//! change after the mark. A build that finds no mark, or no longer that part of the log, scans the
//! database. Marks are not copied to other stores, whose logs have the keys in another order.

use ferric_commands::Fault;
use ferric_engine::feed::{FeedError, Position, Reader, Stored};
use ferric_engine::{Engine, Meta};
use ferric_values::string;

use super::documents::{self, retry_until_loaded};

/// A mark expires, so that nothing has to remove it. By then the index has been saved.
const LIFETIME_MS: u64 = 24 * 60 * 60 * 1000;

/// The reserved key of the mark of the index with this ID.
pub(super) fn key(id: u64) -> Vec<u8> {
    format!("search creation {id:016x}").into_bytes()
}

/// The metadata and value of a mark that is about to be written. No shard may be locked.
pub(super) fn mark(engine: &Engine, now_ms: u64) -> Result<(Meta, Vec<u8>), Fault> {
    let position = engine.feed_position(0, true);
    let position = position.map_err(|error| format!("ERR cannot read the log: {error}"))?;
    let mut value = Vec::new();
    position.encode(&mut value);
    Ok((string::meta(now_ms + LIFETIME_MS), value))
}

/// The position in the mark of an index, if it has one.
pub(super) fn position(engine: &Engine, id: u64) -> Result<Option<Position>, Fault> {
    let name = key(id);
    retry_until_loaded(&mut documents::enter(engine, 0), |access| {
        let key = access.reserved_key(&name);
        let mut locked = access.acquire(&key)?;
        Ok(locked.get(&key)?.and_then(|entry| Position::decode(&entry.image())))
    })
}

/// Reads up to the mark of an index, or about `max_bytes`. Returns whether it has passed the mark.
pub(super) fn seek(
    engine: &Engine,
    reader: &mut Reader<'_>,
    id: u64,
    max_bytes: u64,
) -> Result<bool, FeedError> {
    let name = key(id);
    while reader.work() < max_bytes {
        match reader.read_stored()? {
            // The mark is committed, so this is another log.
            None => return Err(FeedError::Diverged),
            Some(Stored::Replaced { space, key })
                if space == engine.reserved_space() && key == name =>
            {
                return Ok(true);
            }
            Some(_) => {}
        }
    }
    Ok(false)
}

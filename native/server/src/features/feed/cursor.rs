//! Cursors as clients see them.
//!
//! A cursor is a signature, a timeline, a flag and a position, in hexadecimal. The signature's key
//! is the store's secret identity. It rejects mistyped cursors and those of other stores, and it
//! keeps a client from pointing a reader into the middle of a record.

use ferric_commands::{Fault, Rerun};
use ferric_engine::Engine;
use ferric_engine::feed::{FeedError, Position};
use ferric_engine::history::Timeline;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

const SIGNATURE_BYTES: usize = 8;
/// More than a cursor takes with every database flushed.
const MAX_CURSOR_BYTES: usize = 2 << 20;

const INVALID: Fault = Fault::error("ERR invalid cursor");
const FOREIGN: Fault =
    Fault::error("NOCURSOR the cursor belongs to another store, or has been altered");
const DIVERGED: Fault = Fault::error(
    "NOCURSOR the cursor belongs to another history of this store, as from before a restore or a \
     forced recovery, or to another group",
);
const EXPIRED: Fault =
    Fault::error("NOCURSOR the cursor has expired: the changes after it are no longer kept");

/// The position at which a consumer resumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    pub timeline: Timeline,
    /// Events of the current frame have been returned, so its commit marker is still due.
    pub owes_sync: bool,
    pub position: Position,
}

impl Cursor {
    /// Parses a cursor that the store itself saved, without verifying it.
    pub(super) fn of_stored(text: &[u8]) -> Option<Cursor> {
        Cursor::decode(from_hex(text)?.get(SIGNATURE_BYTES..)?)
    }

    fn decode(body: &[u8]) -> Option<Cursor> {
        let (timeline, rest) = body.split_first_chunk()?;
        let (flag, position) = rest.split_first()?;
        let (timeline, position) =
            (Timeline(u64::from_le_bytes(*timeline)), Position::decode(position)?);
        Some(Cursor { timeline, owes_sync: *flag != 0, position })
    }
}

/// Signs the cursors of one store and timeline.
pub struct Signer {
    keyed: Sha256,
    pub timeline: Timeline,
}

impl Signer {
    pub fn of(engine: &Engine) -> Signer {
        let keyed = Sha256::new().chain_update(engine.identity().to_bytes());
        Signer { keyed, timeline: engine.timeline() }
    }

    /// The signer of another group. All groups of a cluster have the same identity.
    pub fn for_timeline(&self, timeline: Timeline) -> Signer {
        Signer { keyed: self.keyed.clone(), timeline }
    }

    /// Returns the signed text of a cursor.
    pub fn sign(&self, position: &Position, owes_sync: bool) -> Vec<u8> {
        let mut body = self.timeline.0.to_le_bytes().to_vec();
        body.push(owes_sync.into());
        position.encode(&mut body);
        let digits = |byte: u8| [byte >> 4, byte & 15].map(|it| b"0123456789abcdef"[it as usize]);
        self.signature(&body).into_iter().chain(body).flat_map(digits).collect()
    }

    /// Decodes a client's cursor, and checks that it belongs to this store and timeline.
    pub fn verify(&self, text: &[u8]) -> Result<Cursor, Fault> {
        let bytes = from_hex(text).ok_or(INVALID)?;
        let (signature, body) = bytes.split_first_chunk::<SIGNATURE_BYTES>().ok_or(INVALID)?;
        let cursor = Cursor::decode(body).ok_or(INVALID)?;
        if !bool::from(self.signature(body).ct_eq(signature)) {
            return Err(FOREIGN);
        }
        if cursor.timeline == self.timeline { Ok(cursor) } else { Err(DIVERGED) }
    }

    fn signature(&self, body: &[u8]) -> [u8; SIGNATURE_BYTES] {
        let digest = self.keyed.clone().chain_update(body).finalize();
        std::array::from_fn(|at| digest[at])
    }
}

fn from_hex(text: &[u8]) -> Option<Vec<u8>> {
    if text.len() > MAX_CURSOR_BYTES || !text.len().is_multiple_of(2) {
        return None;
    }
    let digit = |byte: u8| char::from(byte).to_digit(16);
    text.as_chunks::<2>()
        .0
        .iter()
        .map(|pair| Some((digit(pair[0])? << 4 | digit(pair[1])?) as u8))
        .collect()
}

/// The error for the client when the archive cannot supply the frame either.
pub fn fault_of(error: FeedError) -> Fault {
    match error {
        FeedError::WouldBlock => Fault::Rerun(Rerun::Long),
        FeedError::Missing => EXPIRED,
        FeedError::Diverged => DIVERGED,
        FeedError::Corrupt(_) => format!("NOCURSOR the cursor cannot advance: {error}").into(),
        FeedError::Io(error) => format!("TRYAGAIN cannot read the log: {error}").into(),
    }
}

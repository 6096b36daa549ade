//! Which history a store's data belongs to, as its followers need to know it.
//!
//! A new or restored store has another identity or timeline. This record covers the other two ways
//! in which data is replaced. A full copy begins a *generation*. A directory that is rolled back
//! looks the same as before, but has to be started: each start or change of leader begins a *run*,
//! so an address that is written a second time belongs to another run.

use ferric_commands::{Fault, Outcome};
use ferric_engine::{Access, Engine, Key, Locked, Lsn, ReadError};
use ferric_fields::{Reader, Writer};
use ferric_runtime::random::random_u64;
use ferric_values::string;
use sha2::{Digest, Sha256};

use super::offsets;

pub const KEY: &[u8] = b"history";
/// A replication ID is this mark, 16 digits for the store's history, and 16 random ones.
pub const ID_MARK: &str = "fe771c00";
const MAX_RUNS: usize = 128;

#[derive(Clone, Default, PartialEq, Eq)]
pub struct History {
    /// 0 until a full copy has replaced the data.
    pub generation: u64,
    /// The history for which `serve-replicas` was turned on; empty if it has not been.
    pub consented: String,
    /// The ID of each run and the address at which it began, the oldest first.
    runs: Vec<(u64, Lsn)>,
    pub succession: Succession,
}

/// The last switchover to this store. Both fields are empty without one.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Succession {
    /// See [`Handover::ticket`](crate::features::replication::source::records::Handover::ticket).
    pub ticket: String,
    /// The position in this store's log at which both had the same data.
    pub cursor: String,
}

impl History {
    /// The start of this store's replication IDs.
    pub fn name(&self, engine: &Engine) -> String {
        let mut keyed = Sha256::new().chain_update(engine.identity().to_bytes());
        keyed.update(engine.timeline().0.to_le_bytes());
        // Followers of release 0.4.0 have the name without a generation.
        if self.generation != 0 {
            keyed.update(self.generation.to_le_bytes());
        }
        let digest = keyed.finalize();
        format!("{ID_MARK}{:016x}", u64::from_le_bytes(std::array::from_fn(|at| digest[at])))
    }

    pub fn has_consent(&self, engine: &Engine) -> bool {
        self.consented.is_empty() || self.consented == self.name(engine)
    }

    pub fn has_runs(&self) -> bool {
        !self.runs.is_empty()
    }

    pub fn begin_run(&mut self, address: Lsn) {
        self.runs.drain(..self.runs.len().saturating_sub(MAX_RUNS - 1));
        self.runs.push((random_u64(), address));
    }

    /// What a standby keeps as evidence of having this log up to `end`; empty if there is none.
    pub fn receipt(&self, end: Lsn) -> String {
        let run = self.runs.iter().rfind(|(_, start)| *start < end);
        run.map(|(id, _)| format!("{id:x}-{end}")).unwrap_or_default()
    }

    /// Whether this log has what the receipt was given for; `None` if that is unknown.
    pub fn confirms(&self, receipt: &str) -> Option<bool> {
        let own = self.receipt(receipt.split_once('-')?.1.parse().ok()?);
        let is_forgotten = own.is_empty() && self.runs.len() == MAX_RUNS;
        (!is_forgotten).then(|| own == receipt)
    }

    pub fn decode(bytes: &[u8]) -> History {
        let mut input = Reader(bytes);
        let mut read = || {
            Some(History {
                generation: input.number()?,
                consented: input.text()?,
                runs: input.list(|it| Some((it.number()?, it.number()?)))?,
                succession: Succession { ticket: input.text()?, cursor: input.text()? },
            })
        };
        // A corrupt record matches no follower, so that none is overwritten.
        let unknown =
            || History { generation: u64::MAX, consented: "?".into(), ..History::default() };
        read().unwrap_or_else(unknown)
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.number(self.generation).bytes(&self.consented);
        out.list(&self.runs, |out, (id, start)| _ = out.number(*id).number(*start));
        out.bytes(&self.succession.ticket).bytes(&self.succession.cursor);
        out.finish()
    }
}

pub fn read(access: &mut Access<'_>) -> Result<History, Fault> {
    let key = access.reserved_key(KEY);
    load(&mut access.acquire(&key)?, &key)
}

/// Writes the record if `edit` changes it.
pub fn update(access: &mut Access<'_>, edit: &dyn Fn(&mut History)) -> Outcome {
    let key = access.reserved_key(KEY);
    let mut locked = access.acquire(&key)?;
    let before = load(&mut locked, &key)?;
    let mut history = before.clone();
    edit(&mut history);
    if history != before {
        locked.put(&key, string::meta(0), &history.encode())?;
    }
    Ok(())
}

/// Must be part of the transaction with which a full copy first changes the data.
pub fn begin_generation(access: &mut Access<'_>, engine: &Engine) -> Outcome {
    let has_served = offsets::last_served(access)?.is_some();
    update(access, &|history| {
        // No replica can have the old data of a store that has never served one.
        let keeps_consent = !has_served && history.consented == history.name(engine);
        history.generation = random_u64().max(1);
        history.succession = Succession::default();
        if keeps_consent {
            history.consented = history.name(engine);
        }
    })
}

fn load(locked: &mut Locked<'_, '_>, key: &Key<'_>) -> Result<History, Fault> {
    match locked.peek(key) {
        Err(ReadError::Damaged) => Ok(History::decode(&[])),
        entry => Ok(entry?.map(|it| History::decode(it.value)).unwrap_or_default()),
    }
}

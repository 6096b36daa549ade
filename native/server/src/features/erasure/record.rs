//! The record of a group's latest erasure.
//!
//! The record is a reserved key, so an erasure outlasts restarts and changes of the leader, and a
//! node that was down learns of it from the log.

use ferric_commands::{Fault, Outcome};
use ferric_engine::erasure::Boundary;
use ferric_engine::{Access, Engine, Entry, ReadError};
use ferric_fields::{Reader, Writer};
use ferric_values::string;

const KEY: &[u8] = b"erasure";
/// Beyond this many reports, the oldest is dropped. Those of former members would stay for ever.
const MAX_REPORTS: usize = 64;

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Erasure {
    /// Counts the erasures of this log, from 1. Each covers all earlier ones.
    pub number: u64,
    pub started_ms: u64,
    /// The group's epoch at that time.
    pub epoch: u64,
    /// Set once the leader has prepared the log.
    pub boundary: Option<Boundary>,
    /// Slots were moving until then, and may have taken remains to another group.
    pub has_overlapped_move: bool,
    /// The leader could not remove expired data, as on a standby.
    pub has_kept_expired: bool,
    /// When the last reply that `ONCE` held at the boundary expires, or 0.
    pub once_until_ms: u64,
    pub reports: Vec<Report>,
}

/// What a node says of its own files.
#[derive(Clone, PartialEq, Eq)]
pub struct Report {
    pub node: String,
    pub state: State,
    /// What it is doing or waiting for.
    pub detail: String,
    /// When it reached [`State::Erased`], or 0.
    pub finished_ms: u64,
    /// The paths of other stores and snapshots on the node that may have older data.
    pub copies: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Running = 0,
    Waiting = 1,
    /// It has failed or waited for long. It still continues when the cause is gone.
    Blocked = 2,
    Erased = 3,
}

impl Report {
    pub fn write(out: &mut Writer, report: &Report) {
        out.bytes(&report.node).number(report.state as u8).bytes(&report.detail);
        out.number(report.finished_ms).list(&report.copies, |out, path| _ = out.bytes(path));
    }

    pub fn read(input: &mut Reader<'_>) -> Option<Report> {
        let states = [State::Running, State::Waiting, State::Blocked, State::Erased];
        Some(Report {
            node: input.text()?,
            state: *states.get(input.number::<usize>()?)?,
            detail: input.text()?,
            finished_ms: input.number()?,
            copies: input.list(Reader::text)?,
        })
    }
}

impl Erasure {
    /// Tells it from all others, also from those of a log that was salvaged or restored.
    pub fn name(&self) -> String {
        format!("{}/{}", self.number, self.started_ms)
    }

    pub fn report_of(&self, node: &str) -> Option<&Report> {
        self.reports.iter().find(|report| report.node == node)
    }

    pub fn add_report(&mut self, report: Report) {
        self.reports.retain(|known| known.node != report.node);
        self.reports.insert(0, report);
        self.reports.truncate(MAX_REPORTS);
    }

    fn encode(&self, engine: &Engine) -> Vec<u8> {
        let mut out = Writer::default();
        out.number(engine.identity().log_id()).number(self.number);
        out.number(self.started_ms).number(self.epoch);
        out.list(self.boundary.as_slice(), |out, boundary| {
            out.number(boundary.address).number(boundary.sequence).number(boundary.time_ms);
        });
        out.number(self.has_overlapped_move).number(self.has_kept_expired);
        out.number(self.once_until_ms);
        out.list(&self.reports, Report::write);
        out.finish()
    }

    fn decode(engine: &Engine, entry: Option<Entry<'_>>) -> Option<Erasure> {
        let mut input = Reader(entry?.value);
        // A salvage copies the record to another log, in which its boundary means nothing.
        input.number().filter(|log_id: &u64| *log_id == engine.identity().log_id())?;
        let boundary = |it: &mut Reader<'_>| {
            Some(Boundary { address: it.number()?, sequence: it.number()?, time_ms: it.number()? })
        };
        Some(Erasure {
            number: input.number()?,
            started_ms: input.number()?,
            epoch: input.number()?,
            boundary: input.list(boundary)?.pop(),
            has_overlapped_move: input.flag()?,
            has_kept_expired: input.flag()?,
            once_until_ms: input.number()?,
            reports: input.list(Report::read)?,
        })
    }

    /// The latest erasure, if there has been one.
    pub fn read(engine: &Engine, access: &mut Access<'_>) -> Result<Option<Erasure>, Fault> {
        let key = access.reserved_key(KEY);
        Ok(access.read(&key, true, |entry| Erasure::decode(engine, entry))?)
    }

    /// Changes the record. A corrupt one counts as absent, so that a new erasure replaces it.
    pub fn update(
        engine: &Engine,
        access: &mut Access<'_>,
        change: &mut dyn FnMut(&mut Erasure),
    ) -> Outcome {
        access.set_adds_data(false);
        let key = access.reserved_key(KEY);
        let mut locked = access.acquire(&key)?;
        let before = match locked.peek(&key) {
            Err(ReadError::Damaged) => Erasure::default(),
            entry => Erasure::decode(engine, entry?).unwrap_or_default(),
        };
        let mut after = before.clone();
        change(&mut after);
        if after != before {
            locked.put(&key, string::meta(0), &after.encode(engine))?;
        }
        Ok(())
    }
}

//! A client's cursor in a cluster of several groups. It merges the pages of one cursor in each
//! group, which the client's node relays.
//!
//! The constants are the words of that exchange. Only a node that relays sends [`RELAYED`], so one
//! of release 0.2.0 never gets a reply that it does not know.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_commands::Fault;
use ferric_engine::Engine;
use ferric_runtime::time;
use ferric_search::{MergedRun, Reply, Request};

use super::index::LiveIndex;
use super::memory::Charge;

/// The last argument of a relayed `FT.AGGREGATE` or `FT.CURSOR READ`. `FT.ALTER` does nothing with it.
pub const RELAYED: &str = "_RELAYED";
/// `FT.CURSOR READ index id SOURCES id ...` begins to merge cursors, among which is its own.
pub const SOURCES: &str = "SOURCES";
/// The reply `[FETCH, id, source, rows]` asks for the next two commands.
pub const FETCH: &str = "FETCH";
/// `FT.CURSOR READ index source ROWS rows` returns a page.
pub const ROWS: &str = "ROWS";
/// `FT.CURSOR READ index id PAGE page` delivers it, and continues the client's read.
pub const PAGE: &str = "PAGE";
/// The reply `[CLOSE, reply, source ...]` has the client's last reply, and cursors to delete.
pub const CLOSE: &str = "CLOSE";

/// A source is idle while others have the next rows. It waits this many times as long as its client
/// may, and is asked for an empty page once it has been idle for the client's time divided by this.
pub(super) const IDLE_FACTOR: u32 = 2;

struct Source {
    id: u64,
    used: Instant,
}

/// A request for the next page of a source.
pub struct Fetch {
    pub source: u64,
    pub rows: usize,
}

pub struct MergedQuery {
    run: MergedRun,
    charge: Charge,
    sources: Vec<Source>,
    /// The source whose page has been asked for.
    awaited: Option<usize>,
    /// When the client's current read began.
    read_began: Instant,
    /// The memory after the last reply, without the sources' pages.
    kept_bytes: usize,
}

impl MergedQuery {
    pub fn new(live: &LiveIndex, request: &Request, sources: &[u64]) -> MergedQuery {
        let now = time::now();
        MergedQuery {
            run: MergedRun::new(request, sources.len()),
            charge: Charge::new(&live.memory),
            sources: sources.iter().map(|&id| Source { id, used: now }).collect(),
            awaited: None,
            read_began: now,
            kept_bytes: 0,
        }
    }

    pub fn request(&self) -> &Request {
        self.run.request()
    }

    /// Begins a read of the client. Returns the key of a document that the cursor has left out.
    pub fn begin_read(&mut self) -> Option<Arc<[u8]>> {
        (self.read_began, self.awaited) = (time::now(), None);
        self.run.take_skipped()
    }

    /// Takes the page that was asked for, if any, and continues until it has `rows`. `None` if its
    /// reply can be taken. It cannot continue after an error.
    pub fn advance(
        &mut self,
        engine: &Engine,
        page: Option<&[u8]>,
        rows: usize,
        timeout: Duration,
        max_idle: Duration,
    ) -> Result<Option<Fetch>, Fault> {
        let awaited = self.awaited.take();
        if page.is_some() && awaited.is_none() {
            return Err(Fault::error("ERR two clients have read the cursor at once"));
        }
        let needed = self.charge.merge(engine, timeout, |context| {
            awaited.zip(page).map_or(Ok(()), |(at, page)| self.run.add_page(at, page, context))?;
            self.run.advance(rows, context)
        })?;
        let needed = needed.filter(|_| time::since(self.read_began) < timeout / 2);
        let is_idle = |at: &usize| {
            let used = self.sources[*at].used;
            used < self.read_began && time::since(used) > max_idle / IDLE_FACTOR
        };
        let idle = self.open_sources().find(is_idle);
        self.awaited = needed.or(idle);
        let Some(source) = self.awaited.map(|at| &mut self.sources[at]) else { return Ok(None) };
        source.used = time::now();
        Ok(Some(Fetch { source: source.id, rows: needed.map_or(0, |_| self.run.page_rows(rows)) }))
    }

    pub fn take_reply(&mut self, rows: usize) -> Reply {
        let reply = self.run.take_reply(rows);
        self.kept_bytes = self.run.memory_bytes().saturating_sub(self.run.page_bytes());
        self.charge.set(self.run.memory_bytes());
        reply
    }

    fn open_sources(&self) -> impl Iterator<Item = usize> {
        (0..self.sources.len()).filter(|at| self.run.is_open(*at))
    }

    /// The IDs of the cursors that have to be deleted when this one ends.
    pub fn open_cursors(&self) -> Vec<u64> {
        self.open_sources().map(|at| self.sources[at].id).collect()
    }

    pub(super) fn can_continue(&self) -> bool {
        self.run.has_more()
    }

    pub(super) fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }
}

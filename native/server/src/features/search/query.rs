//! Runs a query: gives it [views](super::view) of the index, and reads the documents that it needs.
//!
//! Documents are read without the index's lock, so they may be newer than the index. That matters
//! only if their indexed fields have changed. A query with few hits then starts again, with copies
//! of the documents that are made together with its view. Any other tests the document again.

use std::sync::Arc;
use std::time::Instant;

use ferric_commands::Fault;
use ferric_commands::stored::RESULT_TOO_LARGE;
use ferric_engine::{Access, Lsn};
use ferric_runtime::time;
use ferric_search::{Context, Delivery, Error, KeyFilter, Need, Reply, Request, Run};

use super::documents::{Fields, MAX_KEYS_TOGETHER, Reader, Value};
use super::index::{BATCH_KEYS, LiveIndex};
use super::memory::Charge;
use super::view::{Copies, Stop, ViewRequest, with_access};

/// How often a query starts again because the indexed fields of a hit have changed.
const MAX_RESTARTS: u32 = 8;
/// The most hits, and bytes of their documents, of a query on a thread that must not block.
const MAX_QUICK_HITS: usize = 32;
const MAX_QUICK_BYTES: usize = 64 << 10;

/// A cursor's reply ends early when its rows take the budget divided by this, and the minimum. They
/// exist twice while the reply is written.
const CURSOR_REPLY_DIVISOR: u64 = 16;
const MIN_CURSOR_REPLY_BYTES: u64 = 8 << 20;

const REBUILT: Fault =
    Fault::error("ERR the index has been rebuilt since the query began; repeat the query");

/// What a command gives to its query.
#[derive(Clone, Copy)]
pub struct QueryContext<'c> {
    pub view: ViewRequest<'c>,
    pub visible: Option<KeyFilter<'c>>,
    pub delivery: Delivery,
    /// When a cursor replies with the rows that it has so far.
    pub pause_at: Option<Instant>,
}

impl QueryContext<'_> {
    fn reader<'l>(&self, live: &'l LiveIndex) -> Reader<'l> {
        let touches = self.view.touches;
        Reader { touches, expects_documents: true, ..live.reader(self.view.engine) }
    }

    fn run<R>(
        &self,
        charge: &Charge,
        now_ms: u64,
        work: impl FnOnce(&Context<'_>) -> Result<R, Error>,
    ) -> Result<R, Stop> {
        let context = Context {
            now_ms,
            visible: self.visible,
            interrupted: &|| time::now() >= self.view.deadline,
            grant_memory: &|bytes| charge.grow(self.view.engine, bytes),
        };
        work(&context).map_err(Stop::of_search)
    }

    fn begin(
        &self,
        index: &ferric_search::Index,
        request: &Request,
        context: &Context<'_>,
    ) -> Result<Run, Error> {
        match self.delivery {
            Delivery::Reply => index.query(request, context),
            Delivery::Part => index.query_part(request, context),
            Delivery::Pages => index.query_pages(request, context),
        }
    }
}

/// A query that has begun.
pub struct Query {
    run: Run,
    charge: Charge,
    /// The [`View::scan_version`](super::view::View) for which its document numbers hold.
    scan_version: u64,
    /// The changes that the index had when the run last used it.
    changes: u64,
    /// The log position that the rows which it holds depend on.
    depends_on: Lsn,
    has_failed: bool,
}

impl Query {
    /// Runs a request until its reply can be taken. Only for threads that may block.
    pub fn start(
        live: &LiveIndex,
        outer: &mut Access<'_>,
        request: &Request,
        context: QueryContext<'_>,
    ) -> Result<Query, Stop> {
        let needed_changes = live.backlog.lock().changes();
        let mut query = with_access(outer, context.view, |access| {
            let (mut copies, mut restarts) = (None::<Copies>, 0);
            loop {
                let (charge, now_ms) = (Charge::new(&live.memory), access.expiry_clock_ms());
                let (run, scan_version, changes) =
                    live.show(access, context.view, needed_changes, copies.as_mut(), |view| {
                        let begin = |it: &Context<'_>| context.begin(view.index, request, it);
                        Ok((context.run(&charge, now_ms, begin)?, view.scan_version, view.changes))
                    })?;
                let mut query =
                    Query { run, charge, scan_version, changes, depends_on: 0, has_failed: false };
                let is_small = query.run.match_count() <= MAX_KEYS_TOGETHER;
                let keys: Vec<_> = query.run.next_keys().take(MAX_KEYS_TOGETHER).cloned().collect();
                let restart = Restart {
                    is_allowed: is_small && restarts < MAX_RESTARTS,
                    copies: &mut copies,
                };
                match query.advance(live, access, context, needed_changes, restart) {
                    Err(Stop::Changed) if restarts < MAX_RESTARTS => restarts += 1,
                    outcome => return outcome.map(|()| query),
                }
                let fields = || Copies::new(Fields::of(query.run.hash_fields()));
                copies.get_or_insert_with(fields).add_keys(keys);
            }
        })?;
        query.depends_on = outer.depends_on();
        Ok(query)
    }

    /// Like [`Query::start`] for a thread that must not block. `None` unless the index is current
    /// and the query needs little work, and only documents that are in memory.
    pub fn run_quickly(
        live: &LiveIndex,
        access: &mut Access<'_>,
        request: &Request,
        context: QueryContext<'_>,
    ) -> Option<Query> {
        // The first poll comes after a few thousand units of work, and the first grant is small.
        let (now_ms, visible) = (access.expiry_clock_ms(), context.visible);
        let quick = Context { now_ms, visible, interrupted: &|| true, grant_memory: &|_| false };
        let (run, scan_version, changes) =
            live.try_view(access, context.view.engine, |view| {
                Some((
                    context.begin(view.index, request, &quick).ok()?,
                    view.scan_version,
                    view.changes,
                ))
            })??;
        let charge = Charge::new(&live.memory);
        let mut query =
            Query { run, charge, scan_version, changes, depends_on: 0, has_failed: false };
        if query.run.need() == Need::Documents && query.run.match_count() <= MAX_QUICK_HITS {
            let keys: Vec<_> = query.run.next_keys().cloned().collect();
            let fields = Fields::of(query.run.hash_fields());
            let reader = context.reader(live);
            let values = reader.read_small(access, &keys, &fields, MAX_QUICK_BYTES)?;
            if live.backlog.lock().may_have_changed(&keys, changes) {
                return None;
            }
            for value in values {
                value?.with_source(|source| query.run.load(source, &quick)).ok()?;
            }
        }
        (query.run.need() == Need::Nothing).then_some(query)
    }

    /// Continues a cursor until it has `rows` more. After an error, [`Query::can_continue`] tells
    /// whether this may be repeated.
    pub fn resume(
        &mut self,
        live: &LiveIndex,
        outer: &mut Access<'_>,
        rows: usize,
        context: QueryContext<'_>,
    ) -> Result<(), Stop> {
        self.run.want_rows(rows);
        let needed_changes = live.backlog.lock().changes();
        let outcome = with_access(outer, context.view, |access| {
            let restart = Restart { is_allowed: false, copies: &mut None };
            self.advance(live, access, context, needed_changes, restart)
        });
        outer.depend_on_position(self.depends_on);
        self.depends_on = outer.depends_on();
        outcome.map_err(|stop| if let Stop::Changed = stop { REBUILT.into() } else { stop })
    }

    pub fn request(&self) -> &Request {
        self.run.request()
    }

    pub fn take_reply(&mut self) -> Reply {
        self.run.take_reply()
    }

    pub fn delivery(&self) -> Delivery {
        self.run.delivery()
    }

    pub fn yields_pages(&self) -> bool {
        self.delivery() == Delivery::Pages
    }

    pub fn take_page(&mut self) -> Result<Vec<u8>, Fault> {
        Ok(self.run.take_page().map_err(|error| error.to_string())?)
    }

    /// See [`Run::take_skipped`].
    pub fn take_skipped(&mut self) -> Option<Arc<[u8]>> {
        self.run.take_skipped()
    }

    pub fn into_part(self) -> Result<Vec<u8>, Fault> {
        Ok(self.run.into_part().map_err(|error| error.to_string())?)
    }

    /// Whether a cursor may have more rows.
    pub(super) fn can_continue(&self) -> bool {
        !self.has_failed && self.run.has_more()
    }

    /// Frees what a cursor does not need between its reads. Returns the bytes that it keeps.
    pub fn pause(&mut self) -> usize {
        self.run.want_rows(0);
        self.charge.set(self.run.memory_bytes());
        self.run.memory_bytes()
    }

    fn advance(
        &mut self,
        live: &LiveIndex,
        access: &mut Access<'_>,
        context: QueryContext<'_>,
        needed_changes: u64,
        mut restart: Restart<'_>,
    ) -> Result<(), Stop> {
        let mut reader = context.reader(live);
        let now_ms = access.expiry_clock_ms();
        let mut is_verifying = false;
        let share = context.view.engine.max_memory() / CURSOR_REPLY_DIVISOR;
        let full_at = self.run.memory_bytes() as u64 + share.max(MIN_CURSOR_REPLY_BYTES);
        let is_full = |run: &Run| run.memory_bytes() as u64 > full_at && run.has_rows();
        loop {
            match self.run.need() {
                Need::Nothing => return Ok(()),
                _ if context.pause_at.is_some_and(|time| time::now() >= time) => return Ok(()),
                _ if context.pause_at.is_some() && is_full(&self.run) => return Ok(()),
                Need::Index => {
                    // The copies are older than the next view.
                    *restart.copies = None;
                    live.show(access, context.view, needed_changes, None, |view| {
                        self.has_failed = view.scan_version != self.scan_version;
                        if self.has_failed {
                            return Err(Stop::Changed);
                        }
                        self.changes = view.changes;
                        self.step(context, now_ms, |run, it| run.resume(view.index, it))
                    })?;
                }
                Need::Documents => {
                    context.view.check_deadline()?;
                    match self.read(live, access, &mut reader, &mut restart, &mut is_verifying) {
                        Ok(batch) => batch.into_iter().try_for_each(|document| {
                            self.load(document, context, now_ms, restart.is_allowed)
                        })?,
                        Err(fault) if fault == RESULT_TOO_LARGE && self.run.can_skip() => {
                            self.step(context, now_ms, Run::skip)?;
                        }
                        Err(fault) => {
                            return Err(unreadable(self.run.next_keys().next(), fault).into());
                        }
                    }
                }
            }
        }
    }

    /// Reads the next documents. Once one may have changed, the indexed fields are read as well.
    fn read(
        &self,
        live: &LiveIndex,
        access: &mut Access<'_>,
        reader: &mut Reader<'_>,
        restart: &mut Restart<'_>,
        is_verifying: &mut bool,
    ) -> Result<Vec<Document>, Fault> {
        let mut keys: Vec<Arc<[u8]>> = self.run.next_keys().take(BATCH_KEYS).cloned().collect();
        let mut fields = Fields::of(self.run.hash_fields());
        if let Some(copies) = restart.copies.as_mut().filter(|it| it.has_fields(&fields)) {
            if let Some(value) = keys.first().and_then(|key| copies.take(key)) {
                return Ok(vec![Document { value, is_unchanged: true }]);
            }
            keys.truncate(keys.iter().take_while(|key| !copies.has(key)).count());
        }
        loop {
            if *is_verifying {
                fields.add(live.definition.hash_fields());
            }
            // Memory can be reclaimed only between epochs.
            access.unpinned(|| ());
            let values = reader.read(access, &keys, MAX_KEYS_TOGETHER, &fields)?;
            let (backlog, is_alone) = (live.backlog.lock(), access.is_in_transaction());
            let document = |(value, key): (Option<Value>, &Arc<[u8]>)| {
                let key = std::slice::from_ref(key);
                Document {
                    value,
                    is_unchanged: is_alone || !backlog.may_have_changed(key, self.changes),
                }
            };
            let batch: Vec<Document> = values.into_iter().zip(&keys).map(document).collect();
            if batch.iter().all(|it| it.is_unchanged) || std::mem::replace(is_verifying, true) {
                return Ok(batch);
            }
        }
    }

    fn load(
        &mut self,
        document: Document,
        context: QueryContext<'_>,
        now_ms: u64,
        may_restart: bool,
    ) -> Result<(), Stop> {
        // A limit may have been reached within the batch.
        if self.run.need() != Need::Documents {
            return Ok(());
        }
        let mut load = |source: Option<ferric_search::Source<'_>>| match source
            .filter(|it| document.is_unchanged || self.run.is_as_indexed(*it))
        {
            Some(source) => self.step(context, now_ms, |run, it| run.load(source, it)),
            None if may_restart => Err(Stop::Changed),
            None => self.step(context, now_ms, |run, it| run.load_changed(source, it)),
        };
        match &document.value {
            Some(value) => value.with_source(|source| load(Some(source))),
            None => load(None),
        }
    }

    fn step(
        &mut self,
        context: QueryContext<'_>,
        now_ms: u64,
        work: impl FnOnce(&mut Run, &Context<'_>) -> Result<(), Error>,
    ) -> Result<(), Stop> {
        let outcome = context.run(&self.charge, now_ms, |it| work(&mut self.run, it));
        self.has_failed = outcome.is_err();
        outcome
    }
}

/// What a query does about hits whose indexed fields have changed.
struct Restart<'r> {
    /// Whether it stops with [`Stop::Changed`], instead of testing them again.
    is_allowed: bool,
    /// Those that an earlier attempt has asked for.
    copies: &'r mut Option<Copies>,
}

struct Document {
    value: Option<Value>,
    /// Whether the key has certainly not been written since the index read it.
    is_unchanged: bool,
}

/// Names the document in the error of a read, which is that of its first key.
fn unreadable(key: Option<&Arc<[u8]>>, fault: Fault) -> Fault {
    let (Fault::Error(cause), Some(key)) = (&fault, key) else { return fault };
    let (key, cause) = (key[..key.len().min(128)].escape_ascii(), cause.trim_start_matches("ERR "));
    format!(
        "ERR the query cannot read {key} ({cause}); name single fields in LOAD or RETURN, or leave \
         that key out"
    )
    .into()
}

//! Runs the source's commands through the executor, a batch at a time.
//!
//! A batch is the EXEC of a session in replay mode. Unlike a client's EXEC, it also writes the
//! position, and it is rolled back when a command fails, so that the migration stops just before
//! that command.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::time::Duration;

use ferric_commands::table::{CommandEntry, Trait, entries, keys_of};
use ferric_engine::{NumberedPage, PageImport, WorkingSet};
use ferric_runtime::channel::recv_timeout;
use ferric_runtime::thread;

use super::prefetch::{self, Reads};
use super::records::{Data, Keys, Link, Marked, Position, Records, Source};
use super::socket::Connection;
use super::state::{Failure, State, Work, shown};
use super::{End, Hooks, slots, standby};
use crate::base::errors::OwnError;
use crate::base::progress::Next;
use crate::execution::nested::nested;
use crate::features::replication::Replication;
use crate::features::replication::replicas::history;
use crate::node::catalog::explain;
use crate::node::context::{Args, Context, Fault, Handler, HandlerTable, Outcome, Rerun};
use crate::node::server::Server;
use crate::node::session::Session;
use crate::node::session::origin::{self, Origin};
use crate::state::clients::{Peer, Transport};
use crate::state::transactions::Multi;

/// A batch locks all shards, so it is kept to about a millisecond of work.
const MAX_COMMANDS: usize = 512;
const MAX_BYTES: usize = 1 << 20;
/// Maximum bytes of one transaction of the source, which is also the engine's limit.
const MAX_UNIT_BYTES: usize = 1 << 30;
/// The delay before retrying a batch that the store could not accept.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum log lines about skipped items, per connection.
const MAX_LOGGED: u64 = 20;
/// How often a rollback waits for disk space in a row, which makes about a minute.
const MAX_ROLLBACK_WAITS: u32 = 300;

/// Commands in *units*, each of which is applied as a whole or not at all.
#[derive(Default)]
pub(super) struct Batch {
    commands: Multi,
    units: Vec<Unit>,
    /// A standby's marks, each with the index of the unit that it ends.
    marks: Vec<(usize, Marked)>,
    /// The number of items skipped since the last unit ended.
    skipped: u64,
    /// They keep the pages that have arrived for values among the commands.
    imports: Vec<PageImport>,
}

#[derive(Clone, Copy, Default)]
struct Unit {
    /// The number of commands up to the unit's end, and the source's offset there.
    end: usize,
    offset: u64,
    skipped: u64,
}

impl Batch {
    pub(super) fn add(&mut self, entry: &'static CommandEntry, args: Args<'_>) -> Result<(), End> {
        let added = self.commands.add(entry, args, MAX_UNIT_BYTES);
        added.map_err(|_| End::stopped("a transaction of the source is larger than 1 GiB"))
    }

    pub(super) fn end_unit(&mut self, offset: u64) {
        let skipped = std::mem::take(&mut self.skipped);
        self.units.push(Unit { end: self.commands.len(), offset, skipped });
    }

    pub(super) fn mark(&mut self, marked: Marked) {
        self.marks.push((self.units.len(), marked));
    }

    /// See [`Reads::start`].
    pub(super) fn start_reads(&self, server: &Server, db: u16) -> (Reads, u16) {
        Reads::start(server, db, &self.commands)
    }

    pub(super) fn has_units(&self) -> bool {
        !self.units.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.commands.len().max(self.units.len()) >= MAX_COMMANDS
            || self.commands.bytes() >= MAX_BYTES
    }
}

/// A weak handle to the store generation that an attempt belongs to.
#[derive(Clone)]
pub(super) struct Store {
    server: Weak<Server>,
    state: Arc<State>,
    /// See [`Position::id`].
    id: u64,
    pub directory: PathBuf,
}

impl Store {
    /// Returns the server, unless the attempt has been cancelled.
    pub(super) fn get(&self) -> Result<Arc<Server>, End> {
        let id = self.state.view.lock().records.as_ref().map(|it| it.position.id);
        let is_open = |server: &Arc<Server>| {
            let engine = server.engine();
            !server.is_replaced() && !engine.is_closed() && !engine.follows()
        };
        self.server.upgrade().filter(is_open).filter(|_| id == Some(self.id)).ok_or(End::Cancelled)
    }

    /// The disk space that is left for data; 0 if the store has no directory.
    pub(super) fn usable_bytes(&self) -> u64 {
        let server = self.get().ok().filter(|_| !self.directory.as_os_str().is_empty());
        server.map_or(0, |server| server.engine().spare_disk_bytes())
    }

    /// Publishes a position for status reports, unless a command has replaced the records.
    fn show(&self, position: &Position) {
        let mut view = self.state.view.lock();
        if let Some(records) = view.records.as_mut().filter(|it| it.position.id == self.id) {
            records.position.clone_from(position);
        }
    }

    fn connection(&self) -> Option<Arc<Connection>> {
        self.state.view.lock().connection.clone()
    }
}

/// Applies batches, and tracks the store's position.
pub(super) struct Applier<'h> {
    store: Store,
    source: Arc<Source>,
    position: Position,
    session: Session,
    pub hooks: &'h Hooks,
    logged: u64,
    /// The waits since the last write that has succeeded.
    waits: u32,
}

impl<'h> Applier<'h> {
    pub(super) fn new(server: &Arc<Server>, records: Records, hooks: &'h Hooks) -> Applier<'h> {
        let Records { source, position } = records;
        let (address, transport) = (source.address(), Transport::Embedded);
        let peer = Peer { address, local: String::new(), transport, loopback: false };
        // Like the session of another node's client, it is not listed and never forwarded.
        let mut session = server.connect_remote(server.clients().next_id(), peer);
        session.forward.is_remote = server.is_clustered();
        session.set_own_thread(false);
        session.log_out(server.acl());
        session.set_replay(Some(server.engine().hold_expiry()));
        session.origin = Origin::Source(origin::Source::default());
        session.handlers = Some(handlers(server));
        session.select(position.db.min(server.databases() - 1));
        let store = Store {
            server: Arc::downgrade(server),
            state: Arc::clone(&Replication::of(server).source),
            id: position.id,
            directory: server.config().options().data_dir.clone().into(),
        };
        Applier { store, source: source.into(), position, session, hooks, logged: 0, waits: 0 }
    }

    pub(super) fn store(&self) -> &Store {
        &self.store
    }

    pub(super) fn source(&self) -> &Source {
        &self.source
    }

    pub(super) fn position(&self) -> &Position {
        &self.position
    }

    /// Changes are stored with the next batch, or with the end of the attempt.
    pub(super) fn position_mut(&mut self) -> &mut Position {
        &mut self.position
    }

    /// Stores pages at once, so that a batch holds only their root. No key has them until then.
    pub(super) fn import_pages(
        &mut self,
        batch: &mut Batch,
        family: u64,
        first_of: Option<&[u8]>,
        pages: &[NumberedPage<'_>],
    ) -> Result<(), End> {
        let unexpected = || End::Broken("the pages of a value have arrived out of order".into());
        if let Some(key) = first_of {
            let import = self.store.get()?.engine().begin_page_import(key, family);
            batch.imports.push(import.ok_or_else(unexpected)?);
        }
        let import = batch.imports.last().ok_or_else(unexpected)?;
        let before = self.position.clone();
        loop {
            let server = self.store.get()?;
            let outcome = server.with_access(|access| {
                access.set_blocking(true);
                // A full copy is the remedy for corruption, so it trusts no page that is here.
                if before.data.is_partial() {
                    server.engine().rewrite_pages(access, family, pages)?;
                }
                Ok(access.import_pages(import, pages)?)
            });
            match outcome {
                Ok(()) => break,
                Err(Fault::Rerun(_)) => {
                    server.wait_for_commit(server.engine().written()).map_err(End::Broken)?
                }
                Err(Fault::Full) => self.wait_out("the disk is full")?,
                Err(fault) => return Err(End::Broken(explain(fault))),
            }
        }
        self.position = before;
        self.waits = 0;
        Ok(())
    }

    /// Skips an item that cannot be represented, or stops the migration if no SKIP option allows
    /// that.
    pub(super) fn skip(&mut self, batch: &mut Batch, name: String, why: String) -> Result<(), End> {
        if !self.source.is_skipped(&name) {
            return Err(End::Stopped { name, message: why });
        }
        batch.skipped += 1;
        self.log_skipped(&why);
        Ok(())
    }

    fn log_skipped(&mut self, why: &str) {
        self.logged += 1;
        match self.logged {
            ..MAX_LOGGED => log::warn!("migration: skipped: {why}"),
            MAX_LOGGED => log::warn!("migration: skipped: {why}; further cases are only counted"),
            _ => {}
        }
    }

    /// Stores a position without any command.
    pub(super) fn record(&mut self, position: Position) -> Result<(), End> {
        let mut batch = Batch::default();
        batch.end_unit(position.offset);
        self.apply(&mut batch, &position)
    }

    /// Makes JSON commands behave as in this version of RedisJSON.
    pub(super) fn set_json_version(&mut self, version: u32) {
        source_of(&mut self.session).json_version = Some(version);
    }

    /// Whether this connection is to a FerricStore server.
    pub(super) fn is_standby(&self) -> bool {
        self.session.origin.source().is_some_and(|it| it.sends_reserved_keys)
    }

    pub(super) fn become_standby(&mut self) {
        source_of(&mut self.session).sends_reserved_keys = true;
    }

    /// Stores and logs why the attempt has ended, unless the last one ended the same way.
    pub(super) fn record_end(&mut self, end: End) {
        let (link, blocked_by, error) = match end {
            _ if self.store.get().is_err() => return,
            End::Cancelled => return,
            End::Broken(error) => (Link::Connecting, String::new(), error),
            End::Stopped { name, message } => (Link::Stopped, name, message),
        };
        let (old, address) = (&self.position, self.source.address());
        if (old.link, &old.error) == (link, &error) {
            return;
        }
        match link {
            Link::Stopped => log::error!("migration from {address} has stopped: {error}"),
            _ => log::warn!("migration from {address}: {error}; reconnecting"),
        }
        let position = Position { link, blocked_by, error, ..old.clone() };
        self.store.show(&position);
        // If this cannot be stored, the next attempt hits the same error.
        let _ = self.record(position);
    }

    /// Applies the complete units of a batch, and empties it. The store gets `position`, with the
    /// offset of the last unit that was applied.
    pub(super) fn apply(&mut self, batch: &mut Batch, position: &Position) -> Result<(), End> {
        // The imports must outlive the commands that write their roots.
        let Batch { mut commands, units, marks, imports: _imports, .. } = std::mem::take(batch);
        let (mut first, mut end, mut skipped) = (0, units.len(), position.skipped);
        while first < units.len() {
            let start = first.checked_sub(1).map_or(0, |before| units[before].end);
            let mut position = Position { offset: units[end - 1].offset, ..position.clone() };
            position.skipped = skipped + units[first..end].iter().map(|it| it.skipped).sum::<u64>();
            if let Some((_, marked)) = marks.iter().rfind(|(unit, _)| *unit < end) {
                position.marked.clone_from(marked);
                position.data = Data::Copy;
                position.link = Link::Streaming;
            }
            let work = Work {
                commands,
                range: start..units[end - 1].end,
                source: Arc::clone(&self.source),
                position,
                skipped: Vec::new(),
                outcome: Err(Failure::Cancelled),
            };
            let work = self.execute(work)?;
            commands = work.commands;
            match work.outcome {
                Ok(()) => {
                    work.skipped.iter().for_each(|why| self.log_skipped(why));
                    (first, end, skipped) = (end, units.len(), work.position.skipped);
                    self.position = work.position;
                    self.waits = 0;
                    self.store.show(&self.position);
                }
                Err(Failure::Cancelled) => return Err(End::Cancelled),
                Err(Failure::Temporary(why)) => self.wait_out(why)?,
                // Apply the units before the failure, and then the failing unit alone.
                Err(Failure::Command { at, .. }) if end - first > 1 => {
                    let failed = at.map(|at| units.partition_point(|unit| unit.end <= at));
                    end = failed.unwrap_or(first.midpoint(end)).max(first + 1);
                }
                Err(Failure::Command { name, message, .. }) => {
                    self.store.get()?;
                    return Err(End::Stopped { name, message });
                }
            }
        }
        if commands.bytes() <= 2 * MAX_BYTES {
            commands.clear();
            batch.commands = commands;
        }
        Ok(())
    }

    fn wait_out(&mut self, why: &str) -> Result<(), End> {
        // Only a rollback writes while the link is stopped. Its client waits for an answer.
        if self.position.link == Link::Stopped {
            self.waits += 1;
            thread::sleep(10 * RETRY_INTERVAL);
            return (self.waits < MAX_ROLLBACK_WAITS).then_some(()).ok_or(End::Broken(why.into()));
        }
        let connection = self.store.connection().filter(|it| !it.is_draining());
        if self.position.link != Link::Waiting {
            log::warn!("migration: {why}; waiting");
            (self.position.link, self.position.error) = (Link::Waiting, why.into());
            if self.position.kept != 0 {
                self.position.error +=
                    "; FERRICSTORE.FOLLOW RESUME DISCARD deletes the replaced data";
            }
            self.store.show(&self.position);
        }
        connection.ok_or_else(|| End::Broken(why.into()))?;
        thread::sleep(10 * RETRY_INTERVAL);
        Ok(())
    }

    /// Calls the executor until the work is done or has failed.
    fn execute(&mut self, mut work: Work) -> Result<Work, End> {
        if let Some(connection) = self.store.connection() {
            (work.position.lag_bytes, work.position.lag_ms) = connection.spool.lag();
        }
        self.session.extensions.insert(work);
        loop {
            let (server, mut out) = (self.store.get()?, Vec::new());
            let progress = server.call(&mut self.session, &[b"EXEC"], &mut out, true);
            (self.hooks.woken)();
            // A long wait times out, so that the loop rechecks the store.
            let (sender, receiver) = mpsc::channel();
            let wake = move || _ = sender.send(());
            match progress.next {
                Next::Read if out.starts_with(b"+") => {
                    return self.session.extensions.take::<Work>().ok_or(End::Cancelled);
                }
                Next::Read if OwnError::of(&out) == Some(OwnError::Internal) => {
                    return Err(End::stopped("internal error"));
                }
                Next::Read if !out.starts_with(b"-BUSY") => {
                    return Err(End::Broken(format!("cannot apply commands: {}", shown(&out))));
                }
                Next::Again | Next::Long => continue,
                Next::Cold => server.engine().fetch(progress.missing, Box::new(wake)),
                Next::Busy => drop(server.engine().wait_for_space(Box::new(move |_| wake()))),
                // A script, CLIENT PAUSE or a change of leader blocks the batch.
                _ => thread::sleep(RETRY_INTERVAL),
            }
            drop(server);
            let _ = recv_timeout(&receiver, 50 * RETRY_INTERVAL);
        }
    }

    /// Acknowledges the current offset to the source as soon as it is committed.
    pub(super) fn acknowledge(&self, connection: &Arc<Connection>, hurry: bool) -> Result<(), End> {
        let (server, offset) = (self.store.get()?, self.position.offset);
        let (engine, weak) = (server.engine(), Arc::downgrade(connection));
        let written = engine.written();
        if hurry {
            engine.sync_soon();
        }
        let waiter = move |outcome: Result<_, _>| {
            weak.upgrade().filter(|_| outcome.is_ok()).inspect(|it| it.acknowledge(offset));
        };
        if engine.wait_durable(written, Box::new(waiter)).is_some() && engine.is_durable(written) {
            connection.acknowledge(offset);
        }
        Ok(())
    }
}

fn source_of(session: &mut Session) -> &mut origin::Source {
    let Origin::Source(source) = &mut session.origin else { unreachable!("the applier's session") };
    source
}

/// The handlers of the source's session. Its work is admitted, routed and counted as an EXEC.
fn handlers(server: &Server) -> HandlerTable {
    static TABLE: OnceLock<Vec<Option<Handler>>> = OnceLock::new();
    TABLE.get_or_init(|| {
        let handler = |entry: &CommandEntry| match entry.is(Trait::RunsTransaction) {
            true => Some(run_work as Handler),
            false if entry.full_name == "replconf" => Some(standby::records::write as Handler),
            false => server.node.handlers.ordinary[entry.index],
        };
        entries().iter().map(handler).collect()
    })
}

/// Applies the session's work as one transaction.
///
/// # Errors
/// The command has to be rerun. Any other outcome is stored in the work.
fn run_work(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    ctx.move_to_worker()?;
    let mut work = ctx
        .caller
        .session
        .extensions
        .take::<Work>()
        .ok_or(Fault::error(OwnError::Internal.text()))?;
    let before = ctx.caller.session.checkpoint();
    let outcome = transact(ctx, &mut work);
    if matches!(outcome, Ok(Ok(()))) {
        ctx.caller.session.commit(&ctx.caller.server.node.scripts, ctx.access);
    } else {
        ctx.access.roll_back();
        ctx.events.truncate(0);
        ctx.caller.session.restore_checkpoint(before);
    }
    let failed = |why: &[u8]| {
        let message = format!("cannot store the source's writes: {}", shown(why));
        Err(Failure::Command { at: None, name: String::new(), message })
    };
    work.outcome = match outcome {
        Ok(outcome) => outcome,
        Err(Fault::Rerun(rerun)) => {
            ctx.caller.session.extensions.insert(work);
            return Err(Fault::Rerun(rerun));
        }
        Err(Fault::Full) => Err(Failure::Temporary("the disk is full")),
        Err(fault) if fault == ferric_commands::fault::UNAVAILABLE => {
            Err(Failure::Temporary("the cloud tier is unavailable"))
        }
        Err(Fault::Failed | Fault::Blocked(_) | Fault::Streaming) => Err(Failure::Cancelled),
        Err(Fault::Error(why)) => failed(why.as_bytes()),
        Err(Fault::Ended(why)) => failed(why.as_bytes()),
        Err(Fault::Bytes(why) | Fault::Counted(why)) => failed(&why),
    };
    ctx.caller.session.extensions.insert(work);
    ctx.reply.clear();
    ctx.reply.ok();
    Ok(())
}

fn transact(ctx: &mut Context<'_, '_>, work: &mut Work) -> Result<Result<(), Failure>, Fault> {
    let queue = work.commands.queue().enumerate().take(work.range.end).skip(work.range.start);
    prefetch::fetch(ctx.caller.server, ctx.access, ctx.db, queue.clone().map(|(_, it)| it));
    ctx.access.begin(None)?;
    ctx.access.let_transaction_wait();
    work.skipped.clear();
    let own_slots = slots::of_group(ctx.caller.server);
    for (at, (entry, args)) in queue {
        if let Some(Err(message)) = own_slots.as_ref().map(|it| slots::check_keys(it, entry, &args))
        {
            return Ok(Err(Failure::Command { at: Some(at), name: String::new(), message }));
        }
        ctx.reply.clear();
        nested(ctx, entry, &args)?;
        let error = match ctx.reply.as_slice() {
            // With this reply, a stream that is loaded in chunks would lose a pending entry.
            b"*0\r\n" | b":0\r\n"
                if work.position.link == Link::Syncing
                    && matches!(entry.full_name.as_str(), "xclaim" | "xnack") =>
            {
                Some(&b"a pending entry has been deleted; acknowledge it at the source"[..])
            }
            reply => reply.strip_prefix(b"-"),
        };
        if error.is_some_and(|it| it.starts_with(b"TRYAGAIN ")) {
            return Ok(Err(Failure::Temporary("a value is unavailable")));
        } else if let Some(error) = error {
            let (name, message) = describe(entry, &args, error);
            if !work.source.is_skipped(&name) {
                return Ok(Err(Failure::Command { at: Some(at), name, message }));
            }
            work.skipped.push(message);
        }
    }
    let mut position = Position { db: ctx.caller.session.db(), ..work.position.clone() };
    position.skipped += work.skipped.len() as u64;
    let keys = Keys::new(ctx.access);
    // Waits here, so that the batch is not repeated for this record.
    let mut fetched = WorkingSet::default();
    while ctx.access.may_block()
        && keys.read_position(&mut keys.lock(ctx.access)?).err() == Some(Fault::Rerun(Rerun::Cold))
    {
        ctx.access.wait_keeping(&mut fetched);
    }
    // The records' shards are locked, so a takeover comes before this batch or after it.
    let mut locked = keys.lock(ctx.access)?;
    let Some(stored) = keys.read_position(&mut locked)?.filter(|it| it.id == position.id) else {
        return Ok(Err(Failure::Cancelled));
    };
    if position.link == Link::Streaming {
        position.kept = 0;
        position.may_discard = false;
    }
    keys.write_position(&mut locked, position.clone())?;
    drop(locked);
    if position.data.is_partial() && !stored.data.is_partial() {
        history::begin_generation(ctx.access, ctx.caller.server.engine())?;
    }
    ctx.access.commit()?;
    work.position = position;
    Ok(Ok(()))
}

/// The name by which a failed command can be skipped, and a message about it.
fn describe(entry: &CommandEntry, args: Args<'_>, error: &[u8]) -> (String, String) {
    if entry.full_name == "select" {
        // Skipping it would send the next commands to another database.
        let db = shown(args[1]);
        return (String::new(), format!("the source uses database {db}; raise `databases`"));
    }
    let name = entry.full_name.to_ascii_uppercase().replace('|', "-");
    let key = keys_of(entry, args).unwrap_or_default().first().map(|key| args[key.position]);
    let key = key.map(|key| format!(" of the key '{}'", shown(key))).unwrap_or_default();
    let message = format!("{name}{key} has failed: {}", shown(error));
    (name, message)
}

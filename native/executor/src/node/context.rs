//! The execution context of the server's command handlers.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::context::KeyFilter;
use ferric_commands::idle_times::IdleTimes;
use ferric_commands::slot::slot_of;
use ferric_commands::streaming::Continuation;
use ferric_commands::table::CommandEntry;
use ferric_engine::{Engine, Stats};
use ferric_values::json::path::Dialect;

use crate::base::job::{Done, Job};
use crate::node::server::Server;
use crate::node::session::Session;
use crate::node::session::streaming::StreamedReply;
use crate::state::statistics::ExternalCounters;

pub use ferric_commands::context::{Args, BlockRequest, Caller, TimeoutReply};
pub use ferric_commands::fault::{Fault, Outcome, Rerun, WRONG_TYPE};

/// The handler of a server or client command.
pub type Handler = for<'c, 'e, 'a> fn(&mut Context<'c, 'e>, Args<'a>) -> Outcome;

/// Handlers by full command name.
pub type Handlers = &'static [(&'static str, Handler)];

/// The handlers of all server commands, by [`CommandEntry::index`].
pub type HandlerTable = &'static [Option<Handler>];

/// The handlers that a server is opened with.
#[derive(Clone, Copy)]
pub struct HandlerTables {
    pub ordinary: HandlerTable,
    /// For clients of the Sentinel port, which can run no other commands.
    pub sentinel: HandlerTable,
}

/// The context of a server command.
pub type Context<'c, 'e> = ferric_commands::Context<'c, 'e, Invocation<'c>>;

/// The server's view of a running command: the command and its caller.
pub struct Invocation<'c> {
    /// The server and its store.
    pub server: &'c Server,
    /// The caller.
    pub session: &'c mut Session,
    /// The command (the subcommand for a container).
    pub entry: &'static CommandEntry,
}

impl Caller for Invocation<'_> {
    fn to_try(&self, keys: Args<'_>) -> Range<usize> {
        self.session.to_try(keys)
    }

    fn has_waited(&self) -> bool {
        self.session.has_waited()
    }

    fn has_timed_out(&self) -> bool {
        self.session.resuming().is_some_and(|waiter| waiter.has_timed_out.load(Relaxed))
    }

    fn is_alone_in_transaction(&self) -> bool {
        self.session.running.once.call.is_some()
    }

    fn wait(&mut self, request: BlockRequest<'_>) -> Fault {
        let Some(call) = self.session.running.once.call.take() else {
            return self.session.wait(self.entry, request);
        };
        self.session.wait(call.entry, BlockRequest { args: &call.args(), ..request })
    }

    fn streams_from(&self) -> Option<&Engine> {
        (self.session.may_stream == Some(self.entry.index)).then(|| &**self.server.engine())
    }

    fn stream(&mut self, rest: Continuation) -> Fault {
        let (command, generation) = (self.entry.index, self.server.generation());
        self.session.set_streamed(Some(Box::new(StreamedReply { rest, command, generation })));
        Fault::Streaming
    }

    fn is_replaying(&self) -> bool {
        self.session.is_replaying()
    }

    fn is_source(&self) -> bool {
        self.session.origin.is_source()
    }

    fn serves_replicas(&self) -> bool {
        self.server.config().tunables().serves_replicas()
    }

    fn json_dialect(&self) -> Dialect {
        let version = self.session.origin.source().and_then(|source| source.json_version);
        match self.session.is_replaying() {
            true => Dialect::Module(version.unwrap_or(u32::MAX)),
            false => Dialect::Standard,
        }
    }

    fn owned_keys(&self) -> Option<KeyFilter> {
        let slots = self.server.groups().trimming().filter(|_| self.server.serves())?;
        Some(Box::new(move |key| slots.contains(slot_of(key))))
    }

    fn scan_cursor(&self, cursor: u64) -> u64 {
        // The other groups have been removed during the scan, which therefore begins again.
        let has_moves = || self.server.groups().routes.load().map.has_moves();
        if ferric_sharding::ScanCursor::spans_groups(cursor) && has_moves() { 0 } else { cursor }
    }

    fn idle_times(&self) -> &IdleTimes {
        &self.server.node.idle_times
    }

    fn reads_all_keys(&self, args: Args<'_>) -> bool {
        self.server.reads_all_keys(self.session, args)
    }

    fn may_use_key(&self, args: Args<'_>, key: &[u8], writes: bool) -> bool {
        self.server.may_use_key(self.session, args, key, writes)
    }

    fn has_groups(&self) -> bool {
        let groups = self.server.groups();
        self.server.is_clustered()
            && (groups.is_sharded() || groups.routes.load().record.outgoing.is_some())
    }
}

impl Invocation<'_> {
    /// Runs a background job. The command's first run calls `start`, and its rerun after the job
    /// has finished continues from here.
    ///
    /// # Errors
    /// [`Rerun::Waiting`] until the job is done, then the job's error, if any.
    pub fn job(&mut self, start: impl FnOnce(&Engine, Done)) -> Outcome {
        if let Some(job) = self.session.job() {
            return job
                .outcome()
                .ok_or(Fault::Rerun(Rerun::Waiting))?
                .map_err(|why| format!("ERR {why}").into());
        }
        let (job, done) = Job::new();
        self.session.set_job(job);
        start(self.server.engine(), done);
        Err(Fault::Rerun(Rerun::Waiting))
    }
}

/// The engine's statistics. Collecting them locks every shard, so inside a transaction, which holds
/// some locks, this returns those collected before it began.
pub fn engine_stats(ctx: &Context<'_, '_>) -> Stats {
    let engine = ctx.caller.server.engine();
    if ctx.access.is_in_transaction() { engine.last_stats() } else { engine.stats() }
}

/// Lets a command wait for [`engine_stats`] as it would for a key, so that it can get `BUSY`.
///
/// # Errors
/// A request to rerun the command.
pub fn await_engine_stats(ctx: &Context<'_, '_>) -> Outcome {
    match !ctx.access.is_in_transaction() && ctx.caller.server.engine().has_blocked_shard() {
        true => Err(Fault::Rerun(Rerun::Contended)),
        false => Ok(()),
    }
}

/// Counters that other components keep and that are reported with the command counters.
pub fn external_counters(ctx: &Context<'_, '_>, stats: &Stats) -> ExternalCounters {
    let evicted = ctx.limits.eviction.evicted();
    ExternalCounters {
        expired: stats.expired,
        evicted,
        freed: stats.objects_freed,
        expired_fields: ctx.field_expiry.expired_fields(),
        evicted_scripts: ctx.caller.server.node.scripts.evicted(),
    }
}

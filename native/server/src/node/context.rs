//! The execution context of the server's command handlers.

use std::ops::Range;

use ferric_commands::field_expiry::FieldExpiry;
use ferric_commands::limits::Limits;
use ferric_commands::notifications::Events;
use ferric_commands::table::{CommandEntry, Flag};
use ferric_commands::tally::Tally;
use ferric_engine::{Access, Engine, Stats};
use ferric_resp::Encoder;
use ferric_values::json::path::Dialect;

use crate::job::{Done, Job};
use crate::server::Server;
use crate::session::Session;
use crate::statistics::Others;

pub use ferric_commands::context::{Args, BlockRequest, Caller, InVain};
pub use ferric_commands::fault::{Fault, Outcome, Rerun, WRONG_TYPE};

/// The handler of a server or client command.
pub(crate) type Handler = for<'c, 'e, 'a> fn(&mut Context<'c, 'e>, Args<'a>) -> Outcome;

/// Handlers by full command name.
pub(crate) type Functions = &'static [(&'static str, Handler)];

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
    /// The handlers of server commands, by [`CommandEntry::index`].
    pub(crate) functions: &'static [Option<Handler>],
}

impl Caller for Invocation<'_> {
    fn to_try(&self, keys: Args<'_>) -> Range<usize> {
        self.session.to_try(keys)
    }

    fn has_waited(&self) -> bool {
        self.session.has_waited()
    }

    fn is_alone_in_transaction(&self) -> bool {
        self.session.running.once.call.is_some()
    }

    fn wait(&mut self, request: BlockRequest<'_>) -> Fault {
        let Some(call) = self.session.running.once.call.take() else {
            return self.session.wait(self.entry, request);
        };
        self.session.wait(call.entry, BlockRequest { words: &call.words(), ..request })
    }

    fn is_replaying(&self) -> bool {
        self.session.is_replaying()
    }

    fn is_source(&self) -> bool {
        self.session.is_source
    }

    fn json_dialect(&self) -> Dialect {
        match self.session.is_replaying() {
            true => Dialect::Module(self.session.source_json_version.unwrap_or(u32::MAX)),
            false => Dialect::Standard,
        }
    }

    fn reads_all_keys(&self, args: Args<'_>) -> bool {
        self.server.reads_all_keys(self.session, args)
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

/// Counters that other components keep and that are reported with the command counters.
pub(crate) fn counted_by_others(ctx: &Context<'_, '_>) -> Others {
    let stats = engine_stats(ctx);
    let evicted = ctx.limits.eviction.evicted();
    Others { expired: stats.expired, evicted, freed: stats.objects_freed }
}

/// The part of a command's context that is independent of its caller.
pub(crate) struct Surroundings<'c, 'e> {
    pub(crate) access: &'c mut Access<'e>,
    pub(crate) reply: &'c mut Encoder,
    pub(crate) tally: &'c Tally,
    pub(crate) events: &'c Events<'c>,
    pub(crate) now_us: u64,
    pub(crate) long: bool,
    pub(crate) in_script: bool,
}

/// The only place that calls a command's handler.
#[inline]
pub(crate) fn run<'c>(
    around: Surroundings<'c, '_>,
    caller: &'c mut Invocation<'c>,
    args: Args<'_>,
) -> Outcome {
    // On a full disk a transaction is refused if any of its commands may add data. A script's host
    // decides for the script.
    let adds_data = caller.entry.has(Flag::DenyOom);
    if !around.in_script && (adds_data || !around.access.is_in_transaction()) {
        around.access.set_adds_data(adds_data);
    }
    let (watches, session) = (caller.server.watches(), &*caller.session);
    if watches.are_any() {
        watches.before_command(session.db(), &caller.entry.full_name, args, session.watching());
    }
    if let Some(handler) = caller.entry.command.handler {
        let about = About::of(caller);
        return handler(&mut around.context(about, caller), args);
    }
    match caller.functions.get(caller.entry.index).copied().flatten() {
        Some(handler) => handler(&mut around.of(caller), args),
        // A container has no handler. Admission rejects calls of it.
        None => Ok(()),
    }
}

/// The part of a command's context that comes from its caller.
struct About<'c> {
    name: &'static str,
    limits: &'c Limits,
    field_expiry: &'c FieldExpiry,
    db: u16,
    shards: u16,
    touches: bool,
    seed: u64,
}

impl<'c> About<'c> {
    #[inline]
    fn of(caller: &Invocation<'c>) -> About<'c> {
        let Invocation { server, session, entry, .. } = caller;
        About {
            name: entry.command.name,
            limits: server.config().limits(),
            field_expiry: server.field_expiry(),
            db: session.db(),
            shards: server.shards(),
            touches: !session.no_touch(),
            seed: session.seed(),
        }
    }
}

impl<'c, 'e> Surroundings<'c, 'e> {
    /// Builds the context of a server command.
    #[inline]
    pub(crate) fn of(self, caller: &'c mut Invocation<'c>) -> Context<'c, 'e> {
        let about = About::of(caller);
        self.context(about, caller)
    }

    #[inline]
    fn context<C: ?Sized>(
        self,
        about: About<'c>,
        caller: &'c mut C,
    ) -> ferric_commands::Context<'c, 'e, C> {
        let Surroundings { access, reply, tally, events, now_us, long, in_script } = self;
        let About { name, limits, field_expiry, db, shards, touches, seed } = about;
        ferric_commands::Context {
            access,
            reply,
            name,
            tally,
            events,
            limits,
            field_expiry,
            db,
            shards,
            touches,
            long,
            in_script,
            now_us,
            seed,
            caller,
        }
    }
}

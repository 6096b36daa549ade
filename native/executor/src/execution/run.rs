//! Builds a command's context and calls its handler.

use ferric_commands::field_expiry::FieldExpiry;
use ferric_commands::limits::Limits;
use ferric_commands::lookup_counters::LookupCounters;
use ferric_commands::notifications::Events;
use ferric_commands::table::{Flag, keys_of};
use ferric_commands::{Args, Outcome, Prepared};
use ferric_engine::Access;
use ferric_resp::Encoder;
use ferric_runtime::watchdog;

use super::async_databases::stays_async;
use crate::node::context::{Context, Invocation};

/// The part of a command's context that is independent of its caller.
pub struct ExecutionEnv<'c, 'e> {
    pub access: &'c mut Access<'e>,
    pub reply: &'c mut Encoder,
    pub lookups: &'c LookupCounters,
    pub events: &'c Events<'c>,
    pub now_us: u64,
    pub long: bool,
    pub in_script: bool,
    pub prepared: Prepared<'c>,
}

/// Runs one command.
#[inline]
pub fn run<'c>(
    env: ExecutionEnv<'c, '_>,
    caller: &'c mut Invocation<'c>,
    args: Args<'_>,
) -> Outcome {
    run_each(env, caller, args, |_, _| None)
}

/// The only place that calls a command's handler. After each call of a data command, `next` is
/// told whether it has succeeded, and may return the arguments of a further call, which then shares
/// the context. Returns the outcome of the last call.
#[inline]
pub(crate) fn run_each<'c, 'e, 'a>(
    env: ExecutionEnv<'c, 'e>,
    caller: &'c mut Invocation<'c>,
    mut args: Args<'a>,
    mut next: impl FnMut(&mut ferric_commands::Context<'c, 'e>, bool) -> Option<Args<'a>>,
) -> Outcome {
    let _command = watchdog::command(caller.entry.index);
    // On a full disk a transaction is refused if any of its commands may add data. A script's host
    // decides for the script.
    let adds_data = caller.entry.has(Flag::DenyOom);
    if !env.in_script && (adds_data || !env.access.is_in_transaction()) {
        env.access.set_adds_data(adds_data);
    }
    if env.long && adds_data {
        await_uploads(env.access, caller, args)?;
    }
    if caller.session.running.is_async {
        caller.session.running.is_async =
            stays_async(caller.server.config(), caller.session, caller.entry);
    }
    let (watches, session) = (&caller.server.node.watches, &*caller.session);
    if watches.are_any() {
        watches.before_command(session.db(), &caller.entry.full_name, args, session.watching());
    }
    if let Some(handler) = caller.entry.command.handler {
        let info = CallerInfo::of(caller);
        let mut ctx: ferric_commands::Context<'c, 'e> = env.context(info, caller);
        loop {
            let outcome = handler(&mut ctx, args);
            let Some(following) = next(&mut ctx, outcome.is_ok()) else { return outcome };
            args = following;
        }
    }
    match caller.server.handlers(caller.session).get(caller.entry.index).copied().flatten() {
        Some(handler) => handler(&mut env.of(caller), args),
        // A container has no handler. Admission rejects calls of it.
        None => Ok(()),
    }
}

/// Lets a long command wait for the cloud tier, unless it only reads, as `SORT` without `STORE` does.
#[cold]
fn await_uploads(access: &mut Access<'_>, caller: &mut Invocation<'_>, args: Args<'_>) -> Outcome {
    let only_reads = caller.entry.has(Flag::MovableKeys)
        && keys_of(caller.entry, args)
            .is_ok_and(|keys| keys.iter().all(|key| key.flags.contains(&"RO")));
    let client = caller.session.client().id;
    let has_waited = &mut caller.session.running.has_awaited_uploads;
    if *has_waited || !only_reads {
        access.await_uploads(client, has_waited)?;
    }
    Ok(())
}

/// The part of a command's context that comes from its caller.
struct CallerInfo<'c> {
    name: &'static str,
    limits: &'c Limits,
    field_expiry: &'c FieldExpiry,
    db: u16,
    shards: u16,
    touches: bool,
    seed: u64,
}

impl<'c> CallerInfo<'c> {
    #[inline]
    fn of(caller: &Invocation<'c>) -> CallerInfo<'c> {
        let Invocation { server, session, entry, .. } = caller;
        CallerInfo {
            name: entry.command.name,
            limits: server.config().limits(),
            field_expiry: server.field_expiry(),
            db: session.db(),
            shards: server.shards(),
            touches: !session.no_touch(),
            seed: session.seeds().current(),
        }
    }
}

impl<'c, 'e> ExecutionEnv<'c, 'e> {
    /// Builds the context of a server command.
    #[inline]
    pub fn of(self, caller: &'c mut Invocation<'c>) -> Context<'c, 'e> {
        let info = CallerInfo::of(caller);
        self.context(info, caller)
    }

    #[inline]
    fn context<C: ?Sized>(
        self,
        info: CallerInfo<'c>,
        caller: &'c mut C,
    ) -> ferric_commands::Context<'c, 'e, C> {
        let ExecutionEnv { access, reply, lookups, events, now_us, long, in_script, prepared } =
            self;
        let CallerInfo { name, limits, field_expiry, db, shards, touches, seed } = info;
        ferric_commands::Context {
            access,
            reply,
            name,
            lookups,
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
            prepared,
            caller,
        }
    }
}

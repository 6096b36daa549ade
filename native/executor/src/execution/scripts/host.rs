//! Runs the commands that a script calls.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::RedisVersion;
use ferric_commands::table::{CommandEntry, Flag, named_by};
use ferric_lua::{Host, Refused};
use ferric_resp::{DoubleFormat, Encoder, Protocol};
use ferric_values::pattern::is_option;

use crate::base::errors::OwnError;
use crate::execution::nested::nested;
use crate::node::context::{Args, Context, Fault, Invocation, Rerun};
use crate::node::features::{Admission, WriteRequest};
use crate::node::min_replicas;
use crate::state::acl::CallOrigin;
use crate::state::refusal;
use crate::state::scripts::shebang::Flags;

/// Maximum log lines for one run of a script, leaving one for the line that reports dropped lines.
const MAX_LOG_LINES: usize = 999;

const READ_ONLY: &[u8] = b"ERR Write commands are not allowed from read-only scripts.";

/// Runs a script's commands in the context of the command that runs the script.
pub(super) struct Commands<'h, 'c, 'e> {
    pub(super) ctx: &'h mut Context<'c, 'e>,
    /// The script's declared keys.
    keys: Args<'h>,
    /// The keys are registered for client tracking, and the script has written nothing since.
    is_registered: bool,
    /// The buffer for the commands' replies.
    reply: &'h mut Encoder,
    read_only: bool,
    is_redis_7_0: bool,
    /// Why the script must not add data. Cleared by its first write, because it cannot stop midway.
    growth_refusal: Option<&'static str>,
    /// The script must not write, for lack of replicas. That is decided once, so that it never
    /// stops midway. A script with flags was admitted or refused as a whole.
    lacks_replicas: bool,
    /// The script's first write is still to come, and decides whether it is accepted on a full
    /// disk.
    is_undecided: bool,
    /// Why the script had to stop.
    pub(super) fault: Option<Fault>,
    /// Lines for the log, with their levels.
    pub(super) log: Vec<(u8, Vec<u8>)>,
}

impl<'h, 'c, 'e> Commands<'h, 'c, 'e> {
    /// `read_only` forbids writes regardless of the script's flags. The commands reply to `reply`,
    /// which must be empty.
    pub(super) fn new(
        ctx: &'h mut Context<'c, 'e>,
        keys: Args<'h>,
        flags: Flags,
        read_only: bool,
        reply: &'h mut Encoder,
    ) -> Commands<'h, 'c, 'e> {
        Commands {
            reply,
            read_only: read_only || flags.no_writes,
            is_redis_7_0: ctx.limits.redis_version() == RedisVersion::V7_0,
            growth_refusal: ctx
                .caller
                .server
                .growth_refusal(ctx.caller.session)
                .filter(|_| !flags.allow_oom),
            lacks_replicas: flags.compatible && min_replicas::lacks_replicas(ctx.caller.server),
            is_undecided: !flags.allow_oom,
            ctx,
            keys,
            is_registered: false,
            fault: None,
            log: Vec::new(),
        }
    }

    /// Finds a command that the script may run.
    fn admit(&mut self, args: Args<'_>) -> Result<&'static CommandEntry, Vec<u8>> {
        let unknown = || b"ERR Unknown Redis command called from script".to_vec();
        let entry = named_by(args).ok_or_else(unknown)?;
        let server = self.ctx.caller.server;
        let refuse = |text: &[u8]| {
            server.stats().rejected(entry.index);
            Err(text.to_vec())
        };
        if !entry.is_callable() || !entry.accepts(args.len()) {
            return refuse(b"ERR Wrong number of args calling Redis command from script");
        }
        let may_debug = || self.ctx.caller.server.node.scripts.may_debug.load(Relaxed);
        if entry.has(Flag::NoScript) && !(entry.command.name == "debug" && may_debug())
            || self.is_redis_7_0 && super::is_refused_by_redis_7_0(entry)
        {
            return refuse(b"ERR This Redis command is not allowed from script");
        }
        if let Err(text) =
            self.ctx.caller.server.permit(self.ctx.caller.session, entry, args, CallOrigin::Script)
        {
            return refuse(&text);
        }
        if self.read_only && (entry.has(Flag::Write) || entry.has(Flag::MayReplicate)) {
            return refuse(READ_ONLY);
        }
        if self.lacks_replicas && min_replicas::applies_to(self.ctx.caller.session, entry) {
            return refuse(refusal::NO_REPLICAS.as_bytes());
        }
        if let Some(text) = self.growth_refusal.filter(|_| entry.has(Flag::DenyOom)) {
            return refuse(text.as_bytes());
        }
        if self.is_undecided && server.features().limit_writes() {
            let request = WriteRequest { args, access: self.ctx.access, events: None, long: false };
            let admission = server.features().admit_write(server, self.ctx.caller.session, request);
            if let Admission::Refuse(text) = admission {
                return refuse(text.as_bytes());
            }
        }
        if self.is_redis_7_0
            && entry.has(Flag::Blocking)
            && entry.command.group == "stream"
            && args.iter().any(|arg| is_option(arg, "BLOCK"))
        {
            let name = entry.command.name;
            let text = format!("ERR {name} command is not allowed with BLOCK option from scripts");
            return refuse(text.as_bytes());
        }
        Ok(entry)
    }

    /// On a cluster's leader: checks a command's keys against the slot of the declared ones.
    fn check_slot(&mut self, entry: &'static CommandEntry, args: Args<'_>) -> Result<(), Vec<u8>> {
        let Invocation { server, session, entry: outer, .. } = &mut *self.ctx.caller;
        let Some(rule) = session.running.slot_rule else { return Ok(()) };
        let Err(violation) = session.check_script_call(rule.slot, entry, args) else {
            return Ok(());
        };
        let refusal = rule.is_strict.then(|| violation.error(entry).into_bytes());
        // A script may be run again, and may use many such keys.
        if !std::mem::replace(&mut session.running.has_violation, true) {
            server.groups().violations.note(outer, violation);
        }
        refusal.inspect(|_| server.stats().rejected(entry.index)).map_or(Ok(()), Err)
    }
}

impl Host for Commands<'_, '_, '_> {
    fn call(&mut self, args: &[&[u8]], protocol: Protocol) -> Result<&[u8], Refused> {
        if self.fault.is_some() {
            return Err(Refused::Stop);
        }
        let admitted = self.admit(args).and_then(|it| self.check_slot(it, args).map(|()| it));
        if admitted.is_err() && self.ctx.caller.session.has_outdated_rights() {
            self.fault = Some(Fault::Rerun(Rerun::Paused));
            return Err(Refused::Stop);
        }
        let entry = admitted.map_err(|text| {
            self.ctx.caller.server.stats().error(&text);
            Refused::Error(text)
        })?;
        self.growth_refusal.take_if(|_| entry.has(Flag::Write));
        if self.is_undecided && entry.has(Flag::DenyOom) {
            self.ctx.access.set_adds_data(true);
        }
        self.is_undecided &= !entry.has(Flag::Write);
        let Context { caller: Invocation { server, session, .. }, events, .. } = &*self.ctx;
        if session.client().tracking().is_on() {
            // Register all declared keys, as Redis 7.0 does. Later versions register the keys
            // that the script reads.
            if !self.is_redis_7_0 || !entry.has(Flag::Readonly) {
                server.track(session.client(), entry, args, Some(events));
            } else if !self.is_registered {
                server.register_all(session.client(), self.keys, events);
            }
            self.is_registered = entry.has(Flag::Readonly);
        } else if session.forward.tracks_scripts && session.forward.is_remote && !self.is_redis_7_0
        {
            server.track_on_entry_node(session.id(), entry, args, self.keys);
        }
        self.reply.clear();
        self.reply.set_protocol(protocol);
        std::mem::swap(self.ctx.reply, self.reply);
        // Partial changes after a panic are rolled back with the script.
        let outcome = catch_unwind(AssertUnwindSafe(|| nested(self.ctx, entry, args)));
        std::mem::swap(self.ctx.reply, self.reply);
        match outcome {
            Ok(Ok(())) => return Ok(self.reply.as_slice()),
            Ok(Err(fault)) => self.fault = Some(fault),
            Err(_) => self.fault = Some(Fault::Ended(OwnError::Internal.text())),
        }
        Err(Refused::Stop)
    }

    fn number_format(&self) -> DoubleFormat {
        // Only Redis before 7.0 logs and replicates scripts instead of their effects. The replay
        // must store the same bytes as the source did.
        if self.ctx.caller.session.is_replaying() {
            return DoubleFormat::SeventeenDigits;
        }
        self.reply.double_format()
    }

    fn may_run(&mut self, args: &[&[u8]]) -> Option<bool> {
        let entry = named_by(args).filter(|entry| entry.accepts(args.len()))?;
        let Invocation { server, session, .. } = &*self.ctx.caller;
        Some(session.account().user().check(entry, args, server.database_scope(session)).is_ok())
    }

    fn log(&mut self, level: u8, text: &[u8]) {
        match self.log.len() {
            0..MAX_LOG_LINES => self.log.push((level, text.to_vec())),
            MAX_LOG_LINES => self.log.push((2, b"too many lines; the rest was dropped".to_vec())),
            _ => {}
        }
    }
}

/// Writes the lines of `redis.log` to the server's log.
///
/// The host's logger filters them, not `log::max_level`. `log` has no level between debug and
/// notice, so Redis's "verbose" is distinguished by its target.
pub(super) fn write_log(lines: Vec<(u8, Vec<u8>)>) {
    for (level, line) in lines {
        let (level, target) = match level {
            0 => (log::Level::Debug, "script"),
            1 => (log::Level::Info, "verbose"),
            2 => (log::Level::Info, "script"),
            _ => (log::Level::Warn, "script"),
        };
        let line = String::from_utf8_lossy(&line);
        let mut record = log::Record::builder();
        let record = record.level(level).target(target);
        log::logger().log(&record.args(format_args!("script: {line}")).build());
    }
}

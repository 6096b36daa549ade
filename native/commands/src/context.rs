//! The execution context of a command: the store, the clock, the reply encoder and the caller.

use std::ops::Range;

use ferric_engine::{Access, Engine, Key};
use ferric_resp::Encoder;
use ferric_values::Kind;

use crate::fault::{Fault, Outcome, Rerun};
use crate::field_expiry::FieldExpiry;
use crate::idle_times::IdleTimes;
use crate::limits::Limits;
use crate::lookup_counters::LookupCounters;
use crate::notifications::Events;
use crate::slot;
use crate::streaming::Continuation;

/// The arguments of one command, starting with its name.
pub type Args<'a> = &'a [&'a [u8]];

/// Whether a key is to be shown.
pub type KeyFilter = Box<dyn Fn(&[u8]) -> bool>;

/// The interface from a command to its caller.
pub trait Caller {
    /// Which of a blocking command's keys to try. Normally all; for a client that was blocked, only
    /// the key that changed, as in Redis.
    fn to_try(&self, keys: Args<'_>) -> Range<usize>;

    /// Whether the command has waited for a key.
    fn has_waited(&self) -> bool;

    /// Whether the command runs again because its wait has ended with [`TimeoutReply::Rerun`].
    fn has_timed_out(&self) -> bool;

    /// Whether the open transaction holds only this command, which may therefore wait for a key.
    fn is_alone_in_transaction(&self) -> bool;

    /// Blocks the client, if [`Context::may_wait`]. Must be called while the keys' shards are
    /// locked. The command returns the fault.
    fn wait(&mut self, request: BlockRequest<'_>) -> Fault;

    /// The store, if the running command may leave its reply unfinished: it is long, no other
    /// command encloses it, and its client takes replies in parts.
    fn streams_from(&self) -> Option<&Engine>;

    /// Takes the rest of the reply, if [`Caller::streams_from`] allows that. The command returns
    /// the fault.
    fn stream(&mut self, rest: Continuation) -> Fault;

    /// Whether the commands come from another server's log, which has forms that clients may not
    /// send.
    fn is_replaying(&self) -> bool;

    /// Whether the commands come from the source of a live migration.
    fn is_source(&self) -> bool {
        false
    }

    /// Whether other servers may repeat this store's log.
    fn serves_replicas(&self) -> bool;

    /// The dialect that JSON commands follow.
    fn json_dialect(&self) -> ferric_values::json::path::Dialect {
        ferric_values::json::path::Dialect::Standard
    }

    /// Set while the store has keys that belong to another group, which no command may show.
    fn owned_keys(&self) -> Option<KeyFilter> {
        None
    }

    /// The cursor at which a SCAN continues, given the one that the client has sent.
    fn scan_cursor(&self, cursor: u64) -> u64 {
        cursor
    }

    /// The unlogged uses of stream consumers and keys.
    fn idle_times(&self) -> &IdleTimes;

    /// Whether the user may run a command with these arguments and also read every key.
    fn reads_all_keys(&self, args: Args<'_>) -> bool;

    /// Whether the user may read, or else write, a key that the command with these arguments has
    /// found by itself. A refusal is logged.
    fn may_use_key(&self, args: Args<'_>, key: &[u8], writes: bool) -> bool;

    /// Whether the keys of other slots may belong to another group, now or soon.
    fn has_groups(&self) -> bool;
}

/// A command's request to block until a key changes.
pub struct BlockRequest<'a> {
    /// The command to run when a key has changed.
    pub args: Args<'a>,
    /// The keys to wait for.
    pub keys: Args<'a>,
    /// The kind of value to wait for.
    pub kind: Kind,
    /// Timeout in milliseconds; 0 for none.
    pub timeout_ms: u64,
    /// The command also runs again if the key is removed, as for a consumer group.
    pub of_group: bool,
    /// Milliseconds after which the command is rerun, because the group expires or one of its
    /// pending entries becomes claimable.
    pub expires_in_ms: Option<u64>,
    /// The reply on timeout.
    pub timeout_reply: TimeoutReply,
}

impl<'a> BlockRequest<'a> {
    /// A request to wait until any of `keys` holds a value of `kind`.
    pub fn new(args: Args<'a>, keys: Args<'a>, kind: Kind, timeout_ms: u64) -> BlockRequest<'a> {
        let (of_group, expires_in_ms, timeout_reply) = (false, None, TimeoutReply::Nil);
        BlockRequest { args, keys, kind, timeout_ms, of_group, expires_in_ms, timeout_reply }
    }
}

/// The reply of a blocking command that timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeoutReply {
    /// A null reply.
    Nil,
    /// How many replicas have the log up to this position.
    Replicas(u64),
    /// The replica count, and that everything is on the local disk. Sent once that is true.
    LocalAndReplicas(u64),
    /// The cursor from the command's first argument, and no events.
    NoChanges,
    /// The command's own, for which it is run again.
    Rerun,
}

/// The work that a command shares with others of its pipeline.
#[derive(Clone, Copy, Default)]
pub struct Prepared<'c> {
    /// An argument that is presumably the command's first key, if it has been hashed already.
    pub first_key: Option<Key<'c>>,
    /// The arguments of this call and of those merged with it, one after another, or nothing.
    pub merged: Args<'c>,
}

/// See [`Context::calls`]. Unlike `chunks_exact`, it needs no division.
#[derive(Clone)]
pub struct Calls<'a> {
    rest: Args<'a>,
    len: usize,
}

impl Calls<'_> {
    /// The number of arguments that follow the key, in all calls together.
    #[inline]
    pub fn operands(&self) -> usize {
        self.clone().map(|args| args.len() - 2).sum()
    }
}

impl<'a> Iterator for Calls<'a> {
    type Item = Args<'a>;

    #[inline]
    fn next(&mut self) -> Option<Args<'a>> {
        let (args, rest) = self.rest.split_at_checked(self.len)?;
        self.rest = rest;
        Some(args)
    }
}

/// Everything a command may use. `'e` is the engine's lifetime, `'c` that of the running batch, and
/// `C` the interface to the caller.
pub struct Context<'c, 'e, C: ?Sized + 'c = dyn Caller + 'c> {
    /// The engine, entered for this batch.
    pub access: &'c mut Access<'e>,
    /// Encoder for the reply.
    pub reply: &'c mut Encoder,
    /// The command's name. For a subcommand, without the parent's name.
    pub name: &'static str,
    /// Counters of key lookups; see [`crate::stored::Lookup`].
    pub lookups: &'c LookupCounters,
    /// Collects the command's keyspace events.
    pub events: &'c Events<'c>,
    /// Size limits and encoding thresholds of values.
    pub limits: &'c Limits,
    /// The hashes with fields that expire.
    pub field_expiry: &'c FieldExpiry,
    /// The selected database.
    pub db: u16,
    /// Number of shards of the key space.
    pub shards: u16,
    /// Whether reading a key counts as its use (CLIENT NO-TOUCH).
    pub touches: bool,
    /// True on a dirty scheduler, where a command may take long.
    pub long: bool,
    /// Whether the command runs in a script.
    pub in_script: bool,
    /// Wall clock of the batch, microseconds since 1970.
    pub now_us: u64,
    /// Seed for all random choices of this command.
    pub seed: u64,
    /// What the caller has found out by reading ahead in a pipeline.
    pub prepared: Prepared<'c>,
    /// The command's caller.
    pub caller: &'c mut C,
}

impl<'c, C: ?Sized> Context<'c, '_, C> {
    /// The calls that a command with [`Trait::MergesCalls`](crate::table::Trait) has to answer, in
    /// order: `args`, and perhaps a few short ones with the same key and argument count. If it
    /// returns a fault, they are run again one by one.
    #[inline]
    pub fn calls<'a>(&self, args: Args<'a>) -> Calls<'a>
    where
        'c: 'a,
    {
        let rest = if self.prepared.merged.is_empty() { args } else { self.prepared.merged };
        Calls { rest, len: args.len() }
    }

    /// The command's time, in milliseconds since 1970.
    pub fn now_ms(&self) -> u64 {
        self.access.depend_on_clock();
        self.access.now_ms()
    }

    /// The time that expiry times are compared with. During a replay none has passed.
    pub fn expiry_clock_ms(&self) -> u64 {
        self.access.expiry_clock_ms()
    }

    /// Addresses `bytes` in the selected database.
    #[inline]
    pub fn key<'k>(&self, bytes: &'k [u8]) -> Key<'k> {
        self.key_in(self.db, bytes)
    }

    /// Addresses `bytes` in database `db`.
    #[inline]
    pub fn key_in<'k>(&self, db: u16, bytes: &'k [u8]) -> Key<'k> {
        let known = self.prepared.first_key.as_ref().and_then(|key| key.reuse(db, bytes));
        known.unwrap_or_else(|| self.hash_key(db, bytes))
    }

    #[inline(never)]
    fn hash_key<'k>(&self, db: u16, bytes: &'k [u8]) -> Key<'k> {
        self.access.key(db, slot::shard_of(bytes, self.shards), bytes)
    }

    /// Whether the command may block on a key. Within a transaction it must return an empty reply
    /// at once.
    pub fn may_wait(&self) -> bool
    where
        C: Caller,
    {
        !self.access.is_in_transaction() || self.caller.is_alone_in_transaction()
    }

    /// Waits for the keys that were found to be on disk, for the `attempt`th time.
    ///
    /// # Errors
    /// [`Rerun::Cold`] where waiting would delay other clients: on a normal scheduler, and in a
    /// transaction that has not been allowed to wait. Also after too many attempts, so that the
    /// executor sees a command that keeps reading.
    pub fn wait_for_disk(&mut self, attempt: u32) -> Outcome {
        const MAX_ATTEMPTS: u32 = 1_000;
        if !self.long || !self.access.may_block() || attempt >= MAX_ATTEMPTS {
            return Err(Fault::Rerun(Rerun::Cold));
        }
        self.access.wait_for_missing(attempt);
        Ok(())
    }

    /// Requests a rerun on a dirty scheduler if `work` (bytes touched or elements visited) exceeds
    /// `limit`, the maximum for a normal scheduler.
    ///
    /// # Errors
    /// [`Rerun::Long`].
    pub fn bound(&self, work: usize, limit: usize) -> Outcome {
        crate::stored::bound_work(self.long, work, limit)
    }

    /// Requests a rerun on a thread that may block, unless the command is on one.
    ///
    /// # Errors
    /// [`Rerun::Long`].
    pub fn move_to_worker(&self) -> Outcome {
        self.bound(1, 0)
    }
}

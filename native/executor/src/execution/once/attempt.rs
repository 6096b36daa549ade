//! The record of an id: a string with an expiry in the reserved key space.
//!
//! Its key is `once/` and the SHA-256 of the user and the id. Its value is a version byte, the
//! fingerprint of the request, and the reply as [`super::reply`] describes it. A
//! [qualifier](Call::qualifier) precedes the reply as a marker line, which earlier releases skip.

use ferric_commands::table::{CommandEntry, Flag};
use ferric_engine::{Malformed, Op, ReadError};
use ferric_lua::Digest as ScriptDigest;
use ferric_resp::Encoder;
use ferric_values::string;
use sha2::{Digest, Sha256};

use super::call::{Call, Subject};
use super::reply;
use crate::base::errors::OwnError;
use crate::execution::run::ExecutionEnv;
use crate::node::context::{Args, Context, Fault, Invocation, Outcome};
use crate::node::once::count;
use crate::node::session::Session;
use crate::state::transactions::Multi;

pub use crate::node::once::PREFIX;

/// Maximum bytes of arguments that are hashed on a normal scheduler.
pub const MAX_HASHED_BYTES: usize = 64 << 10;

const VERSION: u8 = 1;
const FINGERPRINT_BYTES: usize = 16;
const MAX_REPLY_BYTES: usize = 1 << 20;
const QUALIFIER_MARKER: &[u8] = b"N=";

/// Errors after which a client removes the cause and sends the same request again.
const TRANSIENT_ERRORS: [&[u8]; 4] =
    [b"-NOSCRIPT ", b"-OOM ", b"-NOREPLICAS ", b"-ERR Function not found"];

const OTHER_REQUEST: Fault = Fault::error(OwnError::IdReused.text());
// `Ended` also rolls back a transaction of which the command is only a part.
const REPLY_TOO_LARGE: Fault =
    Fault::Ended("ERR ONCE cannot store a reply of more than 1 MiB, so nothing was changed");

/// One attempt to run a request under an id.
pub struct Attempt {
    key: Vec<u8>,
    fingerprint: [u8; FINGERPRINT_BYTES],
    /// Its marker line; empty without a qualifier.
    qualifier: Vec<u8>,
    seconds: u64,
}

/// The key of an id's record. It is a hash, so that ids spread evenly over the shards.
pub fn key_of(session: &Session, id: &[u8]) -> Vec<u8> {
    let mut hash = Sha256::new();
    add(&mut hash, session.account().name());
    add(&mut hash, id);
    [PREFIX, &hash.finalize()[..]].concat()
}

fn add(hash: &mut Sha256, bytes: &[u8]) {
    hash.update((bytes.len() as u64).to_le_bytes());
    hash.update(bytes);
}

/// Clients switch between EVAL and EVALSHA by themselves, so both count as the same command.
fn add_command(hash: &mut Sha256, entry: &CommandEntry, args: Args<'_>) {
    hash.update((args.len() as u64).to_le_bytes());
    let names = 1 + usize::from(entry.full_name.contains('|'));
    let (name, script) = match entry.full_name.as_str() {
        "eval" => ("evalsha", Some(ScriptDigest::of(args[1]))),
        "eval_ro" => ("evalsha_ro", Some(ScriptDigest::of(args[1]))),
        name @ ("evalsha" | "evalsha_ro") => (name, ScriptDigest::parse(args[1])),
        name => (name, None),
    };
    add(hash, name.as_bytes());
    if let Some(script) = &script {
        add(hash, script.to_string().as_bytes());
    }
    args[names + usize::from(script.is_some())..].iter().for_each(|arg| add(hash, arg));
}

impl Attempt {
    /// An attempt that is identified by its commands.
    pub fn of_commands<'a>(
        ctx: &Context<'_, '_>,
        call: &Call<'_>,
        commands: impl IntoIterator<Item = (&'static CommandEntry, Args<'a>)>,
    ) -> Attempt {
        let is_transaction = matches!(call.subject, Subject::Transaction(_));
        let mut hash = Sha256::new_with_prefix(if is_transaction { b"T" } else { b"C" });
        commands.into_iter().for_each(|(entry, args)| add_command(&mut hash, entry, args));
        Attempt::new(ctx, call, hash)
    }

    /// An attempt that is identified by a request text, because its commands depend on what the
    /// client has read.
    pub fn of_request(ctx: &Context<'_, '_>, call: &Call<'_>, request: &[u8]) -> Attempt {
        Attempt::new(ctx, call, Sha256::new_with_prefix(b"R").chain_update(request))
    }

    fn new(ctx: &Context<'_, '_>, call: &Call<'_>, hash: Sha256) -> Attempt {
        let digest = hash.chain_update(ctx.db.to_le_bytes()).finalize();
        let qualifier = match call.qualifier {
            b"" => Vec::new(),
            text => [QUALIFIER_MARKER, text, b"\r\n"].concat(),
        };
        Attempt {
            key: key_of(ctx.caller.session, call.id),
            fingerprint: std::array::from_fn(|at| digest[at]),
            qualifier,
            seconds: call.seconds,
        }
    }

    /// The key of the record, whose shard the transaction has to lock.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Replies from the id's record, and returns whether there is one. Like any read, the reply
    /// waits until the record is durable.
    ///
    /// # Errors
    /// The record is of another request, or cannot be read now.
    pub fn replay(&self, ctx: &mut Context<'_, '_>) -> Result<bool, Fault> {
        let key = ctx.key_in(ctx.caller.server.engine().reserved_space(), &self.key);
        let mut waits = 0;
        let record = loop {
            let mut locked = ctx.access.acquire(&key)?;
            let record = locked.get(&key).map(|it| it.map(|entry| entry.image().into_owned()));
            drop(locked);
            match record {
                Err(ReadError::Cold) => ctx.wait_for_disk(waits)?,
                record => break record?,
            }
            waits += 1;
        };
        let Some(record) = record else { return Ok(false) };
        let [VERSION, rest @ ..] = record.as_slice() else { return Err(Malformed.into()) };
        let recorded = rest.strip_prefix(&self.fingerprint[..]).ok_or(OTHER_REQUEST)?;
        let (qualifier, recorded) = split_qualifier(recorded);
        if !qualifier.is_empty() && !self.qualifier.is_empty() && qualifier != self.qualifier {
            return Err(OTHER_REQUEST);
        }
        ctx.bound(recorded.len(), MAX_HASHED_BYTES)?;
        reply::send(recorded, ctx.reply)?;
        Ok(true)
    }

    /// [`Attempt::record`] for the commands of a transaction.
    ///
    /// # Errors
    /// The transaction has to be rolled back.
    pub fn record_transaction(
        &self,
        ctx: &mut Context<'_, '_>,
        multi: &Multi,
        run: impl FnOnce(&mut Context<'_, '_>) -> Outcome,
    ) -> Outcome {
        self.record(ctx, multi.entries().any(|entry| entry.has(Flag::DenyOom)), run)
    }

    /// Calls `run` in the open transaction, and stores and sends its reply. A full store accepts
    /// the record if it accepts the commands, so that workers can still drain a queue.
    pub fn record(
        &self,
        ctx: &mut Context<'_, '_>,
        adds_data: bool,
        run: impl FnOnce(&mut Context<'_, '_>) -> Outcome,
    ) -> Outcome {
        if adds_data && let Some(text) = ctx.caller.server.growth_refusal(ctx.caller.session) {
            return Err(Fault::error(text));
        }
        count::admit(ctx)?;
        let effects = |ctx: &Context<'_, '_>| (ctx.access.pending_bytes(), ctx.events.len());
        let before = effects(ctx);
        let recorded = capture(ctx, run)?;
        let is_transient = TRANSIENT_ERRORS.iter().any(|error| recorded.starts_with(error));
        if !is_transient || effects(ctx) != before {
            // The commands' effects are pending, so an ordinary error must not let them commit.
            self.write(ctx, &recorded).map_err(|fault| match fault {
                Fault::Error(_) => Fault::Ended("ERR ONCE cannot store the reply; nothing changed"),
                fault => fault,
            })?;
        }
        Ok(reply::send(&recorded, ctx.reply)?)
    }

    fn write(&self, ctx: &mut Context<'_, '_>, recorded: &[u8]) -> Outcome {
        let key = ctx.key_in(ctx.caller.server.engine().reserved_space(), &self.key);
        let value = [&[VERSION][..], &self.fingerprint, &self.qualifier, recorded].concat();
        let expires_ms = ctx.now_ms() + self.seconds * 1000;
        let meta = string::meta(expires_ms);
        ctx.access.acquire(&key)?.write(&[Op::Put { key, meta, value: &value }])?;
        count::add(ctx, expires_ms);
        Ok(())
    }
}

/// Divides what follows a record's fingerprint into the qualifier's line and the reply.
fn split_qualifier(rest: &[u8]) -> (&[u8], &[u8]) {
    let end = rest.starts_with(QUALIFIER_MARKER).then(|| memchr::memchr(b'\n', rest)).flatten();
    rest.split_at(end.map_or(0, |at| at + 1))
}

/// Calls `run`, and returns its reply in the stored form.
fn capture(
    ctx: &mut Context<'_, '_>,
    run: impl FnOnce(&mut Context<'_, '_>) -> Outcome,
) -> Result<Vec<u8>, Fault> {
    let mut reply = Encoder::recording();
    reply.set_double_format(ctx.reply.double_format());
    reply.set_limit(MAX_REPLY_BYTES);
    let Invocation { server, session, entry } = &mut *ctx.caller;
    let env = ExecutionEnv {
        access: &mut *ctx.access,
        reply: &mut reply,
        lookups: ctx.lookups,
        events: ctx.events,
        now_us: ctx.now_us,
        long: ctx.long,
        in_script: false,
        prepared: Default::default(),
    };
    run(&mut env.of(&mut Invocation { server, session, entry }))?;
    if reply.is_overflown() || reply.len() > MAX_REPLY_BYTES {
        return Err(REPLY_TOO_LARGE);
    }
    Ok(reply.into_inner())
}

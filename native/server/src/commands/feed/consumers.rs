//! Named consumers: `FERRICSTORE.CONSUMER`.
//!
//! All of them are one value in the reserved key space, so they are replicated and recovered like
//! data, and compaction finds their pins with one lookup.

use ferric_commands::families::help;
use ferric_engine::feed::FeedError;
use ferric_engine::history::Timeline;
use ferric_engine::{Access, Key, Locked, Lsn, ReadError};
use ferric_values::string;

use super::cursor::{Cursor, Signer, fault_of};
use super::{check_available, retention};
use crate::context::{Args, Context, Fault, Outcome, Rerun};

const KEY: &[u8] = b"feed consumers";
const MAX_CONSUMERS: usize = 128;
const MAX_NAME: usize = 128;
/// The size of the value beyond which it is not handled on an event loop.
const MAX_QUICK_BYTES: usize = 64 << 10;

const UNREADABLE: Fault = Fault::error(
    "ERR the list of consumers is damaged; FERRICSTORE.CONSUMER DEL with any name clears it",
);

pub(super) struct Consumer {
    pub name: Vec<u8>,
    /// The user that created the consumer.
    user: Vec<u8>,
    cursor: Vec<u8>,
    updated_ms: u64,
}

impl Consumer {
    /// The address from which the consumer needs the log; `None` if it followed another timeline.
    pub(super) fn address(&self, timeline: Timeline) -> Option<Lsn> {
        self.cursor_in(timeline).map(|cursor| cursor.position.address())
    }

    fn cursor_in(&self, timeline: Timeline) -> Option<Cursor> {
        Cursor::of_stored(&self.cursor).filter(|cursor| cursor.timeline == timeline)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        for field in [&self.name, &self.user, &self.cursor] {
            out.extend_from_slice(&(field.len() as u32).to_le_bytes());
            out.extend_from_slice(field);
        }
        out.extend_from_slice(&self.updated_ms.to_le_bytes());
    }

    fn decode(bytes: &mut &[u8]) -> Option<Consumer> {
        let mut field = || {
            let len = u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?);
            bytes.split_off(..len as usize).map(<[u8]>::to_vec)
        };
        let (name, user, cursor) = (field()?, field()?, field()?);
        let updated_ms = u64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?);
        Some(Consumer { name, user, cursor, updated_ms })
    }
}

/// Reads all consumers, sorted by name. Only for threads that may block.
pub(super) fn read(access: &mut Access<'_>) -> Result<Vec<Consumer>, Fault> {
    read_as(access, true)
}

fn read_as(access: &mut Access<'_>, long: bool) -> Result<Vec<Consumer>, Fault> {
    let key = access.reserved_key(KEY);
    load(&mut access.acquire(&key)?, &key, long)
}

fn load(locked: &mut Locked<'_, '_>, key: &Key<'_>, long: bool) -> Result<Vec<Consumer>, Fault> {
    let mut bytes = match locked.get(key) {
        Err(ReadError::Damaged) => return Err(UNREADABLE),
        entry => entry?.map_or(&[][..], |entry| entry.value),
    };
    if bytes.len() > MAX_QUICK_BYTES && !long {
        return Err(Fault::Rerun(Rerun::Long));
    }
    let mut consumers = Vec::new();
    while !bytes.is_empty() {
        consumers.push(Consumer::decode(&mut bytes).ok_or(UNREADABLE)?);
    }
    Ok(consumers)
}

fn store(locked: &mut Locked<'_, '_>, key: &Key<'_>, consumers: &[Consumer]) -> Outcome {
    let mut bytes = Vec::new();
    consumers.iter().for_each(|consumer| consumer.encode(&mut bytes));
    Ok(if bytes.is_empty() {
        locked.delete(key)
    } else {
        locked.put(key, string::meta(0), &bytes)
    }?)
}

/// `FERRICSTORE.CONSUMER SET name cursor`
pub(super) fn set(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (server, name) = (ctx.caller.server, args[2]);
    if name.is_empty() || name.len() > MAX_NAME {
        return Err(Fault::error("ERR a consumer's name must have 1 to 128 bytes"));
    }
    check_available(server)?;
    let Cursor { position, owes_commit, .. } = Cursor::of_argument(ctx, args[3])?;
    // A reader moves a cursor whose frame has been compacted to a position that can be pinned.
    let position = match server.engine().read_changes(position.clone(), None, ctx.long) {
        Ok(reader) => reader.position().clone(),
        Err(FeedError::Missing) => position,
        Err(error) => return Err(fault_of(error)),
    };
    let cursor = Signer::of(server).sign(&position, owes_commit);
    let (account, updated_ms) = (ctx.caller.session.account(), ctx.now_ms());
    let key = ctx.access.reserved_key(KEY);
    let mut locked = ctx.access.acquire(&key)?;
    let mut consumers = load(&mut locked, &key, ctx.long)?;
    match consumers.binary_search_by(|consumer| consumer.name[..].cmp(name)) {
        // Moving another user's cursor would make that user skip changes.
        Ok(at) if consumers[at].user != account.name() && !account.is_unrestricted() => {
            return Err(Fault::error("NOPERM this consumer belongs to another user"));
        }
        Ok(at) => (consumers[at].cursor, consumers[at].updated_ms) = (cursor, updated_ms),
        Err(_) if consumers.len() >= MAX_CONSUMERS => {
            return Err(Fault::error(
                "ERR there are 128 consumers already; remove one with FERRICSTORE.CONSUMER DEL",
            ));
        }
        Err(at) => {
            let (name, user) = (name.to_vec(), account.name().to_vec());
            consumers.insert(at, Consumer { name, user, cursor, updated_ms });
        }
    }
    store(&mut locked, &key, &consumers)?;
    ctx.reply.ok();
    Ok(())
}

/// `FERRICSTORE.CONSUMER GET name`
pub(super) fn get(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match read_as(ctx.access, ctx.long)?.iter().find(|consumer| consumer.name == args[2]) {
        Some(consumer) => ctx.reply.bulk(&consumer.cursor),
        None => ctx.reply.null(),
    }
    Ok(())
}

/// `FERRICSTORE.CONSUMER DEL name`
pub(super) fn delete(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let key = ctx.access.reserved_key(KEY);
    let mut locked = ctx.access.acquire(&key)?;
    let loaded = load(&mut locked, &key, ctx.long);
    let is_damaged = loaded.as_ref().is_err_and(|fault| *fault == UNREADABLE);
    let mut consumers = if is_damaged { Vec::new() } else { loaded? };
    let removed = consumers.extract_if(.., |consumer| consumer.name == args[2]).count();
    if removed > 0 || is_damaged {
        store(&mut locked, &key, &consumers)?;
    }
    ctx.reply.integer(removed as i64);
    Ok(())
}

/// `FERRICSTORE.CONSUMER LIST`
pub(super) fn list(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let (server, consumers) = (ctx.caller.server, read_as(ctx.access, ctx.long)?);
    let (access, reply) = (&*ctx.access, &mut *ctx.reply);
    reply.array(consumers.len());
    for consumer in consumers {
        let position = consumer.cursor_in(access.timeline()).map(|it| it.position);
        reply.map(6);
        let Consumer { name, user, cursor, updated_ms } = &consumer;
        for (field, text) in [("name", name), ("user", user), ("cursor", cursor)] {
            reply.bulk_str(field);
            reply.bulk(text);
        }
        reply.bulk_str("updated_at");
        reply.integer(*updated_ms as i64);
        reply.bulk_str("lag_bytes");
        match &position {
            Some(position) => reply.integer(access.log_after(position.unread()) as i64),
            None => reply.null(),
        }
        let kept =
            position.and_then(|it| retention::kept_from(access, server.config(), it.address()));
        reply.bulk_str("pinned");
        reply.integer(kept.is_some().into());
    }
    Ok(())
}

pub(super) fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let lines = [
        "DEL <name>",
        "    Remove a consumer, and release the log that was kept for it.",
        "GET <name>",
        "    Return a consumer's cursor.",
        "LIST",
        "    Return all consumers with their cursors and lag.",
        "SET <name> <cursor>",
        "    Store a cursor of FERRICSTORE.CHANGES, or $, and keep the log after it.",
    ];
    help(ctx.reply, "FERRICSTORE.CONSUMER", &lines)
}

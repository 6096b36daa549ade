//! Conditions on a string's value or digest: DELEX, DELIFEQ, DIGEST, and the options of SET.

use ferric_values::pattern::is_option;
use ferric_values::string;
use xxhash_rust::xxh3::xxh3_64;

use crate::context::{Args, Context};
use crate::families::keys;
use crate::fault::{Fault, Outcome, WRONG_TYPE};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY};

/// Length of a digest in hexadecimal digits.
const DIGEST_LEN: usize = 16;

/// IFEQ, IFNE, IFDEQ or IFDNE, with its operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Comparison<'a> {
    by_digest: bool,
    wants_equal: bool,
    operand: &'a [u8],
}

impl<'a> Comparison<'a> {
    /// The comparison that `option` names, if any.
    pub fn parse(option: &[u8], operand: &'a [u8]) -> Option<Comparison<'a>> {
        const OPTIONS: [(&str, bool, bool); 4] = [
            ("IFEQ", false, true),
            ("IFNE", false, false),
            ("IFDEQ", true, true),
            ("IFDNE", true, false),
        ];
        let (_, by_digest, wants_equal) =
            OPTIONS.into_iter().find(|(name, ..)| is_option(option, name))?;
        Some(Comparison { by_digest, wants_equal, operand })
    }

    /// Whether both are the same option, whatever their operands.
    pub fn is_like(self, other: Comparison<'_>) -> bool {
        (self.by_digest, self.wants_equal) == (other.by_digest, other.wants_equal)
    }

    /// Whether the condition holds. A missing value differs from every operand.
    ///
    /// # Errors
    /// The operand is not as long as a digest, or the value is too long for this scheduler.
    pub fn holds(self, value: Option<&[u8]>, lookup: &Lookup<'_>) -> Result<bool, Fault> {
        let Some(value) = value else { return Ok(!self.wants_equal) };
        if !self.by_digest {
            lookup.bound(value.len().min(self.operand.len()), MAX_COPY)?;
            return Ok((value == self.operand) == self.wants_equal);
        }
        if self.operand.len() != DIGEST_LEN {
            return Err(Fault::error("ERR must be exactly 16 hexadecimal characters"));
        }
        let is_equal = digest_of(value, lookup)?.as_bytes().eq_ignore_ascii_case(self.operand);
        Ok(is_equal == self.wants_equal)
    }
}

/// Clients compute digests themselves, so the algorithm is part of the protocol.
fn digest_of(value: &[u8], lookup: &Lookup<'_>) -> Result<String, Fault> {
    lookup.bound(value.len(), MAX_COPY)?;
    Ok(format!("{:0DIGEST_LEN$x}", xxh3_64(value)))
}

/// `DIGEST key`
pub fn digest(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let digest = lookup.view(ctx.access, &key, |entry| {
        string::check(entry)?.map(|entry| digest_of(entry.value, &lookup)).transpose()
    })?;
    ctx.reply.bulk_or_null(digest);
    Ok(())
}

/// `DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]`
pub fn delex(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    const NO_STRING: Fault =
        Fault::error("ERR Key should be of string type if conditions are specified");
    match *args {
        [_, _] => keys::del(ctx, args),
        [_, key, option, operand] => delete_if(ctx, key, Comparison::parse(option, operand))
            .map_err(|fault| if fault == WRONG_TYPE { NO_STRING } else { fault }),
        _ => Err(Fault::error("ERR wrong number of arguments for 'delex' command")),
    }
}

/// `DELIFEQ key value`
pub fn delifeq(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    delete_if(ctx, args[1], Comparison::parse(b"IFEQ", args[2]))
}

/// As in Redis, an unknown option (`None`) is only an error if the key exists.
fn delete_if(ctx: &mut Context<'_, '_>, key: &[u8], condition: Option<Comparison<'_>>) -> Outcome {
    const UNKNOWN: Fault = Fault::error("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    let (key, lookup) = (ctx.key(key), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let deletes = match lookup.modify_string(&mut locked, &key)? {
        Some(entry) => condition.ok_or(UNKNOWN)?.holds(Some(entry.value), &lookup)?,
        None => false,
    };
    ctx.reply.integer(i64::from(deletes));
    if deletes {
        locked.delete(&key)?;
        ctx.events.note(Class::Generic, "del", &key);
    }
    Ok(())
}

//! BITFIELD: integers of any width at any offset of a string.

use ferric_resp::Encoder;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;
use ferric_values::{bitmap, string};
use smallvec::SmallVec;

use super::arithmetic::{Overflow, Type};
use super::{parse_field_offset, store};
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::families::as_c_string;
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::{Lookup, overwritten_at};

/// Maximum number of operations per command on a normal scheduler.
const MAX_OPERATIONS: usize = 4096;

/// Consecutive bytes of a string; most often those of one field.
type Chunk = SmallVec<u8, 16>;

/// One operation on one field.
#[derive(Clone, Copy)]
struct Operation {
    kind: Type,
    /// Where the field begins, in bits.
    offset: u64,
    action: Action,
    overflow: Overflow,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Get,
    Set(i64),
    Increment(i64),
}

/// `BITFIELD key [GET type offset | [OVERFLOW WRAP | SAT | FAIL] SET type offset value |
/// [OVERFLOW WRAP | SAT | FAIL] INCRBY type offset increment ...]`
pub fn bitfield(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let operations = parse(ctx, &args[2..])?;
    match last_bit(&operations) {
        Some(last) => write(ctx, args[1], &operations, last),
        None => read(ctx, args[1], &operations),
    }
}

/// `BITFIELD_RO key [GET type offset ...]`
pub fn bitfield_ro(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let operations = parse(ctx, &args[2..])?;
    if last_bit(&operations).is_some() {
        return Err(Fault::error("ERR BITFIELD_RO only supports the GET subcommand"));
    }
    read(ctx, args[1], &operations)
}

/// The last bit that is written to, if any is.
fn last_bit(operations: &[Operation]) -> Option<u64> {
    let writes = operations.iter().filter(|operation| operation.action != Action::Get);
    writes.map(Operation::last_bit).max()
}

fn parse(ctx: &Context<'_, '_>, mut args: Args<'_>) -> Result<Vec<Operation>, Fault> {
    ctx.bound(args.len(), 4 * MAX_OPERATIONS)?;
    let limit = ctx.limits.max_string();
    let (mut operations, mut overflow) = (Vec::new(), Overflow::Wrap);
    let field = |kind: &[u8], offset: &[u8]| {
        let kind = parse_type(kind)?;
        Ok::<_, Fault>((kind, parse_field_offset(offset, kind.width, limit)?))
    };
    while !args.is_empty() {
        let (kind, offset, action);
        (kind, offset, action, args) = match *args {
            [arg, name, ref rest @ ..] if is_option(arg, "OVERFLOW") => {
                overflow = parse_overflow(name)?;
                args = rest;
                continue;
            }
            [arg, kind, at, ref rest @ ..] if is_option(arg, "GET") => {
                let (kind, offset) = field(kind, at)?;
                (kind, offset, Action::Get, rest)
            }
            [arg, kind, at, value, ref rest @ ..] if is_option(arg, "SET") => {
                let (kind, offset) = field(kind, at)?;
                (kind, offset, Action::Set(parse_i64_or_fault(value)?), rest)
            }
            [arg, kind, at, by, ref rest @ ..] if is_option(arg, "INCRBY") => {
                let (kind, offset) = field(kind, at)?;
                (kind, offset, Action::Increment(parse_i64_or_fault(by)?), rest)
            }
            _ => return Err(SYNTAX),
        };
        operations.push(Operation { kind, offset, action, overflow });
    }
    Ok(operations)
}

fn parse_type(arg: &[u8]) -> Result<Type, Fault> {
    let parsed = match arg {
        [b'i', digits @ ..] => Some((true, 64, digits)),
        [b'u', digits @ ..] => Some((false, 63, digits)),
        _ => None,
    };
    let width = parsed.and_then(|(signed, widest, digits)| {
        let width = u32::try_from(parse_i64(as_c_string(digits))?).ok()?;
        (1..=widest).contains(&width).then_some(Type { signed, width })
    });
    width.ok_or(Fault::error(
        "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but \
         i64 is.",
    ))
}

fn parse_overflow(arg: &[u8]) -> Result<Overflow, Fault> {
    match arg {
        arg if is_option(arg, "WRAP") => Ok(Overflow::Wrap),
        arg if is_option(arg, "SAT") => Ok(Overflow::Saturate),
        arg if is_option(arg, "FAIL") => Ok(Overflow::Fail),
        _ => Err(Fault::error("ERR Invalid OVERFLOW type specified")),
    }
}

/// Replies to operations that only read.
fn read(ctx: &mut Context<'_, '_>, key: &[u8], operations: &[Operation]) -> Outcome {
    let (key, lookup) = (ctx.key(key), Lookup::new(ctx));
    let Context { access, reply, .. } = ctx;
    lookup.view(access, &key, |entry| {
        let value = string::check(entry)?.map_or(&b""[..], |entry| entry.value);
        reply.array(operations.len());
        for operation in operations {
            reply.integer(operation.current(value));
        }
        Ok(())
    })
}

/// Executes operations that include writes, up to bit `last`. The string grows that far even if no
/// operation stores anything.
fn write(ctx: &mut Context<'_, '_>, key: &[u8], operations: &[Operation], last: u64) -> Outcome {
    let (key, lookup) = (ctx.key(key), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let entry = lookup.modify_string(&mut locked, &key)?;
    let old = entry.map_or(&b""[..], |entry| entry.value);
    let end = old.len().max((last / 8) as usize + 1);
    let mut chunks = touched(old, operations, end);
    ctx.reply.array(operations.len());
    let mut changed = end > old.len();
    for operation in operations {
        let after = chunks.partition_point(|(start, _)| *start as u64 * 8 <= operation.offset);
        // Only a read can be past the end of the last chunk, and it reads zeros there.
        let (start, chunk) = &mut chunks[after - 1];
        let offset = operation.offset - *start as u64 * 8;
        changed |= Operation { offset, ..*operation }.run(chunk, ctx.reply);
    }
    if !changed && entry.is_some_and(|entry| string::is_raw(&entry)) {
        return Ok(());
    }
    let change = overwritten_at(&lookup, entry, &chunks)?;
    store(&mut locked, ctx.events, key, change, changed)
}

/// Copies the chunks of a string that the operations touch, with their offsets, in order. The
/// string is padded with zeros to `new_len` bytes. Reads past that length need no chunk.
fn touched(value: &[u8], operations: &[Operation], new_len: usize) -> Vec<(usize, Chunk)> {
    let range = |it: &Operation| ((it.offset / 8) as usize, (it.last_bit() / 8) as usize + 1);
    let mut ranges: SmallVec<_, 8> = operations.iter().map(range).collect();
    ranges.sort_unstable();
    let mut chunks: Vec<(usize, Chunk)> = Vec::new();
    for (start, end) in ranges.into_iter().filter(|(start, _)| *start < new_len) {
        if chunks.last().is_none_or(|(first, chunk)| first + chunk.len() < start) {
            chunks.push((start, Chunk::new()));
        }
        if let Some((first, chunk)) = chunks.last_mut() {
            let missing = *first + chunk.len()..end.min(new_len);
            chunk.extend(missing.map(|at| value.get(at).copied().unwrap_or(0)));
        }
    }
    chunks
}

impl Operation {
    /// The last bit of the field.
    fn last_bit(&self) -> u64 {
        self.offset + u64::from(self.kind.width) - 1
    }

    /// The number in the field.
    fn current(&self, value: &[u8]) -> i64 {
        self.kind.number(bitmap::field(value, self.offset, self.kind.width))
    }

    /// Executes the operation and replies. Returns whether the value changed.
    fn run(&self, value: &mut [u8], reply: &mut Encoder) -> bool {
        let old = self.current(value);
        let new = match self.action {
            Action::Get => Some(old),
            Action::Set(number) => self.kind.add(number, 0, self.overflow),
            Action::Increment(by) => self.kind.add(old, by, self.overflow),
        };
        let Some(new) = new else {
            reply.null();
            return false;
        };
        reply.integer(if let Action::Increment(_) = self.action { new } else { old });
        if new == old {
            return false;
        }
        bitmap::set_field(value, self.offset, self.kind.width, new as u64);
        true
    }
}

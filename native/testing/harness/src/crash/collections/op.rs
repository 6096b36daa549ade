//! A writer's commands.

use super::element::Element;
use super::model::{Model, Name, SETS};
use super::text;
use crate::crash::together::{Args, Grouping};
use crate::rng::Rng;

/// The length that a list tends towards, and the number of distinct field and member names.
const LIST_LEN: usize = 2_000;
const NAMES: Name = 3_000;
/// One in this many commands deletes four collections, which then refill slowly.
const DELETE_ONE_IN: u64 = 20_000;
/// Elements per command during the initial fill.
pub(super) const FILL: u32 = 100;

/// A command on some of a writer's collections, by their numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Op {
    /// RPUSH of new elements.
    Push { list: usize, count: u32 },
    /// LPOP with a count.
    Pop { list: usize, count: u32 },
    /// LSET of an existing element.
    SetAt { list: usize, index: u32 },
    /// LMOVE from the left of one list to the right of another.
    Move { from: usize, to: usize },
    /// HSET.
    Fields { hash: usize, fields: Vec<Name> },
    /// HDEL.
    RemoveFields { hash: usize, fields: Vec<Name> },
    /// ZADD with the command's number as score.
    Members { sorted: usize, members: Vec<Name> },
    /// ZREM.
    RemoveMembers { sorted: usize, members: Vec<Name> },
    /// SADD.
    Add { set: usize, members: Vec<Name> },
    /// SREM.
    Remove { set: usize, members: Vec<Name> },
    /// SET of a long string.
    SetText { text: usize },
    /// SETRANGE with the command's number.
    Overwrite { text: usize, offset: usize },
    /// SETBIT to 1.
    SetBit { text: usize, bit: usize },
    /// EXPIREAT with a time derived from the command's number.
    Expire { text: usize },
    /// DEL of a list, a hash, a set and a sorted set.
    Delete { number: usize },
    /// Several commands, applied atomically.
    Atomic(Grouping, Vec<Op>),
}

/// The key of a collection.
pub(super) fn key(writer: usize, kind: &str, number: usize) -> Vec<u8> {
    format!("w{writer}:{kind}:{number}").into_bytes()
}

fn names(rng: &mut Rng, max: u64) -> Vec<Name> {
    let mut names: Vec<Name> =
        (0..rng.between(1, max)).map(|_| rng.below(u64::from(NAMES)) as Name).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// Picks the next command for a writer with these collections.
pub(super) fn random(rng: &mut Rng, model: &Model) -> Op {
    if !rng.chance(8) {
        return single(rng, model);
    }
    let mut ops: Vec<Op> = (0..rng.between(2, 5)).map(|_| single(rng, model)).collect();
    // An earlier command in the group may remove the element that LSET addresses.
    ops.retain(|op| !matches!(op, Op::SetAt { .. }));
    Op::Atomic(Grouping::random(rng), ops)
}

/// A random single command.
fn single(rng: &mut Rng, model: &Model) -> Op {
    let number = rng.below(SETS as u64) as usize;
    let len = model.lists[number].len();
    if rng.below(DELETE_ONE_IN) == 0 {
        return Op::Delete { number };
    }
    if rng.chance(15) {
        // Fewer strings than collections, so that a transaction often changes one twice.
        let text = number % 2;
        return match rng.below(500) {
            0 => Op::SetText { text },
            1..200 => Op::Overwrite { text, offset: rng.below(text::MAX_OFFSET) as usize },
            200..350 => Op::SetBit { text, bit: rng.below(8 * text::MAX_OFFSET) as usize },
            _ => Op::Expire { text },
        };
    }
    if rng.chance(15) {
        let (set, members) = (number, names(rng, 8));
        return if rng.chance(70) { Op::Add { set, members } } else { Op::Remove { set, members } };
    }
    match rng.below(1_000) {
        0..=150 => Op::Fields { hash: number, fields: names(rng, 8) },
        151..=220 => Op::RemoveFields { hash: number, fields: names(rng, 8) },
        221..=400 => Op::Members { sorted: number, members: names(rng, 8) },
        401..=470 => Op::RemoveMembers { sorted: number, members: names(rng, 8) },
        471..=600 => Op::Move { from: number, to: (number + 1) % SETS },
        601..=750 if len > 0 => Op::SetAt { list: number, index: rng.below(len as u64) as u32 },
        _ if rng.below(2 * LIST_LEN as u64) < len as u64 => {
            Op::Pop { list: number, count: rng.between(1, 8) as u32 }
        }
        _ => Op::Push { list: number, count: rng.between(1, 8) as u32 },
    }
}

/// The commands that fill a writer's collections.
pub(super) fn filling() -> impl Iterator<Item = Op> {
    let names = |part: u32| (part * FILL..(part + 1) * FILL).collect::<Vec<Name>>();
    (0..SETS).flat_map(move |number| {
        let lists =
            (0..LIST_LEN as u32 / FILL).map(move |_| Op::Push { list: number, count: FILL });
        let hashes =
            (0..NAMES / FILL).map(move |part| Op::Fields { hash: number, fields: names(part) });
        let sorted =
            (0..NAMES / FILL).map(move |part| Op::Members { sorted: number, members: names(part) });
        let sets = (0..NAMES / FILL).map(move |part| Op::Add { set: number, members: names(part) });
        lists.chain(hashes).chain(sorted).chain(sets)
    })
}

fn numbers(numbers: &[u64]) -> Args {
    numbers.iter().map(|number| number.to_string().into_bytes()).collect()
}

/// A field's or a member's bytes.
pub(super) fn name(name: Name) -> Vec<u8> {
    format!("name{name}").into_bytes()
}

impl Op {
    /// The requests that `writer` sends for this sequence number: one, unless several commands are
    /// grouped atomically.
    pub(super) fn requests(&self, writer: usize, sequence: u64) -> Vec<Args> {
        match self {
            Op::Atomic(way, ops) => {
                way.requests(ops.iter().map(|op| op.words(writer, sequence)).collect())
            }
            op => vec![op.words(writer, sequence)],
        }
    }

    /// The number of replies to those requests.
    pub(super) fn replies(&self) -> usize {
        match self {
            Op::Atomic(way, ops) => way.replies(ops.len()),
            _ => 1,
        }
    }

    /// The name and arguments of a single command.
    fn words(&self, writer: usize, sequence: u64) -> Args {
        let element = |position| Element { sequence, position }.bytes(writer);
        let command = |word: &str, kind: &str, number: usize| {
            vec![word.as_bytes().to_vec(), key(writer, kind, number)]
        };
        let with = |mut words: Args, more: Args| {
            words.extend(more);
            words
        };
        match self {
            Op::Push { list, count } => {
                with(command("RPUSH", "list", *list), (0..*count).map(element).collect())
            }
            Op::Pop { list, count } => {
                with(command("LPOP", "list", *list), vec![count.to_string().into_bytes()])
            }
            Op::SetAt { list, index } => with(
                command("LSET", "list", *list),
                vec![index.to_string().into_bytes(), element(0)],
            ),
            Op::Move { from, to } => with(
                command("LMOVE", "list", *from),
                vec![key(writer, "list", *to), b"LEFT".to_vec(), b"RIGHT".to_vec()],
            ),
            Op::Fields { hash, fields } => {
                let pair = |(&field, position)| [name(field), element(position)];
                let pairs = fields.iter().zip(0..).flat_map(pair).collect();
                with(command("HSET", "hash", *hash), pairs)
            }
            Op::RemoveFields { hash, fields } => {
                with(command("HDEL", "hash", *hash), fields.iter().copied().map(name).collect())
            }
            Op::Members { sorted, members } => {
                let score = sequence.to_string().into_bytes();
                let pairs = members.iter().flat_map(|&member| [score.clone(), name(member)]);
                with(command("ZADD", "sorted", *sorted), pairs.collect())
            }
            Op::RemoveMembers { sorted, members } => with(
                command("ZREM", "sorted", *sorted),
                members.iter().copied().map(name).collect(),
            ),
            Op::Add { set, members } => {
                with(command("SADD", "set", *set), members.iter().copied().map(name).collect())
            }
            Op::Remove { set, members } => {
                with(command("SREM", "set", *set), members.iter().copied().map(name).collect())
            }
            Op::SetText { text } => {
                with(command("SET", "text", *text), vec![text::whole(sequence)])
            }
            Op::Overwrite { text, offset } => {
                with(command("SETRANGE", "text", *text), numbers(&[*offset as u64, sequence]))
            }
            Op::SetBit { text, bit } => {
                with(command("SETBIT", "text", *text), numbers(&[*bit as u64, 1]))
            }
            Op::Expire { text } => {
                with(command("EXPIREAT", "text", *text), numbers(&[text::EXPIRY_BASE + sequence]))
            }
            Op::Delete { number } => {
                let keys = ["list", "hash", "set", "sorted"].map(|kind| key(writer, kind, *number));
                with(vec![b"DEL".to_vec()], keys.to_vec())
            }
            Op::Atomic(..) => unreachable!("a transaction within another"),
        }
    }
}

//! The data of a move is a stream of operations, which the batches cut at arbitrary bytes. So no
//! value or key is too long for a message.

use ferric_engine::{Meta, NumberedPage};
use ferric_fields::{Reader, Writer};

/// In place of a key space, it begins fields that release 0.3.0 lacks.
pub(super) const NO_SPACE: u64 = u64::MAX;

/// [`Operation::SendsExpiry`] is written as an [`Operation::Forget`] in this key space. No store has
/// it, so releases up to 0.4.0 ignore the operation.
const EXPIRY_SPACE: u16 = u16::MAX;

/// A key with its key space.
pub(super) type Name = (u16, Box<[u8]>);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Operation<'a> {
    /// A small value.
    Put {
        space: u16,
        key: &'a [u8],
        meta: Meta,
        image: &'a [u8],
    },
    Delete {
        space: u16,
        key: &'a [u8],
    },
    /// The pages of this family follow, for this key.
    BeginPages {
        key: &'a [u8],
        family: u64,
    },
    Page(NumberedPage<'a>),
    /// A part of the image of a large value.
    Part(&'a [u8]),
    /// Gives a key the value of the preceding pages and parts. Changes may follow.
    PutLarge {
        space: u16,
        key: &'a [u8],
        meta: Meta,
    },
    /// A change of such a value, with its new pages.
    Change {
        space: u16,
        key: &'a [u8],
        meta: Meta,
        delta: &'a [u8],
        family: u64,
        pages: Vec<NumberedPage<'a>>,
    },
    /// No more changes follow for this key.
    Forget {
        space: u16,
        key: &'a [u8],
    },
    /// A later session may continue from here.
    Checkpoint(&'a [u8]),
    /// The stored definitions of the source's search indexes.
    SearchIndexes(&'a [u8]),
    /// A named consumer of the source's change feed.
    Consumer {
        name: &'a [u8],
        user: &'a [u8],
    },
    /// Only for a target that has said that it follows flushes.
    Flush(FlushStep),
    /// Whether the source sends the removals of expired keys from now on. A session begins without.
    SendsExpiry(bool),
}

/// See [`super::flushes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FlushStep {
    /// The source understands a [`FlushReport`].
    Follow,
    /// It has flushed this database.
    Clear(u16),
    /// All keys of this database follow.
    Rescan(u16),
}

/// What a target tells of flushes, after the keys that it rejects.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct FlushReport {
    /// The databases whose keys it needs again.
    pub(super) emptied: Vec<u16>,
    /// It is still deleting keys.
    pub(super) is_clearing: bool,
}

/// The first number of an operation has its kind, key space, type and flags, and which of the two
/// expiry times follows.
fn write_head(out: &mut Writer, kind: u8, space: u16, meta: Meta) -> &mut Writer {
    let [low, high] = space.to_le_bytes();
    let [expires, empties] = [meta.expiry_ms, meta.contents_expiry_ms].map(|it| u8::from(it != 0));
    out.number(u64::from_le_bytes([kind, low, high, meta.kind, meta.flags, expires, empties, 0]));
    let times = [meta.expiry_ms, meta.contents_expiry_ms].into_iter().filter(|at_ms| *at_ms != 0);
    times.fold(out, Writer::number)
}

impl<'a> Operation<'a> {
    pub(super) fn write(&self, out: &mut Writer) {
        let none = Meta::default();
        match self {
            Operation::Put { space, key, meta, image } => {
                write_head(out, 0, *space, *meta).bytes(key).bytes(image)
            }
            Operation::Delete { space, key } => write_head(out, 1, *space, none).bytes(key),
            Operation::BeginPages { key, family } => {
                write_head(out, 2, 0, none).bytes(key).number(*family)
            }
            Operation::Page((number, page)) => {
                write_head(out, 3, 0, none).number(*number).bytes(page)
            }
            Operation::Part(part) => write_head(out, 4, 0, none).bytes(part),
            Operation::PutLarge { space, key, meta } => {
                write_head(out, 5, *space, *meta).bytes(key)
            }
            Operation::Change { space, key, meta, delta, family, pages } => {
                write_head(out, 6, *space, *meta).bytes(key).bytes(delta).number(*family);
                out.list(pages, |out, (number, page)| _ = out.number(*number).bytes(page))
            }
            Operation::Forget { space, key } => write_head(out, 7, *space, none).bytes(key),
            Operation::SendsExpiry(sends) => {
                write_head(out, 7, EXPIRY_SPACE, none).bytes([u8::from(*sends)])
            }
            Operation::Checkpoint(bytes) => write_head(out, 8, 0, none).bytes(bytes),
            Operation::SearchIndexes(bytes) => write_head(out, 9, 0, none).bytes(bytes),
            Operation::Consumer { name, user } => {
                write_head(out, 10, 0, none).bytes(name).bytes(user)
            }
            Operation::Flush(FlushStep::Follow) => write_head(out, 11, 0, none),
            Operation::Flush(FlushStep::Clear(space)) => write_head(out, 12, *space, none),
            Operation::Flush(FlushStep::Rescan(space)) => write_head(out, 13, *space, none),
        };
    }

    /// Takes an operation from the front of `bytes`. `None` if they end before it does.
    pub(super) fn take(bytes: &mut &'a [u8]) -> Option<Operation<'a>> {
        let mut input = Reader(bytes);
        let [kind, low, high, value_kind, flags, expires, empties, _] =
            input.number::<u64>()?.to_le_bytes();
        let mut time = |is_given: u8| if is_given == 0 { Some(0) } else { input.number() };
        let (expiry_ms, contents_expiry_ms) = (time(expires)?, time(empties)?);
        let meta = Meta { expiry_ms, contents_expiry_ms, kind: value_kind, flags };
        let space = u16::from_le_bytes([low, high]);
        let operation = match kind {
            0 => Operation::Put { space, key: input.bytes()?, meta, image: input.bytes()? },
            1 => Operation::Delete { space, key: input.bytes()? },
            2 => Operation::BeginPages { key: input.bytes()?, family: input.number()? },
            3 => Operation::Page((input.number()?, input.bytes()?)),
            4 => Operation::Part(input.bytes()?),
            5 => Operation::PutLarge { space, key: input.bytes()?, meta },
            6 => Operation::Change {
                space,
                key: input.bytes()?,
                meta,
                delta: input.bytes()?,
                family: input.number()?,
                pages: input.list(|input| Some((input.number()?, input.bytes()?)))?,
            },
            7 if space == EXPIRY_SPACE => Operation::SendsExpiry(input.bytes()? == [1]),
            7 => Operation::Forget { space, key: input.bytes()? },
            8 => Operation::Checkpoint(input.bytes()?),
            9 => Operation::SearchIndexes(input.bytes()?),
            10 => Operation::Consumer { name: input.bytes()?, user: input.bytes()? },
            11 => Operation::Flush(FlushStep::Follow),
            12 => Operation::Flush(FlushStep::Clear(space)),
            13 => Operation::Flush(FlushStep::Rescan(space)),
            _ => return None,
        };
        *bytes = input.0;
        Some(operation)
    }
}

/// Empty if the target needs nothing again, because only then can a batch be the last.
pub(super) fn encode_rejected(names: &[Name], report: &FlushReport) -> Vec<u8> {
    let mut out = Writer::default();
    names.iter().for_each(|(space, key)| _ = out.number(*space).bytes(key));
    if *report != FlushReport::default() {
        out.number(NO_SPACE).number(report.is_clearing);
        out.list(&report.emptied, |out, space| _ = out.number(*space));
    }
    out.finish()
}

pub(super) fn decode_rejected(bytes: &[u8]) -> Option<(Vec<Name>, FlushReport)> {
    let mut input = Reader(bytes);
    let mut names = Vec::new();
    while !input.0.is_empty() {
        match input.number::<u64>()? {
            NO_SPACE => {
                let is_clearing = input.flag()?;
                let emptied = input.list(Reader::number)?;
                return Some((names, FlushReport { emptied, is_clearing }));
            }
            space => names.push((space.try_into().ok()?, input.bytes()?.into())),
        }
    }
    Some((names, FlushReport::default()))
}

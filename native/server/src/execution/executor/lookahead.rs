//! Prefetches the keys of a pipeline before its commands run.
//!
//! A lookup in a large store has two cache misses: the index slot and the record. The commands of a
//! pipeline run one after another, so these stalls would add up. Touching the keys of the next
//! commands together lets the processor overlap them. The elements that commands name in one large
//! collection are prefetched in the same way.
//!
//! The same applies, a thousand times slower, to keys on disk: when a command stops for one,
//! [`note_keys`] finds what it and the following commands need, so that all of it is fetched at
//! once.

use ferric_commands::{Args, slot};
use ferric_engine::{Access, Hint, Upcoming};
use ferric_resp::{ArgSlices, Decoder, Limits, Peeked, Step, peek};
use smallvec::SmallVec;

use super::find;
use crate::execution::cold::{self, Keyspace, MAX_COMMANDS, MAX_KEYS};

const WINDOW: usize = Upcoming::WINDOW;
const NEVER: usize = usize::MAX;
/// Minimum input size for lookahead, in bytes.
const MIN_INPUT: usize = 256;
/// Keys and elements longer than this, in bytes, are not hashed twice.
const MAX_KEY: usize = 256;

/// Reads the same input ahead of the executor. Its findings are only hints: an argument need not
/// be a key, and an earlier command may still change everything.
pub(super) struct Lookahead<'b> {
    input: &'b [u8],
    /// Number of commands that the executor has begun.
    begun: usize,
    /// The value of `begun` at which to prefetch next.
    next_prefetch: usize,
    /// The key space fits the processor's caches.
    skips_keys: bool,
}

impl<'b> Lookahead<'b> {
    pub(super) fn new(input: &'b [u8]) -> Lookahead<'b> {
        let next_prefetch = if input.len() < MIN_INPUT { NEVER } else { 0 };
        Lookahead { input, begun: 0, next_prefetch, skips_keys: false }
    }

    /// To be called before each command, with the bytes of input that are left.
    #[inline]
    pub(super) fn step(&mut self, access: &mut Access<'_>, db: u16, shards: u16, left: usize) {
        if self.begun == self.next_prefetch {
            self.prefetch(access, db, shards, left);
        }
        self.begun += 1;
    }

    /// Prefetches keys before the first command of a window, and elements after it: only then is it
    /// known whether the pipeline uses a large collection, and only then is that collection locked.
    fn prefetch(&mut self, access: &mut Access<'_>, db: u16, shards: u16, left: usize) {
        let mut rest = &self.input[self.input.len().saturating_sub(left)..];
        if rest.is_empty() {
            return;
        }
        let commands = std::iter::from_fn(|| peek(&mut rest));
        if self.begun.is_multiple_of(WINDOW) {
            self.next_prefetch = self.begun + 1;
            self.skips_keys = self.skips_keys || !access.is_large(db);
            if !self.skips_keys {
                let keys = commands.take(WINDOW).filter_map(upcoming).map(|command| command.key);
                let hint = |key| Hint::from(access.key(db, slot::shard_of(key, shards), key));
                let hints: SmallVec<[Hint; WINDOW]> = keys.map(hint).collect();
                access.warm_up(&hints);
                // Cold keys are recorded later, when a command stops for one, in the order in which
                // they are needed.
                drop(access.take_missing());
            }
        } else {
            self.next_prefetch = self.begun.next_multiple_of(WINDOW);
            if access.has_large_object() {
                let commands = commands.take(WINDOW - 1).filter_map(upcoming);
                access.prefetch_elements(&commands.collect::<SmallVec<[_; WINDOW]>>());
            }
        }
    }
}

#[inline]
fn upcoming<'b>(Peeked { leading: [key, first], last }: Peeked<'b>) -> Option<Upcoming<'b>> {
    let short = |argument: &'b [u8]| if argument.len() <= MAX_KEY { argument } else { &[] };
    (!short(key).is_empty()).then(|| Upcoming { key, first: short(first), last: short(last) })
}

/// Records in `access` which keys of the commands in `input` have to be fetched from disk. The
/// first command is the one that stopped. The search ends at a command that selects another
/// database.
pub(super) fn note_keys(
    access: &mut Access<'_>,
    keyspace: Keyspace,
    input: &[u8],
    limits: &Limits,
    slices: &mut ArgSlices,
) {
    let mut decoder = Decoder::new();
    let mut feed = decoder.feed(input, limits);
    for number in 0..MAX_COMMANDS {
        if access.is_fetch_full() || !matches!(feed.next(), Step::Command) {
            break;
        }
        let max_keys = if number == 0 { usize::MAX } else { MAX_KEYS };
        slices.with(feed.args(), |args| note_command(access, keyspace, args, max_keys));
        if feed.args().get(0).is_some_and(cold::selects) {
            break;
        }
    }
    feed.discard();
}

/// Like `note_keys`, for one command and up to `max_keys` of its keys.
pub(super) fn note_command(
    access: &mut Access<'_>,
    keyspace: Keyspace,
    args: Args<'_>,
    max_keys: usize,
) {
    if let Ok(entry) = find(args) {
        cold::note_command(access, keyspace, (entry, args), max_keys);
    }
}

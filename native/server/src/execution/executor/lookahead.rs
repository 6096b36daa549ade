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
use ferric_resp::{ArgSlices, Decoder, Feed, Limits, Step};
use smallvec::SmallVec;

use super::find;
use crate::execution::cold::{self, Keyspace, MAX_COMMANDS, MAX_KEYS};

const WINDOW: usize = Upcoming::WINDOW;
const NEVER: usize = usize::MAX;
/// Minimum input size for lookahead, in bytes.
const MIN_INPUT: usize = 256;
/// Keys and elements longer than this, in bytes, are not hashed twice.
const MAX_KEY: usize = 256;

/// Decodes the same input ahead of the executor. Its findings are only hints: an argument need not
/// be a key, and an earlier command may still change everything.
pub(super) struct Lookahead<'d, 'b> {
    feed: Feed<'d, 'b>,
    input: &'b [u8],
    /// Number of commands that the executor has begun.
    begun: usize,
    /// The value of `begun` at which to prefetch next.
    next_prefetch: usize,
    /// There are no further keys, or the key space fits the processor's caches.
    skips_keys: bool,
}

impl<'d, 'b> Lookahead<'d, 'b> {
    /// `feed` decodes `input`.
    pub(super) fn new(feed: Feed<'d, 'b>, input: &'b [u8]) -> Lookahead<'d, 'b> {
        let next_prefetch = if input.len() < MIN_INPUT { NEVER } else { 0 };
        Lookahead { feed, input, begun: 0, next_prefetch, skips_keys: false }
    }

    /// To be called before each command, with the bytes of input that are left.
    #[inline]
    pub(super) fn step(&mut self, access: &mut Access<'_>, db: u16, shards: u16, left: usize) {
        if self.begun == self.next_prefetch {
            self.prefetch(access, db, shards, left);
        }
        self.begun += 1;
    }

    /// Ends the lookahead. The executor keeps the input that was not reached.
    pub(super) fn end(self) {
        self.feed.discard();
    }

    /// Prefetches keys before the first command of a window, and elements after it: only then is it
    /// known whether the pipeline uses a large collection, and only then is that collection locked.
    fn prefetch(&mut self, access: &mut Access<'_>, db: u16, shards: u16, left: usize) {
        if self.begun.is_multiple_of(WINDOW) {
            self.next_prefetch = self.begun + 1;
            self.skips_keys = self.skips_keys || !access.is_large(db);
            if !self.skips_keys {
                self.prefetch_keys(access, db, shards);
            }
        } else {
            self.next_prefetch = self.begun.next_multiple_of(WINDOW);
            if access.has_large_object() {
                prefetch_elements(access, &self.input[self.input.len().saturating_sub(left)..]);
            }
        }
    }

    fn prefetch_keys(&mut self, access: &mut Access<'_>, db: u16, shards: u16) {
        let mut hints: SmallVec<[Hint; WINDOW]> = SmallVec::new();
        for _ in 0..WINDOW {
            if !matches!(self.feed.next(), Step::Command) {
                self.skips_keys = true;
                break;
            }
            if let Some(key) = self.feed.args().get(1).filter(|key| key.len() <= MAX_KEY) {
                hints.push(access.key(db, slot::shard_of(key, shards), key).into());
            }
        }
        access.warm_up(&hints);
        // Cold keys are recorded later, when a command stops for one, in the order in which they
        // are needed.
        drop(access.take_missing());
    }
}

/// Decodes the commands once more, so that pipelines on plain keys pay nothing for this.
fn prefetch_elements(access: &Access<'_>, input: &[u8]) {
    let mut decoder = Decoder::new();
    let mut feed = decoder.feed(input, &Limits::authenticated());
    let mut commands: SmallVec<[Upcoming<'_>; WINDOW]> = SmallVec::new();
    for _ in 1..WINDOW {
        if !matches!(feed.next(), Step::Command) {
            break;
        }
        commands.extend(upcoming(feed.args(), input));
    }
    feed.discard();
    access.prefetch_elements(&commands);
}

/// The arguments that may be a key and elements. An inline command has none: they are copies.
#[inline]
fn upcoming<'b>(args: ferric_resp::Args<'_>, input: &'b [u8]) -> Option<Upcoming<'b>> {
    let argument = |at: usize| {
        let argument = args.get(at).filter(|argument| argument.len() <= MAX_KEY)?;
        let start = argument.as_ptr().addr().checked_sub(input.as_ptr().addr())?;
        input.get(start..start + argument.len())
    };
    let key = argument(1)?;
    let (first, last) = (argument(2), argument(args.len() - 1));
    Some(Upcoming { key, first: first.unwrap_or_default(), last: last.unwrap_or_default() })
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

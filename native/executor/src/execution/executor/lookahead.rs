//! Decodes the next commands of a pipeline, and hashes and prefetches their keys.
//!
//! A lookup in a large store has two cache misses: the index slot and the record. The commands of a
//! pipeline run one after another, so these stalls would add up. Touching the keys of the next
//! commands together lets the processor overlap them. The elements that commands name in one large
//! collection are prefetched in the same way.
//!
//! The same applies, a thousand times slower, to keys on disk: when a command stops for one,
//! [`note_keys`] finds what it and the following commands need, so that all of it is fetched at
//! once.

use ferric_commands::table::{self, Trait};
use ferric_commands::{Args, slot};
use ferric_engine::{Access, Hint, Key, Upcoming};
use ferric_resp::{ArgSlices, Decoder, Feed, Limits, Step, Window};
use smallvec::SmallVec;

use super::find;
use crate::execution::cold::{self, Keyspace, MAX_COMMANDS, MAX_KEYS};

const WINDOW: usize = Window::MAX_COMMANDS;
const _: () = assert!(WINDOW <= Upcoming::WINDOW);
/// Minimum number of keys or elements for which prefetching pays.
const MIN_PREFETCHED: usize = 4;
/// Longer arguments, in bytes, are not hashed in advance: they are rarely keys or elements.
const MAX_KEY: usize = 256;

/// The commands that have been decoded ahead of the executor.
#[derive(Default)]
pub(super) struct Lookahead<'b> {
    pub(super) window: Window<'b>,
    /// The presumed first key of each command.
    keys: [Option<Key<'b>>; WINDOW],
    /// One bit for each command that repeats the previous one with the same key.
    same_key: u32,
    /// The number of the first command that has not finished.
    pub(super) next: usize,
}

impl<'b> Lookahead<'b> {
    /// To be called before each command or run. Returns false if the next command is not in the
    /// window, and has to be taken from `feed`.
    #[inline]
    pub(super) fn step(
        &mut self,
        feed: &Feed<'_, 'b>,
        access: &mut Access<'_>,
        keyspace: Keyspace,
    ) -> bool {
        if self.next >= self.window.len() {
            feed.peek(&mut self.window);
            (self.next, self.keys[0], self.same_key) = (0, None, 0);
            if self.window.len() > 1 {
                self.prepare_keys(access, keyspace);
            }
        } else if self.next == 1 && self.window.len() > MIN_PREFETCHED {
            // Only after a command is it known whether the pipeline uses a large collection, and
            // only then is that collection locked.
            self.prefetch_elements(access);
        }
        !self.window.is_empty()
    }

    /// The presumed first key of a command, if it has been hashed.
    #[inline]
    pub(super) fn key(&self, number: usize) -> Option<Key<'b>> {
        self.keys[number]
    }

    /// How many commands after this one repeat it with the same key.
    #[inline]
    pub(super) fn repeats_on_key(&self, number: usize) -> usize {
        (self.same_key >> (number + 1)).trailing_ones() as usize
    }

    /// Consumes the input of the next `count` commands.
    #[inline]
    pub(super) fn consume(&mut self, feed: &mut Feed<'_, 'b>, count: usize) {
        feed.skip(self.bytes(count));
        self.next += count;
    }

    /// Bytes of input that the next `count` commands take.
    #[inline]
    pub(super) fn bytes(&self, count: usize) -> usize {
        self.window.bytes(self.next + count) - self.window.bytes(self.next)
    }

    /// Forgets the commands that have not been consumed.
    pub(super) fn clear(&mut self) {
        self.next = self.window.len();
    }

    fn prepare_keys(&mut self, access: &mut Access<'_>, Keyspace { db, shards }: Keyspace) {
        let (mut hints, mut distinct) = ([Hint::default(); WINDOW], 0);
        let (mut previous, mut position): (Option<Key<'b>>, usize) = (None, 1);
        for (number, key) in self.keys[..self.window.len()].iter_mut().enumerate() {
            let args = self.window.args(number);
            if !self.window.is_repeat(number) {
                position = key_position(args);
            }
            let bytes = args.get(position).filter(|bytes| bytes.len() <= MAX_KEY);
            *key = bytes.map(|bytes| match previous.and_then(|key| key.reuse_equal(bytes)) {
                Some(key) => {
                    self.same_key |= u32::from(self.window.is_repeat(number)) << number;
                    key
                }
                None => {
                    let key = access.key(db, slot::shard_of(bytes, shards), bytes);
                    (hints[distinct], distinct) = (key.into(), distinct + 1);
                    key
                }
            });
            previous = *key;
        }
        if distinct >= MIN_PREFETCHED && access.is_large(db) {
            access.warm_up(&hints[..distinct]);
        }
    }

    fn prefetch_elements(&self, access: &Access<'_>) {
        if access.has_large_object() {
            let commands = (self.next..self.window.len()).map(|number| self.window.args(number));
            let commands: SmallVec<_, WINDOW> = commands.filter_map(upcoming).collect();
            access.prefetch_elements(&commands);
        }
    }
}

/// The argument that is most likely a command's first key. A script's follows the number of keys.
#[inline]
fn key_position(args: Args<'_>) -> usize {
    let is_script = |name| table::lookup(name).is_some_and(|entry| entry.is(Trait::RunsScript));
    match args {
        [name, _, [b'1'..=b'9'] | [b'1'..=b'9', _], _, ..] if is_script(name) => 3,
        _ => 1,
    }
}

#[inline]
fn upcoming<'b>(args: &[&'b [u8]]) -> Option<Upcoming<'b>> {
    let short = |argument: &'b [u8]| if argument.len() <= MAX_KEY { argument } else { &[] };
    let (key, first, last) = (*args.get(1)?, *args.get(2)?, *args.last()?);
    Some(Upcoming { key, first: short(first), last: short(last) })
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
    // False after the last command.
    let mut note_next = |access: &mut Access<'_>, max_keys| {
        if access.is_fetch_full() || !matches!(feed.next(), Step::Command) {
            return false;
        }
        slices.with(feed.args(), |args| note_command(access, keyspace, args, max_keys));
        !feed.args().get(0).is_some_and(cold::selects)
    };
    if note_next(access, usize::MAX) {
        access.read_ahead(|access| (1..MAX_COMMANDS).all(|_| note_next(access, MAX_KEYS)));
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
        cold::note_command(access, keyspace, entry, args, max_keys);
    }
}

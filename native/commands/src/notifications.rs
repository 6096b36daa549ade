//! Keyspace notifications: messages to subscribers about changes to keys.
//!
//! A command records its events after it has written. The executor sends them when the command is
//! done: after a transaction's commit and before its locks are released, and not at all if the
//! command must be rerun. The engine reports which keys are new or have expired.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashSet};
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

use ferric_engine::{Access, Change, Changed, Key, Role};

/// The kinds of events. Each is a bit of [`EventFilter`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum Class {
    /// Changes that apply to any type: `del`, `expire`, `rename_from` …
    Generic = 1,
    /// Changes of strings.
    String = 1 << 1,
    /// Changes of lists.
    List = 1 << 2,
    /// Changes of sets.
    Set = 1 << 3,
    /// Changes of hashes.
    Hash = 1 << 4,
    /// Changes of sorted sets.
    SortedSet = 1 << 5,
    /// A key has expired.
    Expired = 1 << 6,
    /// A key was evicted.
    Evicted = 1 << 7,
    /// Changes of streams.
    Stream = 1 << 8,
    /// Changes of the types that Redis has from modules.
    Module = 1 << 9,
    /// A key has been created.
    New = 1 << 10,
    /// A command has read a key that does not exist.
    Missed = 1 << 11,
}

/// Messages to `__keyspace@<db>__:<key>`.
const BY_KEY: u16 = 1 << 12;
/// Messages to `__keyevent@<db>__:<event>`.
const BY_EVENT: u16 = 1 << 13;

/// The letters of the configuration, in the order in which it is shown.
const LETTERS: [(char, u16); 14] = [
    ('g', Class::Generic as u16),
    ('$', Class::String as u16),
    ('l', Class::List as u16),
    ('s', Class::Set as u16),
    ('h', Class::Hash as u16),
    ('z', Class::SortedSet as u16),
    ('x', Class::Expired as u16),
    ('e', Class::Evicted as u16),
    ('t', Class::Stream as u16),
    ('d', Class::Module as u16),
    ('n', Class::New as u16),
    ('K', BY_KEY),
    ('E', BY_EVENT),
    ('m', Class::Missed as u16),
];

/// The classes that the letter `A` stands for: the first ten.
const ALL: u16 = (1 << 10) - 1;

/// Which events are sent, and to which channels: `notify-keyspace-events`.
#[derive(Debug, Default)]
pub struct EventFilter(AtomicU16);

impl EventFilter {
    /// Whether events of this class are sent.
    #[inline]
    pub fn has(&self, class: Class) -> bool {
        let wanted = self.0.load(Relaxed);
        wanted & class as u16 != 0 && wanted & (BY_KEY | BY_EVENT) != 0
    }

    /// Whether any event is sent.
    #[inline]
    pub fn are_any(&self) -> bool {
        self.0.load(Relaxed) & (BY_KEY | BY_EVENT) != 0
    }

    /// Sets the flags to a result of [`EventFilter::parse`].
    pub fn set(&self, wanted: u16) {
        self.0.store(wanted, Relaxed);
    }

    /// Parses a value of `notify-keyspace-events`.
    pub fn parse(value: &[u8]) -> Option<u16> {
        value.iter().try_fold(0, |wanted, &letter| {
            let found = LETTERS.iter().find(|(other, _)| *other == char::from(letter));
            let bits = if letter == b'A' { Some(ALL) } else { found.map(|(_, bit)| *bit) };
            Some(wanted | bits?)
        })
    }

    /// The value that CONFIG GET shows.
    pub fn text(&self) -> String {
        let wanted = self.0.load(Relaxed);
        let all = wanted & ALL == ALL;
        // As in Redis, `n` is not shown beside `A`.
        let hidden = if all { ALL | Class::New as u16 } else { 0 };
        let letters = LETTERS.iter().filter(|(_, bit)| wanted & bit & !hidden != 0);
        all.then_some('A').into_iter().chain(letters.map(|(letter, _)| *letter)).collect()
    }
}

/// A message to be published.
#[derive(Clone, Copy, Debug)]
pub struct Post<'a> {
    /// To a shard channel; patterns do not match these.
    pub shard: bool,
    /// A keyspace event, which no client has published.
    pub is_event: bool,
    /// The channel's name.
    pub channel: &'a [u8],
    /// The message.
    pub message: &'a [u8],
}

impl Post<'_> {
    /// The database of a keyspace event.
    #[inline]
    pub fn database(&self) -> Option<u16> {
        // Both kinds of channels have a prefix of this length.
        let rest = self.channel.get("__keyspace@".len()..).filter(|_| self.is_event)?;
        str::from_utf8(rest.split(|byte| *byte == b'_').next()?).ok()?.parse().ok()
    }
}

/// A queued event or message.
enum Notification {
    Event { name: &'static str, db: u16, key: Box<[u8]> },
    Message { shard: bool, channel: Box<[u8]>, message: Box<[u8]>, receivers: usize },
}

/// Tells clients of changes that none of them has made.
pub trait Reporter {
    /// Sends the events, and the messages about the changes that the access has recorded.
    fn report(&self, access: &mut Access<'_>, events: &Events<'_>);

    /// Called when an attempt at a change is over, also if there was nothing to report.
    fn end_change(&self) {}
}

/// The events and messages that the running command has queued, in order.
pub struct Events<'s> {
    wanted: &'s EventFilter,
    reporter: Option<&'s dyn Reporter>,
    notes: RefCell<Vec<Notification>>,
    /// See [`Events::bytes`].
    bytes: Cell<usize>,
    /// Any key may have been changed.
    rearranged: Cell<bool>,
    /// Keys whose state after the transaction a tracking client already knows.
    known: RefCell<BTreeSet<Box<[u8]>>>,
}

impl<'s> Events<'s> {
    /// An empty queue.
    #[inline]
    pub fn new(wanted: &'s EventFilter) -> Events<'s> {
        Events {
            wanted,
            reporter: None,
            notes: RefCell::default(),
            bytes: Cell::new(0),
            rearranged: Cell::new(false),
            known: RefCell::default(),
        }
    }

    /// An empty queue for work that includes [`Events::report_at_once`].
    #[inline]
    pub fn reported_to(wanted: &'s EventFilter, reporter: &'s dyn Reporter) -> Events<'s> {
        Events { reporter: Some(reporter), ..Events::new(wanted) }
    }

    /// Makes a change between commands, and reports it before its key is unlocked.
    pub fn report_at_once<'e, R>(
        &self,
        access: &mut Access<'e>,
        change: impl FnOnce(&mut Access<'e>) -> R,
    ) -> R {
        let Some(reporter) = self.reporter else { return change(access) };
        let role = access.start(Role::Writer);
        if role == Role::Background {
            access.publish_clock();
        }
        let result = change(access);
        if access.has_changed() || !self.is_empty() {
            reporter.report(access, self);
        }
        reporter.end_change();
        access.end_report();
        access.set_role(role);
        result
    }

    /// Records an event for a key. Call it once the change is written.
    #[inline]
    pub fn note(&self, class: Class, name: &'static str, key: &Key<'_>) {
        if self.wanted.has(class) {
            self.add(name, key);
        }
    }

    /// Whether [`Events::note`] records events of this class.
    #[inline]
    pub fn wants(&self, class: Class) -> bool {
        self.wanted.has(class)
    }

    #[cold]
    fn add(&self, name: &'static str, key: &Key<'_>) {
        let event = Notification::Event { name, db: key.space, key: key.bytes.into() };
        self.push(event, key.bytes.len());
    }

    fn push(&self, note: Notification, text_len: usize) {
        // The list's spare capacity and the allocator's overhead take as much as the entry.
        self.bytes.set(self.bytes.get() + 2 * size_of::<Notification>() + text_len);
        self.notes.borrow_mut().push(note);
    }

    /// The memory of what has been queued since the queue was last empty.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Records an event, and also `del` if the key is `gone`, as when a collection loses its last
    /// element.
    #[inline]
    pub fn note_change(&self, class: Class, name: &'static str, key: &Key<'_>, gone: bool) {
        self.note(class, name, key);
        if gone {
            self.note(Class::Generic, "del", key);
        }
    }

    /// Records that databases were flushed or swapped. That has no event, but tracking clients are
    /// notified.
    pub fn note_rearranged(&self) {
        self.rearranged.set(true);
    }

    /// Whether databases were flushed or swapped since the last call.
    pub fn take_rearranged(&self) -> bool {
        self.rearranged.take()
    }

    /// Records that a command in a transaction writes a key, or reads one that its client was not
    /// yet tracking (`is_new`).
    pub fn note_known(&self, key: &[u8], is_new: bool, writes: bool) {
        if writes {
            self.known.borrow_mut().remove(key);
        } else if is_new {
            self.known.borrow_mut().insert(key.into());
        }
    }

    /// The keys that were read for the first time and not written afterwards.
    pub fn take_known(&self) -> BTreeSet<Box<[u8]>> {
        self.known.take()
    }

    /// Keeps a message until the transaction is committed, with the count that PUBLISH returns.
    pub fn publish_later(&self, post: Post<'_>, receivers: usize) {
        let (channel, message) = (post.channel.into(), post.message.into());
        let text_len = post.channel.len() + post.message.len();
        self.push(
            Notification::Message { shard: post.shard, channel, message, receivers },
            text_len,
        );
    }

    /// Whether `accepts` returns true for each of those messages and counts.
    pub fn all_messages(&self, mut accepts: impl FnMut(Post<'_>, usize) -> bool) -> bool {
        self.notes.borrow().iter().all(|note| match note {
            Notification::Message { shard, channel, message, receivers } => {
                accepts(Post { shard: *shard, is_event: false, channel, message }, *receivers)
            }
            Notification::Event { .. } => true,
        })
    }

    /// Whether nothing has been recorded.
    #[inline]
    pub fn is_empty(&self) -> bool {
        let known = self.known.borrow().is_empty();
        self.notes.borrow().is_empty() && !self.rearranged.get() && known
    }

    /// The number of queued events and messages.
    #[inline]
    pub fn len(&self) -> usize {
        self.notes.borrow().len()
    }

    /// Discards all but the first `len` entries, because their changes did not take effect.
    pub fn truncate(&self, len: usize) {
        self.rearranged.set(false);
        self.known.borrow_mut().clear();
        self.rewind(len);
    }

    /// Discards the entries after `len` for one command of a transaction that continues. The reads,
    /// flushes and swaps of earlier commands stay recorded.
    pub fn rewind(&self, len: usize) {
        self.notes.borrow_mut().truncate(len);
        if len == 0 {
            self.bytes.set(0);
        }
    }

    /// Sends the queue through `publish`, together with the changes that the engine reports.
    /// Expirations come first, and a key's `new` event precedes its others.
    pub fn send(&self, changed: &[Changed], publish: &mut dyn FnMut(Post<'_>)) {
        let notes = std::mem::take(&mut *self.notes.borrow_mut());
        self.bytes.set(0);
        for Changed { space, key, change } in changed {
            let reported: &[_] = match change {
                Change::Expired => &[(Class::Expired, "expired")],
                // Only hashes expire with their contents.
                Change::Emptied => &[(Class::Hash, "hexpired"), (Class::Generic, "del")],
                _ => &[],
            };
            for (_, name) in reported.iter().filter(|(class, _)| self.wanted.has(*class)) {
                self.publish(name, *space, key, publish);
            }
        }
        let created = || of(changed, Change::Created).filter(|_| self.wanted.has(Class::New));
        let mut unreported: HashSet<(u16, &[u8])> = created().collect();
        // Within a transaction a key may be deleted and created again.
        let mut gone: HashSet<(u16, &[u8])> = HashSet::new();
        let reports_new = self.wanted.has(Class::New);
        for note in &notes {
            match note {
                Notification::Message { shard, channel, message, .. } => {
                    publish(Post { shard: *shard, is_event: false, channel, message });
                }
                Notification::Event { name, db, key } => {
                    let place = (*db, &key[..]);
                    let is_new =
                        *name != "keymiss" && (unreported.remove(&place) | gone.remove(&place));
                    if is_new && *name != "new" {
                        self.publish("new", *db, key, publish);
                    }
                    self.publish(name, *db, key, publish);
                    if reports_new && matches!(*name, "del" | "rename_from" | "move_from") {
                        gone.insert(place);
                    }
                }
            }
        }
        for (db, key) in created() {
            if unreported.remove(&(db, key)) {
                self.publish("new", db, key, publish);
            }
        }
    }

    /// Publishes an event to the enabled channels.
    fn publish(&self, name: &str, db: u16, key: &[u8], publish: &mut dyn FnMut(Post<'_>)) {
        let wanted = self.wanted.0.load(Relaxed);
        if wanted & BY_KEY != 0 {
            let channel = [format!("__keyspace@{db}__:").as_bytes(), key].concat();
            publish(Post {
                shard: false,
                is_event: true,
                channel: &channel,
                message: name.as_bytes(),
            });
        }
        if wanted & BY_EVENT != 0 {
            let channel = format!("__keyevent@{db}__:{name}");
            publish(Post {
                shard: false,
                is_event: true,
                channel: channel.as_bytes(),
                message: key,
            });
        }
    }
}

/// The databases and names of the keys with this change.
fn of(changed: &[Changed], change: Change) -> impl Iterator<Item = (u16, &[u8])> {
    changed.iter().filter(move |it| it.change == change).map(|it| (it.space, &*it.key))
}

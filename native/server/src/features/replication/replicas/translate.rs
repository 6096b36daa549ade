//! Turns the records of a round into one transaction.
//!
//! A value that no command can bring up to date is sent whole at the end of the round, as it was at
//! its newest record. If compaction has removed that state, the log has a later one, and the key
//! stays behind the others until the translator gets there.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_commands::families::dump::{Loss, Target};
use ferric_commands::renames::{self, Renamed};
use ferric_engine::feed::{Effect, Logged, Past};
use ferric_engine::{Engine, Entry, Lsn, Meta};
use ferric_runtime::random::{HashKeys, random_u64};
use ferric_runtime::thread;
use ferric_sharding::Record;
use ferric_values::edits::{each_edit, needs_value};
use ferric_values::time_series::{Series, is_linked};
use ferric_values::{Kind, registry, string};
use indexmap::IndexMap;

use super::edits::{Editor, Obstacle};
use super::history;
use super::history::History;
use super::link::End;
use super::output::{Output, number};
use super::pipe::Pipe;
use super::recent::{Name, NameRef, Recent};
use super::rules::{self, Rules};
use super::standby;
use crate::base::clock::steady_ms;
use crate::features::replication::export::summary::{beyond_databases, key_name};
use crate::features::replication::source::records::{POSITION_KEY, Position};
use crate::state::groups;
use crate::state::scripts::load::check_for_redis;
use crate::state::scripts::stored::library_name;

/// The links divide the memory budget equally. A link's remembered values take at most its share
/// divided by this.
const RECENT_PART: u64 = 32;
/// The same for the payload that is being sent.
const PAYLOAD_PART: u64 = 32;
/// The same for what is remembered between rounds, with a value that is beyond the first limit.
const LARGE_VALUE_PART: u64 = 2;
/// How many keys may be behind, and for how long once the translator has reached the log's end.
const MAX_STALE_KEYS: usize = 1 << 16;
const MAX_STALE_MS: u64 = 30_000;
/// How often a value is read again while the cloud tier is unavailable.
const OUTAGE_INTERVAL: Duration = Duration::from_millis(500);

/// A key whose value the replica has yet to get.
struct Unsent {
    /// Its newest record.
    meta: Meta,
    address: Lsn,
    /// The value at that record cannot be read.
    has_failed: bool,
    deadline_ms: Option<u64>,
}

struct RenamedSeries {
    old: Box<[u8]>,
    new: Name,
}

pub(super) struct Translator {
    pub out: Output,
    pub history: History,
    /// The ticket of the switchover for which the log so far leaves the store fenced, or nothing.
    pub ticket: String,
    target: Target,
    databases: u16,
    reserved_space: u16,
    /// See [`Editor::placeholder`].
    placeholder: String,
    recent: Recent,
    /// This link's share of the memory budget.
    share: u64,
    unsent: IndexMap<Name, Unsent, HashKeys>,
    /// The key that the last record has given a large value, perhaps by a rename.
    last_replaced: Option<Name>,
    /// The time series that the last record has renamed on the replica.
    last_renamed_series: Option<RenamedSeries>,
    /// The keys that a transaction has renamed, until their next records. `None` for the rest of a
    /// round once the numbers of databases may mean something else.
    renamed: Option<Vec<Renamed>>,
    /// The function libraries that the round has changed, with their texts.
    libraries: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

/// The end for data that a replica cannot hold, which `what` describes.
pub(super) fn unsupported(what: &str) -> End {
    End::Stopped(format!(
        "{what}; delete or change the data, or describe the replica with serve-replicas-target, \
         serve-replicas-modules and serve-replicas-databases"
    ))
}

fn cannot_hold(target: Target, loss: Loss, NameRef(db, key): NameRef<'_>) -> End {
    unsupported(&format!("{} cannot hold {loss} ({})", target.flavor.name(), key_name(db, key)))
}

/// Sends a value. Returns false if it cannot be read.
fn send(
    out: &mut Output,
    name: NameRef<'_>,
    entry: Entry<'_>,
    past: &Past<'_>,
) -> Result<bool, End> {
    let target = out.pipe.link.plan.target;
    let pages = &mut past.pages();
    out.db = name.0;
    match target.losses(entry, pages, 0).as_deref() {
        Ok([]) => Ok(out.value(name.1, entry, pages).is_ok()),
        Ok([loss, ..]) => Err(cannot_hold(target, *loss, name)),
        Err(_) => Ok(false),
    }
}

/// The time series that a record has given to a key.
fn past_series(past: &Past<'_>, key: &[u8], address: Lsn) -> Option<Box<Series>> {
    (past.value(key, address)? as Box<dyn Any>).downcast().ok()
}

impl Translator {
    pub(super) fn new(pipe: Pipe, offset: u64, history: History) -> Translator {
        Translator {
            history,
            ticket: String::new(),
            renamed: None,
            target: pipe.link.plan.target,
            databases: pipe.link.plan.databases,
            out: Output::new(pipe, offset),
            reserved_space: 0,
            placeholder: format!("{:016x}{:016x}", random_u64(), random_u64()),
            recent: Recent::default(),
            share: 0,
            unsent: IndexMap::default(),
            last_replaced: None,
            last_renamed_series: None,
            libraries: BTreeMap::new(),
        }
    }

    /// Between rounds: whether the commands so far give exactly the state at the last frame's end.
    pub(super) fn is_exact(&self) -> bool {
        self.unsent.is_empty()
    }

    pub(super) fn begin_round(&mut self, engine: &Engine) {
        self.reserved_space = engine.reserved_space();
        self.share =
            engine.max_memory() / self.out.pipe.replication.replicas.links().len().max(1) as u64;
        self.recent.max_bytes = (self.share / RECENT_PART) as usize;
        self.out.max_kept_bytes = self.share / PAYLOAD_PART;
        self.last_replaced = None;
        self.last_renamed_series = None;
        self.out.rules = Rules::default();
        self.renamed = Some(Vec::new());
    }

    pub(super) fn add(&mut self, record: Logged<'_>, past: &Past<'_>) -> Result<(), End> {
        match record {
            Logged::Key { space, key, meta, effect, .. } if space == self.reserved_space => {
                match effect {
                    Effect::Put(value) => self.reserved(key, Some((meta, value))),
                    Effect::Deleted { .. } => self.reserved(key, None),
                    Effect::Shared | Effect::Rebased | Effect::Delta { .. } => Ok(()),
                }
            }
            Logged::Key { space, key, effect, .. } if space >= self.databases => match effect {
                Effect::Deleted { .. } => Ok(()),
                _ => Err(unsupported(&beyond_databases(self.databases, space, key))),
            },
            Logged::Key { space, key, meta, address, effect } => {
                self.key(NameRef(space, key), meta, address, effect, past)
            }
            Logged::Flush { space } => {
                self.flush(space);
                Ok(())
            }
            Logged::Swap { spaces: (one, other) } => self.swap(one, other),
            // A standby hides those keys by their expiry times, until it is promoted.
            Logged::ExpiryMark if self.out.is_for_standby() => Ok(()),
            Logged::ExpiryMark => Err(End::Restart(
                "keys have expired without being named in the log, as on a full disk".into(),
            )),
            Logged::Nothing => Ok(()),
        }
    }

    fn key(
        &mut self,
        name: NameRef<'_>,
        meta: Meta,
        address: Lsn,
        effect: Effect<'_>,
        past: &Past<'_>,
    ) -> Result<(), End> {
        let last_replaced = self.last_replaced.take();
        let last_renamed_series = self.last_renamed_series.take();
        let unsent = if self.unsent.is_empty() { None } else { self.unsent.swap_remove(&name) };
        let is_sparse = meta.kind == Kind::String as u8 && meta.flags & string::SPARSE != 0;
        let is_replaced = !matches!(effect, Effect::Rebased | Effect::Delta { .. });
        // A standby gets both ends of a rule as they are stored.
        let runs_rules = is_linked(meta) && !self.out.is_for_standby();
        if is_replaced {
            self.recent.forget(name);
        }
        if let Some(renamed) = &mut self.renamed {
            renamed.retain(|it| (it.db, &*it.key) != (name.0, name.1));
        }
        self.out.db = name.0;
        let is_sent = match effect {
            Effect::Put(image) if !is_linked(meta) && self.take_renamed(name, meta, image) => true,
            Effect::Put(value) if !registry::is_paged(meta) && !is_sparse && !runs_rules => {
                let entry = Entry { meta, value, object: None, idle_seconds: 0 };
                send(&mut self.out, name, entry, past)?
            }
            Effect::Put(_) | Effect::Shared => {
                self.last_replaced = Some(name.owned());
                false
            }
            Effect::Rebased => unsent.is_none(),
            Effect::Delta { delta, is_visible, .. } if unsent.is_some() || !is_visible => {
                self.recent
                    .update(name, |known| known.value.take_if(|it| it.apply(&delta).is_err()));
                unsent.is_none()
            }
            Effect::Delta { previous, delta, .. } => {
                let renamed = last_renamed_series;
                (!runs_rules || self.prepare_rules(name, previous, &delta, renamed, past)?)
                    && self.change(name, meta, previous, &delta, past)?
            }
            Effect::Deleted { ended } => {
                let target = last_replaced.filter(|_| unsent.is_none());
                if !target.is_some_and(|target| self.rename(name, ended, &target, past)) {
                    self.out.command(&[b"UNLINK", name.1]);
                }
                true
            }
        };
        if is_replaced {
            self.out.rules.forget(name);
        }
        if !is_sent {
            let deadline_ms = unsent.and_then(|it| it.deadline_ms);
            self.unsent
                .insert(name.owned(), Unsent { meta, address, has_failed: false, deadline_ms });
        }
        Ok(())
    }

    /// Sends the destinations that a series's new rules wait for. Returns false if the series has to
    /// be sent whole, because this delta would leave a rule without samples of its open bucket.
    fn prepare_rules(
        &mut self,
        name: NameRef<'_>,
        previous: Lsn,
        delta: &[u8],
        renamed: Option<RenamedSeries>,
        past: &Past<'_>,
    ) -> Result<bool, End> {
        for destination in self.out.rules.missing(name).cloned().collect::<Vec<_>>() {
            let destination = NameRef(name.0, &destination);
            if let Some(unsent) = self.unsent.swap_remove(&destination)
                && !self.send_whole(destination, &unsent, past)?
            {
                self.unsent.insert(destination.owned(), unsent);
            }
        }
        let is_renamed = |at: usize, new: &[u8]| {
            let renamed = renamed.as_ref().filter(|it| (it.new.0, &*it.new.1) == (name.0, new));
            renamed.is_some_and(|renamed| {
                let before = past_series(past, name.1, previous);
                let rule = before.as_ref().and_then(|series| series.rules().get(at));
                rule.is_some_and(|rule| *rule.destination == *renamed.old)
            })
        };
        let lacks_rule = self.out.rules.missing(name).next().is_some();
        let can_follow = rules::can_follow(delta, lacks_rule, is_renamed);
        if !can_follow {
            // A remembered value would lack this delta.
            self.recent.forget(name);
            self.out.pipe.replication.replicas.resent_values.fetch_add(1, Relaxed);
        }
        Ok(can_follow)
    }

    /// Sends a delta as commands. Returns false if the value has to be sent whole.
    fn change(
        &mut self,
        name: NameRef<'_>,
        meta: Meta,
        previous: Lsn,
        delta: &[u8],
        past: &Past<'_>,
    ) -> Result<bool, End> {
        let Translator { out, target, placeholder, recent, .. } = self;
        let key = name.1;
        if standby::send_delta(out, key, meta, delta) {
            recent.forget(name);
            return Ok(true);
        }
        let mut editor = Editor { out, key, target: *target, placeholder: placeholder.as_bytes() };
        let mut outcome = Ok(());
        let was_persistent = recent.update(name, |known| {
            if known.value.is_none() && needs_value(meta, delta) {
                known.value = past.value(key, previous);
            }
            let value = known.value.as_deref_mut();
            let described = each_edit(meta, delta, value, &mut past.pages(), &mut |edit| {
                if outcome.is_ok() {
                    outcome = editor.write(edit);
                }
            });
            if described.is_err() {
                known.value = None;
                outcome = Err(Obstacle::Opaque);
            }
            std::mem::replace(&mut known.is_persistent, meta.expiry_ms == 0)
        });
        match (outcome, meta.expiry_ms) {
            (Err(Obstacle::Loss(loss)), _) => return Err(cannot_hold(*target, loss, name)),
            (Err(Obstacle::Opaque), _) => {
                out.pipe.replication.replicas.resent_values.fetch_add(1, Relaxed);
                return Ok(false);
            }
            (Ok(()), 0) if was_persistent => {}
            (Ok(()), 0) => out.command(&[b"PERSIST", key]),
            // Even if it is unchanged: the value may have been empty between two edits.
            (Ok(()), at_ms) => out.command(&[b"PEXPIREAT", key, &number(at_ms)]),
        }
        Ok(true)
    }

    /// Moves the value of a deleted key to `target`, if that has just been given the same one.
    fn rename(&mut self, source: NameRef<'_>, ended: Lsn, target: &Name, past: &Past<'_>) -> bool {
        let NameRef(db, key) = source;
        let Some(&Unsent { meta, address, .. }) = self.unsent.get(target) else { return false };
        let has_command = target.0 == db || *target.1 == *key;
        if !has_command {
            return false;
        }
        if !is_linked(meta) && past.is_same_value((key, ended), (&target.1, address)) {
            self.move_value(source, NameRef(target.0, &target.1));
        } else if meta.kind != Kind::TimeSeries as u8
            || !self.rename_series((source, ended), (target, address), meta, past)
        {
            return false;
        }
        self.unsent.swap_remove(target);
        true
    }

    /// [`Translator::rename`] for a time series, whose image is not the same in every copy. RENAME
    /// also changes the other ends of its rules, which a standby would then get a second time.
    fn rename_series(
        &mut self,
        (source, ended): (NameRef<'_>, Lsn),
        (target, address): (&Name, Lsn),
        meta: Meta,
        past: &Past<'_>,
    ) -> bool {
        let lacks_rule = self.out.rules.missing(source).next().is_some();
        if is_linked(meta) && (self.out.is_for_standby() || target.0 != source.0 || lacks_rule) {
            return false;
        }
        let Some(series) = past_series(past, &target.1, address) else { return false };
        if !past_series(past, source.1, ended).is_some_and(|old| old.is_same(&series)) {
            return false;
        }
        let new = NameRef(target.0, &target.1);
        self.move_value(source, new);
        self.send_expiry(new, meta);
        series.source().iter().for_each(|source| self.out.set_source(new.1, source));
        self.last_renamed_series = Some(RenamedSeries { old: source.1.into(), new: new.owned() });
        true
    }

    /// Gives a key its new value, if a transaction has taken just that from another key.
    fn take_renamed(&mut self, target: NameRef<'_>, meta: Meta, image: &[u8]) -> bool {
        let Some(renamed) = self.renamed.as_mut().filter(|it| !it.is_empty()) else { return false };
        let digest = renames::digest(meta, image);
        let is_source = |it: &mut Renamed| {
            Some(it.digest) == digest
                && (it.db == target.0 || *it.key == *target.1)
                && !self.unsent.contains_key(&NameRef(it.db, &it.key))
        };
        let Some(source) = renamed.extract_if(.., is_source).next() else { return false };
        self.move_value(NameRef(source.db, &source.key), target);
        self.send_expiry(target, meta);
        true
    }

    fn send_expiry(&mut self, NameRef(db, key): NameRef<'_>, meta: Meta) {
        self.out.db = db;
        match meta.expiry_ms {
            0 => self.out.command(&[b"PERSIST", key]),
            at_ms => self.out.command(&[b"PEXPIREAT", key, &number(at_ms)]),
        }
    }

    /// The keys have the same database or the same name.
    fn move_value(&mut self, NameRef(db, key): NameRef<'_>, target: NameRef<'_>) {
        self.out.db = target.0;
        self.out.command(&[b"UNLINK", target.1]);
        self.out.db = db;
        match target.0 == db {
            true => self.out.command(&[b"RENAME", key, target.1]),
            false => self.out.command(&[b"MOVE", key, &number(target.0)]),
        }
    }

    fn flush(&mut self, db: u16) {
        self.recent.clear();
        self.renamed = None;
        self.unsent.retain(|name, _| name.0 != db);
        self.out.rules.rearrange(|other| (other != db).then_some(other));
        if db < self.databases {
            self.out.db = db;
            self.out.command(&[b"FLUSHDB", b"ASYNC"]);
        }
    }

    fn swap(&mut self, one: u16, other: u16) -> Result<(), End> {
        if one.max(other) >= self.databases {
            return Err(End::Restart("SWAPDB has named a database that it lacks".into()));
        }
        let swapped = |db| if db == one || db == other { db ^ one ^ other } else { db };
        self.recent.clear();
        self.renamed = None;
        self.unsent =
            self.unsent.drain(..).map(|((db, key), it)| ((swapped(db), key), it)).collect();
        self.out.rules.rearrange(|db| Some(swapped(db)));
        self.out.command(&[b"SWAPDB", &number(one), &number(other)]);
        Ok(())
    }

    /// A reserved key has got this value, or is deleted.
    fn reserved(&mut self, key: &[u8], value: Option<(Meta, &[u8])>) -> Result<(), End> {
        standby::send_record(&mut self.out, key, value);
        let value = value.map(|(_, value)| value);
        if let Some(name) = library_name(key) {
            self.libraries.insert(name.to_vec(), value.map(<[u8]>::to_vec));
        } else if key == renames::KEY {
            self.renamed = self.renamed.take().and(value.map(renames::decode));
        } else if key == history::KEY {
            self.history =
                self.out.pipe.check_history(History::decode(value.unwrap_or_default()))?;
        } else if key == POSITION_KEY {
            let handover = value.and_then(Position::decode).and_then(|it| it.handover);
            self.ticket = handover.unwrap_or_default().ticket;
        } else if key == groups::stored::KEY
            && value.and_then(Record::decode).is_some_and(|record| record.has_foreign_keys())
        {
            // A standby learns at its next connection that its source is sharded.
            let end = if self.out.is_for_standby() { End::Closed } else { End::Restart };
            return Err(end("slots are moving to or from this group".into()));
        }
        Ok(())
    }

    /// Completes the transaction. `is_at_end` if the round has read all of the committed log.
    pub(super) fn end_round(&mut self, past: &Past<'_>, is_at_end: bool) -> Result<(), End> {
        for (name, mut unsent) in std::mem::take(&mut self.unsent) {
            if !unsent.has_failed && self.send_whole(NameRef(name.0, &name.1), &unsent, past)? {
                continue;
            }
            unsent.has_failed = true;
            if is_at_end {
                unsent.deadline_ms.get_or_insert(steady_ms() + MAX_STALE_MS);
            }
            let is_overdue = unsent.deadline_ms.is_some_and(|it| it < steady_ms());
            // Redis would drop a rule whose other end is behind.
            let breaks_rule = is_linked(unsent.meta) && !self.out.is_for_standby();
            if is_overdue || breaks_rule || self.unsent.len() == MAX_STALE_KEYS {
                return Err(End::Restart(format!("cannot read {}", key_name(name.0, &name.1))));
            }
            self.unsent.insert(name, unsent);
        }
        self.send_libraries()?;
        self.out.commit();
        if self.recent.bytes as u64 > self.share / LARGE_VALUE_PART {
            self.recent.clear();
        }
        let link = &self.out.pipe.link;
        link.set_thread_bytes((self.recent.bytes + link.batch_bytes()) as u64);
        Ok(())
    }

    /// Waits out an outage of the cloud tier or a lack of memory, as a new snapshot would have to.
    fn send_whole(
        &mut self,
        name: NameRef<'_>,
        unsent: &Unsent,
        past: &Past<'_>,
    ) -> Result<bool, End> {
        while !self.try_whole(name, unsent, past)? {
            if !past.take_outage() {
                return Ok(false);
            }
            thread::sleep(OUTAGE_INTERVAL);
            self.out.pipe.check()?;
        }
        Ok(true)
    }

    fn try_whole(
        &mut self,
        name: NameRef<'_>,
        unsent: &Unsent,
        past: &Past<'_>,
    ) -> Result<bool, End> {
        let Unsent { meta, address, .. } = *unsent;
        self.recent.update(name, |known| {
            let value = known.value.take().or_else(|| past.value(name.1, address));
            let Some(value) = value else { return Ok(false) };
            let _pages = past.pin(meta, &*value);
            let is_sent = send(&mut self.out, name, Entry::of_object(meta, &*value, 0), past)?;
            known.is_persistent = meta.expiry_ms == 0;
            // The next delta of the other types will hardly need it.
            known.value = (meta.kind >= Kind::Stream as u8).then_some(value);
            Ok(is_sent)
        })
    }

    /// Removes the changed libraries before it loads any, because a function may have moved from
    /// one to another.
    fn send_libraries(&mut self) -> Result<(), End> {
        let libraries = std::mem::take(&mut self.libraries);
        let body = format!("\nredis.register_function('f{}', function() end)", self.placeholder);
        for name in libraries.keys() {
            // Deleting a library that the replica lacks would be an error.
            let stub = [b"#!lua name=", &name[..], body.as_bytes()].concat();
            self.out.command(&[b"FUNCTION", b"LOAD", b"REPLACE", &stub]);
            self.out.command(&[b"FUNCTION", b"DELETE", name]);
        }
        for text in libraries.values().flatten() {
            if self.out.pipe.link.plan.is_redis {
                check_for_redis(text).map_err(|what| unsupported(&what))?;
            }
            self.out.command(&[b"FUNCTION", b"LOAD", text]);
        }
        Ok(())
    }
}

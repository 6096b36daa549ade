//! Reads and changes the group's record, which is one key in the reserved key space.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_commands::slot;
use ferric_engine::{Access, Key, Op};
use ferric_runtime::{thread, time};
use ferric_sharding::{Change, Record};
use ferric_values::string;

use crate::base::clock::steady_ms;
use crate::node::catalog::explain;
use crate::node::context::Fault;
use crate::node::server::Server;
use crate::state::groups::Followed;
use crate::state::groups::stored::KEY;

/// How long the moving slots wait for running commands, before the freeze is put off.
const FREEZE_TIMEOUT: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_micros(200);

const UNREADABLE: Fault = Fault::error("ERR the record of this group's slots is corrupt");

impl Server {
    fn record_key(&self, access: &Access<'_>) -> Key<'static> {
        access.key(self.engine().reserved_space(), slot::shard_of(KEY, self.shards()), KEY)
    }

    /// The record in this node's store, which may not be committed. Waits for the disk.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn stored_group_record(&self) -> Result<Record, String> {
        self.read_record().map(|(record, _)| record)
    }

    /// Also returns the log position that the record depends on.
    fn read_record(&self) -> Result<(Record, u64), String> {
        let read = self.with_access(|access| {
            let key = self.record_key(access);
            let record = access.read(&key, true, |entry| match entry {
                Some(entry) => Record::decode(&entry.image()).map(|it| (it, true)),
                None => Some((Record::default(), false)),
            })?;
            // A record is never deleted, so its absence depends on nothing.
            let (record, exists) = record.ok_or(UNREADABLE)?;
            Ok((record, if exists { access.depends_on() } else { 0 }))
        });
        read.map_err(|fault| format!("cannot read this group's slots: {}", explain(fault)))
    }

    /// Loads the record before a new leader serves clients. Its first frame commits it.
    pub(crate) fn lead_group(&self) -> Result<(), String> {
        let _changing = self.groups().changing.lock();
        let record = self.stored_group_record();
        // Without a map, a corrupt key that merely has the same hash is far more likely.
        let is_single = self.groups().routes.load().map.groups().is_empty();
        self.install_record(record.clone().ok().or_else(|| is_single.then(Record::default)));
        self.groups().is_stalled.store(false, Relaxed);
        self.groups().sources.lock().record_since_ms = None;
        record.map(drop)
    }

    /// Returns whether the record has changed.
    fn install_record(&self, record: Option<Record>) -> bool {
        let serves = self.serves();
        self.change_routes(|sources| {
            if sources.knowledge.record() == record.as_ref() {
                return false;
            }
            sources.knowledge.set_record(record);
            sources.record_since_ms = None;
            self.groups().is_stalled.store(false, Relaxed);
            // A leader must not decline a command without naming its new owner.
            _ = serves && self.describe_group(sources);
            true
        })
    }

    /// Installs the stored record once it is committed. The caller holds `changing`.
    pub(super) fn refresh_record(&self) -> Result<Record, String> {
        let check_leads = || self.serves().then_some(()).ok_or("this node is not the leader");
        check_leads()?;
        let (record, position) = self.read_record()?;
        self.wait_for_commit(position)?;
        check_leads()?;
        if self.install_record(Some(record.clone())) {
            self.review_leader(steady_ms());
        }
        Ok(record)
    }

    /// The committed record. Waits for the disks of a majority.
    ///
    /// # Errors
    /// This node is not the leader, or cannot read or commit the record.
    pub fn group_record(&self) -> Result<Record, String> {
        let _changing = self.groups().changing.lock();
        self.refresh_record()
    }

    /// Commits a change of the record, and returns the result.
    ///
    /// # Errors
    /// The change is refused, or its outcome is not known yet.
    pub fn change_group(&self, change: Change) -> Result<Record, String> {
        let _changing = self.groups().changing.lock();
        let before = self.refresh_record()?;
        if matches!(change, Change::Plan(_) | Change::Freeze(_)) && self.engine().has_source() {
            return Err("a group cannot be split during a live migration".into());
        }
        if let Some(loss) = self.group_loss().filter(|_| matches!(change, Change::Plan(_))) {
            return Err(loss);
        }
        let after = before.apply(change, self.node_name())?;
        if after == before {
            return Ok(after);
        }
        if after.frozen().is_some() && before.frozen().is_none() && !self.freeze(&after) {
            self.refresh_record()?;
            return Err("a long command is still running on the leader".into());
        }
        self.note_split_in_feed(&before, &after)?;
        // If this fails, slots stay frozen until the next refresh finds what has been committed.
        self.commit_record(after)
    }

    /// Stops serving the moving slots. Returns false if a command that began earlier still runs.
    fn freeze(&self, frozen: &Record) -> bool {
        let mut earlier = Arc::default();
        self.change_routes(|sources| {
            earlier = std::mem::take(&mut sources.guard);
            sources.knowledge.set_record(Some(frozen.clone()));
            sources.record_since_ms = None;
            self.groups().is_stalled.store(false, Relaxed);
            true
        });
        let deadline = time::now() + FREEZE_TIMEOUT;
        while Arc::strong_count(&earlier) > 1 && time::now() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
        if Arc::get_mut(&mut earlier).is_none() {
            // The next attempt has to wait for the same calls.
            self.groups().sources.lock().guard = earlier;
            return false;
        }
        // They are routed again, so that none pops an element of a moving key.
        self.blocked().wake_all();
        // Changes on the new group would go unnoticed.
        self.watches().break_all();
        true
    }

    /// The caller holds `changing`.
    pub(super) fn commit_record(&self, record: Record) -> Result<Record, String> {
        let value = record.encode();
        let written = self.with_access(|access| {
            let key = self.record_key(access);
            // A full disk must not keep a group from trimming.
            access.set_adds_data(false);
            Ok(access.acquire(&key)?.write(&[Op::Put {
                key,
                meta: string::meta(0),
                value: &value,
            }])?)
        });
        written.map_err(explain)?;
        self.refresh_record()
    }

    /// Whether the record in the store lets this node answer a read of `slot`, or without one a read
    /// of any keys. Call it after the read: a trim only follows the record that allows it.
    pub(crate) fn may_have_read(&self, access: &mut Access<'_>, slot: Option<u16>) -> bool {
        let (key, followed) = (self.record_key(access), &self.groups().followed);
        let allows =
            |it: &Followed| slot.map_or(it.is_unrestricted, |slot| it.served.contains(slot));
        let is_allowed = access.read(&key, true, |entry| {
            let Some(entry) = entry else { return !self.groups().routes.load().has_lost_group() };
            let encoded = entry.image();
            if let Some(known) = followed.load().as_deref().filter(|it| it.encoded == *encoded) {
                return allows(known);
            }
            let Some(record) = Record::decode(&encoded) else { return false };
            let is_unrestricted = !record.refuses_several_slots() && record.split.is_none();
            let served = record.served_by(self.node_name());
            let read =
                Arc::new(Followed { encoded: encoded.into_owned(), served, is_unrestricted });
            followed.store(Some(Arc::clone(&read)));
            allows(&read)
        });
        is_allowed.unwrap_or_else(|_| {
            access.fetch_missing_in_background();
            false
        })
    }
}

//! Encodes a read-only store as an RDB file.

use std::io::Write;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::Fault;
use ferric_commands::families::dump::{Encoding, Flavor, write_value};
use ferric_commands::slot::slot_of;
use ferric_engine::{Entry, PageSource, ReadError, ReadOnlyStore, ScanError};
use ferric_rdb::encode::Writer;
use ferric_sharding::SlotSet;

use super::Request;
use super::state::LIST_NODE;
use super::summary::{Error, Losses, Summary, beyond_databases, key_name, unportable_warning};
use crate::features::replication::replicas::registry::Plan;
use crate::features::replication::source::records::{Position, stored_position};
use crate::features::replication::standby;
use crate::features::replication::standby::Message;
use crate::features::search::definitions;
use crate::features::search::documents::retry_until_loaded;
use crate::state::groups;
use crate::state::scripts::load::check_for_redis;
use crate::state::scripts::stored;

/// A store, and the time against which expiry is checked.
pub(super) struct Source {
    pub store: ReadOnlyStore,
    pub databases: u16,
    pub now_ms: u64,
    pub is_for_standby: bool,
    /// See [`Plan::is_extended`].
    pub is_extended: bool,
    pub cancelled: Arc<AtomicBool>,
}

struct Walk {
    request: Request,
    encoding: Encoding<'static>,
    writer: Writer,
    keys: u64,
    /// The group's slots, while its store has keys of other groups.
    owned: Option<SlotSet>,
    losses: Losses,
    /// The streams that only some releases of the target can read, and the first of them.
    unportable: u64,
    first_unportable: Option<String>,
    is_extended: bool,
}

impl Source {
    /// Writes the RDB file. Every call produces the same bytes.
    pub(super) fn write(
        &self,
        request: Request,
        sink: Box<dyn Write + Send>,
    ) -> Result<Summary, Error> {
        let (engine, now_ms, target) = (self.store.engine(), self.now_ms, request.target);
        // A server checks this too, but before it has caught up and made its copy.
        if self.is_incomplete()? {
            return Err(Error::failed(
                "the full sync of the live migration is incomplete; let the server finish it, or \
                 keep the incomplete data with FERRICSTORE.FOLLOW STOP FORCE",
            ));
        }
        let mut writer = Writer::file(target.flavor.file_version(), sink);
        writer.auxiliary("ferricstore-ver", env!("CARGO_PKG_VERSION"));
        if now_ms != 0 {
            writer.auxiliary("ctime", (now_ms / 1000).to_string());
        }
        let record = groups::stored::read(engine).map_err(Error::Failed)?;
        let mut libraries = 0;
        if !request.is_keys_only {
            self.for_each_library(&mut |text| {
                writer.library(&text);
                libraries += 1;
            })?;
        }
        if !request.is_functions_only && !request.is_keys_only {
            self.write_search_indexes(&mut writer)?;
        }
        if self.is_for_standby {
            self.write_records(&mut writer)?;
        }
        let encoding = Encoding { target, list_node: LIST_NODE, now_ms, key_in_file: None };
        let (owned, losses) =
            (record.has_foreign_keys().then(|| record.slots.clone()), Losses::default());
        let mut walk = Walk {
            request,
            encoding,
            writer,
            keys: 0,
            owned,
            losses,
            unportable: 0,
            first_unportable: None,
            is_extended: self.is_extended,
        };
        for db in (0..self.databases).filter(|_| !request.is_functions_only) {
            self.write_database(&mut walk, db)?;
        }
        let left_out = walk.losses.lines();
        if walk.is_refused() {
            let name = target.flavor.name();
            return Err(Error::Unsupported(format!("{name} cannot hold {}", left_out.join("; "))));
        }
        walk.writer.end_file().map_err(|error| Error::Failed(format!("cannot write: {error}")))?;
        let (group, slots) = (record.id, record.is_sharded().then_some(record.slots));
        let warn = |first: String| unportable_warning(target.flavor, walk.unportable, &first);
        let warnings = Vec::from_iter(walk.first_unportable.map(warn));
        Ok(Summary { keys: walk.keys, libraries, left_out, warnings, slots, group })
    }

    /// The default if the store follows no server.
    pub(super) fn position(&self) -> Result<Position, Error> {
        let unknown = |why| Error::Failed(format!("cannot read the migration's state: {why:?}"));
        Ok(stored_position(self.store.engine(), self.now_ms).map_err(unknown)?.unwrap_or_default())
    }

    pub(super) fn is_incomplete(&self) -> Result<bool, Error> {
        let mut is_empty = self.store.engine().stats().keys == 0;
        if is_empty {
            self.for_each_library(&mut |_| is_empty = false)?;
        }
        Ok(standby::is_incomplete(&self.position()?, is_empty))
    }

    fn for_each_library(&self, visit: &mut dyn FnMut(Vec<u8>)) -> Result<(), Error> {
        let engine = self.store.engine();
        let failed = |why| Error::Failed(format!("cannot read the function libraries: {why}"));
        stored::read(engine, self.now_ms, &mut |text, _| visit(text)).map(drop).map_err(failed)
    }

    /// Checks that a replica can follow the log after this store.
    pub(super) fn check_for_replica(&self, plan: &Plan) -> Result<(), Error> {
        if groups::stored::read(self.store.engine()).map_err(Error::Failed)?.has_foreign_keys() {
            return Err(Error::failed(
                "slots are moving to or from this group; the copy starts again after the move",
            ));
        }
        if plan.is_redis {
            let mut refusal = None;
            self.for_each_library(&mut |text| {
                refusal = refusal.take().or_else(|| check_for_redis(&text).err());
            })?;
            refusal.map_or(Ok(()), |why| Err(Error::Unsupported(why)))?;
        }
        let databases = plan.databases;
        let mut found = None;
        for db in databases..self.databases {
            // A key that cannot be read fails the export itself.
            _ = self.store.for_each(db, self.now_ms, &mut |key, _, _| {
                found = Some(Error::Unsupported(beyond_databases(databases, db, key)));
                ControlFlow::Break(())
            });
        }
        found.map_or(Ok(()), Err)
    }

    /// Writes the reserved keys that a standby copies.
    fn write_records(&self, writer: &mut Writer) -> Result<(), Error> {
        let space = self.store.engine().reserved_space();
        let walked = self.store.for_each(space, self.now_ms, &mut |key, entry, _| {
            if standby::is_copied(key) {
                let image = entry.image();
                let record =
                    Message::Record { key, expiry_ms: entry.meta.expiry_ms, value: Some(&image) };
                writer.auxiliary(standby::OPTION, record.encode());
            }
            if writer.has_failed() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        walked.map_err(|ScanError { key, cause }| {
            let key = key.unwrap_or_default();
            Error::Failed(format!("cannot read the internal key '{}': {cause}", key.escape_ascii()))
        })
    }

    fn write_search_indexes(&self, writer: &mut Writer) -> Result<(), Error> {
        let mut access = self.store.engine().enter(self.now_ms);
        access.set_blocking(true);
        let indexes = retry_until_loaded(&mut access, definitions::read).map_err(|fault| {
            Error::Failed(format!("cannot read the search indexes: {}", cause(&fault)))
        })?;
        indexes.iter().for_each(|it| writer.search_index(it.db.into(), &it.name, &it.arguments));
        Ok(())
    }

    fn write_database(&self, walk: &mut Walk, db: u16) -> Result<(), Error> {
        let mut access = self.store.engine().enter(self.now_ms);
        let (keys, expiring) = (access.len(db), access.expires(db));
        drop(access);
        if keys == 0 || walk.writer.has_failed() {
            return Ok(());
        }
        walk.writer.database(db.into(), keys, expiring);
        let mut outcome = Ok(());
        let walked = self.store.for_each(db, self.now_ms, &mut |key, entry, pages| {
            outcome = match self.cancelled.load(Relaxed) {
                true => Err(Error::failed("the client has disconnected")),
                false => {
                    walk.add(db, key, entry, pages).map_err(|fault| unreadable(db, key, &fault))
                }
            };
            let is_over = outcome.is_err() || walk.writer.has_failed();
            if is_over { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        walked.map_err(|ScanError { key, cause }| {
            let key = key.map_or_else(|| format!("a key of db {db}"), |key| key_name(db, &key));
            Error::Failed(match cause {
                ReadError::Damaged => {
                    format!("{key} is damaged on disk: delete it, or export a salvaged store")
                }
                ReadError::Unavailable => {
                    format!("{key} is in the cloud tier, which is unavailable")
                }
                ReadError::Cold => format!("there is not enough free memory to read {key}"),
                other => format!("cannot read {key}: {other:?}"),
            })
        })?;
        outcome
    }
}

impl Walk {
    /// Whether the export must fail. The walk then only collects further losses for the error.
    fn is_refused(&self) -> bool {
        !self.request.skips_unsupported && !self.losses.is_empty()
    }

    fn add(
        &mut self,
        db: u16,
        key: &[u8],
        entry: Entry<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<(), Fault> {
        if self.owned.as_ref().is_some_and(|slots| !slots.contains(slot_of(key))) {
            return Ok(());
        }
        let losses = self.request.target.losses(entry, pages, self.encoding.now_ms)?;
        losses.iter().for_each(|loss| self.losses.add(*loss, db, key));
        if self.is_refused() || losses.iter().any(|loss| loss.is_whole_key()) {
            return Ok(());
        }
        self.keys += 1;
        if self.is_extended && standby::values::needs_stored_form(entry) {
            return Ok(standby::values::encode(key, entry, pages, &mut |message| {
                self.writer.auxiliary(standby::OPTION, message);
                !self.writer.has_failed()
            })?);
        }
        self.writer.key(key, entry.meta.expiry_ms);
        let encoding = Encoding { key_in_file: Some(key), ..self.encoding };
        write_value(&mut self.writer, entry, pages, encoding)?;
        if self.writer.take_is_unportable() && self.request.target.flavor != Flavor::Any {
            self.unportable += 1;
            self.first_unportable.get_or_insert_with(|| key_name(db, key));
        }
        Ok(())
    }
}

fn unreadable(db: u16, key: &[u8], fault: &Fault) -> Error {
    Error::Failed(format!("cannot read {}: {}", key_name(db, key), cause(fault)))
}

fn cause(fault: &Fault) -> String {
    match fault {
        Fault::Error(text) => text.trim_start_matches("ERR ").to_owned(),
        other => format!("{other:?}"),
    }
}

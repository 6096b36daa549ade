//! A full sync: the source's snapshot, turned into commands as it arrives.
//!
//! The first copy goes into emptied databases. A later one overwrites the earlier copy key by key,
//! and deletes the remaining keys at the end. Readers then never miss a key that the source still
//! has. Either way, the [replaced] data is kept until the copy is complete.

use std::hash::BuildHasher;
use std::io::{BufRead, Read};
use std::ops::Range;

use ferric_commands::families::dump::knows_module;
use ferric_commands::table::named_by;
use ferric_engine::Access;
use ferric_rdb::chunked::{ChunkedWriter, Output, Text};
use ferric_rdb::file::{Foreign, ForeignKind, Item, Key, Reader};
use ferric_rdb::search::SearchIndex;
use ferric_rdb::{Shape, decode, payload};
use ferric_runtime::random::HashKeys;
use ferric_search::Definition;

use super::End;
use super::apply::{Applier, Batch};
use super::handshake::{FullSync, line, unexpected};
use super::records::{Consent, Data, Link, Marked, Position};
use super::socket::Connection;
use super::spool::Input;
use super::state::shown;
use super::{replaced, standby};
use crate::base::clock::wall_clock_us;
use crate::features::replication::standby::{Message, OPTION, is_copied};
use crate::features::search::definitions;
use crate::features::search::definitions::MAX_INDEXES;
use crate::node::catalog::libraries::check_copy;
use crate::node::context::{Args, Fault};
use crate::node::server::Server;

/// Larger values are written in chunks, which bounds their memory and the time they hold locks.
const MAX_WHOLE_BYTES: usize = 8 << 20;
/// Stands for the reserved key space in [`Names`].
const RESERVED: u64 = u64::MAX;
const MARK_BYTES: usize = 40;
/// The number of key names that are scanned and compared with the snapshot's at a time.
const SCAN_COUNT: usize = 1000;

/// The numbers of keys and of function libraries in the store.
pub(crate) fn content_counts(
    server: &Server,
    access: &mut Access<'_>,
) -> Result<(u64, usize), Fault> {
    let keys = (0..server.databases()).map(|db| access.try_len(db)).sum::<Result<_, _>>()?;
    Ok((keys, server.node.scripts.library_count()))
}

/// Replaces the store's data by the snapshot that comes next.
pub(super) fn load(
    applier: &mut Applier<'_>,
    connection: &Connection,
    input: &mut Input<'_>,
    sync: FullSync,
) -> Result<(), End> {
    let server = applier.store().get()?;
    let held = server.with_access(|access| content_counts(&server, access));
    let (own_keys, own_libraries) = held.map_err(|_| End::Cancelled)?;
    let (old, databases) = (applier.position().clone(), server.databases());
    drop(server);
    let is_empty = (own_keys, own_libraries) == (0, 0);
    let is_related = sync.is_continuation || is_empty && old.kept == 0;
    // A standby has been admitted by stricter rules.
    let is_standby = applier.is_standby();
    if !is_related && !is_standby {
        check_replacement(old.consent, own_keys, sync.keys)?;
    }
    log::info!("migration: full sync from {}", applier.source().address());
    let first_mark = Marked { current_at_ms: wall_clock_us() / 1000, ..Marked::default() };
    applier.record(Position {
        kept: if old.data.is_partial() && !old.may_discard { old.kept } else { 0 },
        sync_bytes: 0,
        sync_total_bytes: 0,
        sync_keys: 0,
        sync_total_keys: sync.keys.unwrap_or(0),
        full_syncs: old.full_syncs + 1,
        // An earlier copy remains what it is until the snapshot changes it.
        is_standby: if old.data == Data::Own { is_standby } else { old.is_standby },
        marked: if old.is_standby { old.marked.clone() } else { first_mark },
        ..old.clone().with_link(Link::Syncing)
    })?;
    // Keeps the source from timing out, and makes it send its commands to the spool meanwhile.
    connection.acknowledge(0);
    let (len, mark) = header(input)?;
    if !is_empty && !old.data.is_partial() {
        log::warn!("migration: the full sync replaces the {own_keys} keys of this store");
        if !old.may_discard {
            replaced::keep(applier, len)?;
        }
    }

    let mut position = Position { sync_total_bytes: len, skipped: 0, ..applier.position().clone() };
    let overwrites = matches!(old.data, Data::Copy | Data::Mixed) && !old.may_discard;
    position.data = if overwrites { Data::Mixed } else { Data::Partial };
    position.is_standby = is_standby;
    position.may_copy = false;
    position.is_ahead = false;
    // A repeated attempt must not copy a source that has been rolled back since.
    position.marked.receipt.clone_from(&sync.receipt);
    if !is_standby {
        position.marked = Marked::default();
    }
    position.replication_id.clone_from(&sync.replication_id);
    position.consent = Consent::Similar;
    let mut loader = Loader::begin(applier, position)?;
    if old.may_discard {
        // The disk may have no space for any key until the old ones are gone.
        loader.flush()?;
    }
    let mut reader = Reader::new(&mut *input)?;
    loader.read(&mut reader)?;
    loader.position.sync_bytes = reader.position();
    reader.into_inner();
    let mut end = vec![0; mark.len()];
    input.read_exact(&mut end)?;
    if end != mark || len != 0 && len != loader.position.sync_bytes {
        return Err(End::Broken("the source's snapshot does not end where it should".into()));
    }
    // The reserved key space follows the databases.
    let first = if overwrites { 0 } else { databases };
    loader.delete_leftovers(first..databases + u16::from(is_standby))?;
    loader.replace_libraries(own_libraries)?;
    loader.select(loader.stream_db)?;
    loader.flush()?;

    let FullSync { replication_id, offset, .. } = sync;
    let mut position =
        Position { replication_id, offset, consent: Consent::Similar, ..loader.position };
    // A standby's copy is complete at the first mark, which follows the users.
    if is_standby {
        standby::forget_own_standbys(applier.store(), "")?;
    } else {
        position.data = Data::Copy;
        position.link = Link::Streaming;
    }
    log::info!("migration: the full sync of {} keys is complete", position.sync_keys);
    applier.record(position)
}

/// Replaces the store's data by a snapshot of what it had at the position `old`.
pub(super) fn load_replaced(
    applier: &mut Applier<'_>,
    input: impl BufRead,
    old: Position,
) -> Result<(), End> {
    const ROLLED_BACK: &str = "the data from before the full copy is back; accept writes with \
        REPLICAOF NO ONE, or copy again with FERRICSTORE.FOLLOW RESUME RESYNC";
    let server = applier.store().get()?;
    applier.become_standby();
    let position = Position { data: Data::Partial, sync_keys: 0, ..applier.position().clone() };
    let mut loader = Loader::begin(applier, position)?;
    // The flush alone needs no space, and frees what the rest needs.
    loader.flush()?;
    loader.read(&mut Reader::new(input)?)?;
    loader.delete_leftovers(server.databases()..server.databases() + 1)?;
    loader.replace_libraries(server.node.scripts.library_count())?;
    loader.select(old.db.into())?;
    loader.flush()?;
    let position = Position {
        data: old.data,
        is_standby: old.is_standby && old.data == Data::Copy,
        replication_id: old.replication_id,
        offset: old.offset,
        skipped: old.skipped,
        marked: old.marked,
        consent: Consent::Nothing,
        may_copy: false,
        kept: 0,
        error: ROLLED_BACK.into(),
        ..loader.position
    };
    applier.record(position)
}

/// Stops before a snapshot of another history replaces data that may exist nowhere else.
fn check_replacement(consent: Consent, own_keys: u64, keys: Option<u64>) -> Result<(), End> {
    const REMEDY: &str = "to replace them, run FERRICSTORE.FOLLOW RESUME RESYNC";
    match consent {
        Consent::Nothing => Err(End::stopped(format!(
            "the store has {own_keys} keys that are not from this source; {REMEDY}"
        ))),
        Consent::Similar => Err(standby::admission::needs_copy(&format!(
            "the source may have lost its data or its last writes, because its replication \
             history does not continue this store's (keys there: {}, here: {own_keys})",
            keys.map_or("unknown".into(), |it| it.to_string())
        ))),
        Consent::Anything => Ok(()),
    }
}

/// The snapshot's length, or 0 and the mark that follows it when the source sends it diskless.
fn header(input: &mut Input<'_>) -> Result<(u64, Vec<u8>), End> {
    let line = line(input)?;
    if let Some(mark) = line.strip_prefix(b"$EOF:").filter(|mark| mark.len() == MARK_BYTES) {
        return Ok((0, mark.to_vec()));
    }
    let len = line.strip_prefix(b"$").and_then(|len| str::from_utf8(len).ok()?.parse().ok());
    Ok((len.ok_or_else(|| unexpected(&line))?, Vec::new()))
}

/// Hashes of a snapshot's keys: eight bytes each, half of what the index takes for a key.
#[derive(Default)]
struct Names {
    hasher: HashKeys,
    hashes: Vec<u64>,
}

struct Loader<'l, 'h> {
    applier: &'l mut Applier<'h>,
    batch: Batch,
    position: Position,
    /// Present if an earlier copy is being overwritten, or a standby's reserved keys are.
    names: Option<Names>,
    libraries: Vec<Vec<u8>>,
    /// The source's search indexes, until they have been created.
    indexes: Option<Vec<SearchIndex>>,
    db: u64,
    /// The database that the commands after the snapshot begin in.
    stream_db: u64,
    max_whole_stream_bytes: usize,
}

impl<'l, 'h> Loader<'l, 'h> {
    /// Unless the position's data is mixed, the first batch empties the databases.
    fn begin(applier: &'l mut Applier<'h>, position: Position) -> Result<Loader<'l, 'h>, End> {
        let overwrites = position.data == Data::Mixed;
        let tuning = applier.store().get()?.config().options().tuning;
        let mut loader = Loader {
            names: (overwrites || applier.is_standby()).then(Names::default),
            // A standby gets the definitions as a record.
            indexes: (!applier.is_standby()).then(Vec::new),
            applier,
            position,
            batch: Batch::default(),
            libraries: Vec::new(),
            db: 0,
            stream_db: 0,
            max_whole_stream_bytes: tuning.max_whole_stream_bytes,
        };
        if !overwrites {
            loader.run(&[b"FLUSHALL"])?;
        }
        loader.select(0)?;
        Ok(loader)
    }

    fn read(&mut self, reader: &mut Reader<impl BufRead>) -> Result<(), End> {
        loop {
            self.position.sync_bytes = reader.position();
            let is_string = reader.next_string(|name, value| {
                self.note_key(name);
                self.run(&[b"SET", name, value])
            })?;
            if is_string {
                continue;
            }
            match reader.next_item()? {
                None => return self.replace_indexes(),
                Some(Item::Database(db)) => {
                    self.replace_indexes()?;
                    self.select(db)?;
                }
                Some(Item::SearchIndexes(_)) if self.applier.is_standby() => {}
                Some(Item::SearchIndexes(indexes)) => self.search_indexes(indexes)?,
                Some(Item::Key(key)) => self.key(reader, &key)?,
                Some(Item::Foreign(foreign)) => self.foreign(foreign)?,
                Some(Item::Function(code)) => self.library(code)?,
                Some(Item::Auxiliary { name, value }) => self.auxiliary(&name, &value)?,
                Some(Item::ModuleData(module)) => {
                    let why = format!("the source has data of the module type {}", module.name);
                    self.skip(&module.name, why)?;
                }
                Some(Item::Size(..)) => {}
            }
        }
    }

    fn key(&mut self, reader: &mut Reader<impl BufRead>, key: &Key) -> Result<(), End> {
        if let Some(lost) = key.lost {
            self.skip(lost, format!("cannot store {lost}, for the key '{}'", shown(&key.name)))?;
        }
        self.note_key(&key.name);
        let shape = key.value_type.shape();
        if shape == Shape::String {
            let mut text = Text::default();
            reader.value(&mut text)?;
            let time = time(key.expiry_ms);
            let args = [b"SET", &key.name[..], &text.0, b"PXAT", time.as_bytes()];
            return self.run(&args[..if key.expiry_ms.is_some() { 5 } else { 3 }]);
        }
        let limit =
            if shape == Shape::Stream { self.max_whole_stream_bytes } else { MAX_WHOLE_BYTES };
        match reader.whole_value(limit)? {
            Some(value) if value.len() <= limit => {
                let sealed = payload::seal_as(value, key.value_type.version());
                self.restore(&key.name, key.expiry_ms, &sealed)
            }
            value => {
                let mut pieces = ChunkedWriter::new(self, key);
                match value {
                    Some(value) => decode::value(key.value_type, &mut &value[1..], &mut pieces)?,
                    None => reader.value(&mut pieces)?,
                }
                pieces.finish().map(drop)
            }
        }
    }

    fn restore(&mut self, name: &[u8], expiry_ms: Option<i64>, sealed: &[u8]) -> Result<(), End> {
        self.run(&[b"RESTORE", name, time(expiry_ms).as_bytes(), sealed, b"ABSTTL", b"REPLACE"])
    }

    fn foreign(&mut self, Foreign { name, expiry_ms, kind }: Foreign) -> Result<(), End> {
        let kind = match kind {
            ForeignKind::Module(module, value) if knows_module(&module) && !value.is_empty() => {
                self.note_key(&name);
                return self.restore(&name, expiry_ms, &payload::seal_bytes(value));
            }
            ForeignKind::Module(module, _) => module.name,
            ForeignKind::Other(what) => what.to_owned(),
        };
        let why = format!("the key '{}' is of a type that is not supported: {kind}", shown(&name));
        self.skip(&kind, why)
    }

    fn auxiliary(&mut self, name: &[u8], value: &[u8]) -> Result<(), End> {
        match name {
            // A source that is a replica passes its master's commands on, with no SELECT first.
            b"repl-stream-db" => {
                let db = str::from_utf8(value).ok().and_then(|db| db.parse().ok());
                self.stream_db = db.unwrap_or(0);
                Ok(())
            }
            // Redis 6 may later send EVALSHA for this script.
            b"lua" => self.run(&[b"SCRIPT", b"LOAD", value]),
            b"keydb-subexpire-when" => {
                self.skip("subexpire", "the source has elements with KeyDB's expiry times".into())
            }
            _ if name == OPTION.as_bytes() && self.applier.is_standby() => self.message(value),
            _ => Ok(()),
        }
    }

    fn message(&mut self, message: &[u8]) -> Result<(), End> {
        match (standby::decode(message)?, &mut self.names) {
            (Message::Record { key, .. }, Some(names)) => {
                names.hashes.push(names.hasher.hash_one((RESERVED, key)));
            }
            (Message::Value { key, .. }, _) => self.note_key(key),
            (Message::Pages { key, family, is_first, pages }, _) => {
                if is_first {
                    // The pages may need the space of what the batch replaces.
                    self.flush()?;
                }
                let first_of = is_first.then_some(key);
                return self.applier.import_pages(&mut self.batch, family, first_of, &pages);
            }
            _ => {}
        }
        self.record(message)
    }

    fn record(&mut self, message: &[u8]) -> Result<(), End> {
        standby::records::add(&mut self.batch, message)?;
        self.end_unit()
    }

    fn library(&mut self, code: Vec<u8>) -> Result<(), End> {
        self.libraries.push(code);
        let server = self.applier.store().get()?;
        check_copy(&server, self.libraries.iter().map(Vec::len).sum()).map_err(|why| {
            End::stopped(format!("cannot copy the source's function libraries: {why}"))
        })
    }

    /// Replaces the libraries in one unit, so that callers never miss a function.
    fn replace_libraries(&mut self, own_libraries: usize) -> Result<(), End> {
        if own_libraries > 0 {
            self.add(&[b"FUNCTION", b"FLUSH"])?;
        }
        for code in std::mem::take(&mut self.libraries) {
            self.add(&[b"FUNCTION", b"LOAD", &code])?;
        }
        self.end_unit()
    }

    fn search_indexes(&mut self, indexes: Vec<SearchIndex>) -> Result<(), End> {
        for index in indexes {
            let name = shown(&index.name);
            // Aliases and synonyms are left out with their index.
            let is_known = |name: &[u8]| self.indexes.iter().flatten().any(|it| it.name == name);
            if index.owner().is_some_and(|owner| !is_known(owner)) {
                continue;
            }
            let arguments: Vec<&[u8]> = index.arguments.iter().map(Vec::as_slice).collect();
            let parsed =
                if index.is_index() { Definition::parse(&arguments).map(drop) } else { Ok(()) };
            match (parsed, &mut self.indexes) {
                (Ok(_), Some(known)) if known.len() < MAX_INDEXES => known.push(index),
                (parsed, _) => {
                    let why = parsed.err().map_or("there are too many".into(), |it| it.to_string());
                    self.skip("FT.CREATE", format!("cannot create the index '{name}': {why}"))?;
                }
            }
        }
        Ok(())
    }

    /// Gives the store the source's search indexes, once and before any key. Those that it has
    /// from an earlier copy remain usable.
    fn replace_indexes(&mut self) -> Result<(), End> {
        let Some(indexes) = self.indexes.take() else { return Ok(()) };
        // In a first copy, the FLUSHALL in the batch drops them.
        if self.names.is_some() {
            let own = self.applier.store().get()?.with_access(definitions::read);
            let own = own.map_err(|_| End::Broken("cannot read the search indexes".into()))?;
            for own in own {
                let own =
                    SearchIndex { db: own.db.into(), name: own.name, arguments: own.arguments };
                if !indexes.iter().any(|index| index.supersedes(&own)) {
                    self.select(own.db)?;
                    self.run(&own.drop_command())?;
                }
            }
        }
        indexes.iter().try_for_each(|index| {
            self.select(index.db)?;
            index.create_commands().iter().try_for_each(|command| self.run(command))
        })
    }

    fn note_key(&mut self, name: &[u8]) {
        self.position.sync_keys += 1;
        if let Some(Names { hasher, hashes }) = &mut self.names
            && self.position.data == Data::Mixed
        {
            hashes.push(hasher.hash_one((self.db, name)));
        }
    }

    /// Deletes the keys of the earlier copy that the snapshot does not have.
    fn delete_leftovers(&mut self, spaces: Range<u16>) -> Result<(), End> {
        let Some(Names { hasher, mut hashes }) = self.names.take() else { return Ok(()) };
        hashes.sort_unstable();
        for db in spaces {
            let mut cursor = Some(0);
            while let Some(from) = cursor {
                let server = self.applier.store().get()?;
                let is_reserved = db == server.engine().reserved_space();
                let space = if is_reserved { RESERVED } else { db.into() };
                let scanned = server.with_access(|access| {
                    access.set_replaying(true);
                    let mut names = Vec::new();
                    let next = access.scan_names(db, from, SCAN_COUNT, &mut |name, _| {
                        if hashes.binary_search(&hasher.hash_one((space, name))).is_err() {
                            names.push(name.to_vec());
                        }
                    })?;
                    Ok((next, names))
                });
                drop(server);
                let failed = |_| End::Broken("cannot read the names of the store's keys".into());
                let (next, names) = scanned.map_err(failed)?;
                if is_reserved {
                    for key in names.iter().filter(|name| is_copied(name)) {
                        self.record(&Message::Record { key, expiry_ms: 0, value: None }.encode())?;
                    }
                } else if !names.is_empty() {
                    self.select(db.into())?;
                    names.iter().try_for_each(|name| self.run(&[b"DEL", name]))?;
                }
                cursor = Some(next).filter(|next| *next != 0);
            }
        }
        Ok(())
    }

    fn skip(&mut self, name: &str, why: String) -> Result<(), End> {
        self.applier.skip(&mut self.batch, name.replace(' ', "-"), why)?;
        self.end_unit()
    }

    fn select(&mut self, db: u64) -> Result<(), End> {
        self.db = db;
        self.run(&[b"SELECT", db.to_string().as_bytes()])
    }

    fn add(&mut self, args: Args<'_>) -> Result<(), End> {
        self.batch.add(named_by(args).expect("one of our commands"), args)
    }

    fn run(&mut self, args: Args<'_>) -> Result<(), End> {
        self.add(args)?;
        self.end_unit()
    }

    fn end_unit(&mut self) -> Result<(), End> {
        self.batch.end_unit(self.position.offset);
        if self.batch.is_full() { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), End> {
        if self.batch.has_units() {
            self.applier.apply(&mut self.batch, &self.position)?;
            self.position.clone_from(self.applier.position());
        }
        Ok(())
    }
}

impl Output for Loader<'_, '_> {
    type Error = End;

    fn clear_key(&mut self, key: &[u8]) -> Result<bool, End> {
        self.run(&[b"DEL", key]).map(|()| true)
    }

    fn send(&mut self, _: &'static str, args: Args<'_>) -> Result<(), End> {
        self.run(args)
    }
}

/// An expiry time as RESTORE takes it, where 0 means never.
fn time(expiry_ms: Option<i64>) -> String {
    expiry_ms.map_or(0, |at| at.max(1)).to_string()
}

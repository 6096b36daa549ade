//! Stores the keys of a move on its target, as ordinary writes that no command shows yet.

use std::borrow::Cow;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_commands::slot::shard_of;
use ferric_engine::{Access, Amount, Key, Meta, NumberedPage, Op, PageImport};
use ferric_fields::{Reader, Writer};
use ferric_runtime::random::HashMap;
use ferric_runtime::{thread, time};
use ferric_sharding::{CopyError, Incoming, MoveId, SlotSet};
use ferric_values::string;

use super::export::is_moving;
use super::flushes::Flushes;
use super::operation::{Name, Operation, encode_rejected};
use super::{check_session, with_patience};
use crate::base::clock::wall_clock_us;
use crate::features::feed::Feed;
use crate::features::feed::consumers;
use crate::features::feed::consumers::Consumer;
use crate::features::feed::cursor::Signer;
use crate::features::groups::capacity::{Demand, admit};
use crate::features::search::Search;
use crate::features::search::definitions;
use crate::node::context::{Fault, Outcome};
use crate::node::server::Server;

/// The reserved key of [`Progress`].
const KEY: &[u8] = b"move progress";
/// Operations that share one access, and bytes of pages that share one hold of the locks.
const STEP_OPERATIONS: usize = 256;
const STEP_PAGE_BYTES: usize = 128 << 10;
/// A batch waits for the search indexes while more keys than this await them, for at most so long.
/// Clients' writes would have to wait otherwise.
const MAX_SEARCH_BACKLOG: u64 = 2000;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
const SEARCH_INTERVAL: Duration = Duration::from_millis(2);

/// How far an attempt has come. It follows the writes that it accounts for in the log.
struct Progress {
    id: MoveId,
    /// See [`Access::flush_count`]. A flush also removes the keys that have arrived.
    flush_count: u32,
    /// The end of the source's log when it sent the last batch.
    newest: Vec<u8>,
    /// The source's.
    checkpoint: Vec<u8>,
}

pub(super) struct Import {
    leadership: u64,
    slots: SlotSet,
    flushes: Flushes,
    /// See [`Operation::SendsExpiry`].
    awaits_expiry: bool,
    progress: Progress,
    /// The beginning of an operation that a batch has cut off.
    tail: Vec<u8>,
    /// The large value that is arriving.
    pages: Option<PageImport>,
    image: Vec<u8>,
    /// The versions of the values that the source tracks.
    versions: HashMap<Name, u64>,
    /// The keys whose change did not fit, and that have not been sent whole since. No checkpoint
    /// counts meanwhile.
    outdated: Vec<Name>,
    consumers: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Progress {
    fn read(access: &mut Access<'_>) -> Result<Option<Progress>, Fault> {
        let key = access.reserved_key(KEY);
        let value = access.acquire(&key)?.peek(&key)?.map(|entry| entry.image().into_owned());
        let mut input = Reader(value.as_deref().unwrap_or_default());
        let fields = MoveId::read(&mut input).zip(input.number()).zip(input.bytes());
        Ok(fields.map(|((id, flush_count), newest)| Progress {
            id,
            flush_count,
            newest: newest.to_vec(),
            checkpoint: input.0.to_vec(),
        }))
    }

    fn write(&self, access: &mut Access<'_>) -> Outcome {
        let (key, mut out) = (access.reserved_key(KEY), Writer::default());
        self.id.write(&mut out);
        out.number(self.flush_count).bytes(&self.newest).0.extend(&self.checkpoint);
        Ok(access.acquire(&key)?.put(&key, string::meta(0), &out.0)?)
    }
}

impl Import {
    /// Also returns the source's checkpoint.
    pub(super) fn open(
        server: &Server,
        incoming: &Incoming,
    ) -> Result<(Import, Vec<u8>), CopyError> {
        let (leadership, id) = (server.leadership(), incoming.id);
        let progress = with_patience(server, |access| {
            let stored = Progress::read(access)?.filter(|stored| stored.id == id);
            let flush_count = access.flush_count();
            Ok(stored.unwrap_or(Progress {
                id,
                flush_count,
                newest: Vec::new(),
                checkpoint: Vec::new(),
            }))
        })?;
        let mut checkpoint = Writer::default();
        checkpoint.bytes(&progress.newest).0.extend(&progress.checkpoint);
        let (tail, image, versions, outdated, consumers) = Default::default();
        let import = Import {
            leadership,
            slots: incoming.slots.clone(),
            flushes: Flushes::since(progress.flush_count),
            awaits_expiry: false,
            progress,
            tail,
            pages: None,
            image,
            versions,
            outdated,
            consumers,
        };
        import.check(server)?;
        server.groups().arriving_page_bytes.store(0, Relaxed);
        Ok((import, checkpoint.finish()))
    }

    /// Call it before a move is accepted. The keys of an earlier acceptance have been deleted.
    pub(super) fn forget_progress(server: &Server) -> Result<(), String> {
        with_patience(server, |access| {
            let key = access.reserved_key(KEY);
            Ok(access.acquire(&key)?.delete(&key)?)
        })
    }

    fn check(&self, server: &Server) -> Result<(), CopyError> {
        check_session(server, self.leadership)?;
        let id = server.groups().routes.load().record.incoming.as_ref().map(|it| it.id);
        if id != Some(self.progress.id) {
            return Err("the move has ended".to_owned().into());
        }
        Ok(())
    }

    /// A key of another slot could overwrite one that this group owns.
    fn check_slots(&self, server: &Server, operations: &[Operation<'_>]) -> Result<(), String> {
        let reserved_space = server.engine().reserved_space();
        let is_foreign = |operation: &Operation<'_>| match *operation {
            Operation::Put { space, key, .. }
            | Operation::Delete { space, key }
            | Operation::PutLarge { space, key, .. }
            | Operation::Change { space, key, .. } => {
                // `apply_next` reports a key space that this group lacks.
                space <= reserved_space && !is_moving(&self.slots, reserved_space, space, key)
            }
            _ => false,
        };
        if !operations.iter().any(is_foreign) {
            return Ok(());
        }
        let refusal = format!(
            "an invariant is violated: a move writes only keys of its slots, {}. The batch is refused. \
             Run `cluster move --abort`, and report this bug",
            self.slots
        );
        log::error!("{refusal}");
        Err(refusal)
    }

    /// What some operations need at most: each key is taken to be new. What cannot be evicted
    /// shows in the next check, which is soon enough, since nothing is before the handover.
    fn demand(&self, server: &Server, operations: &[Operation<'_>]) -> Result<Demand, String> {
        let mut image_len = self.image.len();
        let mut keys = Vec::new();
        let amounts = operations.iter().map(|operation| match *operation {
            Operation::Put { space, key, meta, image } => {
                keys.push((space, key));
                Amount::of_key(key, image.len(), meta.expiry_ms != 0)
            }
            Operation::Part(part) => {
                image_len += part.len();
                Amount::default()
            }
            Operation::PutLarge { space, key, meta } => {
                keys.push((space, key));
                Amount::of_key(key, std::mem::take(&mut image_len), meta.expiry_ms != 0)
            }
            Operation::Page((_, page)) => Amount::of_bytes(page.len() as u64, false),
            Operation::Change { meta, delta, ref pages, .. } => {
                let paged: usize = pages.iter().map(|(_, page)| page.len()).sum();
                Amount::of_bytes((delta.len() + paged) as u64, meta.expiry_ms != 0)
            }
            _ => Amount::default(),
        });
        let data: Amount = amounts.sum();
        Ok(Demand {
            data,
            evictable_bytes: data.bytes,
            search_bytes: Search::of(server).growth_for(&keys)?,
        })
    }

    /// Returns the keys that have to be sent whole.
    pub(super) fn apply(&mut self, server: &Server, data: &[u8]) -> Result<Vec<u8>, CopyError> {
        // No key may arrive once the move has ended, and its trim has begun.
        let changing = server.groups().changing.lock();
        self.check(server)?;
        let mut data = Reader(data);
        let newest = data.bytes().ok_or_else(|| "the batch is incomplete".to_owned())?;
        if newest != self.progress.newest {
            self.progress.newest = newest.to_vec();
            with_patience(server, |access| self.progress.write(access))?;
        }
        let bytes = if self.tail.is_empty() {
            Cow::Borrowed(data.0)
        } else {
            self.tail.extend_from_slice(data.0);
            Cow::Owned(std::mem::take(&mut self.tail))
        };
        let mut rest = &bytes[..];
        let operations: Vec<_> = std::iter::from_fn(|| Operation::take(&mut rest)).collect();
        self.check_slots(server, &operations)?;
        for operation in &operations {
            if let Operation::SendsExpiry(sends) = *operation {
                self.awaits_expiry = sends;
            }
        }
        server.groups().expires_incoming_keys.store(!self.awaits_expiry, Relaxed);
        admit(server, self.progress.id.number, self.demand(server, &operations)?)?;
        let (mut done, mut rejected) = (0, Vec::new());
        while done < operations.len() {
            let end = operations.len().min(done + STEP_OPERATIONS);
            with_patience(server, |access| {
                while done < end {
                    done +=
                        self.apply_next(server, access, &operations[done..end], &mut rejected)?;
                }
                Ok(())
            })?;
        }
        drop(operations);
        let applied = bytes.len() - rest.len();
        self.tail = if applied == 0 { bytes.into_owned() } else { bytes[applied..].to_vec() };
        self.flushes.clear(server, &self.slots)?;
        drop(changing);
        server.wait_for_commit(server.engine().written())?;
        self.check(server)?;
        let began = time::now();
        while Search::of(server).backlog_keys() > MAX_SEARCH_BACKLOG
            && time::since(began) < SEARCH_TIMEOUT
        {
            thread::sleep(SEARCH_INTERVAL);
        }
        Ok(encode_rejected(&rejected, &self.flushes.report(server)?))
    }

    /// Applies the first of some operations, or several, and returns their number. After an error
    /// it can be called again.
    fn apply_next(
        &mut self,
        server: &Server,
        access: &mut Access<'_>,
        operations: &[Operation<'_>],
        rejected: &mut Vec<Name>,
    ) -> Result<usize, Fault> {
        let key_of = |access: &Access<'_>, space: u16, name| match space <= server.databases() {
            true => Ok(access.key(space, shard_of(name, server.shards()), name)),
            false => Err(Fault::error("ERR the groups have different numbers of databases")),
        };
        match operations[0] {
            Operation::Put { space, key, meta, image } => {
                self.put(server, access, key_of(access, space, key)?, meta, image)?;
            }
            Operation::Delete { space, key } => {
                let key = key_of(access, space, key)?;
                delete_even_if_expired(access, &key)?;
                self.note_current(&key);
            }
            Operation::BeginPages { key, family } => {
                let import = server.engine().begin_page_import(key, family);
                access.import_pages(self.pages.insert(import.ok_or(OUT_OF_ORDER)?), &[])?;
            }
            Operation::Page(_) => {
                let pages = leading_pages(operations);
                access.import_pages(self.pages.as_ref().ok_or(OUT_OF_ORDER)?, &pages)?;
                let bytes = pages.iter().map(|(_, page)| page.len() as u64).sum();
                server.groups().arriving_page_bytes.fetch_add(bytes, Relaxed);
                return Ok(pages.len());
            }
            Operation::Part(part) => self.image.extend_from_slice(part),
            Operation::PutLarge { space, key, meta } => {
                let (key, image) = (key_of(access, space, key)?, std::mem::take(&mut self.image));
                let version = self.put(server, access, key, meta, &image);
                let version = version.inspect_err(|_| self.image = image)?;
                self.versions.insert((space, key.bytes.into()), version.unwrap_or(u64::MAX));
                self.pages = None;
                server.groups().arriving_page_bytes.store(0, Relaxed);
            }
            Operation::Change { space, key, meta, delta, family, ref pages } => {
                let (key, name): (_, Name) = (key_of(access, space, key)?, (space, key.into()));
                // Without a version, an earlier change has been rejected.
                if let Some(version) = self.versions.get_mut(&name) {
                    let change = Op::Patch { key, meta, delta };
                    match access.import_change(change, *version, family, pages)? {
                        Some(next) => *version = next,
                        None => {
                            self.versions.remove(&name);
                            self.outdated.push(name.clone());
                            rejected.push(name);
                        }
                    }
                    server.field_expiry().note_value(&key, meta);
                }
            }
            Operation::Forget { space, key } => _ = self.versions.remove(&(space, key.into())),
            Operation::Checkpoint(checkpoint) if self.outdated.is_empty() => {
                if let Some(flush_count) = self.flushes.settled_count() {
                    self.progress.flush_count = flush_count;
                    self.progress.checkpoint = checkpoint.to_vec();
                    self.progress.write(access)?;
                }
            }
            Operation::Flush(step) => self.flushes.apply(server, step),
            Operation::Checkpoint(_) | Operation::SendsExpiry(_) => {}
            Operation::SearchIndexes(stored) => adopt_search_indexes(server, access, stored)?,
            Operation::Consumer { name, user } => self.consumers.push((name.into(), user.into())),
        }
        Ok(1)
    }

    /// Returns the value's version.
    fn put(
        &mut self,
        server: &Server,
        access: &mut Access<'_>,
        key: Key<'_>,
        meta: Meta,
        image: &[u8],
    ) -> Result<Option<u64>, Fault> {
        let mut locked = access.acquire(&key)?;
        // This group's record of `ONCE` may be of another request with the same id.
        if key.space == server.engine().reserved_space() && locked.exists(&key)? {
            return Ok(None);
        }
        Search::of(server).note_moved_key(server.engine(), key.space, key.bytes);
        locked.put(&key, meta, image)?;
        // The write has happened, so a version that cannot be read is no error.
        let version = locked.stored_version(&key).ok();
        drop(locked);
        server.field_expiry().note_value(&key, meta);
        self.note_current(&key);
        Ok(version.flatten())
    }

    fn note_current(&mut self, key: &Key<'_>) {
        self.outdated.retain(|(space, name)| (*space, &**name) != (key.space, key.bytes));
    }

    /// Gives the source's named consumers a position in this group's feed, and returns its cursor.
    pub(super) fn seal(&mut self, server: &Server) -> Result<Vec<u8>, CopyError> {
        self.check(server)?;
        if !self.tail.is_empty() || !self.outdated.is_empty() || !self.flushes.is_settled(server) {
            return Err("the last batch is incomplete".to_owned().into());
        }
        admit(server, self.progress.id.number, Demand::default())?;
        let position = server.engine().feed_position(0, true);
        let position = position.map_err(|error| format!("cannot read the log: {error}"))?;
        let cursor = Signer::of(server.engine()).sign(&position, false);
        with_patience(server, |access| {
            Feed::of(server).lease(access, position.address());
            add_consumers(access, &self.consumers, &cursor)
        })?;
        Ok(cursor)
    }
}

const OUT_OF_ORDER: Fault = Fault::error("ERR the pages of a value have arrived out of order");

fn delete_even_if_expired(access: &mut Access<'_>, key: &Key<'_>) -> Outcome {
    let was_replaying = access.expiry_clock_ms() == 0;
    access.set_replaying(true);
    let deleted = access.acquire(key).map(|mut locked| locked.delete(key));
    access.set_replaying(was_replaying);
    Ok(deleted??)
}

fn leading_pages<'a>(operations: &[Operation<'a>]) -> Vec<NumberedPage<'a>> {
    let mut bytes = 0;
    let pages = operations.iter().map_while(|operation| match *operation {
        Operation::Page(page) if bytes < STEP_PAGE_BYTES => {
            bytes += page.1.len();
            Some(page)
        }
        _ => None,
    });
    pages.collect()
}

/// A group without slots may have missed an index that was created while it was being added.
fn adopt_search_indexes(server: &Server, access: &mut Access<'_>, stored: &[u8]) -> Outcome {
    if !server.groups().routes.load().record.slots.is_empty() {
        return Ok(());
    }
    let key = access.reserved_key(definitions::KEY);
    match stored {
        [] => access.acquire(&key)?.delete(&key)?,
        _ => {
            definitions::check_copy(access.format(), stored)?;
            access.acquire(&key)?.put(&key, string::meta(0), stored)?;
        }
    }
    Search::of(server).note_definitions_changed();
    Search::of(server).start_indexer_if_needed();
    Ok(())
}

fn add_consumers(access: &mut Access<'_>, wanted: &[(Vec<u8>, Vec<u8>)], cursor: &[u8]) -> Outcome {
    let key = access.reserved_key(consumers::KEY);
    let mut locked = access.acquire(&key)?;
    let mut all = match consumers::load(&mut locked, &key, true) {
        // The consumer commands report it.
        Err(fault) if fault == consumers::UNREADABLE => return Ok(()),
        loaded => loaded?,
    };
    let (before, updated_ms) = (all.len(), wall_clock_us() / 1000);
    for (name, user) in wanted.iter().cloned() {
        if let Err(at) = all.binary_search_by(|known| known.name.cmp(&name)) {
            all.insert(at, Consumer { name, user, cursor: cursor.to_vec(), updated_ms });
        }
    }
    if all.len() == before { Ok(()) } else { consumers::store(&mut locked, &key, &all) }
}

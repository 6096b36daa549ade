//! Copies the intact data of a corrupt store to a new one.
//!
//! Each key's intact record with the highest sequence number wins. To find it in bounded memory the
//! store is read several times, each time for one range of key hashes. A collection with a corrupt
//! change is kept as it was before that change. One with pages may be [repaired](super::repair) or
//! [rebuilt](rebuild) instead.

mod rebuild;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ferric_runtime::random::{HashMap, HashSet};

use super::chains::{self, ChainState};
use super::families::Families;
use super::inspect::{Inspection, inspect};
use super::layout::{Layout, expect_store};
use super::lost::{LostRecord, LostRecords};
use super::prediction::predict_start;
use super::progress::Meter;
use super::repair::repair;
use super::report::{ChangedKey, KeyLoss, SalvageReport};
use super::target::Target;
use super::{Settings, lock, roots};
use crate::format::error::{OpenError, WriteError};
use crate::format::meta::Meta;
use crate::format::record::delta::Member;
use crate::format::record::{Header, Kind};
use crate::format::segment_reader::{IntactRecord, Reader, key_hash};
use crate::format::spaces::{HIDDEN, PAGES, SpaceTable, is_hidden};
use crate::format::window::Window;
use crate::keyspace::chains::follow::Start;
use crate::keyspace::object::{Codec, Object};
use crate::keyspace::paged::Paged;
use crate::{Durability, Engine, Options, PageReader, WorkingSet};
use rebuild::Rootless;

/// Time between two syncs of the new store.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// Bits of a place that are the offset in its file: `MAX_COVERED` fits.
const OFFSET_BITS: u32 = 37;
/// Key spaces that a store without a table can be expected to have.
const DEFAULT_SPACES: u32 = 16;

/// Copies the newest intact version of each key in the data directory `dir` to a new store in
/// `out`, which is absent or empty. The new store appears when it is complete.
///
/// A keyspace keeps its number from the newest intact keyspace table. One that no table names gets
/// the number that it would have had if no other table had been written: the length of the table
/// plus the distance of its generation from the table's `next`. Without any table, the number is
/// its generation.
///
/// # Errors
/// The store is in use, or there is none; `out` is not empty; files cannot be written. Nothing is
/// left in `out` then.
pub fn salvage(
    dir: &Path,
    out: &Path,
    settings: &mut Settings<'_>,
) -> Result<SalvageReport, OpenError> {
    let io = Arc::clone(&settings.io);
    expect_store(&*io, dir)?;
    let _lock = lock(&*io, dir)?;
    let target = Target::prepare(Arc::clone(&io), out)?;
    let source = settings.source();
    let meter = Meter::new(&mut *settings.progress);
    let mut inspection = inspect(&source, dir, settings.memory, settings.clock.now_ms(), &meter)?;
    predict_start(&io, dir, &mut inspection.report);
    let Some(mut layout) = inspection.layout.take() else {
        let what =
            format!("{}: cannot determine which store these segments belong to", dir.display());
        return Err(OpenError::Config(what));
    };
    let mut report = SalvageReport::default();
    let copied = match inspection.report.totals.remote_segments {
        0 => settings.expect_no_outage(),
        remote => Err(OpenError::Config(format!(
            "{remote} segments of {} are in the cloud tier; name its bucket with --bucket",
            dir.display()
        ))),
    };
    let copied = copied.and_then(|()| {
        let damage = Damage::find(&mut inspection, &mut layout, &*settings.codec);
        copy((&inspection, &layout, &damage), &target, settings, &mut report)
    });
    let copied = copied.and_then(|()| settings.expect_no_outage());
    let copied = copied.and_then(|()| target.add(dir, settings.companions));
    let outcome = copied.and_then(|()| target.complete());
    if outcome.is_err() {
        target.discard();
    }
    outcome?;
    report.found = inspection.report;
    Ok(report)
}

/// The corrupt records of a store, and what helps with those of roots.
struct Damage {
    lost: LostRecords,
    /// The addresses of those among them that have been repaired.
    repaired: HashSet<u64>,
    /// Empty if nothing is corrupt.
    families: Families,
}

impl Damage {
    /// Afterwards, `layout` reads the repaired records as intact.
    fn find(inspection: &mut Inspection, layout: &mut Layout, codec: &dyn Codec) -> Damage {
        let (lost, mut repaired) = (LostRecords::find(inspection, layout), HashSet::default());
        if inspection.report.corruptions.is_empty() || !knows_pages(codec) {
            return Damage { lost, repaired, families: Families::default() };
        }
        let families = Families::find(inspection, layout);
        for record in &lost.records {
            let LostRecord { header, key, .. } = record;
            // The first records of a list or stream were written before it had pages.
            let has_pages = is_root(header, codec)
                || codec.paged_flag(Meta::of(header).kind) != 0 && families.has_holder(key);
            if !has_pages || is_hidden(header.space) {
                continue;
            }
            let address = repair(layout, record);
            repaired.extend(address);
            // This may be the only key of its database. An unverified number must be plausible.
            if address.is_some() || header.space < DEFAULT_SPACES {
                inspection.spaces.insert(header.space);
            }
        }
        Damage { lost, repaired, families }
    }
}

/// Without a codec, pages are copied like keys.
fn knows_pages(codec: &dyn Codec) -> bool {
    (0..16).any(|kind| codec.paged_flag(kind) != 0)
}

/// Whether a record belongs to a value that has pages, or has had some.
fn is_root(header: &Header, codec: &dyn Codec) -> bool {
    let meta = Meta::of(header);
    !is_hidden(header.space) && meta.flags & codec.paged_flag(meta.kind) != 0
}

/// Opens the unfinished store and fills it.
fn copy(
    (inspection, layout, damage): (&Inspection, &Layout, &Damage),
    target: &Target,
    settings: &mut Settings<'_>,
    report: &mut SalvageReport,
) -> Result<(), OpenError> {
    let numbering = Numbering::of(inspection);
    let mut options = Options::new(target.unfinished.clone(), Arc::clone(&settings.io));
    options.durability = Durability::Async { interval: SYNC_INTERVAL };
    options.max_memory = settings.memory.max(64 << 20);
    options.segment_size = (1u64 << layout.shift).min(1 << 30);
    options.clock = Arc::clone(&settings.clock);
    options.spaces = numbering.count;
    let engine = Engine::open(options)?;
    // Leave expired keys for the server to remove, by its own clock.
    engine.set_sweeping(false);
    // Chains are indexed as in recovery, and stay unresolved until the store is next opened.
    engine.pause_compaction(true);
    report.keys = vec![0; usize::from(numbering.count)];
    report.spaces_lost = numbering.uncertain;
    let meter = Meter::new(&mut *settings.progress);
    let mut copier = Copier {
        inspection,
        layout,
        numbering,
        engine: &engine,
        now_ms: settings.clock.now_ms(),
        meter,
        report,
        codec: &*settings.codec,
        needed_pages: HashSet::default(),
        incomplete: Vec::new(),
        repaired: &damage.repaired,
        families: &damage.families,
        used_families: HashSet::default(),
        rootless: HashMap::default(),
    };
    let copied = copier.run(&damage.lost, settings.memory);
    let closed = engine.close().map_err(|error| OpenError::Config(error.to_string()));
    copied.and(closed)
}

/// Maps keyspace generations to keyspace numbers.
struct Numbering<'i> {
    table: Option<&'i SpaceTable>,
    /// Key spaces of the new store.
    count: u16,
    /// A newer table than the newest intact one may be lost.
    uncertain: bool,
}

impl<'i> Numbering<'i> {
    fn of(inspection: &'i Inspection) -> Numbering<'i> {
        let table = inspection.table.as_ref().map(|(_, table)| table);
        let mut numbering = Numbering { table, count: 1, uncertain: false };
        let named = table.map_or(0, |table| table.ids.len());
        let spaces = || inspection.spaces.iter().copied().filter(|&space| !is_hidden(space));
        let numbers = spaces().filter_map(|space| numbering.number(space));
        let count = numbers.map(|number| usize::from(number) + 1).max().unwrap_or(1);
        numbering.count = u16::try_from(count.max(named).max(1)).unwrap_or(u16::MAX - 2);
        let next = table.map_or(DEFAULT_SPACES, |table| table.next);
        let newest = spaces().next_back().unwrap_or(0);
        numbering.uncertain = inspection.report.loss.ranges > 0 && newest >= next;
        numbering
    }

    /// `None` for a keyspace that was flushed, or whose number is out of range.
    fn number(&self, space: u32) -> Option<u16> {
        if let Some(at) = HIDDEN.iter().position(|&hidden| hidden == space) {
            return Some(self.count + at as u16);
        }
        let number = match self.table {
            None => u64::from(space),
            Some(table) => match table.ids.iter().position(|&id| id == space) {
                Some(at) => at as u64,
                None => table.ids.len() as u64 + u64::from(space.checked_sub(table.next)?),
            },
        };
        u16::try_from(number).ok().filter(|number| *number < u16::MAX - 2)
    }
}

/// A compact reference to a record of a key.
struct Entry {
    hash: u128,
    /// Sequence number, and in the lowest bit whether the key has a value.
    order: u64,
    /// Segment and offset.
    place: u64,
}

struct Copier<'c, 'p> {
    inspection: &'c Inspection,
    layout: &'c Layout,
    numbering: Numbering<'c>,
    engine: &'c Engine,
    now_ms: u64,
    meter: Meter<'p>,
    report: &'c mut SalvageReport,
    codec: &'c dyn Codec,
    /// The hashes of the pages that the copied values name.
    needed_pages: HashSet<u128>,
    /// The values that have lost pages. Each takes the memory of its root.
    incomplete: Vec<Root>,
    repaired: &'c HashSet<u64>,
    families: &'c Families,
    /// The families and names of the values whose newest roots are intact.
    used_families: HashSet<(u64, Vec<u8>)>,
    /// The others, by the generation of their keyspace and their name.
    rootless: HashMap<(u32, Vec<u8>), Rootless>,
}

/// A value that has pages.
struct Root {
    /// The generation of its keyspace.
    space: u32,
    key: Vec<u8>,
    meta: Meta,
    object: Box<dyn Object>,
}

impl Entry {
    fn has_value(&self) -> bool {
        self.order & 1 == 1
    }

    fn segment(&self) -> usize {
        (self.place >> OFFSET_BITS) as usize
    }

    fn offset(&self) -> u64 {
        self.place & ((1 << OFFSET_BITS) - 1)
    }
}

/// A key whose newest version cannot be copied.
struct Broken {
    space: u32,
    key: Vec<u8>,
    /// Addresses of its records that are known to lead to no intact value.
    useless: HashSet<u64>,
}

impl Copier<'_, '_> {
    fn run(&mut self, lost: &LostRecords, memory: u64) -> Result<(), OpenError> {
        let max_entries = (memory / size_of::<Entry>() as u64).max(1024) as usize;
        // Twice as many passes as needed, since the hash ranges differ in size.
        let passes = (2 * self.inspection.key_records).div_ceil(max_entries as u64).max(1);
        self.report.passes = 1;
        self.report.unnamed = lost.unnamed;
        let knows_pages = knows_pages(self.codec);
        for pass in 0..passes {
            let is_wanted = |hash| part_of(hash, passes) == pass;
            let is_key = |seen: &IntactRecord| !knows_pages || seen.header.space != PAGES;
            let mut newest = self.find(max_entries, |seen| is_wanted(seen.hash) && is_key(seen));
            keep_newest(&mut newest);
            self.note_lost(lost, &newest, is_wanted);
            newest.retain(Entry::has_value);
            let broken = self.write_all(newest)?;
            self.revert(broken)?;
        }
        let needed = std::mem::take(&mut self.needed_pages);
        if !needed.is_empty() {
            // A page never changes, so any record of it will do, even if the page was deleted.
            let is_needed = |seen: &IntactRecord| {
                seen.header.kind != Kind::Delete && needed.contains(&seen.hash)
            };
            let mut pages = self.find(max_entries, is_needed);
            keep_newest(&mut pages);
            self.write_all(pages)?;
        }
        for root in std::mem::take(&mut self.incomplete) {
            self.write_shortened(root)?;
        }
        for (key, value) in std::mem::take(&mut self.rootless) {
            self.write_rootless(key, value)?;
        }
        self.report.changed.sort_unstable();
        self.report.changed.dedup_by(|a, b| (a.space, &a.key) == (b.space, &b.key));
        Ok(())
    }

    /// Reads the store once for the wanted key records. Beyond `max_entries`, only the newest
    /// record of each key is kept.
    fn find(
        &mut self,
        max_entries: usize,
        is_wanted: impl Fn(&IntactRecord) -> bool,
    ) -> Vec<Entry> {
        let mut entries: Vec<Entry> = Vec::new();
        let sizes = self.layout.segments.iter().map(|segment| segment.file_len);
        self.meter.begin("finding keys", sizes.sum());
        self.report.passes += 1;
        let mut done = 0;
        for (number, runs) in self.inspection.runs.iter().enumerate() {
            let mut reader = reader(self.layout, number, self.inspection.seed);
            for run in runs {
                let outcome = reader.revisit(run, &mut |offset, seen| {
                    if !is_about_key(&seen.header) || !is_wanted(seen) {
                        return;
                    }
                    if entries.len() >= max_entries {
                        keep_newest(&mut entries);
                    }
                    let is_gone = seen.header.kind == Kind::Delete
                        || self.inspection.marks.cover(seen.header.sequence, seen.header.end());
                    let live = u64::from(!is_gone);
                    let order = seen.header.sequence << 1 | live;
                    let place = (number as u64) << OFFSET_BITS | offset;
                    entries.push(Entry { hash: seen.hash, order, place });
                });
                if outcome.is_err() {
                    self.report.unreadable += 1;
                }
                self.meter.reach(done + run.range.end);
            }
            done += self.layout.segments[number].file_len;
        }
        entries
    }

    /// Reports the keys whose newest record is corrupt. `newest` is sorted by hash.
    fn note_lost(
        &mut self,
        lost: &LostRecords,
        newest: &[Entry],
        is_wanted: impl Fn(u128) -> bool,
    ) {
        for LostRecord { header, key, .. } in
            lost.records.iter().filter(|it| is_about_key(&it.header))
        {
            let hash = key_hash(self.inspection.seed, header.space, key);
            let intact =
                newest.binary_search_by_key(&hash, |it| it.hash).ok().map(|at| &newest[at]);
            if !is_wanted(hash) || intact.is_some_and(|it| it.order >> 1 >= header.sequence) {
                continue;
            }
            self.note_rootless(header, key);
            match (intact.is_some_and(Entry::has_value), header.kind) {
                (true, _) => self.note_change(header.space, key, KeyLoss::Reverted),
                (false, Kind::Delete) => {}
                (false, _) => self.note_change(header.space, key, KeyLoss::Dropped),
            }
        }
        self.report.spaces_lost |= lost.records.iter().any(|LostRecord { header, .. }| {
            let known = self.inspection.table.as_ref().map_or(0, |(sequence, _)| *sequence);
            header.kind == Kind::Spaces && header.sequence > known
        });
    }

    /// Notes that the version of a key which ends with this record cannot be copied.
    fn note_rootless(&mut self, header: &Header, key: &[u8]) {
        if is_root(header, self.codec) {
            let value = Rootless { meta: Meta::of(header), older: None };
            self.rootless.entry((header.space, key.to_vec())).or_insert(value);
        }
    }

    fn note_change(&mut self, space: u32, key: &[u8], loss: KeyLoss) {
        // A lost page is reported with the value that names it.
        if let Some(number) = self.numbering.number(space).filter(|_| space != PAGES) {
            let space = (!is_hidden(space)).then_some(number);
            self.report.changed.push(ChangedKey { space, key: key.to_vec(), loss });
        }
    }

    /// Writes these versions, and returns the keys for which that was not possible, by their
    /// hashes.
    fn write_all(&mut self, mut entries: Vec<Entry>) -> Result<HashMap<u128, Broken>, OpenError> {
        entries.sort_unstable_by_key(|entry| entry.place);
        self.meter.begin("writing keys", entries.len() as u64);
        let (mut done, mut broken) = (0, HashMap::default());
        for part in entries.chunk_by(|a, b| a.segment() == b.segment()) {
            let mut reader = reader(self.layout, part[0].segment(), self.inspection.seed);
            for entry in part {
                broken.extend(self.write_version(&mut reader, entry)?.map(|it| (entry.hash, it)));
                done += 1;
                self.meter.reach(done);
            }
        }
        Ok(broken)
    }

    /// Gives each of these keys its newest intact version since its last deletion, if there is one.
    fn revert(&mut self, mut broken: HashMap<u128, Broken>) -> Result<(), OpenError> {
        if broken.is_empty() {
            return Ok(());
        }
        let mut entries = self.find(usize::MAX, |seen| broken.contains_key(&seen.hash));
        entries.sort_unstable_by(|a, b| a.hash.cmp(&b.hash).then(b.order.cmp(&a.order)));
        for versions in entries.chunk_by(|a, b| a.hash == b.hash) {
            let Some(mut key) = broken.remove(&versions[0].hash) else { continue };
            let mut loss = KeyLoss::Dropped;
            for entry in versions.iter().take_while(|entry| entry.has_value()) {
                if !key.useless.insert(self.address_of(entry)) {
                    continue;
                }
                let mut reader = reader(self.layout, entry.segment(), self.inspection.seed);
                let Some(again) = self.write_version(&mut reader, entry)? else {
                    loss = KeyLoss::Reverted;
                    break;
                };
                key.useless.extend(again.useless);
            }
            self.note_change(key.space, &key.key, loss);
        }
        broken.values().for_each(|it| self.note_change(it.space, &it.key, KeyLoss::Dropped));
        Ok(())
    }

    fn address_of(&self, entry: &Entry) -> u64 {
        self.layout.segments[entry.segment()].start(self.layout.shift) + entry.offset()
    }

    /// Writes the version of a key that ends with this record, or says why it is broken.
    fn write_version(
        &mut self,
        reader: &mut Reader<'_>,
        entry: &Entry,
    ) -> Result<Option<Broken>, OpenError> {
        let Ok((header, key, value)) = reader.content(entry.offset()) else {
            self.report.unreadable += 1;
            return Ok(None);
        };
        let Some(space) = self.numbering.number(header.space) else { return Ok(None) };
        let (meta, address) = (Meta::of(&header), self.address_of(entry));
        let is_root = is_root(&header, self.codec) || self.precedes_pages(&header, &key);
        if self.repaired.contains(&address) {
            self.note_change(header.space, &key, KeyLoss::Repaired);
        }
        if !matches!(header.kind, Kind::Delta | Kind::Base | Kind::Shared) {
            match is_root {
                true => self.write_root(
                    &header,
                    &key,
                    self.codec.decode(meta, &value).ok().map(|it| (meta, it)),
                )?,
                false => self.write(space, &key, meta, &value)?,
            }
            return Ok(None);
        }
        let start = Start { newest: Member::new(address, header.total_len()), space: header.space };
        let chain = match chains::examine(self.layout, start, self.now_ms) {
            ChainState::Usable(chain) => chain,
            ChainState::Expired => return Ok(None),
            ChainState::Broken(useless) => {
                self.note_rootless(&header, &key);
                let useless = useless.into_iter().chain([address]).collect();
                return Ok(Some(Broken { space: header.space, key, useless }));
            }
        };
        if chain.members().iter().any(|member| self.repaired.contains(&member.address())) {
            self.note_change(header.space, &key, KeyLoss::Repaired);
        }
        if !chain.is_whole() {
            self.note_rootless(&header, &key);
            self.note_change(header.space, &key, KeyLoss::Reverted);
        }
        if is_root {
            return self
                .write_root(&header, &key, chain.decode(self.layout, self.codec))
                .map(|()| None);
        }
        match chain.copy(self.layout, (self.engine.core(), space)).map_err(write_failed)? {
            Some(bytes) => self.count(space, key.len() as u64 + bytes),
            None => self.report.unreadable += 1,
        }
        Ok(None)
    }

    /// Whether this is a version of a list or stream from before the pages of a lost root. It may
    /// be a small part of the value. The other types are whole when they get pages.
    fn precedes_pages(&self, header: &Header, key: &[u8]) -> bool {
        let kind = Meta::of(header).kind;
        let value = || self.rootless.get(&(header.space, key.to_vec()));
        !self.rootless.is_empty()
            && value().is_some_and(|value| value.meta.kind == kind)
            && self.codec.empty_root(kind).is_none()
    }

    /// Writes a value that has pages, and the holder that keeps them.
    fn write_root(
        &mut self,
        header: &Header,
        key: &[u8],
        value: Option<(Meta, Box<dyn Object>)>,
    ) -> Result<(), OpenError> {
        let paged = value.as_ref().and_then(|(_, object)| object.paged());
        let found =
            paged.map(|it| (it.footprint().family, roots::intact_pages(it, self.inspection)));
        let (Some((meta, object)), Some((family, (intact, has_lost)))) = (value, found) else {
            self.note_rootless(header, key);
            self.note_change(header.space, key, KeyLoss::Dropped);
            return Ok(());
        };
        let core = self.engine.core();
        if let Some(holder) = core.holder_key(family, key).filter(|_| !intact.is_empty()) {
            self.write(core.page_space(), &holder, Meta::default(), &[])?;
        }
        self.needed_pages.extend(intact);
        let root = Root { space: header.space, key: key.to_vec(), meta, object };
        if let Some(value) = self.rootless.get_mut(&(root.space, key.to_vec())) {
            value.older = Some(root);
            return Ok(());
        }
        if self.families.has_holder(key) {
            self.used_families.insert((family, key.to_vec()));
        }
        if has_lost {
            // It may have to read its other pages, which are copied last.
            self.incomplete.push(root);
            return Ok(());
        }
        self.write_image(&root)
    }

    /// Writes a value whose intact pages have been copied.
    fn write_intact_part(&mut self, root: Root) -> Result<(), OpenError> {
        let has_lost = |paged: &dyn Paged| roots::intact_pages(paged, self.inspection).1;
        match root.object.paged().is_some_and(has_lost) {
            true => self.write_shortened(root),
            false => self.write_image(&root),
        }
    }

    /// Writes what is left of a value that has lost pages.
    fn write_shortened(&mut self, root: Root) -> Result<(), OpenError> {
        let Root { space, key, meta, object } = root;
        let mut pages = PageReader::new(self.engine.core(), true);
        let count = |object: &dyn Object| object.paged().map_or(0, |it| it.element_count());
        let before = count(&*object);
        let left = roots::shorten((meta.kind, object), self.inspection, &mut pages);
        drop(pages);
        let lost = left.as_deref().map(|left| before.saturating_sub(count(left)));
        let loss = lost.map_or(KeyLoss::Dropped, |lost| KeyLoss::Shortened { lost });
        self.note_change(space, &key, loss);
        left.map_or(Ok(()), |object| self.write_image(&Root { space, key, meta, object }))
    }

    fn write_image(&mut self, root: &Root) -> Result<(), OpenError> {
        let Some(space) = self.numbering.number(root.space) else { return Ok(()) };
        let (mut image, mut frozen) = (Vec::new(), root.object.freeze());
        while frozen.write(&mut image, usize::MAX) {}
        let meta = Meta { flags: root.object.image_flags(root.meta.flags), ..root.meta };
        self.write(space, &root.key, meta, &image)
    }

    fn write(&mut self, space: u16, key: &[u8], meta: Meta, value: &[u8]) -> Result<(), OpenError> {
        put(self.engine, self.now_ms, space, key, meta, value).map_err(write_failed)?;
        self.count(space, (key.len() + value.len()) as u64);
        Ok(())
    }

    fn count(&mut self, space: u16, bytes: u64) {
        self.report.count(space);
        self.report.bytes += bytes;
    }
}

fn is_about_key(header: &Header) -> bool {
    !matches!(header.kind, Kind::Spaces | Kind::BasePart)
}

fn write_failed(error: WriteError) -> OpenError {
    OpenError::Config(format!("writing the new store: {error}"))
}

pub(super) fn reader(layout: &Layout, segment: usize, seed: u64) -> Reader<'_> {
    let of = &layout.segments[segment];
    let window = Window::new(&*of.file, of.file_len.min(of.covered(layout.shift)));
    Reader::new(window, layout.log_id, of.start(layout.shift), seed)
}

/// Which of `parts` equal parts of all hashes this one belongs to.
fn part_of(hash: u128, parts: u64) -> u64 {
    (((hash >> 64) * u128::from(parts)) >> 64) as u64
}

/// Keeps the entry with the highest sequence number for each hash.
fn keep_newest(entries: &mut Vec<Entry>) {
    entries.sort_unstable_by(|a, b| a.hash.cmp(&b.hash).then(b.order.cmp(&a.order)));
    entries.dedup_by_key(|entry| entry.hash);
}

/// Writes one key, retrying for as long as the engine is busy or has to read from disk.
fn put(
    engine: &Engine,
    now_ms: u64,
    space: u16,
    bytes: &[u8],
    meta: Meta,
    value: &[u8],
) -> Result<(), WriteError> {
    let mut fetched = WorkingSet::default();
    loop {
        let mut access = engine.enter(now_ms);
        let key = access.key(space, 0, bytes);
        let outcome = access.lock(&key).put(&key, meta, value);
        match outcome {
            Err(WriteError::Cold) => access.wait_keeping(&mut fetched),
            Err(WriteError::Busy) => {
                drop(access);
                chains::wait_for_space(engine.core());
            }
            outcome => return outcome,
        }
    }
}

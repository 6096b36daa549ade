//! Reads a value as it was at one of its records.
//!
//! Nothing keeps an earlier state: compaction removes the records of a chain that has a new base,
//! and pages are collected. Either happens only after a later record of the key, so a reader that
//! fails can try again there.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use super::source::Source;
use crate::Lsn;
use crate::base::account::{Charge, Purpose};
use crate::engine::Engine;
use crate::format::address::{Region, region};
use crate::format::meta::Meta;
use crate::format::record::compressed::decompress;
use crate::format::record::delta::{Base, DeltaHead};
use crate::format::record::{HEADER, Header, Kind, MAX_VALUE, View};
use crate::keyspace::chains::assembly::{Assembly, ImagePart};
use crate::keyspace::object::Object;
use crate::keyspace::paged::{PageError, PageId, PageSource};
use crate::store::access::{Entry, PinnedObject};
use crate::store::core::{Core, ReaderHold};
use crate::store::pages::{CopiedPages, PageReader};

/// Reads earlier states of values. It waits for the disk.
pub struct Past<'a> {
    core: &'a Arc<Core>,
    source: Source<'a>,
    has_met_outage: Cell<bool>,
    /// For the longest value so far.
    memory: RefCell<Charge>,
}

/// Reads pages for a [`Past`].
struct Pages<'p> {
    pages: CopiedPages<'p>,
    past: &'p Past<'p>,
}

impl PageSource for Pages<'_> {
    fn read(&mut self, id: PageId) -> Result<&[u8], PageError> {
        self.pages.read(id).inspect_err(|error| self.past.note(error))
    }

    fn read_ahead(&mut self, _: &mut dyn Iterator<Item = PageId>) {}
}

struct Record {
    header: Header,
    key: Vec<u8>,
    value: Vec<u8>,
}

/// The records of a value, in the order in which they are applied.
#[derive(PartialEq, Eq)]
struct Members {
    parts: Vec<Lsn>,
    deltas: Vec<Lsn>,
}

/// What the newest record of a value leads to.
struct Found {
    newest: Header,
    members: Members,
    image_len: usize,
}

impl Engine {
    /// A reader of values at the records that are committed by now.
    pub fn past(&self) -> Past<'_> {
        let source = Source::new(self.core(), None, true);
        let memory = RefCell::new(Charge::new(Purpose::Transfers));
        Past { core: self.core(), source, has_met_outage: Cell::new(false), memory }
    }

    /// Keeps compaction away from this store's log from `address` on, also on a follower, until
    /// the result is dropped. Compaction disregards it rather than have writes refused.
    pub fn hold_log(&self, address: Lsn) -> ReaderHold {
        self.core().retention.hold_for_reader(address)
    }
}

impl Past<'_> {
    /// The value that the record at `address` has given to `key`. `None` if it cannot be read.
    pub fn value(&self, key: &[u8], address: Lsn) -> Option<Box<dyn Object>> {
        self.assemble(&self.find(key, address)?)
    }

    /// Whether two keys had the same value at these records, as after a rename. It reads no pages,
    /// and no large value without pages.
    pub fn is_same_value(&self, one: (&[u8], Lsn), other: (&[u8], Lsn)) -> bool {
        let image = |found: &Found| {
            let meta = Some(Meta::of(&found.newest)).filter(|meta| self.core.is_root(*meta))?;
            Some((meta, Entry::of_object(meta, &*self.assemble(found)?, 0).image().into_owned()))
        };
        let found = self.find(one.0, one.1).zip(self.find(other.0, other.1));
        found.is_some_and(|(one, other)| {
            one.members == other.members || image(&one).is_some_and(|it| Some(it) == image(&other))
        })
    }

    /// On a leader, keeps those of the object's pages that still exist.
    pub fn pin(&self, meta: Meta, object: &dyn Object) -> Option<PinnedObject> {
        PinnedObject::of(self.core, meta, object)
    }

    /// A reader of pages that keeps no memory from being freed.
    pub fn pages(&self) -> impl PageSource {
        Pages { pages: CopiedPages::new(self.core), past: self }
    }

    /// Whether a read since the last call has failed only because the cloud tier is unavailable,
    /// or for lack of memory.
    pub fn take_outage(&self) -> bool {
        self.has_met_outage.take()
    }

    fn note(&self, error: &PageError) {
        if matches!(error, PageError::Unavailable) {
            self.has_met_outage.set(true);
        }
    }

    /// Takes the memory for a record or an image of this length, and for its object.
    fn reserve(&self, len: u64) -> Option<()> {
        let account = self.core.residency.account();
        let reserved =
            self.memory.borrow_mut().reserve(account, 2 * len, &|| self.core.is_closed());
        reserved.inspect_err(|_| self.has_met_outage.set(true)).ok()
    }

    fn find(&self, key: &[u8], mut address: Lsn) -> Option<Found> {
        let read = |address| self.read(address).filter(|record| record.key == key);
        let mut record = read(address)?;
        let newest = record.header;
        let mut deltas = Vec::new();
        while record.header.kind == Kind::Delta {
            deltas.push(address);
            address = DeltaHead::decode(&record.value)?.0.previous.address();
            record = read(address).filter(|it| it.header.sequence < record.header.sequence)?;
        }
        let (parts, image_len) = match record.header.kind {
            Kind::Put | Kind::PutCompressed => (vec![address], record.value.len()),
            Kind::Base | Kind::Shared => {
                let base = Base::decode(&record.value)?;
                deltas.extend(base.carried.iter().rev().map(|it| it.address()));
                (base.parts.iter().map(|it| it.address()).collect(), base.image_len as usize)
            }
            _ => return None,
        };
        deltas.reverse();
        Some(Found { newest, members: Members { parts, deltas }, image_len })
    }

    fn assemble(&self, found: &Found) -> Option<Box<dyn Object>> {
        let Members { parts, deltas } = &found.members;
        let read = |address: &Lsn| {
            self.read(*address).filter(|it| it.header.sequence <= found.newest.sequence)
        };
        self.reserve(found.image_len as u64)?;
        let mut assembly = Assembly::default();
        for (at, address) in parts.iter().enumerate() {
            let record = read(address)?;
            let part = ImagePart {
                meta: Meta::of(&record.header),
                is_first: at == 0,
                is_last: at + 1 == parts.len(),
                image_len: found.image_len,
            };
            assembly.add_part(self.core.collections.codec(), part, &record.value).ok()?;
        }
        for address in deltas {
            assembly.add_delta(&read(address)?.value).ok()?;
        }
        assembly.finish().ok()
    }

    fn read(&self, address: Lsn) -> Option<Record> {
        let mut bytes = Vec::new();
        match region(address) {
            Region::Log => {
                self.source.read(address, HEADER as u64, false, &mut bytes).ok()?;
                let len = Header::decode(bytes.first_chunk()?)?.total_len();
                self.reserve(len)?;
                self.source.read(address, len, false, &mut bytes).ok()?;
            }
            Region::Merged => {
                let record = PageReader::read_record(self.core, address);
                bytes = record.inspect_err(|error| self.note(error)).ok()??;
            }
            _ => return None,
        }
        let View { header, key, value, .. } = View::read(&bytes, address).ok()?;
        let key = key.to_vec();
        if header.kind == Kind::PutCompressed {
            return Some(Record { header, key, value: decompress(value, MAX_VALUE).ok()? });
        }
        bytes.drain(..HEADER + key.len());
        bytes.truncate(header.value_len as usize);
        Some(Record { header, key, value: bytes })
    }
}

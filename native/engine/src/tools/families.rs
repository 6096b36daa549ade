//! The pages and holders that a store has not deleted. They say what a value consisted of when its
//! root cannot be read.

use ferric_runtime::random::HashMap;

use super::inspect::Inspection;
use super::layout::Layout;
use super::salvage::reader;
use crate::format::record::delta::Member;
use crate::format::record::{HEADER, Header, Kind};
use crate::format::segment_reader::IntactRecord;
use crate::format::spaces::PAGES;
use crate::store::pages::keys::{self, Parsed};

/// A page that has an intact record.
#[derive(Clone, Copy)]
pub(super) struct LivePage {
    pub number: u64,
    pub record: Member,
    sequence: u64,
}

/// Takes about 100 bytes of memory per page.
#[derive(Default)]
pub(super) struct Families {
    /// The pages of each family, in the order in which they were written.
    pages: HashMap<u64, Vec<LivePage>>,
    /// The families that keys of each name may refer to.
    holders: HashMap<Vec<u8>, Vec<u64>>,
}

impl Families {
    /// Reads the store once.
    pub(super) fn find(inspection: &Inspection, layout: &Layout) -> Families {
        let mut newest: HashMap<u128, (Header, usize, u64)> = HashMap::default();
        for (segment, runs) in inspection.runs.iter().enumerate() {
            let mut reader = reader(layout, segment, inspection.seed);
            let mut note = |offset, seen: &IntactRecord| {
                let is_newer = |old: &(Header, _, _)| seen.header.sequence > old.0.sequence;
                if seen.header.space == PAGES && newest.get(&seen.hash).is_none_or(is_newer) {
                    newest.insert(seen.hash, (seen.header, segment, offset));
                }
            };
            // The pass that copies the keys counts what has become unreadable since the inspection.
            runs.iter().for_each(|run| _ = reader.revisit(run, &mut note));
        }
        let mut families = Families::default();
        for (header, segment, offset) in newest.into_values() {
            let (segment, mut key) = (&layout.segments[segment], vec![0; header.key_len as usize]);
            if header.kind != Kind::Delete
                && segment.file.read_exact_at(&mut key, offset + HEADER as u64).is_ok()
            {
                families.add(&key, &header, segment.start(layout.shift) + offset);
            }
        }
        families.pages.values_mut().for_each(|pages| pages.sort_unstable_by_key(|it| it.sequence));
        families
    }

    fn add(&mut self, key: &[u8], header: &Header, address: u64) {
        match keys::parse(key) {
            Some(Parsed::Page(id)) => {
                let record = Member::new(address, header.total_len());
                let page = LivePage { number: id.number, record, sequence: header.sequence };
                self.pages.entry(id.family).or_default().push(page);
            }
            Some(Parsed::Holder(family)) => {
                self.holders.entry(keys::name_in(key).to_vec()).or_default().push(family);
            }
            None => {}
        }
    }

    /// Whether a key of this name may have pages.
    pub(super) fn has_holder(&self, name: &[u8]) -> bool {
        self.holders.contains_key(name)
    }

    /// The most recently written family of this name that `is_free` accepts.
    pub(super) fn newest_of(&self, name: &[u8], is_free: impl Fn(u64) -> bool) -> Option<u64> {
        let free = self.holders.get(name)?.iter().copied().filter(|&family| is_free(family));
        free.max_by_key(|&family| self.pages(family).last().map(|page| page.sequence))
    }

    pub(super) fn pages(&self, family: u64) -> &[LivePage] {
        self.pages.get(&family).map_or(&[], Vec::as_slice)
    }
}

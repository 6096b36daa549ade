//! Finds the hashes with expiring fields that the registry lacks, by reading the names of all keys
//! in the background.
//!
//! That takes long in a large store, and most stores have no such hash. So a scan that finds none
//! leaves a *marker* in the reserved key space, which spares later leaders the scan. The first hash
//! that is registered removes it.

use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::{Access, Key, Op, ReadError};
use ferric_values::string;

use super::{FieldExpiry, has_field_expiry};
use crate::fault::Fault;
use crate::slot;

const MARKER: &[u8] = b"no-expiring-fields";
/// A store with fewer keys gets no marker, because it is scanned quickly.
pub const MIN_MARKED_KEYS: u64 = 50_000;
const BATCH_KEYS: usize = 256;
/// The scan pauses while this many hashes have yet to be read from disk.
const MAX_UNREAD_HASHES: usize = 4096;
/// After a scan, hashes that did not fit into the registry are looked for after this time.
const REPEAT_MS: u64 = 600_000;

/// The key spaces of a store.
#[derive(Clone, Copy)]
pub struct Layout {
    /// The number of index shards.
    pub shards: u16,
    /// The number of databases.
    pub databases: u16,
    /// The number of the reserved key space.
    pub reserved_space: u16,
}

#[derive(Default)]
pub(super) struct Scan {
    /// The database and the cursor at which it continues, if one is running.
    next: Option<(u16, u64)>,
    visited_keys: u64,
    /// Whether the store has the marker, once that is known.
    is_marked: Option<bool>,
    ended_ms: u64,
}

impl FieldExpiry {
    /// Call it when the store may have hashes that are not registered. Takes no lock.
    pub fn request_scan(&self) {
        self.is_scan_requested.store(true, Relaxed);
    }

    /// Scans some keys, on a thread that may wait for the disk. False if nothing is left to do for
    /// now.
    pub fn scan_some(&self, access: &mut Access<'_>, layout: Layout) -> bool {
        let mut scan = self.scan.lock();
        let is_repeated = scan.next.is_none()
            && access.now_ms().abs_diff(scan.ended_ms) > REPEAT_MS
            && std::mem::take(&mut self.notes.lock().is_incomplete);
        if self.is_scan_requested.swap(false, Relaxed) || is_repeated {
            *scan = Scan { next: Some((0, 0)), ..Scan::default() };
        }
        // Whatever has failed is tried again by the next call.
        self.advance(&mut scan, access, layout).unwrap_or_else(|_| {
            access.fetch_missing_in_background();
            false
        })
    }

    fn advance(
        &self,
        scan: &mut Scan,
        access: &mut Access<'_>,
        layout: Layout,
    ) -> Result<bool, Fault> {
        let shard = slot::shard_of(MARKER, layout.shards);
        let marker = access.key(layout.reserved_space, shard, MARKER);
        let is_marked = scan.is_marked.map_or_else(|| exists(access, &marker), Ok)?;
        scan.is_marked = Some(is_marked);
        if is_marked && self.is_used.load(Relaxed) {
            access.acquire(&marker)?.write(&[Op::Delete { key: marker }])?;
            // An earlier release may have added hashes and left the marker.
            *scan = Scan { next: Some((0, 0)), is_marked: Some(false), ..Scan::default() };
        } else if is_marked {
            return Ok(false);
        }
        let Some((database, cursor)) = scan.next else { return Ok(false) };
        if access.is_expiry_held()
            || !access.is_clock_steady()
            || self.notes.lock().unread.len() >= MAX_UNREAD_HASHES
        {
            return Ok(false);
        }
        if database < layout.databases {
            let cursor = access.scan_names(database, cursor, BATCH_KEYS, &mut |key, meta| {
                scan.visited_keys += 1;
                if has_field_expiry(meta) {
                    self.note_unread((database, key.into()));
                }
            })?;
            scan.next = Some((database + u16::from(cursor == 0), cursor));
            return Ok(true);
        }
        (scan.next, scan.ended_ms) = (None, access.now_ms());
        if scan.visited_keys >= MIN_MARKED_KEYS && !self.is_used.load(Relaxed) {
            let put = Op::Put { key: marker, meta: string::meta(0), value: b"" };
            access.acquire(&marker)?.write(&[put])?;
            scan.is_marked = Some(true);
        }
        Ok(false)
    }
}

/// A corrupt marker counts as missing.
fn exists(access: &mut Access<'_>, marker: &Key<'_>) -> Result<bool, Fault> {
    let mut found = access.value_info(marker);
    if matches!(found, Err(ReadError::Cold)) {
        access.wait_for_missing(0);
        found = access.value_info(marker);
    }
    match found {
        Err(ReadError::Damaged) => Ok(false),
        found => Ok(found?.is_some()),
    }
}

//! Maps an address to its memory, or to its location on disk.
//!
//! Readers look addresses up without a lock, under an epoch (crossbeam-epoch). A segment's replaced
//! or dropped memory is freed only when no reader can still be using it.
//!
//! A segment's number is the address of its first byte divided by the segment size. So the number
//! of a merged segment is its id, with the region in the high bits.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicPtr, Ordering};

use crossbeam_epoch::{self as epoch, Atomic, Guard, Owned};
use ferric_io::{File, Mapping};
use ferric_runtime::sync::Mutex;

use super::buffer::{Buffer, page_size};
use crate::base::deferred_free::DeferredFree;
use crate::format::address::{Region, position, region};
use crate::format::record::summary::Summary;
use crate::format::record::{HEADER, Header};
use crate::log::remote_file::{RemoteFile, stored_len};

/// The memory of an open segment is released in granules, 2^5 to a segment. With the default
/// segment size a granule is a huge page.
const GRANULES_SHIFT: u32 = 5;

/// The memory that a segment is read from.
pub(crate) enum Memory {
    /// An anonymous buffer.
    Buffer(Buffer),
    /// A sealed file that was mapped when the store was opened. Its pages may have to be read
    /// again.
    Mapped(Mapping),
}

impl Memory {
    fn base(&self) -> *mut u8 {
        match self {
            Memory::Buffer(buffer) => buffer.base(),
            Memory::Mapped(mapping) => mapping.as_slice().as_ptr().cast_mut(),
        }
    }

    /// The bytes, if they are those of a sealed file.
    pub(crate) fn mapped(&self) -> Option<&[u8]> {
        match self {
            Memory::Buffer(_) => None,
            Memory::Mapped(mapping) => Some(mapping.as_slice()),
        }
    }

    fn len(&self) -> usize {
        match self {
            Memory::Buffer(buffer) => buffer.len(),
            Memory::Mapped(mapping) => mapping.as_slice().len(),
        }
    }

    /// All bytes.
    ///
    /// # Safety
    /// The segment is sealed, so they are no longer written.
    pub(crate) unsafe fn bytes(&self) -> &[u8] {
        // SAFETY: the memory is valid for its length and lives as long as `self`; that its bytes do
        // not change is the caller's promise.
        unsafe { std::slice::from_raw_parts(self.base(), self.len()) }
    }
}

/// The file location of an address.
pub(crate) struct FileLocation {
    pub file: Arc<dyn File>,
    /// Offset in the file, bytes.
    pub offset: u64,
    /// Where the file's data ends; nothing is read from there on.
    pub end: u64,
}

/// A segment's memory, file and state.
struct Segment {
    /// Number of segment sizes it covers; more than 1 only for one huge group.
    span: u32,
    /// `None` when it is on disk only.
    memory: Option<Arc<Memory>>,
    /// Bytes at its beginning that are on disk only although the rest is in memory.
    released: u64,
    /// Its file, once there is one.
    file: Option<Arc<dyn File>>,
    /// Known once it is sealed and has been read through.
    summary: Option<Summary>,
    /// The segment has corruption, so its records are fetched and verified one by one.
    damaged: bool,
    /// Records that were recently fetched from it; counted only for the cloud tier.
    reads: u64,
}

impl Segment {
    fn state(&self, number: u64) -> SegmentState {
        SegmentState {
            number,
            span: self.span,
            in_memory: self.memory.is_some(),
            mapped: matches!(self.memory.as_deref(), Some(Memory::Mapped(_))),
            released: self.released,
            has_file: self.file.is_some(),
            summary: self.summary,
            damaged: self.damaged,
            is_remote: self.file.as_deref().and_then(RemoteFile::of).is_some(),
            reads: self.reads,
        }
    }
}

/// A snapshot of a segment's state.
#[derive(Clone, Debug)]
pub(crate) struct SegmentState {
    pub number: u64,
    pub span: u32,
    pub in_memory: bool,
    /// Served from its mapped file, as recovery left it, until there is a copy.
    pub mapped: bool,
    /// Bytes at its beginning that are on disk only although the rest is in memory.
    pub released: u64,
    pub has_file: bool,
    pub summary: Option<Summary>,
    pub damaged: bool,
    /// Its frames are only in the cloud tier.
    pub is_remote: bool,
    pub reads: u64,
}

impl SegmentState {
    pub(crate) fn is_all_in_memory(&self) -> bool {
        self.in_memory && !self.mapped && self.released == 0
    }
}

/// Base addresses of the granules of one region, by position.
type Bases = Box<[AtomicPtr<u8>]>;

/// All segments.
pub(crate) struct Segments {
    shift: u32,
    granule_shift: u32,
    /// Base address of each granule's memory, for the log and for merged segments; null when it is
    /// not in memory.
    bases: [Atomic<Bases>; 2],
    list: Mutex<BTreeMap<u64, Segment>>,
}

/// Counts of log and merged segments, bytes of their buffers and mappings, and the count of those
/// that are on disk only.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub segments: u64,
    pub merged: u64,
    pub buffer_bytes: u64,
    pub mapped_bytes: u64,
    pub cold: u64,
}

impl Segments {
    /// Reads the header of the record at `address` from disk, without verifying it.
    pub(crate) fn header_at(&self, address: u64) -> Option<Header> {
        let place = self.on_disk(address)?;
        if let Some(remote) = RemoteFile::of(&*place.file) {
            // The highest sequence is the one to which the fewest expiry marks apply.
            let sequence = self.state(self.number_of(address)?)?.summary?.max_sequence;
            return remote.head(place.offset).map(|(header, _)| Header { sequence, ..header });
        }
        let mut bytes = [0; HEADER];
        place.file.read_exact_at(&mut bytes, place.offset).ok()?;
        Header::decode(&bytes)
    }

    pub(crate) fn new(shift: u32) -> Segments {
        let bases = || (0..64).map(|_| AtomicPtr::default()).collect::<Bases>();
        let bases = [Atomic::new(bases()), Atomic::new(bases())];
        // Less than a page cannot be given back.
        let granule_shift =
            shift.saturating_sub(GRANULES_SHIFT).max(page_size().ilog2()).min(shift);
        Segments { shift, granule_shift, bases, list: Mutex::new(BTreeMap::new()) }
    }

    /// Size of a segment in bytes.
    pub(crate) fn size(&self) -> u64 {
        1 << self.shift
    }

    /// The unit in which [`Segments::release`] works, in bytes.
    pub(crate) fn granule(&self) -> u64 {
        1 << self.granule_shift
    }

    /// First address of a segment.
    pub(crate) fn start(&self, number: u64) -> u64 {
        number << self.shift
    }

    /// The memory behind `address`, valid while `guard` lives; `None` when it is on disk only.
    ///
    /// The address must be that of a record (or of a frame or segment header) of the log or of a
    /// merged segment; then everything up to the end of that record can be reached from the
    /// pointer.
    #[inline(always)]
    pub(crate) fn at(&self, address: u64, guard: &Guard) -> Option<*mut u8> {
        let bases = self.bases_of(address, guard);
        let granule = (position(address) >> self.granule_shift) as usize;
        let base = bases.get(granule)?.load(Ordering::Acquire);
        let offset = (address & ((1 << self.granule_shift) - 1)) as usize;
        (!base.is_null()).then(|| base.wrapping_add(offset))
    }

    #[inline]
    fn bases_of<'g>(&self, address: u64, guard: &'g Guard) -> &'g Bases {
        let bases =
            self.bases[usize::from(region(address) != Region::Log)].load(Ordering::Acquire, guard);
        // SAFETY: `bases` is never null (set in `new`, only ever replaced by a longer array), and
        // the old array is destroyed through the epoch, so it outlives `guard`.
        unsafe { bases.deref() }
    }

    /// Adds a segment. It replaces one with the same number, which must be unused, so that no
    /// reader can have a pointer into it.
    pub(crate) fn add(
        &self,
        number: u64,
        span: u32,
        memory: Option<Memory>,
        file: Option<Arc<dyn File>>,
    ) {
        let mut list = self.list.lock();
        let guard = epoch::pin();
        self.reserve(self.start(number + u64::from(span)), &guard);
        let memory = memory.map(Arc::new);
        let segment =
            Segment { span, memory, released: 0, file, summary: None, damaged: false, reads: 0 };
        self.publish(number, &segment, &guard);
        list.insert(number, segment);
    }

    /// Sets a segment's file, or another handle for the same file.
    pub(crate) fn set_file(&self, number: u64, file: Arc<dyn File>) {
        let mut list = self.list.lock();
        let old = list.get_mut(&number).and_then(|segment| segment.file.replace(file));
        drop(list);
        // Outside the lock, because this may close the file.
        drop(old);
    }

    /// Records the summary of a sealed segment.
    pub(crate) fn set_summary(&self, number: u64, summary: Summary) {
        if let Some(segment) = self.list.lock().get_mut(&number) {
            segment.summary = Some(summary);
        }
    }

    /// Marks a segment as corrupt, so that it is not served from memory.
    pub(crate) fn set_corrupt(&self, number: u64) {
        if let Some(segment) = self.list.lock().get_mut(&number) {
            segment.damaged = true;
        }
    }

    /// The file of a segment, once it has one.
    pub(crate) fn file(&self, number: u64) -> Option<Arc<dyn File>> {
        self.list.lock().get(&number).and_then(|segment| segment.file.clone())
    }

    /// The number of the segment that has `address`.
    pub(crate) fn number_of(&self, address: u64) -> Option<u64> {
        let list = self.list.lock();
        let (&number, segment) = list.range(..=address >> self.shift).next_back()?;
        (address >> self.shift < number + u64::from(segment.span)).then_some(number)
    }

    /// The number of the first segment that begins at or after `address`.
    pub(crate) fn first_from(&self, address: u64) -> Option<u64> {
        self.list.lock().range(address.div_ceil(self.size())..).next().map(|(&number, _)| number)
    }

    /// Where on disk the bytes at `address` are, if their segment is present and has a file.
    pub(crate) fn on_disk(&self, address: u64) -> Option<FileLocation> {
        let list = self.list.lock();
        let (&number, segment) = list.range(..=address >> self.shift).next_back()?;
        let offset = address - self.start(number);
        let end = u64::from(segment.span) << self.shift;
        let file = segment.file.clone()?;
        (offset < end).then_some(FileLocation { file, offset, end })
    }

    /// All segments by number.
    pub(crate) fn states(&self) -> Vec<SegmentState> {
        let list = self.list.lock();
        list.iter().map(|(&number, segment)| segment.state(number)).collect()
    }

    /// One segment, if it is there.
    pub(crate) fn state(&self, number: u64) -> Option<SegmentState> {
        self.list.lock().get(&number).map(|segment| segment.state(number))
    }

    /// The segment that has `address`, or else the first one after it.
    pub(crate) fn at_or_after(&self, address: u64) -> Option<SegmentState> {
        let from = self.number_of(address).unwrap_or(address >> self.shift);
        self.list.lock().range(from..).next().map(|(&number, segment)| segment.state(number))
    }

    /// The segments that have files, and those files.
    pub(crate) fn with_files(&self) -> Vec<(SegmentState, Arc<dyn File>)> {
        let list = self.list.lock();
        list.iter().filter_map(|(&at, it)| Some((it.state(at), it.file.clone()?))).collect()
    }

    /// Counts a read from the segment with this address.
    pub(crate) fn count_read(&self, address: u64) {
        if let Some((_, segment)) = self.list.lock().range_mut(..=address >> self.shift).next_back()
        {
            segment.reads += 1;
        }
    }

    /// Decays the read counts.
    pub(crate) fn halve_reads(&self) {
        self.list.lock().values_mut().for_each(|segment| segment.reads /= 2);
    }

    /// Size of all segment files on the local disk.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let files: Vec<Arc<dyn File>> =
            self.list.lock().values().filter_map(|segment| segment.file.clone()).collect();
        files.iter().filter_map(|file| stored_len(&**file).ok()).sum()
    }

    /// The memory of a segment, kept alive by the result.
    pub(crate) fn memory(&self, number: u64) -> Option<Arc<Memory>> {
        self.list.lock().get(&number).and_then(|segment| segment.memory.clone())
    }

    /// Like `memory`, if none of it has been released. Memory that is released later lives as long
    /// as the guard.
    pub(crate) fn whole_memory(&self, number: u64, _: &Guard) -> Option<Arc<Memory>> {
        self.list.lock().get(&number).filter(|segment| segment.released == 0)?.memory.clone()
    }

    /// Serves a sealed segment from `memory` from now on, or from disk only. The old memory goes to
    /// `deferred_free` when no reader can be using it any more.
    pub(crate) fn replace(
        &self,
        number: u64,
        memory: Option<Memory>,
        deferred_free: &DeferredFree,
    ) {
        let mut list = self.list.lock();
        let Some(segment) = list.get_mut(&number) else { return };
        let guard = epoch::pin();
        let old = std::mem::replace(&mut segment.memory, memory.map(Arc::new));
        segment.released = 0;
        self.publish(number, segment, &guard);
        drop(list);
        retire(old, guard, deferred_free);
    }

    /// Releases the memory of whole granules below `end`, in a segment that may still be open. They
    /// must already be on disk.
    pub(crate) fn release(&self, number: u64, end: u64, deferred_free: &DeferredFree) {
        let mut list = self.list.lock();
        let Some(segment) = list.get_mut(&number) else { return };
        let Some(memory) = segment.memory.clone() else { return };
        let len = end.saturating_sub(self.start(number)).min(u64::from(segment.span) << self.shift);
        let len = len >> self.granule_shift << self.granule_shift;
        if !matches!(*memory, Memory::Buffer(_)) || len <= segment.released {
            return;
        }
        let range = segment.released as usize..len as usize;
        segment.released = len;
        let guard = epoch::pin();
        self.publish(number, segment, &guard);
        drop(list);
        retire(Some(Arc::new(Released { memory, range })), guard, deferred_free);
    }

    /// Forgets a segment to which nothing refers any more, and returns its file.
    pub(crate) fn remove(
        &self,
        number: u64,
        deferred_free: &DeferredFree,
    ) -> Option<Arc<dyn File>> {
        let mut list = self.list.lock();
        let mut segment = list.remove(&number)?;
        let guard = epoch::pin();
        let old = segment.memory.take();
        self.publish(number, &segment, &guard);
        drop(list);
        retire(old, guard, deferred_free);
        segment.file
    }

    /// The segments' usage while the log ends at `tail`: pages after it were never touched.
    pub(crate) fn usage(&self, tail: u64) -> Usage {
        let list = self.list.lock();
        let mut usage = Usage::default();
        for (&number, segment) in list.iter() {
            match region(self.start(number)) {
                Region::Log => usage.segments += 1,
                _ => usage.merged += 1,
            }
            match segment.memory.as_deref() {
                Some(Memory::Buffer(buffer)) => {
                    let start = self.start(number);
                    let end = match (region(start), segment.summary) {
                        (_, Some(summary)) => summary.end,
                        (Region::Log, None) => tail,
                        (_, None) => u64::MAX,
                    };
                    let touched = end.saturating_sub(start).min(buffer.len() as u64);
                    usage.buffer_bytes += touched.saturating_sub(segment.released);
                }
                Some(Memory::Mapped(mapping)) => {
                    usage.mapped_bytes += mapping.as_slice().len() as u64;
                }
                None => usage.cold += 1,
            }
        }
        usage
    }

    /// Makes the array of the region long enough for addresses below `end`.
    fn reserve(&self, end: u64, guard: &Guard) {
        let bases = &self.bases[usize::from(region(end) != Region::Log)];
        let end = (position(end) >> self.granule_shift) as usize;
        let shared = bases.load(Ordering::Acquire, guard);
        // SAFETY: as in `bases_of`.
        let present = unsafe { shared.deref() };
        if end <= present.len() {
            return;
        }
        let longer: Bases = (0..end.next_power_of_two())
            .map(|at| match present.get(at) {
                Some(base) => AtomicPtr::new(base.load(Ordering::Relaxed)),
                None => AtomicPtr::default(),
            })
            .collect();
        bases.store(Owned::new(longer), Ordering::Release);
        // SAFETY: the array is no longer reachable from `bases`, and only `self.list`'s holder
        // replaces it, so it is retired once; readers that have it are pinned.
        unsafe { guard.defer_destroy(shared) };
    }

    fn publish(&self, number: u64, segment: &Segment, guard: &Guard) {
        let bases = self.bases_of(self.start(number), guard);
        let first = (position(self.start(number)) >> self.granule_shift) as usize;
        let memory = segment.memory.as_deref().map(|memory| (memory.base(), memory.len()));
        for step in 0..(segment.span as usize) << (self.shift - self.granule_shift) {
            let offset = step << self.granule_shift;
            // A mapping may end before the last granule it covers begins.
            let base = match memory {
                Some((base, len)) if offset < len && offset >= segment.released as usize => {
                    base.wrapping_add(offset)
                }
                _ => std::ptr::null_mut(),
            };
            bases[first + step].store(base, Ordering::Release);
        }
    }
}

/// A part of a buffer that is not read any more; gives its memory back when it is dropped.
struct Released {
    memory: Arc<Memory>,
    range: Range<usize>,
}

impl Drop for Released {
    fn drop(&mut self) {
        if let Memory::Buffer(buffer) = &*self.memory {
            // SAFETY: readers cannot find the range since it was released, and those that had found
            // it are gone (rule 3). It is durable, so the committer no longer accesses it.
            unsafe { buffer.give_back(self.range.clone()) };
        }
    }
}

/// Frees memory when no reader can be using it, on the thread that drains the deferred free queue.
pub(super) fn retire<T: Send + Sync + 'static>(
    old: Option<Arc<T>>,
    guard: Guard,
    deferred_free: &DeferredFree,
) {
    let Some(old) = old else { return };
    let deferred_free = deferred_free.clone();
    guard.defer(move || deferred_free.put(old));
    guard.flush();
}

impl Drop for Segments {
    fn drop(&mut self) {
        for bases in &self.bases {
            // SAFETY: `&mut self` means that the array has no readers, and this value alone owns
            // it.
            unsafe {
                let bases = bases.load(Ordering::Relaxed, epoch::unprotected());
                drop(bases.into_owned());
            }
        }
    }
}

/// How much a segment is read. Reads from memory are not counted, so a segment there ranks first.
pub(crate) fn heat(state: &SegmentState) -> u64 {
    if state.in_memory { u64::MAX } else { state.reads }
}

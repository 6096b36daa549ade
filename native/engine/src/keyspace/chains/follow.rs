//! Following a chain from its newest record to its base.
//!
//! A chain in memory lists its records. For a chain on disk only the newest record is known, and
//! each record refers to the earlier ones. Many chains are followed at once: their next records are
//! read in address order, and neighbours in one read.

use super::Records;
use crate::format::record::delta::{Base, DeltaHead, Deltas, LEAD_LEN, Member};
use crate::format::record::{HEADER, Header, Kind, View, u32_at};
use crate::log::FileLocation;
use crate::log::remote_file::RemoteFile;

/// Size of the first read of a record. It covers a typical delta, and all that is needed of an
/// image.
const FIRST_READ: u64 = 4 << 10;
/// Neighbouring records are read together if at most `MAX_GAP` bytes apart, up to `MAX_READ` bytes.
const MAX_GAP: u64 = 16 << 10;
const MAX_READ: u64 = 512 << 10;

/// The newest record of a chain.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Start {
    pub newest: Member,
    /// Generation of the key space.
    pub space: u32,
}

/// A chain as its records describe it. Its parts and carried deltas have not been checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FollowedChain {
    pub key: Box<[u8]>,
    /// Header of the newest record.
    pub header: Header,
    pub records: Records,
    /// The newest record is a delta with one empty change.
    pub ends_in_meta: bool,
}

/// Why a chain cannot be followed.
#[derive(Clone, Debug)]
pub(crate) struct Broken {
    /// Address of the missing record.
    pub address: u64,
    pub what: String,
    /// The store has no segment there.
    pub gone: bool,
    /// Key and header of the newest record, if that is intact.
    pub newest: Option<(Box<[u8]>, Header)>,
    /// The records before the missing one, from the newest on.
    pub members: Vec<Member>,
}

impl Broken {
    /// Whether the value is incomplete because it has expired. Compaction removes the records of an
    /// expired chain segment by segment, not always the newest first. Nothing else removes a
    /// segment that a chain uses.
    pub(crate) fn has_expired(&self, now_ms: u64) -> bool {
        let end = self.newest.as_ref().map(|(_, header)| header.end());
        end.is_some_and(|end| end.at_ms != 0 && (self.gone || end.is_over(now_ms)))
    }
}

/// Follows chains, using `locate` to find out where an address is on disk. The results are in the
/// order of `starts`.
pub(crate) fn follow(
    starts: &[Start],
    locate: &dyn Fn(u64) -> Option<FileLocation>,
) -> Vec<Result<FollowedChain, Broken>> {
    let mut walks: Vec<Walk> = starts.iter().map(|start| Walk::new(*start)).collect();
    loop {
        let open = walks.iter().zip(0..).filter(|(walk, _)| walk.outcome.is_none());
        let wanted = open.map(|(walk, at)| PendingRead {
            at: walk.next.address(),
            len: walk.wants,
            walk: at,
        });
        let mut wanted: Vec<PendingRead> = wanted.collect();
        if wanted.is_empty() {
            return walks.into_iter().filter_map(|walk| walk.outcome).collect();
        }
        wanted.sort_unstable();
        let mut rest = &wanted[..];
        while let Some(first) = rest.first() {
            let Some(place) = locate(first.at) else {
                walks[first.walk].stop("no segment at this address".into(), true);
                rest = &rest[1..];
                continue;
            };
            let together = neighbours(rest, first.at + place.end.saturating_sub(place.offset));
            read(&place, &rest[..together], &mut walks);
            rest = &rest[together..];
        }
    }
}

/// The first part or delta of a chain that is not at its address, and the reason. Checks only the
/// records' headers and keys.
pub(crate) fn missing(
    followed: &FollowedChain,
    locate: &dyn Fn(u64) -> Option<FileLocation>,
) -> Option<(u64, String)> {
    let (records, key) = (&followed.records, &*followed.key);
    let parts = records.base_and_parts().iter().skip(1).map(|part| (part, Kind::BasePart));
    let deltas = records.deltas().iter().map(|delta| (delta, Kind::Delta));
    let is_there = |member: &Member, kind: Kind| {
        let place = locate(member.address()).ok_or("no segment at this address")?;
        let mut bytes = vec![0; HEADER + key.len()];
        match remote_head(&place, 0) {
            Some(head) => bytes.iter_mut().zip(head).for_each(|(to, byte)| *to = byte),
            None => {
                place.file.read_exact_at(&mut bytes, place.offset).map_err(|it| it.to_string())?
            }
        }
        let head = bytes.first_chunk::<HEADER>().and_then(Header::decode);
        let header = head.ok_or("no record at this address")?;
        let of_key = header.space == followed.header.space && bytes[HEADER..] == *key;
        // A part shared from another key may be a whole image.
        let is_kind = |shared| match header.kind {
            Kind::Put | Kind::PutCompressed => shared && kind == Kind::BasePart,
            found => found == kind,
        };
        let shared = records.shared_members().contains(member);
        let is_it =
            (of_key || shared) && is_kind(shared) && header.total_len() < member.size_bound();
        if is_it { Ok(()) } else { Err("unexpected record at this address".to_owned()) }
    };
    parts.chain(deltas).find_map(|(member, kind)| {
        let outcome: Result<(), String> = is_there(member, kind);
        outcome.err().map(|what| (member.address(), what))
    })
}

/// The beginning of the record `ahead` bytes after `place`, if the segment is remote. Such a record
/// is an image, for which the stub has enough information.
fn remote_head(place: &FileLocation, ahead: u64) -> Option<Vec<u8>> {
    RemoteFile::of(&*place.file)?.head_bytes(place.offset + ahead)
}

/// Bytes needed of an image's record: header, key, and the length prefix of a compressed value.
fn image_head(header: &Header) -> u64 {
    (HEADER + header.key_len as usize + 4) as u64
}

/// A walk's next read: a record, or its first bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PendingRead {
    at: u64,
    len: u64,
    /// Index of the walk.
    walk: usize,
}

/// How many of the first reads are combined into one, in a segment that ends at `limit`.
fn neighbours(wanted: &[PendingRead], limit: u64) -> usize {
    let start = wanted[0].at;
    let mut end = start + wanted[0].len;
    let near = |next: &&PendingRead| {
        let joined = end.max(next.at + next.len);
        let fits = next.at < limit && next.at <= end + MAX_GAP && joined - start <= MAX_READ;
        end = if fits { joined } else { end };
        fits
    };
    1 + wanted[1..].iter().take_while(near).count()
}

/// Performs the reads, the first of which begins at `place`, and advances their walks.
fn read(place: &FileLocation, wanted: &[PendingRead], walks: &mut [Walk]) {
    let start = wanted[0].at;
    let heads: Option<Vec<_>> =
        wanted.iter().map(|one| remote_head(place, one.at - start)).collect();
    if let Some(heads) = heads {
        return wanted.iter().zip(heads).for_each(|(one, head)| walks[one.walk].feed(&head));
    }
    let end = wanted.iter().map(|one| one.at + one.len).max().unwrap_or(start);
    // A file may end before the range of its addresses does.
    let limit = place.file.len().map_or(place.end, |len| place.end.min(len));
    let mut bytes = vec![0; (end - start).min(limit.saturating_sub(place.offset)) as usize];
    let outcome = place.file.read_exact_at(&mut bytes, place.offset);
    for one in wanted {
        let from = (one.at - start) as usize;
        let to = bytes.len().min(from + one.len as usize);
        match &outcome {
            Ok(()) => walks[one.walk].feed(bytes.get(from..to).unwrap_or_default()),
            Err(error) if wanted.len() == 1 => walks[one.walk].stop(error.to_string(), false),
            // Retry separately, so that one bad block does not fail its neighbours.
            Err(_) => {
                let (file, offset) = (place.file.clone(), place.offset + from as u64);
                read(&FileLocation { file, offset, end: place.end }, &[*one], walks);
            }
        }
    }
}

impl Records {
    /// The known records, at least one, of a chain that cannot be followed to its base.
    pub(crate) fn broken(members: Vec<Member>) -> Records {
        Records { members, base: 0, shared: 0, image_len: 0, deltas: Deltas::default() }
    }

    /// Adds deltas. `all` counts the changes since the base, including these.
    pub(crate) fn extend(&mut self, deltas: impl IntoIterator<Item = Member>, all: Deltas) {
        self.members.extend(deltas);
        self.deltas = all;
    }
}

/// The state of following one chain.
struct Walk {
    space: u32,
    /// The next record to read, and how many of its bytes.
    next: Member,
    wants: u64,
    /// Key and header of the newest record.
    newest: Option<(Box<[u8]>, Header)>,
    /// The deltas found so far, newest first.
    deltas: Vec<Member>,
    /// The head of the newest delta, which counts the changes since the base.
    since: Option<DeltaHead>,
    /// Sequence number of the record visited last, and how many deltas must precede it.
    sequence: u64,
    left: Option<u32>,
    outcome: Option<Result<FollowedChain, Broken>>,
}

impl Walk {
    fn new(start: Start) -> Walk {
        Walk {
            space: start.space,
            next: start.newest,
            wants: start.newest.size_bound().min(FIRST_READ),
            newest: None,
            deltas: Vec::new(),
            since: None,
            sequence: u64::MAX,
            left: None,
            outcome: None,
        }
    }

    fn stop(&mut self, what: String, gone: bool) {
        let members = std::mem::take(&mut self.deltas);
        let (address, newest) = (self.next.address(), self.newest.take());
        self.outcome = Some(Err(Broken { address, what, gone, newest, members }));
    }

    /// Continues with `bytes`, which start at the next record.
    fn feed(&mut self, bytes: &[u8]) {
        let head = bytes.first_chunk::<HEADER>().and_then(Header::decode);
        let Some(header) = head else {
            return self.stop("no record at this address".into(), false);
        };
        // For an image, only its key and length are needed.
        let is_image =
            self.newest.is_some() && matches!(header.kind, Kind::Put | Kind::PutCompressed);
        let len = header.total_len().min(self.next.size_bound());
        let needed = if is_image { len.min(image_head(&header)) } else { len };
        if needed > bytes.len() as u64 && needed > self.wants {
            self.wants = needed;
            return;
        }
        let taken = match is_image {
            true => self.image(&header, bytes),
            false => View::read(bytes, self.next.address()).and_then(|view| self.take(&view)),
        };
        if let Err(what) = taken {
            self.stop(what.into(), false);
        }
    }

    /// Whether a record with this header and key may come next.
    fn expects(&self, header: &Header, key: &[u8]) -> Result<(), &'static str> {
        let of_key = self.newest.as_ref().is_none_or(|(known, _)| **known == *key);
        if header.space != self.space || !of_key {
            return Err("the record belongs to another key");
        }
        // Copies of a record share its sequence number, but no record refers to its own copy.
        if header.sequence >= self.sequence {
            return Err("the record is newer than the one that references it");
        }
        Ok(())
    }

    fn take(&mut self, view: &View<'_>) -> Result<(), &'static str> {
        self.expects(&view.header, view.key)?;
        self.sequence = view.header.sequence;
        let newest = self.newest.is_none();
        self.newest.get_or_insert_with(|| (view.key.into(), view.header));
        match view.header.kind {
            Kind::Delta => self.delta(view.value),
            Kind::Base => self.base(view.value, Records::based),
            Kind::Shared => self.base(view.value, Records::shared),
            _ if newest => Err("the record is not the base of a chain"),
            _ => Err("the record is not part of a chain"),
        }
    }

    fn delta(&mut self, value: &[u8]) -> Result<(), &'static str> {
        let (head, _) = DeltaHead::decode(value).ok_or("malformed delta")?;
        let left = head.deltas.count.checked_sub(1).ok_or("the delta has a count of zero")?;
        if self.left.is_some_and(|left| left != head.deltas.count) {
            return Err("deltas are missing between this and the next");
        }
        let (at, previous) = (self.next.address(), head.previous.address());
        // In the log the older one is before the younger, so that every chain has an end.
        if crate::format::address::is_in_log(previous) && previous >= at {
            return Err("the delta references a later record");
        }
        self.deltas.push(self.next);
        self.since.get_or_insert(head);
        self.left = Some(left);
        self.next = head.previous;
        self.wants = head.previous.size_bound().min(FIRST_READ);
        Ok(())
    }

    /// `records` builds the chain's records from the base's list.
    fn base(
        &mut self,
        value: &[u8],
        records: fn(Member, Base) -> Records,
    ) -> Result<(), &'static str> {
        let base = Base::decode(value).ok_or("malformed base record")?;
        let at = self.next.address();
        // A record moved by compaction has an address outside the log.
        let older = |member: &Member| {
            let address = member.address();
            !crate::format::address::is_in_log(address) || address < at
        };
        if !base.parts.iter().chain(&base.carried).all(older) {
            return Err("the base references a later record");
        }
        if self.left.is_some_and(|left| left as usize != base.carried.len()) {
            return Err("deltas are missing after the base");
        }
        self.finish(records(self.next, base));
        Ok(())
    }

    /// Handles an image that is a single record. Its value is verified when it is used.
    fn image(&mut self, header: &Header, bytes: &[u8]) -> Result<(), &'static str> {
        let key = bytes.get(HEADER..HEADER + header.key_len as usize);
        let key = key.ok_or("the record belongs to another key")?;
        self.expects(header, key)?;
        if self.left.is_some_and(|left| left != 0) {
            return Err("deltas are missing after the image");
        }
        let image_len = match header.kind {
            // The value begins with its uncompressed length.
            Kind::PutCompressed => bytes
                .get(HEADER + key.len()..HEADER + key.len() + 4)
                .map(|len| u32_at(len, 0))
                .ok_or("truncated record")?,
            _ => header.value_len,
        };
        self.finish(Records::put(self.next, u64::from(image_len)));
        Ok(())
    }

    fn finish(&mut self, mut records: Records) {
        let Some((key, header)) = self.newest.take() else { return };
        if let Some(head) = self.since {
            records.extend(std::mem::take(&mut self.deltas).into_iter().rev(), head.deltas);
        }
        let ends_in_meta = header.kind == Kind::Delta && header.value_len as usize == LEAD_LEN;
        self.outcome = Some(Ok(FollowedChain { key, header, records, ends_in_meta }));
    }
}

//! Reads one key from one server, a page at a time, into a [`Summary`].
//!
//! A probe does no I/O: it encodes requests and consumes replies, so that many can share a
//! pipeline. The hashes do not depend on where pages end, nor on the order in which a server keeps
//! a set or hash.

use ferric_commands::families::dump::comparable;
use ferric_values::hyperloglog;
use xxhash_rust::xxh3::xxh3_128;

use super::reply::{Keep, Reply, chain};
use super::summary::{MISSING, Part, Summary};
use crate::client::command::{put_bulk, put_count};

/// Elements in the first page of a collection, and in any page.
const FIRST_PAGE: u64 = 128;
const MAX_PAGE: u64 = 8192;
/// Bytes in the first page of a string, and the approximate size of any later page of any value.
const FIRST_BYTES: u64 = 64 << 10;
const PAGE_BYTES: u64 = 1 << 20;
/// The longest HyperLogLog: a header, and a byte for each register in the sparse encoding.
const MAX_HYPERLOGLOG: u64 = 16 + hyperloglog::REGISTERS as u64;
/// Longer JSON documents are compared as text, without parsing them.
const MAX_PARSED_BYTES: u64 = 8 << 20;

/// Capabilities that depend on the versions of the servers.
#[derive(Clone, Copy, Default)]
pub(super) struct Features {
    /// This server has PEXPIRETIME.
    pub expiry_time: bool,
    /// This server has HPEXPIRETIME.
    pub field_expiry: bool,
    /// Both servers count the entries that were ever added to a stream.
    pub stream_counters: bool,
}

/// The next command.
enum Step {
    Type,
    ExpiryTime,
    /// Redis 6 has only a TTL, which is added to its clock.
    Clock,
    Ttl {
        now_ms: i64,
    },
    String,
    List,
    SortedSet,
    Set {
        cursor: Vec<u8>,
    },
    Hash {
        cursor: Vec<u8>,
    },
    FieldExpiry {
        names: Vec<Vec<u8>>,
        cursor: Vec<u8>,
    },
    StreamState,
    Entries {
        from: String,
    },
    Groups,
    /// Reads the pending entries of the last of these groups.
    Pending {
        groups: Vec<Vec<u8>>,
        from: String,
    },
    SeriesInfo,
    Samples {
        from_ms: u64,
    },
    Json,
    Payload,
    Done,
}

pub(super) struct Probe<'k> {
    pub key: &'k [u8],
    pub summary: Summary,
    features: Features,
    step: Step,
    /// Elements to ask for.
    page: u64,
}

impl<'k> Probe<'k> {
    pub(super) fn new(key: &'k [u8], features: Features) -> Probe<'k> {
        Probe { key, summary: Summary::default(), features, step: Step::Type, page: FIRST_PAGE }
    }

    pub(super) fn is_done(&self) -> bool {
        matches!(self.step, Step::Done)
    }

    /// The approximate maximum size of the next reply, which the server has to buffer.
    pub(super) fn expected_bytes(&self) -> u64 {
        match self.step {
            Step::Type | Step::ExpiryTime | Step::Clock | Step::Ttl { .. } => 0,
            Step::Json | Step::Payload => PAGE_BYTES,
            _ if self.summary.len == 0 => FIRST_BYTES,
            _ => PAGE_BYTES,
        }
    }

    fn string_page(&self) -> u64 {
        if self.summary.len == 0 { FIRST_BYTES } else { PAGE_BYTES }
    }

    /// Appends the next command, and returns what must be kept of its reply.
    pub(super) fn request(&self, out: &mut Vec<u8>) -> Keep {
        let mut send = |args: &[&[u8]], more: &[Vec<u8>], keep: Keep| {
            put_count(out, args.len() + more.len());
            args.iter().for_each(|arg| put_bulk(out, arg));
            more.iter().for_each(|arg| put_bulk(out, arg));
            keep
        };
        let digits = |number: u64| number.to_string().into_bytes();
        let (key, read) = (self.key, self.summary.len);
        let range = |count: u64| [digits(read), digits(read + count - 1)];
        let count = || [digits(self.page)];
        match &self.step {
            Step::Type => send(&[b"TYPE", key], &[], Keep::ALL),
            Step::ExpiryTime => send(&[b"PEXPIRETIME", key], &[], Keep::ALL),
            Step::Clock => send(&[b"TIME"], &[], Keep::ALL),
            Step::Ttl { .. } => send(&[b"PTTL", key], &[], Keep::ALL),
            Step::String => {
                let keep = if read == 0 { Keep([MAX_HYPERLOGLOG; 2]) } else { Keep::NOTHING };
                send(&[b"GETRANGE", key], &range(self.string_page()), keep)
            }
            Step::List => send(&[b"LRANGE", key], &range(self.page), Keep::NOTHING),
            Step::SortedSet => {
                let [first, last] = range(self.page);
                send(&[b"ZRANGE", key, &first, &last, b"WITHSCORES"], &[], Keep([0, 512]))
            }
            Step::Set { cursor } => send(&[b"SSCAN", key, cursor, b"COUNT"], &count(), Keep::SHORT),
            Step::Hash { cursor } => {
                send(&[b"HSCAN", key, cursor, b"COUNT"], &count(), Keep::NAMES)
            }
            Step::FieldExpiry { names, .. } => {
                let count = digits(names.len() as u64);
                send(&[b"HPEXPIRETIME", key, b"FIELDS", &count], names, Keep::ALL)
            }
            Step::StreamState => send(&[b"XINFO", b"STREAM", key], &[], Keep::SHORT),
            Step::Entries { from } => {
                send(&[b"XRANGE", key, from.as_bytes(), b"+", b"COUNT"], &count(), Keep::SHORT)
            }
            Step::Groups => send(&[b"XINFO", b"GROUPS", key], &[], Keep::ALL),
            Step::Pending { groups, from } => {
                let group = groups.last().map_or(&[][..], Vec::as_slice);
                send(&[b"XPENDING", key, group, from.as_bytes(), b"+"], &count(), Keep::SHORT)
            }
            Step::SeriesInfo => send(&[b"TS.INFO", key], &[], Keep::SHORT),
            Step::Samples { from_ms } => {
                send(&[b"TS.RANGE", key, &digits(*from_ms), b"+", b"COUNT"], &count(), Keep::SHORT)
            }
            Step::Json => send(&[b"JSON.GET", key], &[], Keep([MAX_PARSED_BYTES; 2])),
            Step::Payload => send(&[b"DUMP", key], &[], Keep::ALL),
            Step::Done => Keep::NOTHING,
        }
    }

    /// Consumes the reply to the last request.
    ///
    /// # Errors
    /// The server has refused the command, or its reply has an unexpected form.
    pub(super) fn take(&mut self, reply: &Reply) -> Result<(), String> {
        let step = std::mem::replace(&mut self.step, Step::Done);
        match reply {
            Reply::Error(text) if means_replaced(text) => self.summary.is_torn = true,
            Reply::Error(text) => return Err(text.clone()),
            _ => self.step = self.after(step, reply).ok_or("the reply has an unexpected form")?,
        }
        Ok(())
    }

    fn after(&mut self, step: Step, reply: &Reply) -> Option<Step> {
        Some(match step {
            Step::Type => {
                self.summary.kind = reply.bytes().escape_ascii().to_string();
                match &*self.summary.kind {
                    MISSING => Step::Done,
                    _ if self.features.expiry_time => Step::ExpiryTime,
                    _ => Step::Clock,
                }
            }
            Step::Clock => {
                let (seconds, micros) = (reply.at(0).integer()?, reply.at(1).integer()?);
                Step::Ttl { now_ms: seconds.checked_mul(1000)?.checked_add(micros / 1000)? }
            }
            Step::ExpiryTime => self.after_expiry(0, reply.integer()?),
            Step::Ttl { now_ms } => self.after_expiry(now_ms, reply.integer()?),
            Step::String => {
                if let Some(hash) = hyperloglog_hash(reply.bytes()) {
                    return Some(self.finish_with(hash));
                }
                let is_last = reply.size() < self.string_page();
                self.append(Part::Contents, reply.hash());
                self.summary.len += reply.size();
                if is_last { Step::Done } else { Step::String }
            }
            Step::List => {
                reply.items().iter().for_each(|element| self.append_element(element.hash()));
                if self.is_last_page(reply, 1) { Step::Done } else { Step::List }
            }
            Step::SortedSet => {
                for pair in reply.items().as_chunks::<2>().0 {
                    // Servers print scores differently, and some lose the sign of zero.
                    let score = pair[1].parse::<f64>()? + 0.0;
                    self.append_element(chain(pair[0].hash(), score.to_bits().into()));
                }
                if self.is_last_page(reply, 2) { Step::Done } else { Step::SortedSet }
            }
            Step::Set { .. } => {
                self.add_scanned(reply.at(1), 1);
                unless_over(reply.at(0).bytes().to_vec(), |cursor| Step::Set { cursor })
            }
            Step::Hash { .. } => self.after_fields(reply),
            Step::FieldExpiry { names, cursor } => {
                for (name, expiry) in names.iter().zip(reply.items()) {
                    if expiry.integer()? != -1 {
                        self.add(Part::FieldExpiry, chain(xxh3_128(name), expiry.hash()));
                    }
                }
                unless_over(cursor, |cursor| Step::Hash { cursor })
            }
            Step::SeriesInfo => self.after_series_info(reply),
            Step::Samples { .. } => self.after_samples(reply)?,
            Step::Json => self.finish_with(json_hash(reply)),
            Step::Payload => self.finish_with(payload_hash(reply.bytes())),
            step => self.after_stream(step, reply)?,
        })
    }

    fn after_expiry(&mut self, since_ms: i64, ms: i64) -> Step {
        self.summary.expiry_ms = (ms >= 0).then(|| since_ms.saturating_add(ms));
        self.summary.is_torn = ms == -2;
        match &*self.summary.kind {
            "string" => Step::String,
            "list" => Step::List,
            "zset" => Step::SortedSet,
            "set" => Step::Set { cursor: b"0".to_vec() },
            "hash" => Step::Hash { cursor: b"0".to_vec() },
            "stream" => Step::StreamState,
            "TSDB-TYPE" => Step::SeriesInfo,
            "ReJSON-RL" => Step::Json,
            _ => Step::Payload,
        }
    }

    fn after_fields(&mut self, reply: &Reply) -> Step {
        let (cursor, fields) = (reply.at(0).bytes().to_vec(), reply.at(1));
        self.add_scanned(fields, 2);
        if !self.features.field_expiry || fields.items().is_empty() {
            return unless_over(cursor, |cursor| Step::Hash { cursor });
        }
        let names = fields.items().iter().step_by(2).map(|name| name.bytes().to_vec());
        Step::FieldExpiry { names: names.collect(), cursor }
    }

    /// How the samples are stored is left out, and so are the open buckets of rules.
    fn after_series_info(&mut self, info: &Reply) -> Step {
        // Redis 8 names the default policy, and versions before 7.4 cannot ignore samples.
        let policy = Some(info.field("duplicatePolicy").bytes()).filter(|it| *it != b"block");
        let interval_ms = info.field("ignoreMaxTimeDiff").integer().unwrap_or(0);
        let difference = info.field("ignoreMaxValDiff").parse::<f64>().unwrap_or(0.0);
        for hash in [
            info.field("retentionTime").hash(),
            xxh3_128(policy.unwrap_or_default()),
            chain(interval_ms as u128, difference.to_bits().into()),
            info.field("labels").hash(),
        ] {
            self.append(Part::SeriesOptions, hash);
        }
        self.append(Part::Rules, info.field("sourceKey").hash());
        info.field("rules").items().iter().for_each(|rule| self.add(Part::Rules, rule.hash()));
        Step::Samples { from_ms: 0 }
    }

    fn after_samples(&mut self, page: &Reply) -> Option<Step> {
        let mut next_ms = None;
        for sample in page.items() {
            let (time_ms, value) = (sample.at(0).integer()?, sample.at(1).parse::<f64>()?);
            let value = if value.is_nan() { f64::NAN } else { value + 0.0 };
            self.append_element(chain(time_ms as u128, value.to_bits().into()));
            next_ms = time_ms.checked_add(1).and_then(|it| it.try_into().ok());
        }
        let next_ms = next_ms.filter(|_| !self.is_last_page(page, 1));
        Some(next_ms.map_or(Step::Done, |from_ms| Step::Samples { from_ms }))
    }

    /// Idle times, the `entries-read` of a group and consumers without pending entries are left
    /// out: Redis does not replicate them exactly.
    fn after_stream(&mut self, step: Step, reply: &Reply) -> Option<Step> {
        let first = || "-".to_owned();
        let pending = |groups: Vec<Vec<u8>>| match groups.is_empty() {
            true => Step::Done,
            false => Step::Pending { groups, from: first() },
        };
        Some(match step {
            Step::StreamState => {
                let names = ["last-generated-id", "max-deleted-entry-id", "entries-added"];
                for name in &names[..if self.features.stream_counters { 3 } else { 1 }] {
                    self.append(Part::StreamState, reply.field(name).hash());
                }
                Step::Entries { from: first() }
            }
            Step::Entries { .. } => {
                reply.items().iter().for_each(|entry| self.append_element(entry.hash()));
                self.next_id(reply).map_or(Step::Groups, |from| Step::Entries { from })
            }
            Step::Groups => {
                let mut groups = Vec::new();
                for group in reply.items() {
                    let (name, last) = (group.field("name"), group.field("last-delivered-id"));
                    self.add(Part::Groups, chain(name.hash(), last.hash()));
                    if group.field("pending").integer()? > 0 {
                        groups.push(name.bytes().to_vec());
                    }
                }
                pending(groups)
            }
            Step::Pending { mut groups, .. } => {
                let group = xxh3_128(groups.last()?);
                for entry in reply.items() {
                    // ID and consumer. Redis does not replicate every delivery's count.
                    let parts = [0, 1].map(|index| entry.at(index).hash());
                    self.add(Part::Pending, parts.into_iter().fold(group, chain));
                }
                if let Some(from) = self.next_id(reply) {
                    return Some(Step::Pending { groups, from });
                }
                groups.pop();
                pending(groups)
            }
            _ => Step::Done,
        })
    }

    /// Where the next page of entries begins. Redis 6.0 has no exclusive ranges.
    fn next_id(&mut self, page: &Reply) -> Option<String> {
        if self.is_last_page(page, 1) {
            return None;
        }
        let (ms, seq) = str::from_utf8(page.items().last()?.at(0).bytes()).ok()?.split_once('-')?;
        let id = u128::from(ms.parse::<u64>().ok()?) << 64 | u128::from(seq.parse::<u64>().ok()?);
        id.checked_add(1).map(|next| format!("{}-{}", next >> 64, next as u64))
    }

    /// Also sizes the next page by this one, whose elements take `width` items each.
    fn is_last_page(&mut self, page: &Reply, width: usize) -> bool {
        let elements = (page.items().len() / width) as u64;
        let is_last = elements < self.page;
        let fitting = elements.max(1) * PAGE_BYTES / page.size().max(1);
        self.page = fitting.clamp(1, MAX_PAGE.min(self.page * 8));
        is_last
    }

    /// A scan repeats elements only if the value is resized meanwhile, which a recheck corrects.
    fn add_scanned(&mut self, page: &Reply, width: usize) {
        for element in page.items().chunks_exact(width) {
            self.add(Part::Contents, element.iter().map(Reply::hash).fold(0, chain));
            self.summary.len += 1;
        }
        self.is_last_page(page, width);
    }

    fn append_element(&mut self, hash: u128) {
        self.append(Part::Contents, hash);
        self.summary.len += 1;
    }

    fn finish_with(&mut self, hash: u128) -> Step {
        self.append(Part::Contents, hash);
        Step::Done
    }

    /// Adds an element whose position matters.
    fn append(&mut self, part: Part, hash: u128) {
        let sum = &mut self.summary.hashes[part as usize];
        *sum = chain(*sum, hash);
    }

    /// Adds an element whose position does not matter.
    fn add(&mut self, part: Part, hash: u128) {
        let sum = &mut self.summary.hashes[part as usize];
        *sum = sum.wrapping_add(hash);
    }
}

fn unless_over(cursor: Vec<u8>, next: impl FnOnce(Vec<u8>) -> Step) -> Step {
    if cursor == b"0" { Step::Done } else { next(cursor) }
}

/// Whether an error means that the key was deleted or replaced after TYPE.
fn means_replaced(error: &str) -> bool {
    ["WRONGTYPE", "NOGROUP", "ERR no such key", "Existing key has wrong"]
        .iter()
        .chain(&["ERR WRONGTYPE", "ERR TSDB: the key does not exist"])
        .any(|start| error.starts_with(start))
}

/// PFCOUNT changes the header without being replicated, and a setting decides the encoding.
fn hyperloglog_hash(value: &[u8]) -> Option<u128> {
    hyperloglog::encoding(value)?;
    let mut value = value.to_vec();
    hyperloglog::make_dense(&mut value).ok()?;
    hyperloglog::cache_count(&mut value, 0);
    Some(xxh3_128(&value))
}

/// Servers print the same numbers and strings differently.
fn json_hash(reply: &Reply) -> u128 {
    let document = serde_json::from_slice::<serde_json::Value>(reply.bytes());
    document.map_or(reply.hash(), |document| xxh3_128(document.to_string().as_bytes()))
}

/// The version and checksum at the end of a payload differ between servers.
fn payload_hash(payload: &[u8]) -> u128 {
    match comparable(payload) {
        Some(bytes) => xxh3_128(&bytes),
        None => xxh3_128(&payload[..payload.len().saturating_sub(10)]),
    }
}

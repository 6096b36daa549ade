//! Entries that are added once however often they are sent: XADD's IDMP and IDMPAUTO, XCFGSET and
//! XIDMPRECORD.

use std::borrow::Cow;

use ferric_engine::PageSource;
use ferric_values::Collection;
use ferric_values::pattern::is_option;
use ferric_values::stream::{Delta, Id, Idempotence, Retention, Stream};
use xxhash_rust::xxh3::Xxh3Default;

use super::ids::parse;
use super::require_format_5;
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, tend};

const MAX_DURATION_S: u64 = 86_400;
const MAX_SIZE: u64 = 10_000;

/// Memory that the records of one stream may take, in bytes.
const MAX_BYTES: usize = 256 << 20;

/// A server removes expired records in the background, so its log may refer to them a little
/// longer.
const REPLAY_GRACE_MS: u64 = 60_000;

const NO_KEY: Fault = Fault::error("ERR no such key");

/// A producer's name for an entry.
pub struct Token<'a> {
    producer: &'a [u8],
    /// `None`: it is computed from the entry's fields.
    name: Option<&'a [u8]>,
}

impl<'a> Token<'a> {
    /// Parses IDMP or IDMPAUTO at the front of `args`. Also returns the number of arguments
    /// consumed.
    ///
    /// # Errors
    /// A name is empty, or the option `is_repeated`.
    pub fn read(args: Args<'a>, is_repeated: bool) -> Result<Option<(Token<'a>, usize)>, Fault> {
        let (option, producer, name) = match *args {
            [arg, producer, ..] if is_option(arg, "IDMPAUTO") => ("IDMPAUTO", producer, None),
            [arg, producer, name, ..] if is_option(arg, "IDMP") => ("IDMP", producer, Some(name)),
            _ => return Ok(None),
        };
        if is_repeated {
            return Err(Fault::error("ERR syntax error, IDMP/IDMPAUTO specified multiple times"));
        }
        for (value, what) in [(Some(producer), "producer"), (name, "idempotent")] {
            if value.is_some_and(<[u8]>::is_empty) {
                return Err(
                    format!("ERR syntax error, {option} requires a non-empty {what} ID").into()
                );
            }
        }
        Ok(Some((Token { producer, name }, 2 + usize::from(name.is_some()))))
    }

    /// The producer, and its name for an entry with these fields.
    pub fn names(&self, fields: Args<'_>) -> (&'a [u8], Cow<'a, [u8]>) {
        let computed = || Cow::Owned(hash_of(fields).to_le_bytes().to_vec());
        (self.producer, self.name.map_or_else(computed, Cow::Borrowed))
    }
}

/// A hash of fields and values that ignores their order. It is stored in RDB files, so it must be
/// the same as in Redis for a retry to be recognised across a migration.
fn hash_of(fields: Args<'_>) -> u128 {
    let (mut sums, mut xors) = ([0u64; 2], [0u64; 2]);
    for pair in fields.as_chunks::<2>().0 {
        let mut hasher = Xxh3Default::new();
        hasher.update(pair[0]);
        hasher.update(&(pair[0].len() as u64).to_le_bytes());
        hasher.update(pair[1]);
        let hash = hasher.digest128();
        for (at, half) in [hash as u64, (hash >> 64) as u64].into_iter().enumerate() {
            sums[at] = sums[at].wrapping_add(half);
            xors[at] ^= half;
        }
    }
    let half = |at: usize| u128::from(sums[at] ^ xors[1 - at].rotate_left(1));
    half(1) << 64 | half(0)
}

/// The rules by which a command reads and writes records.
#[derive(Clone, Copy)]
pub struct Recorder {
    /// The settings of a stream that has none of its own yet.
    pub defaults: Retention,
    now_ms: u64,
    is_replaying: bool,
}

impl Recorder {
    /// A recorder with the running command's clock and settings.
    pub fn new(ctx: &Context<'_, '_>) -> Recorder {
        let thresholds = &ctx.limits.thresholds;
        let defaults = Retention {
            duration_s: thresholds.stream_idmp_duration.get().unsigned_abs(),
            max_size: thresholds.stream_idmp_maxsize.get().unsigned_abs(),
        };
        Recorder { defaults, now_ms: ctx.now_ms(), is_replaying: ctx.caller.is_replaying() }
    }

    /// The entry that the producer has already added under this name. During a replay no record
    /// has expired: the log only repeats an entry that its writer recognised.
    pub fn find(&self, known: &Idempotence, producer: &[u8], name: &[u8]) -> Option<Id> {
        let horizon_ms = known.retention.horizon_ms(self.now_ms);
        known.get(producer, name).filter(|id| self.is_replaying || id.ms > horizon_ms)
    }

    /// Removes expired records when the entry `id` is added. A replay goes by that entry's time.
    pub fn forget(&self, known: &Idempotence, id: Id, delta: &mut Delta) {
        let now_ms = match self.is_replaying {
            true => self.now_ms.min(id.ms).saturating_sub(REPLAY_GRACE_MS),
            false => self.now_ms,
        };
        let horizon_ms = known.retention.horizon_ms(now_ms);
        if known.has_older(horizon_ms) {
            delta.forget(horizon_ms);
        }
    }

    /// Records the entry `id`.
    ///
    /// # Errors
    /// The stream's records take too much memory.
    pub fn record(
        &self,
        known: Option<&Idempotence>,
        (producer, name): (&[u8], &[u8]),
        id: Id,
        delta: &mut Delta,
    ) -> Outcome {
        let size = known.map_or(0, Idempotence::heap_bytes) + producer.len() + name.len();
        let frees = known.is_some_and(|it| it.has_older(it.retention.horizon_ms(self.now_ms)));
        if size > MAX_BYTES && !(frees && size <= 2 * MAX_BYTES) {
            return Err(Fault::error(
                "ERR the stream's idempotence records exceed 256 MB; lower IDMP-DURATION or \
                 IDMP-MAXSIZE with XCFGSET",
            ));
        }
        match known {
            Some(known) => self.forget(known, id, delta),
            None => delta.retain(self.defaults),
        }
        delta.record(producer, name, id);
        Ok(())
    }
}

/// Calls `decide` to make a delta for the stream at `key`, and replies OK.
fn change(
    ctx: &mut Context<'_, '_>,
    key: &[u8],
    decide: impl FnOnce(&Stream, &mut dyn PageSource) -> Result<Delta, Fault>,
) -> Outcome {
    let (key, lookup) = (ctx.key(key), Lookup::new(ctx));
    require_format_5(&lookup, "idempotent XADD")?;
    let mut locked = ctx.access.acquire(&key)?;
    let change = lookup.modify_paged::<Stream, _>(&mut locked, &key, |held, pages| {
        let held = held.ok_or(NO_KEY)?;
        let delta = decide(&*held.view.to_stream()?, pages)?;
        if delta.is_empty() {
            return Ok(None);
        }
        Ok(Some(held.change(held.meta, delta.as_bytes(), 1)?))
    })?;
    ctx.reply.ok();
    change.map_or(Ok(()), |change| tend(&mut locked, &[(key, change)]))
}

/// `XIDMPRECORD key producer name id`
pub fn xidmprecord(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (producer, name, id) = (args[2], args[3], parse(args[4])?);
    for (value, what) in [(producer, "producer"), (name, "idempotent")] {
        if value.is_empty() {
            return Err(format!("ERR {what} ID must be non-empty").into());
        }
    }
    ctx.bound(producer.len() + name.len(), MAX_COPY)?;
    let recorder = Recorder::new(ctx);
    change(ctx, args[1], |stream, pages| {
        let mut delta = Delta::default();
        let found = stream.idempotence().and_then(|known| recorder.find(known, producer, name));
        // The writer of a log has checked both, with its own clock.
        if !recorder.is_replaying {
            if stream.view().with_entry(id, pages, |_| ())?.is_none() {
                return Err(Fault::error("ERR No such message in stream"));
            }
            if found.is_some_and(|found| found != id) {
                return Err(Fault::error(
                    "ERR IID already exists for this producer with a different stream ID",
                ));
            }
        }
        if found != Some(id) {
            recorder.record(stream.idempotence(), (producer, name), id, &mut delta)?;
        }
        Ok(delta)
    })
}

/// The options of XCFGSET.
#[derive(Default)]
struct Settings<'a> {
    duration_s: Option<u64>,
    max_size: Option<u64>,
    /// IDMP-RECORD and IDMP-COUNTS are FerricStore extensions. An import uses them to restore the
    /// records of deleted entries, and the counters.
    record: Option<(&'a [u8], &'a [u8], Id)>,
    counts: Option<(u64, u64)>,
}

impl<'a> Settings<'a> {
    fn parse(mut args: Args<'a>) -> Result<Settings<'a>, Fault> {
        if args.is_empty() {
            return Err(Fault::error("ERR At least one parameter must be specified"));
        }
        let mut settings = Settings::default();
        loop {
            args = match *args {
                [] => return Ok(settings),
                [arg, value, ref rest @ ..] if is_option(arg, "IDMP-DURATION") => {
                    let range = ("IDMP-DURATION", MAX_DURATION_S, "seconds");
                    set_once(&mut settings.duration_s, value, range)?;
                    rest
                }
                [arg, value, ref rest @ ..] if is_option(arg, "IDMP-MAXSIZE") => {
                    set_once(&mut settings.max_size, value, ("IDMP-MAXSIZE", MAX_SIZE, "entries"))?;
                    rest
                }
                [arg, producer, name, id] if is_option(arg, "IDMP-RECORD") => {
                    settings.record = Some((producer, name, parse(id)?));
                    &[]
                }
                [arg, added, duplicates] if is_option(arg, "IDMP-COUNTS") => {
                    let count = |arg| parse_i64_or_fault(arg).map(i64::cast_unsigned);
                    settings.counts = Some((count(added)?, count(duplicates)?));
                    &[]
                }
                _ => return Err(SYNTAX),
            };
        }
    }
}

fn set_once(
    setting: &mut Option<u64>,
    arg: &[u8],
    (name, max, unit): (&str, u64, &str),
) -> Outcome {
    if setting.is_some() {
        return Err(format!("ERR {name} specified multiple times").into());
    }
    *setting = u64::try_from(parse_i64_or_fault(arg)?).ok().filter(|it| (1..=max).contains(it));
    setting.map(drop).ok_or_else(|| format!("ERR {name} must be between 1 and {max} {unit}").into())
}

/// `XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE count] [IDMP-RECORD producer name id |
/// IDMP-COUNTS added duplicates]`
pub fn xcfgset(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.iter().map(|arg| arg.len()).sum(), MAX_COPY)?;
    let (recorder, lookup) = (Recorder::new(ctx), Lookup::new(ctx));
    change(ctx, args[1], |stream, _| {
        let (settings, known) = (Settings::parse(&args[2..])?, stream.idempotence());
        let old = known.map_or(recorder.defaults, |known| known.retention);
        let new = Retention {
            duration_s: settings.duration_s.unwrap_or(old.duration_s),
            max_size: settings.max_size.unwrap_or(old.max_size),
        };
        let (mut delta, empty) = (Delta::default(), Idempotence::new(new));
        let kept = known.filter(|_| new == old);
        if kept.is_none() {
            lookup.bound(known.map_or(0, Idempotence::record_count), MAX_KEYS)?;
            delta.retain(new);
        }
        if let Some((producer, name, id)) = settings.record {
            recorder.record(Some(kept.unwrap_or(&empty)), (producer, name), id, &mut delta)?;
        }
        if let Some((added, duplicates)) = settings.counts {
            delta.count_records(added, duplicates);
        }
        Ok(delta)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected bytes are from a DUMP of Redis 8.8.
    #[test]
    fn automatic_names_are_those_of_redis() {
        let expected = 0x3074_343e_0057_91a0_cc68_34f9_ca2d_02d2_u128.to_be_bytes();
        assert_eq!(hash_of(&[b"ab", b"cde", b"x", b"12"]).to_le_bytes(), expected);
        assert_eq!(hash_of(&[b"x", b"12", b"ab", b"cde"]).to_le_bytes(), expected);
    }
}

//! TS.MGET, TS.MRANGE, TS.MREVRANGE, TS.QUERYINDEX and TS.QUERYLABELS, given the keys that an index
//! of labels suggests. Each is checked against its series.
//!
//! In a sharded cluster each group replies with a *part*: what it has found, in a bulk string. The
//! entry node passes all of that through the same [`Output`], so its reply is a single server's.

mod output;
mod request;

use ferric_engine::{Keep, Key, Locked, Malformed};
use ferric_resp::Encoder;
use ferric_values::time_series::{Labels, Name, Sample, Series, Table};
use ferric_values::wire::{Reader, put_bytes, put_double, put_number};

use super::links::{Links, is_series, load};
use super::range::read_all;
use super::reading;
use crate::context::{Args, Caller, Context};
use crate::fault::{Fault, Outcome, Rerun};
use crate::stored::Lookup;
use output::Output;
pub use request::Request;
use request::Subject;

/// So many series are locked together, and so read at one instant.
pub const BATCH_SERIES: usize = 128;

const UNREADABLE: Fault = Fault::error(
    "NOPERM current user doesn't have read permission to one or more keys that match the \
     specified filter",
);

/// A series that matches, with the rows that the command wants of it.
struct Found {
    name: Name,
    labels: Labels,
    rows: Table,
}

impl Found {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.name);
        put_bytes(out, self.labels.as_bytes());
        put_number(out, self.rows.len() as u64);
        for (time_ms, values) in self.rows.rows() {
            put_number(out, time_ms);
            values.iter().for_each(|value| put_double(out, *value));
        }
    }

    fn read(bytes: &[u8], width: usize) -> Result<Found, Malformed> {
        let input = &mut Reader::new(bytes);
        let name = input.bytes()?.into();
        let labels = Labels::of_bytes(input.bytes()?)?;
        let mut rows = Table::default();
        for _ in 0..input.number()? {
            rows.times_ms.push(input.number()?);
            for _ in 0..width {
                rows.values.push(input.double()?);
            }
        }
        Ok(Found { name, labels, rows })
    }
}

/// Replies for those of the sorted `candidates` that match, or with a part. Returns whether all of
/// them did.
///
/// # Errors
/// A series cannot be read or may not be, the result is too large, or the command has to run again.
pub fn answer<C: Caller + ?Sized>(
    ctx: &mut Context<'_, '_, C>,
    (request, args): (&Request<'_>, Args<'_>),
    candidates: &[Name],
    is_part: bool,
) -> Result<bool, Fault> {
    let lookup = Lookup::new(ctx);
    let links = Links::new(ctx);
    let mut output = Output::new(request, is_part, ctx.reply);
    let mut matches = 0;
    for names in candidates.chunks(BATCH_SERIES) {
        let keys: Vec<Key<'_>> = names.iter().map(|name| ctx.key(name)).collect();
        for attempt in 0.. {
            let mut read = |locked: &mut Locked<'_, '_>| {
                let mut found = Vec::new();
                for (key, name) in keys.iter().zip(names) {
                    let Some(series) = matching(&lookup, locked, key, request)? else { continue };
                    let is_readable = matches!(request.subject, Subject::Keys)
                        || ctx.caller.may_use_key(&args[..1], key.bytes, false);
                    let latest = match request.wants_latest {
                        true => {
                            links.latest(locked, (&*ctx.caller, &args[..1]), (name, &series))?
                        }
                        false => None,
                    };
                    match request.subject {
                        _ if is_readable => found.push((*key, name, series, latest)),
                        Subject::Names | Subject::Values(_) => matches += 1,
                        _ => return Err(UNREADABLE),
                    }
                }
                matches += found.len();
                pass_on(&lookup, locked, request, found, (&mut output, ctx.reply))
            };
            let outcome = match request.wants_latest {
                true => links.lock(ctx.access, &keys, read),
                false => ctx.access.acquire_all(&keys).map_err(Fault::from).and_then(|mut it| {
                    load(&mut it, &keys)?;
                    read(&mut it)
                }),
            };
            match outcome {
                Err(Fault::Rerun(Rerun::Cold)) => ctx.wait_for_disk(attempt)?,
                Ok(()) => break,
                Err(fault) => return Err(fault),
            }
        }
    }
    output.finish(ctx.reply)?;
    Ok(matches == candidates.len())
}

/// A snapshot of the key's series, if it has one that matches.
fn matching(
    lookup: &Lookup<'_>,
    locked: &mut Locked<'_, '_>,
    key: &Key<'_>,
    request: &Request<'_>,
) -> Result<Option<Series>, Fault> {
    if !is_series(locked, key)? {
        return Ok(None);
    }
    let series = lookup.modify(locked, key)?.map(Series::of).transpose()?;
    Ok(series.filter(|it| request.matchers.accept(it.labels())).map(|it| it.into_owned()))
}

/// Reads the rows of each series for the output. That never has to be repeated for a cold page.
fn pass_on(
    lookup: &Lookup<'_>,
    locked: &mut Locked<'_, '_>,
    request: &Request<'_>,
    found: Vec<(Key<'_>, &Name, Series, Option<Sample>)>,
    (output, reply): (&mut Output<'_>, &mut Encoder),
) -> Outcome {
    let Subject::Ranges(ranges) = &request.subject else {
        return found.into_iter().try_for_each(|(_, name, series, latest)| {
            let sample = latest.or(series.newest());
            let times_ms = sample.iter().map(|it| it.time_ms).collect();
            let rows = Table { times_ms, values: sample.iter().map(|it| it.value).collect() };
            output.add(Found { name: name.clone(), labels: series.labels().clone(), rows }, reply)
        });
    };
    let keys: Vec<Key<'_>> = found.iter().map(|it| it.0).collect();
    let mut pages = locked.blocking_page_reader();
    locked.suspend(&keys, Keep::Pages, move || {
        found.into_iter().try_for_each(|(_, name, series, latest)| {
            let reading = &mut reading(lookup, &mut pages);
            let rows = read_all(&series, &ranges.query, latest, reading, output.bytes())?;
            output.add(Found { name: name.clone(), labels: series.labels().clone(), rows }, reply)
        })
    })?
}

/// Makes the reply from the contents of all groups' parts.
///
/// # Errors
/// A part is malformed, or the result is too large.
pub fn merge(request: &Request<'_>, parts: &[&[u8]], reply: &mut Encoder) -> Outcome {
    let mut all = Vec::new();
    for part in parts {
        Reader::read_all(part, |input| {
            let encoded = input.bytes()?;
            all.push((Reader::new(encoded).bytes()?, encoded));
            Ok(())
        })?;
    }
    all.sort_unstable_by_key(|(name, _)| *name);
    // Both groups may report a key whose slot has moved during the command.
    all.dedup_by_key(|(name, _)| *name);
    let mut output = Output::new(request, false, reply);
    for (_, encoded) in all {
        output.add(Found::read(encoded, request.width())?, reply)?;
    }
    output.finish(reply)
}

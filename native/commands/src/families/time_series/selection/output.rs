//! Makes a reply of the series that were found, which arrive in the order of their keys.

use std::collections::{BTreeMap, BTreeSet};

use ferric_resp::{DeferredLength, Encoder, Protocol};
use ferric_values::time_series::{Accumulator, Labels, Name, Order, Sample, Table};
use ferric_values::wire::put_bytes;

use super::Found;
use super::request::{Ranges, Request, Shown, Subject};
use crate::families::time_series::reply::{RowWriter, put_labels};
use crate::fault::Outcome;
use crate::stored::{RESULT_TOO_LARGE, charge_copies};

/// About the memory of an entry in one of its trees, besides its text and accumulator.
const ENTRY_BYTES: usize = 64;

/// The series with one value of the label of `GROUPBY`.
#[derive(Default)]
struct Group {
    sources: Vec<Name>,
    by_time: BTreeMap<u64, Accumulator>,
}

enum State {
    /// Each series goes into the reply at once.
    Listed {
        start: DeferredLength,
        count: usize,
    },
    Words(BTreeSet<Vec<u8>>),
    Groups(BTreeMap<Vec<u8>, Group>),
    Part(Vec<u8>),
}

pub(super) struct Output<'r> {
    request: &'r Request<'r>,
    state: State,
    bytes: usize,
}

impl<'r> Output<'r> {
    pub(super) fn new(request: &'r Request<'r>, is_part: bool, reply: &mut Encoder) -> Output<'r> {
        let state = match &request.subject {
            _ if is_part => State::Part(Vec::new()),
            Subject::Names | Subject::Values(_) => State::Words(BTreeSet::new()),
            Subject::Ranges(Ranges { grouping: Some(_), .. }) => State::Groups(BTreeMap::new()),
            _ => State::Listed { start: reply.begin_deferred(), count: 0 },
        };
        Output { request, state, bytes: 0 }
    }

    /// The memory of what it has collected outside the reply.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn add(&mut self, found: Found, reply: &mut Encoder) -> Outcome {
        match (&mut self.state, &self.request.subject) {
            (_, Subject::Ranges(ranges)) if ranges.excludes_empty && found.rows.is_empty() => {}
            (State::Part(part), _) => {
                let mut encoded = Vec::new();
                found.put(&mut encoded);
                put_bytes(part, &encoded);
                self.bytes = part.capacity();
            }
            (State::Words(words), subject) => {
                for (name, value) in found.labels.iter() {
                    let word = match subject {
                        Subject::Values(wanted) if name != *wanted => continue,
                        Subject::Values(_) => value,
                        _ => name,
                    };
                    if !words.contains(word) {
                        self.bytes += ENTRY_BYTES + word.len();
                        words.insert(word.to_vec());
                    }
                }
            }
            (State::Groups(groups), Subject::Ranges(Ranges { grouping: Some((label, _)), .. })) => {
                let Some(value) = found.labels.get(label) else { return Ok(()) };
                let group = groups.entry(value.to_vec()).or_default();
                let known_times = group.by_time.len();
                // Charged first, because each row may become an accumulator.
                let per_time = 2 * size_of::<Accumulator>();
                charge_copies(
                    (self.bytes + found.rows.len().saturating_sub(known_times) * per_time) as u64,
                )?;
                for (time_ms, values) in found.rows.rows() {
                    group
                        .by_time
                        .entry(time_ms)
                        .or_default()
                        .add(Sample { time_ms, value: values[0] });
                }
                self.bytes += (group.by_time.len() - known_times) * per_time + ENTRY_BYTES;
                group.sources.push(found.name);
            }
            (State::Listed { count, .. }, _) => {
                *count += 1;
                put_series(reply, self.request, &found);
            }
            (State::Groups(_), _) => unreachable!("only ranges are grouped"),
        }
        if reply.is_overflown() { Err(RESULT_TOO_LARGE) } else { charge_copies(self.bytes as u64) }
    }

    pub(super) fn finish(self, reply: &mut Encoder) -> Outcome {
        let is_map = reply.protocol() == Protocol::Resp3;
        match (self.state, &self.request.subject) {
            (State::Part(part), _) => reply.bulk(&part),
            (State::Words(words), _) => {
                reply.set(words.len());
                words.iter().for_each(|word| reply.bulk(word));
            }
            (State::Listed { start, count }, Subject::Keys) => reply.end_deferred_set(start, count),
            (State::Listed { start, count }, _) if is_map => reply.end_deferred_map(start, count),
            (State::Listed { start, count }, _) => reply.end_deferred_array(start, count),
            (State::Groups(groups), Subject::Ranges(ranges)) => {
                if is_map {
                    reply.map(groups.len())
                } else {
                    reply.array(groups.len())
                }
                for (value, group) in groups {
                    put_group(reply, self.request.shown, ranges, &value, group);
                }
            }
            (State::Groups(_), _) => unreachable!("only ranges are grouped"),
        }
        Ok(())
    }
}

/// Begins the entry of a series: a map's key and an array over RESP3, and otherwise one array.
fn put_name(reply: &mut Encoder, name: &[u8], resp3_len: usize) {
    if reply.protocol() == Protocol::Resp3 {
        reply.bulk(name);
        reply.array(resp3_len);
    } else {
        reply.array(3);
        reply.bulk(name);
    }
}

/// Over RESP3: a map with one list.
fn put_list<'w>(reply: &mut Encoder, name: &str, words: impl ExactSizeIterator<Item = &'w [u8]>) {
    if reply.protocol() == Protocol::Resp3 {
        reply.map(1);
        reply.bulk_str(name);
        reply.array(words.len());
        words.for_each(|word| reply.bulk(word));
    }
}

fn put_shown(reply: &mut Encoder, shown: Shown<'_>, labels: &Labels) {
    match shown {
        Shown::None => put_labels(reply, std::iter::empty()),
        Shown::All => put_labels(reply, labels.iter().map(|(name, value)| (name, Some(value)))),
        Shown::Selected(names) => {
            // Redis ignores the case here, and only here.
            let select = |wanted: &&'_ [u8]| {
                let exact = labels.iter().find(|(name, _)| name == wanted);
                exact.or_else(|| labels.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)))
            };
            let pairs = names.iter().map(|wanted| {
                select(wanted).map_or((*wanted, None), |(name, value)| (name, Some(value)))
            });
            put_labels(reply, pairs);
        }
    }
}

fn put_series(reply: &mut Encoder, request: &Request<'_>, found: &Found) {
    match &request.subject {
        Subject::Ranges(Ranges { query, .. }) => {
            put_name(reply, &found.name, 3);
            put_shown(reply, request.shown, &found.labels);
            let aggregators = query.aggregation.as_ref().map_or(&[][..], |it| &it.aggregators);
            put_list(reply, "aggregators", aggregators.iter().map(|it| it.name().as_bytes()));
            RowWriter::new(reply).table(&found.rows);
        }
        Subject::Newest => {
            put_name(reply, &found.name, 2);
            put_shown(reply, request.shown, &found.labels);
            let row = found.rows.rows().next();
            RowWriter::new(reply).sample(row.map(|(time_ms, it)| Sample { time_ms, value: it[0] }));
        }
        _ => reply.bulk(&found.name),
    }
}

fn put_group(
    reply: &mut Encoder,
    shown: Shown<'_>,
    ranges: &Ranges<'_>,
    value: &[u8],
    group: Group,
) {
    let Some((label, reducer)) = ranges.grouping else { return };
    let sources = group.sources.iter().map(|name| &name[..]);
    let joined = sources.clone().collect::<Vec<_>>().join(&b',');
    let reducer_name = reducer.name().as_bytes();
    let labels = [(label, value), (b"__reducer__", reducer_name), (b"__source__", &joined)];
    let is_short = reply.protocol() == Protocol::Resp3 && matches!(shown, Shown::All);
    put_name(reply, &[label, b"=", value].concat(), 4);
    put_shown(reply, shown, &labels.into_iter().take(if is_short { 1 } else { 3 }).collect());
    put_list(reply, "reducers", [reducer_name].into_iter());
    put_list(reply, "sources", sources);

    let result = |(time_ms, totals): (u64, Accumulator)| match totals.has_samples_for(reducer) {
        true => (time_ms, totals.result(reducer)),
        false => (time_ms, f64::NAN),
    };
    let mut by_time = group.by_time.into_iter();
    let is_ascending = ranges.query.order == Order::Ascending;
    let ordered =
        std::iter::from_fn(|| if is_ascending { by_time.next() } else { by_time.next_back() });
    let max_rows = ranges.query.max_rows.try_into().unwrap_or(usize::MAX);
    let (times_ms, values) = ordered.take(max_rows).map(result).unzip();
    RowWriter::new(reply).table(&Table { times_ms, values });
}

//! The commands that repeat the changes of a time series on a Redis replica.
//!
//! The replica runs the rules itself, so that it has their open buckets when it is promoted. It gets
//! their results too, which replace its own where they differ. That happens if it has missed the
//! beginning of a bucket: RESTORE drops rules, which then have to be created again.

use ferric_commands::families::dump::Loss;
use ferric_runtime::random::HashMap;
use ferric_values::time_series::{
    Downsampling, DuplicatePolicy, Labels, MAX_TIME_MS, Relation, Series, Settings, Span, Step,
};

use super::edits::{Editor, Obstacle};
use super::output::{Output, number};

/// Beyond this many, the older entries are stale, because a destination follows its source closely.
const MAX_UNCONFIRMED_RULES: usize = 1 << 16;

/// Runs a command that may fail, which a replica would otherwise report as a fault of its source.
const TRY: &[u8] = b"redis.pcall(ARGV[1],KEYS[1],unpack(ARGV,2))";

/// Writes a sample unless the series has it. Redis would add a second one for the time of a result
/// that a late sample has caused, and refuse one that its later results have let expire.
const CORRECT: &[u8] = b"local s=redis.call('TS.RANGE',KEYS[1],ARGV[1],ARGV[1])[1] \
    if not s or tonumber(s[2].ok)~=tonumber(ARGV[2]) then \
    redis.pcall('TS.ADD',KEYS[1],ARGV[1],ARGV[2],'ON_DUPLICATE','last') end";

/// Redis takes a key of such a name for the option.
const OPTIONS: [&str; 7] =
    ["CHUNK_SIZE", "DUPLICATE_POLICY", "ENCODING", "IGNORE", "LABELS", "ON_DUPLICATE", "RETENTION"];

/// The rules that were sent when the replica may have lacked their destinations, with their sources.
/// They are found by database and destination.
#[derive(Default)]
pub(super) struct UnconfirmedRules(HashMap<(u16, Vec<u8>), (Vec<u8>, Downsampling)>);

fn attempt(out: &mut Output, command: &str, key: &[u8], args: &[&[u8]]) {
    out.begin(&[b"EVAL", TRY, b"1", key, command.as_bytes()], args.len());
    out.args(args);
}

fn send_rule(out: &mut Output, source: &[u8], destination: &[u8], rule: Downsampling) {
    let name = rule.aggregator.name().as_bytes();
    let [duration, alignment] =
        [rule.buckets.duration_ms(), rule.buckets.alignment_ms()].map(number);
    attempt(
        out,
        "TS.CREATERULE",
        source,
        &[destination, b"AGGREGATION", name, &duration, &alignment],
    );
}

fn create_rule(out: &mut Output, source: &[u8], destination: &[u8], rule: Downsampling) {
    send_rule(out, source, destination, rule);
    let rules = &mut out.unconfirmed_rules.0;
    if rules.len() == MAX_UNCONFIRMED_RULES {
        rules.clear();
    }
    rules.insert((out.db, destination.to_vec()), (source.to_vec(), rule));
}

/// Sends a rule again, now that the replica has its destination.
fn confirm_rule(out: &mut Output, source: &[u8], destination: &[u8]) {
    let sent = out.unconfirmed_rules.0.remove(&(out.db, destination.to_vec()));
    if let Some((_, rule)) = sent.filter(|(name, _)| name == source) {
        send_rule(out, source, destination, rule);
    }
}

/// Call after a series has been sent with RESTORE.
pub(super) fn restore_links(out: &mut Output, key: &[u8], series: &Series) {
    for rule in series.rules() {
        create_rule(out, key, &rule.destination, rule.downsampling);
    }
    series.source().iter().for_each(|source| confirm_rule(out, source, key));
}

/// A value that TS.ADD accepts. It has no text for an infinite one, which only sums can give.
fn value_text(value: f64) -> Result<String, Obstacle> {
    if value.is_infinite() { Err(Obstacle::Opaque) } else { Ok(format!("{value:e}")) }
}

fn bounds(span: Span) -> [Vec<u8>; 2] {
    [span.from_ms, span.to_ms.min(MAX_TIME_MS)].map(number)
}

impl Editor<'_> {
    pub(super) fn write_time_series(&mut self, step: Step<'_>) -> Result<(), Obstacle> {
        if OPTIONS.iter().any(|name| self.key.eq_ignore_ascii_case(name.as_bytes())) {
            return Err(Obstacle::Opaque);
        }
        match step {
            Step::Put(sample, relation) => {
                if sample.value.is_nan() {
                    self.require(Loss::NotANumber)?;
                }
                let value = value_text(sample.value)?;
                let time = number(sample.time_ms);
                // Under LAST, the replica could ignore the sample as too close to the newest.
                let policy = match relation {
                    Relation::New => DuplicatePolicy::First,
                    Relation::Higher => DuplicatePolicy::Max,
                    Relation::Lower => DuplicatePolicy::Min,
                    Relation::Unknown => {
                        self.out.begin(&[b"EVAL", CORRECT, b"1", self.key], 2);
                        self.out.args(&[&time[..], value.as_bytes()]);
                        return Ok(());
                    }
                };
                let policy = policy.name().as_bytes();
                self.on_key("TS.ADD", &[&time, value.as_bytes(), b"ON_DUPLICATE", policy]);
            }
            Step::Delete(span) => {
                let [from, to] = bounds(span);
                self.on_key("TS.DEL", &[&from, &to]);
            }
            // Redis refuses it for a series with rules.
            Step::Purge(span) => {
                let [from, to] = bounds(span);
                attempt(self.out, "TS.DEL", self.key, &[&from, &to]);
            }
            Step::Define(settings, labels) => self.alter(&settings, &labels)?,
            Step::AddRule(destination, rule) | Step::RedirectRule(_, destination, rule) => {
                if rule.aggregator.counts_nan() {
                    self.require(Loss::NotANumber)?;
                }
                create_rule(self.out, self.key, destination, rule);
            }
            Step::RemoveRule(name) => attempt(self.out, "TS.DELETERULE", self.key, &[name]),
            Step::SetSource(Some(source)) => confirm_rule(self.out, source, self.key),
            Step::SetSource(None) | Step::SetBucket(..) | Step::Replace { .. } => {}
        }
        Ok(())
    }

    /// Names every option, because Redis would take a label of the same name for a missing one.
    fn alter(&mut self, settings: &Settings, labels: &Labels) -> Result<(), Obstacle> {
        let retention = number(settings.retention_ms);
        let chunk_size = number(settings.chunk_bytes);
        let interval = number(settings.ignored_interval_ms);
        let difference = format!("{:e}", settings.ignored_difference);
        let encoding = if settings.is_compressed { "COMPRESSED" } else { "UNCOMPRESSED" };
        let mut args: Vec<&[u8]> = vec![b"RETENTION", &retention, b"CHUNK_SIZE", &chunk_size];
        args.extend([
            b"ENCODING",
            encoding.as_bytes(),
            b"IGNORE",
            &interval,
            difference.as_bytes(),
        ]);
        let words = labels.iter().flat_map(<[_; 2]>::from);
        if let Some(policy) = settings.duplicate_policy {
            args.extend([b"DUPLICATE_POLICY", policy.name().as_bytes()]);
        } else if words.clone().any(|word| word.eq_ignore_ascii_case(b"DUPLICATE_POLICY")) {
            return Err(Obstacle::Opaque);
        }
        args.push(b"LABELS");
        args.extend(words);
        self.on_key("TS.ALTER", &args);
        Ok(())
    }
}

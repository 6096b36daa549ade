//! The commands that repeat the changes of a time series on a Redis replica.
//!
//! The replica runs the [rules](super::rules) itself, so that it has their open buckets when it is
//! promoted. It gets their results too, which replace its own where they differ.

use ferric_commands::families::dump::Loss;
use ferric_values::time_series::{
    DuplicatePolicy, Labels, MAX_TIME_MS, Relation, Settings, Span, Step,
};

use super::edits::{Editor, Obstacle};
use super::output::{Output, number};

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

pub(super) fn attempt(out: &mut Output, command: &str, key: &[u8], args: &[&[u8]]) {
    out.begin(&[b"EVAL", TRY, b"1", key, command.as_bytes()], args.len());
    out.args(args);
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
            Step::AddRule(destination, rule) => {
                if rule.aggregator.counts_nan() {
                    self.require(Loss::NotANumber)?;
                }
                self.out.add_rule(self.key, destination, rule);
            }
            Step::RemoveRule(name) => self.out.remove_rule(self.key, name),
            Step::SetSource(Some(source)) => self.out.set_source(self.key, source),
            Step::SetSource(None) => self.out.remove_source(self.key),
            // RENAME has done that, or the series would be sent whole.
            Step::RedirectRule(..) => {}
            Step::SetBucket(..) | Step::Replace { .. } => {}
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

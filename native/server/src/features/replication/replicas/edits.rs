//! The commands that make an edit on a replica. A replica reports no errors, so each of them must
//! succeed on the value that the edit was made for.

use ferric_commands::families::dump::{Flavor, Loss, Target};
use ferric_values::edits::Edit;
use ferric_values::list::End;
use ferric_values::stream::{Id, StreamEdit};
use ferric_values::vector_set::Precision;
use ferric_values::vector_set::delta::Step;

use super::output::{Output, number};

/// Entries that one `XTRIM … ACKED` is relied on to remove.
const TRIMMED_ENTRIES: usize = 100;

/// About the latest expiry that a field can have.
const DISTANT_MS: u64 = 1 << 45;
/// XIDMPRECORD fails if a name is used again before Redis has removed its expired record, and no
/// command removes one.
const RECORD: &[u8] = b"redis.pcall('XIDMPRECORD',KEYS[1],unpack(ARGV))";

/// Why an edit has no commands.
pub(super) enum Obstacle {
    /// The replica cannot hold the result.
    Loss(Loss),
    /// It needs the whole value.
    Opaque,
}

/// Writes the edits of one key.
pub(super) struct Editor<'a> {
    pub out: &'a mut Output,
    pub key: &'a [u8],
    pub target: Target,
    /// An element that no list has. Redis inserts and removes by value, and the log by position.
    pub placeholder: &'a [u8],
}

impl Editor<'_> {
    pub(super) fn on_key(&mut self, name: &str, args: &[&[u8]]) {
        self.out.begin(&[name.as_bytes(), self.key], args.len());
        self.out.args(args);
    }

    pub(super) fn require(&self, part: Loss) -> Result<(), Obstacle> {
        if self.target.holds(part) { Ok(()) } else { Err(Obstacle::Loss(part)) }
    }

    pub(super) fn write(&mut self, edit: Edit<'_>) -> Result<(), Obstacle> {
        let placeholder = self.placeholder;
        match edit {
            Edit::Overwrite(0, []) => {}
            // An empty SETRANGE would not extend the string.
            Edit::Overwrite(len, []) => {
                self.on_key("BITFIELD", &[b"INCRBY", b"u8", &number(8 * (len - 1)), b"0"]);
            }
            Edit::Overwrite(offset, bytes) => self.on_key("SETRANGE", &[&number(offset), bytes]),
            Edit::Push(End::Left, elements) => self.on_key("LPUSH", elements),
            Edit::Push(End::Right, elements) => self.on_key("RPUSH", elements),
            Edit::Trim(front, back) => {
                self.on_key("LTRIM", &[&number(front), &number(-1 - back as i64)]);
            }
            Edit::Replace(at, element) => self.on_key("LSET", &[&number(at), element]),
            Edit::Insert(at, element, next) => {
                self.on_key("LSET", &[&number(at), placeholder]);
                self.on_key("LINSERT", &[b"AFTER", placeholder, next]);
                self.on_key("LSET", &[&number(at), element]);
            }
            Edit::Remove(positions, from) => {
                positions.iter().for_each(|at| self.on_key("LSET", &[&number(at), placeholder]));
                let count = positions.len() as i64 * if from == End::Left { 1 } else { -1 };
                self.on_key("LREM", &[&number(count), placeholder]);
            }
            Edit::SetField(name, field) => {
                self.on_key("HSET", &[name, field.value]);
                if field.expiry_ms != 0 {
                    self.write(Edit::ExpireField(name, field.expiry_ms))?;
                }
            }
            Edit::ExpireField(_, 0) if !self.target.holds(Loss::FieldExpiry) => {}
            Edit::ExpireField(name, 0) => {
                // Redis 8 renews a field that has expired by its own clock, but does not persist it.
                self.write(Edit::ExpireField(name, DISTANT_MS))?;
                self.on_key("HPERSIST", &[b"FIELDS", b"1", name]);
            }
            Edit::ExpireField(name, at_ms) => {
                self.require(Loss::FieldExpiry)?;
                self.on_key("HPEXPIREAT", &[&number(at_ms), b"FIELDS", b"1", name]);
            }
            Edit::RemoveField(name) => self.on_key("HDEL", &[name]),
            Edit::AddMember(member) => self.on_key("SADD", &[member]),
            Edit::RemoveMember(member) => self.on_key("SREM", &[member]),
            // The shortest digits that parse back to the same number.
            Edit::Score(member, score) => {
                self.on_key("ZADD", &[format!("{score:e}").as_bytes(), member]);
            }
            Edit::RemoveScored(member) => self.on_key("ZREM", &[member]),
            Edit::RemoveRanks(ranks) if ranks.is_empty() => {}
            Edit::RemoveRanks(ranks) => {
                self.on_key("ZREMRANGEBYRANK", &[&number(ranks.start), &number(ranks.end - 1)]);
            }
            Edit::Stream(edit) => self.write_stream(edit)?,
            Edit::TimeSeries(step) => self.write_time_series(step)?,
            Edit::VectorSet(step) => self.write_vector_set(step)?,
            Edit::Opaque => return Err(Obstacle::Opaque),
        }
        Ok(())
    }

    fn write_vector_set(&mut self, step: Step<'_>) -> Result<(), Obstacle> {
        match step {
            // It was logged while this server had no replicas.
            Step::Put { source: None, .. } => return Err(Obstacle::Opaque),
            Step::Put { name, source: Some(source), .. } => {
                let [reduced, degree] = [source.reduced_dimensions, source.degree].map(number);
                let precision: &[u8] = match source.precision {
                    Precision::Float => b"NOQUANT",
                    Precision::Byte => b"Q8",
                    Precision::Bit => b"BIN",
                };
                let args =
                    [b"REDUCE", &*reduced, b"FP32", source.floats, name, precision, b"M", &degree];
                self.on_key("VADD", &args[if source.reduced_dimensions == 0 { 2 } else { 0 }..]);
            }
            Step::Attributes { name, text } => self.on_key("VSETATTR", &[name, text]),
            Step::Remove { name } => self.on_key("VREM", &[name]),
            // A replica builds a graph of its own.
            Step::Relink { .. } | Step::Entry { .. } => {}
        }
        Ok(())
    }

    fn with_ids(&mut self, head: &[&[u8]], ids: &[Id], tail: &[&[u8]]) {
        if !ids.is_empty() {
            self.out.begin(head, ids.len() + tail.len());
            ids.iter().for_each(|id| self.out.args(&[id.text().as_bytes()]));
            self.out.args(tail);
        }
    }

    fn on_group(&mut self, action: &str, group: &[u8], args: &[&[u8]]) {
        self.out.begin(&[b"XGROUP", action.as_bytes(), self.key, group], args.len());
        self.out.args(args);
    }

    fn write_stream(&mut self, edit: StreamEdit<'_>) -> Result<(), Obstacle> {
        let key = self.key;
        let is_ferricstore = self.target.flavor == Flavor::Any;
        match edit {
            StreamEdit::Append { id, names, values } => {
                self.out.begin(&[b"XADD", key, id.text().as_bytes()], 2 * names.len());
                let words = names.iter().zip(values).flat_map(|(name, value)| [name, value]);
                words.for_each(|word| word.with(|text| self.out.args(&[text])));
            }
            StreamEdit::Trim { length } => self.on_key("XTRIM", &[b"MAXLEN", &number(length)]),
            StreamEdit::Delete { ids } => self.with_ids(&[b"XDEL", key], ids, &[]),
            StreamEdit::TrimAcknowledged { ids } => {
                // After an XDEL, no command would bring the greatest deleted ID back to 0-0.
                self.require(Loss::Producers).map_err(|_| Obstacle::Opaque)?;
                for part in ids.chunks(TRIMMED_ENTRIES) {
                    let kept = part.last().and_then(|id| id.next()).ok_or(Obstacle::Opaque)?;
                    self.on_key("XTRIM", &[b"MINID", kept.text().as_bytes(), b"ACKED"]);
                }
            }
            StreamEdit::Counters { state, max_deleted_before } => {
                let is_accepted = state.last >= state.max_deleted.max(max_deleted_before)
                    && (state.length..=i64::MAX as u64).contains(&state.added);
                if !is_accepted {
                    return Err(Obstacle::Opaque);
                }
                self.out.begin(&[b"XSETID", key, state.last.text().as_bytes()], 4);
                self.out.args(&[b"ENTRIESADDED", &number(state.added)]);
                self.out.args(&[b"MAXDELETEDID", state.max_deleted.text().as_bytes()]);
            }
            StreamEdit::Place { read: ..-1, .. } => return Err(Obstacle::Opaque),
            StreamEdit::Place { group, last, read, is_new } => {
                let action = if is_new { "CREATE" } else { "SETID" };
                self.on_group(
                    action,
                    group,
                    &[last.text().as_bytes(), b"ENTRIESREAD", &number(read)],
                );
            }
            StreamEdit::Destroy { group } => self.on_group("DESTROY", group, &[]),
            StreamEdit::AddConsumer { group, consumer } => {
                self.on_group("CREATECONSUMER", group, &[consumer]);
            }
            StreamEdit::DropConsumer { group, consumer } => {
                self.on_group("DELCONSUMER", group, &[consumer]);
            }
            StreamEdit::Deliver { group, consumer, time_ms, deliveries, ids } => {
                let count = number(i64::try_from(deliveries).map_err(|_| Obstacle::Opaque)?);
                let how = [b"TIME", &*number(time_ms), b"RETRYCOUNT", &count, b"FORCE", b"JUSTID"];
                self.with_ids(&[b"XCLAIM", key, group, consumer, b"0"], ids, &how);
            }
            StreamEdit::Acknowledge { group, ids } => {
                self.with_ids(&[b"XACK", key, group], ids, &[])
            }
            StreamEdit::Release { group, deliveries, ids } => {
                self.require(Loss::Released)?;
                let head = [b"XNACK", key, group, b"FAIL", b"IDS", &number(ids.len())];
                self.with_ids(&head, ids, &[b"RETRYCOUNT", &number(deliveries), b"FORCE"]);
            }
            StreamEdit::Retain(retention) => {
                self.require(Loss::Producers)?;
                let [duration, size] = [retention.duration_s, retention.max_size].map(number);
                self.on_key("XCFGSET", &[b"IDMP-DURATION", &duration, b"IDMP-MAXSIZE", &size]);
            }
            StreamEdit::Record { producer, name, id, .. } if is_ferricstore => {
                self.on_key("XCFGSET", &[b"IDMP-RECORD", producer, name, id.text().as_bytes()]);
            }
            StreamEdit::Record { producer, name, id, is_last: true } => {
                self.out.command(&[
                    b"EVAL",
                    RECORD,
                    b"1",
                    key,
                    producer,
                    name,
                    id.text().as_bytes(),
                ]);
            }
            StreamEdit::Record { .. } => return Err(Obstacle::Opaque),
            StreamEdit::Count { added, duplicates } if is_ferricstore => {
                let [added, duplicates] = [added, duplicates].map(|it| number(it.cast_signed()));
                self.on_key("XCFGSET", &[b"IDMP-COUNTS", &added, &duplicates]);
            }
            // Redis does not replicate its count of retries either.
            StreamEdit::Count { .. } => {}
        }
        Ok(())
    }
}

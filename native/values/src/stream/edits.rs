//! The [edits](crate::edits) of a stream. Its deltas count chunks, and do not say whether a group
//! is new, so most steps are described by applying them.

use ferric_engine::Malformed;
use smallvec::SmallVec;

use super::delta::{self, Scope, read_id, read_ids};
use super::{Id, Retention, State, Stream, Word};
use crate::edits::{Edit, Emit, NoEdits};
use crate::wire::Reader;

/// One change of a stream.
#[derive(Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum StreamEdit<'a> {
    /// Adds an entry.
    Append { id: Id, names: &'a [Word<'a>], values: &'a [Word<'a>] },
    /// Removes the oldest entries, so that `length` remain.
    Trim { length: u64 },
    /// Deletes entries, which raises the greatest deleted ID.
    Delete { ids: &'a [Id] },
    /// Removes these entries, which are all up to the last of them that no group refers to. The
    /// stream still has no greatest deleted ID.
    TrimAcknowledged { ids: &'a [Id] },
    /// Sets the counters. The greatest deleted ID has been `max_deleted_before`.
    Counters { state: State, max_deleted_before: Id },
    /// Sets a group's position.
    Place { group: &'a [u8], last: Id, read: i64, is_new: bool },
    /// Removes a group.
    Destroy { group: &'a [u8] },
    /// Creates a consumer.
    AddConsumer { group: &'a [u8], consumer: &'a [u8] },
    /// Removes a consumer and its pending entries.
    DropConsumer { group: &'a [u8], consumer: &'a [u8] },
    /// Makes entries pending for a consumer.
    Deliver { group: &'a [u8], consumer: &'a [u8], time_ms: u64, deliveries: u64, ids: &'a [Id] },
    /// Makes entries pending without an owner.
    Release { group: &'a [u8], deliveries: u64, ids: &'a [Id] },
    /// Entries are no longer pending.
    Acknowledge { group: &'a [u8], ids: &'a [Id] },
    /// Changes the settings of idempotence, and removes all records.
    Retain(Retention),
    /// Records a producer's name for an entry, which `is_last` in the stream or may be gone.
    Record { producer: &'a [u8], name: &'a [u8], id: Id, is_last: bool },
    /// Sets the statistics of idempotence.
    Count { added: u64, duplicates: u64 },
}

type Words<'d> = SmallVec<Word<'d>, 16>;

/// Reads a step that appends an entry: its ID, and its names followed by its values.
pub(crate) fn read_append<'d>(reader: &mut Reader<'d>) -> Result<(Id, Words<'d>), Malformed> {
    let &[delta::APPEND, _] = reader.take(2)? else { return Err(Malformed) };
    let id = read_id(reader, Id::MIN)?;
    let count = reader.size()?.checked_mul(2).ok_or(Malformed)?;
    Ok((id, (0..count).map(|_| Word::read(reader)).collect::<Result<_, _>>()?))
}

fn append(reader: &mut Reader<'_>, emit: &mut Emit<'_>) -> Result<(), Malformed> {
    let (id, words) = read_append(reader)?;
    let (names, values) = words.split_at(words.len() / 2);
    emit(Edit::Stream(StreamEdit::Append { id, names, values }));
    Ok(())
}

fn ids(reader: &mut Reader<'_>) -> Result<Vec<Id>, Malformed> {
    let mut ids = Vec::new();
    read_ids(reader, |id| {
        ids.push(id);
        Ok(())
    })?;
    Ok(ids)
}

/// See [`crate::edits::each_edit`].
pub(crate) fn each(
    delta: &[u8],
    stream: Option<&mut Stream>,
    emit: &mut Emit<'_>,
) -> Result<(), NoEdits> {
    let Some(stream) = stream else { return Ok(Reader::read_all(delta, |it| append(it, emit))?) };
    let mut walk = Walk {
        described: stream.state,
        stream,
        emit,
        group: &[],
        consumer: &[],
        deleted: Vec::new(),
    };
    let mut reader = Reader::new(delta);
    let mut scope = Scope::default();
    while let Some(&code) = reader.rest().first() {
        walk.before_step(reader)?;
        delta::apply_step(walk.stream, &mut scope, &mut reader)?;
        walk.after_step(code);
    }
    walk.end_deletions(walk.stream.state);
    Ok(())
}

struct Walk<'w, 'd> {
    stream: &'w mut Stream,
    emit: &'w mut Emit<'w>,
    /// The counters after the edits so far.
    described: State,
    group: &'d [u8],
    consumer: &'d [u8],
    /// Deletions that are not described yet, because the next steps say what kind they are.
    deleted: Vec<Id>,
}

impl<'d> Walk<'_, 'd> {
    fn emit(&mut self, edit: StreamEdit<'_>) {
        (self.emit)(Edit::Stream(edit));
    }

    fn before_step(&mut self, mut step: Reader<'d>) -> Result<(), NoEdits> {
        let reader = &mut { step };
        match reader.byte()? {
            delta::DELETE => self.deleted.extend(ids(reader)?),
            delta::STATE | delta::REPLACE => {}
            delta::TRIM => {
                // A REPLACE may have begun the trim.
                let length = self.described.length.saturating_sub(self.deleted.len() as u64);
                self.end_deletions(State { length, ..self.stream.state });
            }
            code => {
                self.end_deletions(self.stream.state);
                match code {
                    delta::APPEND => append(&mut step, self.emit)?,
                    delta::RETAIN..=delta::FORGET => self.of_idempotence(code, reader)?,
                    _ => self.of_group(code, reader)?,
                }
            }
        }
        Ok(())
    }

    fn after_step(&mut self, code: u8) {
        let state = self.stream.state;
        match code {
            delta::APPEND => self.described = state,
            delta::TRIM => {
                self.emit(StreamEdit::Trim { length: state.length });
                self.described = state;
            }
            delta::STATE if state.max_deleted == Id::MIN => self.end_deletions(state),
            _ => {}
        }
    }

    /// Describes the deletions and changes of counters that have led to `state`.
    fn end_deletions(&mut self, state: State) {
        let mut ids = std::mem::take(&mut self.deleted);
        let mut before = std::mem::replace(&mut self.described, state);
        ids.sort_unstable();
        before.length = before.length.wrapping_sub(ids.len() as u64);
        match ids.last() {
            // Earlier releases do not name the entries that they delete from pages.
            _ if before.length != state.length => return (self.emit)(Edit::Opaque),
            None => {}
            Some(_) if state.max_deleted == Id::MIN => {
                self.emit(StreamEdit::TrimAcknowledged { ids: &ids });
            }
            Some(&greatest) => {
                before.max_deleted = before.max_deleted.max(greatest);
                self.emit(StreamEdit::Delete { ids: &ids });
            }
        }
        if before != state {
            self.emit(StreamEdit::Counters { state, max_deleted_before: before.max_deleted });
        }
    }

    fn of_group(&mut self, code: u8, reader: &mut Reader<'d>) -> Result<(), NoEdits> {
        let group = self.group;
        match code {
            delta::GROUP => self.group = reader.bytes()?,
            delta::PLACE => {
                let is_new = self.stream.group(group).is_none();
                let last = read_id(reader, Id::MIN)?;
                self.emit(StreamEdit::Place { group, last, read: reader.signed()?, is_new });
            }
            delta::DESTROY => self.emit(StreamEdit::Destroy { group }),
            delta::CONSUMER => {
                self.consumer = reader.bytes()?;
                if self.stream.group(group).ok_or(Malformed)?.named(self.consumer).is_none() {
                    self.emit(StreamEdit::AddConsumer { group, consumer: self.consumer });
                }
            }
            delta::DROP => self.emit(StreamEdit::DropConsumer { group, consumer: reader.bytes()? }),
            delta::DELIVER => self.emit(StreamEdit::Deliver {
                group,
                consumer: self.consumer,
                time_ms: reader.number()?,
                deliveries: reader.number()?,
                ids: &ids(reader)?,
            }),
            delta::RELEASE => {
                let deliveries = reader.number()?;
                self.emit(StreamEdit::Release { group, deliveries, ids: &ids(reader)? });
            }
            delta::ACKNOWLEDGE => self.emit(StreamEdit::Acknowledge { group, ids: &ids(reader)? }),
            delta::UNPAGE | delta::PAGE_OUT => {}
            _ => return Err(NoEdits::UnknownStep),
        }
        Ok(())
    }

    fn of_idempotence(&mut self, code: u8, reader: &mut Reader<'d>) -> Result<(), Malformed> {
        let edit = match code {
            delta::RETAIN => StreamEdit::Retain(Retention {
                duration_s: reader.number()?,
                max_size: reader.number()?,
            }),
            delta::RECORD => {
                let producer = reader.bytes()?;
                let name = reader.bytes()?;
                let id = read_id(reader, Id::MIN)?;
                StreamEdit::Record { producer, name, id, is_last: self.stream.top() == Some(id) }
            }
            delta::COUNT => {
                StreamEdit::Count { added: reader.number()?, duplicates: reader.number()? }
            }
            // Every server forgets records by its own clock.
            _ => return Ok(()),
        };
        self.emit(edit);
        Ok(())
    }
}

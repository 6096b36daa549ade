//! Imports snapshots, which are files in Redis's RDB format.

use std::io::BufRead;

use ferric_commands::families::dump::knows_module;
use ferric_rdb::chunked::{ChunkedWriter, EmptyCheck, Text};
use ferric_rdb::file::{Foreign, ForeignKind, Item, Key, Reader, program};
use ferric_rdb::{Shape, decode, payload};

use super::Failure;
use super::definitions::Definitions;
use super::group::MAX_STRING;
use super::pipe::SET_NEW;
use super::report::Report;
use super::target::{Route, Target};
use crate::client::command::{encode, encode_around};

/// A serialized value of fewer bytes than this may be an empty collection.
const MAYBE_EMPTY_BYTES: usize = 32;

/// Imports a snapshot, and returns the rest of the input. `position` is set to the offset reached,
/// also on failure.
pub(super) fn import<R: BufRead>(
    input: R,
    position: &mut u64,
    target: &mut Target,
    report: &mut Report,
) -> Result<R, Failure> {
    let mut snapshot = Snapshot { reader: Reader::new(input)?, target, report, last: None };
    let mut definitions = Definitions::default();
    let result = snapshot.keys(&mut definitions);
    // The keys before a corrupt part are still imported.
    let result = result.and(snapshot.target.end_groups());
    let result = result.and(definitions.apply(snapshot.target, snapshot.report));
    *position = snapshot.reader.position();
    result.map(|()| snapshot.reader.into_inner())
}

struct Snapshot<'s, R> {
    reader: Reader<R>,
    target: &'s mut Target,
    report: &'s mut Report,
    /// The last key and its type, and the element whose expiry KeyDB stores next.
    last: Option<(Vec<u8>, Shape, Vec<u8>)>,
}

impl<R: BufRead> Snapshot<'_, R> {
    fn keys(&mut self, definitions: &mut Definitions) -> Result<(), Failure> {
        loop {
            self.strings()?;
            let Some(item) = self.reader.next_item()? else { return Ok(()) };
            match item {
                Item::Database(number) => self.target.select(number, self.report)?,
                Item::Key(key) => self.key(key)?,
                Item::Foreign(foreign) => self.foreign(foreign)?,
                Item::ModuleData(module) => {
                    self.report.leave_out(&format!("data of the module type {module}"), b"");
                }
                Item::SearchIndexes(indexes) => definitions.add(indexes, self.report),
                Item::Function(code) => self.functions(&code)?,
                Item::Auxiliary { name, value } => self.auxiliary(&name, &value)?,
                Item::Size(..) => {}
            }
            self.report.progress();
        }
    }

    /// Writes the strings that come next, as long as they are short and do not expire.
    fn strings(&mut self) -> Result<(), Failure> {
        let Snapshot { reader, target, report, last } = self;
        while reader.next_string(|name, value| {
            if !target.is_wanted() {
                report.elsewhere += 1;
                return Ok(());
            }
            report.key(Shape::String);
            set(target, name, value)
        })? {
            *last = None;
            report.progress();
        }
        Ok(())
    }

    /// Loads a function library. It belongs to no database.
    fn functions(&mut self, code: &[u8]) -> Result<(), Failure> {
        if self.target.is_mapped() {
            self.report.elsewhere += 1;
            return Ok(());
        }
        self.report.libraries += 1;
        let replace: &[&[u8]] = if self.target.replace { &[b"REPLACE"] } else { &[] };
        let args = [&[&b"FUNCTION"[..], b"LOAD"], replace, &[code]].concat();
        self.send("FUNCTION LOAD", &library(code), &args)
    }

    fn send(&mut self, name: &'static str, key: &[u8], args: &[&[u8]]) -> Result<(), Failure> {
        self.target.predict(name, key, args, self.report);
        match self.target.pipe(Route::Key(key))? {
            Some(pipe) => pipe.send(name, key, &[&encode(args)]),
            None => Ok(()),
        }
    }

    /// Handles an auxiliary field. These name the server that wrote the file, and hold scripts
    /// before Redis 7.0 and the expiry times of elements in KeyDB.
    fn auxiliary(&mut self, name: &[u8], value: &[u8]) -> Result<(), Failure> {
        match name {
            b"lua" if !self.target.is_mapped() => {
                return self.send("SCRIPT LOAD", value, &[b"SCRIPT", b"LOAD", value]);
            }
            // Commands follow the keys.
            b"aof-preamble" | b"aof-base" if value == b"1" => {
                self.target.require_empty()?;
                self.target.begin_replay()?;
            }
            b"keydb-subexpire-key" => {
                if let Some((_, _, element)) = &mut self.last {
                    *element = value.to_vec();
                }
            }
            b"keydb-subexpire-when" => match self.last.take() {
                Some((key, Shape::Hash, field)) => {
                    let args = [b"HPEXPIREAT", &key[..], value, b"FIELDS", b"1", &field];
                    self.send("HPEXPIREAT", &key, &args)?;
                    self.last = Some((key, Shape::Hash, field));
                }
                Some((key, shape, element)) => {
                    self.report.leave_out("expiry times of set members", &key);
                    self.last = Some((key, shape, element));
                }
                None => {}
            },
            _ => {
                let note = program(name, value).map(|program| format!("written by {program}"));
                self.report.notes.extend(note);
            }
        }
        Ok(())
    }

    /// Returns whether a key is skipped, and counts it if so.
    fn skips(&mut self, expiry_ms: Option<i64>) -> bool {
        if let Some(time) = expiry_ms.filter(|_| self.target.is_wanted()) {
            self.target.note_expiry(time);
        }
        let expired = expiry_ms.is_some_and(|time| self.target.has_expired(time));
        let over = expired || !self.target.is_wanted();
        if over {
            *(if expired { &mut self.report.expired } else { &mut self.report.elsewhere }) += 1;
            self.last = None;
        }
        over
    }

    fn key(&mut self, key: Key) -> Result<(), Failure> {
        let value = self.reader.whole_value(self.target.whole)?;
        if self.skips(key.expiry_ms) {
            if value.is_none() {
                self.reader.value(&mut ferric_rdb::Discard)?;
            }
            return Ok(());
        }
        if let Some(lost) = key.lost {
            self.report.leave_out(lost, &key.name);
        }
        if key.value_type.has_field_expiry() {
            // The times are inside the value, which is not decoded here.
            self.target.note_expiry(0);
        }
        let shape = key.value_type.shape();
        let empty = match value {
            Some(value) => match self.whole(&key, value) {
                Ok(empty) => empty,
                Err(Failure::File(error)) => {
                    self.report.leave_out(&format!("a malformed value: {error}"), &key.name);
                    return Ok(());
                }
                Err(error) => return Err(error),
            },
            None => self.pieces(&key, None)?,
        };
        if empty {
            self.report.empty += 1;
        } else {
            self.report.key(shape);
        }
        self.last = Some((key.name, shape, Vec::new()));
        Ok(())
    }

    /// Writes a value that is in memory. Returns whether it is empty.
    fn whole(&mut self, key: &Key, value: Vec<u8>) -> Result<bool, Failure> {
        let shape = key.value_type.shape();
        let may_be_empty =
            value.len() < MAYBE_EMPTY_BYTES && !matches!(shape, Shape::String | Shape::Stream);
        // The server validates the values that it receives whole.
        if may_be_empty || value.len() > self.target.whole || self.target.is_dry_run() {
            let mut counted = EmptyCheck::default();
            decode::value(key.value_type, &mut &value[1..], &mut counted)?;
            if counted.is_empty() || self.target.is_dry_run() {
                return Ok(counted.is_empty());
            }
        }
        let time = key.expiry_ms.unwrap_or(0).to_string();
        if value.len() > self.target.whole {
            return self.pieces(key, Some(&value));
        }
        if shape == Shape::String {
            let mut text = Text::default();
            decode::value(key.value_type, &mut &value[1..], &mut text)?;
            if key.expiry_ms.is_none() {
                return set(self.target, &key.name, &text.0).map(|()| false);
            }
            let args = [b"SET", &key.name[..], &text.0, b"PXAT", time.as_bytes(), b"NX"];
            let args = &args[..args.len() - usize::from(self.target.replace)];
            return send_around(self.target, SET_NEW, args, 2).map(|()| false);
        }
        let sealed = payload::seal_as(value, key.value_type.version());
        self.restore(&key.name, &time, &sealed).map(|()| false)
    }

    /// Sends a serialized value unchanged with RESTORE.
    fn restore(&mut self, name: &[u8], time: &str, sealed: &[u8]) -> Result<(), Failure> {
        let mut args: Vec<&[u8]> = vec![b"RESTORE", name, time.as_bytes(), sealed, b"ABSTTL"];
        if self.target.replace {
            args.push(b"REPLACE");
        }
        self.target.predict("RESTORE", name, &args, self.report);
        send_around(self.target, "RESTORE", &args, 3)
    }

    /// Writes a large value in chunks. Returns whether it is empty.
    fn pieces(&mut self, key: &Key, value: Option<&[u8]>) -> Result<bool, Failure> {
        let Some(pipe) = self.target.pipe(Route::Key(&key.name))? else {
            let mut counted = EmptyCheck::default();
            self.reader.value(&mut counted)?;
            return Ok(counted.is_empty());
        };
        let mut pieces = ChunkedWriter::new(pipe, key);
        match value {
            Some(value) => decode::value(key.value_type, &mut &value[1..], &mut pieces)?,
            None => self.reader.value(&mut pieces)?,
        }
        let empty = pieces.is_empty();
        if !empty {
            let existed = pieces.finish()?;
            self.report.large += u64::from(!existed);
            self.report.existing += u64::from(existed);
        }
        Ok(empty)
    }

    /// A value of a module, or of a type that only another program has.
    fn foreign(&mut self, foreign: Foreign) -> Result<(), Failure> {
        let Foreign { name, expiry_ms, kind } = foreign;
        if self.skips(expiry_ms) {
            return Ok(());
        }
        self.last = None;
        match kind {
            ForeignKind::Module(module, value) if knows_module(&module) && !value.is_empty() => {
                self.report.module_values += 1;
                let sealed = payload::seal_bytes(value);
                self.restore(&name, &expiry_ms.unwrap_or(0).to_string(), &sealed)?;
            }
            ForeignKind::Module(module, _) => {
                self.report.leave_out(&format!("values of the module type {module}"), &name);
            }
            ForeignKind::Other(what) => self.report.leave_out(what, &name),
        }
        Ok(())
    }
}

/// Sets a string that does not expire.
fn set(target: &mut Target, key: &[u8], value: &[u8]) -> Result<(), Failure> {
    if key.len() + value.len() > MAX_STRING {
        let args = [b"SET", key, value, b"NX"];
        let args = &args[..args.len() - usize::from(target.replace)];
        return send_around(target, SET_NEW, args, 2);
    }
    match target.pipe(Route::Key(key))? {
        Some(pipe) => pipe.set(key, value),
        None => Ok(()),
    }
}

/// Sends a command whose first argument is its key, without copying the argument at index `large`.
fn send_around(
    target: &mut Target,
    name: &'static str,
    args: &[&[u8]],
    large: usize,
) -> Result<(), Failure> {
    let Some(pipe) = target.pipe(Route::Key(args[1]))? else { return Ok(()) };
    let (front, behind) = encode_around(args, large);
    pipe.send(name, args[1], &[&front, args[large], &behind])
}

/// The name in the first line of a function library's code.
fn library(code: &[u8]) -> Vec<u8> {
    let first = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let mut args = first.split(|byte| *byte == b' ');
    args.find_map(|arg| arg.strip_prefix(b"name=")).unwrap_or(first).to_vec()
}

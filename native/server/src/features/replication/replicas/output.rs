//! Encodes commands and whole values for a replica.
//!
//! Nothing here reports that the link has ended. The bytes are then dropped, and the thread finds
//! out after its round.

use std::io::{self, Write};
use std::sync::Arc;

use ferric_commands::families::dump::{Encoding, write_value};
use ferric_commands::{Fault, Outcome};
use ferric_engine::{Entry, Meta, PageSource};
use ferric_rdb::encode::Writer;
use ferric_rdb::payload;
use ferric_resp::{Encoder, Protocol};
use ferric_runtime::sync::Mutex;
use ferric_values::time_series::{Series, is_linked};
use ferric_values::{Kind, registry};

use super::link::{End, Part};
use super::pipe::Pipe;
use super::recent::NameRef;
use super::rules::Rules;
use crate::features::replication::export::queue::MAX_CHUNK_BYTES;
use crate::features::replication::export::state::LIST_NODE;
use crate::features::replication::standby::{OPTION, values};

pub(super) struct Output {
    pub pipe: Pipe,
    buffer: Encoder,
    /// The offset at which the buffer begins.
    flushed: u64,
    /// The database of the next commands, and the one that the replica has selected.
    pub db: u16,
    selected: Option<u16>,
    is_in_transaction: bool,
    pub rules: Rules,
    /// A longer payload is encoded twice: to learn its length, and to send it.
    pub max_kept_bytes: u64,
}

/// The length of a payload, and its bytes unless there are more than `max_bytes`.
#[derive(Default)]
struct Measured {
    len: u64,
    max_bytes: u64,
    bytes: Option<Vec<u8>>,
}

struct MeasuringSink(Arc<Mutex<Measured>>);

impl Write for MeasuringSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let measured = &mut *self.0.lock();
        measured.len += bytes.len() as u64;
        match &mut measured.bytes {
            Some(kept) if measured.len <= measured.max_bytes => kept.extend_from_slice(bytes),
            kept => *kept = None,
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A number as an argument.
pub(super) fn number(value: impl ToString) -> Vec<u8> {
    value.to_string().into_bytes()
}

impl Output {
    pub(super) fn new(pipe: Pipe, offset: u64) -> Output {
        let buffer = Encoder::with_buffer(Vec::new(), Protocol::Resp2);
        Output {
            pipe,
            buffer,
            flushed: offset,
            db: 0,
            selected: None,
            is_in_transaction: false,
            rules: Rules::default(),
            max_kept_bytes: 0,
        }
    }

    pub(super) fn is_for_standby(&self) -> bool {
        self.pipe.link.plan.standby.is_some()
    }

    /// The replica's offset after the commands so far.
    pub(super) fn offset(&self) -> u64 {
        self.flushed + self.buffer.len() as u64
    }

    pub(super) fn flush(&mut self) {
        _ = self.pipe.send(Part::Commands, self.buffer.as_slice());
        self.flushed = self.offset();
        self.buffer.clear();
    }

    /// Adds a command that needs neither a transaction nor a database.
    pub(super) fn bare(&mut self, args: &[&[u8]]) {
        self.buffer.array(args.len());
        self.args(args);
    }

    /// Adds a command to the round's transaction.
    pub(super) fn command(&mut self, args: &[&[u8]]) {
        self.begin(args, 0);
    }

    /// Like [`Output::command`], with `more` arguments to follow.
    pub(super) fn begin(&mut self, args: &[&[u8]], more: usize) {
        if !std::mem::replace(&mut self.is_in_transaction, true) {
            self.bare(&[b"MULTI"]);
        }
        if self.selected.replace(self.db) != Some(self.db) {
            self.bare(&[b"SELECT", &number(self.db)]);
        }
        self.buffer.array(args.len() + more);
        self.args(args);
    }

    pub(super) fn args(&mut self, args: &[&[u8]]) {
        for arg in args {
            if arg.len() < MAX_CHUNK_BYTES {
                self.buffer.bulk(arg);
            } else {
                self.long_arg(arg.len() as u64, |pipe| _ = pipe.send(Part::Commands, arg));
            }
        }
        // Each flush for a Redis replica waits for a commit of its limit.
        if self.buffer.len() >= self.pipe.link.batch_bytes() {
            self.flush();
        }
    }

    fn long_arg(&mut self, len: u64, send: impl FnOnce(&Pipe)) {
        self.buffer.raw(format!("${len}\r\n").as_bytes());
        self.pipe.announce(self.offset() + len);
        self.flush();
        send(&self.pipe);
        self.flushed += len;
        self.buffer.raw(b"\r\n");
    }

    pub(super) fn commit(&mut self) {
        if std::mem::take(&mut self.is_in_transaction) {
            self.bare(&[b"EXEC"]);
        }
    }

    /// Gives a key a value and its expiry. On an error, nothing that has been added changes it.
    pub(super) fn value(
        &mut self,
        key: &[u8],
        entry: Entry<'_>,
        pages: &mut dyn PageSource,
    ) -> Outcome {
        if self.pipe.link.plan.is_extended && values::needs_stored_form(entry) {
            return Ok(values::encode(key, entry, pages, &mut |message| {
                self.command(&[b"REPLCONF", OPTION.as_bytes(), message]);
                self.pipe.link.ended().is_none()
            })?);
        }
        let meta = entry.meta;
        if meta.kind == Kind::String as u8 {
            match meta.expiry_ms {
                0 => self.command(&[b"SET", key, entry.value]),
                at_ms => self.command(&[b"SET", key, entry.value, b"PXAT", &number(at_ms)]),
            }
            return Ok(());
        }
        let target = self.pipe.link.plan.target;
        let version = target.flavor.file_version();
        // Expired fields stay until the log removes them.
        let encoding = Encoding { target, list_node: LIST_NODE, now_ms: 0, key_in_file: Some(key) };
        let linked = is_linked(meta).then(|| Series::of(entry)).transpose()?;
        let head: [&[u8]; 3] = [b"RESTORE", key, &number(meta.expiry_ms)];
        // The images of roots and filters say nothing about the length of their payloads.
        let is_bounded = meta.kind <= Kind::Json as u8 && !registry::is_paged(meta);
        if is_bounded && entry.image_len() < MAX_CHUNK_BYTES {
            let mut writer = Writer::uncompressed(entry.image_len() + 64);
            write_value(&mut writer, entry, pages, encoding)?;
            self.begin(&head, 3);
            self.args(&[&payload::seal_as(writer.finish(), version)]);
        } else {
            let write = |sink: Box<dyn Write + Send>, pages: &mut dyn PageSource| {
                let mut writer = Writer::payload(sink);
                write_value(&mut writer, entry, pages, encoding)?;
                writer.end_payload(version).map_err(|error| Fault::from(error.to_string()))
            };
            let measured = Measured { len: 0, max_bytes: self.max_kept_bytes, bytes: Some(vec![]) };
            let measured = Arc::new(Mutex::new(measured));
            write(Box::new(MeasuringSink(Arc::clone(&measured))), pages)?;
            if let Some(series) = &linked {
                self.link_destinations(key, series, pages)?;
            }
            self.begin(&head, 3);
            let Measured { len, bytes, .. } = std::mem::take(&mut *measured.lock());
            match bytes {
                Some(payload) => {
                    let link = Arc::clone(&self.pipe.link);
                    link.with_payload(payload.len(), || self.args(&[&payload]));
                }
                // A follower deletes pages when its leader does, so this can fail after the length
                // has been sent.
                None => self.long_arg(len, |pipe| {
                    if write(Box::new(pipe.clone()), pages).is_err() {
                        let reason = "a value has lost a page while it was sent";
                        pipe.link.end(End::Restart(reason.into()));
                    }
                }),
            }
        }
        self.args(&[b"REPLACE", b"ABSTTL"]);
        self.rules.forget(NameRef(self.db, key));
        linked.iter().filter_map(|it| it.source()).for_each(|source| self.set_source(key, source));
        Ok(())
    }

    /// Only TS.CREATERULE tells a destination its source. So the key first gets an empty series
    /// with the rules, which the whole one then replaces.
    fn link_destinations(
        &mut self,
        key: &[u8],
        series: &Series,
        pages: &mut dyn PageSource,
    ) -> Outcome {
        let rules = self.rules.named_by_destinations(NameRef(self.db, key), series);
        if !rules.is_empty() {
            let empty = Series::default();
            self.value(key, Entry::of_object(empty.meta(Meta::default()), &empty, 0), pages)?;
            rules.iter().for_each(|(destination, rule)| self.create_rule(key, destination, *rule));
        }
        Ok(())
    }
}

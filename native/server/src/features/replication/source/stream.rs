//! The source's command stream.
//!
//! While there is a backlog, batches are pipelined: the cold keys of a full batch are read while
//! the batch before it is applied. Otherwise this thread and the fetch thread would wait for each
//! other.

use std::io::BufRead;
use std::sync::Arc;

use ferric_commands::table::{CommandEntry, Flag, Trait, named_by};
use ferric_resp::{ArgSlices, Decoder, Limits, Step};
use ferric_values::pattern::is_option;

use super::End;
use super::apply::{Applier, Batch};
use super::prefetch::Reads;
use super::socket::Connection;
use super::spool::Input;
use super::standby::Standby;
use super::state::shown;
use crate::features::replication::standby::OPTION;
use crate::node::context::Args;

/// Applies commands until the connection ends or one of them cannot be applied.
pub(super) fn apply(
    applier: &mut Applier<'_>,
    connection: &Arc<Connection>,
    input: &mut Input<'_>,
    standby: Option<Standby>,
) -> End {
    let (batch, waiting) = (Batch::default(), None);
    let mut stream =
        Stream { applier, connection, batch, waiting, standby, is_in_multi: false, is_asked: true };
    let Err(end) = stream.run(input);
    // Apply what was received before the end instead of requesting it again: the source may never
    // return.
    stream.flush().err().unwrap_or(end)
}

struct Stream<'s, 'h> {
    applier: &'s mut Applier<'h>,
    connection: &'s Arc<Connection>,
    batch: Batch,
    /// The previous batch, if it is not applied yet.
    waiting: Option<Waiting>,
    standby: Option<Standby>,
    /// For a standby, all commands between two marks count as one transaction.
    is_in_multi: bool,
    /// The source waits for an acknowledgement.
    is_asked: bool,
}

struct Waiting {
    batch: Batch,
    reads: Reads,
    /// The database that is selected after the batch.
    db: u16,
}

impl Stream<'_, '_> {
    fn run(&mut self, input: &mut Input<'_>) -> Result<std::convert::Infallible, End> {
        let (mut decoder, mut slices) = (Decoder::new(), ArgSlices::new());
        let mut received = self.applier.position().offset;
        loop {
            if !self.is_in_multi && !input.has_more() {
                self.flush()?;
            }
            let bytes = input.fill_buf()?;
            let len = bytes.len();
            received += len as u64;
            let mut feed = decoder.feed(bytes, &Limits::authenticated());
            loop {
                match feed.next() {
                    Step::Command => slices.with(feed.args(), |args| self.command(args))?,
                    Step::Incomplete { .. } => break,
                    Step::Error(error) => {
                        return Err(End::stopped(format!("cannot read a command: {error}")));
                    }
                }
                if !self.is_in_multi {
                    self.batch.end_unit(received - feed.remaining() as u64);
                    if self.batch.is_full() {
                        self.advance()?;
                    }
                }
            }
            drop(feed);
            input.consume(len);
        }
    }

    fn command(&mut self, args: Args<'_>) -> Result<(), End> {
        if let Some(standby) = &mut self.standby {
            match args {
                [b"REPLCONF", option, message] if *option == OPTION.as_bytes() => {
                    self.is_in_multi = !standby.receive(self.applier, &mut self.batch, message)?;
                    return Ok(());
                }
                [b"EXEC"] => return Ok(()),
                [b"PING" | b"REPLCONF", ..] => {}
                _ => self.is_in_multi = true,
            }
        }
        let Some(entry) = named_by(args).filter(|entry| entry.accepts(args.len())) else {
            return self.unsupported(args);
        };
        match entry.full_name.as_str() {
            "multi" => self.is_in_multi = true,
            "exec" => self.is_in_multi = false,
            "ping" => {}
            "replconf" => self.is_asked |= args.get(1).is_some_and(|it| is_option(it, "GETACK")),
            _ if is_replicated(entry) => self.batch.add(entry, args)?,
            _ => self.unsupported(args)?,
        }
        Ok(())
    }

    #[cold]
    fn unsupported(&mut self, args: Args<'_>) -> Result<(), End> {
        let name = shown(args[0]).to_ascii_uppercase();
        let message = format!("the source has sent the command {name}, which is not supported");
        self.applier.skip(&mut self.batch, name, message)
    }

    /// Starts the reads of the full batch, and applies the previous batch meanwhile.
    fn advance(&mut self) -> Result<(), End> {
        // If the earlier batch fails, this one is dropped.
        let batch = std::mem::take(&mut self.batch);
        let db = self.waiting.as_ref().map_or(self.applier.position().db, |it| it.db);
        let (reads, db) = batch.start_reads(&*self.applier.store().get()?, db);
        if let Some(mut earlier) = self.waiting.take() {
            earlier.reads.wait();
            self.apply(&mut earlier.batch)?;
            self.batch = earlier.batch;
        }
        self.waiting = Some(Waiting { batch, reads, db });
        Ok(())
    }

    /// Applies all complete units, up to the first that fails.
    fn flush(&mut self) -> Result<(), End> {
        let mut batch = std::mem::take(&mut self.batch);
        if let Some(mut earlier) = self.waiting.take() {
            earlier.reads.wait();
            self.apply(&mut earlier.batch)?;
        }
        self.apply(&mut batch)?;
        (self.batch, self.is_asked) = (batch, false);
        Ok(())
    }

    fn apply(&mut self, batch: &mut Batch) -> Result<(), End> {
        let position = self.applier.position().clone();
        let outcome = self.applier.apply(batch, &position);
        self.applier.acknowledge(self.connection, self.is_asked)?;
        super::replaced::release(&*self.applier.store().get()?);
        outcome
    }
}

/// Whether a source may legitimately send the command. A source must not administer this server.
fn is_replicated(entry: &CommandEntry) -> bool {
    let is_own = entry.is(Trait::Wraps) || entry.full_name == "migrate" || entry.has(Flag::Admin);
    let writes = entry.has(Flag::Write) || entry.has(Flag::MayReplicate);
    matches!(entry.full_name.as_str(), "select" | "script|load" | "script|flush")
        || entry.is_callable() && writes && !is_own && !entry.is(Trait::ManagesStore)
}

//! The source's command stream.

use std::io::BufRead;
use std::sync::Arc;

use ferric_commands::table::{CommandEntry, Flag, Trait, named_by};
use ferric_resp::{ArgSlices, Decoder, Limits, Step};
use ferric_values::pattern::is_option;

use super::apply::{Applier, Batch};
use super::connection::Connection;
use super::spool::Input;
use super::{End, is_about_store, shown};
use crate::context::Args;

/// Applies commands until the connection ends or one of them cannot be applied.
pub(super) fn apply(
    applier: &mut Applier<'_>,
    connection: &Arc<Connection>,
    input: &mut Input<'_>,
) -> End {
    let batch = Batch::default();
    let mut stream = Stream { applier, connection, batch, is_in_multi: false, is_asked: true };
    let Err(end) = stream.run(input);
    // What came before the end is not asked for again: the source may be gone for good.
    stream.flush().err().unwrap_or(end)
}

struct Stream<'s, 'h> {
    applier: &'s mut Applier<'h>,
    connection: &'s Arc<Connection>,
    batch: Batch,
    is_in_multi: bool,
    /// The source waits for an acknowledgement.
    is_asked: bool,
}

impl Stream<'_, '_> {
    fn run(&mut self, input: &mut Input<'_>) -> Result<std::convert::Infallible, End> {
        let (mut decoder, mut slices) = (Decoder::new(), ArgSlices::new());
        let mut received = self.applier.position().offset;
        loop {
            if !self.is_in_multi {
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
                        self.flush()?;
                    }
                }
            }
            drop(feed);
            input.consume(len);
        }
    }

    fn command(&mut self, args: Args<'_>) -> Result<(), End> {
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

    fn flush(&mut self) -> Result<(), End> {
        let position = self.applier.position().clone();
        let outcome = self.applier.apply(&mut self.batch, &position);
        self.applier.acknowledge(self.connection, std::mem::take(&mut self.is_asked))?;
        outcome
    }
}

/// Whether a source has any reason to send the command. It must not administer this server.
fn is_replicated(entry: &CommandEntry) -> bool {
    let is_own = entry.is(Trait::Wraps) || entry.full_name == "migrate" || entry.has(Flag::Admin);
    let writes = entry.has(Flag::Write) || entry.has(Flag::MayReplicate);
    matches!(entry.full_name.as_str(), "select" | "script|load" | "script|flush")
        || entry.is_callable() && writes && !is_own && !is_about_store(entry)
}

//! Many commands at once.

use std::io::{self, BufRead, stdin};

use ferric_resp::Value;

use crate::client::command::encode;
use crate::client::words::{Reader, Words};
use crate::client::{Connection, text};
use crate::{DAMAGED, Outcome, WELL, print};

/// Bytes of commands that are sent before their replies are read; a longer command goes alone. They fit into the sockets'
/// buffers, so sending ends even while the server waits for its replies to be read.
const WINDOW: usize = 32 << 10;

/// `--pipe`; the exit status.
pub(super) fn run(connection: &mut Connection) -> Outcome<u8> {
    let mut input = Reader::new(stdin().lock(), 0, true);
    let (mut replies, mut errors, mut malformed) = (0u64, 0u64, None);
    let commands = std::iter::from_fn(|| {
        next_command(&mut input).map_err(|error| malformed = Some(error)).ok()?
    });
    exchange(connection, commands.map(|words| encode(&words)), |reply| {
        replies += 1;
        if matches!(reply, Value::Error(_)) {
            errors += 1;
            eprintln!("{}", text(&reply));
        }
    })?;
    let status = print(
        &format!("errors: {errors}, replies: {replies}\n"),
        if errors == 0 { WELL } else { DAMAGED },
    );
    malformed.map_or(Ok(status), Err)
}

/// The next command of the standard input, which has at least one word.
pub(super) fn next_command(input: &mut Reader<impl BufRead>) -> Outcome<Option<Words>> {
    match input
        .command()
        .map_err(|error| format!("the input at byte {}: {error}", input.position))?
    {
        Some(words) if words.is_empty() => {
            Err(format!("the quotes in line {} do not match", input.lines).into())
        }
        words => Ok(words),
    }
}

/// Sends encoded commands in pipelines, and gives `take` their replies in order.
pub(super) fn exchange(
    connection: &mut Connection,
    commands: impl Iterator<Item = Vec<u8>>,
    mut take: impl FnMut(Value),
) -> io::Result<()> {
    let mut commands = commands.fuse().peekable();
    while let Some(mut bytes) = commands.next() {
        let mut count = 1;
        while let Some(more) = commands.next_if(|more| bytes.len() + more.len() <= WINDOW) {
            bytes.extend(more);
            count += 1;
        }
        connection.send(&bytes)?;
        (0..count).try_for_each(|_| connection.reply().map(&mut take))?;
    }
    Ok(())
}

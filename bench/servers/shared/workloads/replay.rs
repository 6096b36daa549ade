//! Replays a trace: the same commands in the same packets on the same number of connections, each
//! sent after the replies that the client program had received by then.

use std::collections::BTreeMap;

use ferric_harness::client::Client;
use ferric_resp::Value;

use super::Failure;
use super::program::Line;
use super::trace::{self, Event};

/// Empties the server at `port` and replays a trace on it. `on_line` is told of its phases.
///
/// # Errors
/// The trace is malformed, the server's replies differ in their errors, or `on_line` fails.
pub fn replay(
    port: u16,
    trace: &[u8],
    mut on_line: impl FnMut(Line<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let trace = trace::parse(trace)?;
    let mut control = Client::connect(port)?;
    for command in [&["FLUSHALL"][..], &["SCRIPT", "FLUSH"]] {
        control.call(command)?;
    }
    let mut clients: BTreeMap<usize, Client> = BTreeMap::new();
    let end = trace.iter().rposition(|event| matches!(event, Event::End(_))).map_or(0, |at| at + 1);
    for event in &trace[..end] {
        match event {
            Event::Send { connection, bytes } => {
                client(&mut clients, *connection, port)?.send(bytes)?
            }
            Event::Wait { connection, replies, errors } => {
                await_replies(client(&mut clients, *connection, port)?, *replies, *errors)?;
            }
            Event::Begin(name) => on_line(Line::Begin(name))?,
            Event::End(operations) => on_line(Line::End(*operations))?,
        }
    }
    Ok(())
}

fn client(
    clients: &mut BTreeMap<usize, Client>,
    connection: usize,
    port: u16,
) -> Result<&mut Client, Failure> {
    Ok(match clients.entry(connection) {
        std::collections::btree_map::Entry::Occupied(found) => found.into_mut(),
        std::collections::btree_map::Entry::Vacant(place) => place.insert(Client::connect(port)?),
    })
}

/// Fails when there are more errors than the client program had.
fn await_replies(client: &mut Client, replies: u64, errors: u64) -> Result<(), Failure> {
    let mut left = errors;
    for _ in 0..replies {
        if let Value::Error(text) = client.reply()?.value {
            left = left
                .checked_sub(1)
                .ok_or_else(|| format!("unexpected reply: {}", String::from_utf8_lossy(&text)))?;
        }
    }
    Ok(())
}

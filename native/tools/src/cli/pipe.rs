//! Pipelines commands, for `--pipe` and other bulk operations.

use std::io::{self, BufReader, stdin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::time::{Duration, SystemTime};

use ferric_resp::Value;

use crate::client::command::encode;
use crate::client::{Connection, Receiver, Sender, text};
use crate::input::words::{Args, Reader};
use crate::input::{self, Input, READ_SIZE};
use crate::{EXIT_OK, EXIT_PROBLEM, Outcome, print};

/// Bytes of commands that are sent together; a longer command is sent alone. They fit into the
/// socket buffers, so a send completes even while the server waits for its replies to be read.
const WINDOW_BYTES: usize = 32 << 10;

/// Windows that `--pipe` sends ahead of their replies.
const MAX_WINDOWS: usize = 256;

/// Commands on the standard input.
pub(super) type Commands = Reader<BufReader<Input>>;

pub(super) fn standard_input() -> Outcome<Commands> {
    let input = input::decode(Box::new(stdin()))
        .map_err(|error| format!("cannot read the standard input: {error}"))?;
    Ok(Reader::new(BufReader::with_capacity(READ_SIZE, input), 0, true))
}

/// The next command. It is never empty.
pub(super) fn next_command(input: &mut Commands) -> Outcome<Option<Args>> {
    let words = input
        .command()
        .map_err(|error| format!("invalid input at byte {}: {error}", input.position))?;
    match words.as_deref() {
        Some([]) => Err(format!("unbalanced quotes in line {}", input.lines).into()),
        Some([first, ..]) if first.starts_with(b"REDIS0") || first.starts_with(b"VALKEY0") => {
            Err("the input is a snapshot, not commands: use `ferricstore import`".into())
        }
        _ => Ok(words),
    }
}

/// The replies that the reader thread has to wait for.
enum Expected {
    Replies(u64),
    /// From here on the number of replies is unknown. The last reply contains this text.
    Marker(Vec<u8>),
}

#[derive(Default)]
struct Counts {
    replies: AtomicU64,
    errors: AtomicU64,
}

/// Runs `--pipe`, and returns the exit status. `timeout` limits the wait for each reply after all
/// input is sent.
pub(super) fn run(connection: Connection, timeout: Option<Duration>) -> Outcome<u8> {
    let (mut sender, receiver) = connection.split();
    let (expect, expected) = mpsc::sync_channel(MAX_WINDOWS);
    let (finish, finished) = mpsc::channel();
    let counts = Arc::new(Counts::default());
    let theirs = Arc::clone(&counts);
    std::thread::spawn(move || finish.send(receive(receiver, expected, &theirs)));
    let sent = send(&mut sender, expect);
    let received: Outcome<()> = loop {
        let before = counts.replies.load(Relaxed);
        match finished.recv_timeout(timeout.unwrap_or(Duration::MAX)) {
            Ok(outcome) => break outcome.map_err(Into::into),
            Err(RecvTimeoutError::Timeout) if counts.replies.load(Relaxed) > before => {}
            Err(_) => {
                let timeout = timeout.unwrap_or_default();
                break Err(format!("no reply for {timeout:?}; see --pipe-timeout").into());
            }
        }
    };
    let (replies, errors) = (counts.replies.load(Relaxed), counts.errors.load(Relaxed));
    let summary = format!("errors: {errors}, replies: {replies}\n");
    let status = print(&summary, if errors == 0 { EXIT_OK } else { EXIT_PROBLEM });
    sent.and(received).map(|()| status)
}

/// Sends the standard input, up to its first malformed command.
fn send(sender: &mut Sender, expect: SyncSender<Expected>) -> Outcome<()> {
    let mut input = standard_input()?;
    let (mut window, mut count, mut marker) = (Vec::new(), 0, None);
    // If the reader has ended, it reports why.
    let announce = |expected| drop(expect.send(expected));
    let outcome = loop {
        let words = match next_command(&mut input) {
            Ok(Some(words)) => words,
            end => break end.map(drop),
        };
        if marker.is_none() && changes_replies(&words) {
            let text = format!("end of input at {:?}", SystemTime::now()).into_bytes();
            announce(Expected::Replies(std::mem::take(&mut count)));
            announce(Expected::Marker(marker.insert(text).clone()));
        }
        window.extend(encode(&words));
        count += 1;
        if window.len() >= WINDOW_BYTES || input.is_drained() {
            // Announce before sending: the server may stop reading until its replies are read.
            if marker.is_none() {
                announce(Expected::Replies(std::mem::take(&mut count)));
            }
            sender.send(&std::mem::take(&mut window))?;
        }
    };
    match marker {
        None => announce(Expected::Replies(count)),
        Some(marker) => {
            // RESET turns replies on and ends subscriptions. The marker is an unknown command,
            // because every client gets an error for that, whatever its permissions.
            window.extend(encode(&["RESET"]));
            window.extend(encode(&[marker]));
        }
    }
    sender.send(&window)?;
    outcome
}

/// Whether commands no longer have exactly one reply each after this one.
fn changes_replies(words: &Args) -> bool {
    let name = words[0].to_ascii_lowercase();
    name.ends_with(b"subscribe")
        || name == b"client" && words.get(1).is_some_and(|word| word.eq_ignore_ascii_case(b"reply"))
}

fn receive(
    mut receiver: Receiver,
    expected: mpsc::Receiver<Expected>,
    counts: &Counts,
) -> io::Result<()> {
    let count = |reply: &Value| {
        counts.replies.fetch_add(1, Relaxed);
        if matches!(reply, Value::Error(_)) {
            counts.errors.fetch_add(1, Relaxed);
            eprintln!("{}", text(reply));
        }
    };
    for expected in expected {
        match expected {
            Expected::Replies(replies) => {
                (0..replies).try_for_each(|_| receiver.reply().map(|reply| count(&reply)))?;
            }
            Expected::Marker(marker) => loop {
                match receiver.reply()? {
                    Value::Error(text) if text.windows(marker.len()).any(|it| it == marker) => {
                        break;
                    }
                    Value::Simple(text) if text == b"RESET" => {}
                    reply => count(&reply),
                }
            },
        }
    }
    Ok(())
}

/// Sends encoded commands in pipelines, and passes their replies to `take` in order.
pub(super) fn exchange(
    connection: &mut Connection,
    commands: impl Iterator<Item = Vec<u8>>,
    mut take: impl FnMut(Value),
) -> io::Result<()> {
    let mut commands = commands.fuse().peekable();
    while let Some(mut bytes) = commands.next() {
        let mut count = 1;
        while let Some(more) = commands.next_if(|more| bytes.len() + more.len() <= WINDOW_BYTES) {
            bytes.extend(more);
            count += 1;
        }
        connection.send(&bytes)?;
        (0..count).try_for_each(|_| connection.reply().map(&mut take))?;
    }
    Ok(())
}

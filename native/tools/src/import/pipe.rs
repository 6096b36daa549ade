//! A pipelined connection to the server. Commands are sent without waiting for replies, up to a
//! limit, and a separate thread reads the replies.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use ferric_rdb::chunked::Output;
use ferric_resp::Value;

use super::group::Group;
use super::{Failure, Options};
use crate::client::command::{encode, encode_around};
use crate::client::{self, Connection, Sender, text};

/// Bytes that are buffered before a send: as many as the server reads at a time.
const WRITE_SIZE: usize = 64 << 10;

/// The maximum number of batches that wait for their replies.
const MAX_PENDING_BATCHES: usize = 8;

/// Time after which a silent server counts as gone. It is long because the server may be busy with
/// its disk.
const TIMEOUT: Duration = Duration::from_secs(300);

/// The maximum number of distinct errors that are counted separately.
const MAX_KINDS: usize = 1000;

/// Bytes of each command's key that are kept for error messages.
const MAX_KEY_BYTES: usize = 100;

/// The label of a command that sets a key only if it does not exist.
pub(super) const SET_NEW: &str = "SET NX";

/// The label of a command that sets several keys.
const SET_MANY: &str = "MSET";

pub(super) struct Pipe {
    sender: Sender,
    /// The unsent bytes, and the commands that they encode.
    out: Vec<u8>,
    commands: Commands,
    sent: SyncSender<Commands>,
    receiver: JoinHandle<(Replies, io::Result<()>)>,
    /// The database that is selected.
    pub database: u64,
    /// New strings that have not been sent, and whether they replace existing keys.
    group: Group,
    replace: bool,
    /// Groups that the server has refused. Their keys are resent one by one, as are all later keys.
    refused: Arc<Mutex<Vec<Group>>>,
    one_by_one: bool,
}

/// Commands that wait for their replies.
#[derive(Default)]
struct Commands {
    /// Each command's label, and the end of its key in `keys`.
    names: Vec<(&'static str, usize)>,
    keys: Vec<u8>,
    /// The groups of the `SET_MANY` commands, in order.
    groups: Vec<Group>,
    /// The channel for the reply to the last command, if a caller waits for it.
    answer: Option<mpsc::Sender<Value>>,
}

/// A summary of the replies.
#[derive(Default)]
pub(super) struct Replies {
    /// Errors by command and text, each with its count and an example key.
    pub errors: BTreeMap<(&'static str, String), (u64, Vec<u8>)>,
    /// The number of keys that already existed.
    pub existing: u64,
}

impl Pipe {
    /// Connects, and logs in if there are credentials.
    pub(super) fn connect(options: &Options) -> Result<Pipe, Failure> {
        let connection = Connection::open(&options.endpoint)
            .map_err(|error| Failure::Refused(error.to_string()))?;
        connection.set_timeout(Some(TIMEOUT)).map_err(Failure::Connection)?;
        let (sender, input) = connection.split();
        let (sent, waiting) = mpsc::sync_channel(MAX_PENDING_BATCHES);
        let refused: Arc<Mutex<Vec<Group>>> = Arc::default();
        let theirs = refused.clone();
        let receiver = std::thread::spawn(move || receive(input, &waiting, &theirs));
        let mut pipe = Pipe {
            sender,
            out: Vec::new(),
            commands: Commands::default(),
            sent,
            receiver,
            database: 0,
            group: Group::default(),
            replace: options.replace,
            refused,
            one_by_one: false,
        };
        match pipe.call("PING", &["PING"])? {
            error @ Value::Error(_) => {
                Err(Failure::Refused(format!("the server refused PING: {}", text(&error))))
            }
            _ => Ok(pipe),
        }
    }

    /// Sends a command that is the concatenation of `bytes`.
    pub(super) fn send(
        &mut self,
        name: &'static str,
        key: &[u8],
        bytes: &[&[u8]],
    ) -> Result<(), Failure> {
        self.commands.keys.extend_from_slice(&key[..key.len().min(MAX_KEY_BYTES)]);
        self.commands.names.push((name, self.commands.keys.len()));
        for part in bytes {
            if part.len() > WRITE_SIZE {
                // Send a large part directly, to avoid copying it.
                self.write()?;
                self.sender.send(part).map_err(Failure::Connection)?;
            } else {
                self.out.extend_from_slice(part);
            }
        }
        if self.out.len() >= WRITE_SIZE { self.flush() } else { Ok(()) }
    }

    /// Sets a key that occurs only once and has no expiry. It may be sent later: see
    /// [`Pipe::end_group`].
    pub(super) fn set(&mut self, key: &[u8], value: &[u8]) -> Result<(), Failure> {
        let full = self.group.add(key, value);
        if full || self.one_by_one { self.send_group() } else { Ok(()) }
    }

    /// Sends the keys that have been set, and those that the server has refused as a group.
    pub(super) fn send_group(&mut self) -> Result<(), Failure> {
        let refused =
            std::mem::take(&mut *self.refused.lock().unwrap_or_else(PoisonError::into_inner));
        self.one_by_one |= !refused.is_empty();
        refused.iter().try_for_each(|group| self.send_singly(group))?;
        let group = std::mem::take(&mut self.group);
        if group.is_empty() {
            return Ok(());
        }
        if self.one_by_one {
            return self.send_singly(&group);
        }
        group.put_command(&mut self.out, self.replace);
        self.commands.groups.push(group);
        self.send(SET_MANY, b"", &[])
    }

    fn send_singly(&mut self, group: &Group) -> Result<(), Failure> {
        group
            .single_commands(self.replace)
            .try_for_each(|(key, command)| self.send(SET_NEW, key, &[&command]))
    }

    /// Sends all keys that have been set, and waits until the server has them.
    pub(super) fn end_group(&mut self) -> Result<(), Failure> {
        self.send_group()?;
        // Groups that the server has refused by the time of this reply are resent.
        self.call("PING", &["PING"])?;
        self.send_group()
    }

    fn write(&mut self) -> Result<(), Failure> {
        self.sender.send(&self.out).map_err(Failure::Connection)?;
        self.out.clear();
        Ok(())
    }

    /// Sends the buffered commands.
    fn flush(&mut self) -> Result<(), Failure> {
        self.write()?;
        let commands = std::mem::take(&mut self.commands);
        if commands.names.is_empty() {
            Ok(())
        } else {
            self.sent.send(commands).map_err(|_| receiver_ended())
        }
    }

    /// Sends a command, and returns the channel on which its reply will arrive.
    pub(super) fn ask<W: AsRef<[u8]>>(
        &mut self,
        name: &'static str,
        args: &[W],
    ) -> Result<Receiver<Value>, Failure> {
        let (answer, reply) = mpsc::channel();
        let command = encode(args);
        self.flush()?;
        self.out.extend_from_slice(&command);
        self.commands.names.push((name, 0));
        self.commands.answer = Some(answer);
        self.flush()?;
        Ok(reply)
    }

    /// Sends a command and waits for its reply.
    pub(super) fn call<W: AsRef<[u8]>>(
        &mut self,
        name: &'static str,
        args: &[W],
    ) -> Result<Value, Failure> {
        self.ask(name, args)?.recv().map_err(|_| receiver_ended())
    }

    /// Waits for all replies. Returns their summary, and the connection's error if it failed.
    pub(super) fn finish(mut self) -> (Replies, Result<(), Failure>) {
        let flushed = self.flush();
        if flushed.is_err() {
            // Wake the receiver, which would wait for replies to unsent commands.
            self.sender.shut_down();
        }
        drop(self.sent);
        let (replies, received) = self
            .receiver
            .join()
            .unwrap_or_else(|_| (Replies::default(), Err(ErrorKind::Other.into())));
        (replies, received.map_err(Failure::Connection).and(flushed))
    }
}

impl Output for Pipe {
    type Error = Failure;

    fn clear_key(&mut self, key: &[u8]) -> Result<bool, Failure> {
        if self.replace {
            return self.send("DEL", key, &[&encode(&[&b"DEL"[..], key])]).map(|()| true);
        }
        Ok(self.call("EXISTS", &[&b"EXISTS"[..], key])? != Value::Integer(1))
    }

    fn send(&mut self, name: &'static str, args: &[&[u8]]) -> Result<(), Failure> {
        // The last argument may be a long string.
        let last = args.len() - 1;
        let (front, behind) = encode_around(args, last);
        let key = args[if name == "XGROUP" { 2 } else { 1 }];
        Pipe::send(self, name, key, &[&front, args[last], &behind])
    }
}

/// The error when the receiver thread has ended. `finish` reports the cause.
fn receiver_ended() -> Failure {
    Failure::Connection(ErrorKind::ConnectionAborted.into())
}

/// Reads replies until none is outstanding and the sender has finished.
fn receive(
    mut input: client::Receiver,
    waiting: &Receiver<Commands>,
    refused: &Mutex<Vec<Group>>,
) -> (Replies, io::Result<()>) {
    let mut replies = Replies::default();
    while let Ok(Commands { names, keys, groups, answer }) = waiting.recv() {
        let (mut start, mut groups) = (0, groups.into_iter());
        for (name, end) in names {
            match input.reply() {
                Err(error) => return (replies, Err(error)),
                // The caller may have stopped waiting.
                Ok(reply) if answer.is_some() => {
                    drop(answer.as_ref().map(|answer| answer.send(reply)))
                }
                Ok(reply) if name == SET_MANY => {
                    let group = groups.next();
                    if matches!(reply, Value::Error(_) | Value::Integer(0)) {
                        refused.lock().unwrap_or_else(PoisonError::into_inner).extend(group);
                    }
                }
                Ok(Value::Error(text)) => replies.error(name, &text, &keys[start..end]),
                Ok(Value::Null) if name == SET_NEW => replies.existing += 1,
                Ok(_) => {}
            }
            start = end;
        }
    }
    (replies, Ok(()))
}

impl Replies {
    fn error(&mut self, name: &'static str, text: &[u8], key: &[u8]) {
        if text.starts_with(b"BUSYKEY") {
            self.existing += 1;
            return;
        }
        let mut kind = (name, String::from_utf8_lossy(text).into_owned());
        if self.errors.len() >= MAX_KINDS && !self.errors.contains_key(&kind) {
            kind.1 = "other errors".into();
        }
        self.errors.entry(kind).or_insert_with(|| (0, key.to_vec())).0 += 1;
    }
}

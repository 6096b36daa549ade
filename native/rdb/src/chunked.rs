//! Turns a large value into the commands that build it in chunks.

use crate::file::Key;
use crate::packed::Element;
use crate::{Consumer, Error, Group, Id, Idempotence, Pending, Shape, Sink, StreamState};

/// The destination of the commands.
pub trait Output {
    /// The output's error type.
    type Error: From<Error>;

    /// Deletes the key before its first chunk, or returns false if an existing key must be kept.
    ///
    /// # Errors
    /// The output fails.
    fn clear_key(&mut self, key: &[u8]) -> Result<bool, Self::Error>;

    /// Sends a command. `args` starts with its `name`.
    ///
    /// # Errors
    /// The output fails.
    fn send(&mut self, name: &'static str, args: &[&[u8]]) -> Result<(), Self::Error>;
}

/// A command's arguments, concatenated, and the end offset of each.
#[derive(Default)]
struct ArgBuffer {
    text: Vec<u8>,
    ends: Vec<usize>,
}

impl ArgBuffer {
    fn push(&mut self, arg: &[u8]) {
        self.text.extend_from_slice(arg);
        self.ends.push(self.text.len());
    }

    fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(|(start, end)| &self.text[start..*end])
    }
}

fn encode(args: &[&[u8]]) -> ArgBuffer {
    let mut encoded = ArgBuffer::default();
    args.iter().for_each(|arg| encoded.push(arg));
    encoded
}

/// The limits of a chunk, in bytes and in arguments. The server syncs each chunk before it reads
/// the next, and other clients wait for the key while it applies one.
const CHUNK_BYTES: usize = 256 << 10;
const CHUNK_ELEMENTS: usize = 16 << 10;

/// Writes a value in chunks. Nothing is sent until the first chunk is full.
pub struct ChunkedWriter<'p, O> {
    output: &'p mut O,
    key: &'p Key,
    state: State,
    /// The command that writes a chunk.
    command: &'static str,
    /// The arguments of the current chunk. `count` is their number.
    args: ArgBuffer,
    count: usize,
    /// Complete commands to send after the chunk: those for streams and for field expiry.
    commands: Vec<(&'static str, ArgBuffer)>,
    gathered: usize,
    empty: bool,
    stream: Stream,
}

/// The progress of writing a value.
#[derive(PartialEq, Eq)]
enum State {
    /// Nothing has been sent.
    Gathering,
    /// Chunks have been sent.
    Writing,
    /// The key exists on the server and is kept.
    Existing,
}

/// The stream data seen so far.
#[derive(Default)]
struct Stream {
    state: StreamState,
    has_entries: bool,
    group: Vec<u8>,
    consumer: Vec<u8>,
}

impl<'p, O: Output> ChunkedWriter<'p, O> {
    /// A sink for the value of `key`.
    pub fn new(output: &'p mut O, key: &'p Key) -> ChunkedWriter<'p, O> {
        ChunkedWriter {
            output,
            key,
            state: State::Gathering,
            command: "",
            args: ArgBuffer::default(),
            count: 0,
            commands: Vec::new(),
            gathered: 0,
            empty: true,
            stream: Stream::default(),
        }
    }

    /// Whether the value has no elements.
    pub fn is_empty(&self) -> bool {
        self.empty
    }

    /// Writes the remaining elements and the expiry. Returns whether the key already existed and
    /// was kept.
    ///
    /// # Errors
    /// The output fails.
    pub fn finish(mut self) -> Result<bool, O::Error> {
        self.send_chunk()?;
        if self.key.value_type.shape() == Shape::Stream {
            self.add_state();
            self.send_chunk()?;
        }
        if let (State::Writing, Some(time)) = (&self.state, self.key.expiry_ms) {
            let time = time.max(1).to_string();
            let args = [b"PEXPIREAT", &self.key.name[..], time.as_bytes()];
            self.output.send("PEXPIREAT", &args)?;
        }
        Ok(self.state == State::Existing)
    }

    /// Adds arguments to the chunk, and sends it if it is full.
    fn add(&mut self, args: &[&[u8]]) -> Result<(), O::Error> {
        for arg in args {
            self.gathered += arg.len() + size_of::<u64>();
            if self.state != State::Existing {
                self.args.push(arg);
            }
        }
        self.count += args.len();
        self.empty = false;
        self.send_if_large()
    }

    /// Adds a separate command, to be sent after the chunk.
    fn add_command(&mut self, name: &'static str, command: ArgBuffer) {
        self.gathered += command.text.len();
        if self.state != State::Existing {
            self.commands.push((name, command));
        }
    }

    fn send_if_large(&mut self) -> Result<(), O::Error> {
        let elements = self.count.max(self.commands.len());
        let full = elements >= CHUNK_ELEMENTS || self.gathered >= CHUNK_BYTES;
        if full && self.state != State::Existing { self.send_chunk() } else { Ok(()) }
    }

    /// Sends the buffered chunk and commands.
    fn send_chunk(&mut self) -> Result<(), O::Error> {
        if self.state == State::Gathering {
            self.begin_writing()?;
        }
        let name = &self.key.name;
        if self.state == State::Writing {
            if self.count > 0 {
                let head = [self.command.as_bytes(), name].into_iter();
                let args: Vec<_> = head.chain(self.args.iter()).collect();
                self.output.send(self.command, &args)?;
            }
            for (command, args) in &self.commands {
                self.output.send(command, &args.iter().collect::<Vec<_>>())?;
            }
        }
        self.args = ArgBuffer::default();
        self.commands.clear();
        (self.count, self.gathered) = (0, 0);
        Ok(())
    }

    /// Deletes an existing key, or finds that it must be kept.
    fn begin_writing(&mut self) -> Result<(), O::Error> {
        let is_free = self.output.clear_key(&self.key.name)?;
        self.state = if is_free { State::Writing } else { State::Existing };
        Ok(())
    }

    /// Adds the command that sets a stream's metadata. It comes last, because the stream must
    /// exist.
    fn add_state(&mut self) {
        let StreamState { last, max_deleted, added, .. } = self.stream.state;
        let (last, added, max_deleted) = (text(last), added.to_string(), text(max_deleted));
        let tail = [b"ENTRIESADDED", added.as_bytes(), b"MAXDELETEDID", &max_deleted[..]];
        let args = [&[b"XSETID", &self.key.name[..], &last], &tail[..]].concat();
        self.add_command("XSETID", encode(&args));
    }
}

impl<O: Output> Sink for ChunkedWriter<'_, O> {
    type Error = O::Error;

    fn begin(&mut self, shape: Shape, _len: u64) -> Result<(), O::Error> {
        self.command = match shape {
            Shape::String => "SET",
            Shape::List => "RPUSH",
            Shape::Set => "SADD",
            Shape::SortedSet => "ZADD",
            Shape::Hash => "HSET",
            Shape::Stream => "XADD",
        };
        // Only strings and streams may be empty.
        self.empty = !matches!(shape, Shape::String | Shape::Stream);
        Ok(())
    }

    fn string(&mut self, value: Vec<u8>) -> Result<(), O::Error> {
        if value.len() <= CHUNK_BYTES {
            return self.add(&[&value]);
        }
        self.begin_writing()?;
        if self.state == State::Existing {
            return Ok(());
        }
        self.output.send("SET", &[b"SET", &self.key.name, &value])
    }

    fn element(&mut self, element: &[u8]) -> Result<(), O::Error> {
        self.add(&[element])
    }

    fn member(&mut self, member: &[u8]) -> Result<(), O::Error> {
        self.add(&[member])
    }

    fn scored(&mut self, member: &[u8], score: f64) -> Result<(), O::Error> {
        // The shortest digits that parse back to the same number.
        self.add(&[format!("{score:e}").as_bytes(), member])
    }

    fn field(&mut self, field: &[u8], value: &[u8], expiry_ms: u64) -> Result<(), O::Error> {
        if expiry_ms > 0 {
            let time = expiry_ms.to_string();
            let key = &self.key.name;
            let args = [b"HPEXPIREAT", &key[..], time.as_bytes(), b"FIELDS", b"1", field];
            self.add_command("HPEXPIREAT", encode(&args));
        }
        self.add(&[field, value])
    }

    fn entry(&mut self, id: Id, fields: &[(Element<'_>, Element<'_>)]) -> Result<(), O::Error> {
        let texts: Vec<_> =
            fields.iter().flat_map(|(field, value)| [field.text(), value.text()]).collect();
        let (id, key) = (text(id), self.key);
        let mut args: Vec<&[u8]> = vec![b"XADD", &key.name, &id];
        args.extend(texts.iter().map(|text| &text[..]));
        self.add_command("XADD", encode(&args));
        self.stream.has_entries = true;
        self.send_if_large()
    }

    fn state(&mut self, state: &StreamState) -> Result<(), O::Error> {
        self.stream.state = state.clone();
        if !self.stream.has_entries {
            // The commands that follow need the key, and an entry would change its counters.
            let key = &self.key.name[..];
            self.add_command(
                "XGROUP",
                encode(&[b"XGROUP", b"CREATE", key, b"-", b"0", b"MKSTREAM"]),
            );
            self.add_command("XGROUP", encode(&[b"XGROUP", b"DESTROY", key, b"-"]));
        }
        Ok(())
    }

    fn group(&mut self, group: &Group) -> Result<(), O::Error> {
        self.stream.group.clone_from(&group.name);
        let (last, key) = (text(group.last), self.key);
        // -1 stands for "not known".
        let read = group.read.map_or("-1".to_owned(), |read| read.to_string());
        let args = [&b"XGROUP"[..], b"CREATE", &key.name, &group.name, &last, b"MKSTREAM"];
        let args = [&args, &[b"ENTRIESREAD", read.as_bytes()][..]].concat();
        self.add_command("XGROUP", encode(&args));
        self.send_if_large()
    }

    fn consumer(&mut self, consumer: &Consumer) -> Result<(), O::Error> {
        self.stream.consumer.clone_from(&consumer.name);
        let (group, key) = (&self.stream.group, self.key);
        let args = [&b"XGROUP"[..], b"CREATECONSUMER", &key.name, group, &consumer.name];
        self.add_command("XGROUP", encode(&args));
        self.send_if_large()
    }

    fn pending(&mut self, pending: &Pending) -> Result<(), O::Error> {
        let Stream { group, consumer, .. } = &self.stream;
        let key = self.key;
        let (id, time) = (text(pending.id), pending.delivered_ms.to_string());
        let count = pending.deliveries.to_string();
        let claim = [b"XCLAIM", &key.name[..], group, consumer, b"0", &id];
        let how = [b"TIME", time.as_bytes(), b"RETRYCOUNT", count.as_bytes()];
        let args = [&claim[..], &how[..], &[b"FORCE", b"JUSTID"]].concat();
        self.add_command("XCLAIM", encode(&args));
        self.send_if_large()
    }

    fn keeps_released(&self) -> bool {
        true
    }

    fn released(&mut self, pending: &Pending) -> Result<(), O::Error> {
        let (id, count) = (text(pending.id), pending.deliveries.to_string());
        let release =
            [b"XNACK", &self.key.name[..], &self.stream.group, b"FAIL", b"IDS", b"1", &id];
        let args = [&release[..], &[b"RETRYCOUNT", count.as_bytes(), b"FORCE"]].concat();
        self.add_command("XNACK", encode(&args));
        self.send_if_large()
    }

    fn idempotence(&mut self, known: &Idempotence) -> Result<(), O::Error> {
        let [duration, max_size, added, duplicates] =
            [known.duration_s, known.max_size, known.added, known.duplicates]
                .map(|number| number.to_string().into_bytes());
        let mut configure = |options: &[&[u8]]| {
            let args = [&[b"XCFGSET", &self.key.name[..]], options].concat();
            self.add_command("XCFGSET", encode(&args));
            self.send_if_large()
        };
        configure(&[b"IDMP-DURATION", &duration, b"IDMP-MAXSIZE", &max_size])?;
        for producer in &known.producers {
            for (name, id) in &producer.records {
                configure(&[b"IDMP-RECORD", &producer.name, name, &text(*id)])?;
            }
        }
        configure(&[b"IDMP-COUNTS", &added, &duplicates])
    }
}

/// Formats an ID as a command argument.
fn text(id: Id) -> Vec<u8> {
    format!("{}-{}", id.ms, id.seq).into_bytes()
}

/// A sink that keeps a string value.
#[derive(Default)]
pub struct Text(pub Vec<u8>);

impl Sink for Text {
    type Error = Error;

    fn begin(&mut self, _shape: Shape, _len: u64) -> Result<(), Error> {
        Ok(())
    }

    fn string(&mut self, value: Vec<u8>) -> Result<(), Error> {
        self.0 = value;
        Ok(())
    }
}

/// A sink that only records whether a value has any elements.
#[derive(Default)]
pub struct EmptyCheck(bool);

impl EmptyCheck {
    /// Whether the value has no elements.
    pub fn is_empty(&self) -> bool {
        !self.0
    }
}

impl Sink for EmptyCheck {
    type Error = Error;

    fn begin(&mut self, shape: Shape, _len: u64) -> Result<(), Error> {
        self.0 = matches!(shape, Shape::String | Shape::Stream);
        Ok(())
    }

    fn element(&mut self, _element: &[u8]) -> Result<(), Error> {
        self.0 = true;
        Ok(())
    }

    fn member(&mut self, _member: &[u8]) -> Result<(), Error> {
        self.0 = true;
        Ok(())
    }

    fn scored(&mut self, _member: &[u8], _score: f64) -> Result<(), Error> {
        self.0 = true;
        Ok(())
    }

    fn field(&mut self, _field: &[u8], _value: &[u8], _expiry_ms: u64) -> Result<(), Error> {
        self.0 = true;
        Ok(())
    }
}

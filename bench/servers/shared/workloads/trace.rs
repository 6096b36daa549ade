//! A replayable file of the traffic between a client program and its server.
//!
//! The file has one line per event, in order. A `send` line is followed by `LENGTH` bytes exactly
//! as they were sent, and a newline.
//!
//! ```text
//! send CONNECTION LENGTH
//! wait CONNECTION REPLIES ERRORS
//! begin NAME
//! end OPERATIONS
//! ```

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;

use super::Failure;

/// More connections than any of the programs opens.
const MAX_CONNECTIONS: usize = 1000;

#[derive(Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// Commands, or a part of one, were sent.
    Send { connection: usize, bytes: &'a [u8] },
    /// The client received `replies` more replies, `errors` of them errors, before it continued.
    Wait { connection: usize, replies: u64, errors: u64 },
    /// A measured phase begins.
    Begin(&'a str),
    /// The phase ends, after this many operations.
    End(u64),
}

/// Appends events to a trace file.
pub struct Writer(BufWriter<File>);

impl Writer {
    pub fn create(path: &Path) -> io::Result<Writer> {
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        Ok(Writer(BufWriter::new(File::create(path)?)))
    }

    pub fn add(&mut self, event: &Event<'_>) -> io::Result<()> {
        match event {
            Event::Send { connection, bytes } => {
                writeln!(self.0, "send {connection} {}", bytes.len())?;
                self.0.write_all(bytes)?;
                writeln!(self.0)
            }
            Event::Wait { connection, replies, errors } => {
                writeln!(self.0, "wait {connection} {replies} {errors}")
            }
            Event::Begin(name) => writeln!(self.0, "begin {name}"),
            Event::End(operations) => writeln!(self.0, "end {operations}"),
        }
    }

    pub fn finish(mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// The events in the bytes of a file.
pub fn parse(mut bytes: &[u8]) -> Result<Vec<Event<'_>>, Failure> {
    let mut events = Vec::new();
    while !bytes.is_empty() {
        let end = bytes.iter().position(|byte| *byte == b'\n').ok_or("a line has no end")?;
        let line = std::str::from_utf8(&bytes[..end])?;
        bytes = &bytes[end + 1..];
        let event = match line.split_once(' ') {
            Some(("send", rest)) => {
                let [connection, length] = numbers(rest)?;
                let length = usize::try_from(length)?;
                let sent = bytes.get(..length).ok_or("the last commands are not complete")?;
                bytes = bytes.get(length + 1..).ok_or("the last commands are not complete")?;
                Event::Send { connection: checked(connection)?, bytes: sent }
            }
            Some(("wait", rest)) => {
                let [connection, replies, errors] = numbers(rest)?;
                Event::Wait { connection: checked(connection)?, replies, errors }
            }
            Some(("begin", name)) => Event::Begin(name),
            Some(("end", operations)) => Event::End(operations.parse()?),
            _ => return Err(format!("not an event: {line}").into()),
        };
        events.push(event);
    }
    Ok(events)
}

fn numbers<const N: usize>(text: &str) -> Result<[u64; N], Failure> {
    let numbers = text.split(' ').map(str::parse).collect::<Result<Vec<u64>, _>>()?;
    numbers.try_into().map_err(|_| format!("{N} numbers are expected, not '{text}'").into())
}

fn checked(connection: u64) -> Result<usize, Failure> {
    let connection = usize::try_from(connection)?;
    if connection < MAX_CONNECTIONS {
        Ok(connection)
    } else {
        Err(format!("there are no more than {MAX_CONNECTIONS} connections").into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ferric_harness::server::Scratch;

    #[test]
    fn events_round_trip() {
        let events = [
            Event::Begin("jobs added"),
            Event::Send { connection: 2, bytes: b"*1\r\n$4\r\nPI\n\0\r\n" },
            Event::Wait { connection: 2, replies: 3, errors: 1 },
            Event::End(17),
        ];
        let scratch = Scratch::below(&std::env::temp_dir(), "trace").expect("directory");
        let path = scratch.path().join("below").join("trace");
        let mut writer = Writer::create(&path).expect("file");
        for event in &events {
            writer.add(event).expect("written");
        }
        writer.finish().expect("written");
        let bytes = fs::read(&path).expect("file");
        assert_eq!(parse(&bytes).expect("valid"), events);
        // Truncation is detected, unless it falls between two events.
        assert!(parse(&bytes[..30]).is_err() && parse(&bytes[..bytes.len() - 1]).is_err());
    }

    #[test]
    fn malformed_events_are_rejected() {
        for text in ["wait 1\n", "send 1 x\n", "wait 1000 1 0\n", "rest\n", "send 0 99\nabc\n"] {
            assert!(parse(text.as_bytes()).is_err(), "{text}");
        }
    }
}

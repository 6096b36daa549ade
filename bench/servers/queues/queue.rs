//! One pipelining client that fills a queue and drains it, and checks the order of its elements.

use std::ops::Range;
use std::time::{Duration, Instant};

use ferric_harness::client::{Client, encode};
use ferric_harness::rng::Rng;
use ferric_resp::Value;

use crate::Failure;

/// Elements in a pipeline.
pub const BATCH: u64 = 256;
/// Random bytes from which elements are cut: far more than a page, so that none compresses.
const NOISE: usize = 4 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    List,
    Stream,
}

impl Kind {
    pub fn name(self) -> &'static str {
        if self == Kind::List { "list" } else { "stream" }
    }
}

pub struct Queue {
    pub client: Client,
    kind: Kind,
    key: &'static [u8],
    element: usize,
    noise: Vec<u8>,
    /// The numbers of the elements now in the queue.
    held: Range<u64>,
}

impl Queue {
    pub fn create(
        mut client: Client,
        kind: Kind,
        key: &'static str,
        element: usize,
    ) -> Result<Queue, Failure> {
        if kind == Kind::Stream {
            client.call(&["XGROUP", "CREATE", key, "workers", "0", "MKSTREAM"])?;
        }
        let mut rng = Rng::new(1);
        let noise = (0..NOISE + element).map(|_| rng.below(256) as u8).collect();
        Ok(Queue { client, kind, key: key.as_bytes(), element, noise, held: 1..1 })
    }

    fn element(&self, number: u64) -> &[u8] {
        &self.noise[number as usize * self.element % NOISE..][..self.element]
    }

    /// Adds `batches` batches, one command per element.
    pub fn fill(&mut self, batches: u64) -> Result<Duration, Failure> {
        let (began, mut request) = (Instant::now(), Vec::new());
        for _ in 0..batches {
            request.clear();
            for number in self.held.end..self.held.end + BATCH {
                let (element, id) = (self.element(number), number.to_string());
                match self.kind {
                    Kind::List => encode(&mut request, &[b"RPUSH", self.key, element]),
                    Kind::Stream => {
                        encode(&mut request, &[b"XADD", self.key, id.as_bytes(), b"job", element]);
                    }
                }
            }
            self.client.send(&request)?;
            (0..BATCH).try_for_each(|_| self.reply().map(drop))?;
            self.held.end += BATCH;
        }
        Ok(began.elapsed())
    }

    /// Removes `batches` batches: by LPOP, or by XREADGROUP, XACK and XTRIM.
    pub fn drain(&mut self, batches: u64) -> Result<Duration, Failure> {
        let (began, mut request) = (Instant::now(), Vec::new());
        for _ in 0..batches {
            let numbers = self.held.start..self.held.start + BATCH;
            request.clear();
            match self.kind {
                Kind::List => {
                    numbers.clone().for_each(|_| encode(&mut request, &[b"LPOP", self.key]))
                }
                Kind::Stream => self.consume(&mut request, numbers.clone()),
            }
            self.client.send(&request)?;
            let mut taken = Vec::new();
            for _ in 0..if self.kind == Kind::List { BATCH } else { 3 } {
                elements_in(self.reply()?, self.element, &mut taken);
            }
            if !taken.iter().map(Vec::as_slice).eq(numbers.clone().map(|it| self.element(it))) {
                return Err(format!("elements {numbers:?} are not those that were added").into());
            }
            self.held.start = numbers.end;
        }
        Ok(began.elapsed())
    }

    /// The commands by which a consumer handles these entries.
    fn consume(&self, request: &mut Vec<u8>, numbers: Range<u64>) {
        let key = String::from_utf8_lossy(self.key);
        let ids: String = numbers.clone().map(|number| format!(" {number}")).collect();
        for command in [
            format!("XREADGROUP GROUP workers one COUNT {BATCH} STREAMS {key} >"),
            format!("XACK {key} workers{ids}"),
            format!("XTRIM {key} MINID {}", numbers.end),
        ] {
            encode(request, &command.split(' ').collect::<Vec<_>>());
        }
    }

    pub fn check_length(&mut self) -> Result<(), Failure> {
        let command = if self.kind == Kind::List { b"LLEN" } else { b"XLEN" };
        let (length, expected) =
            (self.client.call(&[command, self.key])?, self.held.end - self.held.start);
        if length != Value::Integer(expected as i64) {
            return Err(format!("the length is {length:?}, not {expected}").into());
        }
        Ok(())
    }

    fn reply(&mut self) -> Result<Value, Failure> {
        let reply = self.client.reply()?;
        if reply.bytes.starts_with(b"-") {
            return Err(String::from_utf8_lossy(&reply.bytes).trim_end().into());
        }
        Ok(reply.value)
    }
}

/// Appends the strings of `len` bytes in a reply. IDs and names are shorter than any element.
fn elements_in(reply: Value, len: usize, out: &mut Vec<Vec<u8>>) {
    match reply {
        Value::Bulk(bytes) if bytes.len() == len => out.push(bytes),
        Value::Array(parts) => parts.into_iter().for_each(|part| elements_in(part, len, out)),
        _ => {}
    }
}

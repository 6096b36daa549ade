//! The collections, the commands on them, and the clients that send those.

use std::time::{Duration, Instant};

use ferric_harness::client::{Client, encode};
use ferric_harness::large::picks::Picks;
use ferric_harness::rng::Rng;
use ferric_load::Histogram;
use ferric_resp::Value;

use crate::Failure;

/// Random bytes from which elements are cut: far more than a page, so that none compresses.
const NOISE: usize = 4 << 20;
const ID_BYTES: usize = 17;
/// The connections that load a collection, and the elements of each of their commands.
const LOADERS: u64 = 4;
const LOAD_BATCH: u64 = 50;
/// The members of a range.
const RANGE: u64 = 100;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Hash,
    Set,
    SortedSet,
}

impl Kind {
    pub const ALL: [Kind; 3] = [Kind::Hash, Kind::Set, Kind::SortedSet];

    pub fn name(self) -> &'static str {
        ["hash", "set", "zset"][self as usize]
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Read,
    Update,
    Range,
}

/// Some collections of one type, with the same elements.
pub struct Collections {
    pub kind: Kind,
    pub keys: u64,
    pub elements: u64,
    /// Bytes of an element beyond its ID: a field's value, or the rest of a member.
    padding: usize,
    noise: Vec<u8>,
}

/// The clients of a run.
#[derive(Clone, Copy)]
pub struct Clients {
    pub connections: u64,
    pub pipeline: u64,
    pub time: Duration,
}

impl Collections {
    pub fn new(kind: Kind, keys: u64, elements: u64, element_bytes: usize) -> Collections {
        let padding = element_bytes.saturating_sub(ID_BYTES).min(NOISE / 2);
        Collections { kind, keys, elements, padding, noise: Rng::new(1).bytes(NOISE) }
    }

    pub fn command_name(&self, operation: Operation) -> &'static str {
        match operation {
            Operation::Read => ["HGET", "SISMEMBER", "ZSCORE"][self.kind as usize],
            Operation::Update => ["HSET", "SREM + SADD", "ZADD"][self.kind as usize],
            Operation::Range => "ZRANGE of 100",
        }
    }

    fn noise(&self, number: u64) -> &[u8] {
        let start = Rng::new(number).below((NOISE - self.padding) as u64) as usize;
        &self.noise[start..start + self.padding]
    }

    /// A field's name, or a member.
    fn name(&self, number: u64) -> Vec<u8> {
        let padding = if self.kind == Kind::Hash { &[] } else { self.noise(number) };
        [format!("user:{number:012}").as_bytes(), padding].concat()
    }

    /// Appends the arguments that add an element.
    fn addition(&self, (number, score): (u64, u64), rng: &mut Rng, args: &mut Vec<Vec<u8>>) {
        match self.kind {
            Kind::Hash => args.extend([self.name(number), self.noise(rng.bits()).to_vec()]),
            Kind::Set => args.push(self.name(number)),
            Kind::SortedSet => {
                args.extend([score.to_string().into(), self.name(number)]);
            }
        }
    }

    fn start(&self, command: &str, key: u64) -> Vec<Vec<u8>> {
        vec![command.into(), format!("{}:{key}", self.kind.name()).into()]
    }

    fn start_addition(&self, key: u64) -> Vec<Vec<u8>> {
        self.start(["HSET", "SADD", "ZADD"][self.kind as usize], key)
    }

    pub fn load(&self, port: u16) -> Result<(), Failure> {
        let batches = self.elements.div_ceil(LOAD_BATCH);
        on_threads(LOADERS, |loader| {
            let (mut client, mut rng) = (Client::connect(port)?, Rng::new(loader));
            for batch in (loader..self.keys * batches).step_by(LOADERS as usize) {
                let (mut args, first) = (self.start_addition(batch / batches), batch % batches);
                let numbers = first * LOAD_BATCH..self.elements.min((first + 1) * LOAD_BATCH);
                // Scores ascend, as in a schedule. Updates then scatter them.
                numbers.for_each(|number| self.addition((number, number), &mut rng, &mut args));
                check(client.call(&args)?, Operation::Update)?;
            }
            Ok(())
        })
        .map(drop)
    }

    /// Appends the commands of one operation, and returns their number.
    fn request(
        &self,
        (operation, key, number): (Operation, u64, u64),
        rng: &mut Rng,
        out: &mut Vec<u8>,
    ) -> u64 {
        let with = |mut args: Vec<Vec<u8>>, more: &[&[u8]]| {
            args.extend(more.iter().map(|arg| arg.to_vec()));
            args
        };
        let args = match operation {
            Operation::Read => {
                with(self.start(self.command_name(operation), key), &[&self.name(number)])
            }
            Operation::Update => {
                let mut args = self.start_addition(key);
                self.addition((number, rng.below(self.elements)), rng, &mut args);
                args
            }
            // By score, because Kvrocks finds a rank by counting from the first member.
            Operation::Range => {
                let from = number.min(self.elements.saturating_sub(2 * RANGE)).to_string();
                let options: [&[u8]; 6] =
                    [from.as_bytes(), b"+inf", b"BYSCORE", b"LIMIT", b"0", b"100"];
                with(self.start("ZRANGE", key), &options)
            }
        };
        let is_pair = operation == Operation::Update && self.kind == Kind::Set;
        if is_pair {
            encode(out, &with(self.start("SREM", key), &[&self.name(number)]));
        }
        encode(out, &args);
        1 + u64::from(is_pair)
    }

    /// Runs an operation on the keys in turn. Returns how many were done, and the latencies of the
    /// pipelines.
    pub fn run(
        &self,
        port: u16,
        (operation, picks): (Operation, &Picks),
        clients: Clients,
        seed: u64,
    ) -> Result<(u64, Histogram), Failure> {
        let began = Instant::now();
        let results = on_threads(clients.connections, |connection| {
            let mut rng = Rng::new(seed * clients.connections + connection);
            let (mut client, mut out) = (Client::connect(port)?, Vec::new());
            let (mut done, mut latencies) = (0, Histogram::default());
            loop {
                out.clear();
                let mut replies = 0;
                for count in done..done + clients.pipeline {
                    let what = (operation, count % self.keys, picks.pick(&mut rng));
                    replies += self.request(what, &mut rng, &mut out);
                }
                let sent = Instant::now();
                client.send(&out)?;
                for _ in 0..replies {
                    check(client.reply()?.value, operation)?;
                }
                latencies.add(sent.elapsed());
                done += clients.pipeline;
                if began.elapsed() >= clients.time {
                    return Ok((done, latencies));
                }
            }
        })?;
        let mut latencies = Histogram::default();
        results.iter().for_each(|(_, own)| latencies.merge(own));
        Ok((results.iter().map(|(done, _)| done).sum(), latencies))
    }
}

/// Fails on an error, and on a read that finds nothing.
fn check(reply: Value, operation: Operation) -> Result<(), Failure> {
    match (&reply, operation) {
        (Value::Integer(_), Operation::Update) => Ok(()),
        (Value::Integer(1) | Value::Bulk(_), Operation::Read) => Ok(()),
        (Value::Array(members), Operation::Range) if !members.is_empty() => Ok(()),
        (Value::Error(text), _) => Err(String::from_utf8_lossy(text).into()),
        _ => Err(format!("unexpected reply: {reply:?}").into()),
    }
}

fn on_threads<R: Send>(
    count: u64,
    work: impl Fn(u64) -> Result<R, Failure> + Sync,
) -> Result<Vec<R>, Failure> {
    std::thread::scope(|scope| {
        let work = &work;
        let threads: Vec<_> = (0..count).map(|number| scope.spawn(move || work(number))).collect();
        threads.into_iter().map(|thread| thread.join().map_err(|_| "a client panicked")?).collect()
    })
}

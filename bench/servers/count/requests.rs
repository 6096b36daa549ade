//! The requests that are counted, and connections that send them.

use ferric_harness::client::{Client, encode};
use ferric_resp::Value;

use crate::Failure;

/// Number of keys over which requests are spread.
const KEYS: usize = 500;

/// Number of distinct requests: each key alternates between two values.
const REQUESTS: usize = 2 * KEYS;

/// Further fields of the single hash, so that no server keeps it in an encoding for small ones.
const EXTRA_FIELDS: usize = 10_000;

/// SETs in a transaction.
const TRANSACTION: usize = 10;

const SCRIPT: &str = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('GET', KEYS[1])";

/// A kind of request. Each kind has its own keys, and modifies the data that it wrote earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Get,
    Set,
    Hset,
    Lpush,
    /// Overwrites the fields of a single hash.
    HsetOneKey,
    LpushOneKey,
    Zadd,
    /// A SET and a GET.
    Eval,
    /// Ten SETs between MULTI and EXEC, sent at once.
    Multi,
}

impl Kind {
    pub const ALL: [Kind; 7] =
        [Kind::Get, Kind::Set, Kind::Hset, Kind::Lpush, Kind::Zadd, Kind::Eval, Kind::Multi];

    /// The kinds that are also counted in pipelines, and have a budget.
    pub const PIPELINED: [Kind; 7] = [
        Kind::Get,
        Kind::Set,
        Kind::Hset,
        Kind::HsetOneKey,
        Kind::Lpush,
        Kind::LpushOneKey,
        Kind::Eval,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Kind::Get => "GET",
            Kind::Set => "SET",
            Kind::Hset => "HSET",
            Kind::Lpush => "LPUSH",
            Kind::HsetOneKey => "HSET, one key",
            Kind::LpushOneKey => "LPUSH, one key",
            Kind::Zadd => "ZADD",
            Kind::Eval => "EVAL of a SET and a GET",
            Kind::Multi => "MULTI, 10 SETs, EXEC",
        }
    }

    fn key(self, number: usize) -> String {
        format!("{self:?}:{}", number % KEYS)
    }

    /// The commands of the request with this number.
    fn commands(self, number: usize) -> Vec<Vec<String>> {
        let (key, value) = (self.key(number), (number / KEYS).to_string());
        let command = |args: &[&str]| args.iter().map(|word| (*word).to_owned()).collect();
        match self {
            Kind::Get => vec![command(&["GET", &key])],
            Kind::Set => vec![command(&["SET", &key, &value])],
            Kind::Hset => vec![command(&["HSET", &key, "field", &value])],
            Kind::Lpush => vec![command(&["LPUSH", &key, &value])],
            Kind::HsetOneKey => vec![command(&["HSET", "hash", &key, &format!("{value:0>16}")])],
            Kind::LpushOneKey => vec![command(&["LPUSH", "list", &key])],
            Kind::Zadd => vec![command(&["ZADD", &key, &value, "member"])],
            Kind::Eval => vec![command(&["EVAL", SCRIPT, "1", &key, &value])],
            Kind::Multi => {
                let sets =
                    (0..TRANSACTION).map(|at| command(&["SET", &format!("{key}:{at}"), &value]));
                std::iter::once(command(&["MULTI"]))
                    .chain(sets)
                    .chain([command(&["EXEC"])])
                    .collect()
            }
        }
    }
}

/// A set of connections, each with one request in flight.
pub struct Clients {
    clients: Vec<Client>,
    kind: Kind,
    /// The requests, encoded, with the number of their replies.
    requests: Vec<(Vec<u8>, usize)>,
    next: usize,
}

impl Clients {
    /// Connects and runs every request once, in one pipeline, so that the keys exist.
    pub fn connect(port: u16, clients: usize, kind: Kind) -> Result<Clients, Failure> {
        let clients = (0..clients).map(|_| Client::connect(port)).collect::<Result<Vec<_>, _>>()?;
        let encoded = |number| {
            let (mut bytes, commands) = (Vec::new(), kind.commands(number));
            commands.iter().for_each(|args| encode(&mut bytes, args));
            (bytes, commands.len())
        };
        let requests = (0..REQUESTS).map(encoded).collect();
        let mut clients = Clients { clients, kind, requests, next: 0 };
        let mut all = Vec::new();
        if kind == Kind::Get {
            let keys = (0..KEYS).flat_map(|number| [kind.key(number), "value".to_owned()]);
            let args: Vec<String> = std::iter::once("MSET".to_owned()).chain(keys).collect();
            clients.clients[0].call(&args)?;
        }
        if kind == Kind::HsetOneKey {
            let fields = (0..EXTRA_FIELDS).flat_map(|number| [number.to_string(), "value".into()]);
            let args: Vec<String> =
                ["HSET".into(), "hash".into()].into_iter().chain(fields).collect();
            clients.clients[0].call(&args)?;
        }
        clients.requests.iter().for_each(|(bytes, _)| all.extend_from_slice(bytes));
        clients.clients[0].send(&all)?;
        (0..REQUESTS).try_for_each(|number| clients.await_replies(0, number))?;
        Ok(clients)
    }

    /// Sends at least `requests` requests in rounds: one on each connection, then waits for all
    /// replies. Returns the number sent.
    pub fn send(&mut self, requests: usize) -> Result<usize, Failure> {
        let mut sent = 0;
        while sent < requests {
            let first = self.next;
            for client in &mut self.clients {
                client.send(&self.requests[self.next % REQUESTS].0)?;
                self.next += 1;
            }
            for client in 0..self.clients.len() {
                self.await_replies(client, first + client)?;
            }
            sent += self.clients.len();
        }
        Ok(sent)
    }

    /// Sends `count` pipelines of `depth` requests on the first connection, one at a time.
    pub fn send_pipelines(&mut self, count: usize, depth: usize) -> Result<(), Failure> {
        for _ in 0..count {
            let (mut numbers, mut bytes) = (self.next..self.next + depth, Vec::new());
            self.next += depth;
            for number in numbers.clone() {
                bytes.extend_from_slice(&self.requests[number % REQUESTS].0);
            }
            self.clients[0].send(&bytes)?;
            numbers.try_for_each(|number| self.await_replies(0, number))?;
        }
        Ok(())
    }

    /// Reads the replies to request `number`.
    fn await_replies(&mut self, client: usize, number: usize) -> Result<(), Failure> {
        for _ in 0..self.requests[number % REQUESTS].1 {
            if let Value::Error(text) = self.clients[client].reply()?.value {
                let text = String::from_utf8_lossy(&text);
                return Err(format!("{}: {text}", self.kind.name()).into());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_kind_has_its_own_keys() {
        assert_eq!(Kind::Set.commands(KEYS + 1), [["SET", "Set:1", "1"]]);
        let transaction = Kind::Multi.commands(3);
        assert_eq!(transaction.len(), TRANSACTION + 2);
        assert_eq!(transaction[10], ["SET", "Multi:3:9", "0"]);
    }
}

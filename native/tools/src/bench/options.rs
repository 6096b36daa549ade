//! The command line of `bench`.

use std::ffi::OsString;
use std::time::Duration;

use ferric_load::Length;
use lexopt::{Parser, ValueExt};

use crate::Outcome;
use crate::arguments::{Arg, next_arg};
use crate::client::Endpoint;

pub(crate) const HELP: &str = "\
bench [options] [COMMAND [ARGUMENT...]]

Generates load from one thread and reports throughput and latency. The tests write keys that start
with bench: and do not delete them. In COMMAND, __rand_int__ is replaced by a random number and
__data__ by the value.

    -h HOST  -p PORT  -s SOCKET  -u URL  -a PASSWORD  --user NAME
                        the server, as for cli; TLS is not supported
    --against ADDRESS   compare with a second server (HOST:PORT or a URL), in alternating runs
    -t TEST,TEST...     set, get, ping, incr, lpush, rpop, sadd, hset, zadd, xadd (default set,get)
    -c CLIENTS          number of connections (default 50)
    -P COMMANDS         pipeline depth (default 1); latency is measured per pipeline
    -d BYTES            value size (default 64)
    -r KEYS             range of the random numbers (default 100000)
    --seconds N         duration of a run (default 2); or use -n REQUESTS
    --runs N            number of runs; the median throughput is reported (default 3)
    --then 'COMMAND'    append an uncounted command to each pipeline, such as 'WAIT 1 0'
    -q                  omit the histograms
    --csv               print one CSV line per test and server
";

/// Names of tests, and their commands.
const TESTS: [(&str, &str); 10] = [
    ("set", "SET bench:key:__rand_int__ __data__"),
    ("get", "GET bench:key:__rand_int__"),
    ("ping", "PING"),
    ("incr", "INCR bench:counter:__rand_int__"),
    ("lpush", "LPUSH bench:list __data__"),
    ("rpop", "RPOP bench:list"),
    ("sadd", "SADD bench:set __rand_int__"),
    ("hset", "HSET bench:hash __rand_int__ __data__"),
    ("zadd", "ZADD bench:zset __rand_int__ __rand_int__"),
    ("xadd", "XADD bench:stream MAXLEN ~ 100000 * field __data__"),
];

/// The maximum total size in bytes of the requests that the clients prepare.
const MAX_PREPARED_BYTES: u128 = 4 << 30;

/// How results are shown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    Histograms,
    Table,
    Csv,
}

pub(super) struct Options {
    pub servers: Vec<Endpoint>,
    pub commands: Vec<Vec<String>>,
    pub closing: String,
    pub clients: u32,
    pub depth: u32,
    pub value: u32,
    pub numbers: u32,
    pub length: Length,
    pub runs: u32,
    pub output: Output,
}

/// Parses the arguments after `bench`. `None` means that help was requested.
pub(super) fn parse(args: &[OsString]) -> Outcome<Option<Options>> {
    let mut options = Options {
        servers: vec![Endpoint::default()],
        commands: tests("set,get")?,
        closing: String::new(),
        clients: 50,
        depth: 1,
        value: 64,
        numbers: 100_000,
        length: Length::Time(Duration::from_secs(2)),
        runs: 3,
        output: Output::Histograms,
    };
    let mut parser = Parser::from_args(args);
    while let Some(arg) = next_arg(&mut parser)? {
        match arg {
            Arg::Option(option) if option == "--help" => return Ok(None),
            Arg::Option(option) => options.take(&option, &mut parser)?,
            Arg::Other(first) => {
                let args = std::iter::once(first).chain(parser.raw_args()?);
                options.commands = vec![args.map(ValueExt::string).collect::<Result<_, _>>()?];
            }
        }
    }
    options.servers[0].complete()?;
    if options.servers.iter().any(|server| server.tls.is_some()) {
        return Err("TLS is not supported: use the server's plain port".into());
    }
    // A request has a few dozen bytes in addition to its value.
    let each = u128::from(options.value) + 64;
    if u128::from(options.clients) * u128::from(options.depth) * each > MAX_PREPARED_BYTES {
        return Err("the requests would take more than 4 GiB: lower -c, -P or -d".into());
    }
    Ok(Some(options))
}

impl Options {
    fn take(&mut self, option: &str, parser: &mut Parser) -> Outcome<()> {
        let mut count = || -> Outcome<u32> {
            let count = parser.value()?.parse().ok().filter(|count| *count > 0);
            Ok(count
                .ok_or_else(|| format!("{option} takes a whole number from 1 to {}", u32::MAX))?)
        };
        match option {
            "-c" => self.clients = count()?,
            "-P" => self.depth = count()?,
            "-d" => self.value = count()?,
            "-r" => self.numbers = count()?,
            "-n" => self.length = Length::Requests(count()?.into()),
            "--seconds" => self.length = Length::Time(Duration::from_secs(count()?.into())),
            "--runs" => self.runs = count()?,
            "-t" => self.commands = tests(&parser.value()?.string()?)?,
            "--then" => self.closing = parser.value()?.string()?,
            "-q" => self.output = Output::Table,
            "--csv" => self.output = Output::Csv,
            "--against" => {
                let mut other = Endpoint::default();
                other.take_address(&parser.value()?.string()?)?;
                self.servers.push(other);
            }
            _ => self.servers[0].take(option, parser)?,
        }
        Ok(())
    }
}

fn tests(names: &str) -> Result<Vec<Vec<String>>, String> {
    let command = |name: &str| match TESTS
        .iter()
        .find(|(known, _)| known.eq_ignore_ascii_case(name.trim()))
    {
        Some((_, command)) => Ok(command.split(' ').map(str::to_owned).collect()),
        None => Err(format!(
            "unknown test {name:?}; the tests are {}",
            TESTS.map(|(name, _)| name).join(", ")
        )),
    };
    names.split(',').map(command).collect()
}

//! Runs the [memory mix](ferric_harness::memory_mix) against a server on this machine.
//!
//! ```text
//! memory-mix --port N --http-port N --data MIB --seconds N [--seed N]
//! ```

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use ferric_harness::memory_mix::{Command, Failure, Mix};
use ferric_harness::options::Options;
use serde_json::Value;

const CLIENTS: u64 = 8;
const WIDE_PERCENT: u64 = 30;

fn main() -> Result<(), Failure> {
    let options = Options::from_process(&["port", "http-port", "data", "seconds", "seed"], &[])?;
    let required = |name| options.number(name)?.ok_or(format!("--{name} is missing"));
    let port = u16::try_from(required("port")?)?;
    let http_port = u16::try_from(required("http-port")?)?;
    let data_bytes = usize::try_from(required("data")? << 20)?;
    let duration = Duration::from_secs(required("seconds")?);
    let seed = options.number("seed")?.unwrap_or_else(ferric_test_support::first_seed);
    // Each command of a pipeline may wait for the long transactions of others, until those end.
    let timeout = duration + Duration::from_secs(600);
    let http = |commands: &[Command], is_atomic| post(http_port, timeout, commands, is_atomic);
    let connect = |number| Mix::new(port, &http, data_bytes, seed.wrapping_add(number));

    let mut first = connect(CLIENTS)?;
    first.load()?;
    println!("loaded {} MiB", data_bytes >> 20);
    let end = Instant::now() + duration;
    let run = |number| -> Result<(), Failure> {
        let mut mix = connect(number)?;
        mix.may_time_out = true;
        while Instant::now() < end {
            let round = mix.round(WIDE_PERCENT, || Instant::now() < end);
            round.inspect_err(|why| eprintln!("client {number}: {why}"))?;
        }
        println!("client {number}: {} steps, {} refused", mix.steps, mix.refused);
        Ok(())
    };
    std::thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS).map(|number| scope.spawn(move || run(number))).collect();
        clients.into_iter().try_for_each(|client| client.join().expect("no panic"))
    })?;
    first.run_largest()?;
    println!("{} of the {} largest steps were refused", first.refused, first.steps);
    Ok(())
}

/// See [`ferric_harness::memory_mix::Http`].
fn post(
    port: u16,
    timeout: Duration,
    commands: &[Command],
    is_atomic: bool,
) -> Result<Vec<String>, Failure> {
    let texts: Vec<Vec<_>> = commands
        .iter()
        .map(|command| command.iter().map(|word| String::from_utf8_lossy(word)).collect())
        .collect();
    let body = serde_json::to_vec(&texts)?;
    let path = if is_atomic { "multi-exec" } else { "pipeline" };
    let head = format!(
        "POST /{path} HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\
         content-type: application/json\r\nupstash-encoding: base64\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(timeout))?;
    stream.write_all(&[head.as_bytes(), &body].concat())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (_, body) = response.split_once("\r\n\r\n").ok_or("no HTTP response")?;
    let replies = match serde_json::from_str(body)? {
        Value::Array(replies) => replies,
        refusal => vec![refusal],
    };
    Ok(replies.iter().filter_map(|reply| Some(reply["error"].as_str()?.to_owned())).collect())
}

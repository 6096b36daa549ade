//! Latency from a push to the wake-up of a blocked client.

use std::time::{Duration, Instant};

use ferric_harness::client::{Client, encode};
use ferric_harness::server::Server;
use ferric_load::Histogram;

use crate::Failure;

/// Time allowed for a client to block: the server does not signal it.
const SETTLE: Duration = Duration::from_micros(500);

/// Median microseconds from sending RPUSH to the reply of the blocked BLPOP.
pub fn median_us(server: &Server, time: Duration) -> Result<f64, Failure> {
    let (mut waiting, mut pushing) =
        (Client::connect(server.port())?, Client::connect(server.port())?);
    let mut wait = Vec::new();
    encode(&mut wait, &["BLPOP", "queue", "0"]);
    let mut histogram = Histogram::default();
    let began = Instant::now();
    while began.elapsed() < time {
        waiting.send(&wait)?;
        std::thread::sleep(SETTLE);
        let sent = Instant::now();
        let mut push = Vec::new();
        encode(&mut push, &["RPUSH", "queue", "element"]);
        pushing.send(&push)?;
        waiting.reply()?;
        histogram.add(sent.elapsed());
        pushing.reply()?;
    }
    Ok(histogram.quantile(0.5).as_secs_f64() * 1e6)
}

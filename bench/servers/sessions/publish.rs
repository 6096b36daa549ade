//! Messages from one publisher to many subscribers.

use std::io::Read;
use std::time::{Duration, Instant};

use ferric_harness::client::{Client, encode};
use ferric_harness::server::Server;

use crate::Failure;

/// Messages published before the subscribers read: few enough to stay within every output limit.
const ROUND: usize = 100;
const MESSAGE: &str = "a message of 32 bytes, no more..";

/// Messages delivered per second, summed over all subscribers.
pub fn rate(server: &Server, subscribers: usize, time: Duration) -> Result<f64, Failure> {
    let mut streams = Vec::new();
    for _ in 0..subscribers {
        let mut client = Client::connect(server.port())?;
        client.call(&["SUBSCRIBE", "channel"])?;
        streams.push(client.sender()?);
    }
    let mut one = Vec::new();
    encode(&mut one, &["message", "channel", MESSAGE]);
    let mut received = vec![0; one.len() * ROUND];
    let mut requests = Vec::new();
    (0..ROUND).for_each(|_| encode(&mut requests, &["PUBLISH", "channel", MESSAGE]));
    let mut publisher = Client::connect(server.port())?;
    let (began, mut rounds) = (Instant::now(), 0);
    while began.elapsed() < time {
        publisher.send(&requests)?;
        for _ in 0..ROUND {
            publisher.reply()?;
        }
        for stream in &mut streams {
            stream.read_exact(&mut received)?;
        }
        rounds += 1;
    }
    Ok((rounds * ROUND * subscribers) as f64 / began.elapsed().as_secs_f64())
}

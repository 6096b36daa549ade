//! A load of many connections, each with one request in flight.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use crate::client::{Client, REPLY_TIMEOUT};
use crate::server::Server;

type Failure = Box<dyn std::error::Error>;

/// Threads of the client.
const THREADS: usize = 2;

/// One connection.
struct Connection {
    stream: TcpStream,
    request: Vec<u8>,
    /// Length of the replies to one request, in bytes, as measured on connecting.
    reply: usize,
}

/// Repeats each of `requests` on its own connection. Returns the requests answered per second.
///
/// # Errors
/// A connection fails, or a request is answered with an error.
pub fn rate(server: &Server, requests: Vec<Vec<u8>>, time: Duration) -> Result<f64, Failure> {
    let connections = requests.into_iter().map(|request| connect(server.port(), request));
    let mut connections = connections.collect::<Result<Vec<_>, _>>()?;
    let share = connections.len().div_ceil(THREADS);
    let counts = std::thread::scope(|scope| {
        let shares = connections.chunks_mut(share);
        let threads: Vec<_> = shares
            .map(|share| scope.spawn(|| repeat(share, time).map_err(|e| e.to_string())))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().map_err(|_| "a client panicked"))
            .collect::<Vec<_>>()
    });
    counts.into_iter().try_fold(0.0, |sum, rate| Ok(sum + rate??))
}

/// Connects and measures the length of the reply. The request is sent twice, because the first may
/// create data that changes later replies.
fn connect(port: u16, request: Vec<u8>) -> Result<Connection, Failure> {
    const MARK: &[u8] = b"$8\r\nthe end.\r\n";
    let mut client = Client::connect(port)?;
    let mut reply = 0;
    for _ in 0..2 {
        client.send(&request)?;
        client.send(b"*2\r\n$4\r\nECHO\r\n$8\r\nthe end.\r\n")?;
        let (bytes, _) = client.drain(Duration::from_secs(10), |bytes| bytes.ends_with(MARK));
        reply = bytes.len().saturating_sub(MARK.len());
        if reply == 0 || bytes.starts_with(b"-") {
            return Err(format!("unexpected: {}", String::from_utf8_lossy(&bytes)).into());
        }
    }
    let stream = client.sender()?;
    // Replaces the timeout left over from the client's last read.
    stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
    Ok(Connection { stream, request, reply })
}

/// Sends rounds of requests for `time`. Returns requests per second.
fn repeat(connections: &mut [Connection], time: Duration) -> std::io::Result<f64> {
    let (began, mut rounds) = (Instant::now(), 0);
    let mut buffer = Vec::new();
    while began.elapsed() < time {
        for connection in &mut *connections {
            connection.stream.write_all(&connection.request)?;
        }
        for connection in &mut *connections {
            buffer.resize(connection.reply, 0);
            connection.stream.read_exact(&mut buffer)?;
        }
        rounds += connections.len();
    }
    Ok(rounds as f64 / began.elapsed().as_secs_f64())
}

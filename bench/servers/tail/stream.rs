//! A stream of GETs and SETs that is sent on a schedule, whether or not replies have arrived.

use std::collections::VecDeque;
use std::io::{Error, ErrorKind, Read, Result, Write};
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use ferric_harness::dataset::{KEY_BYTES, Values, key};
use ferric_harness::rng::Rng;
use ferric_load::Histogram;

/// The commands, in the order of [`Outcome::latencies`].
pub const COMMANDS: [&str; 2] = ["GET", "SET"];

/// Percentage of SETs that create a key, with [`Arrivals::Even`]. The others overwrite one.
const NEW_KEY_PERCENT: u64 = 25;

/// Unmeasured start of a run, in which a resumed server fires its overdue timers.
const WARM_UP: Duration = Duration::from_millis(200);

/// A run fails if replies are outstanding for this long after its end.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);

const READ_BUFFER_BYTES: usize = 256 << 10;

/// When requests are due, and which connection takes them.
#[derive(Clone, Copy, PartialEq)]
pub enum Arrivals {
    /// At equal intervals, on each connection in turn. Connections alternate between the commands,
    /// so that a GET is never queued behind a SET on its own connection.
    Even,
    /// As a Poisson process, on an idle connection. A request that finds none waits in the client.
    Random { write_percent: u64 },
}

/// The parameters of a stream.
#[derive(Clone, Copy)]
pub struct Shape {
    pub arrivals: Arrivals,
    /// With [`Arrivals::Even`], an even number.
    pub connections: usize,
    /// Commands that arrive together on one connection.
    pub pipeline: u64,
    pub values: Values,
    /// Keys that exist before the first run.
    pub initial_keys: u64,
}

#[derive(Default)]
pub struct Outcome {
    /// Including those of the warm-up.
    pub requests: u64,
    pub rate: f64,
    /// From the scheduled send time to the reply.
    pub latencies: [Histogram; 2],
    /// From the scheduled to the actual send time: the client's share of the latencies.
    pub send_delay: Histogram,
}

/// Generates the same requests for every server. A run continues where the previous one ended.
pub struct Stream {
    shape: Shape,
    pub keys: u64,
    rng: Rng,
    get_header: String,
    set_header: String,
    value_header: String,
}

impl Stream {
    pub fn new(shape: Shape) -> Stream {
        Stream {
            shape,
            keys: shape.initial_keys,
            rng: Rng::new(1),
            get_header: format!("*2\r\n$3\r\nGET\r\n${KEY_BYTES}\r\n"),
            set_header: format!("*3\r\n$3\r\nSET\r\n${KEY_BYTES}\r\n"),
            value_header: format!("${}\r\n", shape.values.mean()),
        }
    }

    /// Sends `rate` requests per second. Without a rate, measures the capacity by keeping as many
    /// pipelines in flight as there are connections.
    pub fn run(&mut self, port: u16, rate: Option<f64>, time: Duration) -> Result<Outcome> {
        let Shape { arrivals, connections: count, pipeline, .. } = self.shape;
        let mut connections =
            (0..count).map(|_| Connection::open(port)).collect::<Result<Vec<_>>>()?;
        let (mut outcome, mut buffer) = (Outcome::default(), vec![0; READ_BUFFER_BYTES]);
        let (start, mut sent) = (Instant::now(), 0);
        let (measured_from, end) = (start + WARM_UP, start + WARM_UP + time);
        let is_random = arrivals != Arrivals::Even;
        let mut next_arrival_seconds = 0.0;
        let next_due = |arrival_seconds: f64, in_flight: u64| {
            let has_room = in_flight < count as u64 * pipeline;
            let due = match rate {
                Some(_) if is_random && !has_room => return None,
                Some(_) => start + Duration::from_secs_f64(arrival_seconds),
                None if has_room => Instant::now(),
                None => return None,
            };
            (due < end).then_some(due)
        };
        loop {
            // Bounded, so that a client that has fallen behind still reads replies.
            for _ in 0..count {
                let due = next_due(next_arrival_seconds, sent - outcome.requests);
                let Some(due) = due.filter(|due| *due <= Instant::now()) else { break };
                let index = match arrivals {
                    Arrivals::Even => (sent / pipeline) as usize % count,
                    Arrivals::Random { .. } => {
                        let idle = connections.iter().position(|it| it.unanswered.is_empty());
                        idle.expect("a request is due only while a connection is idle")
                    }
                };
                let is_set = match arrivals {
                    Arrivals::Even => index % 2 == 1,
                    Arrivals::Random { write_percent } => self.rng.chance(write_percent),
                };
                let connection = &mut connections[index];
                for _ in 0..pipeline {
                    self.append_request(is_set, &mut connection.output);
                    connection.unanswered.push_back(Request { due, is_set });
                }
                outcome.send_delay.add(due.elapsed());
                connection.send()?;
                sent += pipeline;
                next_arrival_seconds += rate.map_or(0.0, |rate| self.gap_seconds(rate));
            }
            let due = next_due(next_arrival_seconds, sent - outcome.requests);
            if due.is_none() && sent == outcome.requests {
                outcome.rate = sent as f64 / start.elapsed().as_secs_f64();
                return Ok(outcome);
            }
            if end.elapsed() >= DRAIN_TIMEOUT {
                return Err(Error::other("the server does not keep up; choose a lighter load"));
            }
            for index in wait(&connections, due.unwrap_or(end + DRAIN_TIMEOUT))? {
                let connection = &mut connections[index];
                connection.send()?;
                connection.receive(&mut buffer)?;
                let (now, mut parsed) = (Instant::now(), 0);
                while let Some(length) = self.reply_length(&connection.input[parsed..])? {
                    let Some(request) = connection.unanswered.pop_front() else {
                        return Err(Error::other("a reply without a request"));
                    };
                    if request.due >= measured_from {
                        outcome.latencies[usize::from(request.is_set)].add(now - request.due);
                    }
                    outcome.requests += 1;
                    parsed += length;
                }
                connection.input.drain(..parsed);
            }
        }
    }

    /// The time between two arrivals, at `rate` requests per second.
    fn gap_seconds(&mut self, rate: f64) -> f64 {
        let mean = self.shape.pipeline as f64 / rate;
        if self.shape.arrivals == Arrivals::Even {
            return mean;
        }
        // Below 1, so that the logarithm is finite.
        let uniform = self.rng.below(1 << 53) as f64 / (1u64 << 53) as f64;
        -(1.0 - uniform).ln() * mean
    }

    fn append_request(&mut self, is_set: bool, out: &mut Vec<u8>) {
        let is_even = self.shape.arrivals == Arrivals::Even;
        let is_new = is_set && is_even && self.rng.chance(NEW_KEY_PERCENT);
        let number = if is_new { self.keys } else { self.rng.below(self.keys) };
        self.keys += u64::from(is_new);
        out.extend_from_slice(if is_set { &self.set_header } else { &self.get_header }.as_bytes());
        out.extend_from_slice(&key(number));
        out.extend_from_slice(b"\r\n");
        if is_set {
            out.extend_from_slice(self.value_header.as_bytes());
            let value_start = out.len();
            self.shape.values.append(number, self.rng.bits(), out);
            if !is_even {
                // The floor finds requests by counting lines.
                for byte in &mut out[value_start..] {
                    *byte += u8::from(*byte == b'\n');
                }
            }
            out.extend_from_slice(b"\r\n");
        }
    }

    /// The length of the first reply in `input`, if it is complete.
    fn reply_length(&self, input: &[u8]) -> Result<Option<usize>> {
        let Some(end) = input.iter().position(|byte| *byte == b'\n') else { return Ok(None) };
        let length = match &input[..=end] {
            // A GET can overtake the SET that creates its key.
            b"+OK\r\n" | b"$-1\r\n" => end + 1,
            line if line == self.value_header.as_bytes() => {
                line.len() + self.shape.values.mean() as usize + 2
            }
            line => return Err(Error::other(format!("unexpected reply {}", line.escape_ascii()))),
        };
        Ok((length <= input.len()).then_some(length))
    }
}

struct Request {
    /// The scheduled send time.
    due: Instant,
    is_set: bool,
}

struct Connection {
    socket: TcpStream,
    output: Vec<u8>,
    input: Vec<u8>,
    unanswered: VecDeque<Request>,
}

impl Connection {
    fn open(port: u16) -> Result<Connection> {
        let socket = TcpStream::connect(("127.0.0.1", port))?;
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;
        Ok(Connection {
            socket,
            output: Vec::new(),
            input: Vec::new(),
            unanswered: VecDeque::new(),
        })
    }

    fn send(&mut self) -> Result<()> {
        if !self.output.is_empty() {
            match self.socket.write(&self.output) {
                Ok(count) => drop(self.output.drain(..count)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn receive(&mut self, buffer: &mut [u8]) -> Result<()> {
        match self.socket.read(buffer) {
            Ok(0) => return Err(Error::other("the server has closed the connection")),
            Ok(count) => self.input.extend_from_slice(&buffer[..count]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Waits until `deadline` at most, and returns the indexes of the connections that are ready.
fn wait(connections: &[Connection], deadline: Instant) -> Result<Vec<usize>> {
    let interest = |connection: &Connection| libc::pollfd {
        // The kernel skips negative descriptors.
        fd: if connection.unanswered.is_empty() { -1 } else { connection.socket.as_raw_fd() },
        events: libc::POLLIN | if connection.output.is_empty() { 0 } else { libc::POLLOUT },
        revents: 0,
    };
    let mut polled: Vec<_> = connections.iter().map(interest).collect();
    match poll(&mut polled, deadline.saturating_duration_since(Instant::now())) {
        Err(error) if error.kind() != ErrorKind::Interrupted => Err(error),
        _ => Ok((0..polled.len()).filter(|index| polled[*index].revents != 0).collect()),
    }
}

/// Uses ppoll(2), because mio rounds timeouts up to milliseconds, which exceeds most latencies.
#[cfg(target_os = "linux")]
fn poll(polled: &mut [libc::pollfd], timeout: Duration) -> Result<()> {
    let timeout =
        libc::timespec { tv_sec: timeout.as_secs() as _, tv_nsec: timeout.subsec_nanos().into() };
    // SAFETY: the pointer and length are those of a slice, `timeout` outlives the call, and the
    // signal mask may be null.
    let status =
        unsafe { libc::ppoll(polled.as_mut_ptr(), polled.len() as _, &timeout, std::ptr::null()) };
    if status < 0 { Err(Error::last_os_error()) } else { Ok(()) }
}

#[cfg(not(target_os = "linux"))]
fn poll(_: &mut [libc::pollfd], _: Duration) -> Result<()> {
    Err(Error::other("this benchmark needs Linux"))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::TcpListener;

    use super::*;

    fn stream() -> Stream {
        stream_of(Arrivals::Even, 16)
    }

    fn stream_of(arrivals: Arrivals, value_bytes: usize) -> Stream {
        let values = Values::of(value_bytes);
        Stream::new(Shape { arrivals, connections: 2, pipeline: 1, values, initial_keys: 1 })
    }

    #[test]
    fn random_gaps_are_exponential_with_the_mean_of_the_rate() {
        let mut stream = stream_of(Arrivals::Random { write_percent: 50 }, 16);
        let gaps: Vec<_> = (0..10_000).map(|_| stream.gap_seconds(100.0)).collect();
        assert!((97.0..103.0).contains(&gaps.iter().sum::<f64>()));
        // A share of 1/e exceeds the mean.
        assert!((3_500..3_850).contains(&gaps.iter().filter(|gap| **gap > 0.01).count()));
    }

    #[test]
    fn a_random_set_adds_no_key_and_has_the_seven_lines_that_the_floor_expects() {
        let mut stream = stream_of(Arrivals::Random { write_percent: 100 }, 1_000);
        let mut requests = Vec::new();
        (0..50).for_each(|_| stream.append_request(true, &mut requests));
        assert_eq!(requests.iter().filter(|byte| **byte == b'\n').count(), 50 * 7);
        assert_eq!(stream.keys, 1);
    }

    #[test]
    fn random_arrivals_avoid_a_connection_that_waits_for_its_reply() {
        const ANSWERED_DURING_STALL: usize = 10;
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let mut stream = stream_of(Arrivals::Random { write_percent: 0 }, 16);
        let mut request = Vec::new();
        stream.append_request(false, &mut request);
        let server = std::thread::spawn(move || {
            let [stalled, other] = [(); 2].map(|()| listener.accept().expect("a client").0);
            let answer = |mut socket: &TcpStream| {
                socket.read_exact(&mut request.clone()).and_then(|()| socket.write_all(b"$-1\r\n"))
            };
            (0..ANSWERED_DURING_STALL).for_each(|_| answer(&other).expect("a request"));
            let queued_bytes = stalled.peek(&mut [0; 1024]).expect("a request");
            std::thread::scope(|scope| {
                scope.spawn(|| while answer(&stalled).is_ok() {});
                while answer(&other).is_ok() {}
            });
            queued_bytes / request.len()
        });
        stream.run(port, Some(500.0), Duration::ZERO).expect("a run");
        assert_eq!(server.join().expect("no panic"), 1);
    }

    #[test]
    fn a_reply_counts_only_when_complete_and_an_error_fails() {
        let (stream, reply) = (stream(), b"$16\r\n0123456\r\n9abcdef\r\n");
        for cut in 0..=reply.len() {
            let expected = (cut == reply.len()).then_some(cut);
            assert_eq!(stream.reply_length(&reply[..cut]).expect("valid"), expected);
        }
        assert!(stream.reply_length(b"-OOM\r\n").is_err());
    }

    #[test]
    fn a_stalled_server_gets_every_request_and_is_charged_for_the_wait() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("an address").port();
        // Replies only after all 20 requests of a connection have arrived.
        let server = std::thread::spawn(move || {
            [false, true].map(|is_set| {
                let (mut socket, mut request) = (listener.accept().expect("a client").0, vec![]);
                stream().append_request(is_set, &mut request);
                socket.read_exact(&mut request.repeat(20)).expect("all requests");
                socket.write_all(&b"$-1\r\n".repeat(20)).expect("sent");
                socket
            })
        });
        let time = Duration::from_millis(395) - WARM_UP;
        let outcome = stream().run(port, Some(100.0), time).expect("a run");
        server.join().expect("no panic");
        assert_eq!(outcome.requests, 40);
        assert!(outcome.latencies.iter().all(|it| it.quantile(0.5) >= Duration::from_millis(70)));
    }
}

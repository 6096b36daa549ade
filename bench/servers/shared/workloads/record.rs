//! Records a trace with a proxy between a program and redis-server.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use ferric_harness::server::{Durability, Product, Scratch, Server, Settings};
use ferric_resp::Value;

use super::Failure;
use super::program::{Line, Workload};
use super::trace::{Event, Writer};

/// Bytes read at a time.
const READ_BUFFER_BYTES: usize = 64 << 10;

/// The shared trace writer; `None` once the trace is complete.
#[derive(Clone)]
struct Recorder(Arc<Mutex<Option<Writer>>>);

impl Recorder {
    fn add(&self, event: &Event<'_>) -> io::Result<()> {
        match &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(writer) => writer.add(event),
            None => Ok(()),
        }
    }

    fn finish(&self) -> io::Result<()> {
        let writer = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        writer.map_or(Ok(()), Writer::finish)
    }
}

/// Writes the trace of a workload to `path`. Returns whether its program could be installed.
pub fn record(workload: &Workload, seconds: f64, path: &Path) -> Result<bool, Failure> {
    let scratch = Scratch::new("record")?;
    let data = scratch.path().join("redis");
    let server = Server::start(Settings::new(Product::Redis, Durability::Never, data))?;
    let unfinished = path.with_extension("part");
    let recorder = Recorder(Arc::new(Mutex::new(Some(Writer::create(&unfinished)?))));
    let listener = TcpListener::bind(("127.0.0.1", 0))?;
    let port = listener.local_addr()?.port();
    let (accepting, server_port) = (recorder.clone(), server.port());
    // The thread accepts connections until this process exits.
    std::thread::spawn(move || accept(&listener, server_port, &accepting));
    let installed = workload.run(port, seconds, |line| {
        let event = match line {
            Line::Begin(name) => Event::Begin(name),
            Line::End(operations) => Event::End(operations),
        };
        Ok(recorder.add(&event)?)
    })?;
    recorder.finish()?;
    std::fs::rename(unfinished, path)?;
    Ok(installed)
}

fn accept(listener: &TcpListener, server_port: u16, recorder: &Recorder) {
    for (connection, client) in listener.incoming().enumerate() {
        let pair = client.and_then(|client| {
            let server = TcpStream::connect(("127.0.0.1", server_port))?;
            client.set_nodelay(true)?;
            server.set_nodelay(true)?;
            Ok((client.try_clone()?, server.try_clone()?, client, server))
        });
        let Ok((from_client, to_server, to_client, from_server)) = pair else { return };
        let (requests, replies) = (recorder.clone(), recorder.clone());
        std::thread::spawn(move || {
            forward(from_client, to_server, |bytes| {
                requests.add(&Event::Send { connection, bytes })
            })
        });
        std::thread::spawn(move || {
            let mut rest = Vec::new();
            forward(from_server, to_client, |bytes| {
                rest.extend_from_slice(bytes);
                let (replies_now, errors) = take_replies(&mut rest)?;
                if replies_now == 0 {
                    return Ok(());
                }
                replies.add(&Event::Wait { connection, replies: replies_now, errors })
            })
        });
    }
}

/// Forwards bytes, recording them first so that the receiver's reaction is recorded after them.
fn forward(mut from: TcpStream, mut to: TcpStream, mut note: impl FnMut(&[u8]) -> io::Result<()>) {
    let mut buffer = vec![0; READ_BUFFER_BYTES];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        if note(&buffer[..count]).and_then(|()| to.write_all(&buffer[..count])).is_err() {
            break;
        }
    }
    // The other side may have closed its end already.
    let _ = to.shutdown(Shutdown::Both);
}

/// Removes the complete replies from `bytes`. Returns their number and how many are errors. Push
/// messages do not count as replies.
fn take_replies(bytes: &mut Vec<u8>) -> io::Result<(u64, u64)> {
    let (mut taken, mut replies, mut errors) = (0, 0, 0);
    while let Some((value, used)) = Value::parse(&bytes[taken..]).map_err(io::Error::other)? {
        taken += used;
        replies += u64::from(!matches!(value, Value::Push(_)));
        errors += u64::from(matches!(value, Value::Error(_)));
    }
    bytes.drain(..taken);
    Ok((replies, errors))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_counted_once_they_are_complete() {
        let mut bytes = b"+OK\r\n-ERR no\r\n>1\r\n:1\r\n$5\r\nab".to_vec();
        assert_eq!(take_replies(&mut bytes).expect("valid"), (2, 1));
        bytes.extend_from_slice(b"cde\r\n");
        assert_eq!((take_replies(&mut bytes).expect("valid"), bytes.len()), ((1, 0), 0));
    }
}

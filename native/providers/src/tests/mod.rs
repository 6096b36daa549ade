//! Listeners on loopback with fixed answers. `scripts/check clouds` has the tests with emulators.

#![allow(clippy::unwrap_used)]

mod azure;
mod credentials;
mod google;
mod s3;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, mpsc};

use ferric_bucket::{Bucket, BucketOptions, Provider, Result, ServiceLocation};

/// Opens the bucket `test`, with these variables in place of the environment.
fn open(
    provider: Provider,
    settings: &[(&str, &str)],
    variables: &[(&str, &str)],
) -> Result<Arc<dyn Bucket>> {
    let location = ServiceLocation { provider, bucket: "test".into(), prefix: String::new() };
    let options = BucketOptions::default().with(provider, settings).unwrap();
    let variable = |name: &str| Some(variables.iter().find(|it| it.0 == name)?.1.to_owned());
    crate::connect(&location, &options, &variable)
}

/// Answers every request alike, and reports the requests' heads.
fn serve(status: &'static str, body: &'static str) -> (String, mpsc::Receiver<String>) {
    serve_unless(|_| false, status, body)
}

/// Like `serve`, but resets the connection if `resets` is true for the request's first three bytes.
fn serve_unless(
    resets: impl FnMut(&[u8]) -> bool + Send + 'static,
    status: &'static str,
    body: &'static str,
) -> (String, mpsc::Receiver<String>) {
    listen(resets, move || (status, body))
}

/// Gives these statuses and bodies in turn, and the last from then on.
fn serve_in_turn(answers: &[(&'static str, &'static str)]) -> (String, mpsc::Receiver<String>) {
    let last = *answers.last().unwrap();
    let mut answers = Vec::from(answers).into_iter();
    listen(|_| false, move || answers.next().unwrap_or(last))
}

fn listen(
    mut resets: impl FnMut(&[u8]) -> bool + Send + 'static,
    mut next_answer: impl FnMut() -> (&'static str, &'static str) + Send + 'static,
) -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let (sender, heads) = mpsc::channel();
    let answer = move |mut stream: TcpStream| {
        let mut method = [0; 3];
        // Closing a socket with unread input resets it.
        if stream.read_exact(&mut method).is_err() || resets(&method) {
            return;
        }
        let mut input = BufReader::new(&stream);
        let lines = input.by_ref().lines().map_while(std::io::Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let sent = head.iter().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
        input.read_exact(&mut vec![0; sent.unwrap_or(0)]).unwrap();
        let _ = sender.send(head.join("\n").to_lowercase());
        let (status, body) = next_answer();
        let length = body.len();
        let fields = format!("Content-Length: {length}\r\nETag: \"1\"\r\nConnection: close");
        let _ = write!(stream, "HTTP/1.1 {status}\r\n{fields}\r\n\r\n{body}");
    };
    std::thread::spawn(move || listener.incoming().map_while(std::io::Result::ok).for_each(answer));
    (endpoint, heads)
}

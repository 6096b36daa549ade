//! One request and its response between two nodes' hosts, for the operator's commands.
//!
//! Each is a length of 4 bytes and a body.

use std::io::{Error, ErrorKind, Read, Result, Write};
use std::time::Duration;

use crate::hello::Purpose;
use crate::links::connect;
use crate::machine::Peer;
use crate::shared::Shared;
use crate::stream::Stream;

/// The longest body. The largest ones hold the users of a node.
const MAX_BODY: usize = 64 << 20;

pub(crate) fn send(
    shared: &Shared,
    peer: &Peer,
    body: &[u8],
    timeout: Duration,
) -> Result<Vec<u8>> {
    let mut stream = connect(shared, peer, Purpose::Request)?;
    stream.set_timeout(timeout)?;
    write(&mut stream, body)?;
    read(&mut stream).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::UnexpectedEof => Error::other("it did not answer"),
        _ => error,
    })
}

pub(crate) fn serve(stream: &mut Stream, shared: &Shared) -> Result<()> {
    match shared.host.answer(read(stream)?) {
        Some(response) => write(stream, &response),
        None => Ok(()),
    }
}

fn write(stream: &mut impl Write, body: &[u8]) -> Result<()> {
    check(body.len())?;
    stream.write_all(&(body.len() as u32).to_le_bytes())?;
    stream.write_all(body)?;
    stream.flush()
}

fn read(stream: &mut impl Read) -> Result<Vec<u8>> {
    let mut len = [0; 4];
    stream.read_exact(&mut len)?;
    let mut body = vec![0; check(u32::from_le_bytes(len) as usize)?];
    stream.read_exact(&mut body)?;
    Ok(body)
}

fn check(len: usize) -> Result<usize> {
    if len > MAX_BODY {
        return Err(Error::other(format!("a message between nodes is too large: {len} bytes")));
    }
    Ok(len)
}

//! Asks a Redis replica whether it has keys, which its request for a snapshot does not tell.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ferric_resp::Value;
use ferric_runtime::time;

use crate::features::replication::export::state::ExportState;
use crate::features::replication::source::records::encode;
use crate::node::session::Session;

/// For the connection and the reply together.
const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_REPLY_BYTES: usize = 1 << 20;

/// Where the session's replica listens. An announced host is ignored, so that a client cannot make
/// this server connect to a third machine.
pub(crate) fn listener_of(session: &mut Session) -> Option<SocketAddr> {
    let mut address: SocketAddr = session.peer().address.parse().ok()?;
    address.set_port(ExportState::of(session).introduction.port);
    (address.port() != 0).then_some(address)
}

/// # Errors
/// Why that is unknown.
pub(super) fn has_keys(listener: Option<SocketAddr>) -> Result<bool, String> {
    let listener = listener.ok_or("it has no TCP port")?;
    let info = ask_for_info(listener).map_err(|error| format!("{listener}: {error}"))?;
    // Behind a proxy or NAT, the port may be another server's.
    if !info.lines().any(|line| line == "master_link_status:down") {
        return Err(format!("{listener} is not a replica that waits for its source"));
    }
    Ok(info.lines().any(|line| line.starts_with("db") && line.contains(":keys=")))
}

fn ask_for_info(listener: SocketAddr) -> io::Result<String> {
    let began = time::now();
    let mut socket = TcpStream::connect_timeout(&listener, TIMEOUT)?;
    socket.write_all(&encode(&["INFO", "replication", "keyspace"]))?;
    let mut reply = Vec::new();
    let mut buffer = [0; 4096];
    while reply.len() < MAX_REPLY_BYTES
        && let Some(left) = TIMEOUT.checked_sub(time::since(began))
    {
        socket.set_read_timeout(Some(left))?;
        let count = match socket.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            count => count.unwrap_or(0),
        };
        reply.extend_from_slice(&buffer[..count]);
        match Value::borrow(&reply) {
            Ok(Some((Value::Bulk(info), _))) => return Ok(String::from_utf8_lossy(info).into()),
            Ok(None) if count > 0 => {}
            _ => break,
        }
    }
    Err(io::Error::other("it does not answer INFO without a login or TLS, or not in time"))
}

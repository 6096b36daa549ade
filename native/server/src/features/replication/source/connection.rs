//! The socket to the source, and the threads that receive and acknowledge while commands are
//! applied.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use ferric_config::text;
use ferric_runtime::sync::{Condvar, Mutex};
use ferric_runtime::thread;
use ferric_runtime::watchdog;

use super::apply::{Applier, Store};
use super::records::{Source, encode};
use super::socket::{Acks, Connection};
use super::spool::{Input, Spool, Writer};
use super::{End, Halves};
use crate::state::config::Config;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Redis's `repl-timeout`. A source sends something at least every ten seconds.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// A FerricStore source streams something every second, and another of its nodes may be alive.
pub(super) const STANDBY_SILENCE_TIMEOUT: Duration = Duration::from_secs(20);
/// A diskless source sends no commands until it has an acknowledgement after its snapshot.
const ACK_INTERVAL: Duration = Duration::from_millis(200);
const READ_SIZE: usize = 256 << 10;
const MAX_PEM_BYTES: u64 = 4 << 20;

/// The TLS options of a connection. Certificates and the key are PEM texts.
pub struct Tls {
    /// The name that the source's certificate must have.
    pub name: String,
    /// The trusted CA certificates; the system's if `None`.
    pub authorities: Option<Vec<u8>>,
    /// The client's certificate.
    pub certificate: Option<Vec<u8>>,
    /// The client's key, unless it is in the certificate's text.
    pub key: Option<Vec<u8>>,
}

impl Tls {
    /// Uses the migration's own options, or else the files that Redis would use.
    fn of(source: &Source, config: &Config) -> Result<Option<Tls>, String> {
        if !source.is_tls && config.tunables().tls_replication.get() == 0 {
            return Ok(None);
        }
        let file = |parameter| read_pem(parameter, &config.text(parameter));
        let (certificate, key) = if source.certificate.is_some() {
            (source.certificate.clone(), source.key.clone())
        } else if let Some(certificate) = file("tls-client-cert-file")? {
            (Some(certificate), file("tls-client-key-file")?)
        } else {
            let is_usable = |key: &Vec<u8>| memchr::memmem::find(key, b"ENCRYPTED").is_none();
            file("tls-cert-file")?.zip(file("tls-key-file")?.filter(is_usable)).unzip()
        };
        let authorities = match &source.authorities {
            None => file("tls-ca-cert-file")?,
            given => given.clone(),
        };
        let name = source.server_name.as_deref().unwrap_or(source.host.as_bytes());
        Ok(Some(Tls { name: String::from_utf8_lossy(name).into(), authorities, certificate, key }))
    }
}

fn read_pem(parameter: &str, path: &str) -> Result<Option<Vec<u8>>, String> {
    if path.is_empty() {
        return Ok(None);
    }
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path);
    let read = file.and_then(|file| file.take(MAX_PEM_BYTES).read_to_end(&mut bytes));
    let text = read.map_err(|error| error.to_string()).and_then(|_| text::decode(&bytes));
    text.map(|text| Some(text.into())).map_err(|why| format!("cannot read {parameter}: {why}"))
}

/// Connects to the source. Also returns the half that [`run`] reads from.
pub(super) fn open(applier: &Applier<'_>) -> Result<(Arc<Connection>, Box<dyn Read + Send>), End> {
    let source = applier.source();
    let tls = Tls::of(source, applier.store().get()?.config()).map_err(End::Broken)?;
    let socket = connect(source, applier.position().is_standby)
        .map_err(|why| End::Broken(format!("cannot connect: {why}")))?;
    socket.set_nodelay(true)?;
    socket.set_write_timeout(Some(SILENCE_TIMEOUT))?;
    socket.set_read_timeout(Some(CONNECT_TIMEOUT))?;
    let (reader, writer): Halves = match &tls {
        Some(tls) => (applier.hooks.secure)(&socket, tls).map_err(End::Broken)?,
        None => (Box::new(socket.try_clone()?), Box::new(socket.try_clone()?)),
    };
    socket.set_read_timeout(Some(SILENCE_TIMEOUT))?;
    let connection = Connection {
        socket,
        writer: Mutex::new(writer),
        spool: Spool::new(),
        acks: Mutex::default(),
        acks_changed: Condvar::new(),
        is_draining: AtomicBool::new(false),
    };
    Ok((Arc::new(connection), reader))
}

/// Receives and acknowledges in the background while `consume` runs.
pub(super) fn run(
    connection: &Connection,
    reader: Box<dyn Read + Send>,
    store: &Store,
    consume: impl FnOnce(&mut Input<'_>) -> Result<std::convert::Infallible, End>,
) -> End {
    /// Ends the threads, also after a panic.
    struct Cancel<'c>(&'c Connection);
    impl Drop for Cancel<'_> {
        fn drop(&mut self) {
            self.0.cancel();
        }
    }
    let thread = |name: &str| thread::Builder::named(name);
    let Err(end) = thread::scope(|scope| {
        let _cancel = Cancel(connection);
        thread("ferric-receive").spawn_scoped(scope, || receive(connection, reader, store))?;
        thread("ferric-ack").spawn_scoped(scope, || send_acks(connection, store))?;
        consume(&mut Input::new(&connection.spool))
    });
    end
}

pub(super) fn send<W: AsRef<[u8]>>(connection: &Connection, args: &[W]) -> io::Result<()> {
    connection.writer.lock().write_all(&encode(args))
}

fn receive(connection: &Connection, mut reader: Box<dyn Read + Send>, store: &Store) {
    let mut writer = Writer::new(&connection.spool, store.directory.clone());
    let mut buffer = vec![0; READ_SIZE];
    let reason = loop {
        watchdog::progress();
        match reader.read(&mut buffer) {
            Ok(0) => break "the source has closed the connection".to_owned(),
            Ok(count) if writer.push(&buffer[..count], || store.usable_bytes()) => {}
            Ok(_) => return,
            Err(error) => match error.kind() {
                ErrorKind::Interrupted => {}
                ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                    let silent_s = connection.spool.idle().as_secs();
                    break format!("the source has been silent for {silent_s}s");
                }
                _ => break format!("the connection has failed: {error}"),
            },
        }
    };
    connection.spool.end(reason);
}

/// Acknowledges every commit at once, because a source whose clients are paused does not
/// request it. This thread also detects a closed store while the source is idle.
fn send_acks(connection: &Connection, store: &Store) {
    let mut sent = None;
    loop {
        let mut acks = connection.acks.lock();
        let is_idle = |acks: &mut Acks| acks.offset == sent && !acks.is_cancelled;
        connection.acks_changed.wait_while_for(&mut acks, is_idle, ACK_INTERVAL);
        sent = acks.offset;
        let is_cancelled = acks.is_cancelled;
        drop(acks);
        if is_cancelled || store.get().is_err() {
            return connection.cancel();
        }
        if let Some(offset) = sent.map(|offset| offset.to_string()) {
            // The receiving thread reports a broken connection. FACK is for WAITAOF.
            let _ = send(connection, &["REPLCONF", "ACK", &offset, "FACK", &offset]);
        }
    }
}

fn connect(source: &Source, is_standby: bool) -> io::Result<TcpStream> {
    let mut outcome = Err(ErrorKind::NotFound.into());
    let mut addresses: Vec<_> = (source.host.as_str(), source.port).to_socket_addrs()?.collect();
    if is_standby {
        // Any node of the source will do, and the first may be cut off from the others.
        fastrand::shuffle(&mut addresses);
    }
    for address in addresses {
        outcome = outcome.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
    }
    outcome
}

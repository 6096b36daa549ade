//! Snapshots: the leader's whole store, for a node that needs frames which compaction has removed.
//!
//! A data directory has two store directories. A snapshot is received into the one that is not in
//! use, and replaces the node's store by a single write to MEMBER once it has been verified.

mod error;
mod legacy;
mod offload;
mod partial;
mod protocol;
mod receive;
mod send;
mod source;
#[cfg(test)]
mod tests;
mod throttle;

use std::collections::HashMap;
use std::io::ErrorKind;
use std::net::{Shutdown, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ferric_consensus::FrameId;
use ferric_engine::Engine;
use ferric_engine::io::Io;
use ferric_runtime::Backoff;
use ferric_runtime::sync::Mutex;

use crate::event::Snapshot;
use crate::machine::PublishedState;
use crate::ownership::STORES;
use crate::platform::now_ms;
use crate::stream::Stream;
pub(crate) use error::Error;
use error::Result;
use offload::Offload;
use partial::Partial;
use protocol::{Channel, Kind, decode_frame, encode_frame};
use source::Source;

/// The directory of the backup that is being sent. Nearly all its files are hard links.
const OUTGOING: &str = "copy";
/// A partial snapshot is removed if no transfer continues it for this long.
const KEEP_PARTIAL_MS: u64 = 15 * 60_000;
/// How long a new transfer waits for the one that it has interrupted.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failure other than a broken connection. Every attempt costs the leader a
/// backup.
const BACKOFF: Backoff = Backoff { min: Duration::from_secs(1), max: Duration::from_secs(30) };

/// Called with the number of bytes that the receiver has, and the snapshot's total bytes.
type Progress<'p> = &'p mut dyn FnMut(u64, u64);

/// A snapshot that the receiver has installed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub total: u64,
    /// Less than `total` if an earlier attempt had delivered the rest.
    pub transferred: u64,
}

/// The failures in a row of transfers to one node, and when the next may begin.
struct Pause {
    failures: u32,
    until: u64,
}

/// A node's snapshot transfers: at most one in each direction.
pub(crate) struct Snapshots {
    io: Arc<dyn Io>,
    dir: PathBuf,
    /// Backoffs by receiver name. The lock is held while sending.
    outgoing: Mutex<HashMap<String, Pause>>,
    /// The connection of the outgoing transfer.
    sending: Mutex<Weak<TcpStream>>,
    /// Locked while the unused store directory is changed. Holds the end of the last change, by
    /// [`now_ms`].
    incoming: Mutex<u64>,
    /// The connection of the latest incoming transfer.
    receiving: Mutex<Weak<TcpStream>>,
    pub(crate) offload: Offload,
}

impl Snapshots {
    pub(crate) fn new(io: &Arc<dyn Io>, dir: &Path) -> Snapshots {
        Snapshots {
            io: Arc::clone(io),
            dir: dir.to_owned(),
            outgoing: Mutex::default(),
            sending: Mutex::default(),
            incoming: Mutex::new(now_ms()),
            receiving: Mutex::default(),
            offload: Offload::default(),
        }
    }

    /// Sends the current store, which contains the frame `last`. `header` is called once the backup
    /// has been taken. Call this within [`Snapshots::sending`].
    pub(crate) fn send(
        &self,
        stream: &mut Stream,
        engine: Arc<Engine>,
        last: FrameId,
        header: impl FnOnce() -> Vec<u8>,
        progress: Progress<'_>,
    ) -> Result<Sent> {
        let mut channel = Channel::new(stream)?;
        let run = || {
            channel.expect(Kind::Ready)?;
            let source = channel.working(0, || self.source(engine))?;
            channel.send(Kind::Header, &[&encode_frame(last)[..], &header()].concat())?;
            send::send(&mut channel, &source, progress)
        };
        run().inspect_err(|error| channel.report(error))
    }

    /// As [`Snapshots::send`], to a node of the previous release.
    pub(crate) fn send_legacy(
        &self,
        stream: &mut Stream,
        engine: Arc<Engine>,
        last: FrameId,
        progress: Progress<'_>,
    ) -> Result<Sent> {
        legacy::send(stream, &self.source(engine)?, last, progress)
    }

    fn source(&self, engine: Arc<Engine>) -> Result<Source> {
        Source::take(engine, &self.io, self.dir.join(OUTGOING))
    }

    /// Lets [`Snapshots::cancel_sending`] close `stream`, for as long as the result is kept.
    pub(crate) fn make_cancellable(&self, stream: &Stream) -> Result<Arc<TcpStream>> {
        let socket = Arc::new(stream.socket().try_clone()?);
        *self.sending.lock() = Arc::downgrade(&socket);
        Ok(socket)
    }

    /// Makes the outgoing transfer fail, if it has a connection.
    pub(crate) fn cancel_sending(&self) {
        if let Some(socket) = self.sending.lock().upgrade() {
            // It fails only for a connection that has ended already.
            let _ = socket.shutdown(std::net::Shutdown::Both);
        }
    }

    /// Runs `send` as the only outgoing transfer, unless the node `to` is in backoff after a
    /// failure.
    pub(crate) fn sending(&self, to: &str, send: impl FnOnce() -> Result<Sent>) -> Result<Sent> {
        let mut backoffs = self.outgoing.try_lock().ok_or(Error::Busy)?;
        let now = now_ms();
        backoffs.retain(|_, backoff| now < backoff.until + BACKOFF.max.as_millis() as u64);
        if backoffs.get(to).is_some_and(|backoff| now < backoff.until) {
            return Err(Error::BackingOff);
        }
        let sent = send();
        let earlier = backoffs.remove(to).map_or(0, |backoff| backoff.failures);
        if let Err(error) = &sent
            && !matches!(error, Error::Connection(_))
        {
            let until = now_ms() + BACKOFF.delay(earlier).as_millis() as u64;
            backoffs.insert(to.to_owned(), Pause { failures: earlier + 1, until });
        }
        sent
    }

    /// Receives a snapshot beside the store of `node`. `install` returns whether the node has
    /// switched to it.
    pub(crate) fn receive(
        &self,
        stream: &mut Stream,
        node: &PublishedState,
        install: impl FnOnce(Snapshot) -> bool,
    ) -> Result<()> {
        let socket = stream.socket().try_clone()?;
        let mut channel = Channel::new(stream)?;
        let received = self.receiving(socket, node, |partial, store| {
            channel.send(Kind::Ready, &[])?;
            let header = channel.expect(Kind::Header)?.split_first_chunk();
            let (last, header) = header.ok_or(Error::Malformed)?;
            let snapshot = Snapshot { last: decode_frame(*last), store, header: header.to_vec() };
            receive::receive(&mut channel, partial, &self.offload)?;
            channel.working(0, || install(snapshot).then_some(()).ok_or(Error::NotInstalled))
        });
        received.inspect_err(|error| channel.report(error))?;
        channel.send(Kind::Installed, &[])
    }

    /// As [`Snapshots::receive`], from a node of the previous release.
    pub(crate) fn receive_legacy(
        &self,
        stream: &mut Stream,
        node: &PublishedState,
        install: impl FnOnce(Snapshot) -> bool,
    ) -> Result<()> {
        self.receiving(stream.socket().try_clone()?, node, |partial, store| {
            // The next attempt begins from scratch.
            let last = legacy::receive(stream, partial).inspect_err(|_| drop(partial.remove()))?;
            let snapshot = Snapshot { last, store, header: Vec::new() };
            install(snapshot).then_some(()).ok_or(Error::NotInstalled)
        })?;
        legacy::confirm(stream)
    }

    fn receiving(
        &self,
        socket: TcpStream,
        node: &PublishedState,
        receive: impl FnOnce(&Partial, &'static str) -> Result<()>,
    ) -> Result<()> {
        // The previous sender has given up or no longer leads, and may be unable to say so.
        let socket = Arc::new(socket);
        let previous = std::mem::replace(&mut *self.receiving.lock(), Arc::downgrade(&socket));
        if let Some(previous) = previous.upgrade() {
            let _ = previous.shutdown(Shutdown::Both);
        }
        let mut ended_at = self.incoming.try_lock_for(TAKEOVER_TIMEOUT).ok_or(Error::Busy)?;
        let (partial, name) = self.unused(node)?;
        let received = receive(&partial, name);
        if received.is_ok() {
            // On failure, `unused` retries.
            let _ = partial.unmark();
        } else if received.as_ref().is_err_and(Error::is_disk_full) {
            // The node's own store needs the space. On failure, `clean_up` retries.
            let _ = partial.remove();
            self.offload.release();
        }
        *ended_at = now_ms();
        received
    }

    /// The store directory that is not in use. Requires the lock `incoming`.
    fn unused(&self, node: &PublishedState) -> Result<(Partial, &'static str)> {
        if !node.is_spare_store_free() {
            return Err(Error::MemberUnwritten);
        }
        let current = node.store.read().clone();
        // A crash during installation can leave the marker in the current store, which must not be
        // mistaken for a partial snapshot later.
        Partial::at(&self.io, self.dir.join(&current)).unmark()?;
        let name = STORES[usize::from(current == STORES[0])];
        Ok((Partial::at(&self.io, self.dir.join(name)), name))
    }

    /// Removes the replaced store, once the current store has opened.
    pub(crate) fn remove_old_store(&self, node: &PublishedState) -> Result<()> {
        let opened = node.store.read().clone();
        // A transfer that holds the lock for longer removes the old store itself.
        let Some(_idle) = self.incoming.try_lock_for(TAKEOVER_TIMEOUT) else { return Ok(()) };
        let (unused, name) = self.unused(node)?;
        if name == opened || unused.exists()? {
            return Ok(());
        }
        self.offload.release();
        unused.remove()
    }

    /// Removes the remains of interrupted transfers: the outgoing backup, and a partial snapshot
    /// that has been abandoned or whose space is needed.
    pub(crate) fn clean_up(&self, node: &PublishedState, is_full: bool, now: u64) -> Result<()> {
        if let Some(_idle) = self.outgoing.try_lock() {
            let dir = self.dir.join(OUTGOING);
            remove_dir(&*self.io, &dir).map_err(Error::disk(&dir))?;
        }
        let Some(ended_at) = self.incoming.try_lock() else { return Ok(()) };
        let (partial, _) = self.unused(node)?;
        if (is_full || now >= *ended_at + KEEP_PARTIAL_MS) && partial.exists()? {
            log::info!("removing a partial snapshot");
            partial.remove()?;
            self.offload.release();
        }
        Ok(())
    }
}

/// Removes a directory of files, which need not exist.
fn remove_dir(io: &dyn Io, dir: &Path) -> std::io::Result<()> {
    let files = match io.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        files => files?,
    };
    files.iter().try_for_each(|file| io.remove(file))?;
    io.remove_dir(dir)
}

pub(crate) fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

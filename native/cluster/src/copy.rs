//! A copy of the leader's store, for a node that lacks what merging has taken away.
//!
//! A node has room for two stores side by side. The copy goes where the node's own is not, and takes its place when it is whole:
//! by one write to MEMBER. On the connection there are the last frame that the copy has for certain, its number and its term; then
//! each file, as the length of its name, the name, its length and its bytes; and a name of length 0. One byte comes back when it has.

use std::io::{Error, ErrorKind, Read, Result, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use ferric_consensus::FrameId;
use ferric_engine::Engine;
use ferric_engine::io::{Io, OpenMode};
use socket2::SockRef;

use crate::configuration::VERSION;
use crate::greeting::Purpose;
use crate::links::connect;
use crate::machine::Peer;
use crate::shared::Shared;

/// The two places for a node's store.
const STORES: [&str; 2] = ["store", "store-2"];
/// What the leader sends, until it has sent it. Nearly all of it are hard links.
const OUTGOING: &str = "copy";
/// Bytes in one piece, and between two syncs.
const PIECE: usize = 1 << 20;
const SYNC_EVERY: u64 = 16 << 20;
/// Bytes a second, so that clients are served meanwhile.
const RATE: u64 = 128 << 20;
/// How long the other side may do nothing.
const PATIENCE: Duration = Duration::from_secs(30);
/// Longer than any name of a store's file.
const MAX_NAME: usize = 255;

/// Where a node's first store is.
pub(crate) const FIRST: &str = STORES[0];

/// Where there is room for another store than `store`.
pub(crate) fn other(store: &str) -> &'static str {
    STORES.into_iter().find(|name| *name != store).unwrap_or(FIRST)
}

/// Removes a directory of files, which need not be there.
pub(crate) fn remove(io: &dyn Io, dir: &Path) -> Result<()> {
    let files = match io.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        files => files?,
    };
    files.iter().try_for_each(|file| io.remove(file))?;
    io.remove_dir(dir)
}

/// Copies the store as it is now, which has the frame `last`.
pub(crate) fn send(
    shared: &Shared,
    engine: Arc<Engine>,
    peer: &Peer,
    version: u32,
    last: FrameId,
) -> Result<()> {
    let purpose = if version >= VERSION { Purpose::Snapshot } else { Purpose::Copy };
    let stream = &mut connect(shared, peer, purpose)?;
    let (io, copy) = (&*shared.io, shared.dir.join(OUTGOING));
    remove(io, &copy)?;
    let (sender, done) = sync_channel(1);
    let told = Box::new(move |outcome| drop(sender.send(outcome)));
    engine.backup(&copy, Vec::new(), told);
    done.recv().map_err(Error::other)?.map_err(Error::other)?;
    // It may be closed and opened anew while its copy is sent.
    drop(engine);
    if purpose == Purpose::Snapshot {
        // Only now: it must cover every membership change in the backup.
        let header = shared.snapshot_header.read().clone();
        stream.write_all(&[&(header.len() as u64).to_le_bytes()[..], &header].concat())?;
    }
    let sent = send_files(io, io.list(&copy)?, last, stream);
    remove(io, &copy)?;
    sent
}

fn send_files(
    io: &dyn Io,
    files: Vec<PathBuf>,
    last: FrameId,
    stream: &mut TcpStream,
) -> Result<()> {
    wait_for(stream)?;
    stream.write_all(&[last.number.to_le_bytes(), last.term.to_le_bytes()].concat())?;
    let (mut piece, started, mut sent) = (vec![0; PIECE], Instant::now(), 0);
    for path in files {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default().as_bytes();
        let file = io.open(&path, OpenMode::Read)?;
        let len = file.len()?;
        let header = [&(name.len() as u16).to_le_bytes()[..], name, &len.to_le_bytes()].concat();
        stream.write_all(&header)?;
        for offset in (0..len).step_by(PIECE) {
            let piece = &mut piece[..(len - offset).min(PIECE as u64) as usize];
            file.read_exact_at(piece, offset)?;
            stream.write_all(piece)?;
            sent += piece.len() as u64;
            let due = Duration::from_secs_f64(sent as f64 / RATE as f64);
            std::thread::sleep(due.saturating_sub(started.elapsed()));
        }
    }
    stream.write_all(&0u16.to_le_bytes())?;
    stream.read_exact(&mut [0])
}

fn wait_for(stream: &TcpStream) -> Result<()> {
    // This timeout also runs while a live receiver reads nothing, as during a slow sync.
    SockRef::from(stream).set_tcp_user_timeout(Some(PATIENCE))?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))
}

/// Reads the configuration that precedes a snapshot.
pub(crate) fn read_header(stream: &mut TcpStream) -> Result<Vec<u8>> {
    wait_for(stream)?;
    let len = read_number(stream)?;
    if len > PIECE as u64 {
        return Err(Error::other("the snapshot's header is too long"));
    }
    let mut header = vec![0; len as usize];
    stream.read_exact(&mut header)?;
    Ok(header)
}

/// Writes a copy into `dir`, and returns a frame that it has when all is on disk.
pub(crate) fn receive(stream: &mut TcpStream, io: &Arc<dyn Io>, dir: &Path) -> Result<FrameId> {
    wait_for(stream)?;
    remove(&**io, dir)?;
    io.create_dir(dir)?;
    let last = FrameId { number: read_number(stream)?, term: read_number(stream)? };
    let mut piece = vec![0; PIECE];
    loop {
        let mut len = [0; 2];
        stream.read_exact(&mut len)?;
        let len = usize::from(u16::from_le_bytes(len));
        if len == 0 {
            break;
        }
        let name = piece.get_mut(..len.min(MAX_NAME + 1)).ok_or(ErrorKind::InvalidData)?;
        stream.read_exact(name)?;
        let name = std::str::from_utf8(name).ok().filter(|name| is_plain(name));
        let path =
            dir.join(name.ok_or_else(|| Error::other("snapshot contains an invalid file name"))?);
        let file = io.open(&path, OpenMode::Create)?;
        let len = read_number(stream)?;
        let mut synced = 0;
        for offset in (0..len).step_by(PIECE) {
            let piece = &mut piece[..(len - offset).min(PIECE as u64) as usize];
            stream.read_exact(piece)?;
            file.write_all_at(piece, offset)?;
            if offset - synced >= SYNC_EVERY {
                file.sync_data()?;
                synced = offset;
            }
        }
        file.sync_data()?;
    }
    io.sync_dir(dir)?;
    if let Some(parent) = dir.parent() {
        io.sync_dir(parent)?;
    }
    Ok(last)
}

/// Says that the copy has taken the place of the store.
pub(crate) fn answer(stream: &mut TcpStream) -> Result<()> {
    stream.write_all(&[1])
}

/// As all files of a store are called, and nothing outside its directory.
fn is_plain(name: &str) -> bool {
    let is_letter = |it: u8| it.is_ascii_alphanumeric() || it == b'-' || it == b'.';
    name.len() <= MAX_NAME && !name.starts_with('.') && name.bytes().all(is_letter)
}

fn read_number(stream: &mut TcpStream) -> Result<u64> {
    let mut number = [0; 8];
    stream.read_exact(&mut number)?;
    Ok(u64::from_le_bytes(number))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ferric_engine::io::sim::SimIo;
    use std::net::TcpListener;

    #[test]
    fn a_snapshot_connection_tolerates_long_pauses() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let stream = TcpStream::connect(listener.local_addr().expect("bound")).expect("it listens");
        let socket = SockRef::from(&stream);
        socket.set_tcp_user_timeout(Some(Duration::from_secs(1))).expect("as for all links");
        wait_for(&stream).expect("set");
        assert_eq!(socket.tcp_user_timeout().expect("read"), Some(PATIENCE));
    }

    #[test]
    fn a_copy_cannot_write_outside_its_directory() {
        for name in ["../MEMBER", "/etc/passwd", "..", ".", "a/b", "a\0", "ü", ".hidden"] {
            let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
            let address = listener.local_addr().expect("bound");
            let mut sender = TcpStream::connect(address).expect("it listens");
            let (mut receiver, _) = listener.accept().expect("connected");
            let len = (name.len() as u16).to_le_bytes();
            let file = [&[0; 16][..], &len, name.as_bytes(), &1u64.to_le_bytes(), b"x"].concat();
            sender.write_all(&file).expect("sent");
            let io: Arc<dyn Io> = Arc::new(SimIo::new());
            io.create_dir(Path::new("/node")).expect("made");
            let refused = receive(&mut receiver, &io, Path::new("/node/store"));
            assert_eq!(
                refused.expect_err(name).to_string(),
                "snapshot contains an invalid file name"
            );
            assert!(io.list(Path::new("/node/store")).expect("there").is_empty());
        }
    }
}

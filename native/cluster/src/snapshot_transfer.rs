//! Connects snapshot transfers to a running node.

use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ferric_consensus::{Disk, FrameId};
use ferric_engine::Engine;

use crate::configuration::SECOND_VERSION;
use crate::event::{Event, Snapshot};
use crate::hello::Purpose;
use crate::links::connect;
use crate::machine::Peer;
use crate::platform::now_ms;
use crate::shared::Shared;
use crate::snapshot::{Error, Sent};
use crate::stream::Stream;

const CLEANUP_INTERVAL: Duration = Duration::from_secs(30);

/// Sends the store, which has the frame `last`, to a peer that supports the cluster `version`.
/// Returns whether the peer has installed it.
pub(crate) fn send(
    shared: &Shared,
    engine: Arc<Engine>,
    peer: &Peer,
    version: u32,
    last: FrameId,
) -> bool {
    let (snapshots, name) = (&shared.snapshots, &peer.name);
    let progress = &mut |done, total| shared.snapshot_progress(name, done, total);
    let sent = snapshots.sending(name, || {
        let purpose = if version < SECOND_VERSION { Purpose::Copy } else { Purpose::Snapshot };
        let stream = &mut connect(shared, peer, purpose)?;
        let _cancellable = snapshots.make_cancellable(stream)?;
        if purpose == Purpose::Copy {
            return snapshots.send_legacy(stream, engine, last, progress);
        }
        // The configuration must cover every membership change in the backup.
        snapshots.send(stream, engine, last, || shared.snapshot_header.read().clone(), progress)
    });
    match &sent {
        Ok(Sent { total, transferred }) => {
            log::info!("sent a snapshot to {name}: {total} bytes, {transferred} transferred");
        }
        Err(Error::BackingOff) => {}
        Err(error) => {
            shared.warnings.warn(&format!("sending a snapshot to {name} failed: {error}"))
        }
    }
    sent.is_ok()
}

/// Serves a connection on which the peer `name` sends a snapshot.
pub(crate) fn receive(shared: &Shared, stream: &mut Stream, purpose: Purpose, name: &str) {
    log::info!("receiving a snapshot from {name}");
    let install = |snapshot: Snapshot| {
        let (sender, answer) = sync_channel(1);
        shared.notify(Event::SnapshotReceived(snapshot, sender));
        // There is no answer if the node has stopped.
        answer.recv().unwrap_or(false)
    };
    let received = match purpose {
        Purpose::Copy => shared.snapshots.receive_legacy(stream, shared, install),
        _ => shared.snapshots.receive(stream, shared, install),
    };
    if let Err(error) = received {
        shared.warnings.warn(&format!("receiving a snapshot from {name} failed: {error}"));
    }
}

/// Periodically removes the remains of interrupted transfers, and releases the remote data of
/// diverged stores that are gone, until the node stops.
pub(crate) fn clean_up_periodically(shared: &Weak<Shared>) {
    loop {
        std::thread::sleep(CLEANUP_INTERVAL);
        let Some(shared) = Shared::if_running(shared) else { return };
        shared.snapshots.offload.tier().inspect(|tier| shared.lease_diverged_objects(tier));
        let is_full = shared.status.lock().disk == Disk::Full;
        if let Err(error) = shared.snapshots.clean_up(&shared, is_full, now_ms()) {
            shared.warnings.warn(&format!("cannot remove leftover snapshot files: {error}"));
        }
    }
}

//! Runs the state machine on a thread, with a real clock, sockets and store.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use ferric_consensus::{FrameId, Message};
use ferric_engine::{Clock, SystemClock};
use ferric_runtime::watchdog;

use crate::Settings;
use crate::event::Event;
use crate::follower::Follower;
use crate::links::Link;
use crate::machine::{Environment, Machine, ORIGIN_MARKER, OriginValues, Peer, origin_marker};
use crate::platform::now_ms;
use crate::shared::{Input, Shared};
use crate::snapshot_transfer;
use crate::status::NodeRole;

pub(crate) fn run(mut machine: Machine<Driver>, inputs: &Receiver<Input>) {
    watchdog::watch_thread();
    let mut next_tick = now_ms() + machine.tick_ms();
    loop {
        watchdog::progress();
        match inputs.recv_timeout(Duration::from_millis(next_tick.saturating_sub(now_ms()))) {
            Ok(Input::Stop) | Err(RecvTimeoutError::Disconnected) => return,
            Ok(Input::Event(event)) => machine.handle(event),
            Ok(Input::Attached(engine)) => {
                match Follower::start(engine, &machine.environment().shared) {
                    Ok(store) => machine.attach(store),
                    Err(error) => machine.suspend(&error),
                }
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
        let now = now_ms();
        if now >= next_tick {
            // Missed ticks are skipped: a pause of this thread must not count as peer silence.
            next_tick = now + machine.tick_ms();
            machine.tick();
        }
    }
}

pub(crate) struct Driver {
    shared: Arc<Shared>,
    links: Vec<Link>,
    /// To the thread that writes the marker, which the state machine must not wait for.
    origin: SyncSender<OriginValues>,
}

impl Driver {
    pub(crate) fn start(shared: &Arc<Shared>, settings: &Settings) -> std::io::Result<Driver> {
        let (origin, queue) = sync_channel::<OriginValues>(0);
        let (marker, published) = (origin_marker(settings), Arc::clone(&shared.published));
        std::thread::Builder::new().name("ferric-origin".into()).spawn(move || {
            for error in queue.iter().filter_map(|values| marker.write(&values).err()) {
                published.warnings.warn(&format!("cannot write {ORIGIN_MARKER}: {error}"));
            }
        })?;
        Ok(Driver { shared: Arc::clone(shared), links: Vec::new(), origin })
    }

    /// Returns false if the thread cannot be started.
    fn spawn(&self, name: &str, work: impl FnOnce(&Shared) + Send + 'static) -> bool {
        let shared = Arc::clone(&self.shared);
        let spawned = std::thread::Builder::new().name(name.into()).spawn(move || work(&shared));
        spawned.inspect_err(|error| self.warn_spawn_failed(error)).is_ok()
    }

    fn warn_spawn_failed(&self, error: &std::io::Error) {
        self.shared.warnings.warn(&format!("cannot start a thread: {error}"));
    }
}

impl Environment for Driver {
    type Store = Follower;

    fn now_ms(&self) -> u64 {
        now_ms()
    }

    fn wall_ms(&self) -> Option<u64> {
        Some(SystemClock.now_ms())
    }

    fn is_stuck(&self) -> bool {
        watchdog::is_stuck()
    }

    fn random(&mut self) -> u64 {
        getrandom::u64().unwrap_or_else(|_| fastrand::u64(..))
    }

    fn connect(&mut self, peers: &[Peer]) {
        self.links.retain(|link| peers.contains(&link.peer));
        for peer in peers {
            if self.links.iter().all(|link| link.peer != *peer) {
                match Link::start(peer.clone(), &self.shared) {
                    Ok(link) => self.links.push(link),
                    Err(error) => self.warn_spawn_failed(&error),
                }
            }
        }
    }

    fn disconnect_except(&mut self, ids: &[u64]) {
        self.shared.incoming.lock().retain(|(id, _), _| ids.contains(id));
    }

    fn send(&mut self, peer: &str, message: Message) {
        if let Some(link) = self.links.iter().find(|link| link.peer.name == peer) {
            link.send(message);
        }
    }

    fn send_snapshot(&mut self, id: u64, peer: &Peer, version: u32, last: FrameId) {
        let (peer, engine) = (peer.clone(), self.shared.engine.read().clone());
        let is_started = engine.is_some_and(|engine| {
            self.spawn("ferric-snapshot", move |shared| {
                let is_installed = snapshot_transfer::send(shared, engine, &peer, version, last);
                shared.notify(Event::SnapshotSent(id, is_installed));
            })
        });
        if !is_started {
            self.shared.notify(Event::SnapshotSent(id, false));
        }
    }

    fn cancel_snapshot(&mut self) {
        self.shared.snapshots.cancel_sending();
    }

    fn remove_old_store(&mut self) {
        // Leftovers are removed before the next snapshot is received.
        self.spawn("ferric-trash", |shared| {
            if let Err(error) = shared.snapshots.remove_old_store(shared) {
                shared.warnings.warn(&format!("cannot remove the replaced store: {error}"));
            }
        });
    }

    fn remove_quarantined_stores(&mut self) {
        self.spawn("ferric-trash", |shared| {
            if let Err(error) = crate::quarantine::remove_stores(&*shared.io, &shared.dir) {
                log::warn!("cannot delete a corrupt store that has been replaced: {error}");
            }
        });
    }

    fn save_origin(&mut self, values: OriginValues) -> bool {
        self.origin.try_send(values).is_ok()
    }

    fn reopen(&mut self) {
        self.shared.host.reopen();
    }

    fn changed(&mut self, role: NodeRole) {
        self.shared.host.changed(role);
    }
}

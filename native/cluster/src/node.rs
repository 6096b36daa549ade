//! The handle of a running node.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{SyncSender, channel, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use ferric_engine::io::is_unreadable;
use ferric_engine::replica::{Identity, Replication};
use ferric_engine::{CloudTier, Engine, OpenError};
use ferric_runtime::sync::Mutex;

use crate::channel::Channel;
use crate::cluster_view::ClusterView;
use crate::configuration::Configuration;
use crate::driver::{self, Driver};
use crate::event::{Command, Event, Refusal};
use crate::hello::Purpose;
use crate::machine::{Machine, Peer};
use crate::platform::now_ms;
use crate::replicas::{Replica, ReplicaWatcher};
use crate::shared::{Input, Shared};
use crate::status::{NodeRole, Status};
use crate::{
    Host, LISTEN_FAILED, Settings, StartError, links, listener, request, snapshot_transfer,
};

/// How long a caller waits for the node's thread.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node that has just stopped may still hold its port.
const BIND_TIMEOUT_MS: u64 = 1000;
/// The node's thread counts as blocked when it is this late for a tick.
const BLOCKED_MS: u64 = 3000;

/// The parameters for opening a member's store.
#[derive(Clone, Debug)]
pub struct StoreParameters {
    /// The identity that all stores of the cluster share.
    pub identity: Identity,
    /// The last frame that the log may keep, if it has to be truncated.
    pub last_frame: Option<u64>,
    /// The store's directory.
    pub dir: PathBuf,
}

/// A node of a cluster. It stops when this is dropped.
pub struct Node {
    shared: Arc<Shared>,
    tick_ms: u64,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Node {
    /// Starts listening and connecting to peers.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn start(settings: Settings, host: Arc<dyn Host>) -> Result<Node, StartError> {
        let io = |what: &str| {
            let what = what.to_owned();
            move |source| StartError::Io { what, source }
        };
        // Bind before touching any file, because the node may be running already. An IPv6 wildcard
        // also accepts IPv4 connections, unless those have a socket of their own.
        let only_v6 = settings.listen.iter().any(|address| !address.starts_with('['));
        let sockets = settings.listen.iter().map(|address| {
            bind(address, only_v6).map_err(io(&format!("{LISTEN_FAILED}{address}")))
        });
        let sockets = sockets.collect::<Result<Vec<_>, _>>()?;
        let (sender, inputs) = channel();
        let shared = Arc::new(Shared::new(sender, &settings, host));
        let driver = Driver::start(&shared, &settings).map_err(io("starting a thread"))?;
        let machine = Machine::start(settings, Arc::clone(&shared.published), driver)?;
        for socket in sockets {
            let shared = Arc::downgrade(&shared);
            let thread = std::thread::Builder::new().name("ferric-peers".into());
            let listening = thread.spawn(move || listener::listen(&socket, &shared));
            listening.map_err(io("starting a thread"))?;
        }
        let (thread, weak) = (std::thread::Builder::new(), Arc::downgrade(&shared));
        let clean_up = move || snapshot_transfer::clean_up_periodically(&weak);
        thread.name("ferric-cleanup".into()).spawn(clean_up).map_err(io("starting a thread"))?;
        let tick_ms = machine.tick_ms();
        let thread = std::thread::Builder::new().name("ferric-node".into());
        let running = thread.spawn(move || driver::run(machine, &inputs));
        let thread = Mutex::new(Some(running.map_err(io("starting a thread"))?));
        Ok(Node { shared, tick_ms, thread })
    }

    /// Stops the node although others still refer to it, so that a new one can take its port and
    /// its files. Returns when its state machine has ended. Close the store first.
    pub fn stop(&self) {
        self.shared.stop();
        let thread = self.thread.lock().take();
        // A panic of that thread has been reported already.
        let _ = thread.map(JoinHandle::join);
    }

    /// Returns the parameters for opening this node's store. Waits up to `timeout` for the node to
    /// join a cluster.
    ///
    /// # Errors
    /// Describes what the node is still waiting for. Empty if the node has logged that itself.
    pub fn wait_for_cluster(&self, timeout: Duration) -> Result<StoreParameters, String> {
        let mut opening = self.shared.opening.lock();
        if opening.identity.is_none() || opening.is_withheld {
            self.shared.joined.wait_for(&mut opening, timeout);
        }
        if opening.is_withheld {
            return Err(String::new());
        }
        let identity = opening.identity.ok_or_else(|| opening.waiting_for.clone())?;
        let dir = self.shared.dir.join(&*self.shared.store.read());
        Ok(StoreParameters { identity, last_frame: opening.last_frame, dir })
    }

    /// The replication hooks to pass to the store when it is opened.
    #[must_use]
    pub fn replication(&self) -> Arc<dyn Replication> {
        Arc::clone(&self.shared) as _
    }

    /// Lets the node receive snapshots that are larger than its local limit. Returns the first tier
    /// that the node was given, which its store must use: two would compete for one prefix.
    /// Call it each time before the store is opened.
    pub fn use_cloud_tier(&self, tier: Arc<CloudTier>) -> Arc<CloudTier> {
        let tier = self.shared.snapshots.offload.set_tier(tier);
        self.shared.lease_diverged_objects(&tier);
        tier
    }

    /// Attaches the open store. The node participates from now on.
    pub fn attach(&self, engine: Arc<Engine>) {
        self.shared.send(Input::Attached(engine));
    }

    /// Reports that the store did not open. Returns true if it is corrupt and other nodes may
    /// replace it: the host then goes back to [`Node::wait_for_cluster`].
    pub fn open_failed(&self, error: &OpenError) -> bool {
        let is_corrupt = match error {
            OpenError::Io { action, source, .. } => *action == "read" && is_unreadable(source),
            error => matches!(error, OpenError::Corrupt { .. }),
        };
        is_corrupt && self.ask(|answer| Event::Unopenable(error.to_string(), answer)) == Some(true)
    }

    /// Call this before the store is closed. The node still participates, so that the last
    /// checkpoint covers everything that can be committed.
    pub fn begin_closing(&self) {
        self.shared.notify(Event::Closing);
    }

    /// Returns when the node no longer uses the store.
    pub fn detach(&self) {
        self.ask(Event::Detach);
    }

    /// Transfers leadership before shutdown. False if this node does not lead, or no other node
    /// takes over.
    pub fn transfer_leadership(&self) -> bool {
        self.ask(Event::LeadershipTransfer).unwrap_or(false)
    }

    /// Starts an operator's command. [`Node::status`] shows its effect.
    ///
    /// # Errors
    /// See [`Refusal`].
    pub fn run(&self, command: Command) -> Result<(), Refusal> {
        let outcome = self.ask(|answer| Event::Command(command, answer));
        outcome.unwrap_or_else(|| Err(Refusal::NotYet("the node is blocked by its disk".into())))
    }

    /// Passes `body` to [`Host::answer`] on another node, which need not be a member.
    ///
    /// # Errors
    /// The peer cannot be reached, is too old, or does not answer within `timeout`.
    pub fn request(&self, peer: &Peer, body: &[u8], timeout: Duration) -> std::io::Result<Vec<u8>> {
        request::send(&self.shared, peer, body, timeout)
    }

    /// Connects to [`Host::serve`] on another member. Only for a finalized cluster.
    ///
    /// # Errors
    /// The peer cannot be reached.
    pub fn open_channel(&self, peer: &Peer) -> std::io::Result<Channel> {
        Channel::new(links::connect(&self.shared, peer, Purpose::Forward)?)
    }

    /// Like [`Node::open_channel`], for a node that may belong to another cluster with this secret.
    ///
    /// # Errors
    /// The peer cannot be reached.
    pub fn open_group_channel(&self, peer: &Peer) -> std::io::Result<Channel> {
        Channel::new(links::connect(&self.shared, peer, Purpose::Group)?)
    }

    /// The [tag](crate::configuration::tag_of) of this node's cluster.
    #[must_use]
    pub fn tag(&self) -> u64 {
        self.shared.tag()
    }

    /// Whether this node's cluster was started on existing data, as in a restore.
    #[must_use]
    pub fn is_seeded(&self) -> bool {
        let configuration = Configuration::decode(&self.shared.snapshot_header.read());
        configuration.is_some_and(|it| it.membership.seed != 0)
    }

    /// Sends an event and waits for the reply. `None` if the node's thread is blocked or has
    /// exited.
    fn ask<T>(&self, event: impl FnOnce(SyncSender<T>) -> Event) -> Option<T> {
        let (sender, answer) = sync_channel(1);
        self.shared.notify(event(sender));
        answer.recv_timeout(ANSWER_TIMEOUT).ok()
    }

    /// Whether no other node can lead, so that a read that begins now is current. Without it, a
    /// leader's reads need an [`Engine::read_barrier`].
    #[inline]
    #[must_use]
    pub fn has_read_lease(&self) -> bool {
        self.shared.has_read_lease(now_ms)
    }

    /// Whether this node leads and a majority has responded recently.
    #[inline]
    #[must_use]
    pub fn serves(&self) -> bool {
        self.shared.serves(now_ms)
    }

    /// Whether no member can be a node of release 1eb4713.
    #[must_use]
    pub fn is_finalized(&self) -> bool {
        self.shared.is_finalized()
    }

    /// See [`crate::machine::PublishedState::cluster_version`].
    pub fn cluster_version(&self) -> u32 {
        self.shared.cluster_version()
    }

    /// See [`crate::machine::PublishedState::awaits_second_voter`].
    #[must_use]
    pub fn awaits_second_voter(&self) -> bool {
        self.shared.awaits_second_voter()
    }

    /// Where clients reach the leader, if another node leads.
    #[must_use]
    pub fn leader(&self) -> Option<String> {
        self.shared.leader.read().clone()
    }

    /// The followers that are in contact with this node. Empty unless it leads.
    #[must_use]
    pub fn replicas(&self) -> Vec<Replica> {
        self.shared.replicas.get()
    }

    /// The number of connected followers that have been silent for at most `max_idle_ms`. Unlike
    /// [`Node::replicas`], it can include those that have been silent for an election timeout.
    #[must_use]
    pub fn replicas_within(&self, max_idle_ms: u64) -> usize {
        self.shared.replicas.count_within(max_idle_ms)
    }

    /// Calls `watcher` now, after every message from a peer and at every tick.
    pub fn watch_replicas(&self, watcher: ReplicaWatcher) {
        self.shared.replicas.watch(watcher);
    }

    /// The members that clients can be redirected to.
    #[must_use]
    pub fn cluster_view(&self) -> ClusterView {
        ClusterView::of(&self.shared, self.status())
    }

    /// The node's view of itself and its cluster.
    #[must_use]
    pub fn status(&self) -> Status {
        let mut status = self.shared.status.lock().clone();
        if now_ms() > self.shared.status_at.load(Ordering::Relaxed) + self.tick_ms + BLOCKED_MS {
            status.problem = Some("the node is blocked, probably by its disk".into());
            if status.role == NodeRole::Leader {
                (status.role, status.leader) = (NodeRole::Leaderless, None);
            }
        }
        status
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.shared.stop();
    }
}

fn bind(address: &str, only_v6: bool) -> std::io::Result<TcpListener> {
    let deadline = now_ms() + BIND_TIMEOUT_MS;
    loop {
        match listener::bind(address, only_v6) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && now_ms() < deadline => {
                std::thread::sleep(Duration::from_millis(1));
            }
            outcome => return outcome,
        }
    }
}

//! An open store with its configuration, statistics and clients.

mod connect;
pub(crate) mod permit;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use ferric_commands::field_expiry::FieldExpiry;
use ferric_engine::{Engine, OpenError};
use ferric_runtime::random::{HashKeys, random_u64};
use ferric_runtime::time;

use crate::base::clock::wall_clock_us;
use crate::base::listeners::Listeners;
use crate::node::catalog;
use crate::node::context::{Handler, HandlerTables};
use crate::node::discovery::Discovery;
use crate::node::forward::router::Router;
use crate::node::gate::Gates;
use crate::node::observer::KeyspaceObserver;
use crate::node::once::count::IdCount;
use crate::node::opening::{Opening, Openings};
use crate::node::session::Session;
use crate::state::acl::{Acl, CommandSet, File};
use crate::state::archive::Archiving;
use crate::state::audit::Audit;
use crate::state::blocked::Blocked;
use crate::state::clients::Clients;
use crate::state::clients::pause::Pause;
use crate::state::config::Config;
use crate::state::export::Slots;
use crate::state::feed::Feed;
use crate::state::forward::mesh::Mesh;
use crate::state::groups::Groups;
use crate::state::job_status::JobStatus;
use crate::state::pubsub::PubSub;
use crate::state::replicaof;
use crate::state::scripts::Scripts;
use crate::state::statistics::Stats;
use crate::state::statistics::observation::Observation;
use crate::state::statistics::slowlog::SlowLogEntry;
use crate::state::tracking::Tracking;
use crate::state::transactions::watches::Watches;
use crate::state::uncommitted::Uncommitted;

/// Time slice on a dirty scheduler.
pub(crate) const LONG_SLICE: Duration = Duration::from_millis(50);

/// An open store with its server state. Shared by all sessions.
pub struct Server {
    node: Arc<Node>,
    engine: Arc<Engine>,
    opening: Opening,
    field_expiry: Arc<FieldExpiry>,
    pub(crate) once_ids: IdCount,
    shards: u16,
    /// The time slice on a dirty scheduler.
    pub(crate) long_slice: Duration,
    /// For tests: every call gets the time slice and lock timeout of a dirty scheduler.
    pub(crate) has_long_limits: AtomicBool,
}

/// The state that outlives the engine when a cluster node reopens its store; see
/// [`crate::node::opening`].
pub(crate) struct Node {
    handlers: HandlerTables,
    observer: Arc<KeyspaceObserver>,
    openings: Openings,
    archiving: Option<Archiving>,
    router: Router,
    mesh: Arc<Mesh>,
    watches: Arc<Watches>,
    blocked: Arc<Blocked>,
    acl: Arc<Acl>,
    disabled: Option<CommandSet>,
    config: Arc<Config>,
    stats: Stats,
    clients: Arc<Clients>,
    pubsub: Arc<PubSub>,
    /// Where CONFIG REWRITE keeps settings.
    settings: File,
    catalog: catalog::State,
    observation: Arc<Observation>,
    listeners: Listeners,
    discovery: Discovery,
    pause: Arc<Pause>,
    gates: Gates,
    scripts: Scripts,
    migration: Arc<replicaof::State>,
    tracking: Arc<Tracking>,
    uncommitted: Arc<Uncommitted>,
    version: String,
    run_id: String,
    /// The largest `used_memory` that has been seen, in bytes.
    memory_peak: AtomicU64,
    export_slots: Slots,
    saves: JobStatus,
    rewrites: JobStatus,
    started: Instant,
    started_us: u64,
    random: HashKeys,
}

impl Node {
    pub(crate) fn new(
        observer: Arc<KeyspaceObserver>,
        acl: Arc<Acl>,
        disabled: Option<CommandSet>,
        (settings, startup): (File, File),
        archiving: Option<Archiving>,
        handlers: HandlerTables,
    ) -> Node {
        let KeyspaceObserver {
            config,
            clients,
            watches,
            blocked,
            pubsub,
            tracking,
            mesh,
            gates,
            pause,
            ..
        } = KeyspaceObserver::clone(&observer);
        let random = HashKeys::default();
        Node {
            handlers,
            observer,
            openings: Openings::default(),
            archiving,
            router: Router::default(),
            discovery: Discovery::new(config.options()),
            version: config.options().version.clone(),
            scripts: Scripts::new(config.options().scripting, &mesh),
            observation: Arc::new(Observation::new(&mesh)),
            mesh,
            config,
            acl,
            disabled,
            watches,
            blocked,
            stats: Stats::new(),
            clients,
            pubsub,
            tracking,
            uncommitted: Arc::default(),
            settings,
            catalog: catalog::State::new(startup),
            listeners: Listeners::default(),
            pause,
            migration: Arc::default(),
            gates,
            run_id: random_hex(),
            memory_peak: AtomicU64::new(0),
            export_slots: Default::default(),
            saves: JobStatus::default(),
            rewrites: JobStatus::default(),
            started: time::now(),
            started_us: wall_clock_us(),
            random,
        }
    }
}

impl Server {
    pub(crate) fn new(node: Arc<Node>, engine: Arc<Engine>, opening: Opening) -> Server {
        Server {
            shards: u16::try_from(engine.shards()).unwrap_or(u16::MAX).max(1),
            field_expiry: Arc::clone(&node.observer.field_expiry),
            node,
            engine,
            opening,
            once_ids: Default::default(),
            long_slice: LONG_SLICE,
            has_long_limits: AtomicBool::new(false),
        }
    }

    /// A server with this one's node state over another engine.
    pub(crate) fn successor(&self, engine: Arc<Engine>, opening: Opening) -> Server {
        let next = Server::new(Arc::clone(&self.node), engine, opening);
        Server { long_slice: self.long_slice, ..next }
    }

    #[inline]
    pub(crate) fn opening(&self) -> &Opening {
        &self.opening
    }

    /// The handlers that a session's commands run.
    #[inline]
    pub(crate) fn handlers(&self, session: &Session) -> &'static [Option<Handler>] {
        let HandlerTables { store, sentinel } = self.node.handlers;
        if session.service.is_sentinel() { sentinel } else { store }
    }

    pub(crate) fn archiving(&self) -> Option<&Archiving> {
        self.node.archiving.as_ref()
    }

    pub(crate) fn openings(&self) -> &Openings {
        &self.node.openings
    }

    pub(crate) fn observer(&self) -> &Arc<KeyspaceObserver> {
        &self.node.observer
    }

    #[inline]
    pub(crate) fn router(&self) -> &Router {
        &self.node.router
    }

    pub(crate) fn mesh(&self) -> &Mesh {
        &self.node.mesh
    }

    #[inline]
    pub(crate) fn groups(&self) -> &Groups {
        &self.node.observer.groups
    }

    pub(crate) fn gates(&self) -> &Gates {
        &self.node.gates
    }

    pub(crate) fn catalog(&self) -> &catalog::State {
        &self.node.catalog
    }

    pub(crate) fn migration(&self) -> &Arc<replicaof::State> {
        &self.node.migration
    }

    pub(crate) fn settings_file(&self) -> &File {
        &self.node.settings
    }

    /// Loads the function libraries from the store.
    pub(crate) fn restore_functions(&self) -> Result<(), OpenError> {
        let restored = self.node.scripts.restore(&self.engine, wall_clock_us() / 1000, self.shards);
        restored.map_err(|why| {
            let way = "FERRICSTORE_SCRIPTING=off starts without them";
            OpenError::Config(format!("cannot load the function libraries ({way}): {why}"))
        })
    }

    /// The file where CONFIG REWRITE keeps settings.
    pub(crate) fn settings_path(&self) -> &Path {
        self.node.settings.path()
    }

    /// Saves the configuration changes for the next start.
    pub(crate) fn save_settings(&self) -> std::io::Result<()> {
        self.node.settings.write(self.node.config.changes().as_bytes())
    }

    /// The engine.
    pub fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// The audit event queue.
    pub fn audit(&self) -> &Audit {
        self.node.acl.audit()
    }

    /// Whether clients have to log in before they can do anything.
    pub fn needs_login(&self) -> bool {
        self.node.acl.is_closed()
    }

    /// The newest `count` entries of the slow log.
    pub fn slow_commands(&self, count: usize) -> Vec<Arc<SlowLogEntry>> {
        self.observation().slowlog.newest(count)
    }

    /// The users.
    pub(crate) fn acl(&self) -> &Arc<Acl> {
        &self.node.acl
    }

    pub(crate) fn export_slots(&self) -> &Slots {
        &self.node.export_slots
    }

    /// The runs of BGSAVE.
    pub(crate) fn saves(&self) -> &JobStatus {
        &self.node.saves
    }

    /// The runs of BGREWRITEAOF.
    pub(crate) fn rewrites(&self) -> &JobStatus {
        &self.node.rewrites
    }

    /// The keys that clients watch.
    pub(crate) fn watches(&self) -> &Arc<Watches> {
        &self.node.watches
    }

    /// The clients that wait for a key.
    pub(crate) fn blocked(&self) -> &Arc<Blocked> {
        &self.node.blocked
    }

    /// Number of shards of the key space.
    #[inline]
    pub fn shards(&self) -> u16 {
        self.shards
    }

    /// Number of databases.
    #[inline]
    pub fn databases(&self) -> u16 {
        self.node.config.databases()
    }

    /// The configuration.
    #[inline]
    pub fn config(&self) -> &Config {
        &self.node.config
    }

    /// The counters.
    #[inline]
    pub fn stats(&self) -> &Stats {
        &self.node.stats
    }

    /// The hashes with fields that expire.
    pub fn field_expiry(&self) -> &FieldExpiry {
        &self.field_expiry
    }

    /// The Pub/Sub subscriptions.
    pub fn pubsub(&self) -> &Arc<PubSub> {
        &self.node.pubsub
    }

    /// The slow log, latency monitor, hot keys and monitors.
    pub(crate) fn observation(&self) -> &Arc<Observation> {
        &self.node.observation
    }

    /// The connection to the listeners, for changing TLS parameters.
    pub fn listeners(&self) -> &Listeners {
        &self.node.listeners
    }

    /// The state of the Cluster and Sentinel ports.
    pub(crate) fn discovery(&self) -> &Discovery {
        &self.node.discovery
    }

    /// The state of CLIENT PAUSE.
    #[inline]
    pub(crate) fn pause(&self) -> &Arc<Pause> {
        &self.node.pause
    }

    /// The cached scripts and function libraries.
    pub(crate) fn scripts(&self) -> &Scripts {
        &self.node.scripts
    }

    /// The keys that clients track for client-side caching.
    pub fn tracking(&self) -> &Arc<Tracking> {
        &self.node.tracking
    }

    pub(crate) fn uncommitted(&self) -> &Arc<Uncommitted> {
        &self.node.uncommitted
    }

    /// The connected clients.
    pub fn clients(&self) -> &Arc<Clients> {
        &self.node.clients
    }

    /// FerricStore's version.
    pub fn version(&self) -> &str {
        &self.node.version
    }

    /// 40 hexadecimal digits, different in each run.
    pub fn run_id(&self) -> &str {
        &self.node.run_id
    }

    /// The largest `used_memory` that has been seen, `now` included. It is sampled once a second.
    pub(crate) fn memory_peak(&self, now: u64) -> u64 {
        self.node.memory_peak.fetch_max(now, Relaxed).max(now)
    }

    /// When the server was started.
    pub fn started(&self) -> Instant {
        self.node.started
    }

    /// The start time as Unix time in microseconds.
    pub fn started_us(&self) -> u64 {
        self.node.started_us
    }

    pub(crate) fn feed(&self) -> &Feed {
        &self.observer().feed
    }

    /// How many times log retention has been dropped for a named consumer of the change feed.
    pub fn feed_dropped_consumers(&self) -> u64 {
        self.feed().losses.dropped()
    }

    /// Reads of the change feed that have failed because their cursor had expired.
    pub fn feed_expired_cursors(&self) -> u64 {
        self.feed().losses.expired()
    }
}

fn random_hex() -> String {
    let digits: String = (0..3).map(|_| format!("{:016x}", random_u64())).collect();
    digits[..40].to_owned()
}

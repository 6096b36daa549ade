//! An open store with its configuration, statistics and clients.

pub mod connect;
pub mod permit;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use ferric_commands::field_expiry::FieldExpiry;
use ferric_commands::idle_times::IdleTimes;
use ferric_engine::{Engine, OpenError};
use ferric_runtime::random::{HashKeys, random_u64};
use ferric_runtime::time;

use crate::base::clock::wall_clock_us;
use crate::base::listeners::Listeners;
use crate::node::catalog;
use crate::node::context::{HandlerTable, HandlerTables};
use crate::node::discovery::Discovery;
use crate::node::features::Features;
use crate::node::forward::router::Router;
use crate::node::gate::Gates;
use crate::node::observer::KeyspaceObserver;
use crate::node::once::count::IdCount;
use crate::node::opening::{Opening, Openings};
use crate::node::release::Release;
use crate::node::session::Session;
use crate::state::acl::{Acl, CommandSet, File};
use crate::state::audit::Audit;
use crate::state::blocked::Blocked;
use crate::state::clients::Clients;
use crate::state::clients::pause::Pause;
use crate::state::config::Config;
use crate::state::forward::mesh::Mesh;
use crate::state::groups::Groups;
use crate::state::job_status::JobStatus;
use crate::state::pubsub::PubSub;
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
    pub node: Arc<Node>,
    /// Before the engine, so that the features end their work before it is dropped.
    opening: Opening,
    engine: Arc<Engine>,
    field_expiry: Arc<FieldExpiry>,
    pub(crate) once_ids: IdCount,
    shards: u16,
    /// The time slice on a dirty scheduler.
    pub long_slice: Duration,
    /// For tests: every call gets the time slice and lock timeout of a dirty scheduler.
    pub has_long_limits: AtomicBool,
}

/// The state that outlives the engine when a cluster node reopens its store; see
/// [`crate::node::opening`].
pub struct Node {
    pub handlers: HandlerTables,
    pub observer: KeyspaceObserver,
    pub openings: Openings,
    pub router: Router,
    pub mesh: Arc<Mesh>,
    pub watches: Arc<Watches>,
    pub blocked: Arc<Blocked>,
    pub idle_times: IdleTimes,
    acl: Arc<Acl>,
    disabled: Option<CommandSet>,
    stats: Stats,
    /// Where CONFIG REWRITE keeps settings.
    pub settings: File,
    pub catalog: catalog::State,
    pub observation: Arc<Observation>,
    listeners: Listeners,
    pub discovery: Discovery,
    pub pause: Arc<Pause>,
    pub(crate) release: Release,
    pub gates: Gates,
    pub scripts: Scripts,
    pub uncommitted: Arc<Uncommitted>,
    version: String,
    run_id: String,
    /// The largest `used_memory` that has been seen, in bytes. It is sampled once a second.
    pub(crate) memory_peak: AtomicU64,
    /// The runs of BGSAVE and of BGREWRITEAOF.
    pub saves: JobStatus,
    pub rewrites: JobStatus,
    pub started: Instant,
    started_us: u64,
    random: HashKeys,
}

impl Node {
    pub fn new(
        observer: KeyspaceObserver,
        acl: Arc<Acl>,
        disabled: Option<CommandSet>,
        settings: File,
        startup: File,
        handlers: HandlerTables,
    ) -> Node {
        let KeyspaceObserver { config, watches, blocked, mesh, gates, pause, .. } =
            observer.clone();
        Node {
            handlers,
            observer,
            openings: Openings::default(),
            router: Router::default(),
            discovery: Discovery::new(config.options()),
            version: config.options().version.clone(),
            scripts: Scripts::new(config.options().scripting, &mesh),
            observation: Arc::new(Observation::new(&mesh)),
            mesh,
            acl,
            disabled,
            watches,
            blocked,
            idle_times: IdleTimes::default(),
            stats: Stats::new(),
            uncommitted: Arc::default(),
            settings,
            catalog: catalog::State::new(startup),
            listeners: Listeners::default(),
            pause,
            release: Release::default(),
            gates,
            run_id: random_hex(),
            memory_peak: AtomicU64::new(0),
            saves: JobStatus::default(),
            rewrites: JobStatus::default(),
            started: time::now(),
            started_us: wall_clock_us(),
            random: HashKeys::default(),
        }
    }
}

impl Server {
    pub fn new(node: Arc<Node>, engine: Arc<Engine>, opening: Opening) -> Server {
        node.scripts.size_by(engine.max_memory());
        let observation = Arc::clone(&node.observation);
        let config = Arc::clone(&node.observer.config);
        engine.on_slow_commit(Box::new(move |took, work| {
            observation.note_slow_commit(took, work, config.tunables());
        }));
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
    pub fn opening(&self) -> &Opening {
        &self.opening
    }

    /// The handlers that a session's commands run.
    #[inline]
    pub(crate) fn handlers(&self, session: &Session) -> HandlerTable {
        session.handlers.unwrap_or(self.node.handlers.ordinary)
    }

    #[inline]
    pub fn features(&self) -> &Features {
        &self.opening.features
    }

    /// What this node knows of the cluster's groups.
    #[inline]
    pub fn groups(&self) -> &Groups {
        &self.node.observer.groups
    }

    /// Loads the function libraries from the store.
    pub fn restore_functions(&self) -> Result<(), OpenError> {
        let restored = self.node.scripts.restore(&self.engine, wall_clock_us() / 1000);
        restored.map_err(|why| {
            let way = "FERRICSTORE_SCRIPTING=off starts without them";
            OpenError::Config(format!("cannot load the function libraries ({way}): {why}"))
        })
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
        self.node.observation.slowlog.newest(count)
    }

    /// The users.
    pub fn acl(&self) -> &Arc<Acl> {
        &self.node.acl
    }

    /// Number of shards of the key space.
    #[inline]
    pub fn shards(&self) -> u16 {
        self.shards
    }

    /// Number of databases.
    #[inline]
    pub fn databases(&self) -> u16 {
        self.node.observer.config.databases()
    }

    /// The configuration.
    #[inline]
    pub fn config(&self) -> &Config {
        &self.node.observer.config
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
        &self.node.observer.pubsub
    }

    /// The connection to the listeners, for changing TLS parameters.
    pub fn listeners(&self) -> &Listeners {
        &self.node.listeners
    }

    /// The keys that clients track for client-side caching.
    pub fn tracking(&self) -> &Arc<Tracking> {
        &self.node.observer.tracking
    }

    /// The connected clients.
    pub fn clients(&self) -> &Arc<Clients> {
        &self.node.observer.clients
    }

    /// FerricStore's version.
    pub fn version(&self) -> &str {
        &self.node.version
    }

    /// 40 hexadecimal digits, different in each run.
    pub fn run_id(&self) -> &str {
        &self.node.run_id
    }

    /// When the server was started.
    pub fn started(&self) -> Instant {
        self.node.started
    }

    /// The start time as Unix time in microseconds.
    pub fn started_us(&self) -> u64 {
        self.node.started_us
    }

    /// This node's name. Empty on a single server.
    pub fn node_name(&self) -> &str {
        self.config().options().node.as_deref().unwrap_or_default()
    }
}

fn random_hex() -> String {
    let digits: String = (0..3).map(|_| format!("{:016x}", random_u64())).collect();
    digits[..40].to_owned()
}

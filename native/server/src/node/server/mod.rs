//! An open store with its configuration, statistics and clients.

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use ferric_commands::field_expiry::FieldExpiry;
use ferric_commands::table::{CommandEntry, Flag, lookup, lookup_full, named_by};
use ferric_commands::{Args, slot};
use ferric_engine::io::Io;
use ferric_engine::{Engine, OpenError, Options};
use ferric_values::registry::ValueCodec;

use crate::acl::{Acl, CallOrigin, CommandSet, File};
use crate::administration::job_status::JobStatus;
use crate::administration::memory_use::measure_runtime;
use crate::archive::{self, Archiving};
use crate::audit::Audit;
use crate::blocked::Blocked;
use crate::clients::pause::Pause;
use crate::clients::{Client, Clients, Peer, Transport};
use crate::clock::{steady_ms, wall_clock_us};
use crate::config::Config;
use crate::forward::mesh::Mesh;
use crate::forward::router::Router;
use crate::gate::Gates;
use crate::listeners::Listeners;
use crate::observer::KeyspaceObserver;
use crate::opening::{Opening, Openings};
use crate::options::ServerOptions;
use crate::pubsub::PubSub;
use crate::scripts::Scripts;
use crate::session::{Session, initial_protocol, protocol_number};
use crate::statistics::Stats;
use crate::statistics::observation::Observation;
use crate::statistics::slowlog::Slow;
use crate::tracking::Tracking;
use crate::transactions::watches::Watches;
use crate::uncommitted::Uncommitted;
use crate::{catalog, refusal, replicaof, sidecars};

/// An open store with its server state. Shared by all sessions.
pub struct Server {
    node: Arc<Node>,
    engine: Arc<Engine>,
    opening: Opening,
    field_expiry: FieldExpiry,
    pub(crate) once_ids: crate::once::IdCount,
    shards: u16,
    /// The time slice on a dirty scheduler.
    pub(crate) long_slice: Duration,
}

/// The state that outlives the engine when a cluster node reopens its store; see
/// [`crate::opening`].
struct Node {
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
    discovery: crate::discovery::Discovery,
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
    export_slots: crate::export::slots::Slots,
    saves: JobStatus,
    rewrites: JobStatus,
    started: Instant,
    started_us: u64,
    random: RandomState,
}

impl Node {
    fn new(
        observer: Arc<KeyspaceObserver>,
        acl: Arc<Acl>,
        disabled: Option<CommandSet>,
        (settings, startup): (File, File),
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
        let random = RandomState::new();
        Node {
            observer,
            openings: Openings::default(),
            archiving: None,
            router: Router::default(),
            discovery: crate::discovery::Discovery::new(config.options()),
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
            run_id: random_hex(&random),
            memory_peak: AtomicU64::new(0),
            export_slots: Default::default(),
            saves: JobStatus::default(),
            rewrites: JobStatus::default(),
            started: Instant::now(),
            started_us: wall_clock_us(),
            random,
        }
    }
}

impl Server {
    /// Opens a store and a server on it. Overrides the options in `engine` that describe values and
    /// keys.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(mut engine: Options, options: ServerOptions) -> Result<Server, OpenError> {
        let options = ServerOptions { durability: engine.durability, ..options };
        let disabled = disabled(&options.disabled_commands).map_err(OpenError::Config)?;
        let data_dir: PathBuf = sidecar(&engine, &options, "").components().collect();
        let archiving = Archiving::configure(&options, Arc::clone(&engine.io), &data_dir)
            .map_err(OpenError::Config)?;
        archive::before_opening(archiving.as_ref(), &engine, &data_dir)
            .map_err(OpenError::Config)?;
        archiving.iter().for_each(|archiving| archiving.prepare(&mut engine));
        let users = sidecar(&engine, &options, sidecars::USERS);
        let acl = open_users(Arc::clone(&engine.io), users, &options).map_err(OpenError::Config)?;
        let file = |name| File::new(Arc::clone(&engine.io), sidecar(&engine, &options, name));
        let files = (file(sidecars::SETTINGS), file(sidecars::STARTUP));
        let is_single = engine.agreement.is_none();
        let config = Config::new(options, Arc::clone(&acl)).map_err(OpenError::Config)?;
        let observer = Arc::new(KeyspaceObserver::new(config));
        measure_runtime();
        let engine = Server::open_engine(engine, &observer)?;
        let node = Arc::new(Node { archiving, ..Node::new(observer, acl, disabled, files) });
        let server = Server::new(node, engine, Opening::new(0, false));
        server.remove_unfinished_exports();
        server.config().restore(server.settings_file()).map_err(OpenError::Config)?;
        server.restore_functions()?;
        if is_single {
            server.discard_catalog();
            server.warn_if_replicas_are_required();
        }
        server.start_archiving().map_err(OpenError::Config)?;
        Ok(server)
    }

    /// Sets the engine options that describe values and keys.
    pub(crate) fn for_values(mut options: Options, databases: u16) -> Options {
        options.spaces = databases;
        options.route = slot::shard_of;
        options.codec = crate::value_codec();
        options
    }

    pub(crate) fn open_engine(
        options: Options,
        observer: &Arc<KeyspaceObserver>,
    ) -> Result<Arc<Engine>, OpenError> {
        let mut options = Server::for_values(options, observer.config.options().databases);
        options.usage = Arc::clone(observer.config.eviction().usage());
        let page_size = Arc::clone(&observer.config.thresholds().page_size);
        options.codec = Arc::new(ValueCodec { page_size });
        options.observer = Arc::clone(observer) as _;
        observer.feed.reopen();
        let (engine, regular) = (Engine::open(options)?, Arc::clone(observer));
        engine.set_chore(Box::new(move |access| {
            // This also ends a pause whose time is up, so that keys expire without any command.
            if !regular.pause.is_in_effect(steady_ms()) {
                regular.make_room(access);
            }
            regular.tracking.tidy();
        }));
        Ok(engine)
    }

    fn new(node: Arc<Node>, engine: Arc<Engine>, opening: Opening) -> Server {
        Server {
            shards: u16::try_from(engine.shards()).unwrap_or(u16::MAX).max(1),
            node,
            engine,
            opening,
            field_expiry: FieldExpiry::default(),
            once_ids: Default::default(),
            long_slice: crate::executor::LONG_SLICE,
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

    /// Registers a client.
    ///
    /// # Errors
    /// The whole reply to send before closing the connection, when it is refused: too many clients,
    /// or protected mode.
    pub fn connect(&self, peer: Peer) -> Result<Session, String> {
        let session = self.register(self.node.clients.next_id(), peer)?;
        self.node.stats.connected();
        Ok(session)
    }

    /// Replaces a new session by one for the client that a follower forwards over it.
    ///
    /// # Errors
    /// As for [`Server::connect`].
    pub fn reconnect(&self, session: Session, peer: Peer) -> Result<Session, String> {
        let id = session.id();
        drop(session);
        self.register(id, peer)
    }

    /// Applies protected mode to a new client.
    ///
    /// # Errors
    /// The whole reply to send before closing the connection.
    pub fn check_protected_mode(&self, peer: &Peer) -> Result<(), String> {
        let foreign = peer.transport == Transport::Tcp && !peer.loopback;
        if foreign && self.node.config.protected_mode() && !self.node.acl.is_closed() {
            self.node.stats.refused();
            return Err(protected_mode_reply());
        }
        Ok(())
    }

    fn register(&self, id: u64, peer: Peer) -> Result<Session, String> {
        let protocol = protocol_number(initial_protocol(peer.transport));
        let client =
            Arc::new(Client::new(id, peer, steady_ms(), protocol, self.node.acl.default()));
        if !self.node.clients.add(&client, self.node.config.max_clients()) {
            self.node.stats.refused();
            return Err("-ERR max number of clients reached\r\n".to_owned());
        }
        // From here on the session's drop removes the client.
        let random = self.node.random.hash_one(id);
        let mut session = {
            let waiters = Arc::clone(&self.node.blocked);
            Session::new(client, Arc::clone(&self.node.clients), waiters, random)
        };
        let unverified = if self.has_current_users() { None } else { self.unverified_login() };
        self.check_protected_mode(session.peer())?;
        session.log_out(&self.node.acl);
        self.choose_service(&mut session);
        if session.peer().transport != Transport::Embedded && !session.service.is_sentinel() {
            session.forward.unverified = unverified.filter(|_| session.is_authenticated());
        }
        Ok(session)
    }

    /// A session for a client of another node. It is listed and counted there, not here.
    pub(crate) fn connect_remote(&self, id: u64, peer: Peer) -> Session {
        let node = &*self.node;
        let client = Arc::new(Client::new(id, peer, steady_ms(), 2, node.acl.default()));
        let (clients, waiters) = (Arc::clone(&node.clients), Arc::clone(&node.blocked));
        let mut session = Session::new(client, clients, waiters, node.random.hash_one(id));
        session.set_own_thread(true);
        session.forward.is_remote = true;
        session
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
    pub fn slow_commands(&self, count: usize) -> Vec<Arc<Slow>> {
        self.observation().slowlog.newest(count)
    }

    /// The users.
    pub(crate) fn acl(&self) -> &Arc<Acl> {
        &self.node.acl
    }

    /// Whether a command is available, that is, not disabled.
    #[inline]
    pub(crate) fn has(&self, entry: &CommandEntry) -> bool {
        self.node.disabled.as_ref().is_none_or(|disabled| !disabled.contains(entry))
    }

    /// The error line, without its `-`, if the arguments name a disabled command.
    #[inline]
    pub(crate) fn missing(&self, args: Args<'_>) -> Option<Vec<u8>> {
        let disabled = self.node.disabled.as_ref()?;
        let container = lookup(args.first()?).filter(|entry| disabled.contains(entry));
        container
            .or_else(|| named_by(args).filter(|entry| disabled.contains(entry)))
            .map(|_| refusal::disabled(disabled, args))
    }

    /// Checks that the session's user may run a command with these arguments, and records a denial.
    /// Every path that runs commands calls this.
    ///
    /// # Errors
    /// The error line, without its `-`.
    #[inline]
    pub(crate) fn permit(
        &self,
        session: &Session,
        entry: &CommandEntry,
        args: Args<'_>,
        place: CallOrigin,
    ) -> Result<(), Vec<u8>> {
        if let Some(disabled) = &self.node.disabled
            && disabled.contains(entry)
        {
            return Err(refusal::disabled(disabled, args));
        }
        let account = session.account();
        if !account.is_unrestricted() {
            self.node.acl.check(account, session.client(), (entry, args), place)?;
        }
        if entry.has(Flag::Write) && self.is_read_only() && replicaof::refuses(session, entry) {
            return Err(replicaof::READ_ONLY.into());
        }
        Ok(())
    }

    /// Whether the session's user may run this command and read any key besides.
    pub(crate) fn reads_all_keys(&self, session: &Session, args: Args<'_>) -> bool {
        let account = session.account();
        account.is_unrestricted()
            || named_by(args).is_some_and(|entry| account.user().reads_all_keys(entry, args))
    }

    pub(crate) fn export_slots(&self) -> &crate::export::slots::Slots {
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
    pub(crate) fn discovery(&self) -> &crate::discovery::Discovery {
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
}

/// The set of these commands; `None` if there are none.
pub(crate) fn disabled(names: &[String]) -> Result<Option<CommandSet>, String> {
    let mut commands = CommandSet::new(false);
    for name in names {
        let unknown = || format!("cannot disable {name:?}: there is no such command");
        commands.add(lookup_full(name.as_bytes()).ok_or_else(unknown)?);
    }
    Ok((!names.is_empty()).then_some(commands))
}

/// The path of a server file: beside the store, or in the data directory that contains the store.
fn sidecar(engine: &Options, options: &ServerOptions, name: &str) -> PathBuf {
    let data_dir = Path::new(&options.data_dir);
    if data_dir.as_os_str().is_empty() { engine.dir.join(name) } else { data_dir.join(name) }
}

/// The users, from the file that the options name, or else from `default_file` if it exists.
pub(crate) fn open_users(
    io: Arc<dyn Io>,
    default_file: PathBuf,
    options: &ServerOptions,
) -> Result<Arc<Acl>, String> {
    let path = options.acl_file.clone().unwrap_or(default_file);
    let given = |wanted: &'static str| {
        options.parameters.iter().filter(move |(name, _)| name == wanted).map(|(_, value)| value)
    };
    let lines: String = given("user").map(|user| format!("user {user}\n")).collect();
    let acl = Acl::new(File::new(io, path));
    acl.set_open_channels(given("acl-pubsub-default").any(|value| value == "allchannels"));
    let password = options.password.as_deref().unwrap_or_default();
    let has_file = options.acl_file.is_some() || acl.file().exists();
    acl.start(has_file, lines.as_bytes(), password)
        .map_err(|errors| errors.trim_end().to_owned())?;
    Ok(Arc::new(acl))
}

fn random_hex(random: &RandomState) -> String {
    let digits: String = (0u8..3).map(|part| format!("{:016x}", random.hash_one(part))).collect();
    digits[..40].to_owned()
}

fn protected_mode_reply() -> String {
    "-DENIED FerricStore is running in protected mode: no password is set, so only clients on the \
     same machine are accepted. Set FERRICSTORE_PASSWORD (or CONFIG SET requirepass from a local \
     connection) and let clients authenticate, or, on a network where everyone may read and \
     change everything, switch protected mode off with CONFIG SET protected-mode no.\r\n"
        .to_owned()
}

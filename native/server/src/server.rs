//! An open store and what belongs to it: configuration, counters, clients.

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use ferric_commands::field_expiry::FieldExpiry;
use ferric_commands::notifications::Post;
use ferric_commands::table::{CommandEntry, lookup, lookup_full, named_by};
use ferric_commands::{Args, slot};
use ferric_engine::io::Io;
use ferric_engine::{Engine, OpenError, Options};
use ferric_values::registry::ValueCodec;

use crate::acl::{Acl, CallOrigin, CommandSet, File};
use crate::administration::job_status::JobStatus;
use crate::administration::memory_use::measure_runtime;
use crate::audit::Audit;
use crate::blocked::Blocked;
use crate::clients::pause::Pause;
use crate::clients::{Client, Clients, Peer, Transport};
use crate::clock::{steady_ms, wall_clock_us};
use crate::config::Config;
use crate::gate::Gates;
use crate::listeners::Listeners;
use crate::observer::KeyspaceObserver;
use crate::options::ServerOptions;
use crate::pubsub::PubSub;
use crate::scripts::Scripts;
use crate::session::{Session, initial_protocol, protocol_number};
use crate::statistics::Stats;
use crate::statistics::observation::Observation;
use crate::statistics::slowlog::Slow;
use crate::tracking::Tracking;
use crate::transactions::watches::Watches;
use crate::{catalog, refusal, sidecars};

/// An open store and what belongs to it. Shared by all sessions.
pub struct Server {
    engine: Arc<Engine>,
    watches: Arc<Watches>,
    blocked: Arc<Blocked>,
    acl: Arc<Acl>,
    disabled: Option<CommandSet>,
    config: Arc<Config>,
    stats: Stats,
    clients: Arc<Clients>,
    field_expiry: FieldExpiry,
    pubsub: Arc<PubSub>,
    /// Where CONFIG REWRITE keeps settings.
    settings: File,
    catalog: catalog::State,
    observation: Arc<Observation>,
    listeners: Listeners,
    pause: Arc<Pause>,
    gates: Gates,
    scripts: Scripts,
    pub(crate) once_ids: crate::once::IdCount,
    tracking: Arc<Tracking>,
    shards: u16,
    version: String,
    run_id: String,
    /// The largest `used_memory` that has been seen, in bytes.
    memory_peak: AtomicU64,
    saves: JobStatus,
    rewrites: JobStatus,
    started: Instant,
    started_us: u64,
    random: RandomState,
    /// The time slice on a dirty scheduler.
    pub(crate) long_slice: Duration,
}

impl Server {
    /// Opens a store, and a server over it. What the engine has to know of values and keys it is told
    /// here, whatever `engine` says.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(mut engine: Options, options: ServerOptions) -> Result<Server, OpenError> {
        let options = ServerOptions { durability: engine.durability, ..options };
        let version = options.version.clone();
        engine.spaces = options.databases;
        engine.route = slot::shard_of;
        engine.codec = Arc::new(ValueCodec);
        let disabled = disabled(&options.disabled_commands).map_err(OpenError::Config)?;
        let users = sidecar(&engine, &options, sidecars::USERS);
        let acl = open_users(Arc::clone(&engine.io), users, &options).map_err(OpenError::Config)?;
        let file = |name| File::new(Arc::clone(&engine.io), sidecar(&engine, &options, name));
        let files = (file(sidecars::SETTINGS), file(sidecars::STARTUP));
        let is_single = engine.agreement.is_none();
        let config = Config::new(options, Arc::clone(&acl)).map_err(OpenError::Config)?;
        engine.usage = Arc::clone(config.eviction().usage());
        let observer = Arc::new(KeyspaceObserver::new(config));
        engine.observer = Arc::clone(&observer) as _;
        measure_runtime();
        let engine = Engine::open(engine)?;
        let regular = Arc::clone(&observer);
        engine.set_chore(Box::new(move |access| {
            regular.make_room(access);
            regular.tracking.tidy();
        }));
        let server = Server { disabled, ..Server::new(engine, acl, &observer, files, version) };
        server.config.restore(&server.settings).map_err(OpenError::Config)?;
        server.restore_functions()?;
        if is_single {
            server.discard_catalog();
        }
        Ok(server)
    }

    fn new(
        engine: Arc<Engine>,
        acl: Arc<Acl>,
        observer: &KeyspaceObserver,
        (settings, startup): (File, File),
        version: String,
    ) -> Server {
        let KeyspaceObserver { config, clients, watches, blocked, pubsub, tracking } =
            observer.clone();
        let random = RandomState::new();
        let shards = u16::try_from(engine.shards()).unwrap_or(u16::MAX).max(1);
        Server {
            shards,
            version,
            scripts: Scripts::new(config.options().scripting),
            config,
            acl,
            disabled: None,
            engine,
            watches,
            blocked,
            stats: Stats::new(),
            clients,
            field_expiry: FieldExpiry::default(),
            pubsub,
            tracking,
            settings,
            catalog: catalog::State::new(startup),
            observation: Arc::default(),
            listeners: Listeners::default(),
            pause: Arc::default(),
            gates: Gates::default(),
            once_ids: Default::default(),
            run_id: random_hex(&random),
            memory_peak: AtomicU64::new(0),
            saves: JobStatus::default(),
            rewrites: JobStatus::default(),
            started: Instant::now(),
            started_us: wall_clock_us(),
            random,
            long_slice: crate::executor::LONG_SLICE,
        }
    }

    pub(crate) fn gates(&self) -> &Gates {
        &self.gates
    }

    pub(crate) fn catalog(&self) -> &catalog::State {
        &self.catalog
    }

    pub(crate) fn settings_file(&self) -> &File {
        &self.settings
    }

    /// Loads the libraries of functions that the store has.
    pub(crate) fn restore_functions(&self) -> Result<(), OpenError> {
        let restored = self.scripts.restore(&self.engine, wall_clock_us() / 1000, self.shards);
        restored.map_err(|why| {
            let way = "FERRICSTORE_SCRIPTING=off starts without them";
            OpenError::Config(format!("cannot load the function libraries ({way}): {why}"))
        })
    }

    /// The file where CONFIG REWRITE keeps settings.
    pub(crate) fn settings_path(&self) -> &Path {
        self.settings.path()
    }

    /// Keeps what has been changed of the configuration for the next start.
    pub(crate) fn save_settings(&self) -> std::io::Result<()> {
        self.settings.write(self.config.changes().as_bytes())
    }

    /// Registers a client.
    ///
    /// # Errors
    /// The whole reply to send before closing the connection, when it is refused: too many clients,
    /// or protected mode.
    pub fn connect(&self, peer: Peer) -> Result<Session, String> {
        let session = self.register(self.clients.next_id(), peer)?;
        self.stats.connected();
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
        if foreign && self.config.protected_mode() && !self.acl.is_closed() {
            self.stats.refused();
            return Err(protected_mode_reply());
        }
        Ok(())
    }

    fn register(&self, id: u64, peer: Peer) -> Result<Session, String> {
        let protocol = protocol_number(initial_protocol(peer.transport));
        let client = Arc::new(Client::new(id, peer, steady_ms(), protocol, self.acl.default()));
        if !self.clients.add(&client, self.config.max_clients()) {
            self.stats.refused();
            return Err("-ERR max number of clients reached\r\n".to_owned());
        }
        // From here on the session's drop removes the client.
        let random = self.random.hash_one(id);
        let mut session = {
            let waiters = Arc::clone(&self.blocked);
            Session::new(client, Arc::clone(&self.clients), waiters, random)
        };
        self.check_protected_mode(session.peer())?;
        session.log_out(&self.acl);
        Ok(session)
    }

    /// The engine.
    pub fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// What an auditor is to be told.
    pub fn audit(&self) -> &Audit {
        self.acl.audit()
    }

    /// Whether clients have to log in before they can do anything.
    pub fn needs_login(&self) -> bool {
        self.acl.is_closed()
    }

    /// The newest entries of the slow log, at most so many.
    pub fn slow_commands(&self, count: usize) -> Vec<Arc<Slow>> {
        self.observation().slowlog.newest(count)
    }

    /// The users.
    pub(crate) fn acl(&self) -> &Arc<Acl> {
        &self.acl
    }

    /// Whether there is such a command: a disabled one counts as none.
    #[inline]
    pub(crate) fn has(&self, entry: &CommandEntry) -> bool {
        self.disabled.as_ref().is_none_or(|disabled| !disabled.contains(entry))
    }

    /// The error line, without its `-`, if these words name a command that is disabled.
    #[inline]
    pub(crate) fn missing(&self, args: Args<'_>) -> Option<Vec<u8>> {
        let disabled = self.disabled.as_ref()?;
        let container = lookup(args.first()?).filter(|entry| disabled.contains(entry));
        container
            .or_else(|| named_by(args).filter(|entry| disabled.contains(entry)))
            .map(|_| refusal::disabled(disabled, args))
    }

    /// Whether the session's user may run a command with these words; notes it if not. Asked by whoever runs
    /// commands.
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
        if let Some(disabled) = &self.disabled
            && disabled.contains(entry)
        {
            return Err(refusal::disabled(disabled, args));
        }
        let account = session.account();
        if account.is_unrestricted() {
            return Ok(());
        }
        self.acl.check(account, session.client(), (entry, args), place)
    }

    /// Whether the session's user may run this command and read any key besides.
    pub(crate) fn reads_all_keys(&self, session: &Session, args: Args<'_>) -> bool {
        let account = session.account();
        account.is_unrestricted()
            || named_by(args).is_some_and(|entry| account.user().reads_all_keys(entry, args))
    }

    /// The runs of BGSAVE.
    pub(crate) fn saves(&self) -> &JobStatus {
        &self.saves
    }

    /// The runs of BGREWRITEAOF.
    pub(crate) fn rewrites(&self) -> &JobStatus {
        &self.rewrites
    }

    /// The keys that clients watch.
    pub(crate) fn watches(&self) -> &Arc<Watches> {
        &self.watches
    }

    /// The clients that wait for a key.
    pub(crate) fn blocked(&self) -> &Arc<Blocked> {
        &self.blocked
    }

    /// Number of shards of the key space.
    #[inline]
    pub fn shards(&self) -> u16 {
        self.shards
    }

    /// Number of databases.
    #[inline]
    pub fn databases(&self) -> u16 {
        self.config.databases()
    }

    /// The configuration.
    #[inline]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The counters.
    #[inline]
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The hashes with fields that expire.
    pub fn field_expiry(&self) -> &FieldExpiry {
        &self.field_expiry
    }

    /// Who is subscribed to what.
    pub fn pubsub(&self) -> &Arc<PubSub> {
        &self.pubsub
    }

    /// What is noticed of commands as they run.
    pub(crate) fn observation(&self) -> &Arc<Observation> {
        &self.observation
    }

    /// Who listens for clients.
    pub fn listeners(&self) -> &Listeners {
        &self.listeners
    }

    /// What CLIENT PAUSE holds up.
    #[inline]
    pub(crate) fn pause(&self) -> &Arc<Pause> {
        &self.pause
    }

    /// The scripts it knows.
    pub(crate) fn scripts(&self) -> &Scripts {
        &self.scripts
    }

    /// Who tracks which keys.
    pub fn tracking(&self) -> &Arc<Tracking> {
        &self.tracking
    }

    /// Sends a message to its subscribers; to how many.
    pub fn publish(&self, post: Post<'_>) -> usize {
        self.pubsub.publish(post, self.config.output_limits().pubsub(), steady_ms)
    }

    /// The connected clients.
    pub fn clients(&self) -> &Arc<Clients> {
        &self.clients
    }

    /// FerricStore's version.
    pub fn version(&self) -> &str {
        &self.version
    }

    /// 40 hexadecimal digits, different in each run.
    pub fn run_id(&self) -> &str {
        &self.run_id
    }

    /// The largest `used_memory` that has been seen, `now` included. It is sampled once a second.
    pub(crate) fn memory_peak(&self, now: u64) -> u64 {
        self.memory_peak.fetch_max(now, Relaxed).max(now)
    }

    /// When the server was started.
    pub fn started(&self) -> Instant {
        self.started
    }

    /// The same by the wall clock, in microseconds since 1970.
    pub fn started_us(&self) -> u64 {
        self.started_us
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

/// Where a file of the server is: beside the store, or in the data directory that the store is a part of.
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

//! Stores as Erlang resources, and opening them.

mod closing;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, ArcSwapOption, Guard};
use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Backend, Io, open_backend};
use ferric_engine::{Compression, Durability, OpenError, Options};
use ferric_net::{Links, Workers};
use ferric_server::clock::steady_ms;
use ferric_server::disconnect::disconnect_revoked;
use ferric_server::machine::budget;
use ferric_server::replication::{Hooks, follow_sources};
use ferric_server::tokens::Reviewer;
use ferric_server::{Server, ServerOptions, run_erasures};
use nix::sys::stat::{self, Mode};
use parking_lot::Mutex;
use rustler::types::LocalPid;
use rustler::{Atom, Encoder, Env, Error, NifMap, NifResult, Resource, ResourceArc, Term};

use crate::cluster::ClusterNode;
use crate::exits::ExitHook;
use crate::session::Sessions;
use crate::{atoms, memory, waiting};

/// How long closing waits for other threads to release the closed engine.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(200);

/// A store. Once it is closed, this holds none of its memory, threads or files.
pub(crate) struct Store {
    /// Replaced when a cluster node reopens its store.
    server: ArcSwap<Server>,
    /// The process that forwards the engine's notifications.
    pub messenger: LocalPid,
    cluster: ArcSwapOption<Membership>,
    pub sessions: Sessions,
    /// Kept here, because HTTP connections outlast the server's replacement.
    pub overheads: ferric_server::Overheads,
    token_reviewer: Arc<Reviewer>,
    /// They run the long commands of embedded and HTTP callers.
    pub workers: ArcSwapOption<Workers>,
    /// Closes the store when its process ends. Locked while the store closes.
    owner: Mutex<Option<ExitHook>>,
    pub closed: OnceLock<closing::Closed>,
    max_memory: u64,
    shares_memory: bool,
    /// The corrupt files known before the store was last closed, which may be why it was closed.
    pub earlier_corruption: Mutex<Vec<String>>,
}

/// The additional state of a cluster node's store.
struct Membership {
    node: ResourceArc<ClusterNode>,
    links: Arc<Links>,
    /// The engine's options, without those that the node adds.
    options: Options,
}

impl Store {
    #[inline]
    pub(crate) fn server(&self) -> Guard<Arc<Server>> {
        self.server.load()
    }

    fn replace(&self, server: Arc<Server>) {
        memory::leave(&self.server.swap(Arc::clone(&server)));
        server.engine().set_max_memory(self.max_memory);
        if self.shares_memory && server.is_open() {
            memory::join(&server);
        }
    }
}

/// The cancellation flag of an open call that is in progress.
pub(crate) struct Opening(Arc<AtomicBool>);

#[rustler::resource_impl]
impl Resource for Opening {}

#[rustler::resource_impl]
impl Resource for Store {}

#[derive(NifMap)]
#[rustler(decode)]
struct OpenOptions {
    data_dir: String,
    shards: u16,
    durability: Atom,
    io: Atom,
    databases: u16,
    password: Option<String>,
    acl_file: Option<String>,
    disabled_commands: Vec<String>,
    audit: bool,
    standalone: bool,
    max_clients: u32,
    protected_mode: bool,
    scripting: bool,
    port: u16,
    unix_socket: Option<String>,
    parameters: Vec<(String, String)>,
    s3: Vec<(String, String)>,
    gcs: Vec<(String, String)>,
    azure: Vec<(String, String)>,
    cloud_tier: Option<crate::cloud_tier::CloudTierTerm>,
    segment_size: u64,
    max_memory: u64,
    compression: Atom,
    merge_rate: u64,
    scrub_interval: u32,
    version: String,
    commit: String,
    messenger: LocalPid,
    cluster: Option<ResourceArc<ClusterNode>>,
}

const NO_OTHER_VOTER: &str = "No other node can restore this store. \
    Salvage it or restore a backup; see docs/operations/cluster-repair.md";

/// A kind of open error, for Elixir to act on, and its text.
type Refusal = (Atom, String);

#[rustler::nif]
fn version() -> &'static str {
    env!("CARGO_PKG_VERSION")
}

#[rustler::nif]
fn opening() -> ResourceArc<Opening> {
    ResourceArc::new(Opening(Arc::default()))
}

#[rustler::nif]
fn cancel(opening: ResourceArc<Opening>) -> Atom {
    opening.0.store(true, Ordering::Relaxed);
    atoms::ok()
}

#[rustler::nif(schedule = "DirtyIo")]
fn open(env: Env<'_>, options: OpenOptions, opening: ResourceArc<Opening>) -> Term<'_> {
    match open_store(options, &opening) {
        Ok(store) => (atoms::ok(), ResourceArc::new(store)).encode(env),
        Err(refusal) => (atoms::error(), refusal).encode(env),
    }
}

fn open_store(options: OpenOptions, opening: &Opening) -> Result<Store, Refusal> {
    let (messenger, audit, cluster) = (options.messenger, options.audit, options.cluster.clone());
    let shares_memory = options.max_memory == 0;
    let is_embedded = !options.standalone;
    let (mut engine_options, server_options) = settings(options)?;
    if let Some(warning) = budget::warning(engine_options.max_memory) {
        log::warn!("{warning}");
    }
    engine_options.max_memory = budget::capped(engine_options.max_memory);
    budget::limit_index(&mut engine_options);
    let max_memory = engine_options.max_memory;
    if is_embedded {
        budget::share_process(&mut engine_options);
    }
    let workers = Workers::start(ferric_net::Options::default().threads)
        .map_err(|error| (atoms::io(), error.to_string()))?;
    let template = engine_options.clone();
    engine_options.cancelled = Arc::clone(&opening.0);
    if let Some(cluster) = &cluster {
        cluster.join(&mut engine_options).map_err(|why| (atoms::config(), why))?;
    }
    let opened =
        ferric_server::open(engine_options, server_options).map_err(|error| match &cluster {
            Some(cluster) => refusal_of_node(cluster, error),
            None => refusal(error),
        });
    let server = Arc::new(opened?);
    server.engine().set_max_memory(max_memory);
    let cluster = cluster.map(|node| {
        let links = node.begin(&server, messenger).map_err(|it| (atoms::io(), it.to_string()))?;
        node.attach(&server);
        Ok(Arc::new(Membership { node, links, options: template }))
    });
    let cluster = cluster.transpose()?;
    let woken = Box::new(move || waiting::deliver(messenger));
    let hooks = Hooks { secure: ferric_net::client_tls::secure_source, woken };
    follow_sources(&server, hooks).map_err(|error| (atoms::io(), error.to_string()))?;
    let woken = move || waiting::deliver(messenger);
    run_erasures(&server, woken).map_err(|error| (atoms::io(), error.to_string()))?;
    if shares_memory {
        memory::join(&server);
    }
    if audit {
        server.audit().turn_on();
    }
    Ok(Store {
        server: server.into(),
        messenger,
        cluster: cluster.into(),
        sessions: Sessions::new(),
        overheads: ferric_server::Overheads::default(),
        token_reviewer: Arc::default(),
        workers: ArcSwapOption::from_pointee(workers),
        owner: Mutex::default(),
        closed: OnceLock::new(),
        max_memory,
        shares_memory,
        earlier_corruption: Mutex::default(),
    })
}

fn refusal_of_node(node: &ClusterNode, error: OpenError) -> Refusal {
    match error {
        _ if node.open_failed(&error) => (atoms::again(), error.to_string()),
        OpenError::Corrupt { .. } => (atoms::corrupt(), format!("{error}. {NO_OTHER_VOTER}")),
        _ => refusal(error),
    }
}

/// Closes the engine of a cluster node's store. Its sessions and listeners stay.
#[rustler::nif(schedule = "DirtyIo")]
fn close_engine(env: Env<'_>, store: ResourceArc<Store>) -> NifResult<Term<'_>> {
    let _not_closing = store.owner.lock();
    let cluster = store.cluster.load_full().ok_or(Error::BadArg)?;
    let server = store.server.load_full();
    cluster.node.close(&server);
    let corruption = server.engine().corruption();
    *store.earlier_corruption.lock() = corruption.iter().map(ToString::to_string).collect();
    let retired = server.retire().map(|next| store.replace(next));
    waiting::deliver_here(env);
    release(server);
    Ok(match retired {
        Ok(()) => atoms::ok().encode(env),
        Err(error) => (atoms::error(), refusal(error)).encode(env),
    })
}

/// The last thread to release a closed engine frees its memory, and that should be this one.
fn release(server: Arc<Server>) {
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    while Arc::strong_count(&server) > 1 && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Reopens the engine after `close_engine`.
#[rustler::nif(schedule = "DirtyIo")]
fn open_engine(
    env: Env<'_>,
    store: ResourceArc<Store>,
    opening: ResourceArc<Opening>,
) -> NifResult<Term<'_>> {
    let _not_closing = store.owner.lock();
    let cluster = store.cluster.load_full().ok_or(Error::BadArg)?;
    let Membership { node, options, .. } = &*cluster;
    let mut options = options.clone();
    options.cancelled = Arc::clone(&opening.0);
    let opened = node.join(&mut options).map_err(|why| (atoms::again(), why)).and_then(|()| {
        store.server.load_full().reopen(options).map_err(|error| refusal_of_node(node, error))
    });
    let attached = opened.map(|server| {
        store.replace(Arc::clone(&server));
        node.attach(&server);
    });
    waiting::deliver_here(env);
    Ok(attached.map(|()| store.clone()).encode(env))
}

/// 0 selects a share of the machine's memory.
fn max_memory(wanted: u64) -> Result<u64, Refusal> {
    match wanted {
        0 => Ok(memory::next_share()),
        bytes if bytes < budget::MIN => {
            let text = format!("max_memory must be 0 or at least {} bytes", budget::MIN);
            Err((atoms::config(), text))
        }
        bytes => Ok(bytes),
    }
}

fn compression(wanted: Atom) -> Result<Compression, Refusal> {
    match wanted {
        kind if kind == atoms::none() => Ok(Compression::None),
        kind if kind == atoms::lz4() => Ok(Compression::Lz4),
        kind if kind == atoms::zstd() => Ok(Compression::Zstd),
        _ => Err((atoms::config(), "compression must be :none, :lz4 or :zstd".into())),
    }
}

fn settings(options: OpenOptions) -> Result<(Options, ServerOptions), Refusal> {
    let durability = match options.durability {
        mode if mode == atoms::quorum() => Durability::Quorum,
        mode if mode == atoms::r#async() => Durability::Async { interval: Durability::INTERVAL },
        _ => return Err((atoms::config(), "durability must be :quorum or :async".into())),
    };
    let buckets = crate::cloud_tier::bucket_options(&options.s3, &options.gcs, &options.azure)
        .map_err(|why| (atoms::config(), why))?;
    let mut engine = Options::new(&options.data_dir, disk(options.io)?);
    let cloud =
        options.cloud_tier.map(|tier| tier.open(&engine.io, &engine.dir, &buckets)).transpose();
    engine.cloud = cloud.map_err(|why| (atoms::config(), why))?.map(|tier| tier as _);
    engine.shards = shards(options.shards, options.databases, options.max_memory);
    engine.durability = durability;
    // As many as the process has been configured for.
    engine.threads = 0;
    engine.segment_size = options.segment_size;
    engine.max_memory = max_memory(options.max_memory)?;
    engine.compression = compression(options.compression)?;
    engine.merge_rate = options.merge_rate;
    engine.scrub_interval = Duration::from_secs(options.scrub_interval.into());
    let messenger = options.messenger;
    engine.waiters_called = Arc::new(move || waiting::deliver(messenger));
    let server = ServerOptions {
        node: options.cluster.as_ref().map(|node| node.name.clone()),
        databases: options.databases,
        password: options.password.map(String::into_bytes),
        acl_file: options.acl_file.map(PathBuf::from),
        disabled_commands: options.disabled_commands,
        max_clients: options.max_clients,
        protected_mode: options.protected_mode,
        scripting: options.scripting,
        port: options.port,
        unix_socket: options.unix_socket,
        parameters: options.parameters,
        buckets,
        data_dir: options.data_dir,
        durability,
        version: options.version,
        commit: options.commit,
        tuning: Default::default(),
    };
    Ok((engine, server))
}

/// The I/O backend for the store's files. In-memory files are lost with the store.
fn disk(wanted: Atom) -> Result<Arc<dyn Io>, Refusal> {
    let backend = match wanted {
        io if io == atoms::auto() => Backend::Auto,
        io if io == atoms::uring() => Backend::Uring,
        io if io == atoms::posix() => Backend::Posix,
        io if io == atoms::memory() => return Ok(Arc::new(SimIo::new())),
        _ => return Err((atoms::config(), "io must be :auto, :uring or :posix".into())),
    };
    open_backend(backend).map_err(|error| (atoms::io(), error.to_string()))
}

/// 0 selects the number that suits the threads.
pub(crate) fn shards(wanted: u16, databases: u16, max_memory: u64) -> u16 {
    use ferric_server::machine::{shards, threads};
    if wanted > 0 { wanted } else { shards::for_store(threads::count(), databases, max_memory) }
}

fn refusal(error: OpenError) -> Refusal {
    let kind = match &error {
        OpenError::Locked(_) => atoms::locked(),
        OpenError::Corrupt { .. } => atoms::corrupt(),
        OpenError::Config(_) => atoms::config(),
        OpenError::Cancelled(_) => atoms::cancelled(),
        OpenError::Io { .. } => atoms::io(),
    };
    (kind, error.to_string())
}

#[rustler::nif]
fn audit(store: ResourceArc<Store>) -> Vec<(u64, String)> {
    let events = store.server().audit().take().into_iter();
    events.map(|event| (event.time_ms, event.text)).collect()
}

/// Whether clients must authenticate before they can run commands.
#[rustler::nif]
fn needs_login(store: ResourceArc<Store>) -> bool {
    store.server().needs_login()
}

/// Registers the calling process as the listener, which is asked to apply CONFIG SET changes to its
/// parameters.
#[rustler::nif]
fn listens(env: Env<'_>, store: ResourceArc<Store>) -> Atom {
    store.server().listeners().set(waiting::for_changes(env));
    waiting::deliver_here(env);
    atoms::ok()
}

/// The listener's answer to such a request: an error text, or nil on success.
#[rustler::nif]
fn configured(env: Env<'_>, store: ResourceArc<Store>, number: u64, wrong: Option<String>) -> Atom {
    store.server().listeners().answer(number, wrong.map_or(Ok(()), Err));
    waiting::deliver_here(env);
    atoms::ok()
}

/// Sets the process's file mode creation mask, and returns the previous one.
#[rustler::nif]
fn umask(mask: nix::libc::mode_t) -> nix::libc::mode_t {
    stat::umask(Mode::from_bits_truncate(mask)).bits()
}

/// Disconnects the clients that are due to be closed, and starts a save that is due.
#[rustler::nif]
fn dismiss(env: Env<'_>, store: ResourceArc<Store>) -> Atom {
    store.server().dismiss(steady_ms());
    ferric_server::export::save_if_due(&store.server());
    waiting::deliver_here(env);
    atoms::ok()
}

/// Closes the connections whose tokens have ended, and the streams that were being opened while
/// their users' rules changed.
#[rustler::nif]
fn review_access(env: Env<'_>, store: ResourceArc<Store>) -> Atom {
    let messenger = store.messenger;
    disconnect_revoked(&store.server(), &[]);
    store.token_reviewer.start(&store.server(), move || waiting::deliver(messenger));
    waiting::deliver_here(env);
    atoms::ok()
}

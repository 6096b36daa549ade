//! Reopening the store under a running node.
//!
//! A [`Server`] has one engine for its whole life. When a cluster node has to reopen its store, a
//! new `Server` takes over the node's state: clients, users, subscriptions, scripts, counters.
//! Sessions belong to that state, so they only have to be given to the new one. A log position
//! means something only in the *generation* that it comes from.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Weak};

use ferric_commands::field_expiry::scan::Layout;
use ferric_commands::slot;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{Engine, Lsn, Missing, OpenError, Options};
use ferric_runtime::random::random_u64;
use ferric_runtime::sync::{Mutex, RwLock};
use ferric_values::registry::ValueCodec;

use crate::base::clock::steady_ms;
use crate::base::codec::value_codec;
use crate::base::progress::{Next, Progress};
use crate::node::features::{Features, OpenedStore};
use crate::node::observer::KeyspaceObserver;
use crate::node::server::{Node, Server};
use crate::state::acl::File;
use crate::state::statistics::ExternalCounters;

/// Number of earlier generations whose committed positions are remembered.
const MAX_ENDS: usize = 256;

/// The state of one opening of the store.
#[derive(Default)]
pub struct Opening {
    generation: u64,
    /// Differs from that of every other opening on any node, and is never 0.
    leadership: u64,
    is_placeholder: bool,
    is_replaced: AtomicBool,
    /// This opening has begun to lead. A store that has led is reopened before it follows.
    pub has_led: AtomicBool,
    /// This opening accepts no commands, and everything that it has acknowledged is committed.
    pub is_drained: AtomicBool,
    /// The last position or ticket that a drain has seen released.
    pub released: AtomicU64,
    pub(crate) features: Features,
}

impl Opening {
    pub fn new(generation: u64, features: Features) -> Opening {
        Opening { generation, leadership: random_u64().max(1), features, ..Opening::default() }
    }
}

/// The log positions of an earlier generation when it was closed.
struct End {
    generation: u64,
    durable: Lsn,
    written: Lsn,
    released: Lsn,
}

/// Called whenever a server has been replaced, until it returns false.
pub type Watcher = Box<dyn Fn() -> bool + Send>;

/// A node's openings.
#[derive(Default)]
pub struct Openings {
    pub current: Current,
    ends: Mutex<VecDeque<End>>,
    watchers: Mutex<Vec<Watcher>>,
}

/// Finds the latest server of a node, without keeping it alive.
#[derive(Clone, Default)]
pub struct Current(Arc<RwLock<Weak<Server>>>);

impl Current {
    /// The latest server, or `None` if the node has stopped.
    pub fn get(&self) -> Option<Arc<Server>> {
        self.0.read().upgrade()
    }
}

impl Server {
    /// Counts the openings of the store, from 0.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.opening().generation
    }

    /// Identifies the period in which this opening leads.
    pub fn leadership(&self) -> u64 {
        self.opening().leadership
    }

    /// False between [`Server::retire`] and [`Server::reopen`], when the engine is empty and
    /// closed.
    pub fn is_open(&self) -> bool {
        !self.opening().is_placeholder
    }

    /// Whether a later server has replaced this one; see [`Server::current`].
    #[inline]
    pub fn is_replaced(&self) -> bool {
        self.opening().is_replaced.load(Acquire)
    }

    /// A handle that finds this server's successors.
    pub fn current(self: &Arc<Server>) -> Current {
        let current = &self.node.openings.current;
        let mut latest = current.0.write();
        if !self.is_replaced() {
            *latest = Arc::downgrade(self);
        }
        current.clone()
    }

    /// Calls `watcher` after each replacement, so that idle threads release the old engine.
    pub fn on_replaced(&self, watcher: Watcher) {
        self.node.openings.watchers.lock().push(watcher);
    }

    /// Replaces a server whose engine has been closed with one that has no store, so that the old
    /// engine's memory is free before the new one needs it.
    ///
    /// # Errors
    /// The system cannot provide a thread or memory.
    pub fn retire(&self) -> Result<Arc<Server>, OpenError> {
        let mut options = Options::new("closed", Arc::new(SimIo::new()));
        (options.shards, options.segment_size) = (self.shards(), 1 << 20);
        let engine = Engine::open(for_values(options, self.databases()))?;
        // The placeholder has no data to lose.
        let _ = engine.close();
        let opening = Opening::new(self.generation() + 1, self.features().successors());
        Ok(self.replace(engine, Opening { is_placeholder: true, ..opening }))
    }

    /// Reopens the store, and replaces this server with one that uses it.
    ///
    /// # Errors
    /// See [`OpenError`]. This server then stays in place.
    pub fn reopen(&self, options: Options) -> Result<Arc<Server>, OpenError> {
        let generation = self.generation() + 1;
        let features = self.features().successors();
        let Node { observer, settings, .. } = &*self.node;
        let engine = open_engine(options, observer, settings, &features, generation)?;
        Ok(self.replace(engine, Opening::new(generation, features)))
    }

    fn replace(&self, engine: Arc<Engine>, opening: Opening) -> Arc<Server> {
        let (next, openings) = (Arc::new(self.successor(engine, opening)), &self.node.openings);
        self.node.pause.hold_expiry(next.engine());
        let mut ends = openings.ends.lock();
        ends.truncate(MAX_ENDS - 1);
        ends.push_front(End {
            generation: self.generation(),
            durable: self.engine().durable(),
            written: self.engine().written(),
            released: self.opening().released.load(Relaxed),
        });
        drop(ends);
        // Other leaders may change keys without this node's engine reporting it.
        self.node.watches.break_all();
        self.stats().reset_external(ExternalCounters::default());
        let mut current = openings.current.0.write();
        *current = Arc::downgrade(&next);
        self.opening().is_replaced.store(true, Release);
        drop(current);
        self.node.blocked.wake_all();
        self.node.mesh.wake_inbound();
        openings.watchers.lock().retain(|watcher| watcher());
        next
    }

    /// Translates the position `wait` of `generation` into the position that a reply has to wait
    /// for now. `None` if its outcome will never be known.
    #[inline]
    pub fn rebase(&self, generation: u64, wait: Lsn) -> Option<Lsn> {
        if wait == 0 || generation == self.generation() {
            return Some(wait);
        }
        let ends = self.node.openings.ends.lock();
        let end = ends.iter().find(|end| end.generation == generation)?;
        // Tickets are above all positions.
        (wait <= end.durable || wait > end.written && wait <= end.released).then_some(0)
    }

    /// Like `rebase`, for the result of a call to `earlier`, which may be this server.
    pub fn take_over(&self, earlier: &Server, progress: Progress) -> Option<Progress> {
        if earlier.generation() == self.generation() {
            return Some(progress);
        }
        let next = if progress.next == Next::Cold { Next::Again } else { progress.next };
        let is_committed = progress.wait == 0 || earlier.engine().is_durable(progress.wait);
        is_committed.then(|| Progress { wait: 0, next, missing: Missing::default(), ..progress })
    }
}

/// Opens the store for this generation, and tells the features.
pub fn open_engine(
    mut options: Options,
    observer: &KeyspaceObserver,
    settings: &File,
    features: &Features,
    generation: u64,
) -> Result<Arc<Engine>, OpenError> {
    features.iter().for_each(|feature| feature.prepare(&mut options));
    let observer = KeyspaceObserver { features: features.observers.clone(), ..observer.clone() };
    let observer = &Arc::new(observer);
    let mut options = for_values(options, observer.config.options().databases);
    options.usage = Arc::clone(observer.config.eviction().usage());
    let page_size = Arc::clone(&observer.config.thresholds().page_size);
    let config = Arc::clone(&observer.config);
    // Pages count for more toward `maxmemory`, so they could make the store evict keys.
    let max_whole_elements = move || match config.eviction().limit() {
        0 => config.thresholds().max_whole_elements.size() as u64,
        _ => 0,
    };
    let max_whole_elements = Some(Box::new(max_whole_elements) as _);
    options.codec = Arc::new(ValueCodec { page_size, max_whole_elements });
    options.observer = Arc::clone(observer) as _;
    // A node of a cluster scans when it begins to lead.
    if options.replication.is_none() {
        observer.field_expiry.request_scan();
    }
    let (shards, databases) = (options.shards, options.spaces);
    let (engine, regular) = (Engine::open(options)?, Arc::clone(observer));
    let layout = Layout { shards, databases, reserved_space: engine.reserved_space() };
    engine.set_periodic_task(Box::new(move |access| {
        // This also ends a pause whose time is up, so that keys expire without any command.
        if !regular.pause.is_in_effect(steady_ms()) {
            regular.expire_and_evict(access, layout);
        }
        regular.watches.turns.expire(steady_ms());
        regular.tracking.tidy();
        regular.features.iter().cloned().for_each(|feature| feature.tend());
    }));
    let store = OpenedStore {
        engine: &engine,
        config: &observer.config,
        settings,
        activity: &features.observers.activity,
        is_reopened: generation > 0,
    };
    features.iter().cloned().for_each(|feature| feature.opened(&store));
    Ok(engine)
}

/// Sets the engine options that describe values and keys.
pub fn for_values(mut options: Options, databases: u16) -> Options {
    options.spaces = databases;
    options.route = slot::shard_of;
    options.codec = value_codec();
    options
}

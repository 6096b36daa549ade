//! The state that the threads of a running node share.

use std::collections::HashMap;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Weak};

use ferric_engine::history::Timeline;
use ferric_engine::io::Io;
use ferric_engine::replica::{FrameInfo, Replication};
use ferric_engine::{CloudTier, Engine, Format, Lease};
use ferric_runtime::sync::{Mutex, RwLock};

use crate::backlog::Backlog;
use crate::event::Event;
use crate::handshake::{Plaintext, refused};
use crate::hello::{Hello, Purpose};
use crate::machine::PublishedState;
use crate::resolver::Resolver;
use crate::snapshot::Snapshots;
use crate::{Host, Settings, quarantine};

/// An input of the node's thread.
pub(crate) enum Input {
    Event(Event),
    /// The host has opened the store.
    Attached(Arc<Engine>),
    Stop,
}

/// Who has answered at a peer's address.
pub(crate) struct Dialed {
    pub address: String,
    pub node: u64,
    pub process: u64,
}

pub(crate) struct Shared {
    pub published: Arc<PublishedState>,
    inputs: Sender<Input>,
    pub host: Arc<dyn Host>,
    /// The open store, for the threads that send its frames.
    pub engine: RwLock<Option<Arc<Engine>>>,
    pub secret: Vec<u8>,
    pub previous_secret: Option<Vec<u8>>,
    pub dir: PathBuf,
    pub io: Arc<dyn Io>,
    pub snapshots: Snapshots,
    /// Keeps the cloud tier's objects of the stores that have diverged, by directory.
    diverged_leases: Mutex<HashMap<PathBuf, Vec<Lease>>>,
    pub resolver: Resolver,
    pub backlog: Arc<Backlog>,
    /// The number of the latest incoming connection, by node and purpose. Others are closed.
    pub incoming: Mutex<HashMap<(u64, Purpose), u64>>,
    /// The names of the peers to which a control connection is open, once for each.
    pub connected: Mutex<Vec<String>>,
    /// One entry for each name that this node has dialed, unless the last attempt failed.
    pub dialed: Mutex<HashMap<String, Dialed>>,
    /// See [`Hello::process`].
    process: u64,
    read_index: bool,
    is_stopped: AtomicBool,
}

impl Shared {
    pub(crate) fn new(inputs: Sender<Input>, settings: &Settings, host: Arc<dyn Host>) -> Shared {
        Shared {
            published: Arc::default(),
            inputs,
            host,
            engine: RwLock::new(None),
            secret: settings.secret.clone(),
            previous_secret: settings.previous_secret.clone(),
            dir: settings.dir.clone(),
            io: Arc::clone(&settings.io),
            snapshots: Snapshots::new(&settings.io, &settings.dir),
            diverged_leases: Mutex::default(),
            resolver: Resolver::default(),
            backlog: Arc::default(),
            incoming: Mutex::default(),
            connected: Mutex::default(),
            dialed: Mutex::default(),
            process: fastrand::u64(1..),
            read_index: settings.read_index,
            is_stopped: AtomicBool::new(false),
        }
    }

    /// The state of a node that has not stopped. A closed store may refer to it for much longer.
    pub(crate) fn if_running(shared: &Weak<Shared>) -> Option<Arc<Shared>> {
        shared.upgrade().filter(|it| !it.is_stopped.load(Ordering::Relaxed))
    }

    /// Tells all threads of the node to end.
    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.send(Input::Stop);
    }

    /// This node's hello message.
    pub(crate) fn hello(&self) -> Hello {
        Hello { process: self.process, ..self.own.read().clone() }
    }

    /// The address at which another process has last answered as the sender of `hello`.
    pub(crate) fn other_process(&self, hello: &Hello) -> Option<String> {
        let dialed = self.dialed.lock();
        let known = dialed.get(&hello.name).filter(|it| it.node == hello.node)?;
        (hello.process != 0 && hello.process != known.process).then(|| known.address.clone())
    }

    /// Only a node of the previous release needs plaintext, and a finalized cluster has none.
    pub(crate) fn plaintext(&self) -> Plaintext {
        if self.is_finalized() { Plaintext::Refused } else { Plaintext::Allowed }
    }

    /// Refuses a member that was rolled back too late. Release 8adf7f8a ignores the flag of format
    /// 6, so it would store such frames and then misread them. Requests carry no frames.
    pub(crate) fn check_version(&self, hello: &Hello, purpose: Purpose) -> std::io::Result<()> {
        if purpose != Purpose::Request && self.is_outdated(hello.version) {
            return Err(refused(&format!(
                "{} runs an older version, but the cluster is finalized; upgrade that node",
                hello.name
            )));
        }
        Ok(())
    }

    /// Leases the objects of the stores that have diverged, and releases those of removed ones.
    /// Must precede opening the store, which would take them for garbage.
    pub(crate) fn lease_diverged_objects(&self, tier: &CloudTier) {
        let lease = || -> std::io::Result<()> {
            let mut held = self.diverged_leases.lock();
            let stores = quarantine::diverged_stores(&*self.io, &self.dir)?;
            held.retain(|store, _| stores.contains(store));
            for store in stores {
                let leases = tier.lease_objects_of(&store)?;
                held.insert(store, leases);
            }
            Ok(())
        };
        if let Err(error) = lease() {
            self.warnings.warn(&format!("cannot keep a diverged store's remote data: {error}"));
        }
    }

    /// Passes an event to the state machine.
    pub(crate) fn notify(&self, event: Event) {
        self.send(Input::Event(event));
    }

    /// Inputs are dropped once the node has stopped.
    pub(crate) fn send(&self, input: Input) {
        let _ = self.inputs.send(input);
    }
}

impl Deref for Shared {
    type Target = PublishedState;

    fn deref(&self) -> &PublishedState {
        &self.published
    }
}

impl Replication for Shared {
    fn sealed(&self, frame: FrameInfo) {
        self.notify(Event::Sealed(frame));
    }

    fn written(&self, number: u64, term: u32) {
        self.notify(Event::Written(number, term));
    }

    fn format(&self) -> Format {
        self.published.format()
    }

    fn timeline(&self) -> Timeline {
        Timeline(self.tag())
    }

    fn confirms_reads(&self) -> bool {
        self.read_index
    }

    fn confirmation_wanted(&self) {
        self.notify(Event::ConfirmationWanted);
    }

    fn barrier_wanted(&self) {
        self.notify(Event::BarrierWanted);
    }
}

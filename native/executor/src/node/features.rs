//! How features attach to a server. This crate names none of them: it calls each [`Feature`] that
//! the server was opened with, in that order.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use ferric_commands::notifications::Events;
use ferric_commands::table::CommandEntry;
use ferric_engine::{Access, Engine, Lsn, Options};
use ferric_resp::Protocol;

use crate::base::progress::Next;
use crate::node::context::{Args, Context, Fault};
use crate::node::forward::merge::{Errand, PartReply, Relay};
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::acl::File;
use crate::state::config::Config;
use crate::state::transactions::previews::IndexVersion;

/// The state of a feature, and what the server asks or tells it. Every method is optional.
#[allow(unused_variables, reason = "the names document the parameters")]
pub trait Feature: Any + Send + Sync {
    /// New state for the next opening of the store. By default, this state is kept.
    fn successor(&self) -> Option<Attached> {
        None
    }

    /// Called before each opening of the store.
    fn prepare(&self, options: &mut Options) {}

    /// Called after each opening, before any command.
    fn opened(self: Arc<Self>, store: &OpenedStore<'_>) {}

    fn memory(&self) -> FeatureMemory {
        FeatureMemory::default()
    }

    /// Whether it copies the store, which therefore has to contain the users and settings.
    fn needs_server_files(&self) -> bool {
        false
    }

    /// Appends the reply of a command with `Merge::Custom`, if that is one of its own.
    fn merge(&self, server: &Server, parts: &CommandParts<'_>, out: &mut Vec<u8>) {}

    /// The relay and the first errand of such a command, if it takes several steps.
    fn begin_relay(
        &self,
        entry: &CommandEntry,
        args: Args<'_>,
    ) -> Option<(Box<dyn Relay>, Errand)> {
        None
    }

    /// Changes with each write of the documents of the index with this name, if it has one.
    ///
    /// # Errors
    /// The command has to be run again.
    fn index_version(
        &self,
        ctx: &mut Context<'_, '_>,
        name: &[u8],
    ) -> Result<Option<IndexVersion>, Fault> {
        Ok(None)
    }

    /// Whether the methods below are called. The engine then holds this state, which therefore must
    /// not hold the engine.
    fn observes_store(&self) -> bool {
        false
    }

    /// A key has changed, and its shard is locked. Called only during an [`Activity`].
    fn changed(&self, space: u16, key: &[u8]) {}

    /// Whether writes have to pass [`Feature::admit_write`]. Asked only during an [`Activity`].
    fn limits_writes(&self) -> bool {
        false
    }

    /// Admits, delays or refuses a command that may write.
    fn admit_write(
        &self,
        server: &Server,
        session: &mut Session,
        request: &mut WriteRequest<'_, '_>,
    ) -> Admission {
        Admission::Admit
    }

    /// See [`ferric_engine::Observer::announced`].
    fn announced(&self, space: u16, key: &[u8]) {}

    /// See [`ferric_engine::Observer::replicated`].
    fn replicated(&self, space: u16, key: &[u8]) {}

    /// See [`ferric_engine::Observer::rearranged`].
    fn rearranged(&self, after: &[Option<u16>]) {}

    /// See [`ferric_engine::Observer::needs_log_from`].
    fn needs_log_from(&self, access: &mut Access<'_>, config: &Config) -> Option<Lsn> {
        None
    }

    /// Called periodically while this node may write, to evict keys that the feature has no room for.
    fn make_room(&self, access: &mut Access<'_>, config: &Config, events: &Events<'_>) {}

    /// Called periodically on every node.
    fn tend(self: Arc<Self>) {}

    /// See [`ferric_engine::Observer::closing`].
    fn closing(&self) {}
}

pub struct OpenedStore<'s> {
    pub engine: &'s Arc<Engine>,
    pub config: &'s Arc<Config>,
    /// The server's other files are beside this one.
    pub settings: &'s File,
    pub activity: &'s Activity,
    /// False for the opening with which the server starts.
    pub is_reopened: bool,
}

/// In bytes.
#[derive(Default)]
pub struct FeatureMemory {
    /// What the feature has charged to the store's budget itself.
    pub derived: u64,
    /// What it keeps besides, as for the readers of the log. The caches have to leave that free.
    pub kept: u64,
}

/// A command with the replies of all groups.
pub struct CommandParts<'p> {
    pub entry: &'p CommandEntry,
    pub args: Args<'p>,
    pub parts: &'p [PartReply],
    pub protocol: Protocol,
}

/// A command that is about to run. Its name and arguments may be invalid.
pub struct WriteRequest<'r, 'e> {
    pub args: Args<'r>,
    pub access: &'r mut Access<'e>,
    /// Receives the events of evictions. `None` within a script, which can neither evict nor wait.
    pub events: Option<&'r Events<'r>>,
    /// The thread may block.
    pub long: bool,
}

pub enum Admission {
    Admit,
    /// The command stops, and is submitted again.
    Delay(Next),
    /// The error line, without its `-`.
    Refuse(&'static str),
}

/// Counts the features that need to see writes. While there is none, a write reads only this.
#[derive(Clone, Default)]
pub struct Activity(Arc<AtomicUsize>);

impl Activity {
    pub fn begin(&self) {
        self.0.fetch_add(1, SeqCst);
    }

    pub fn end(&self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

/// A feature in the form that [`Features`] keeps.
#[derive(Clone)]
pub struct Attached {
    feature: Arc<dyn Feature>,
    /// Another `Arc` of it, with its own type.
    typed: Arc<dyn Any + Send + Sync>,
}

impl Attached {
    pub fn new<F: Feature>(feature: F) -> Attached {
        let feature = Arc::new(feature);
        Attached { typed: Arc::new(Arc::clone(&feature)), feature }
    }
}

/// The features of one opening of the store.
#[derive(Clone, Default)]
pub struct Features {
    all: Vec<Attached>,
    pub(crate) observers: Observers,
}

/// The features that [observe the store](Feature::observes_store).
#[derive(Clone, Default)]
pub struct Observers {
    features: Vec<Arc<dyn Feature>>,
    pub(crate) activity: Activity,
}

impl FromIterator<Attached> for Features {
    fn from_iter<I: IntoIterator<Item = Attached>>(all: I) -> Features {
        let all = Vec::from_iter(all);
        let observers = all.iter().map(|it| &it.feature).filter(|it| it.observes_store());
        let features = observers.cloned().collect();
        Features { all, observers: Observers { features, activity: Activity::default() } }
    }
}

impl Features {
    /// The feature of this type, if the server has it.
    pub fn get<F: Feature>(&self) -> Option<&Arc<F>> {
        self.all.iter().find_map(|it| it.typed.downcast_ref())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<dyn Feature>> {
        self.all.iter().map(|it| &it.feature)
    }

    /// Those of the next opening.
    pub(crate) fn successors(&self) -> Features {
        self.all.iter().map(|it| it.feature.successor().unwrap_or_else(|| it.clone())).collect()
    }

    pub(crate) fn memory(&self) -> FeatureMemory {
        let each = self.iter().map(|it| it.memory());
        each.fold(FeatureMemory::default(), |sum, it| FeatureMemory {
            derived: sum.derived + it.derived,
            kept: sum.kept + it.kept,
        })
    }

    /// See [`Feature::limits_writes`].
    #[inline]
    pub(crate) fn limit_writes(&self) -> bool {
        self.observers.are_active() && self.observers.iter().any(|it| it.limits_writes())
    }

    /// The first objection to a write.
    pub(crate) fn admit_write(
        &self,
        server: &Server,
        session: &mut Session,
        mut request: WriteRequest<'_, '_>,
    ) -> Admission {
        let mut each =
            self.observers.iter().map(|it| it.admit_write(server, session, &mut request));
        each.find(|it| !matches!(it, Admission::Admit)).unwrap_or(Admission::Admit)
    }

    pub(crate) fn merge(&self, server: &Server, parts: &CommandParts<'_>, out: &mut Vec<u8>) {
        self.iter().for_each(|it| it.merge(server, parts, out));
    }
}

impl Observers {
    #[inline]
    pub(crate) fn are_active(&self) -> bool {
        self.activity.0.load(Relaxed) != 0
    }

    #[inline]
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<dyn Feature>> {
        self.features.iter()
    }
}

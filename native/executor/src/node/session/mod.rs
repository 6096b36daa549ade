//! One client's connection as the executor sees it.

pub mod freshness;
mod messages;
pub mod origin;
mod running;
pub mod streaming;
mod transaction;
pub(crate) mod upload;
mod waiting;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::ExpiryHold;
use ferric_resp::{ArgSlices, Decoder, Protocol};

use crate::base::progress::Next;
use crate::base::seeds::Seeds;
use crate::node::buffers::CHARGE_STEP_BYTES;
use crate::node::catalog::changes::Undo;
use crate::node::context::HandlerTable;
use crate::node::discovery::Service;
use crate::node::forward::round::Forward;
use crate::node::server::Server;
use crate::state::acl::Acl;
use crate::state::acl::account::Account;
use crate::state::audit::Pending;
use crate::state::blocked::{Blocked, Ready, Waiter};
use crate::state::clients::orphans::Orphan;
use crate::state::clients::{Client, Clients, Credential, Identity, Peer, Transport};
use crate::state::pubsub::Subscriptions;
use crate::state::scripts::Libraries;
use crate::state::statistics::monitors::MonitorGuard;
use crate::state::tracking::TrackingGuard;
use crate::state::transactions::Multi;
use crate::state::transactions::previews::Previews;
use crate::state::transactions::watches::Watch;
use freshness::Freshness;
use origin::{Extensions, Origin};
use running::Running;
use streaming::StreamedReply;

/// Size from which an unauthenticated client's partial command counts as large, in bytes.
const LARGE_UNAUTHENTICATED_BYTES: usize = 16 << 10;

/// Appends the next part of a connection's output, given its new input.
pub type OutputSource = fn(&Server, &mut Session, &[u8], &mut Vec<u8>) -> Next;

/// Whether replies are sent (CLIENT REPLY).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReplyMode {
    /// All replies are sent.
    #[default]
    On,
    /// No replies are sent.
    Off,
    /// Skip the replies of the running command and of the next one.
    SkipNext,
    /// Skip the reply of the running command.
    Skip,
}

/// One client's connection: its user, its state, and its input that has not been executed yet.
///
/// A session belongs to one process, which executes its commands one after another. The part that
/// other threads may read is in its [`Client`]. Dropping a session removes it from the registry.
pub struct Session {
    client: Arc<Client>,
    registry: Arc<Clients>,
    waiters: Arc<Blocked>,
    db: u16,
    protocol: Protocol,
    account: Arc<Account>,
    authenticated: bool,
    no_touch: bool,
    is_readonly: bool,
    closing: bool,
    /// See [`Session::set_own_thread`].
    pub own_thread: bool,
    /// See [`Session::set_runs_ahead`].
    pub(crate) runs_ahead: bool,
    /// The current call leaves long messages in the mailbox, for its caller to share.
    pub(crate) shares_messages: bool,
    pub origin: Origin,
    pub(crate) seeds: Seeds,
    /// The state of the running command.
    pub running: Running,
    /// What that command has fetched, for itself and for the next ones of its pipeline.
    pub fetched: ferric_engine::WorkingSet,
    /// The highest log position that one of its replies has had to wait for.
    pub awaited: ferric_engine::Lsn,
    /// The commands since MULTI.
    multi: Option<Multi>,
    watch: Option<Watch>,
    /// The writes that have been previewed since the first key was watched.
    pub previews: Option<Box<Previews>>,
    /// The time of the running command's first preview.
    pub previewed_at_us: Option<u64>,
    subscriptions: Option<Box<Subscriptions>>,
    /// The function libraries as the open transaction has changed them, if it has.
    libraries: Option<Arc<Libraries>>,
    /// Set once the open transaction has changed the users or settings of a cluster.
    pub(crate) catalog_undo: Option<Undo>,
    /// The running command's audit events. Not in `running`, which every command resets.
    pub(crate) audit: Option<Box<Pending>>,
    /// Set while the client is a monitor.
    monitoring: Option<MonitorGuard>,
    tracking: Option<TrackingGuard>,
    /// Set while the client is blocked on a key.
    blocked: Option<Arc<Waiter>>,
    /// The wait whose command has to be run again, with its queue position and deadline.
    resumed: Option<Arc<Waiter>>,
    /// The keys that are kept for that command. They are [parked](Blocked::park) when it stops.
    pub(crate) ready_keys: Vec<Ready>,
    pub(crate) earlier_mail: Option<Box<messages::EarlierMail>>,
    /// The revision of the user's rules under which the running command was admitted.
    pub(crate) rights: u64,
    /// In a session that runs a command on behalf of a blocked client: the key that changed.
    changed_key: Option<Box<[u8]>>,
    /// The client replays a log; see `commands/replay`.
    pub replay: Option<ExpiryHold>,
    /// Replaces the server's handlers.
    pub handlers: Option<HandlerTable>,
    /// If set, it writes all further output, and no more commands run.
    pub output_source: Option<OutputSource>,
    /// The client asked for the script debugger, so its scripts must not take effect.
    pub debugs_scripts: bool,
    /// The thread whose interpreter lacked the code of the script that is being run again.
    pub(crate) unprepared_thread: Option<usize>,
    pub service: Service,
    /// The group that FERRICSTORE.GROUP USE has chosen.
    pub group: Option<ferric_sharding::GroupId>,
    /// What features keep for this client.
    pub extensions: Extensions,
    /// The index of the command that may stream its reply, while its handler runs. The commands
    /// that a script or transaction runs have other indices.
    pub(crate) may_stream: Option<usize>,
    /// See `set_streamed`.
    pub streamed: Option<Box<StreamedReply>>,
    pub reply_mode: ReplyMode,
    pub input: Input,
    pub(crate) upload: Option<Box<upload::Upload>>,
    pub forward: Forward,
    pub freshness: Freshness,
}

/// Buffers that outlive one execution.
#[derive(Default)]
pub struct Input {
    pub decoder: Decoder,
    pub slices: ArgSlices,
}

impl Session {
    pub fn new(
        client: Arc<Client>,
        registry: Arc<Clients>,
        waiters: Arc<Blocked>,
        random: u64,
    ) -> Session {
        let protocol = initial_protocol(client.peer.transport);
        Session {
            account: client.account.load_full(),
            client,
            registry,
            waiters,
            db: 0,
            protocol,
            authenticated: false,
            no_touch: false,
            is_readonly: false,
            freshness: Freshness::default(),
            closing: false,
            own_thread: false,
            runs_ahead: false,
            shares_messages: false,
            origin: Origin::Client,
            seeds: Seeds(random),
            running: Running::default(),
            fetched: Default::default(),
            awaited: 0,
            multi: None,
            watch: None,
            previews: None,
            previewed_at_us: None,
            subscriptions: None,
            libraries: None,
            catalog_undo: None,
            audit: None,
            monitoring: None,
            tracking: None,
            blocked: None,
            resumed: None,
            ready_keys: Vec::new(),
            earlier_mail: None,
            rights: 0,
            changed_key: None,
            replay: None,
            handlers: None,
            debugs_scripts: false,
            unprepared_thread: None,
            service: Default::default(),
            group: None,
            extensions: Extensions::default(),
            output_source: None,
            may_stream: None,
            streamed: None,
            reply_mode: ReplyMode::On,
            input: Input::default(),
            upload: None,
            forward: Forward::default(),
        }
    }

    /// Declares that the client is served by a dedicated thread. That thread syncs the log for the
    /// replies that wait for it (see [`ferric_engine::Access::set_caller_syncs`]), and scripts may
    /// take a few milliseconds on it.
    pub fn set_own_thread(&mut self, own_thread: bool) {
        self.own_thread = own_thread;
    }

    /// Declares for the next call whether the replies of earlier ones still wait for the log.
    pub fn set_runs_ahead(&mut self, runs_ahead: bool) {
        self.runs_ahead = runs_ahead;
    }

    /// Marks the session of an HTTP connection. `timeout` does not end it, because HTTP has its own
    /// keep-alive timeout, and a transaction is rolled back if its replies exceed `max_exec_reply`.
    pub fn set_http(&mut self, max_exec_reply: usize) {
        self.origin = Origin::Http { max_exec_reply };
        self.client.no_timeout.store(true, Relaxed);
    }

    /// The client's id, unique and increasing, from 1.
    pub fn id(&self) -> u64 {
        self.client.id
    }

    /// The part of the session that other threads may read.
    pub fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// The connection's addresses and transport.
    pub fn peer(&self) -> &Peer {
        &self.client.peer
    }

    /// The selected database.
    #[inline]
    pub fn db(&self) -> u16 {
        self.db
    }

    /// Selects a database.
    pub fn select(&mut self, db: u16) {
        self.db = db;
        self.client.db.store(db, Relaxed);
    }

    /// The protocol version that replies are written in.
    #[inline]
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Sets the protocol for the replies after the running command's.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
        self.client.protocol.store(protocol_number(protocol), Relaxed);
    }

    /// Whether the client may run commands.
    #[inline]
    pub fn is_authenticated(&self) -> bool {
        self.authenticated
    }

    /// The user that the client is logged in as.
    #[inline]
    pub fn account(&self) -> &Arc<Account> {
        &self.account
    }

    /// Logs the client in as this user.
    pub fn log_in(&mut self, account: Arc<Account>) {
        self.log_in_with(account, Credential::default());
    }

    /// The same, for as long as this credential is valid.
    pub fn log_in_with(&mut self, account: Arc<Account>, credential: Credential) {
        let mut current = self.client.credential.lock();
        *current = credential;
        self.client.account.store(Arc::clone(&account));
        drop(current);
        self.account = account;
        self.note_rights();
        self.set_replay(None);
        self.authenticated = true;
    }

    /// Call before admitting commands.
    #[inline]
    pub(crate) fn note_rights(&mut self) {
        self.rights = self.account.revision();
    }

    /// Whether another client has changed the user's rules since the running command was admitted.
    /// A transaction that is refused something must then start again, instead of running in part.
    pub fn has_outdated_rights(&self) -> bool {
        self.account.revision() != self.rights && self.running.fence.is_none()
    }

    /// For a session that represents a client of another node.
    pub fn set_authenticated(&mut self, authenticated: bool) {
        self.authenticated = authenticated;
    }

    /// Returns the client to its initial user: the trusted one for the embedded API, otherwise the
    /// default user, which may need a login.
    pub fn log_out(&mut self, acl: &Acl) {
        let embedded = self.client.peer.transport == Transport::Embedded;
        self.log_in(Arc::clone(if embedded { acl.trusted() } else { acl.default() }));
        self.authenticated = embedded || !acl.is_closed();
    }

    /// Name and library, as the client gave them.
    pub fn identity(&self) -> Identity {
        self.client.identity.lock().clone()
    }

    /// Changes the client's name or library.
    pub fn identify(&mut self, change: impl FnOnce(&mut Identity)) {
        change(&mut self.client.identity.lock());
        self.forward.outdate();
    }

    /// Whether the client's reads leave the access time of keys as it is (CLIENT NO-TOUCH).
    #[inline]
    pub fn no_touch(&self) -> bool {
        self.no_touch
    }

    /// Sets CLIENT NO-TOUCH.
    pub fn set_no_touch(&mut self, on: bool) {
        self.no_touch = on;
        self.client.no_touch.store(on, Relaxed);
    }

    /// Whether a follower may answer the client's reads (READONLY).
    pub fn is_readonly(&self) -> bool {
        self.is_readonly
    }

    pub fn set_readonly(&mut self, on: bool) {
        self.is_readonly = on;
        self.client.is_readonly.store(on, Relaxed);
    }

    /// Whether the session waits for the leader's reply to a command that may have had an effect.
    pub fn is_in_doubt(&self) -> bool {
        self.forward.is_in_doubt()
    }

    /// Sets CLIENT NO-EVICT, which exempts the client from eviction by `maxmemory-clients`.
    pub fn set_no_evict(&mut self, on: bool) {
        self.client.no_evict.store(on, Relaxed);
    }

    /// Restores the connection's initial state (RESET): RESP2, database 0, no name, and not
    /// authenticated if there is a password. The embedded API keeps its protocol and its trust.
    pub fn reset(&mut self, acl: &Acl) {
        self.select(0);
        self.set_protocol(initial_protocol(self.client.peer.transport));
        self.set_no_touch(false);
        self.set_readonly(false);
        (self.debugs_scripts, self.group) = (false, None);
        if self.reply_mode != ReplyMode::Skip {
            self.reply_mode = ReplyMode::On;
        }
        self.identify(|identity| identity.name.clear());
        self.end_tracking();
        self.leave_multi();
        self.set_monitoring(None);
        // Last, because a stream that the default user may not have would end the connection.
        self.log_out(acl);
    }

    /// Whether an unauthenticated client has a large partial command buffered.
    pub fn has_large_unauthenticated_input(&self) -> bool {
        !self.authenticated && self.input.decoder.buffered() >= LARGE_UNAUTHENTICATED_BYTES
    }

    /// Stops executing commands. The next call asks for the connection to be closed.
    pub fn close(&mut self) {
        self.closing = true;
        self.client.kill();
    }

    /// Whether nothing more is to be executed.
    pub fn is_closing(&self) -> bool {
        self.closing || self.client.is_killed()
    }

    /// Records the running command, for CLIENT LIST.
    #[inline]
    pub fn note_command(&self, index: usize) {
        self.client.command.store(index + 1, Relaxed);
    }

    /// Records client activity, for CLIENT LIST.
    pub fn touch(&self, now_ms: u64) {
        self.client.last_ms.store(now_ms, Relaxed);
    }

    /// Takes the input buffers back after an execution. True if they are large, or were before.
    #[inline(always)]
    pub fn restore(&mut self, input: Input) -> bool {
        let allocated = input.decoder.allocated();
        let is_large = allocated + self.client.allocated.load(Relaxed) >= CHARGE_STEP_BYTES;
        self.client.buffered.store(input.decoder.buffered(), Relaxed);
        self.client.allocated.store(allocated, Relaxed);
        self.client.registration_bytes.store(self.registration_bytes(), Relaxed);
        self.input = input;
        is_large
    }

    /// Memory of the client's watches, subscriptions and tracking prefixes, in bytes.
    fn registration_bytes(&self) -> usize {
        let watched = self.watch.as_ref().map_or(0, Watch::bytes);
        let subscribed = self.subscriptions.as_ref().map_or(0, |all| all.bytes());
        watched + subscribed + self.tracking.as_ref().map_or(0, TrackingGuard::bytes)
    }

    /// Enters replay mode with a hold from [`ferric_engine::Engine::hold_expiry`], or leaves it.
    pub fn set_replay(&mut self, hold: Option<ExpiryHold>) {
        self.client().replays.store(hold.is_some(), Relaxed);
        self.replay = hold;
    }

    /// Whether the session is in replay mode.
    #[inline]
    pub fn is_replaying(&self) -> bool {
        self.replay.is_some()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if self.acts_for_waiter() {
            return;
        }
        self.client.kill();
        if self.is_in_doubt() && self.client.orphan.lock().strong_count() == 0 {
            let keys = self.footprint().unwrap_or_default();
            // The round's streams keep it until their leaders have answered.
            let _orphan = Orphan::new(&self.registry, &self.client, &keys);
            self.forward = Forward::default();
        }
        if let Some(waiter) = &self.blocked {
            self.waiters.remove(waiter);
            self.waiters.pass_on(waiter.leave());
        }
        self.resume(None);
        self.waiters.pass_on(std::mem::take(&mut self.ready_keys));
        self.registry.remove(self.client.id);
    }
}

/// A connection's initial protocol. Embedded replies are decoded into terms, for which RESP3 has
/// richer types.
pub(crate) fn initial_protocol(transport: Transport) -> Protocol {
    match transport {
        Transport::Tcp | Transport::Unix => Protocol::Resp2,
        Transport::Embedded => Protocol::Resp3,
    }
}

/// The version number that HELLO and CLIENT LIST show.
pub fn protocol_number(protocol: Protocol) -> u8 {
    match protocol {
        Protocol::Resp2 => 2,
        Protocol::Resp3 => 3,
    }
}

//! One client's connection as the executor sees it.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use ferric_commands::table::CommandEntry;
use ferric_commands::{Args, BlockRequest, Fault};
use ferric_engine::{Access, ExpiryHold};
use ferric_resp::{ArgSlices, Decoder, Protocol};

use crate::acl::Acl;
use crate::acl::account::Account;
use crate::blocked::{Blocked, Ticket, Waiter, Waiting, WakeReason};
use crate::clients::pause::{Pause, Turn};
use crate::clients::{Client, Clients, Identity, Peer, Transport};
use crate::clock::steady_ms;
use crate::control::Control;
use crate::executor::reads::Freshness;
use crate::forward::round::{Answer, Forward, RemoteWatch};
use crate::job::{Job, Waker};
use crate::migrate::migration::Migration;
use crate::pubsub::{MailNotice, PubSub, Subscriptions, Topic};
use crate::scripts::{Libraries, Scripts};
use crate::statistics::monitors::Watching;
use crate::tracking::{Enabled, Tracking};
use crate::transactions::Multi;
use crate::transactions::watches::{Watch, Watches};

/// The step of SplitMix64 from one state to the next.
const GOLDEN_GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;
/// Size from which an unauthenticated client's partial command counts as large, in bytes.
const MUCH_OF_A_STRANGER: usize = 16 << 10;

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
    own_thread: bool,
    /// See [`Session::set_http`].
    pub(crate) max_exec_reply: usize,
    random: u64,
    /// The state of the running command.
    pub(crate) running: Running,
    /// The commands since MULTI.
    multi: Option<Multi>,
    watch: Option<Watch>,
    subscriptions: Option<Box<Subscriptions>>,
    /// The function libraries as the open transaction has changed them, if it has.
    libraries: Option<Arc<Libraries>>,
    /// Set once the open transaction has changed the users or settings of a cluster.
    pub(crate) catalog_undo: Option<crate::catalog::commands::Undo>,
    /// Set while the client is a monitor.
    monitoring: Option<Watching>,
    tracking: Option<Enabled>,
    /// Set while the client is blocked on a key.
    blocked: Option<Arc<Waiter>>,
    /// The wait whose command has to be run again, with its queue position and deadline.
    resumed: Option<Arc<Waiter>>,
    /// In a session that runs a command on behalf of a blocked client: the key that changed.
    changed_key: Option<Box<[u8]>>,
    /// The client replays a log; see [`crate::replay`].
    pub(crate) replay: Option<ExpiryHold>,
    /// The session applies a migration's commands, which are in `source_work`; see
    /// [`crate::replicaof`].
    pub(crate) is_source: bool,
    /// The RedisJSON version of the migration's source.
    pub(crate) source_json_version: Option<u32>,
    pub(crate) source_work: Option<Box<crate::replicaof::Work>>,
    /// The client asked for the script debugger, so its scripts must not take effect.
    pub(crate) debugs_scripts: bool,
    pub(crate) service: crate::discovery::Service,
    pub(crate) exporting: crate::export::commands::Exporting,
    pub(crate) reply_mode: ReplyMode,
    pub(crate) input: Input,
    pub(crate) forward: Forward,
    pub(crate) freshness: Freshness,
}

/// The state of the running command, kept across its reruns.
#[derive(Default)]
pub(crate) struct Running {
    /// When the command put its connection to sleep.
    asleep: Option<Instant>,
    /// How often the command has stopped for keys on disk.
    cold: u32,
    /// The time of the running script's first run, as Unix time in microseconds.
    begun_us: Option<u64>,
    /// The job that the command has started and waits for.
    job: Option<Job>,
    /// The frames that the change feed has asked the archive for.
    pub(crate) fetch: Option<crate::feed::Fetch>,
    /// The keys that MIGRATE has sent away.
    pub(crate) migration: Option<Box<Migration>>,
    /// The export to a file that the command waits for.
    pub(crate) export: Option<crate::export::transfer::Transfer>,
    /// Set by ONCE around a blocking command.
    pub(crate) once: crate::once::Wait,
    /// The MONITOR lines of nested commands.
    shown: Vec<Arc<[u8]>>,
    /// When the command first stopped to be run again.
    stopped: Option<Instant>,
    /// How long the command, or a nested one, has slept.
    slept: Duration,
    /// The command's queue position during CLIENT PAUSE.
    turn: Option<Turn>,
    /// The leader's answer, if the command has queried it.
    pub(crate) answer: Option<Box<Answer>>,
    /// The deadline of a wait that began under another leader.
    pub(crate) deadline_ms: Option<u64>,
    /// When that wait began, which determines its queue position; otherwise 0.
    pub(crate) since_us: u64,
    /// Set by a command that needs the transport to act.
    pub(crate) control: Option<Control>,
    /// Set by a command whose reply waits for the disk even when replies usually do not.
    pub(crate) sync: bool,
    /// Set by a command that has published messages which wait for a commit.
    pub(crate) has_held_messages: bool,
    /// The log position that the messages among its replies wait for, or 0.
    pub(crate) mail_depends_on: u64,
}

/// See [`Session::checkpoint`].
#[derive(Clone, Copy)]
pub(crate) struct Checkpoint {
    db: u16,
    protocol: Protocol,
    random: u64,
}

/// Buffers that outlive one execution.
#[derive(Default)]
pub(crate) struct Input {
    pub(crate) decoder: Decoder,
    pub(crate) slices: ArgSlices,
}

impl Session {
    pub(crate) fn new(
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
            max_exec_reply: usize::MAX,
            random,
            running: Running::default(),
            multi: None,
            watch: None,
            subscriptions: None,
            libraries: None,
            catalog_undo: None,
            monitoring: None,
            tracking: None,
            blocked: None,
            resumed: None,
            changed_key: None,
            replay: None,
            is_source: false,
            source_json_version: None,
            source_work: None,
            debugs_scripts: false,
            service: Default::default(),
            exporting: Default::default(),
            reply_mode: ReplyMode::On,
            input: Input::default(),
            forward: Forward::default(),
        }
    }

    /// A session that runs a blocked client's command on its behalf, after the key `changed` has
    /// changed.
    pub(crate) fn on_behalf_of(
        (clients, waiters): (&Arc<Clients>, &Arc<Blocked>),
        waiter: &Waiter,
        changed: &[u8],
    ) -> Session {
        let client = Arc::clone(&waiter.client);
        let mut session =
            Session::new(client, Arc::clone(clients), Arc::clone(waiters), waiter.seed);
        session.db = waiter.db;
        session.protocol = waiter.protocol;
        session.authenticated = true;
        session.changed_key = Some(changed.into());
        session
    }

    /// Whether the session was created by `on_behalf_of`.
    pub(crate) fn acts_for_waiter(&self) -> bool {
        self.changed_key.is_some()
    }

    /// Whether the running command has been blocked before.
    pub(crate) fn has_waited(&self) -> bool {
        self.acts_for_waiter() || self.resumed.is_some()
    }

    /// Which of a command's keys to try: all of them, except that, as in Redis, a blocked client
    /// tries only the key that changed.
    pub(crate) fn to_try(&self, names: Args<'_>) -> Range<usize> {
        let Some(changed) = &self.changed_key else { return 0..names.len() };
        let at = names.iter().position(|name| **name == **changed).unwrap_or(0);
        at..names.len().min(at + 1)
    }

    /// Blocks the client. Call it while the keys' shards are locked; the command returns the fault.
    pub(crate) fn wait(
        &mut self,
        entry: &'static CommandEntry,
        mut request: BlockRequest<'_>,
    ) -> Fault {
        if self.acts_for_waiter() {
            return Fault::Blocked(request.expires_in_ms);
        }
        if let Some(end) = self.running.deadline_ms {
            request.timeout_ms = end.saturating_sub(steady_ms()).max(1);
        }
        let silent = match &self.resumed {
            Some(before) => before.silent,
            None => self.reply_mode != ReplyMode::On,
        };
        let waiting = Waiting {
            client: Arc::clone(&self.client),
            db: self.db,
            protocol: self.protocol,
            seed: self.seed(),
            silent,
            before: self.resumed(),
            since_us: self.running.since_us,
        };
        let (waiter, wait_ms) = self.waiters.begin(waiting, entry, request);
        self.blocked = Some(waiter);
        Fault::Blocked(wait_ms)
    }

    /// The current wait, which may have ended and not yet been taken with
    /// [`Session::take_blocked`].
    pub(crate) fn blocked(&self) -> Option<&Arc<Waiter>> {
        self.blocked.as_ref()
    }

    /// Takes the wait, so that the client is no longer blocked.
    pub(crate) fn take_blocked(&mut self) -> Option<Arc<Waiter>> {
        self.blocked.take()
    }

    /// Sets the wait whose command has to be run again.
    pub(crate) fn resume(&mut self, waiter: Option<Arc<Waiter>>) {
        self.resumed = waiter;
    }

    pub(crate) fn resuming(&self) -> Option<Arc<Waiter>> {
        self.resumed.clone()
    }

    /// The ticket and deadline of the resumed wait.
    pub(crate) fn resumed(&self) -> Option<(Ticket, Option<u64>)> {
        self.resumed.as_ref().map(|waiter| (waiter.ticket, waiter.deadline_ms))
    }

    /// Registers `waker` to be called by whichever thread unblocks the client. Returns it uncalled
    /// if the client is not blocked any more.
    pub fn on_unblocked(&self, waker: Waker) -> Option<Waker> {
        if let Some(slot) = self.forward.awaited() {
            return slot.wait(waker);
        }
        match (&self.blocked, &self.running.turn) {
            (Some(waiter), _) => waiter.wait(waker),
            (None, Some(turn)) => turn.wait(waker),
            (None, None) => Some(waker),
        }
    }

    /// Called when the timeout of `Control::Block` has passed.
    pub fn end_wait(&self) {
        if let Some(waiter) = &self.blocked {
            self.waiters.time_has_passed(waiter);
        } else if let Some(turn) = &self.running.turn {
            turn.wake();
        }
    }

    /// Ends the wait early, as CLIENT UNBLOCK does. A reply that is ready is kept.
    pub fn cancel_wait(&self) {
        self.forward.cancel_wait();
        if !self.waiters.end(self.id(), WakeReason::Timeout) {
            self.end_wait();
        }
    }

    /// Gives up the command's queue position for CLIENT PAUSE.
    #[inline]
    pub(crate) fn end_turn(&mut self) {
        self.running.turn = None;
    }

    /// Whether the next command may run although there is a pause; see [`Pause::admit`].
    pub(crate) fn ask_for_turn(
        &mut self,
        pause: &Arc<Pause>,
        changes: bool,
        now_ms: u64,
    ) -> Result<(), u64> {
        pause.admit(&mut self.running.turn, &self.client, changes, now_ms)
    }

    /// Declares that the client is served by a dedicated thread. That thread syncs the log for the
    /// replies that wait for it (see [`ferric_engine::Access::set_commits`]), and scripts may take
    /// a few milliseconds on it.
    pub fn set_own_thread(&mut self, own_thread: bool) {
        self.own_thread = own_thread;
    }

    /// See `set_own_thread`.
    pub(crate) fn has_own_thread(&self) -> bool {
        self.own_thread
    }

    /// Marks the session of an HTTP connection. `timeout` does not end it, because HTTP has its own
    /// keep-alive timeout, and a transaction is rolled back if its replies exceed `max_exec_reply`.
    pub fn set_http(&mut self, max_exec_reply: usize) {
        self.max_exec_reply = max_exec_reply;
        self.client.no_timeout.store(true, Relaxed);
    }

    /// Sets the callback for the client's mailbox events. Only the first call has an effect.
    pub fn on_mail(&self, notice: MailNotice) {
        self.client.mailbox().set_notice(notice);
    }

    /// The client's subscriptions, created on first use.
    pub(crate) fn subscriptions(&mut self, registry: &Arc<PubSub>) -> &mut Subscriptions {
        let client = &self.client;
        self.subscriptions.get_or_insert_with(|| Subscriptions::new(registry, client).into())
    }

    /// Ends a subscription, if there is one. Within a transaction the removal is tentative until
    /// the commit.
    pub(crate) fn unsubscribe(&mut self, topic: Topic, name: &[u8], transaction: bool) {
        if let Some(subscriptions) = &mut self.subscriptions {
            subscriptions.remove(topic, name, transaction);
        }
    }

    /// Ends all subscriptions.
    pub(crate) fn unsubscribe_all(&mut self) {
        self.subscriptions = None;
    }

    /// The names to which the client is subscribed.
    pub(crate) fn subscribed(&self, topic: Topic) -> Vec<Arc<[u8]>> {
        self.subscriptions.iter().flat_map(|all| all.names(topic).cloned()).collect()
    }

    /// Number of subscriptions of this kind.
    pub(crate) fn subscription_count(&self, topic: Topic) -> usize {
        self.subscriptions.as_ref().map_or(0, |all| all.len(topic))
    }

    /// Whether the client has any subscription.
    #[inline]
    pub(crate) fn is_subscriber(&self) -> bool {
        self.subscriptions.as_ref().is_some_and(|all| !all.is_empty())
    }

    /// The client's tracking registration, created on first use.
    pub(crate) fn track(&mut self, registry: &Arc<Tracking>) -> &Enabled {
        self.tracking.get_or_insert_with(|| Enabled::new(registry, &self.client))
    }

    /// Turns tracking off.
    pub(crate) fn end_tracking(&mut self) {
        self.tracking = None;
    }

    /// Ends the effect of CLIENT CACHING after a command, unless that is another CLIENT command or
    /// part of a transaction.
    pub(crate) fn end_caching_choice(&self, entry: &CommandEntry) {
        if self.multi.is_none() && !entry.full_name.starts_with("client|") {
            self.client.tracking().end_choice();
        }
    }

    /// The key prefixes that the client tracks.
    pub(crate) fn tracked_prefixes(&self) -> Vec<Box<[u8]>> {
        self.tracking.as_ref().map(Enabled::prefixes).unwrap_or_default()
    }

    /// The function libraries as the open transaction has changed them; `None` if it has not.
    pub(crate) fn changed_libraries(&self) -> Option<&Arc<Libraries>> {
        self.libraries.as_ref()
    }

    /// Records the open transaction's change of the function libraries.
    pub(crate) fn change_libraries(&mut self, libraries: Arc<Libraries>) {
        self.libraries = Some(libraries);
    }

    /// Commits the transaction's libraries, which become visible to other clients, and its
    /// subscriptions.
    pub(crate) fn commit(&mut self, scripts: &Scripts, access: &Access<'_>) {
        self.catalog_undo = None;
        if let Some(libraries) = self.libraries.take() {
            scripts.install(libraries, access.depends_on());
        }
        if let Some(subscriptions) = &mut self.subscriptions {
            subscriptions.commit();
        }
    }

    /// Rolls back the transaction's libraries and subscriptions.
    pub(crate) fn roll_back(&mut self) {
        self.libraries = None;
        self.catalog_undo = None;
        self.running.shown.clear();
        if let Some(subscriptions) = &mut self.subscriptions {
            subscriptions.roll_back();
        }
    }

    /// Turns MONITOR on or off.
    pub(crate) fn set_monitoring(&mut self, monitoring: Option<Watching>) {
        self.monitoring = monitoring;
    }

    /// Whether the client is a monitor.
    #[inline]
    pub(crate) fn is_monitor(&self) -> bool {
        self.monitoring.is_some()
    }

    /// The position for the MONITOR line of a nested command that begins now.
    pub(crate) fn place_to_show(&self) -> usize {
        self.running.shown.len()
    }

    /// Buffers a MONITOR line at that position until the running command is done.
    pub(crate) fn show_later(&mut self, line: Option<Arc<[u8]>>, place: usize) {
        let place = place.min(self.running.shown.len());
        self.running.shown.splice(place..place, line);
    }

    /// Takes the buffered MONITOR lines.
    pub(crate) fn take_shown(&mut self) -> Vec<Arc<[u8]>> {
        std::mem::take(&mut self.running.shown)
    }

    /// Records that the running command has stopped and will be run again.
    pub(crate) fn note_stop(&mut self) {
        self.running.stopped.get_or_insert_with(Instant::now);
    }

    /// When the running command first stopped, if it has.
    #[inline]
    pub(crate) fn stopped(&self) -> Option<Instant> {
        self.running.stopped
    }

    /// A command's total duration: its measured `run` plus its sleep. If the command had stopped,
    /// `run` already includes the sleep.
    pub(crate) fn took(&mut self, run: Duration) -> Duration {
        let slept = self.take_slept();
        if self.running.stopped.take().is_some() { run } else { run + slept }
    }

    /// Takes the time that a finished command has slept.
    pub(crate) fn take_slept(&mut self) -> Duration {
        std::mem::take(&mut self.running.slept)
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
    pub(crate) fn account(&self) -> &Arc<Account> {
        &self.account
    }

    /// Logs the client in as this user.
    pub(crate) fn log_in(&mut self, account: Arc<Account>) {
        self.client.account.store(Arc::clone(&account));
        self.account = account;
        self.set_replay(None);
        self.authenticated = true;
    }

    /// For a session that represents a client of another node.
    pub(crate) fn set_authenticated(&mut self, authenticated: bool) {
        self.authenticated = authenticated;
    }

    /// Returns the client to its initial user: the trusted one for the embedded API, otherwise the
    /// default user, which may need a login.
    pub(crate) fn log_out(&mut self, acl: &Acl) {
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

    pub(crate) fn set_readonly(&mut self, on: bool) {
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

    /// Sets whether replies are sent.
    pub fn set_reply_mode(&mut self, mode: ReplyMode) {
        self.reply_mode = mode;
    }

    /// The CLIENT REPLY mode.
    pub fn reply_mode(&self) -> ReplyMode {
        self.reply_mode
    }

    /// Restores the connection's initial state (RESET): RESP2, database 0, no name, and not
    /// authenticated if there is a password. The embedded API keeps its protocol and its trust.
    pub(crate) fn reset(&mut self, acl: &Acl) {
        self.select(0);
        self.set_protocol(initial_protocol(self.client.peer.transport));
        self.log_out(acl);
        self.set_no_touch(false);
        self.set_readonly(false);
        self.debugs_scripts = false;
        if self.reply_mode != ReplyMode::Skip {
            self.reply_mode = ReplyMode::On;
        }
        self.identify(|identity| identity.name.clear());
        self.end_tracking();
        self.leave_multi();
        self.set_monitoring(None);
    }

    /// Starts or ends the running command's sleep: a command that pauses its connection replies
    /// when it is run again. Returns true if it was sleeping.
    pub fn toggle_pause(&mut self) -> bool {
        let Some(since) = self.running.asleep.take() else {
            self.running.asleep = Some(Instant::now());
            return false;
        };
        self.running.slept += since.elapsed();
        true
    }

    /// Whether the running command has been sleeping.
    pub(crate) fn is_paused(&self) -> bool {
        self.running.asleep.is_some()
    }

    /// The open MULTI transaction.
    pub(crate) fn multi(&self) -> Option<&Multi> {
        self.multi.as_ref()
    }

    pub(crate) fn multi_mut(&mut self) -> Option<&mut Multi> {
        self.multi.as_mut()
    }

    /// Sets or clears the open transaction.
    pub(crate) fn set_multi(&mut self, multi: Option<Multi>) {
        self.multi = multi;
        self.note_multi();
    }

    /// Takes the transaction in order to run it.
    pub(crate) fn take_multi(&mut self) -> Option<Multi> {
        self.multi.take()
    }

    /// Ends the transaction and unwatches all keys.
    pub(crate) fn leave_multi(&mut self) {
        self.set_multi(None);
        self.unwatch();
    }

    /// Publishes the number and size of the queued commands, for CLIENT LIST.
    pub(crate) fn note_multi(&self) {
        let (len, bytes) = match &self.multi {
            Some(multi) => (multi.len() as i64, multi.bytes()),
            None => (-1, 0),
        };
        self.client.multi.store(len, Relaxed);
        self.client.multi_bytes.store(bytes, Relaxed);
    }

    /// The watch for the next transaction, created on first use.
    pub(crate) fn watch(&mut self, registry: &Arc<Watches>) -> &mut Watch {
        let strict = self.client.peer.transport == Transport::Embedded;
        self.watch.get_or_insert_with(|| Watch::new(registry, strict))
    }

    /// The watch, if the client watches any keys.
    pub(crate) fn watching(&self) -> Option<&Watch> {
        self.watch.as_ref()
    }

    /// Unwatches all keys.
    pub(crate) fn unwatch(&mut self) {
        self.watch = None;
        self.forward.watch = RemoteWatch::None;
    }

    /// The watched keys, with their databases.
    pub(crate) fn watched_keys(&self) -> impl Iterator<Item = (u16, &[u8])> {
        self.watch.iter().flat_map(Watch::keys)
    }

    /// Whether the transaction must abort. The caller holds the locks of the watched keys.
    pub(crate) fn is_watch_broken(&self, now_ms: u64) -> bool {
        self.forward.watch == RemoteWatch::Lost
            || self.watch.as_ref().is_some_and(|watch| watch.is_broken(now_ms))
    }

    /// Saves the session state that a transaction's commands may change, and that its rerun must
    /// start from.
    pub(crate) fn checkpoint(&self) -> Checkpoint {
        Checkpoint { db: self.db, protocol: self.protocol, random: self.random }
    }

    /// Whether an unauthenticated client has a large partial command buffered.
    pub fn holds_for_stranger(&self) -> bool {
        !self.authenticated && self.input.decoder.buffered() >= MUCH_OF_A_STRANGER
    }

    /// Restores the state saved by `checkpoint`.
    pub(crate) fn restore_checkpoint(&mut self, before: Checkpoint) {
        self.select(before.db);
        self.set_protocol(before.protocol);
        self.random = before.random;
        self.roll_back();
    }

    /// Stops executing commands. The next call asks for the connection to be closed.
    pub fn close(&mut self) {
        self.closing = true;
        self.client.kill();
    }

    /// Whether nothing more is to be executed.
    pub(crate) fn is_closing(&self) -> bool {
        self.closing || self.client.is_killed()
    }

    /// Records the running command, for CLIENT LIST.
    #[inline]
    pub(crate) fn note_command(&self, index: usize) {
        self.client.command.store(index + 1, Relaxed);
    }

    /// Records client activity, for CLIENT LIST.
    pub(crate) fn touch(&self, now_ms: u64) {
        self.client.last_ms.store(now_ms, Relaxed);
    }

    /// Takes the input buffers back after an execution.
    pub(crate) fn restore(&mut self, input: Input) {
        self.client.buffered.store(input.decoder.buffered(), Relaxed);
        self.client.allocated.store(input.decoder.allocated(), Relaxed);
        self.client.interests.store(self.interests(), Relaxed);
        self.input = input;
    }

    /// Memory of the client's watches, subscriptions and tracking prefixes, in bytes.
    fn interests(&self) -> usize {
        let watched = self.watch.as_ref().map_or(0, Watch::bytes);
        let subscribed = self.subscriptions.as_ref().map_or(0, |all| all.bytes());
        watched + subscribed + self.tracking.as_ref().map_or(0, Enabled::bytes)
    }

    /// The random seed of the running command (SplitMix64). A rerun gets the same seed: with a new
    /// one it might need a different key from disk each time, forever.
    pub(crate) fn seed(&self) -> u64 {
        let mut mixed = self.random.wrapping_add(GOLDEN_GAMMA);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Counts a stop for keys on disk, and returns the previous count.
    pub(crate) fn stopped_cold(&mut self) -> u32 {
        let before = self.running.cold;
        self.running.cold = before.saturating_add(1);
        before
    }

    /// How often the command has stopped for keys on disk.
    #[inline]
    pub(crate) fn cold_stops(&self) -> u32 {
        self.running.cold
    }

    /// The time that a script sees: that of its first run. Otherwise its commands might need
    /// different keys from disk on each rerun.
    pub(crate) fn first_run_at(&mut self, now_us: u64) -> u64 {
        *self.running.begun_us.get_or_insert(now_us)
    }

    /// The job that an earlier run of the command has started.
    pub(crate) fn job(&self) -> Option<&Job> {
        self.running.job.as_ref()
    }

    /// Records the job that the command has started.
    pub(crate) fn set_job(&mut self, job: Job) {
        self.running.job = Some(job);
    }

    /// Registers `waker` to be called on another thread when the job or node that the command waits
    /// for is done. Returns it uncalled if there is nothing to wait for.
    pub fn wait_for_job(&self, waker: Waker) -> Option<Waker> {
        if let Some(slot) = self.forward.awaited() {
            return slot.wait(waker);
        }
        match self.freshness.awaited().or(self.running.job.as_ref()) {
            Some(job) => job.wait(waker),
            None => Some(waker),
        }
    }

    /// Clears the state of the finished command, and advances the seed.
    #[inline]
    pub(crate) fn command_done(&mut self) {
        self.running = Running::default();
        self.next_seed();
    }

    /// Advances the seed for the next command, which may be a nested one.
    #[inline]
    pub(crate) fn next_seed(&mut self) {
        self.random = self.random.wrapping_add(GOLDEN_GAMMA);
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if self.acts_for_waiter() {
            return;
        }
        if let Some(waiter) = &self.blocked {
            self.waiters.remove(waiter);
        }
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
pub(crate) fn protocol_number(protocol: Protocol) -> u8 {
    match protocol {
        Protocol::Resp2 => 2,
        Protocol::Resp3 => 3,
    }
}

//! The registry of connected clients, for CLIENT LIST, CLIENT KILL and INFO.

mod access;
mod cancellation;
mod counts;
pub mod intake;
pub mod orphans;
pub mod output_limits;
pub mod pause;
mod revocation;
pub mod streaming;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU16, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwap;
use ferric_commands::{Args, RedisVersion, table};
use ferric_engine::account::{Charge, Purpose};
use ferric_runtime::sync::Mutex;

use crate::acl::account::Account;
use crate::base::clock::steady_ms;
use crate::pubsub::mailbox::{MailEvent, Mailbox, Message, PutOutcome};
use crate::tracking::mode::Mode;
use crate::uncommitted::{Commit, Hold, Holder};
use counts::{Counts, Membership};
use output_limits::OutputLimit;

pub use access::Credential;

/// The free memory is checked whenever a backlog of messages grows by this much. Thousands of
/// subscribers may each have as much.
const MIN_WATCHED_BACKLOG_BYTES: usize = 16 << 10;
/// The distance between the checks of consecutive clients: the golden section of that step, which
/// spreads them evenly. Otherwise all subscribers of a channel would grow a whole step unchecked.
const CHECK_OFFSET_BYTES: usize = 10_125;

/// The name of `import`'s connections, whose writes evict nothing for a search index. A name reaches
/// the leader through followers of every release.
pub const IMPORTER_NAME: &str = "ferricstore-import";

/// How a client reaches the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// A TCP connection.
    Tcp,
    /// A Unix socket.
    Unix,
    /// The embedded API: the application itself, inside the same virtual machine. It is trusted
    /// and does not count against `maxclients`.
    Embedded,
}

/// The addresses and transport of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The client's address: `127.0.0.1:5555`, or the path of the Unix socket.
    pub address: String,
    /// The server's address.
    pub local: String,
    /// The kind of connection.
    pub transport: Transport,
    /// Whether the client is on this machine.
    pub loopback: bool,
}

/// The names that a client has set for itself.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// CLIENT SETNAME.
    pub name: String,
    /// CLIENT SETINFO LIB-NAME.
    pub library: String,
    /// CLIENT SETINFO LIB-VER.
    pub library_version: String,
    /// CLIENT CAPA REDIRECT.
    pub follows_redirects: bool,
}

/// The part of a session that other threads may read.
pub struct Client {
    /// Unique and increasing, from 1.
    pub id: u64,
    /// The connection's addresses and transport.
    pub peer: Peer,
    /// When the client connected, by [`steady_ms`], like all times here.
    pub created_ms: u64,
    pub identity: Mutex<Identity>,
    /// The user that the client is logged in as.
    pub account: ArcSwap<Account>,
    /// What it has logged in with. Locked while `account` changes.
    pub credential: Mutex<Credential>,
    /// The command that has turned the connection into an export or a replica's stream.
    pub transfer: OnceLock<&'static table::CommandEntry>,
    /// The client uses the Sentinel port, where there are no users.
    pub is_sentinel: AtomicBool,
    pub last_ms: AtomicU64,
    pub db: AtomicU16,
    pub protocol: AtomicU8,
    pub no_evict: AtomicBool,
    pub no_timeout: AtomicBool,
    /// It follows this node with PSYNC.
    pub is_replica: AtomicBool,
    pub no_touch: AtomicBool,
    pub is_readonly: AtomicBool,
    /// The client uses the Redis Cluster port.
    pub is_cluster_mode: AtomicBool,
    /// The slots of its shard channels may have left this node's group.
    pub has_stale_slots: AtomicBool,
    /// A subscription has been refused because its group could not be reached.
    pub awaits_group: AtomicBool,
    /// The client's command is waiting for the end of a CLIENT PAUSE.
    pub postponed: AtomicBool,
    /// The client has run MONITOR.
    pub monitor: AtomicBool,
    pub replays: AtomicBool,
    /// Index of the last command plus one; 0 before the first.
    pub command: AtomicUsize,
    pub buffered: AtomicUsize,
    pub allocated: AtomicUsize,
    /// Bytes of input that the transport has read ahead.
    pub queued: AtomicUsize,
    pub killed: AtomicBool,
    /// The client is disconnected for the size of its output, or of its input.
    pub overflowed: AtomicBool,
    input_overflowed: AtomicBool,
    /// Number of keys that it watches on this node.
    watched_keys: AtomicUsize,
    /// The registry's counts, once it is registered, and which of them include it.
    counts: OnceLock<Arc<Counts>>,
    subscriber: Membership,
    watcher: Membership,
    /// See [`Client::abandon`].
    abandoned: AtomicBool,
    /// Asks whether the process that holds the session has ended. Others can learn of that before
    /// the session is closed.
    pub has_ended: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    pub cancellation: cancellation::Cancellation,
    /// Set while its connection is closed, and its writes have yet to run.
    pub orphan: Mutex<Weak<orphans::Orphan>>,
    /// See [`Client::note_draining`].
    draining: AtomicBool,
    /// See [`Client::revoke`].
    forwarding: AtomicU8,
    /// The client is blocked on a key.
    blocked: AtomicBool,
    /// Number of commands queued for EXEC; -1 outside MULTI.
    pub multi: AtomicI64,
    /// Memory of the queued commands, in bytes.
    pub multi_bytes: AtomicUsize,
    /// Memory of the client's watched keys, channels and tracking prefixes, in bytes.
    pub registration_bytes: AtomicUsize,
    /// Number of subscribed channels, patterns and shard channels.
    pub subscriptions: [AtomicUsize; 3],
    /// Undelivered messages.
    mailbox: Mailbox,
    /// Bytes of replies that the transport has not been able to send yet.
    pub unsent: AtomicUsize,
    /// The peak of `unsent` since it was last 0, because a long reply is freed only as a whole.
    pub reply_bytes: AtomicUsize,
    /// What the application holds for an HTTP client: request bodies, and the response so far.
    pub body_bytes: AtomicUsize,
    /// The parts of large replies that have arrived from other nodes, and wait for the rest.
    pub relayed_bytes: AtomicUsize,
    pub collected: Mutex<Charge>,
    /// It has been granted memory for a command that it has yet to complete.
    pub is_uploading: AtomicBool,
    /// Its buffers in the memory account.
    pub charge: Mutex<Charge>,
    /// Since when `unsent` has exceeded the soft limit, in milliseconds; 0 while it does not.
    slow_since_ms: AtomicU64,
    /// When a streamed reply last advanced, in milliseconds; 0 outside such a reply.
    streamed_ms: AtomicU64,
    tracking: Mode,
}

impl Holder for Client {
    fn release_registered(&self, commit: Commit) -> bool {
        self.mailbox.release_registered(commit)
    }
}

impl Client {
    pub fn new(id: u64, peer: Peer, now_ms: u64, protocol: u8, account: &Arc<Account>) -> Client {
        Client {
            id,
            peer,
            created_ms: now_ms,
            identity: Mutex::default(),
            account: ArcSwap::from(Arc::clone(account)),
            credential: Mutex::default(),
            transfer: OnceLock::new(),
            is_sentinel: AtomicBool::new(false),
            last_ms: AtomicU64::new(now_ms),
            db: AtomicU16::new(0),
            protocol: AtomicU8::new(protocol),
            no_evict: AtomicBool::new(false),
            no_timeout: AtomicBool::new(false),
            is_replica: AtomicBool::new(false),
            no_touch: AtomicBool::new(false),
            is_readonly: AtomicBool::new(false),
            is_cluster_mode: AtomicBool::new(false),
            has_stale_slots: AtomicBool::new(false),
            awaits_group: AtomicBool::new(false),
            postponed: AtomicBool::new(false),
            monitor: AtomicBool::new(false),
            replays: AtomicBool::new(false),
            command: AtomicUsize::new(0),
            buffered: AtomicUsize::new(0),
            allocated: AtomicUsize::new(0),
            queued: AtomicUsize::new(0),
            killed: AtomicBool::new(false),
            overflowed: AtomicBool::new(false),
            input_overflowed: AtomicBool::new(false),
            watched_keys: AtomicUsize::new(0),
            counts: OnceLock::new(),
            subscriber: Membership::default(),
            watcher: Membership::default(),
            orphan: Mutex::default(),
            abandoned: AtomicBool::new(false),
            has_ended: OnceLock::new(),
            cancellation: Default::default(),
            draining: AtomicBool::new(false),
            forwarding: AtomicU8::new(0),
            blocked: AtomicBool::new(false),
            multi: AtomicI64::new(-1),
            multi_bytes: AtomicUsize::new(0),
            registration_bytes: AtomicUsize::new(0),
            subscriptions: Default::default(),
            mailbox: Mailbox::default(),
            unsent: AtomicUsize::new(0),
            reply_bytes: AtomicUsize::new(0),
            body_bytes: AtomicUsize::new(0),
            relayed_bytes: AtomicUsize::new(0),
            collected: Mutex::new(Charge::new(Purpose::Replies)),
            is_uploading: AtomicBool::new(false),
            charge: Mutex::new(Charge::new(Purpose::Clients)),
            slow_since_ms: AtomicU64::new(0),
            streamed_ms: AtomicU64::new(0),
            tracking: Mode::default(),
        }
    }

    /// Marks the client as killed: it executes nothing more.
    pub fn kill(&self) {
        self.killed.store(true, SeqCst);
    }

    /// Kills the client and notifies its transport to close the connection.
    pub fn dismiss(&self) {
        self.kill();
        self.draining.store(false, Relaxed);
        self.mailbox.notify(MailEvent::Dismissed);
    }

    /// Undelivered messages.
    #[inline]
    pub fn mailbox(&self) -> &Mailbox {
        &self.mailbox
    }

    /// The client's tracking mode.
    #[inline]
    pub fn tracking(&self) -> &Mode {
        &self.tracking
    }

    /// The id of the client that receives the invalidations instead: 0 for none, -1 if tracking is
    /// off.
    pub fn redirect(&self) -> i64 {
        if self.tracking.is_on() { self.tracking.redirect() as i64 } else { -1 }
    }

    /// See [`User::observes_database`](crate::acl::User::observes_database).
    pub fn observes_database(&self, command: &str, db: u16) -> bool {
        let account = self.account.load();
        account.is_unrestricted() || account.user().observes_database(command, db)
    }

    /// Whether the client uses RESP3.
    pub(crate) fn is_resp3(&self) -> bool {
        self.protocol.load(Relaxed) == 3
    }

    /// Queues a message for the client, or disconnects it if that exceeds the output limit.
    pub fn deliver(
        self: &Arc<Client>,
        message: &impl Message,
        hold: Option<Hold<'_>>,
        limit: OutputLimit,
        now_ms: impl Fn() -> u64,
    ) {
        // The new message counts, because a client that has stalled holds it outside the mailbox.
        let (backlog, more) = (self.mailbox.bytes(), message.bytes().len());
        if backlog + more >= MIN_WATCHED_BACKLOG_BYTES && self.is_out_of_memory(backlog, more) {
            return self.drop_backlog(backlog + more);
        }
        match self.mailbox.put(message, hold, limit, now_ms) {
            PutOutcome::Accepted => {}
            PutOutcome::Doubled(bytes) => {
                if self.is_out_of_memory(0, bytes) {
                    self.drop_backlog(backlog + more);
                }
            }
            PutOutcome::Held => {
                hold.into_iter().for_each(|hold| hold.register(Arc::clone(self) as _))
            }
            PutOutcome::Overflow => self.overflow(),
        }
    }

    /// Whether the process has no memory for `more` bytes of messages behind this backlog. Messages
    /// are shared among subscribers, so only a measurement can tell.
    #[cold]
    fn is_out_of_memory(&self, backlog: usize, more: usize) -> bool {
        let position = backlog.wrapping_add((self.id as usize).wrapping_mul(CHECK_OFFSET_BYTES));
        let steps = (position % MIN_WATCHED_BACKLOG_BYTES + more) / MIN_WATCHED_BACKLOG_BYTES;
        steps > 0 && self.charge.lock().note_shared((steps * MIN_WATCHED_BACKLOG_BYTES) as u64)
    }

    /// Disconnects the client, and frees its messages before the next one is published.
    #[cold]
    fn drop_backlog(&self, backlog: usize) {
        self.mailbox.close();
        self.log_disconnect(&format!(
            "the machine or container is out of memory, and this client has not read {backlog} \
             bytes of messages"
        ));
        self.overflowed.store(true, Relaxed);
        self.overflow();
    }

    /// Disconnects the client for exceeding its output limit.
    pub fn overflow(&self) {
        self.kill();
        if !self.overflowed.swap(true, Relaxed) {
            self.log_disconnect("its pending output exceeds client-output-buffer-limit");
        }
        self.mailbox.notify(MailEvent::Overflow);
    }

    /// Records that the client is disconnected for exceeding `client-query-buffer-limit`.
    pub fn note_input_overflow(&self) {
        self.input_overflowed.store(true, Relaxed);
    }

    /// Logs why the server disconnects the client.
    pub fn log_disconnect(&self, reason: &str) {
        log::warn!("disconnecting client id={} addr={}: {reason}", self.id, self.address());
    }

    /// Whether unsent output has exceeded the soft limit for too long. Must be called periodically.
    pub fn is_too_slow(&self, limit: OutputLimit, now_ms: u64) -> bool {
        let unsent = self.unsent.load(Relaxed);
        if !limit.is_over_soft(unsent) {
            self.slow_since_ms.store(0, Relaxed);
            return false;
        }
        let since = match self.slow_since_ms.load(Relaxed) {
            0 => now_ms,
            since => since,
        };
        self.slow_since_ms.store(since, Relaxed);
        limit.is_exceeded(unsent, Some(since), now_ms)
    }

    /// Whether the client has any subscription.
    pub fn is_subscriber(&self) -> bool {
        self.subscriptions.iter().any(|count| count.load(Relaxed) > 0)
    }

    /// Records whether the client is blocked on a key.
    pub fn set_blocked(&self, blocked: bool) {
        self.blocked.store(blocked, Relaxed);
    }

    /// Whether the client has been killed.
    #[inline]
    pub fn is_killed(&self) -> bool {
        self.killed.load(SeqCst)
    }

    /// Whether the client is alive, or is still sending its last replies.
    pub fn is_listed(&self) -> bool {
        !self.is_killed() || self.draining.load(Relaxed)
    }

    /// The address as CLIENT LIST shows it and CLIENT KILL takes it.
    pub fn address(&self) -> String {
        shown(&self.peer.address, self.peer.transport)
    }

    /// The server's address, in the same format.
    pub fn local(&self) -> String {
        shown(&self.peer.local, self.peer.transport)
    }

    /// Whether the client's command is blocked or paused.
    pub fn is_blocked(&self) -> bool {
        self.blocked.load(Relaxed) || self.postponed.load(Relaxed)
    }

    /// Whether the client is expected to send nothing: it is blocked, a subscriber or a monitor.
    pub fn is_waiting(&self) -> bool {
        self.is_blocked() || self.monitor.load(Relaxed) || self.is_subscriber()
    }

    /// The client's memory in bytes, excluding the arguments of a running command.
    pub fn memory(&self) -> usize {
        let buffers = self.input_bytes() + self.output_bytes();
        let kept = self.multi_bytes.load(Relaxed) + self.registration_bytes.load(Relaxed);
        // Relayed parts are copied once more when they are joined.
        size_of::<Client>() + buffers + kept + 2 * self.relayed_bytes.load(Relaxed)
    }

    /// Memory of the input buffers, in bytes.
    pub fn input_bytes(&self) -> usize {
        self.allocated.load(Relaxed) + self.queued.load(Relaxed)
    }

    /// Memory of pending messages and large replies, in bytes.
    pub fn output_bytes(&self) -> usize {
        self.mailbox.bytes() + self.unsent.load(Relaxed)
    }

    /// The flags of CLIENT LIST.
    pub fn flags(&self) -> String {
        let mut flags = String::new();
        if self.monitor.load(Relaxed) {
            flags.push('O');
        }
        if self.is_replica.load(Relaxed) {
            flags.push('S');
        }
        if self.is_subscriber() {
            flags.push('P');
        }
        if self.multi.load(Relaxed) >= 0 {
            flags.push('x');
        }
        if self.is_blocked() {
            flags.push('b');
        }
        if self.tracking.is_on() {
            flags.push('t');
        }
        if self.tracking.is_broken() {
            flags.push('R');
        }
        if self.tracking.is_broadcast() {
            flags.push('B');
        }
        if self.peer.transport == Transport::Unix {
            flags.push('U');
        }
        if self.is_readonly.load(Relaxed) {
            flags.push('r');
        }
        if self.no_evict.load(Relaxed) {
            flags.push('e');
        }
        if self.no_touch.load(Relaxed) {
            flags.push('T');
        }
        if self.replays.load(Relaxed) {
            flags.push('I');
        }
        if flags.is_empty() {
            flags.push('N');
        }
        flags
    }

    /// One line of CLIENT LIST, without its line end: the fields of Redis 7.4 in their order.
    ///
    /// The transport owns the socket and the replies, so `fd` is -1 and the reply buffers are
    /// reported as empty. Pending output consists of a subscriber's messages and a large reply.
    /// `running` is the client's current command, or empty.
    pub fn describe(
        &self,
        line: &mut String,
        now_ms: u64,
        running: Args<'_>,
        version: RedisVersion,
    ) {
        let arguments: usize = running.iter().map(|arg| arg.len()).sum();
        let identity = self.identity.lock().clone();
        let seconds = |since: u64| now_ms.saturating_sub(since) / 1000;
        let buffered = self.query_bytes() + wire_len(running);
        let allocated = self.input_bytes();
        let multi_bytes = self.multi_bytes.load(Relaxed);
        let replies = usize::from(self.unsent.load(Relaxed) > 0);
        let command = match self.command.load(Relaxed) {
            0 => "NULL",
            index => &table::entries()[index - 1].full_name,
        };
        // Older clients refuse fields that they do not know.
        let watch = match version {
            RedisVersion::V7_0 => String::new(),
            _ => format!(" watch={}", self.watched_keys.load(Relaxed)),
        };
        // Writing to a String cannot fail.
        let _ = write!(
            line,
            "id={} addr={} laddr={} fd=-1 name={} age={} idle={} flags={} db={} sub={} psub={} ssub={} \
             multi={}{watch} qbuf={} qbuf-free={} argv-mem={} multi-mem={} rbs=0 rbp=0 obl=0 \
             oll={} omem={} tot-mem={} events=r cmd={} user={} redir={} resp={} \
             lib-name={} lib-ver={}",
            self.id,
            self.address(),
            self.local(),
            identity.name,
            seconds(self.created_ms),
            seconds(self.last_ms.load(Relaxed)),
            self.flags(),
            self.db.load(Relaxed),
            self.subscriptions[0].load(Relaxed),
            self.subscriptions[1].load(Relaxed),
            self.subscriptions[2].load(Relaxed),
            self.multi.load(Relaxed),
            buffered,
            allocated.saturating_sub(buffered),
            arguments,
            multi_bytes,
            self.mailbox.len() + replies,
            self.output_bytes(),
            self.memory() + arguments,
            command,
            String::from_utf8_lossy(self.account.load().name()),
            self.redirect(),
            self.protocol.load(Relaxed),
            identity.library,
            identity.library_version,
        );
        // Some clients of Redis refuse unknown fields. Only those of Valkey declare this.
        if identity.follows_redirects {
            line.push_str(" capa=r");
        }
    }

    /// Records that the client has sent or read something, so it is not idle.
    pub fn note_activity(&self) {
        self.last_ms.store(steady_ms(), Relaxed);
    }

    /// Records that the peer closed the connection while a command was waiting. A popped element
    /// could be lost, so no blocking command is served for this client from now on.
    pub fn abandon(&self) {
        self.abandoned.store(true, Relaxed);
    }

    /// Whether a blocking command must not take anything for this client.
    #[inline]
    pub fn is_abandoned(&self) -> bool {
        self.abandoned.load(Relaxed)
            || self.is_killed()
            || self.has_ended.get().is_some_and(|has_ended| has_ended())
    }

    /// Records that the connection stays open only to send its last replies. Until then the client
    /// is listed, can be killed, and is subject to the limits.
    pub fn note_draining(&self) {
        self.draining.store(true, Relaxed);
    }

    /// Bytes of input that have been read and not executed.
    pub fn query_bytes(&self) -> usize {
        self.buffered.load(Relaxed) + self.queued.load(Relaxed)
    }

    /// See [`IMPORTER_NAME`].
    pub fn is_importer(&self) -> bool {
        self.identity.lock().name == IMPORTER_NAME
    }

    pub fn receives_messages(&self) -> bool {
        self.is_subscriber() || self.monitor.load(Relaxed)
    }
}

/// The size of a command in RESP encoding, in bytes.
fn wire_len(args: Args<'_>) -> usize {
    let head = |number: usize| number.to_string().len() + 3;
    let arg = |arg: &&[u8]| head(arg.len()) + arg.len() + 2;
    if args.is_empty() { 0 } else { head(args.len()) + args.iter().map(arg).sum::<usize>() }
}

fn shown(address: &str, transport: Transport) -> String {
    match transport {
        Transport::Tcp => address.to_owned(),
        Transport::Unix | Transport::Embedded => format!("{address}:0"),
    }
}

/// All connected clients by id, which is their connection order.
#[derive(Default)]
pub struct Clients {
    registered: Mutex<Registered>,
    last_id: AtomicU64,
    /// Bytes by which buffers have grown since `maxmemory-clients` was last checked.
    pub growth: AtomicUsize,
    /// Clients that have been disconnected for the size of their input, and of their output.
    pub input_overflows: AtomicU64,
    pub output_overflows: AtomicU64,
    pub counts: Arc<Counts>,
    pub intake: Arc<intake::Intake>,
    pub orphans: orphans::Orphans,
}

#[derive(Default)]
struct Registered {
    by_id: BTreeMap<u64, Arc<Client>>,
    /// Number of clients other than those of the embedded API.
    sockets: usize,
}

impl Clients {
    /// The next client's id.
    pub fn next_id(&self) -> u64 {
        self.last_id.fetch_add(1, Relaxed) + 1
    }

    /// Adds a client unless `limit` sockets are connected already.
    pub fn add(&self, client: &Arc<Client>, limit: usize) -> bool {
        let mut registered = self.registered.lock();
        if client.peer.transport != Transport::Embedded {
            if registered.sockets >= limit {
                return false;
            }
            registered.sockets += 1;
        }
        client.counts.get_or_init(|| Arc::clone(&self.counts));
        registered.by_id.insert(client.id, Arc::clone(client));
        true
    }

    /// Unregisters a client.
    pub fn remove(&self, id: u64) {
        let mut registered = self.registered.lock();
        let Some(client) = registered.by_id.remove(&id) else { return };
        client.set_watched_keys(0);
        self.input_overflows.fetch_add(client.input_overflowed.load(Relaxed).into(), Relaxed);
        self.output_overflows.fetch_add(client.overflowed.load(Relaxed).into(), Relaxed);
        if client.peer.transport != Transport::Embedded {
            registered.sockets -= 1;
        }
    }

    /// Resets the counts of disconnections (CONFIG RESETSTAT).
    pub fn reset_statistics(&self) {
        self.input_overflows.store(0, Relaxed);
        self.output_overflows.store(0, Relaxed);
    }

    /// Number of connected sockets.
    pub fn connected(&self) -> usize {
        self.registered.lock().sockets
    }

    /// The client with this id.
    pub fn get(&self, id: u64) -> Option<Arc<Client>> {
        self.registered.lock().by_id.get(&id).cloned()
    }

    /// All clients that have not been killed, in connection order.
    pub fn list(&self) -> Vec<Arc<Client>> {
        let registered = self.registered.lock();
        registered.by_id.values().filter(|c| c.is_listed()).cloned().collect()
    }
}

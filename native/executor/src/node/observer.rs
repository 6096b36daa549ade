//! Receives the engine's key changes and passes them on to clients.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use ferric_commands::field_expiry::FieldExpiry;
use ferric_commands::field_expiry::scan::Layout;
use ferric_commands::notifications::{Class, EventFilter, Events, Reporter};
use ferric_engine::{Access, Change, Changed, Lsn, Observer};
use ferric_runtime::sim::probe;
use ferric_runtime::time;

use crate::base::clock::steady_ms;
use crate::node::features::Observers;
use crate::node::gate::Gates;
use crate::state::blocked::Blocked;
use crate::state::clients::Clients;
use crate::state::clients::pause::Pause;
use crate::state::config::Config;
use crate::state::forward::mesh::Mesh;
use crate::state::groups::{Groups, stored};
use crate::state::pubsub::PubSub;
use crate::state::tracking::{Sending, Tracking, Written};
use crate::state::transactions::watches::Watches;
use crate::state::uncommitted::Hold;

/// The time that one call of the engine's periodic task may spend on expired hash fields.
const FIELD_EXPIRY_TIME: Duration = Duration::from_millis(25);
/// The same for finding the hashes whose fields expire.
const FIELD_SCAN_TIME: Duration = Duration::from_millis(10);

/// Notifies watching, blocked, tracking and subscribed clients of the engine's changes.
#[derive(Clone)]
pub struct KeyspaceObserver {
    pub config: Arc<Config>,
    pub clients: Arc<Clients>,
    pub watches: Arc<Watches>,
    pub blocked: Arc<Blocked>,
    pub pubsub: Arc<PubSub>,
    pub tracking: Arc<Tracking>,
    pub mesh: Arc<Mesh>,
    pub gates: Gates,
    pub groups: Arc<Groups>,
    pub pause: Arc<Pause>,
    pub field_expiry: Arc<FieldExpiry>,
    /// Each opening of the store has its own.
    pub(crate) features: Observers,
    /// The engine's periodic task has passed its gate, and has yet to report that change.
    pub is_writing: Arc<AtomicBool>,
}

impl KeyspaceObserver {
    pub fn new(config: Config) -> KeyspaceObserver {
        let (clients, mesh) = Default::default();
        KeyspaceObserver {
            config: Arc::new(config),
            tracking: Arc::new(Tracking::new(&clients, &mesh)),
            clients,
            watches: Arc::default(),
            blocked: Arc::default(),
            pubsub: Arc::new(PubSub::new(&mesh)),
            mesh,
            gates: Gates::default(),
            groups: Arc::default(),
            pause: Arc::default(),
            field_expiry: Arc::default(),
            features: Observers::default(),
            is_writing: Arc::default(),
        }
    }

    /// Removes expired hash fields in the background, and then evicts keys if the data exceeds
    /// `maxmemory` or a feature needs room.
    pub(crate) fn expire_and_evict(&self, access: &mut Access<'_>, layout: Layout) {
        let began = time::now();
        while self.gates.serves()
            && self.field_expiry.scan_some(access, layout)
            && time::since(began) < FIELD_SCAN_TIME
        {}
        // The pause of a move waits for the holders of routes, and so for these events.
        let _routes = self.shares_expiry().then(|| self.groups.routes.load_full());
        if self.announces_writes() {
            access.hide_writes();
        }
        let pause = Arc::clone(&self.pause);
        let is_writing = Arc::clone(&self.is_writing);
        // Not for the whole round, or a pause would wait for the disk and for scripts' keys.
        access.set_gate(Some(Box::new(move || {
            is_writing.store(true, SeqCst);
            let is_open = !pause.is_in_effect(steady_ms());
            probe::delay("after the background gate");
            is_open
        })));
        let reporter = BackgroundReporter(self);
        let events = Events::reported_to(self.config.events(), &reporter);
        let began = time::now();
        while self.gates.serves()
            && self.field_expiry.remove_overdue(access, layout.shards, &events)
            && time::since(began) < FIELD_EXPIRY_TIME
        {}
        self.config.eviction().in_background(access, &events);
        if self.gates.serves() {
            self.features.iter().for_each(|it| it.make_room(access, &self.config, &events));
        }
    }

    /// Whether a background write may take effect although a pause has begun.
    pub(crate) fn writes_in_background(&self) -> bool {
        self.is_writing.load(SeqCst)
    }

    /// Whether any client may be interested in a change.
    #[inline]
    fn is_observed(&self) -> bool {
        self.config.events().are_any()
            || self.watches.are_any()
            || self.blocked.len() > 0
            || self.tracking.is_wanted()
    }

    /// [`Observer::changed`] while a feature is active, and for a hash's last fields.
    #[inline(never)]
    fn pass_on_and_report(&self, space: u16, key: &[u8], change: Change) -> bool {
        if change == Change::Emptied {
            self.field_expiry.note_emptied(space, key);
        }
        if self.features.are_active() {
            self.features.iter().for_each(|it| it.changed(space, key));
        }
        self.is_observed() && self.report(space, key, change)
    }

    /// See [`Observer::changed`]. Not inlined, so that an unobserved write saves no registers.
    #[inline(never)]
    fn report(&self, space: u16, key: &[u8], change: Change) -> bool {
        let is_published = has_event(self.config.events(), change);
        if change == Change::Tended {
            return self.blocked.waits_for(space, key);
        }
        // A watch checks its key for expiry, so it needs no notification.
        if !matches!(change, Change::Expired | Change::Emptied) {
            self.watches.changed(space, key, change);
        }
        is_published || self.blocked.waits_for(space, key) || self.tracking.concerns(key)
    }

    /// Whether any write may cause a message.
    #[inline]
    pub(crate) fn announces_writes(&self) -> bool {
        self.config.events().are_any() || self.tracking.is_wanted()
    }

    /// Sends the events and invalidations for changes that the client with this ID has made, if any
    /// has. Their keys must still be locked.
    pub(crate) fn announce(
        &self,
        events: &Events<'_>,
        changed: &[Changed],
        client: Option<u64>,
        hold: Option<Hold<'_>>,
    ) {
        probe::delay("before a report");
        let sending = Sending { hold, ..Sending::now(&self.config) };
        let mut publisher = self.pubsub.publisher();
        events.send(changed, &mut |post| {
            if client.is_some() || !self.groups.hides(post) {
                publisher.publish(post, hold, sending.limit, || sending.now_ms);
            }
        });
        let known = events.take_known();
        let read = changed.iter().filter(|changed| changed.change != Change::Tended);
        let written = read.map(|Changed { space, key, change, .. }| Written {
            key,
            db: Some(*space),
            by: client.filter(|_| !matches!(change, Change::Expired | Change::Emptied)),
            known: known.contains(key),
        });
        self.tracking.invalidate(&written.collect::<Vec<_>>(), sending);
        if events.take_rearranged() {
            self.tracking.invalidate_all(sending);
        }
        drop(publisher);
        if client.is_none() {
            changed.iter().for_each(|gone| self.blocked.gone(gone.space, &gone.key));
        }
    }

    /// Notifies clients of key changes in the background.
    fn notify(&self, events: &Events<'_>, changed: &[Changed]) {
        // Every replica drops expired keys, but only the leader notifies clients.
        if self.gates.serves() {
            self.announce(events, changed, None, None);
        }
    }
}

impl Reporter for KeyspaceObserver {
    fn report(&self, access: &mut Access<'_>, events: &Events<'_>) {
        self.notify(events, &access.take_changed());
    }
}

/// Reports the changes of the periodic task, and lets fences pass after each.
struct BackgroundReporter<'o>(&'o KeyspaceObserver);

impl Reporter for BackgroundReporter<'_> {
    fn report(&self, access: &mut Access<'_>, events: &Events<'_>) {
        Reporter::report(self.0, access, events);
    }

    fn end_change(&self) {
        self.0.is_writing.store(false, SeqCst);
    }
}

/// A write-back after the last report may have passed the gate too.
impl Drop for BackgroundReporter<'_> {
    fn drop(&mut self) {
        self.end_change();
    }
}

impl Observer for KeyspaceObserver {
    fn changed(&self, space: u16, key: &[u8], change: Change) -> bool {
        if self.features.are_active() || change == Change::Emptied {
            return self.pass_on_and_report(space, key, change);
        }
        self.is_observed() && self.report(space, key, change)
    }

    fn announced(&self, space: u16, key: &[u8]) {
        self.features.iter().for_each(|it| it.announced(space, key));
    }

    fn replicated(&self, space: u16, key: &[u8]) {
        self.features.iter().for_each(|it| it.replicated(space, key));
    }

    fn rearranged(&self, after: &[Option<u16>], has_key: &dyn Fn(u16, &[u8]) -> bool) {
        self.watches.rearranged(after, has_key);
        self.blocked.rearranged(after, has_key);
        self.features.iter().for_each(|it| it.rearranged(after));
        if (0..).zip(after).any(|(space, before)| before.is_some_and(|before| before != space)) {
            self.field_expiry.request_scan();
        }
    }

    fn follows_expiry(&self, change: Change) -> bool {
        has_event(self.config.events(), change)
            || self.tracking.is_wanted()
            || change == Change::Emptied && self.field_expiry.is_used()
    }

    fn can_report(&self) -> bool {
        self.gates.serves()
    }

    fn needs_log_from(&self, access: &mut Access<'_>) -> Option<Lsn> {
        let needs = self.features.iter().filter_map(|it| it.needs_log_from(access, &self.config));
        needs.min().into_iter().chain(stored::held_log(access)).min()
    }

    fn repeats_log(&self) -> bool {
        self.config.tunables().serves_replicas()
    }

    fn is_mirrored(&self, key: &[u8]) -> bool {
        self.groups.is_incoming(key)
    }

    fn shares_expiry(&self) -> bool {
        self.groups.shares_expiry(self.config.events())
    }

    fn postpones_expiry(&self, key: &[u8]) -> bool {
        self.groups.postpones_expiry(self.config.events(), key)
    }

    fn closing(&self) {
        self.features.iter().for_each(|it| it.closing());
    }

    fn expired(&self, keys: Vec<Changed>) {
        self.notify(&Events::new(self.config.events()), &keys);
    }
}

/// Whether keyspace events are enabled for a kind of change that the engine reports.
#[inline]
fn has_event(events: &EventFilter, change: Change) -> bool {
    match change {
        Change::Created => events.has(Class::New),
        Change::Updated | Change::Tended | Change::Deleted => false,
        Change::Expired => events.has(Class::Expired),
        Change::Emptied => events.has(Class::Hash) || events.has(Class::Generic),
    }
}

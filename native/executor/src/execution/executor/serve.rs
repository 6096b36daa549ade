//! Runs the commands of clients that are blocked on a key which has just changed.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};

use ferric_commands::slot::shard_of;
use ferric_engine::{Changed, ReadError, Role};
use ferric_resp::{Encoder, Protocol};
use ferric_runtime::sim::probe;
use ferric_values::Kind;

use super::batch::Batch;
use super::restart::is_data_command;
use crate::base::clock::steady_ms;
use crate::base::errors::OwnError;
use crate::execution::nested::nested;
use crate::execution::run::ExecutionEnv;
use crate::node::context::{Fault, Invocation};
use crate::node::server::Node;
use crate::node::session::Session;
use crate::state::acl::CallOrigin;
use crate::state::blocked::{Ready, Waiter, WakeReason};
use crate::state::clients::Transport;

/// The result of trying to serve one waiter.
enum Served {
    Ended(WakeReason),
    /// The client stays blocked.
    StillBlocked,
}

impl Batch<'_> {
    #[cold]
    pub(super) fn unlock_unless_reporting(&mut self) {
        if self.events.is_empty() && !self.access.has_unreported() {
            self.access.keep_locked(false);
        }
    }

    /// Publishes the command's changes, and serves the clients blocked on the changed keys.
    #[cold]
    pub(super) fn propagate_changes(&mut self) {
        let mut keys = VecDeque::new();
        self.notify(self.session.id(), None, &mut keys);
        self.session.running.thaw_subscriptions();
        self.server.node.blocked.take_changed(|db, key| keys.push_back(self.ready(db, key)));
        self.serve(keys);
    }

    /// Sends the keyspace events and invalidations of this client's command, which still has its
    /// locks. Adds the changed keys for which clients wait, except those that are being served.
    fn notify(&mut self, client: u64, serving: Option<&Ready>, keys: &mut VecDeque<Ready>) {
        let changed = self.access.take_changed();
        let Node { observer, blocked, .. } = &*self.server.node;
        // Sending takes global locks, and every command comes here while any client is blocked.
        if !self.events.is_empty() || !changed.is_empty() && observer.announces_writes() {
            let hold = self.server.hold_until(self.access.depends_on());
            self.has_held_messages |= hold.is_some();
            observer.announce(&self.events, &changed, Some(client), hold);
        }
        for Changed { space, key, .. } in changed {
            let mut served = serving.into_iter().chain(&self.session.ready_keys);
            if !served.any(|it| it.db == space && it.key == key) && blocked.waits_for(space, &key) {
                keys.push_back(self.ready(space, key));
            }
        }
    }

    fn ready(&self, db: u16, key: Box<[u8]>) -> Ready {
        let shard = shard_of(&key, self.server.shards());
        let promise = self.access.promise(&self.access.key(db, shard, &key));
        Ready { db, key, after: None, promise, destination: None }
    }

    /// Serves the clients blocked on these keys, in arrival order per key. Their commands reuse the
    /// locks of the last one if they can. Those are released at the end.
    pub(super) fn serve(&mut self, mut keys: VecDeque<Ready>) {
        if probe::is_broken("later commands overtake blocked clients") {
            self.access.keep_locked(false);
        }
        while let Some(ready) = keys.pop_front() {
            self.access.start(Role::Writer);
            self.access.set_has_priority(true);
            self.serve_key(ready, &mut keys);
            self.access.set_has_priority(false);
        }
        self.access.end_report();
    }

    fn serve_key(&mut self, ready: Ready, keys: &mut VecDeque<Ready>) {
        let blocked = &self.server.node.blocked;
        let mut next = Some(ready);
        while let Some((waiter, ready)) = next.and_then(|ready| blocked.claim_next(ready)) {
            let served = self.try_waiter(&waiter, &ready.key);
            self.notify(waiter.client.id, Some(&ready), keys);
            match served {
                Served::Ended(WakeReason::Again) => {
                    probe::mark("a key was handed to its waiter");
                    let destination =
                        waiter.destination().map(|it| self.ready(ready.db, it).promise);
                    next = waiter.hand_over(Ready { destination, ..ready });
                    continue;
                }
                Served::Ended(ending) => {
                    blocked.remove(&waiter);
                    keys.extend(waiter.finish(ending));
                }
                Served::StillBlocked => keys.extend(waiter.release()),
            }
            // An empty list or sorted set is deleted, which ends the loop. A stream or a time
            // series serves all its waiters.
            next = Some(ready.after(&waiter)).filter(|it| {
                matches!(waiter.kind, Kind::Stream | Kind::TimeSeries)
                    || !matches!(self.kind_of(it.db, &it.key), Ok(None))
            });
        }
    }

    /// The kind of a key's value.
    fn kind_of(&mut self, db: u16, name: &[u8]) -> Result<Option<Kind>, ReadError> {
        let shard = shard_of(name, self.server.shards());
        let key = self.access.key(db, shard, name);
        let value_info = self.access.value_info(&key)?;
        Ok(value_info.and_then(|value_info| Kind::of(value_info.meta.kind)))
    }

    fn try_waiter(&mut self, waiter: &Waiter, name: &[u8]) -> Served {
        match self.kind_of(waiter.db, name) {
            Ok(Some(_)) if probe::is_broken("a writer cannot read its waiter's key") => {
                return Served::Ended(WakeReason::Again);
            }
            Ok(kind) if kind == Some(waiter.kind) || waiter.waits_on_group() => {}
            Ok(_) => return Served::StillBlocked,
            Err(_) => return Served::Ended(WakeReason::Again),
        }
        let client = &waiter.client;
        if client.mailbox().bytes() > 0
            && waiter.protocol == Protocol::Resp3
            && client.peer.transport != Transport::Embedded
        {
            // Only its own call can put those messages ahead of the reply.
            return Served::Ended(WakeReason::Again);
        }
        if waiter.label.is_some() && client.is_killed() {
            // Its entry node may already have been told that the command has not run.
            return Served::Ended(WakeReason::Timeout);
        }
        let run = |batch: &mut Self| {
            // As for any command, a panic leaves consistent state.
            catch_unwind(AssertUnwindSafe(|| batch.run_waiter(waiter, name))).unwrap_or_else(|_| {
                batch.access.roll_back();
                Ok(OwnError::Internal.reply().into())
            })
        };
        match self.with_receipt(waiter.label, run) {
            Ok(reply) => {
                let wait = if self.waits() { self.access.depends_on() } else { 0 };
                Served::Ended(WakeReason::Reply(reply, wait))
            }
            Err(Fault::Blocked(left)) => {
                // The stream may now expire before the client's timer fires.
                let end = left.map(|left| steady_ms() + left);
                let is_early =
                    end.is_some_and(|end| waiter.alarm_ms().is_none_or(|alarm| end < alarm));
                if is_early { Served::Ended(WakeReason::Again) } else { Served::StillBlocked }
            }
            Err(_) => Served::Ended(WakeReason::Again),
        }
    }

    /// Runs a blocked client's command on its behalf, for the key `name`, and returns the reply.
    fn run_waiter(&mut self, waiter: &Waiter, name: &[u8]) -> Result<Vec<u8>, Fault> {
        let mut session = {
            let server = self.server;
            Session::on_behalf_of(server.clients(), &server.node.blocked, waiter, name)
        };
        let mut reply = Encoder::with_buffer(Vec::new(), waiter.protocol);
        reply.set_double_format(self.reply.double_format());
        let (entry, args) = (waiter.command.entry, waiter.command.args());
        // The user's rules may have changed since the command blocked.
        if let Err(text) = self.server.permit(&session, entry, &args, CallOrigin::Top) {
            reply.error_bytes(&text);
            return Ok(reply.into_inner());
        }
        let noted = self.events.len();
        if !is_data_command(entry) {
            self.access.keep_locked(false);
        }
        self.access.catch_up();
        let env = ExecutionEnv {
            access: &mut self.access,
            reply: &mut reply,
            lookups: &self.meter.lookups,
            events: &self.events,
            now_us: self.now_us,
            long: self.long,
            in_script: false,
            prepared: Default::default(),
        };
        let mut invocation = Invocation { server: self.server, session: &mut session, entry };
        if let Err(fault) = nested(&mut env.of(&mut invocation), entry, &args) {
            self.events.truncate(noted);
            return Err(fault);
        }
        Ok(reply.into_inner())
    }
}

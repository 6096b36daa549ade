//! Runs the commands of clients that are blocked on a key which has just changed.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};

use ferric_commands::table::{CommandEntry, Flag, Trait};
use ferric_engine::{Change, Changed, ReadError};
use ferric_resp::Encoder;
use ferric_values::Kind;

use super::batch::Batch;
use crate::base::clock::steady_ms;
use crate::base::errors::OwnError;
use crate::execution::nested::nested;
use crate::execution::run::ExecutionEnv;
use crate::node::context::{Fault, Invocation};
use crate::node::session::Session;
use crate::state::acl::CallOrigin;
use crate::state::blocked::{Waiter, WakeReason};
use crate::state::tracking::{Sending, Written};

/// Changed keys, with their databases.
type Ready = VecDeque<(u16, Box<[u8]>)>;

/// The result of trying to serve one waiter.
enum Served {
    Ended(WakeReason),
    /// The client stays blocked.
    StillBlocked,
}

impl Batch<'_> {
    /// Has a short write keep its locks until its events are sent, which orders those of each key.
    #[cold]
    pub(super) fn keep_for_events(&mut self, entry: &CommandEntry) {
        // Other commands may go on to wait for a shard by other means than the batch's access.
        let is_data_command =
            entry.command.handler.is_some() || entry.has(Flag::Blocking) && !entry.is(Trait::Wraps);
        if is_data_command && entry.has(Flag::Write) && !entry.command.keys.is_empty() {
            self.access.keep_until_reported();
        }
    }

    #[cold]
    pub(super) fn unlock_unless_reporting(&mut self) {
        if self.events.is_empty() && !self.access.has_changed() {
            self.access.keep_locked(false);
        }
    }

    /// Publishes the changes made by `client`, if any, and serves the clients blocked on the
    /// changed keys, in arrival order per key.
    #[cold]
    pub(super) fn propagate_changes(&mut self, client: Option<u64>) {
        let mut ready = self.notify(client);
        ready.extend(self.server.node.blocked.take_changed());
        while let Some((db, key)) = ready.pop_front() {
            self.serve_key(db, &key, &mut ready);
        }
    }

    /// Sends keyspace events and invalidations. Then releases the command's locks, and returns the
    /// changed keys that the observer asked for.
    fn notify(&mut self, client: Option<u64>) -> Ready {
        let changed = self.access.take_changed();
        // Sending takes global locks, and every command comes here while any client is blocked.
        if !self.events.is_empty()
            || !changed.is_empty()
                && (self.server.config().events().are_any() || self.server.tracking().is_wanted())
        {
            self.send_messages(client, &changed);
        }
        self.access.keep_locked(false);
        changed.into_iter().map(|changed| (changed.space, changed.key)).collect()
    }

    fn send_messages(&mut self, client: Option<u64>, changed: &[Changed]) {
        let limit = self.server.config().output_limits().pubsub();
        let hold = self.server.hold_until(self.access.depends_on());
        self.has_held_messages |= hold.is_some();
        let sending = Sending { limit, now_ms: steady_ms(), hold };
        self.events.send(changed, &mut |post| {
            if client.is_some() || !self.server.groups().hides(post) {
                self.server.pubsub().publish_after(post, hold, limit, || sending.now_ms);
            }
        });
        self.access.keep_locked(false);
        let known = self.events.take_known();
        let read = changed.iter().filter(|changed| changed.change != Change::Tended);
        let written = read.map(|Changed { key, change, .. }| Written {
            key,
            by: client.filter(|_| !matches!(change, Change::Expired | Change::Emptied)),
            known: known.contains(key),
        });
        let written: Vec<_> = written.collect();
        self.server.tracking().invalidate(&written, sending);
        if self.events.take_rearranged() {
            self.server.tracking().invalidate_all(sending);
        }
    }

    fn serve_key(&mut self, db: u16, name: &[u8], ready: &mut Ready) {
        let (server, mut last) = (self.server, None);
        while let Some(waiter) = server.node.blocked.next(db, name, last) {
            last = Some(waiter.ticket);
            if waiter.client.is_abandoned() || !waiter.claim() {
                continue;
            }
            loop {
                match self.try_waiter(&waiter, name) {
                    Served::Ended(ending) => {
                        ready.extend(self.notify(Some(waiter.client.id)));
                        server.node.blocked.remove(&waiter);
                        waiter.finish(ending);
                        break;
                    }
                    Served::StillBlocked if waiter.release() => break,
                    Served::StillBlocked => {}
                }
            }
            // An empty list or sorted set is deleted, which ends the loop. A stream serves all its
            // waiters.
            if matches!(self.kind_of(db, name), Ok(None)) && waiter.kind != Kind::Stream {
                break;
            }
        }
    }

    /// The kind of a key's value.
    fn kind_of(&mut self, db: u16, name: &[u8]) -> Result<Option<Kind>, ReadError> {
        let shard = ferric_commands::slot::shard_of(name, self.server.shards());
        let key = self.access.key(db, shard, name);
        let value_info = self.access.value_info(&key)?;
        Ok(value_info.and_then(|value_info| Kind::of(value_info.meta.kind)))
    }

    fn try_waiter(&mut self, waiter: &Waiter, name: &[u8]) -> Served {
        match self.kind_of(waiter.db, name) {
            Ok(kind) if kind == Some(waiter.kind) || waiter.waits_on_group() => {}
            Ok(_) => return Served::StillBlocked,
            Err(_) => return Served::Ended(WakeReason::Again),
        }
        // As for any command, a panic leaves consistent state.
        let run = catch_unwind(AssertUnwindSafe(|| self.run_waiter(waiter, name)));
        match run {
            Ok(Ok(reply)) => {
                let wait = if self.waits() { self.access.depends_on() } else { 0 };
                Served::Ended(WakeReason::Reply(reply, wait))
            }
            Ok(Err(Fault::Blocked(left))) => {
                // The stream may now expire before the client's timer fires.
                let end = left.map(|left| steady_ms() + left);
                let is_early =
                    end.is_some_and(|end| waiter.alarm_ms().is_none_or(|alarm| end < alarm));
                if is_early { Served::Ended(WakeReason::Again) } else { Served::StillBlocked }
            }
            Ok(Err(_)) => Served::Ended(WakeReason::Again),
            Err(_) => {
                self.access.roll_back();
                Served::Ended(WakeReason::Reply(OwnError::Internal.reply().into(), 0))
            }
        }
    }

    /// Runs a blocked client's command on its behalf, for the key `name`, and returns the reply.
    fn run_waiter(&mut self, waiter: &Waiter, name: &[u8]) -> Result<Vec<u8>, Fault> {
        let mut session = {
            let server = self.server;
            Session::on_behalf_of((server.clients(), &server.node.blocked), waiter, name)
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
        if !self.long && self.server.config().events().are_any() {
            self.keep_for_events(entry);
        }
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
            self.access.keep_locked(false);
            self.events.truncate(noted);
            return Err(fault);
        }
        Ok(reply.into_inner())
    }
}

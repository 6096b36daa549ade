//! Runs a command again at once, so that it takes its place among other threads' commands.
//! `store/access/order.rs` in the engine says when that is needed.

use ferric_commands::table::{CommandEntry, Flag, Trait};
use ferric_engine::{Restart, Role};
use ferric_runtime::sim::probe::is_broken;

use super::batch::Batch;
use crate::base::control::{Control, POLL_AGAIN};
use crate::execution::order::take_earlier_mail;
use crate::node::context::{Args, Fault, Outcome, Rerun};

/// After this many restarts a read takes its lock, which it then keeps for the next one.
const MAX_UNLOCKED_RESTARTS: u32 = 2;
/// A command that locks several times could be outdated each time. After this many restarts, its
/// clock advances without one.
const MAX_RESTARTS: u32 = 4;

/// Other commands may go on to wait for a shard by other means than the batch's access.
#[inline(always)]
pub(super) fn is_data_command(entry: &CommandEntry) -> bool {
    entry.command.handler.is_some()
        || entry.has(Flag::Blocking) && !entry.is(Trait::Wraps) && !entry.command.keys.is_empty()
}

impl Batch<'_> {
    /// Prepares the access for one run of a command.
    #[inline(always)]
    pub(super) fn start(&mut self, entry: &CommandEntry) {
        if is_data_command(entry) && self.leads {
            self.access.start(Role::Command);
            if self.session.takes_pushes() {
                self.access.stop_at_first_lock();
            }
        } else {
            self.access.start(Role::Client);
            self.access.catch_up();
        }
    }

    /// Follows up on [`Rerun::Contended`], and returns it if a lock has really timed out. The
    /// command's reply begins at `mark`.
    #[cold]
    pub(super) fn restart(
        &mut self,
        entry: &'static CommandEntry,
        args: Args<'_>,
        long: bool,
        mark: usize,
    ) -> (Outcome, Option<Control>) {
        let mut invoked = (Err(Fault::Rerun(Rerun::Contended)), None);
        for restarts in 0..=MAX_RESTARTS {
            match self.access.prepare_restart() {
                None => break,
                Some(Restart::Later) => {
                    return (Err(Fault::Rerun(Rerun::Paused)), Some(POLL_AGAIN));
                }
                Some(Restart::AtOnce) => {}
            }
            self.meter.lookups.forget();
            self.events.truncate(0);
            self.reply.truncate(mark);
            if self.access.has_its_place() && self.session.takes_pushes() {
                take_earlier_mail(self.server, self.session);
                // One of those messages may have ended the registration for this very read.
                if !is_broken("a read is not registered again") {
                    self.server.track(self.session.client(), entry, args, None);
                }
            }
            if is_data_command(entry) && self.leads && restarts >= MAX_UNLOCKED_RESTARTS {
                self.access.depend_on_clock();
                if restarts == MAX_RESTARTS {
                    self.access.set_role(Role::Writer);
                }
            }
            invoked = self.invoke(entry, args, long, None);
            if invoked.0 != Err(Fault::Rerun(Rerun::Contended)) {
                break;
            }
        }
        self.access.end_restart();
        invoked
    }

    /// Puts the messages that precede the last command ahead of its reply, which begins at `mark`.
    #[cold]
    pub(super) fn insert_earlier_mail(&mut self, mark: usize) {
        let Some(mail) = self.session.earlier_mail.take() else { return };
        self.unrepeatable += 1;
        self.served = self.served.max(mail.depends_on);
        self.reply.insert(mark, &mail.bytes);
    }
}

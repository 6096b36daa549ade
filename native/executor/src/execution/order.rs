//! Gives a transaction, and the reply to a client that also gets pushes, its place in the order of
//! messages.

use ferric_engine::Role;
use ferric_resp::Encoder;
use ferric_runtime::sim::probe::{self, is_broken};

use super::cold;
use crate::node::context::{Context, Fault, Invocation, Outcome, Rerun};
use crate::node::server::Server;
use crate::node::session::Session;

/// How often a transaction runs again because the number of its messages' receivers has changed.
/// From the first time on, only disconnections and other nodes' clients can change it.
const MAX_RECOUNTS: u8 = 3;

/// Sets the client's pending messages aside, to precede the running command's reply. Call it while
/// the command has its keys: all messages about their earlier changes are then queued, and no others.
#[cold]
pub(crate) fn take_earlier_mail(server: &Server, session: &mut Session) {
    let _turn = session.is_subscriber().then(|| server.pubsub().between_publishers());
    let mailbox = session.client().mailbox();
    if mailbox.bytes() == 0 || session.holds_mail() || is_broken("a reply overtakes messages") {
        return;
    }
    // On a full disk, a read must not wait for writes that it does not show.
    let is_stuck = server.engine().paused().is_some();
    let depends_on = if is_stuck { 0 } else { mailbox.release_early(server.commit()) };
    let mut messages = Encoder::with_buffer(Vec::new(), session.protocol());
    mailbox.take(&mut messages, usize::MAX);
    let mail = session.earlier_mail.get_or_insert_default();
    mail.bytes.extend_from_slice(messages.as_slice());
    mail.depends_on = mail.depends_on.max(depends_on);
}

/// To be called when a script, EXEC or ONCE has opened its transaction.
///
/// # Errors
/// A rerun on a worker.
#[inline]
pub fn opened(ctx: &mut Context<'_, '_>) -> Outcome {
    let Invocation { server, session, .. } = &mut *ctx.caller;
    if session.takes_pushes() {
        // Otherwise it could go on to read changes whose messages follow its reply.
        ctx.access.depend_on_all_keys();
        take_earlier_mail(server, session);
    }
    if session.running.recounts > 0 {
        session.running.frozen.get_or_insert_with(|| server.pubsub().freeze());
    }
    cold::limit_restarts(ctx)
}

/// Commits the open transaction. If it has messages, its shards stay locked until the executor has
/// sent them, so that they arrive in the order of the writes.
///
/// # Errors
/// The transaction has had no effect, and has to be rolled back.
#[inline]
pub fn commit(ctx: &mut Context<'_, '_>) -> Outcome {
    let server = ctx.caller.server;
    if !ctx.events.is_empty() || server.config().events().are_any() || server.tracking().is_wanted()
    {
        check_receivers(ctx)?;
        ctx.access.keep_until_reported();
    }
    ctx.access.set_role(Role::Writer);
    Ok(ctx.access.commit().inspect_err(|_| ctx.access.keep_locked(false))?)
}

/// Makes sure that the transaction's messages will reach as many clients as PUBLISH has counted.
#[cold]
fn check_receivers(ctx: &mut Context<'_, '_>) -> Outcome {
    let Invocation { server, session, .. } = &mut *ctx.caller;
    if session.running.recounts == MAX_RECOUNTS
        || session.is_changing_subscriptions()
        || is_broken("a script's receivers are not counted again")
    {
        return Ok(());
    }
    let running = &mut session.running;
    let is_unchanged = ctx.events.all_messages(|post, receivers| {
        running.frozen.get_or_insert_with(|| server.pubsub().freeze());
        server.pubsub().receivers(post) == receivers
    });
    if is_unchanged {
        return Ok(());
    }
    probe::mark("a transaction restarted for its receivers");
    running.recounts += 1;
    Err(Fault::Rerun(Rerun::Paused))
}

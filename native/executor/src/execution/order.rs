//! Gives a transaction, and the reply to a client that also gets pushes, its place in the order of
//! messages.

use ferric_engine::{Lsn, Role};
use ferric_resp::Encoder;
use ferric_runtime::sim::probe::{self, is_broken};

use super::cold;
use crate::node::context::{Context, Fault, Invocation, Outcome, Rerun};
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::pubsub::order::Channels;

/// How often a transaction runs again because the number of its messages' receivers has changed.
/// The first rerun freezes the channels of the previous run, and later ones all. From then on,
/// only disconnections and other nodes' clients can change it.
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
    let mut messages = Encoder::with_buffer(Vec::new(), session.protocol());
    let depends_on = write_mail(server, session, &mut messages, true);
    let mail = session.earlier_mail.get_or_insert_default();
    mail.bytes.extend_from_slice(messages.as_slice());
    mail.depends_on = mail.depends_on.max(depends_on);
}

/// Writes the client's pending messages ahead of the reply to a command that locks no keys.
pub fn take_all_mail(ctx: &mut Context<'_, '_>) {
    let Invocation { server, session, .. } = &mut *ctx.caller;
    if session.client().mailbox().bytes() > 0 {
        // After its last subscription, the client would mistake a message for a reply.
        let depends_on = write_mail(server, session, ctx.reply, session.is_subscriber());
        session.running.mail_depends_on = session.running.mail_depends_on.max(depends_on);
    }
}

/// Writes the pending messages, and returns the position that they wait for. On a full disk, a
/// reply must not wait for writes that it does not show, so their messages stay if `may_follow`.
fn write_mail(server: &Server, session: &Session, out: &mut Encoder, may_follow: bool) -> Lsn {
    let mailbox = session.client().mailbox();
    let leaves_held = may_follow && server.engine().paused().is_some();
    let depends_on = if leaves_held { 0 } else { mailbox.release_early(server.commit()) };
    mailbox.take(out, usize::MAX);
    depends_on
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
    if session.running.recounts > 0
        && let Some(freeze) = &mut session.running.freeze
    {
        freeze.begin();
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
    if !ctx.events.is_empty() || server.node.observer.announces_writes() {
        check_receivers(ctx)?;
        ctx.access.keep_until_reported();
    }
    ctx.access.set_role(Role::Writer);
    Ok(ctx.access.commit().inspect_err(|_| {
        ctx.access.keep_locked(false);
        cold::note_failure(ctx.access, ctx.caller.session);
    })?)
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
    let mut freeze = None;
    let is_unchanged = ctx.events.all_messages(|post, receivers| {
        freeze.get_or_insert_with(|| server.pubsub().prepare_freeze(None)).begin();
        server.pubsub().receivers(post) == receivers
    });
    running.freeze = freeze;
    if is_unchanged {
        return Ok(());
    }
    probe::mark("a transaction restarted for its receivers");
    if running.recounts == 0 {
        let mut channels = Channels::new();
        ctx.events.all_messages(|post, _| {
            channels.insert(post.channel.into());
            true
        });
        running.freeze = Some(server.pubsub().prepare_freeze(Some(channels)));
    }
    running.recounts += 1;
    Err(Fault::Rerun(Rerun::Paused))
}

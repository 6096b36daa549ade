//! ACL SETUSER, DELUSER, LOAD and SAVE.

use std::collections::HashSet;
use std::sync::Arc;

use super::{DEFAULT, is_word};
use crate::acl::account::Account;
use crate::catalog::commands as catalog;
use crate::clients::Client;
use crate::clients::commands::disconnect;
use crate::context::{Args, Context, Fault, Outcome, Rerun};
use crate::pubsub::Topic;
use crate::server::Server;

/// Maximum rule bytes plus subscribed channels processed on a normal scheduler.
const MANY: usize = 2 << 10;

/// `ACL SETUSER name [rule …]`
pub(super) fn setuser(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (name, rules) = (args[2], &args[3..]);
    if !is_word(name) {
        return Err(Fault::error("ERR Usernames can't contain spaces or null characters"));
    }
    if ctx.caller.server.has_catalog() {
        catalog::set_user(ctx, name, rules)?;
        ctx.reply.ok();
        return Ok(());
    }
    let subscriptions = ctx.caller.server.pubsub().names();
    ctx.bound(rules.iter().map(|rule| rule.len()).sum::<usize>() + subscriptions, MANY)?;
    let has_password = |rule: &&[u8]| matches!(rule, [b'>' | b'<', ..]);
    if !ctx.long && rules.iter().any(has_password) && ctx.caller.server.acl().has_slow_passwords() {
        return Err(Fault::Rerun(Rerun::Long));
    }
    let _changing = ctx.caller.server.begin_local_change()?;
    let account = ctx.caller.server.acl().change(name, rules).map_err(Fault::Bytes)?;
    catalog::warn_of_local_change(ctx.caller.server, "ACL SETUSER");
    let ids = ctx.caller.server.revoked_subscribers(&account);
    if !ids.is_empty() {
        disconnect(ctx, |client| ids.contains(&client.id) && is(client, &account));
    }
    ctx.reply.ok();
    Ok(())
}

impl Server {
    /// The ids of the clients, of any user, with a subscription that this user may not have.
    fn revoked_subscribers(&self, account: &Account) -> HashSet<u64> {
        let user = account.user();
        if user.selectors().any(|selector| selector.allows_all_channels()) {
            return HashSet::new();
        }
        let is_denied = |topic, name: &[u8]| !user.allows_channel(name, topic == Topic::Pattern);
        self.pubsub().subscribers_of(is_denied)
    }

    /// Returns a predicate for clients whose user was deleted, or is in `changed` and has lost
    /// access to a subscribed channel.
    pub(crate) fn revoked_clients(
        &self,
        changed: &[Arc<Account>],
    ) -> impl Fn(&Client) -> bool + use<> {
        let of = |account: &Arc<Account>| (Arc::clone(account), self.revoked_subscribers(account));
        let revoked: Vec<_> = changed.iter().map(of).filter(|(_, ids)| !ids.is_empty()).collect();
        move |client| {
            client.account.load().is_closed()
                || revoked.iter().any(|(user, ids)| is(client, user) && ids.contains(&client.id))
        }
    }
}

/// `ACL DELUSER name [name …]`
pub(super) fn deluser(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let names = &args[2..];
    if names.contains(&DEFAULT) {
        return Err(Fault::error("ERR The 'default' user cannot be removed"));
    }
    if ctx.caller.server.has_catalog() {
        let gone = catalog::delete_users(ctx, names)?;
        ctx.reply.integer(gone as i64);
        return Ok(());
    }
    let _changing = ctx.caller.server.begin_local_change()?;
    catalog::warn_of_local_change(ctx.caller.server, "ACL DELUSER");
    let gone = names.iter().filter_map(|name| ctx.caller.server.acl().remove(name)).count();
    ctx.reply.integer(gone as i64);
    disconnect_removed(ctx);
    Ok(())
}

/// `ACL LOAD`
pub(super) fn load(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let refusal = |errors: String| {
        format!(
            "ERR {errors}WARNING: ACL errors detected, no change to the previously active ACL \
             rules was performed"
        )
    };
    let server = ctx.caller.server;
    if server.has_catalog() {
        catalog::load_users(ctx, refusal)?;
    } else {
        let _changing = server.begin_local_change()?;
        server.acl().load(&server.config().password()).map_err(refusal)?;
        catalog::warn_of_local_change(server, "ACL LOAD");
        catalog::note_saved_users(server);
        disconnect_removed(ctx);
        crate::archive::record_files(ctx.caller.server, ctx.access)?;
    }
    ctx.reply.ok();
    Ok(())
}

/// Closes the connections of deleted users.
fn disconnect_removed(ctx: &mut Context<'_, '_>) {
    disconnect(ctx, |client| client.account.load().is_closed());
}

/// `ACL SAVE`
pub(super) fn save(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let acl = ctx.caller.server.acl();
    let path = acl.file().path().display();
    acl.save().map_err(|error| format!("ERR writing the users to {path}: {error}"))?;
    catalog::note_saved_users(ctx.caller.server);
    crate::archive::record_files(ctx.caller.server, ctx.access)?;
    ctx.reply.ok();
    Ok(())
}

/// Whether a client is logged in as this user.
fn is(client: &Client, account: &Arc<Account>) -> bool {
    Arc::ptr_eq(&client.account.load(), account)
}

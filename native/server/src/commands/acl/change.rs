//! ACL SETUSER, DELUSER, LOAD and SAVE.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::node::catalog::changes as catalog;
use crate::node::catalog::has_catalog;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, Rerun};
use crate::node::disconnect::{disconnect, revoked_clients};
use crate::node::fence;
use crate::state::acl::{Acl, DEFAULT, User, is_word};
use crate::state::audit::Record;

pub(crate) const HANDLERS: Handlers =
    &[("acl|deluser", deluser), ("acl|load", load), ("acl|save", save), ("acl|setuser", setuser)];

/// Maximum rule bytes plus subscribed channels processed on a normal scheduler.
const MAX_QUICK_WORK: usize = 2 << 10;

/// `ACL SETUSER name [rule …]`
fn setuser(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (name, rules) = (args[2], &args[3..]);
    if !is_word(name) {
        return Err(Fault::error("ERR Usernames can't contain spaces or null characters"));
    }
    if has_catalog(ctx.caller.server) {
        catalog::set_user(ctx, name, rules)?;
        ctx.reply.ok();
        return Ok(());
    }
    let subscriptions = ctx.caller.server.pubsub().names();
    ctx.bound(rules.iter().map(|rule| rule.len()).sum::<usize>() + subscriptions, MAX_QUICK_WORK)?;
    let has_password = |rule: &&[u8]| matches!(rule, [b'>' | b'<', ..]);
    if !ctx.long && rules.iter().any(has_password) && ctx.caller.server.acl().has_slow_passwords() {
        return Err(Fault::Rerun(Rerun::Long));
    }
    fence::request(ctx)?;
    let _changing = ctx.caller.server.node.catalog.begin_local_change()?;
    let server = ctx.caller.server;
    let is_new = server.acl().find(name).is_none();
    let account =
        server.acl().change(name, rules, |user| server.admit_user(user)).map_err(Fault::Bytes)?;
    catalog::warn_of_local_change(ctx.caller.server, "ACL SETUSER");
    // A new user has no connections, so a server that creates many need not search for them.
    if !is_new {
        disconnect(ctx, revoked_clients(server, &[account]));
    }
    ctx.reply.ok();
    Ok(())
}

/// `ACL DELUSER name [name …]`
fn deluser(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let names = &args[2..];
    if names.contains(&DEFAULT) {
        return Err(Fault::error("ERR The 'default' user cannot be removed"));
    }
    if has_catalog(ctx.caller.server) {
        let gone = catalog::delete_users(ctx, names)?;
        ctx.reply.integer(gone as i64);
        return Ok(());
    }
    fence::request(ctx)?;
    let _changing = ctx.caller.server.node.catalog.begin_local_change()?;
    catalog::warn_of_local_change(ctx.caller.server, "ACL DELUSER");
    let gone = names.iter().filter_map(|name| ctx.caller.server.acl().remove(name)).count();
    ctx.reply.integer(gone as i64);
    disconnect(ctx, revoked_clients(ctx.caller.server, &[]));
    Ok(())
}

/// `ACL LOAD`
fn load(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let acl = ctx.caller.server.acl();
    let before = acl.audit().is_on().then(|| users_by_name(acl));
    let outcome = load_users(ctx);
    // The command's own event cannot say what the file has changed.
    if let Some(before) = before {
        let after = users_by_name(acl);
        let removed = before.keys().filter(|name| !after.contains_key(*name));
        for name in after.keys().chain(removed) {
            let user = after.get(name).map(|user| &**user);
            if user.map(User::rules) != before.get(name).map(|user| user.rules()) {
                acl.audit().add(Record::change_of_user(name, user, ctx.caller.session.client()));
            }
        }
    }
    outcome
}

fn users_by_name(acl: &Acl) -> BTreeMap<Vec<u8>, Arc<User>> {
    acl.users().iter().map(|account| (account.name().to_vec(), account.user())).collect()
}

fn load_users(ctx: &mut Context<'_, '_>) -> Outcome {
    let refusal = |errors: String| {
        format!(
            "ERR {errors}WARNING: ACL errors detected, no change to the previously active ACL \
             rules was performed"
        )
    };
    let server = ctx.caller.server;
    if has_catalog(server) {
        catalog::load_users(ctx, refusal)?;
    } else {
        fence::request(ctx)?;
        let _changing = server.node.catalog.begin_local_change()?;
        if server.is_clustered() {
            let users = server.acl().users_in_file().map_err(refusal)?;
            users.values().try_for_each(|user| server.admit_user(user)).map_err(Fault::error)?;
        }
        server.acl().load(&server.config().required_password()).map_err(refusal)?;
        catalog::warn_of_local_change(server, "ACL LOAD");
        catalog::note_saved_users(server);
        disconnect(ctx, revoked_clients(server, &server.acl().users()));
        crate::node::file_copies::record_files(ctx.caller.server, ctx.access)?;
    }
    server.acl().warn_of_open_access();
    ctx.reply.ok();
    Ok(())
}

/// `ACL SAVE`
fn save(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let acl = ctx.caller.server.acl();
    let path = acl.file().path().display();
    acl.save().map_err(|error| format!("ERR writing the users to {path}: {error}"))?;
    let server = ctx.caller.server;
    if !has_catalog(server) {
        let updated = server.config().update_saved_password(&server.node.settings);
        updated.map_err(|why| format!("ERR saving the password of the user default: {why}"))?;
    }
    catalog::note_saved_users(ctx.caller.server);
    crate::node::file_copies::record_files(ctx.caller.server, ctx.access)?;
    ctx.reply.ok();
    Ok(())
}

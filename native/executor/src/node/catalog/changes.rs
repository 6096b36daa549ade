//! Changes that commands make to users and settings, when the catalog is in effect.
//!
//! Each derives the next catalog from the current one without holding a lock, because hashing a
//! password may be slow, and is run again if another change came first.

use std::sync::Arc;

use ferric_config::table;

use super::contents::{Catalog, Items};
use super::items::{self, PASSWORD, REQUIREPASS};
use super::node::{read_configuration, record_configuration};
use super::{
    Stored, UNREADABLE, catalog_items, has_catalog, install_over, read_catalog, write_catalog,
};
use crate::node::context::{Context, Fault, Outcome};
use crate::node::disconnect::{disconnect, revoked_clients};
use crate::node::server::Server;
use crate::state::config::Config;

/// Restores the catalog if the transaction that changed it is rolled back.
pub struct Undo {
    before: Arc<Catalog>,
    /// The revision that the transaction wrote last.
    revision: u64,
}

/// Warns that a change was not replicated, if this node belongs to a cluster.
pub fn warn_of_local_change(server: &Server, command: &str) {
    if server.is_clustered() {
        log::warn!(
            "{command} has changed only this node, and a failover loses the change. Users and \
             settings are replicated after `bin/ferricstore cluster finalize`"
        );
    }
}

/// `ACL SETUSER`
pub fn set_user(ctx: &mut Context<'_, '_>, name: &[u8], rules: &[&[u8]]) -> Outcome {
    let server = ctx.caller.server;
    change(ctx, |catalog| {
        let user = server.acl().apply_rules(items::user(catalog.items(), name), rules)?;
        server.admit_user(&user).map_err(Fault::error)?;
        for (name, value) in items::of_user(name, &user) {
            catalog.set(&name, Some(value));
        }
        Ok(())
    })
}

/// `ACL DELUSER`; returns how many of the users existed.
pub fn delete_users(ctx: &mut Context<'_, '_>, names: &[&[u8]]) -> Result<usize, Fault> {
    change(ctx, |catalog| {
        Ok(names.iter().filter(|name| catalog.set(&items::user_name(name), None)).count())
    })
}

/// `ACL LOAD`. `refusal` turns the file's errors into the reply.
pub fn load_users(ctx: &mut Context<'_, '_>, refusal: fn(String) -> String) -> Outcome {
    let server = ctx.caller.server;
    let users = server.acl().users_in_file().map_err(refusal)?;
    users.values().try_for_each(|user| server.admit_user(user)).map_err(Fault::error)?;
    let mut loaded: Items = users.iter().flat_map(|(name, it)| items::of_user(name, it)).collect();
    let configured = read_configuration(server).map_err(|why| refusal(why + " "))?;
    let recorded: Vec<_> = server.node.catalog.startup.lock().record.names().cloned().collect();
    // An unreadable catalog is accepted here, so that ACL LOAD can replace it.
    let stored = read_catalog(server, ctx.access)?;
    change_stored(ctx, &stored, |catalog| {
        if let Some(required) = catalog.items().get(REQUIREPASS) {
            loaded.insert(PASSWORD.to_vec(), required.clone());
        }
        let names = catalog.items().keys().chain(loaded.keys()).chain(&recorded);
        let names: Vec<_> = names.filter(|name| items::is_of_users(name)).cloned().collect();
        for name in &names {
            catalog.set(name, loaded.get(name).cloned());
            // Other nodes that have the same file must not apply it again when they restart.
            catalog.note_configured(name, configured.get(name));
        }
        Ok(())
    })?;
    record_configuration(server, &configured, items::is_of_users);
    Ok(())
}

/// Called after `ACL SAVE`, and after an `ACL LOAD` that was not replicated.
pub fn note_saved_users(server: &Server) {
    note_saved(server, items::is_of_users);
}

/// Called after `CONFIG REWRITE`.
pub fn note_saved_settings(server: &Server) {
    note_saved(server, items::is_setting);
}

/// A file that the server wrote itself must not count as a configuration change: applying it at the
/// next start would undo later changes, or the choice made when the cluster was finalized.
fn note_saved(server: &Server, wanted: fn(&[u8]) -> bool) {
    if server.is_clustered() {
        match read_configuration(server) {
            Ok(configured) => record_configuration(server, &configured, wanted),
            Err(why) => log::warn!("this node cannot restart with its configuration: {why}"),
        }
    }
}

/// `CONFIG SET` of parameters that have been validated.
pub fn set_parameters(ctx: &mut Context<'_, '_>, pairs: &[(&[u8], &[u8])]) -> Outcome {
    let (server, config) = (ctx.caller.server, ctx.caller.server.config());
    if config.names_databases(pairs).map_err(|why| format!("ERR {why}").into_bytes())? {
        server.check_database_rules().map_err(Fault::error)?;
    }
    let cluster_wide =
        |name| table::parameter(name).map(|it| it.1).filter(|it| it.is_cluster_wide());
    let (shared, local): (Vec<_>, Vec<_>) =
        pairs.iter().copied().partition(|(name, _)| cluster_wide(name).is_some());
    if shared.is_empty() || !has_catalog(server) {
        let _changing =
            (!shared.is_empty()).then(|| server.node.catalog.begin_local_change()).transpose()?;
        config.set(pairs)?;
        if !shared.is_empty() {
            warn_of_local_change(server, "CONFIG SET");
        }
        return Ok(());
    }
    // The catalog has no secrets, so this node keeps these for its next REPLICAOF.
    let is_login =
        |name: &[u8]| table::parameter(name).is_some_and(|it| it.1.name.starts_with("master"));
    let local: Vec<_> = shared.iter().copied().filter(|it| is_login(it.0)).chain(local).collect();
    if ctx.caller.session.running.answer.is_some() {
        // The leader has set the shared ones, but its catalog has only a hash of the password.
        let password = shared.iter().find(|(name, _)| name.eq_ignore_ascii_case(b"requirepass"));
        password
            .into_iter()
            .for_each(|(_, plaintext)| config.remember_password(plaintext.to_vec()));
        return Ok(config.set(&local)?);
    }
    let password = change(ctx, |catalog| {
        // A value may be spelled in several ways, or change only a part of the parameter.
        let draft = Config::detached();
        items::install_settings(&draft, catalog.items());
        draft.set(&shared)?;
        let changed = items::capture(draft.acl(), &draft);
        let mut password = None;
        for setting in shared.iter().filter_map(|(name, _)| cluster_wide(name)) {
            let names = match setting.parameter.unwrap_or_default() {
                "requirepass" => {
                    password = Some(draft.password());
                    vec![PASSWORD.to_vec(), REQUIREPASS.to_vec()]
                }
                parameter => vec![items::setting_name(parameter)],
            };
            names.iter().for_each(|name| _ = catalog.set(name, changed.get(name).cloned()));
        }
        Ok(password)
    })?;
    password.into_iter().for_each(|plaintext| config.remember_password(plaintext));
    Ok(config.set(&local)?)
}

/// Changes the catalog. The reply waits until that is committed.
fn change<T>(
    ctx: &mut Context<'_, '_>,
    edit: impl FnOnce(&mut Catalog) -> Result<T, Fault>,
) -> Result<T, Fault> {
    ctx.move_to_worker()?;
    match read_catalog(ctx.caller.server, ctx.access)? {
        Stored::Unreadable => Err(UNREADABLE),
        stored => change_stored(ctx, &stored, edit),
    }
}

fn change_stored<T>(
    ctx: &mut Context<'_, '_>,
    stored: &Stored,
    edit: impl FnOnce(&mut Catalog) -> Result<T, Fault>,
) -> Result<T, Fault> {
    crate::node::fence::request(ctx)?;
    let server = ctx.caller.server;
    let before = match stored {
        Stored::Installed(catalog) => Arc::clone(catalog),
        _ => Arc::new(Catalog::import(&catalog_items(server), stored.revision())),
    };
    let mut catalog = before.next();
    let (result, revision) = (edit(&mut catalog)?, catalog.header.revision);
    let changed = write_catalog(server, ctx.access, stored, catalog)?;
    if ctx.access.is_in_transaction() {
        // The change is installed already, so that the transaction's next commands see it.
        let undo = &mut ctx.caller.session.catalog_undo;
        *undo = Some(Undo { before: undo.take().map_or(before, |it| it.before), revision });
    }
    await_commit(ctx);
    disconnect(ctx, revoked_clients(server, &changed));
    Ok(result)
}

/// In a cluster, makes the reply wait for a majority even with `async` durability.
pub fn await_commit(ctx: &mut Context<'_, '_>) {
    let server = ctx.caller.server;
    if server.is_clustered() && server.config().is_async() {
        ctx.caller.session.running.sync = true;
        server.engine().sync_soon();
    }
}

/// Restores what a transaction has changed, because it is rolled back.
pub fn roll_back(ctx: &mut Context<'_, '_>) {
    let Some(Undo { before, revision }) = ctx.caller.session.catalog_undo.take() else { return };
    let server = ctx.caller.server;
    let mut installed = server.node.catalog.installed.lock();
    // A failed commit has released the shard, so another catalog may be installed by now.
    if installed.as_ref().is_some_and(|catalog| catalog.header.revision == revision) {
        install_over(server, &mut installed, &before);
    }
}

//! Assembles a server from its options and the other layers.

pub mod check;
pub(crate) mod dry_run;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use ferric_commands::table::lookup_full;
use ferric_engine::{OpenError, Options};

use crate::base::options::ServerOptions;
use crate::commands;
use crate::features;
use crate::features::archive::{self, Archiving, start_archiving};
use crate::features::groups::alone::open_group_alone;
use crate::features::groups::record::lead_group;
use crate::features::replication::export::save::check_saves;
use crate::features::replication::export::slots::remove_unfinished_exports;
use crate::features::replication::replicas::consent::begin_run;
use crate::features::replication::replicas::roster;
use crate::features::replication::standby::is_incomplete_store;
use crate::node::catalog::copied::copy_catalog_after_outage;
use crate::node::catalog::libraries::copy_libraries_after_outage;
use crate::node::catalog::node::{discard_catalog, lead_catalog};
use crate::node::context::HandlerTables;
use crate::node::file_copies::{record_at_start, recover};
use crate::node::memory_use::measure_runtime;
use crate::node::min_replicas::warn_if_replicas_are_required;
use crate::node::observer::KeyspaceObserver;
use crate::node::opening::{Opening, open_engine};
use crate::node::server::{Node, Server};
use crate::state::acl::{CommandSet, File};
use crate::state::config::Config;
use crate::state::sidecars;

/// Opens a store and a server on it. Overrides the options in `engine` that describe values and
/// keys.
///
/// # Errors
/// See [`OpenError`].
pub fn open(engine: Options, options: ServerOptions) -> Result<Server, OpenError> {
    let options = ServerOptions { durability: engine.durability, ..options };
    let disabled = disabled(&options.disabled_commands).map_err(OpenError::Config)?;
    let data_dir: PathBuf = sidecar(&engine, &options, "").components().collect();
    let archiving = Archiving::configure(&options, Arc::clone(&engine.io), &data_dir)
        .map_err(OpenError::Config)?;
    let users = sidecar(&engine, &options, sidecars::USERS);
    let file = |name| File::new(Arc::clone(&engine.io), sidecar(&engine, &options, name));
    let settings = file(sidecars::SETTINGS);
    let startup = file(sidecars::STARTUP);
    let read_config =
        || Config::read(&options, users.clone(), &settings).map_err(OpenError::Config);
    // A restore changes the directory and the archive's owner, and may bring other files.
    if archiving.as_ref().is_some_and(|it| it.restores) && options.acl_file.as_ref() != Some(&users)
    {
        read_config()?;
    }
    archive::before_opening(archiving.as_ref(), &engine, &data_dir, is_incomplete_store)
        .map_err(OpenError::Config)?;
    let config = read_config()?;
    let acl = Arc::clone(config.acl());
    let is_single = engine.replication.is_none();
    let observer = KeyspaceObserver::new(config);
    measure_runtime();
    let features = features::assemble(archiving);
    let engine = open_engine(engine, &observer, &settings, &features, 0)?;
    let handlers = HandlerTables {
        ordinary: commands::by_index(),
        sentinel: commands::discovery::sentinel::by_index(),
    };
    let node = Node::new(observer, acl, disabled, settings, startup, handlers);
    let server = Server::new(Arc::new(node), engine, Opening::new(0, features));
    server.node.idle_times.begin_serving(server.engine().clock_ms());
    let recovered = recover(server.config(), server.engine()).map_err(OpenError::Config)?;
    server.restore_functions()?;
    recovered.finish(server.acl().file()).map_err(OpenError::Config)?;
    remove_unfinished_exports(&server);
    check_saves(&server);
    roster::note_start(&server);
    if is_single {
        begin_run(&server);
        // Before the catalog goes, and before the first snapshot, so that every restore has the
        // users.
        record_at_start(&server);
        discard_catalog(&server);
        warn_if_replicas_are_required(&server);
        server.acl().warn_of_open_access();
    }
    start_archiving(&server).map_err(OpenError::Config)?;
    if is_single {
        open_group_alone(&server).map_err(OpenError::Config)?;
    }
    Ok(server)
}

/// Reloads the state outside the databases, which another leader may have changed.
///
/// # Errors
/// The function libraries, the group's slots, or the users and settings cannot be loaded.
pub fn begin_leading(server: &Server) -> Result<(), String> {
    server.opening().has_led.store(true, SeqCst);
    server.node.idle_times.begin_serving(server.engine().clock_ms());
    server.node.pause.take_over(server.engine());
    let catalog =
        lead_group(server).and(lead_catalog(server)).and(copy_catalog_after_outage(server));
    begin_run(server);
    server.field_expiry().request_scan();
    let functions = server.restore_functions().map_err(|error| error.to_string());
    functions.and_then(|()| copy_libraries_after_outage(server)).and(catalog)
}

/// The set of these commands; `None` if there are none.
pub(crate) fn disabled(names: &[String]) -> Result<Option<CommandSet>, String> {
    let mut commands = CommandSet::new(false);
    for name in names {
        let unknown = || format!("cannot disable {name:?}: there is no such command");
        commands.add(lookup_full(name.as_bytes()).ok_or_else(unknown)?);
    }
    Ok((!names.is_empty()).then_some(commands))
}

/// The path of a server file: beside the store, or in the data directory that contains the store.
fn sidecar(engine: &Options, options: &ServerOptions, name: &str) -> PathBuf {
    let data_dir = Path::new(&options.data_dir);
    if data_dir.as_os_str().is_empty() { engine.dir.join(name) } else { data_dir.join(name) }
}

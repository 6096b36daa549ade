//! Layer 7: assembles a server from its options and the other layers.

pub mod check;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_commands::table::lookup_full;
use ferric_engine::{OpenError, Options};

use crate::base::options::ServerOptions;
use crate::commands;
use crate::commands::administration::memory_use::measure_runtime;
use crate::features::archive;
use crate::node::observer::KeyspaceObserver;
use crate::node::opening::Opening;
use crate::node::server::{Node, Server};
use crate::state::acl::{CommandSet, File, open_users};
use crate::state::archive::Archiving;
use crate::state::config::Config;
use crate::state::sidecars;

impl Server {
    /// Opens a store and a server on it. Overrides the options in `engine` that describe values and
    /// keys.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(mut engine: Options, options: ServerOptions) -> Result<Server, OpenError> {
        let options = ServerOptions { durability: engine.durability, ..options };
        let disabled = disabled(&options.disabled_commands).map_err(OpenError::Config)?;
        let data_dir: PathBuf = sidecar(&engine, &options, "").components().collect();
        let archiving = Archiving::configure(&options, Arc::clone(&engine.io), &data_dir)
            .map_err(OpenError::Config)?;
        archive::before_opening(archiving.as_ref(), &engine, &data_dir)
            .map_err(OpenError::Config)?;
        archiving.iter().for_each(|archiving| archiving.prepare(&mut engine));
        let users = sidecar(&engine, &options, sidecars::USERS);
        let acl = open_users(Arc::clone(&engine.io), users, &options).map_err(OpenError::Config)?;
        let file = |name| File::new(Arc::clone(&engine.io), sidecar(&engine, &options, name));
        let files = (file(sidecars::SETTINGS), file(sidecars::STARTUP));
        let is_single = engine.replication.is_none();
        let config = Config::new(options, Arc::clone(&acl)).map_err(OpenError::Config)?;
        let observer = Arc::new(KeyspaceObserver::new(config));
        measure_runtime();
        let (engine, search) = Server::open_engine(engine, &observer, &files.0)?;
        let node = Node::new(observer, acl, disabled, files, archiving, commands::tables());
        let server = Server::new(Arc::new(node), engine, Opening::new(0, Some(search)));
        server.remove_unfinished_exports();
        if is_single {
            // Before the saved settings, which may change the password.
            server.keep_cluster_users().map_err(OpenError::Config)?;
        }
        server.config().restore(server.settings_file()).map_err(OpenError::Config)?;
        server.restore_functions()?;
        if is_single {
            server.discard_catalog();
            server.warn_if_replicas_are_required();
            server.acl().warn_of_open_access();
        }
        server.start_archiving().map_err(OpenError::Config)?;
        if is_single {
            server.open_group_alone().map_err(OpenError::Config)?;
        }
        Ok(server)
    }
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

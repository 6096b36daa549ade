//! What a server is started with.

use std::path::PathBuf;

use ferric_bucket::S3Options;
use ferric_engine::Durability;

/// The Redis version whose command set this is; what clients look at to know what they may use.
pub const REDIS_VERSION: &str = "7.4.0";

/// What the store was opened with, as far as commands show or need it.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// Number of databases, at least 1; not more than the engine has spaces.
    pub databases: u16,
    /// The password clients must give, if any.
    pub password: Option<Vec<u8>>,
    /// The file of users, which must be there; without one `users.acl` in the data directory, if that exists.
    pub acl_file: Option<PathBuf>,
    /// Commands and subcommands (`config|set`) that nobody can run.
    pub disabled_commands: Vec<String>,
    /// Most connections at a time.
    pub max_clients: u32,
    /// Whether clients from other machines are refused while there is no password.
    pub protected_mode: bool,
    /// Whether scripts may be run.
    pub scripting: bool,
    /// TCP port the server listens on; 0 for none.
    pub port: u16,
    /// Path of the Unix socket, if there is one.
    pub unix_socket: Option<String>,
    /// Names and values of parameters as CONFIG SET takes them, and of those that only the listeners know
    /// more of, for CONFIG GET: the ones of TLS. Each `user` is a line as in the file of users, without that word: it
    /// holds whatever the file says.
    pub parameters: Vec<(String, String)>,
    /// The name of this cluster node; `None` on a single server.
    pub node: Option<String>,
    /// How to reach `s3://` locations.
    pub s3: S3Options,
    /// The data directory.
    pub data_dir: String,
    /// When replies are sent; [`crate::Server::open`] takes it from the engine, whatever is given here.
    pub durability: Durability,
    /// FerricStore's version.
    pub version: String,
}

impl Default for ServerOptions {
    fn default() -> ServerOptions {
        ServerOptions {
            databases: 16,
            password: None,
            acl_file: None,
            disabled_commands: Vec::new(),
            max_clients: 10_000,
            protected_mode: true,
            scripting: true,
            port: 0,
            unix_socket: None,
            parameters: Vec::new(),
            node: None,
            s3: S3Options::default(),
            data_dir: String::new(),
            durability: Durability::Quorum,
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }
}

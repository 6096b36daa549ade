//! The TLS options of the tools.

use std::path::PathBuf;

use ferric_net::client_tls::{self, SettingNames};
use ferric_server::replication::{Halves, Tls};
use socket2::Socket;

use crate::Outcome;
use crate::input::read_text_file;

/// PEM files, and the name that the server's certificate must have if it is not the host's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Settings {
    /// The trusted certificate authorities. By default the system's are trusted.
    pub authorities: Option<PathBuf>,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub name: Option<String>,
}

impl Settings {
    /// Reads the files.
    pub(crate) fn load(&self, host: &str) -> Result<Tls, String> {
        let read = |path: &Option<PathBuf>| path.as_deref().map(read_text_file).transpose();
        Ok(Tls {
            name: self.name.as_deref().unwrap_or(host).to_owned(),
            authorities: read(&self.authorities)?,
            certificate: read(&self.certificate)?,
            key: read(&self.key)?,
        })
    }
}

/// Completes the handshake. One half is for reading, the other for writing.
pub(super) fn secure(socket: &Socket, host: &str, settings: &Settings) -> Outcome<Halves> {
    let names =
        SettingNames { authorities: "--cacert", certificate: "--cert and --key", key: "--key" };
    client_tls::secure(socket, &settings.load(host)?, names)
}

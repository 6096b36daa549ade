//! The client's side of TLS.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::Outcome;

/// PEM files, and the name that the server's certificate must have if it is not the host's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Settings {
    /// Without them the system's are trusted.
    pub authorities: Option<PathBuf>,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub name: Option<String>,
}

pub(super) type Stream = StreamOwned<ClientConnection, TcpStream>;

/// Shakes hands with the server at the other end.
pub(super) fn secure(mut socket: TcpStream, host: &str, settings: &Settings) -> Outcome<Stream> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match &settings.authorities {
        Some(path) => certificates(path)?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    #[allow(
        deprecated,
        reason = "the provider with post-quantum key exchange is a large C library that each build would compile"
    )]
    let provider = rustls::crypto::ring::default_provider();
    let builder = ClientConfig::builder_with_provider(Arc::new(provider));
    let builder = builder.with_safe_default_protocol_versions()?.with_root_certificates(roots);
    let config = match &settings.certificate {
        None => builder.with_no_client_auth(),
        Some(path) => {
            let key = settings.key.as_ref().unwrap_or(path);
            let key = PrivateKeyDer::from_pem_file(key)
                .map_err(|error| format!("{}: {error}", key.display()))?;
            // The shorter way refuses certificates of X.509 version 1, which `openssl x509 -req` makes and servers take.
            let own = CertifiedKey::new(certificates(path)?, any_supported_type(&key)?);
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)))
        }
    };
    let name = ServerName::try_from(settings.name.as_deref().unwrap_or(host))?.to_owned();
    let mut connection = ClientConnection::new(Arc::new(config), name)?;
    connection.complete_io(&mut socket)?;
    Ok(StreamOwned::new(connection, socket))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let all = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    all.map_err(|error| format!("{}: {error}", path.display()))
}
